//! A simulation as a live network. One thread runs it, and the others send it requests.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

use quarry_core::util::sync::lock;
use tokio_util::sync::CancellationToken;

use super::pacer::{Pacer, Reply, Request, Waiting};
use super::publisher::Publisher;
use super::results::log_results;
use super::sample::Sample;
use crate::error::LabError;
use crate::model::action::{Action, Outcome};
use crate::model::backend::{Backend, LiveNetwork};
use crate::model::config::{BackendKind, LabConfig};
use crate::model::details::{Details, Query};
use crate::model::event::{NodeState, Pace};
use crate::model::limits::check_action;
use crate::model::log::Log;
use crate::model::observed::ObservedState;
use crate::model::polling::{complete, yield_now};
use crate::model::status::{NodeStatus, SimulationStatus, Status};
use crate::scenario::Scenario;
use crate::scenario::next_button::NextButton;
use crate::scenario::player::{Mode, play_yielding};
use crate::simulator::{Options, SAMPLED_ARRIVALS, Shortcuts, Simulator};

/// The block limit of a live simulation, which has no planned end. It is just below the limit of
/// the 32-bit block numbers.
const MAX_BLOCKS: u64 = 4_000_000_000;

/// Where the response to a request will arrive. It closes without one if the simulation stops.
pub type Response<T> = Receiver<Result<T, LabError>>;

/// A simulated network that runs in real time. One thread calls `run`, while others read the log
/// and send requests.
pub struct Simulation {
    config: LabConfig,
    initial_speed: f64,
    log: Log,
    stop: CancellationToken,
    /// The channel needs no bound, because the dashboard and the keyboard limit their requests.
    requests: Sender<Request>,
    /// The receiver of `requests`, until [`Self::run`] takes it.
    inbox: Mutex<Option<Receiver<Request>>>,
}

impl Simulation {
    /// Creates a simulation that has not started. `speed` is a multiple of real time.
    pub fn new(config: LabConfig, speed: f64, stop: CancellationToken) -> Self {
        let (requests, inbox) = channel();
        Self {
            config,
            initial_speed: speed,
            log: Log::in_simulated_time(),
            stop,
            requests,
            inbox: Mutex::new(Some(inbox)),
        }
    }

    /// Returns a new simulation to replace this one, at this one's current speed.
    pub fn successor(&self, config: LabConfig, stop: CancellationToken) -> Self {
        let speed = self.log.observed(|observed| self.pace(observed).speed);
        Self::new(config, speed, stop)
    }

    /// The pace that was last logged or, before that, the initial one.
    fn pace(&self, observed: &ObservedState) -> Pace {
        observed.pace.unwrap_or(Pace { speed: self.initial_speed, paused: false })
    }

    /// Plays the scenario if there is one, and then runs the network until the lab stops.
    pub fn run(&self, scenario: Option<&Scenario>, next: &NextButton) -> Result<(), LabError> {
        complete(self.drive(scenario, next, Waiting::Block))
    }

    /// Like [`Self::run`], but never blocks. The future must be polled about every 20 ms, and after
    /// each request.
    pub async fn run_yielding(
        &self,
        scenario: &Scenario,
        next: &NextButton,
    ) -> Result<(), LabError> {
        self.drive(Some(scenario), next, Waiting::Yield).await
    }

    /// The body of `run` and `run_yielding`. It takes the inbox, so a second call fails with
    /// `Stopping`.
    async fn drive(
        &self,
        scenario: Option<&Scenario>,
        next: &NextButton,
        waiting: Waiting,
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
        let mut pacer = Pacer::new(simulator, publisher, pace, inbox, &self.stop, waiting);

        if let Some(scenario) = scenario {
            let played = play_yielding(scenario, &mut pacer, Mode::Audience(next)).await;
            log_results(&self.log, scenario, &played);
        }
        loop {
            match pacer.next(f64::INFINITY) {
                Ok(_) if pacer.would_block() => yield_now().await,
                Ok(_) => {}
                Err(LabError::Stopping) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends the request that `request` builds around a reply channel, and returns the receiving
    /// end.
    fn request<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Response<T> {
        let (reply, response) = channel();
        // A failure drops the request, which closes the response.
        let _ = self.requests.send(request(reply));
        response
    }

    /// Requests an action on the network, without waiting for it.
    pub fn request_action(&self, action: Action) -> Result<Response<Outcome>, LabError> {
        check_action(&action, BackendKind::Simulator)?;
        Ok(self.request(|reply| Request::Apply(action, reply)))
    }

    /// Requests the details of a node, a block or a transaction, without waiting for them.
    pub fn request_details(&self, query: Query) -> Response<Details> {
        self.request(|reply| Request::Details(query, reply))
    }
}

fn wait_for<T>(response: &Response<T>) -> Result<T, LabError> {
    response.recv().map_err(|_| LabError::Stopping)?
}

impl LiveNetwork for Simulation {
    fn log(&self) -> &Log {
        &self.log
    }

    fn stop_token(&self) -> &CancellationToken {
        &self.stop
    }

    fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        match action {
            // A session that plays a scenario handles these two itself.
            Action::Next {} => Err(LabError::no_lesson_waiting()),
            Action::Restart {} => Err(LabError::no_lesson_to_restart()),
            Action::Down {} => {
                self.stop.cancel();
                Ok(Outcome::done("the simulation has stopped"))
            }
            _ => wait_for(&self.request_action(action.clone())?),
        }
    }

    fn status(&self, dashboard: &str) -> Status {
        self.log.observed(|observed| {
            let Pace { speed, paused } = self.pace(observed);
            // The nodes outside a sample have had no record.
            let nodes = (1..)
                .zip(&observed.nodes)
                .filter(|(_, node)| node.state != NodeState::Starting)
                .map(|(number, node)| NodeStatus::new(number, node, &observed.shares))
                .collect();
            Status {
                dashboard: dashboard.to_owned(),
                connect_url: None,
                ready: observed.started,
                attached: false,
                chain: self.config.chain.name.clone(),
                block_time: self.config.interval().map(|time| time.as_secs_f64()),
                mining: observed.mining,
                traffic: observed.traffic,
                partition: observed.groups.clone(),
                nodes,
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
        wait_for(&self.request_details(query.clone()))
    }

    fn explorer(&self, _node: usize) -> Result<SocketAddr, LabError> {
        Err(LabError::invalid(
            "a simulated node has no explorer; start the network without --simulate",
        ))
    }
}
