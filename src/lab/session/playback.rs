//! One pass of a live lab, from the start of its nodes to their shutdown. It adds the actions that
//! concern a lesson, `next` and `restart`, to those of the nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use super::simulation::Simulation;
use crate::lab::error::LabError;
use crate::lab::model::action::{Action, Outcome};
use crate::lab::model::backend::LiveNetwork;
use crate::lab::model::details::{Details, Query};
use crate::lab::model::event::{Event, LessonStatus, Level, Pace};
use crate::lab::model::log::Log;
use crate::lab::model::status::Status;
use crate::lab::nodes::{Controller, Driver};
use crate::lab::report::analysis::Analysis;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::next_button::NextButton;
use crate::lab::scenario::player::{Mode, Played, play};

/// How long `next` waits for the first caption of a lesson that has just started.
const FIRST_CAPTION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long the pages get to receive the caption that announces a restart.
const RESTART_NOTICE: Duration = Duration::from_millis(300);

pub(super) enum Network {
    Nodes(Arc<Controller>),
    Simulated(Box<Simulation>),
}

pub(super) struct Playback {
    network: Network,
    scenario: Option<Scenario>,
    next: NextButton,
    /// Whether the lab stops because of [`Action::Restart`].
    is_restarting: AtomicBool,
}

impl Playback {
    pub(super) fn new(network: Network, scenario: Option<Scenario>) -> Arc<Self> {
        Arc::new(Self {
            network,
            scenario,
            next: NextButton::default(),
            is_restarting: AtomicBool::new(false),
        })
    }

    fn network(&self) -> &dyn LiveNetwork {
        match &self.network {
            Network::Nodes(controller) => &**controller,
            Network::Simulated(simulation) => &**simulation,
        }
    }

    /// Brings the network up, and plays the scenario if there is one. A simulation needs this thread
    /// until the lab stops.
    pub(super) fn run(&self) -> Result<(), LabError> {
        match &self.network {
            Network::Nodes(controller) => {
                controller.bring_up()?;
                if let Some(scenario) = &self.scenario {
                    let mut driver = Driver::new(controller);
                    let played = play(scenario, &mut driver, Mode::Audience(&self.next));
                    driver.finish();
                    self.report(scenario, &played);
                }
                Ok(())
            }
            Network::Simulated(simulation) => simulation.run(self.scenario.as_ref(), |backend| {
                if let Some(scenario) = &self.scenario {
                    self.report(
                        scenario,
                        &play(scenario, backend, Mode::Audience(&self.next)),
                    );
                }
            }),
        }
    }

    /// Logs the results of a scenario as notes. The player has logged a failure, after which the lab
    /// itself can go on.
    fn report(&self, scenario: &Scenario, played: &Played) {
        if played.result.is_err() {
            return;
        }
        let log = self.log();
        for check in played.checks.iter().filter(|check| !check.passed) {
            log.note(Level::Warning, format!("assertion failed: {check}"));
        }
        let analysis = Analysis::new(scenario, &played.seen);
        if let Some(result) = analysis.headline().filter(|found| found.theory.is_some()) {
            log.note(Level::Info, result.to_string());
        }
        if scenario.has_end() {
            log.note(Level::Info, "the scenario has ended, and mining is paused");
        }
    }

    /// Returns the lab's result if all of its nodes have exited by themselves.
    pub(super) fn has_ended(&self) -> Option<Result<(), LabError>> {
        match &self.network {
            Network::Nodes(controller) => controller.has_ended(),
            Network::Simulated(_) => None,
        }
    }

    /// Shuts the nodes down. After [`Action::Restart`], returns the pass that replaces this one,
    /// unless `stop` has been cancelled.
    pub(super) fn end(&self, stop: CancellationToken) -> Result<Option<Arc<Self>>, LabError> {
        // The nodes of a lesson that restarts are deleted, so it does not matter how they end.
        let stopped = match &self.network {
            Network::Nodes(nodes) => nodes.shutdown(self.is_restarting.load(Ordering::SeqCst)),
            Network::Simulated(simulation) => {
                simulation.stop_token().cancel();
                Ok(())
            }
        };
        if !self.is_restarting.load(Ordering::SeqCst) || stop.is_cancelled() {
            return stopped.map(|()| None);
        }
        let network = match &self.network {
            Network::Nodes(controller) => Network::Nodes(controller.successor(stop)?),
            Network::Simulated(old) => Network::Simulated(Box::new(old.successor(stop))),
        };
        Ok(Some(Self::new(network, self.scenario.clone())))
    }

    fn next(&self) -> Result<Outcome, LabError> {
        if let Network::Nodes(controller) = &self.network {
            controller.wait_until_ready()?;
        }
        // A script can be faster than the steps before the first caption.
        let begin = Instant::now();
        while !self.next.has_been_enabled() && begin.elapsed() < FIRST_CAPTION_TIMEOUT {
            if self.stop_token().is_cancelled() {
                return Err(LabError::Stopping);
            }
            sleep(POLL_INTERVAL);
        }
        if self.next.press() {
            return Ok(Outcome::done("next step"));
        }
        let error = LabError::no_lesson_waiting();
        Err(match self.log().observed(|observed| observed.pace) {
            Some(Pace { paused: true, .. }) => LabError::invalid(format!(
                "{error}, and time is paused; run `quarry network speed resume`"
            )),
            _ => error,
        })
    }

    fn restart(&self) -> Outcome {
        if !self.is_restarting.swap(true, Ordering::SeqCst) {
            self.log().push(Event::Caption {
                title: "The lesson starts again".to_owned(),
                text: "The lab is setting its nodes up for the first step.".to_owned(),
                step: 0,
                steps: 0,
                waiting: false,
                focus: None,
                status: Some(LessonStatus::Restarting),
            });
            sleep(RESTART_NOTICE);
            self.stop_token().cancel();
        }
        Outcome::done("the lesson starts again")
    }
}

impl LiveNetwork for Playback {
    fn log(&self) -> &Log {
        self.network().log()
    }

    fn stop_token(&self) -> &CancellationToken {
        self.network().stop_token()
    }

    fn apply(&self, action: &Action) -> Result<Outcome, LabError> {
        match action {
            Action::Next {} if self.scenario.is_some() => self.next(),
            Action::Restart {} if self.scenario.is_some() => Ok(self.restart()),
            Action::Down {} => {
                self.is_restarting.store(false, Ordering::SeqCst);
                self.network().apply(action)
            }
            _ => self.network().apply(action),
        }
    }

    fn status(&self, dashboard: &str) -> Status {
        self.network().status(dashboard)
    }

    fn details(&self, query: &Query) -> Result<Details, LabError> {
        self.network().details(query)
    }

    fn explorer(&self, node: usize) -> Result<SocketAddr, LabError> {
        self.network().explorer(node)
    }
}
