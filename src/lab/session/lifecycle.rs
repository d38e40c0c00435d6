//! The order in which a live lab starts, changes or restarts its lesson, and stops.
//!
//! A *pass* is the life of one network, from the start of its nodes to their shutdown. Starting,
//! restarting or leaving a lesson begins a new pass, with the same lock and dashboard port.

use std::io;
use std::sync::Arc;
use std::time::Duration;
use std::{net, thread};

use itertools::Itertools;
use quarry_node::ListenAt;
use quarry_pages::Languages;
use quarry_sim::error::LabError;
use quarry_sim::live::Simulation;
use quarry_sim::model::action::Action;
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::config::LabConfig;
use quarry_sim::model::event::{Level, Record};
use quarry_sim::scenario::Scenario;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::sync::CancellationToken;

use super::course::{Course, Program};
use super::materials::Materials;
use super::playback::{Network, Playback};
use crate::class::{Class, ClassSettings, check_roster, has_roster, retire_roster};
use crate::dashboard::{Access, Dashboard};
use crate::directory::{Endpoint, Lab};
use crate::nodes::{Controller, NodeSource, Reset};

/// Minimum time between two calls of [`Frontend::show`].
const REFRESH: Duration = Duration::from_millis(50);
/// Maximum time between two calls of [`Frontend::show`].
const IDLE_REFRESH: Duration = Duration::from_secs(1);
/// The action that an error names if the dashboard's listener cannot be kept for the next pass.
const KEEP_PORT: &str = "keep the dashboard's port";

/// What runs the network of a live lab.
pub enum Source {
    Nodes(NodeSource),
    /// The simulator, at this many simulated seconds per real second.
    Simulator {
        speed: f64,
    },
}

impl Source {
    const fn is_attached(&self) -> bool {
        matches!(self, Self::Nodes(NodeSource::Attached(_)))
    }

    /// Returns the stored data that [`Self::open`] deletes.
    const fn reset(&self) -> Option<Reset> {
        match self {
            Self::Nodes(NodeSource::Processes(options)) => options.reset,
            Self::Nodes(NodeSource::Attached(_)) | Self::Simulator { .. } => None,
        }
    }

    /// Locks the lab, and creates its network without starting it.
    fn open(
        self,
        lab: &Lab,
        config: LabConfig,
        stop: CancellationToken,
    ) -> Result<Network, LabError> {
        match self {
            Self::Nodes(nodes) => Ok(Network::Nodes(Controller::open(lab, config, nodes, stop)?)),
            Self::Simulator { speed } => {
                let simulation = Box::new(Simulation::new(config, speed, stop));
                Ok(Network::Simulated(simulation, Arc::new(lab.lock()?)))
            }
        }
    }
}

/// What a live lab consists of.
pub struct SessionConfig {
    pub config: LabConfig,
    pub source: Source,
    pub scenario: Option<Scenario>,
    /// The lab's own network, to which it can return from a lesson. Without a scenario, it is `config`.
    pub home: Option<LabConfig>,
    pub class: Option<ClassSettings>,
    pub materials: Materials,
    /// The dashboard's address.
    pub listen: ListenAt,
    pub access: Access,
}

/// Displays a session to the user who started it.
pub trait Frontend {
    type Error: From<LabError>;

    /// The dashboard has begun to serve requests. The nodes have not started yet.
    fn serving(&mut self, endpoint: &Endpoint);

    /// Displays the next records, of which there may be none. They start with a `lab` record again
    /// when a lesson has restarted.
    fn show(
        &mut self,
        records: &[Arc<Record>],
        network: &dyn LiveNetwork,
        endpoint: &Endpoint,
    ) -> Result<(), Self::Error>;

    /// The nodes are about to be shut down.
    fn stopping(&mut self);
}

/// A lab that holds its lock and its port, and has not started its nodes yet.
pub struct Session {
    lab: Lab,
    /// The dashboard's port. It stays bound while a lesson restarts, so that pages and commands wait.
    listener: net::TcpListener,
    access: Access,
    languages: Arc<Languages>,
    playback: Arc<Playback>,
    stop: CancellationToken,
}

impl Session {
    /// Binds the dashboard's port and locks the lab. Cancelling `stop` ends the session. `note`
    /// receives sentences about the teacher's files, and about what a reset has done to a stored class.
    pub async fn open(
        lab: Lab,
        settings: SessionConfig,
        stop: CancellationToken,
        note: impl Fn(&str),
    ) -> Result<Self, LabError> {
        let SessionConfig { config, source, scenario, home, class, materials, listen, access } =
            settings;
        let listener =
            Dashboard::bind(listen).await?.into_std().map_err(LabError::io(KEEP_PORT))?;
        let class_name = class.as_ref().map(|class| class.name.clone()).unwrap_or_default();
        let lab = lab.with_class(class_name);

        let reset = source.reset();
        // `source.open` deletes the students' nodes. Check the roster first, so that a start that
        // would fail on it deletes nothing.
        if reset == Some(Reset::Class) {
            check_roster(&lab)?;
        }
        let had_students = lab.students_dir().exists();

        let scenario_notes = scenario.iter().flat_map(|scenario| scenario.inputs.notes());
        for text in materials.notes.iter().cloned().chain(scenario_notes) {
            note(&text);
        }

        let backend = if source.is_attached() { None } else { Some(config.backend) };
        let course = Course::new(home, scenario.clone(), materials.lessons, backend);
        let program = Program { config: config.clone(), scenario };
        let network = source.open(&lab, config, stop.child_token())?;

        let stored_classes = lab.stored_classes();
        match reset {
            Some(Reset::Class) => retire_class(&lab, had_students, &note)?,
            Some(Reset::Lab) if !stored_classes.is_empty() => {
                note("the stored class is kept; only --class --fresh deletes it");
            }
            None if class.is_some() && !has_roster(&lab) && !stored_classes.is_empty() => {
                note(&format!(
                    "the class '{}' is new; --class-name continues a stored one: {}",
                    lab.class_name(),
                    stored_classes.iter().join(", ")
                ));
            }
            _ => {}
        }
        let class = match class {
            Some(settings) => Some(Arc::new(Class::open(&lab, settings)?)),
            None => None,
        };

        Ok(Self {
            lab,
            listener,
            access,
            languages: Arc::new(materials.languages),
            playback: Playback::new(network, program, Arc::new(course), class),
            stop,
        })
    }

    /// Runs the lab until it is stopped or all of its nodes have exited. `actions` are the user's,
    /// and their errors are logged as notes.
    pub async fn run<F: Frontend>(
        mut self,
        frontend: &mut F,
        mut actions: mpsc::Receiver<Action>,
    ) -> Result<(), F::Error> {
        let mut dashboard = self.serve()?;
        let endpoint = dashboard.endpoint.clone();
        frontend.serving(&endpoint);
        self.access.token = Some(endpoint.token.clone());
        loop {
            let result = supervise(&self.playback, frontend, &endpoint, &mut actions).await;
            frontend.stopping();
            let playback = Arc::clone(&self.playback);
            let stop = self.stop.child_token();
            let ended = spawn_blocking(move || playback.end(stop))
                .await
                .map_err(panicked("wait for the nodes"))?;
            match (result, ended) {
                (Ok(()), Ok(Some(successor))) => {
                    self.playback = successor;
                    dashboard = self.serve()?;
                }
                (result, ended) => {
                    // The lab stays locked until `self.playback` is dropped, after the dashboard
                    // has closed.
                    drop(self.listener);
                    dashboard.close().await;
                    result?;
                    ended?;
                    return Ok(());
                }
            }
        }
    }

    /// Starts the dashboard for the present pass, on a copy of the session's listener.
    fn serve(&self) -> Result<Dashboard, LabError> {
        let listener = self
            .listener
            .try_clone()
            .and_then(TcpListener::from_std)
            .map_err(LabError::io(KEEP_PORT))?;
        let network = Arc::clone(&self.playback);
        Dashboard::serve(
            &self.lab,
            network,
            listener,
            self.access.clone(),
            self.playback.class.clone(),
            Arc::clone(&self.languages),
        )
    }
}

/// Moves the roster of a class whose nodes have been deleted to a backup, and tells the user.
fn retire_class(lab: &Lab, had_students: bool, note: impl Fn(&str)) -> Result<(), LabError> {
    if let Some(backup) = retire_roster(lab)? {
        note(&format!(
            "--fresh has deleted the previous class, with its students' nodes and coins; its \
             roster and completed tasks are kept in {}",
            backup.display()
        ));
    } else if had_students {
        note("--fresh has deleted the nodes and coins of the previous class");
    }
    Ok(())
}

/// Runs one pass and displays it, until it is stopped or all of its nodes have exited.
async fn supervise<F: Frontend>(
    playback: &Arc<Playback>,
    frontend: &mut F,
    endpoint: &Endpoint,
    actions: &mut mpsc::Receiver<Action>,
) -> Result<(), F::Error> {
    let running = Arc::clone(playback);
    let mut work = spawn_blocking(move || running.run());
    // The work of real nodes ends once they are up and the scenario is over, but the pass goes on.
    // A finished task must not be polled again.
    let mut is_working = true;
    let mut reader = playback.log().subscribe();
    loop {
        tokio::select! {
            biased;
            () = playback.stop_token().cancelled() => return Ok(()),
            result = &mut work, if is_working => {
                is_working = false;
                result.map_err(panicked("start the network"))??;
            }
            Some(action) = actions.recv() => apply_in_background(playback, action),
            records = reader.batch(IDLE_REFRESH) => {
                frontend.show(&records, &**playback, endpoint)?;
                let is_idle = records.is_empty() && !is_working;
                if is_idle && let Some(result) = playback.has_ended() {
                    return Ok(result?);
                }
                tokio::time::sleep(REFRESH).await;
            }
        }
    }
}

/// Applies an action on its own thread, so that the user can still stop the lab while it runs.
fn apply_in_background(playback: &Arc<Playback>, action: Action) {
    let playback = Arc::clone(playback);
    // Success needs no note: the frontend shows the action's events.
    thread::spawn(move || {
        if let Err(error) = playback.apply(&action) {
            playback.log().note(Level::Info, error.to_string());
        }
    });
}

/// Returns a function that reports the panic of the thread that had to do `action`.
fn panicked(action: &str) -> impl FnOnce(JoinError) -> LabError {
    move |error| LabError::io(action)(io::Error::other(error))
}
