//! A simulation as a live network. One thread runs it, and the others send it requests.

use std::fs::File;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::backend::{Backend, LiveNetwork};
use quarry_sim::model::config::{BackendKind, LabConfig};
use quarry_sim::model::details::{Details, Query};
use quarry_sim::model::event::{NodeState, Pace};
use quarry_sim::model::limits::check_action;
use quarry_sim::model::log::Log;
use quarry_sim::model::observed::{ObservedNode, ObservedState};
use quarry_sim::model::status::{NodeStatus, SimulationStatus, Status};
use quarry_sim::scenario::Scenario;
use quarry_sim::simulator::{Options, SAMPLED_ARRIVALS, Shortcuts, Simulator};
use tokio_util::sync::CancellationToken;

use super::pacer::{Pacer, Reply, Request};
use super::publisher::Publisher;
use super::sample::Sample;
use crate::directory::Lab;

/// A live simulation has no planned end. A block's number has 32 bits.
const MAX_BLOCKS: u64 = 4_000_000_000;

pub(super) struct Simulation {
    config: LabConfig,
    /// The speed at the start.
    speed: f64,
    log: Log,
    stop: CancellationToken,
    /// The dashboard and the keyboard limit how many requests can wait.
    requests: Sender<Request>,
    /// Until [`Self::run`] takes it.
    inbox: Mutex<Option<Receiver<Request>>>,
    lab_lock: Arc<File>,
}

impl Simulation {
    /// Locks the lab, whose stored nodes it leaves alone.
    pub(super) fn open(
        lab: &Lab,
        config: LabConfig,
        speed: f64,
        stop: CancellationToken,
    ) -> Result<Self, LabError> {
        Ok(Self::new(config, speed, Arc::new(lab.lock()?), stop))
    }

    /// Returns the simulation that follows this one, at the present speed.
    pub(super) fn successor(&self, config: LabConfig, stop: CancellationToken) -> Self {
        let speed = self.log.observed(|observed| self.pace(observed).speed);
        Self::new(config, speed, Arc::clone(&self.lab_lock), stop)
    }

    fn new(config: LabConfig, speed: f64, lab_lock: Arc<File>, stop: CancellationToken) -> Self {
        let (requests, inbox) = channel();
        Self {
            config,
            speed,
            log: Log::in_simulated_time(),
            stop,
            requests,
            inbox: Mutex::new(Some(inbox)),
            lab_lock,
        }
    }

    fn pace(&self, observed: &ObservedState) -> Pace {
        let (speed, paused) = (self.speed, false);
        observed.pace.unwrap_or(Pace { speed, paused })
    }

    /// Runs the network until the lab stops. `play` drives it first, for as long as it wants.
    pub(super) fn run(
        &self,
        scenario: Option<&Scenario>,
        play: impl FnOnce(&mut dyn Backend),
    ) -> Result<(), LabError> {
        let inbox = lock(&self.inbox).take().ok_or(LabError::Stopping)?;
        let attackers = scenario.map(Scenario::attacker_nodes).unwrap_or_default();
        let options = Options {
            expected_blocks: scenario.map_or(MAX_BLOCKS, Scenario::expected_blocks),
            sampled_arrivals: SAMPLED_ARRIVALS,
            max_blocks: MAX_BLOCKS,
            attackers: attackers.clone(),
            writes_records: true,
            shortcuts: Shortcuts::ALL,
            finds: None,
            stop: self.stop.clone(),
        };
        let simulator = Simulator::new(&self.config, options)?;
        let sample = Sample::choose(&self.config, &attackers, &simulator);
        let pace = self.log.observed(|observed| self.pace(observed));
        let publisher = Publisher::new(&self.log, &self.config.groups, sample, pace);
        let mut pacer = Pacer::new(simulator, publisher, pace, inbox, &self.stop);
        play(&mut pacer);
        loop {
            match pacer.next(f64::INFINITY) {
                Ok(_) => {}
                Err(LabError::Stopping) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a request to the simulation's thread, and waits for the response.
    fn request<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Result<T, LabError> {
        let (reply, response) = channel();
        let sent = self.requests.send(request(reply));
        sent.map_err(|_| LabError::Stopping)?;
        response.recv().map_err(|_| LabError::Stopping)?
    }
}

fn node_status(number: usize, node: &ObservedNode, shares: &[f64]) -> NodeStatus {
    NodeStatus {
        node: number,
        name: node.name.clone(),
        up: node.state == NodeState::Up,
        state: node.state,
        reason: None,
        height: node.height,
        tip: node.tip,
        peers: Vec::from_iter(node.peers.iter().copied()),
        hash_share: shares.get(number - 1).copied().unwrap_or(0.0),
        blocks_found: node.blocks_found,
        color: node.color.to_owned(),
        datadir: None,
        pid: None,
        rpc: None,
        explorer: None,
        clock_offset: None,
    }
}

impl LiveNetwork for Simulation {
    fn log(&self) -> &Log {
        &self.log
    }

    fn stop_token(&self) -> &CancellationToken {
        &self.stop
    }

    fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        check_action(action, BackendKind::Simulator)?;
        match action {
            // A session that plays a scenario handles these two itself.
            Action::Next {} => Err(LabError::no_lesson_waiting()),
            Action::Restart {} => Err(LabError::no_lesson_to_restart()),
            Action::Down {} => {
                self.stop.cancel();
                Ok(Outcome::done("the simulation has stopped"))
            }
            _ => self.request(|reply| Request::Apply(action.clone(), reply)),
        }
    }

    fn status(&self, dashboard: &str) -> Status {
        self.log.observed(|observed| {
            let Pace { speed, paused } = self.pace(observed);
            // The nodes outside a sample have had no record.
            let nodes = (1..).zip(&observed.nodes);
            let nodes = nodes.filter(|(_, node)| node.state != NodeState::Starting);
            Status {
                dashboard: dashboard.to_owned(),
                ready: observed.started,
                attached: false,
                chain: self.config.chain.name.clone(),
                block_time: self.config.interval().map(|time| time.as_secs_f64()),
                mining: observed.mining,
                traffic: observed.traffic,
                partition: observed.groups.clone(),
                nodes: Vec::from_iter(
                    nodes.map(|(number, node)| node_status(number, node, &observed.shares)),
                ),
                simulation: Some(SimulationStatus {
                    time: self.log.now(),
                    speed,
                    paused,
                    census: observed.census.clone(),
                }),
                class: None,
            }
        })
    }

    fn details(&self, query: &Query) -> Result<Details, LabError> {
        self.request(|reply| Request::Details(query.clone(), reply))
    }

    fn explorer(&self, _node: usize) -> Result<SocketAddr, LabError> {
        Err(LabError::invalid(
            "a simulated node has no explorer; start the network without --simulate",
        ))
    }
}
