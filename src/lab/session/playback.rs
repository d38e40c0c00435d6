//! One pass of a live lab, from the start of its nodes to their shutdown. It adds the actions that
//! concern a lesson or a class to those of the nodes.
//!
//! A *pass* runs one `Program`: a network's configuration, with the scenario of a lesson if there
//! is one. Starting, restarting or leaving a lesson ends the pass and begins another.

use std::fs::File;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::live::{Simulation, log_results};
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::caption::LessonStatus;
use quarry_sim::model::details::{Details, Query};
use quarry_sim::model::event::{Event, Pace};
use quarry_sim::model::log::Log;
use quarry_sim::model::status::{Lessons, Status};
use quarry_sim::scenario::next_button::NextButton;
use quarry_sim::scenario::player::{Mode, play};
use tokio_util::sync::CancellationToken;

use super::course::{Course, Program, entry};
use crate::class::{self, Class};
use crate::nodes::{Controller, Driver, Termination};

/// How long `next` waits for the first caption of a lesson that has just started.
const FIRST_CAPTION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long the pages get to receive the caption that announces a restart.
const RESTART_NOTICE: Duration = Duration::from_millis(300);

/// What runs the nodes of a pass.
pub(super) enum Network {
    Nodes(Arc<Controller>),
    /// A simulation, and the lock of the lab. The simulation leaves the lab's stored nodes alone.
    Simulated(Box<Simulation>, Arc<File>),
}

/// One pass. `run` starts it, and `end` shuts it down and returns the next pass, if any.
pub(super) struct Playback {
    network: Network,
    program: Program,
    course: Arc<Course>,
    pub(super) class: Option<Arc<Class>>,
    /// The button with which the user continues a lesson that waits.
    next: NextButton,
    /// What follows, if the lab stops because of [`Action::Restart`] or [`Action::Lesson`].
    successor: Mutex<Option<Program>>,
}

impl Playback {
    pub(super) fn new(
        network: Network,
        program: Program,
        course: Arc<Course>,
        class: Option<Arc<Class>>,
    ) -> Arc<Self> {
        if let (Network::Nodes(controller), Some(class)) = (&network, &class) {
            let lesson =
                program.scenario.as_ref().map(|lesson| (entry(lesson), lesson.task_steps()));
            class::begin(class, controller, lesson);
        }
        Arc::new(Self {
            network,
            program,
            course,
            class,
            next: NextButton::default(),
            successor: Mutex::default(),
        })
    }

    fn network(&self) -> &dyn LiveNetwork {
        match &self.network {
            Network::Nodes(controller) => &**controller,
            Network::Simulated(simulation, _) => &**simulation,
        }
    }

    /// Brings the network up, and plays the scenario if there is one. A simulation needs this thread
    /// until the lab stops.
    pub(super) fn run(&self) -> Result<(), LabError> {
        match &self.network {
            Network::Nodes(controller) => self.run_nodes(controller),
            Network::Simulated(simulation, _) => {
                simulation.run(self.program.scenario.as_ref(), &self.next)
            }
        }
    }

    fn run_nodes(&self, controller: &Arc<Controller>) -> Result<(), LabError> {
        if let Some(class) = self.class.clone() {
            let controller = Arc::clone(controller);
            thread::Builder::new()
                .name("class".to_owned())
                .spawn(move || class::follow(&class, &controller))
                .map_err(LabError::io("start a thread"))?;
        }

        let Some(scenario) = &self.program.scenario else {
            let reserve = self.class.as_deref().map(class::needed_coins);
            return controller.bring_up(reserve);
        };
        // A lesson's tasks provide their own coins.
        let reserve = None;
        controller.bring_up(reserve)?;
        let mut driver = Driver::new(controller);
        let played = play(scenario, &mut driver, Mode::Audience(&self.next));
        driver.finish();
        log_results(self.log(), scenario, &played);
        Ok(())
    }

    /// Returns the lab's result if all of its nodes have exited by themselves.
    pub(super) fn has_ended(&self) -> Option<Result<(), LabError>> {
        match &self.network {
            Network::Nodes(controller) => controller.has_ended(),
            Network::Simulated(..) => None,
        }
    }

    /// Shuts the nodes down. After [`Action::Restart`] or [`Action::Lesson`], returns the pass that
    /// replaces this one, unless `stop` has been cancelled.
    pub(super) fn end(&self, stop: CancellationToken) -> Result<Option<Arc<Self>>, LabError> {
        // The nodes of a lesson that is left are deleted, so it does not matter how they end.
        let leaves_lesson = lock(&self.successor).is_some() && self.program.scenario.is_some();
        let termination = if leaves_lesson { Termination::Kill } else { Termination::Graceful };
        if let Some(class) = &self.class {
            class::update_counts(class);
        }
        let stopped = match &self.network {
            Network::Nodes(controller) => controller.shutdown(termination),
            Network::Simulated(simulation, _) => {
                simulation.stop_token().cancel();
                Ok(())
            }
        };
        let saved = self.class.as_ref().map_or(Ok(()), |class| class.save());

        let successor = lock(&self.successor).clone();
        match successor {
            Some(program) if !stop.is_cancelled() => self.next_pass(program, stop).map(Some),
            _ => stopped.and(saved).map(|()| None),
        }
    }

    /// Creates the pass that runs `program` in the same lab, once this pass has been shut down.
    fn next_pass(&self, program: Program, stop: CancellationToken) -> Result<Arc<Self>, LabError> {
        let config = program.config.clone();
        let network = match &self.network {
            Network::Nodes(controller) => Network::Nodes(controller.successor(config, stop)?),
            Network::Simulated(old, lab_lock) => {
                Network::Simulated(Box::new(old.successor(config, stop)), Arc::clone(lab_lock))
            }
        };
        Ok(Self::new(network, program, Arc::clone(&self.course), self.class.clone()))
    }

    /// Handles [`Action::Next`], which continues a lesson that waits.
    fn press_next(&self) -> Result<Outcome, LabError> {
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

        if self.next.is_enabled()
            && let Some(class) = &self.class
        {
            class::resume_miners(class)?;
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

    /// Makes `program` the next pass, announces it with a caption of this `title`, and stops this
    /// pass. A second call only replaces the program. `result_text` is the action's response to the
    /// user.
    fn switch(&self, program: Program, title: &str, result_text: String) -> Outcome {
        let text = match program.scenario {
            Some(_) => "The lab is setting its nodes up for the first step.",
            None => "The lab is starting its own nodes again.",
        };
        let is_first = lock(&self.successor).replace(program).is_none();
        if is_first {
            self.log().push(Event::Caption {
                title: title.to_owned(),
                text: text.to_owned(),
                step: 0,
                steps: 0,
                waiting: false,
                focus: None,
                status: Some(LessonStatus::Restarting),
                show: None,
                task: None,
                question: None,
                resolution: None,
            });
            sleep(RESTART_NOTICE);
            self.stop_token().cancel();
        }
        Outcome::done(result_text)
    }

    fn restart(&self) -> Outcome {
        let result_text = "the lesson starts again".to_owned();
        self.switch(self.program.clone(), "The lesson starts again", result_text)
    }

    /// Switches to the lesson with this name or, without a name, back to the lab's own network.
    fn start_lesson(&self, name: Option<&str>) -> Result<Outcome, LabError> {
        let program = self.course.find(name)?;
        let (title, result_text) = match (&program.scenario, &self.program.scenario) {
            (None, None) => return Ok(Outcome::done("the lab runs its own network already")),
            (None, Some(_)) => {
                let result_text = "the lab returns to its own network".to_owned();
                ("The lesson ends".to_owned(), result_text)
            }
            (Some(scenario), _) => {
                let lesson = entry(scenario);
                (lesson.title, format!("the lesson {} starts", lesson.name))
            }
        };
        Ok(self.switch(program, &title, result_text))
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
        let has_scenario = self.program.scenario.is_some();
        let require_class = || self.class.as_deref().ok_or_else(LabError::no_class);
        match action {
            Action::Next {} if has_scenario => self.press_next(),
            Action::Restart {} if has_scenario => Ok(self.restart()),
            Action::Lesson { name } => self.start_lesson(name.as_deref()),
            Action::Class(change) => class::change_class(require_class()?, *change),
            Action::Student(change) => class::change_student(require_class()?, change),
            Action::Down {} => {
                lock(&self.successor).take();
                self.network().apply(action)
            }
            _ => self.network().apply(action),
        }
    }

    fn status(&self, dashboard: &str) -> Status {
        // Readiness is read first, so that a status that says "ready" has all of the class's nodes.
        let is_ready = self.class.as_deref().is_none_or(Class::is_ready);
        let mut status = self.network().status(dashboard);
        status.ready &= is_ready;
        status.class = self.class.as_deref().map(class::status);
        status
    }

    fn has_removed_stopped_nodes(&self) -> bool {
        self.network().has_removed_stopped_nodes()
    }

    fn lessons(&self) -> Lessons {
        self.course.list(self.program.scenario.as_ref())
    }

    fn details(&self, query: &Query) -> Result<Details, LabError> {
        self.network().details(query)
    }

    fn explorer(&self, node: usize) -> Result<SocketAddr, LabError> {
        self.network().explorer(node)
    }
}
