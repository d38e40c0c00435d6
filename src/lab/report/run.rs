//! The results of one run.

use serde_json::{Value, json};

use super::analysis::{Analysis, Unit};
use super::load::Load;
use crate::lab::event::{Event, Level, NodeState, Record};
use crate::lab::plan::format_groups;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::condition::Check;
use crate::lab::scenario::observations::Observations;
use crate::util::format;

/// Maximum entries of a run's story, with as many more for warnings. `events.jsonl` has them all.
const MAX_ENTRIES: usize = 200;
/// Maximum number of warnings on the terminal, the latest first.
const MAX_PRINTED_WARNINGS: usize = 3;

/// How a run or a sweep ended, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Status {
    /// It reached its end, and every assertion held.
    Passed,
    /// An assertion failed.
    Failed,
    /// The user stopped it.
    Interrupted,
    /// It could not go on.
    Error,
}

/// Something in a run that a reader wants to know about.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) time: f64,
    pub(super) title: String,
    pub(super) text: String,
    pub(super) is_warning: bool,
}

/// The captions, warnings and changes of a run.
#[derive(Debug, Clone, Default)]
pub(crate) struct Story(pub(super) Vec<Entry>);

impl Story {
    pub(crate) fn add(&mut self, record: &Record, seen: &Observations) {
        let (mut title, mut is_warning) = (String::new(), false);
        let text = match &record.event {
            Event::Note { level, text } => {
                is_warning = *level == Level::Warning;
                text.clone()
            }
            _ if seen.started.is_none() => return,
            Event::Caption {
                title: caption,
                text,
                ..
            } => {
                title.clone_from(caption);
                text.clone()
            }
            Event::Partition { groups } if groups.is_empty() => "The partition ends.".to_owned(),
            Event::Partition { groups } => {
                format!("The network is cut: nodes {}.", format_groups(groups))
            }
            Event::Link {
                a,
                b,
                up,
                latency_ms,
                ..
            } => {
                let state = if *up {
                    format!("up, with a latency of {latency_ms} ms")
                } else {
                    "down".to_owned()
                };
                format!(
                    "The link between {} and {} is {state}.",
                    seen.name(*a),
                    seen.name(*b)
                )
            }
            Event::Payment {
                from, to, amount, ..
            } => {
                let amount = amount.trim_end_matches('0').trim_end_matches('.');
                format!(
                    "Payment of {amount} from {} to {}.",
                    seen.name(*from),
                    seen.name(*to)
                )
            }
            Event::Node { name, state, .. } if *state != NodeState::Starting => {
                format!("Node {name} is {state}.")
            }
            _ => return,
        };
        if self.0.len() < MAX_ENTRIES * (1 + usize::from(is_warning)) {
            self.0.push(Entry {
                time: record.t,
                title,
                text,
                is_warning,
            });
        }
    }
}

/// Everything that is known at the end of a run.
pub(crate) struct Run<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) seen: &'a Observations,
    pub(crate) load: &'a Load,
    pub(crate) story: &'a Story,
    /// Unix time of the lab's start, from which all times count.
    pub(crate) started_at: f64,
    pub(crate) ended: f64,
    pub(crate) results: Results,
}

/// The part of a run's results that a sweep keeps.
#[derive(Debug, Clone)]
pub(crate) struct Results {
    pub(crate) seed: u64,
    pub(crate) status: Status,
    pub(crate) error: Option<String>,
    pub(crate) analysis: Analysis,
    pub(crate) checks: Vec<Check>,
    /// The evidence that the machine was overloaded.
    pub(crate) overload: Option<String>,
}

impl Run<'_> {
    /// Seconds from the start of mining to the end.
    pub(super) fn duration(&self) -> f64 {
        self.ended - self.seen.started.unwrap_or(self.ended)
    }

    pub(super) fn reorgs(&self) -> (usize, u32) {
        let public = self
            .seen
            .numbered()
            .filter(|(number, _)| self.seen.is_public(*number));
        public.fold((0, 0), |(count, deepest), (_, node)| {
            (count + node.reorgs, deepest.max(node.deepest_reorg))
        })
    }

    /// The content of `summary.json`.
    pub(crate) fn summary(&self) -> Value {
        let (scenario, seen, results) = (self.scenario, self.seen, &self.results);
        let plan = &scenario.plan;
        let mut main_chain = vec![0_usize; seen.numbered().count() + 1];
        seen.main_chain()
            .for_each(|find| main_chain[find.miner] += 1);
        let nodes = seen.numbered().map(|(number, node)| {
            json!({
                "node": number,
                "name": node.name,
                "hash_share": plan.nodes.get(number - 1).map(|node| node.share),
                "blocks_found": node.found,
                "main_chain_blocks": main_chain[number],
                "tip": node.tip.map(|tip| seen.blocks[tip].hash),
                "height": node.tip.map(|tip| seen.tree.height(tip)),
            })
        });
        let measurements = results.analysis.measurements.iter();
        let measurements = measurements.map(|found| (found.key.clone(), found.to_json()));
        let warnings = self.story.0.iter().filter(|entry| entry.is_warning);
        let (reorgs, deepest_reorg) = self.reorgs();
        json!({
            "scenario": scenario.source.name,
            "title": scenario.title,
            "version": env!("CARGO_PKG_VERSION"),
            "seed": results.seed,
            "parameters": scenario.parameters,
            "block_time": plan.block_time.map(|time| time.as_secs_f64()),
            "status": results.status.to_string(),
            "error": results.error,
            "started_at": self.started_at,
            "mining_started": seen.started,
            "duration": self.duration(),
            "nodes": Vec::from_iter(nodes),
            "results": {
                "blocks": seen.finds.len(),
                "stale_blocks": seen.stale_blocks(),
                "height": seen.best_tip().map(|tip| seen.tree.height(tip)),
                "reorgs": reorgs,
                "deepest_reorg": deepest_reorg,
                "median_delay": seen.arrival_delays.quantile(0.5),
                "p95_delay": seen.arrival_delays.quantile(0.95),
            },
            "measurements": serde_json::Map::from_iter(measurements),
            "comparison": results.analysis.comparison_json(),
            "assertions": results.checks,
            "overloaded": results.overload.is_some(),
            "load": self.load.to_json(),
            "warnings": Vec::from_iter(warnings.map(|entry| &entry.text)),
        })
    }

    /// The results as lines of text.
    pub(crate) fn lines(&self) -> Vec<String> {
        let (seen, results) = (self.seen, &self.results);
        let delay = seen.arrival_delays.quantile(0.5);
        let delay = delay.map(|delay| format!(", median delay {}", Unit::Seconds.format(delay)));
        let mut lines = vec![format!(
            "{} in {}, {} stale{}",
            format::count(seen.finds.len(), "block"),
            format::duration(self.duration() as u64),
            seen.stale_blocks(),
            delay.unwrap_or_default()
        )];
        lines.extend(results.analysis.headline().map(ToString::to_string));
        lines.extend(results.analysis.explanation());
        lines.extend(results.checks.iter().map(|check| {
            format!(
                "assertion {}: {check}",
                if check.passed { "passed" } else { "FAILED" }
            )
        }));
        let warnings = self.story.0.iter().filter(|entry| entry.is_warning);
        lines.extend(
            warnings
                .rev()
                .take(MAX_PRINTED_WARNINGS)
                .map(|entry| format!("warning: {}", entry.text)),
        );
        lines.extend(
            results
                .overload
                .iter()
                .map(|why| format!("warning: the machine was overloaded: {why}")),
        );
        lines
    }
}
