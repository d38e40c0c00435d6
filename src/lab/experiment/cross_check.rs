//! Repeats a real run in the simulator, and counts the blocks that get the same parent.
//!
//! The simulator gets the run's finds (the time and the miner of each block), and opens and closes
//! each link when the real nodes did. Luck and the timing of the scenario's steps therefore cancel
//! out, and only the model of the network is tested.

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
    /// The current latency, jitter and bandwidth of each link.
    shapes: BTreeMap<Edge, LinkShape>,
    /// The links whose nodes are currently connected.
    connected: BTreeSet<Edge>,
    /// The changes, each with its time on the lab's clock.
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

/// Converts seconds to a duration, rounded to microseconds.
fn duration(seconds: f64) -> Duration {
    Duration::from_micros((seconds * 1e6).round() as u64)
}

impl CrossCheck {
    /// Records how an event changes the links or the traffic.
    pub(super) fn add(&mut self, record: &Record) {
        if let Some(action) = self.apply(&record.event) {
            self.changes.push((record.t, action));
        }
    }

    /// Updates the state of the links, and returns the action that repeats `event` in the
    /// simulator.
    fn apply(&mut self, event: &Event) -> Option<Action> {
        match *event {
            Event::Link { a, b, latency_ms, jitter_ms, bandwidth, .. } => {
                let latency = duration(latency_ms / 1e3);
                let jitter = duration(jitter_ms / 1e3);
                self.shapes.insert((a, b), LinkShape { latency, jitter, bandwidth });
                self.connected.contains(&(a, b)).then(|| self.link_action((a, b)))
            }
            Event::Connection { a, b, connected } => {
                let has_changed = if connected {
                    self.connected.insert((a, b))
                } else {
                    self.connected.remove(&(a, b))
                };
                has_changed.then(|| self.link_action((a, b)))
            }
            Event::Traffic { rate } => Some(Action::Traffic { rate: TrafficRate(rate) }),
            // Partitions are recorded for the sake of attackers. An attacker may have no links, so
            // the link changes do not show which side it is on. No groups means that the partition
            // has ended.
            Event::Partition { ref groups } if groups.is_empty() => {
                Some(Action::Heal { students: None })
            }
            Event::Partition { ref groups } => {
                let side = |nodes: &Vec<usize>| nodes.iter().copied().map(NodeRef::from).collect();
                Some(Action::Cut { groups: groups.iter().map(side).collect(), fund: None })
            }
            _ => None,
        }
    }

    /// Returns the action that gives a simulated link the present shape and state of the real one.
    fn link_action(&self, edge: Edge) -> Action {
        let (a, b) = edge;
        let shape = self.shapes.get(&edge).copied().unwrap_or_default();
        Action::Link(LinkChange {
            a: a.into(),
            b: b.into(),
            latency: Some(Delay(shape.latency)),
            jitter: Some(Delay(shape.jitter)),
            bandwidth: Some(Bandwidth(shape.bandwidth)),
            up: Some(self.connected.contains(&edge)),
        })
    }

    /// The fraction of the run's blocks that have the same parent in the simulator, or `None` if
    /// the run has found none.
    pub(super) fn agreement(
        self,
        scenario: &Scenario,
        seen: &Observations,
    ) -> Result<Option<Sample>, LabError> {
        let real = seen.unsettled();
        let Some(started) = seen.started else {
            return Ok(None);
        };
        if real.is_empty() {
            return Ok(None);
        }
        let Parents(simulated_parents) = self.simulate(scenario, seen, &real, started)?;

        // The simulator's genesis block, number 0, stands for all blocks of the setup.
        let numbers: HashMap<_, _> = real.iter().map(|block| block.block).zip(1..).collect();
        let real_parents = real.iter().map(|block| {
            let parent = block.parent.and_then(|parent| numbers.get(&parent));
            Some(parent.copied().unwrap_or(0))
        });
        let matching = real_parents
            .zip(simulated_parents)
            .filter(|(real, simulated)| real == simulated)
            .count();
        Ok(Some(Sample::proportion(matching, real.len())))
    }

    /// Plays the finds of the `real` blocks and the recorded changes in the simulator. `started` is
    /// the time at which the real run began.
    fn simulate(
        self,
        scenario: &Scenario,
        seen: &Observations,
        real: &[Mined],
        started: f64,
    ) -> Result<Parents, LabError> {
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
        let has_attackers = !scenario.attackers.is_empty();
        let is_partition =
            |action: &Action| matches!(action, Action::Cut { .. } | Action::Heal { .. });
        let changes = self
            .changes
            .into_iter()
            .filter(|(_, action)| has_attackers || !is_partition(action))
            .map(|(time, action)| (duration(time - started), action));
        let replay = scenario.replay(config, changes, real.len() as u32)?;

        let mut simulator = Simulator::new(&replay.config, options)?;
        let mut parents = Parents::default();
        let played = play(&replay, &mut simulator, Mode::Headless(&mut parents));
        played.result?;
        parents.settled(&played.seen.unsettled(), &played.seen)?;
        Ok(parents)
    }
}

/// Returns the configuration of simulated nodes that have no links yet. The nodes keep their names
/// and hash rate shares, because an external strategy program receives both.
fn unlinked(real: &LabConfig, seen: &Observations) -> LabConfig {
    let count = seen.numbered().count();
    let node = |number: usize| match real.nodes.get(number - 1) {
        Some(node) if count >= real.nodes.len() => node.clone(),
        configured => LabNodeConfig {
            name: format!("node {number} of {count}"),
            share: if configured.is_some() { 1.0 / count as f64 } else { 0.0 },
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
