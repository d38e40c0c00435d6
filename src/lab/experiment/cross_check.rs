//! Repeats a real run in the simulator, and counts the blocks that get the same parent.
//!
//! The simulator gets the run's finds, and opens and closes each link when the real nodes did. Luck
//! and the timing of the steps therefore cancel out, and only the model of the network is tested.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, LinkChange};
use quarry_sim::model::config::{BackendKind, LabConfig, LabNodeConfig};
use quarry_sim::model::event::{Event, Record};
use quarry_sim::model::topology::{Edge, Topology};
use quarry_sim::model::values::{Bandwidth, Delay, LinkShape, NodeRef, TrafficRate};
use quarry_sim::model::window::BlockId;
use quarry_sim::scenario::Scenario;
use quarry_sim::scenario::cycles::Mined;
use quarry_sim::scenario::observations::Observations;
use quarry_sim::scenario::player::{Mode, Recorder, play};
use quarry_sim::simulator::{GivenFind, Options, Shortcuts, Simulator};
use quarry_sim::statistics::Sample;
use tokio_util::sync::CancellationToken;

/// The history of a real run's links and traffic.
#[derive(Debug, Default)]
pub(super) struct CrossCheck {
    shapes: BTreeMap<Edge, LinkShape>,
    connected: BTreeSet<Edge>,
    /// The changes with their times, which are those of the lab's clock.
    changes: Vec<(f64, Action)>,
}

/// The parent of each simulated block, in the order of the finds.
#[derive(Default)]
struct Parents(Vec<Option<BlockId>>);

impl Recorder for Parents {
    fn settled(&mut self, blocks: &[Mined], _: &Observations) -> Result<(), LabError> {
        self.0.extend(blocks.iter().map(|block| block.parent));
        Ok(())
    }
}

fn duration(seconds: f64) -> Duration {
    Duration::from_micros((seconds * 1e6).round() as u64)
}

impl CrossCheck {
    pub(super) fn add(&mut self, record: &Record) {
        let (edge, up) = match record.event {
            Event::Link { a, b, latency_ms, jitter_ms, bandwidth, .. } => {
                let [latency, jitter] = [latency_ms, jitter_ms].map(|ms| duration(ms / 1e3));
                let shape = LinkShape { latency, jitter, bandwidth };
                self.shapes.insert((a, b), shape);
                if !self.connected.contains(&(a, b)) {
                    return;
                }
                ((a, b), true)
            }
            Event::Connection { a, b, connected: true } if self.connected.insert((a, b)) => {
                ((a, b), true)
            }
            Event::Connection { a, b, connected: false } if self.connected.remove(&(a, b)) => {
                ((a, b), false)
            }
            Event::Traffic { rate } => {
                let rate = TrafficRate(rate);
                return self.changes.push((record.t, Action::Traffic { rate }));
            }
            // An attacker has no links that would show its side.
            Event::Partition { ref groups } => {
                let side = |nodes: &Vec<usize>| nodes.iter().copied().map(NodeRef::from).collect();
                let action = match groups[..] {
                    [] => Action::Heal { students: None },
                    _ => Action::Cut { groups: groups.iter().map(side).collect(), fund: None },
                };
                return self.changes.push((record.t, action));
            }
            _ => return,
        };
        let shape = self.shapes.get(&edge).copied().unwrap_or_default();
        let change = LinkChange {
            a: edge.0.into(),
            b: edge.1.into(),
            latency: Some(Delay(shape.latency)),
            jitter: Some(Delay(shape.jitter)),
            bandwidth: Some(Bandwidth(shape.bandwidth)),
            up: Some(up),
        };
        self.changes.push((record.t, Action::Link(change)));
    }

    /// The fraction of the run's blocks that have the same parent in the simulator, or `None` if the
    /// run has found none.
    pub(super) fn agreement(
        self,
        scenario: &Scenario,
        seen: &Observations,
    ) -> Result<Option<Sample>, LabError> {
        let real = seen.unsettled();
        let Some(started) = seen.started.filter(|_| !real.is_empty()) else {
            return Ok(None);
        };
        let finds = real
            .iter()
            .map(|block| GivenFind { time: duration(block.time - started), miner: block.miner });
        let options = Options {
            expected_blocks: u64::MAX,
            sampled_arrivals: 0,
            max_blocks: u64::MAX,
            attackers: scenario.attacker_nodes(),
            writes_records: false,
            shortcuts: Shortcuts::ALL,
            finds: Some(finds.collect()),
            stop: CancellationToken::new(),
        };
        let config = unlinked(&scenario.config, seen);
        let changes = self.changes.into_iter().filter(|(_, action)| {
            !scenario.attackers.is_empty()
                || !matches!(action, Action::Cut { .. } | Action::Heal { .. })
        });
        let changes = changes.map(|(time, action)| (duration(time - started), action));
        let replay = scenario.replay(config, changes, real.len() as u32)?;
        let mut simulator = Simulator::new(&replay.config, options)?;
        let mut parents = Parents::default();
        let played = play(&replay, &mut simulator, Mode::Headless(&mut parents));
        played.result?;
        parents.settled(&played.seen.unsettled(), &played.seen)?;
        // The simulator's genesis block, number 0, stands for all blocks of the setup.
        let numbers: HashMap<_, _> = real.iter().map(|block| block.block).zip(1..).collect();
        let expected = real.iter().map(|block| {
            let parent = block.parent.and_then(|parent| numbers.get(&parent));
            Some(parent.copied().unwrap_or(0))
        });
        let same = expected.zip(parents.0).filter(|(real, model)| real == model);
        Ok(Some(Sample::proportion(same.count(), real.len())))
    }
}

/// The configuration of simulated nodes that have no links yet. They keep their names and shares,
/// which a strategy's program is given.
fn unlinked(real: &LabConfig, seen: &Observations) -> LabConfig {
    let count = seen.numbered().count();
    let node = |number: usize| match real.nodes.get(number - 1) {
        Some(node) if count >= real.nodes.len() => node.clone(),
        known => LabNodeConfig {
            name: format!("node {number} of {count}"),
            share: known.map_or(0.0, |_| 1.0 / count as f64),
        },
    };
    LabConfig {
        backend: BackendKind::Simulator,
        nodes: (1..=count).map(node).collect(),
        groups: Vec::new(),
        topology: Topology::Edges(Vec::new()),
        placement: None,
        links: Vec::new(),
        traffic: 0.0,
        allow_disconnected: true,
        ..real.clone()
    }
}
