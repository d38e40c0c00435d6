//! One run of a scenario in the browser. No call blocks: a web worker polls the run, and collects
//! the responses to the page's requests.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::TryRecvError;
use std::task::Poll;
use std::time::Duration;

use quarry_sim::error::LabError;
use quarry_sim::live::{Response, Simulation};
use quarry_sim::model::action::{Action, Outcome};
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::config::BackendKind;
use quarry_sim::model::details::Query;
use quarry_sim::model::event::{Event, Level, NodeState, Record};
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::polling::poll;
use quarry_sim::scenario::next_button::NextButton;
use quarry_sim::scenario::{Scenario, ScenarioError, Source};
use serde::Serialize;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

/// The most nodes that are simulated. More could exhaust the memory of a phone.
const MAX_NODES: usize = 10_000;
/// The most nodes that the page draws. With more, it could not react to the Stop button.
const MAX_DRAWN_NODES: usize = 300;
/// The most links that the page draws, for the same reason as [`MAX_DRAWN_NODES`].
const MAX_DRAWN_LINKS: usize = 2_500;
/// With this block interval or a longer one, a scenario would seem to do nothing in real time.
const SLOW_BLOCK_INTERVAL: Duration = Duration::from_secs(60);
/// The speed of a slow scenario without captions, as a multiple of real time.
const FAST_SPEED: f64 = 600.0;

/// A function that returns the body of a response once it is ready.
type PendingResponse = Box<dyn Fn() -> Option<Value>>;
/// The future that plays the scenario.
type Task = Pin<Box<dyn Future<Output = Result<(), LabError>>>>;

/// A running scenario, with the page's pending requests.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub struct Run {
    simulation: Rc<Simulation>,
    /// Lets the page advance a lesson that is waiting at a caption.
    next_button: Rc<NextButton>,
    has_captions: bool,
    /// Warnings about the scenario, such as ambiguous or ineffective settings. They are held here
    /// until the first poll has started the log.
    notes: Vec<String>,
    /// `None` once the run has stopped.
    task: Option<Task>,
    /// The responses that the page has not taken yet, by request ID.
    pending: BTreeMap<u32, PendingResponse>,
}

fn error_body(error: impl ToString) -> Value {
    json!({ "error": error.to_string() })
}

fn ready_response(body: Value) -> PendingResponse {
    Box::new(move || Some(body.clone()))
}

fn pending_response<T: Serialize + 'static>(response: Response<T>) -> PendingResponse {
    Box::new(move || match response.try_recv() {
        Ok(Ok(body)) => Some(json!(body)),
        Ok(Err(error)) => Some(error_body(error)),
        Err(TryRecvError::Empty) => None,
        Err(TryRecvError::Disconnected) => Some(error_body("the run has stopped")),
    })
}

/// Parses and validates a scenario. The error is the JSON body for the page.
fn load_scenario(text: &str) -> Result<Scenario, Value> {
    let source = Source { name: "The scenario".to_owned(), text: text.into() };
    match Scenario::from_source(&source, &[], &[], BackendKind::Simulator) {
        Ok(scenario) if scenario.config.nodes.len() > MAX_NODES => Err(error_body(format!(
            "The playground runs at most {MAX_NODES} nodes, not {}. Install Quarry for more.",
            scenario.config.nodes.len()
        ))),
        Ok(scenario) => Ok(scenario),
        Err(error @ ScenarioError::Invalid { line, .. }) => {
            Err(json!({ "error": error.to_string(), "line": line }))
        }
        Err(error) => Err(error_body(error)),
    }
}

/// Fails if the network has more nodes or links than the page can draw.
fn check_drawing_limits(observed: &ObservedState) -> Result<(), LabError> {
    // Nodes outside the simulator's sample have no records, so they stay `Starting` and are not
    // drawn.
    let drawn_nodes = observed.nodes.iter().filter(|node| node.state != NodeState::Starting);
    // Each link appears among the peers of both of its nodes.
    let links = drawn_nodes.clone().map(|node| node.peers.len()).sum::<usize>() / 2;
    let nodes = drawn_nodes.count();
    if nodes > MAX_DRAWN_NODES || links > MAX_DRAWN_LINKS {
        return Err(LabError::invalid(format!(
            "The playground draws at most {MAX_DRAWN_NODES} nodes and {MAX_DRAWN_LINKS} links, not \
             {nodes} and {links}. Choose a sparser topology, or name fewer nodes in the steps."
        )));
    }
    Ok(())
}

/// Each error is a JSON object with the key `error`, and perhaps `line`.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
impl Run {
    /// Loads a scenario from its text. The simulation begins with the first [`poll`](Self::poll).
    pub fn start(text: &str) -> Result<Self, String> {
        let scenario = load_scenario(text).map_err(|error| error.to_string())?;
        let interval = scenario.config.interval().unwrap_or_default();
        let is_slow = interval >= SLOW_BLOCK_INTERVAL && !scenario.has_captions();
        let speed = if is_slow { FAST_SPEED } else { 1.0 };
        let simulation =
            Rc::new(Simulation::new(scenario.config.clone(), speed, CancellationToken::new()));
        let next_button = Rc::<NextButton>::default();
        Ok(Self {
            simulation: Rc::clone(&simulation),
            next_button: Rc::clone(&next_button),
            has_captions: scenario.has_captions(),
            notes: scenario.inputs.notes(),
            task: Some(Box::pin(
                async move { simulation.run_yielding(&scenario, &next_button).await },
            )),
            pending: BTreeMap::new(),
        })
    }

    /// Whether the scenario has captions, as a lesson does.
    pub fn has_captions(&self) -> bool {
        self.has_captions
    }

    /// Simulates up to the present, or for one tick at most. An error stops the run.
    pub fn poll(&mut self) -> Result<(), String> {
        let result = match self.task.as_mut().map(|task| poll(task.as_mut())) {
            None => Ok(()),
            Some(Poll::Pending) => self.simulation.log().observed(check_drawing_limits),
            Some(Poll::Ready(Ok(()))) => Err(LabError::Stopping),
            Some(Poll::Ready(Err(error))) => Err(error),
        };
        for text in self.notes.drain(..) {
            self.simulation.log().note(Level::Warning, text);
        }
        if let Err(error) = result {
            self.stop();
            return Err(error_body(error).to_string());
        }
        Ok(())
    }

    /// Ends the simulation, and keeps its log.
    pub fn stop(&mut self) {
        self.task = None;
    }

    /// Begins a request for `action`, or for the details of a node, a block or a transaction.
    pub fn request(&mut self, id: u32, path: &str, body: &str) {
        let response =
            self.route(path, body).unwrap_or_else(|error| ready_response(error_body(error)));
        self.pending.insert(id, response);
    }

    /// Takes the responses that are ready, as pairs of an ID and a body.
    pub fn responses(&mut self) -> String {
        let mut ready = Vec::new();
        self.pending.retain(|id, poll_response| match poll_response() {
            Some(body) => {
                ready.push((*id, body));
                false
            }
            None => true,
        });
        json!(ready).to_string()
    }

    /// Returns two strings: the position at which to continue, and a JSON array of at most `limit`
    /// records from `position` on. A `clock` record follows the last record of the log.
    pub fn records(&self, position: &str, limit: usize) -> Vec<String> {
        let log = self.simulation.log();
        // The page gets no records of a network that is too large to draw.
        let limit = if log.observed(check_drawing_limits).is_ok() { limit } else { 0 };
        let (mut records, next_position) = log.since(position.parse().unwrap_or(0), limit);
        if records.len() < limit {
            records.push(Arc::new(Record { t: log.now(), event: Event::Clock }));
        }
        let records: Vec<&Record> = records.iter().map(AsRef::as_ref).collect();
        vec![
            next_position.to_string(),
            serde_json::to_string(&records).expect("a record has only text keys"),
        ]
    }

    /// Starts the request for `path`: either `action`, or `KIND/ID` for the details of a node, a
    /// block or a transaction.
    fn route(&self, path: &str, body: &str) -> Result<PendingResponse, String> {
        if let Some((kind, id)) = path.split_once('/')
            && let Some(query) = Query::parse(kind, id)
        {
            return Ok(pending_response(self.simulation.request_details(query?)));
        }
        if path == "action" {
            return self.request_action(body).map_err(|error| error.to_string());
        }
        Err("no such page".to_owned())
    }

    /// Starts the action in the JSON `body`. The run itself handles `next`, which advances a
    /// lesson.
    fn request_action(&self, body: &str) -> Result<PendingResponse, LabError> {
        match serde_json::from_str(body).map_err(LabError::invalid)? {
            Action::Next {} if self.task.is_some() => {
                if self.next_button.press() {
                    Ok(ready_response(json!(Outcome::done("next step"))))
                } else {
                    Err(LabError::no_lesson_waiting())
                }
            }
            action => self.simulation.request_action(action).map(pending_response),
        }
    }
}
