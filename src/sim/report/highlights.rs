//! The captions, warnings and changes that a run's report lists under "What happened".

use crate::model::event::{Event, Level, NodeState, Record};
use crate::model::names::format_groups;
use crate::scenario::observations::Observations;

/// The number of entries from which only warnings are added, up to twice this number.
/// `events.jsonl` has all events.
const MAX_ENTRIES: usize = 200;

/// Something in a run that a reader wants to know about.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    /// Seconds since the lab started.
    pub(super) time: f64,
    /// The title of a caption. It is empty for other entries.
    pub(super) title: String,
    pub(super) text: String,
    pub(super) is_warning: bool,
}

/// The captions, warnings and changes of a run.
#[derive(Debug, Clone, Default)]
pub struct Highlights {
    pub(super) entries: Vec<Entry>,
}

impl Highlights {
    /// Adds an entry for `record` if it is notable. During the setup of the network, only notes
    /// are.
    pub fn add(&mut self, record: &Record, seen: &Observations) {
        let mut title = String::new();
        let mut is_warning = false;
        let text = match &record.event {
            Event::Note { level, text } => {
                is_warning = *level == Level::Warning;
                text.clone()
            }
            _ if seen.started.is_none() => return,
            Event::Caption { title: caption, text, .. } => {
                title.clone_from(caption);
                text.clone()
            }
            Event::Partition { groups } if groups.is_empty() => "The partition ends.".to_owned(),
            Event::Partition { groups } => {
                format!("The network is cut: nodes {}.", format_groups(groups))
            }
            Event::Link { a, b, up, latency_ms, .. } => {
                let state = if *up {
                    format!("up, with a latency of {latency_ms} ms")
                } else {
                    "down".to_owned()
                };
                format!("The link between {} and {} is {state}.", seen.name(*a), seen.name(*b))
            }
            Event::HashRate { factor } => {
                let factor = (factor * 1e3).round() / 1e3;
                format!("The total hash rate is {factor} times that at the start.")
            }
            Event::Payment { from, to, amount, .. } => {
                let amount = amount.trim_end_matches('0').trim_end_matches('.');
                format!("Payment of {amount} from {} to {}.", seen.name(*from), seen.name(*to))
            }
            Event::Node { name, state, .. } if *state != NodeState::Starting => {
                format!("Node {name} is {state}.")
            }
            _ => return,
        };
        let limit = if is_warning { 2 * MAX_ENTRIES } else { MAX_ENTRIES };
        if self.entries.len() < limit {
            self.entries.push(Entry { time: record.t, title, text, is_warning });
        }
    }
}
