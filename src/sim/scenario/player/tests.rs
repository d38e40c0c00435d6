//! The player on a back end that has no threads, no RPC and no wall clock.

use std::collections::VecDeque;
use std::sync::Arc;

use quarry_core::primitives::BlockHash;
use tokio_util::sync::CancellationToken;

use super::{Mode, Played, Recorder, play};
use crate::error::LabError;
use crate::model::action::Action;
use crate::model::backend::{Backend, Operation, Update};
use crate::model::config::BackendKind;
use crate::model::event::{Event, NodeState, Record};
use crate::scenario::observations::Observations;
use crate::scenario::roster::Roster;
use crate::scenario::{Scenario, Source};
use crate::simulator::{Options, Shortcuts, Simulator};

/// One node that mines only on request, in virtual time. Each operation takes a second.
#[derive(Default)]
struct OneNode {
    now: f64,
    ready: VecDeque<Record>,
    finishes_at: Option<f64>,
    height: u8,
    /// Each operation, with the time at which it began.
    operations: Vec<(f64, Operation)>,
    calls: usize,
}

impl OneNode {
    fn started() -> Self {
        let mut backend = Self::default();
        backend.emit(Event::Node {
            node: 1,
            name: "Granite".to_owned(),
            color: "",
            state: NodeState::Up,
            explorer: None,
            reason: None,
        });
        backend.extend_chain();
        backend.emit(Event::Started);
        backend
    }

    fn extend_chain(&mut self) {
        let block_hash = |byte: u8| format!("{byte:064x}").parse::<BlockHash>().unwrap();
        let (hash, height) = (block_hash(self.height + 1), self.height.into());
        self.emit(Event::Block {
            hash,
            parent: block_hash(self.height),
            height,
            transactions: 1,
            size: 200,
            payments: Vec::new(),
            chain_work: u64::from(height) + 1,
        });
        let (node, mined) = (1, true);
        self.emit(Event::BlockSeen { hash, node, mined });
        self.emit(Event::Tip { node, hash, height });
        self.height += 1;
    }
}

impl Backend for OneNode {
    fn now(&self) -> f64 {
        self.now
    }

    fn next(&mut self, deadline: f64) -> Result<Update, LabError> {
        self.calls += 1;
        assert!(self.calls < 100, "the player polls instead of waiting");
        if let Some(record) = self.ready.pop_front() {
            return Ok(Update::Record(Arc::new(record)));
        }
        if let Some(time) = self.finishes_at.take_if(|time| *time <= deadline) {
            self.now = time;
            return Ok(Update::Finished);
        }
        assert!(deadline < f64::INFINITY, "the player would wait for ever");
        self.now = self.now.max(deadline);
        Ok(Update::Idle)
    }

    fn begin(&mut self, operation: Operation) {
        if let Operation::Apply(Action::Mine { count, .. }) = &operation {
            (0..count.get()).for_each(|_| self.extend_chain());
        }
        self.operations.push((self.now, operation));
        self.finishes_at = Some(self.now + 1.0);
    }

    fn carry(&mut self, _: BlockHash, _: usize, _: usize) -> Result<(), LabError> {
        Err(LabError::invalid("there is only one node"))
    }

    fn emit(&mut self, event: Event) {
        let t = self.now;
        self.ready.push_back(Record { t, event });
    }
}

struct Discard;

impl Recorder for Discard {}

fn scenario(text: &str) -> Scenario {
    let source = Source { name: "test".to_owned(), text: text.into() };
    Scenario::from_source(&source, &[], &[], BackendKind::Nodes).unwrap()
}

fn played(steps: &str) -> (Played, OneNode) {
    let scenario = scenario(&format!("[network]\nnodes = 1\nmining = false\n{steps}"));
    let mut backend = OneNode::started();
    let played = play(&scenario, &mut backend, Mode::Headless(&mut Discard));
    (played, backend)
}

#[test]
fn steps_begin_at_their_exact_virtual_times() {
    let (played, backend) = played(
        r#"
        [[step]]
        at = "1h"
        action = "mine"
        node = 1
        count = 2

        [[step]]
        after = "30m"
        action = "mine"
        node = 1
        assert = { metric = "height", equals = 3 }

        [end]
        time = "10h"
        "#,
    );
    played.result.unwrap();
    assert!(played.checks.len() == 1 && played.checks[0].passed);
    let times = Vec::from_iter(backend.operations.iter().map(|(time, _)| *time));
    assert_eq!(times, [3600.0, 5401.0, 36_000.0]);
    assert_eq!(backend.operations[2].1, Operation::Settle);
}

#[test]
fn wait_for_blocks_that_nobody_mines_fails_after_a_virtual_minute() {
    let (played, backend) = played("[[step]]\nheight = 5\naction = \"heal\"");
    let error = played.result.unwrap_err().to_string();
    assert!(error.ends_with("while no node was mining"), "{error}");
    assert_eq!(backend.now, 60.0);
}

#[test]
fn branch_blocks_count_only_the_unshared_finds_of_the_node() {
    let scenario = scenario(
        r#"
        network = { nodes = 3, mining = false }
        step = [
          { action = "mine", node = 1 },
          { after = "1s", action = "cut", groups = [[1, 2], [3]] },
          { after = "1s", action = "mine", node = 2, count = 2 },
          { after = "1s", assert = { metric = "branch_blocks", node = 1, peer = 3, equals = 0 } },
          { assert = { metric = "branch_blocks", node = 2, peer = 3, equals = 2 } },
        ]
        "#,
    );
    let options = Options {
        expected_blocks: 3,
        sampled_arrivals: 0,
        max_blocks: 3,
        attackers: Vec::new(),
        writes_records: true,
        shortcuts: Shortcuts::ALL,
        finds: None,
        stop: CancellationToken::new(),
    };
    let mut simulator = Simulator::new(&scenario.config, options).unwrap();
    let played = play(&scenario, &mut simulator, Mode::Headless(&mut Discard));
    played.result.unwrap();
    let passed: Vec<_> = played.checks.iter().map(|check| check.passed).collect();
    assert_eq!(passed, [true, true]);
}

#[test]
fn difficulty_is_kept_while_the_miner_has_not_reported_the_tip() {
    let mut backend = OneNode::started();
    backend.emit(Event::Difficulty { work: 2 });
    backend.extend_chain();
    backend.extend_chain();
    let late = backend.ready.remove(backend.ready.len() - 2).unwrap();
    assert!(matches!(late.event, Event::BlockSeen { mined: true, .. }));
    let mut seen = Observations::new(Roster::default());
    for record in &backend.ready {
        seen.apply(record);
    }
    assert!((seen.tip_difficulty() - 0.5).abs() < 1e-9);
}
