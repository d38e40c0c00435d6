//! One run of a scenario. No call blocks: the worker polls the run, and collects the responses.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::TryRecvError;
use std::task::Poll;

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

/// More nodes could exhaust the memory of a phone.
const MAX_NODES: usize = 10_000;
/// The nodes and the links that the page draws. With more, it could not react to Stop.
const MAX_DRAWN_NODES: usize = 300;
const MAX_DRAWN_LINKS: usize = 2_500;
/// The speed of a scenario whose blocks take minutes, and which would otherwise seem to do nothing.
const FAST_SPEED: f64 = 600.0;

/// Returns the body of a response, once there is one.
type Pending = Box<dyn Fn() -> Option<Value>>;
type Task = Pin<Box<dyn Future<Output = Result<(), LabError>>>>;

#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
pub struct Run {
    simulation: Rc<Simulation>,
    next: Rc<NextButton>,
    has_captions: bool,
    /// What the scenario leaves open or sets in vain, until the log has begun and can take it.
    notes: Vec<String>,
    /// `None` once the run has stopped.
    task: Option<Task>,
    /// By the IDs of their requests.
    pending: BTreeMap<u32, Pending>,
}

fn failure(error: impl ToString) -> Value {
    json!({ "error": error.to_string() })
}

fn ready(body: Value) -> Pending {
    Box::new(move || Some(body.clone()))
}

fn pending<T: Serialize + 'static>(response: Response<T>) -> Pending {
    Box::new(move || match response.try_recv() {
        Ok(result) => Some(result.map_or_else(failure, |body| json!(body))),
        Err(TryRecvError::Empty) => None,
        Err(TryRecvError::Disconnected) => Some(failure("the run has stopped")),
    })
}

fn load(text: &str) -> Result<Scenario, Value> {
    let source = Source { name: "The scenario".to_owned(), text: text.into() };
    match Scenario::from_source(&source, &[], &[], BackendKind::Simulator) {
        Ok(scenario) if scenario.config.nodes.len() > MAX_NODES => Err(failure(format!(
            "The playground runs at most {MAX_NODES} nodes, not {}. Install Quarry for more.",
            scenario.config.nodes.len()
        ))),
        Ok(scenario) => Ok(scenario),
        Err(error @ ScenarioError::Invalid { line, .. }) => {
            Err(json!({ "error": error.to_string(), "line": line }))
        }
        Err(error) => Err(failure(error)),
    }
}

fn check_drawn(observed: &ObservedState) -> Result<(), LabError> {
    // The nodes outside a sample have had no record.
    let nodes = observed.nodes.iter().filter(|node| node.state != NodeState::Starting);
    let links = nodes.clone().map(|node| node.peers.len()).sum::<usize>() / 2;
    match nodes.count() {
        ..=MAX_DRAWN_NODES if links <= MAX_DRAWN_LINKS => Ok(()),
        nodes => Err(LabError::invalid(format!(
            "The playground draws at most {MAX_DRAWN_NODES} nodes and {MAX_DRAWN_LINKS} links, not \
             {nodes} and {links}. Choose a sparser topology, or name fewer nodes in the steps."
        ))),
    }
}

/// Each error is a JSON object with the key `error`, and perhaps `line`.
#[cfg_attr(target_family = "wasm", wasm_bindgen::prelude::wasm_bindgen)]
impl Run {
    pub fn start(text: &str) -> Result<Self, String> {
        let scenario = load(text).map_err(|error| error.to_string())?;
        let interval = scenario.config.interval().unwrap_or_default();
        let is_slow = interval.as_secs() >= 60 && !scenario.has_captions();
        let simulation = Rc::new(Simulation::new(
            scenario.config.clone(),
            if is_slow { FAST_SPEED } else { 1.0 },
            CancellationToken::new(),
        ));
        let next = Rc::<NextButton>::default();
        Ok(Self {
            simulation: Rc::clone(&simulation),
            next: Rc::clone(&next),
            has_captions: scenario.has_captions(),
            notes: scenario.inputs.notes(),
            task: Some(Box::pin(async move { simulation.run_yielding(&scenario, &next).await })),
            pending: BTreeMap::new(),
        })
    }

    pub fn has_captions(&self) -> bool {
        self.has_captions
    }

    /// Simulates up to the present, or for one tick at most. An error stops the run.
    pub fn poll(&mut self) -> Result<(), String> {
        let result = match self.task.as_mut().map(|task| poll(task.as_mut())) {
            None => Ok(()),
            Some(Poll::Pending) => self.simulation.log().observed(check_drawn),
            Some(Poll::Ready(result)) => result.and(Err(LabError::Stopping)),
        };
        for text in self.notes.drain(..) {
            self.simulation.log().note(Level::Warning, text);
        }
        result.map_err(|error| {
            self.stop();
            failure(error).to_string()
        })
    }

    /// Ends the simulation, and keeps its log.
    pub fn stop(&mut self) {
        self.task = None;
    }

    /// Begins a request for `action`, or for the details of a node, a block or a transaction.
    pub fn request(&mut self, id: u32, path: &str, body: &str) {
        let begun = match path.split_once('/').and_then(|(kind, id)| Query::parse(kind, id)) {
            Some(query) => query.map(|query| pending(self.simulation.request_details(query))),
            None if path == "action" => self.act(body).map_err(|error| error.to_string()),
            None => Err("no such page".to_owned()),
        };
        self.pending.insert(id, begun.unwrap_or_else(|error| ready(failure(error))));
    }

    /// Takes the responses that are ready, as pairs of an ID and a body.
    pub fn responses(&mut self) -> String {
        let mut done = Vec::new();
        self.pending.retain(|id, response| response().map(|body| done.push((*id, body))).is_none());
        json!(done).to_string()
    }

    /// Returns the position at which to continue, and at most `limit` records from `position` on. A `clock`
    /// record follows the last one of the log.
    pub fn records(&self, position: &str, limit: usize) -> Vec<String> {
        let log = self.simulation.log();
        let limit = log.observed(check_drawn).map_or(0, |()| limit);
        let (mut records, next) = log.since(position.parse().unwrap_or(0), limit);
        if records.len() < limit {
            records.push(Arc::new(Record { t: log.now(), event: Event::Clock }));
        }
        let records: Vec<&Record> = records.iter().map(AsRef::as_ref).collect();
        vec![
            next.to_string(),
            serde_json::to_string(&records).expect("a record has only text keys"),
        ]
    }

    fn act(&self, body: &str) -> Result<Pending, LabError> {
        match serde_json::from_str(body).map_err(LabError::invalid)? {
            Action::Next {} if self.task.is_some() => match self.next.press() {
                true => Ok(ready(json!(Outcome::done("next step")))),
                false => Err(LabError::no_lesson_waiting()),
            },
            action => self.simulation.request_action(action).map(pending),
        }
    }
}
