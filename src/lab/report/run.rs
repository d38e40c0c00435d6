//! The results of one run.

use std::collections::HashSet;

use serde::Serialize;
use serde_json::{Value, json};

use super::analysis::Analysis;
use super::measurement::Unit;
use super::traffic::TrafficPeriods;
use crate::lab::model::event::{Event, Level, NodeState, Record};
use crate::lab::model::load::Load;
use crate::lab::model::names::format_groups;
use crate::lab::scenario::Scenario;
use crate::lab::scenario::condition::Check;
use crate::lab::scenario::observations::Observations;
use crate::lab::scenario::strategy::Kind;
use crate::util::format;

/// Maximum entries of a run's story, with as many more for warnings. `events.jsonl` has them all.
const MAX_ENTRIES: usize = 200;
/// Maximum number of warnings on the terminal, the latest first.
const MAX_PRINTED_WARNINGS: usize = 3;
/// A block with less room than this is full: the largest background payment would not fit.
const FULL_MARGIN: usize = 700;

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
pub(crate) struct Highlights(pub(super) Vec<Entry>);

impl Highlights {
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

/// The lines that show the latest of `warnings` on the terminal.
pub(super) fn warning_lines(warnings: &[impl std::fmt::Display]) -> impl Iterator<Item = String> {
    let latest = warnings.iter().rev().take(MAX_PRINTED_WARNINGS);
    latest.map(|text| format!("warning: {text}"))
}

/// Returns the distinct warnings of a run: those of the lab, then those about settings that did
/// not have their effect. `varies_block_size` says whether other runs have another limit.
pub(crate) fn warnings(
    scenario: &Scenario,
    seen: &Observations,
    highlights: &Highlights,
    traffic: &TrafficPeriods,
    varies_block_size: bool,
) -> Vec<String> {
    let mut known = HashSet::new();
    let noted = (highlights.0.iter()).filter(|entry| entry.is_warning && known.insert(&entry.text));
    let mut warnings: Vec<_> = noted.map(|entry| entry.text.clone()).collect();
    warnings.extend(traffic.shortfall());
    let blocks = seen.finds.iter().map(|find| &seen.blocks[find.block]);
    let Some(largest) = blocks.max_by_key(|block| block.size) else {
        return warnings;
    };
    let is_empty = largest.transactions <= 1;
    let limit = scenario.config.chain.max_block_size as usize;
    let is_set = (scenario.parameters.keys()).any(|key| key.ends_with("max_block_size"));
    if (is_set || varies_block_size) && (is_empty || largest.size + FULL_MARGIN < limit) {
        warnings.push(format!(
            "no block was full, so max_block_size had no effect: the limit is {limit} bytes, and the largest block has {}; raise `traffic` to fill the blocks",
            largest.size
        ));
    }
    if is_empty && scenario.config.link.bandwidth.is_some() {
        warnings.push(format!(
            "every block was empty, so the bandwidth delayed blocks of at most {} bytes; raise `traffic` to fill the blocks",
            largest.size
        ));
    }
    warnings
}

/// The figures of a run that have no interval. Reorgs are those of the nodes without a strategy.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Totals {
    pub(crate) blocks: usize,
    pub(super) stale_blocks: usize,
    pub(super) height: Option<u32>,
    pub(super) reorgs: usize,
    pub(super) deepest_reorg: u32,
    pub(super) median_delay: Option<f64>,
    pub(super) p95_delay: Option<f64>,
    /// In bytes.
    pub(super) largest_block: Option<usize>,
}

impl Totals {
    pub(crate) fn new(seen: &Observations) -> Self {
        let public = || {
            seen.numbered()
                .filter(|(number, _)| seen.is_public(*number))
        };
        let sizes = seen.finds.iter().map(|find| seen.blocks[find.block].size);
        Self {
            blocks: seen.finds.len(),
            stale_blocks: seen.stale_blocks(),
            height: seen.best_tip().map(|tip| seen.tree.height(tip)),
            reorgs: public().map(|(_, node)| node.reorgs).sum(),
            deepest_reorg: public()
                .map(|(_, node)| node.deepest_reorg)
                .max()
                .unwrap_or(0),
            median_delay: seen.arrival_delays.quantile(0.5),
            p95_delay: seen.arrival_delays.quantile(0.95),
            largest_block: sizes.max(),
        }
    }
}

/// Everything that is known at the end of a run.
pub(crate) struct Run<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) seen: &'a Observations,
    pub(crate) load: &'a Load,
    pub(crate) highlights: &'a Highlights,
    pub(crate) traffic: &'a TrafficPeriods,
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
    pub(crate) totals: Totals,
    pub(crate) warnings: Vec<String>,
}

impl Run<'_> {
    /// Seconds from the start of mining to the end.
    pub(super) fn duration(&self) -> f64 {
        self.ended - self.seen.started.unwrap_or(self.ended)
    }

    /// The content of `summary.json`.
    pub(crate) fn summary(&self) -> Value {
        let (scenario, seen, results) = (self.scenario, self.seen, &self.results);
        let config = &scenario.config;
        let mut main_chain = vec![0_usize; seen.numbered().count() + 1];
        seen.main_chain()
            .for_each(|find| main_chain[find.miner] += 1);
        let nodes = seen.numbered().map(|(number, node)| {
            let role = scenario
                .attacker
                .as_ref()
                .filter(|role| role.node == number);
            let strategy = role.map_or("honest", |role| match role.kind {
                Kind::Race { .. } => "race",
                Kind::Selfish => "selfish",
            });
            json!({
                "node": number,
                "name": node.name,
                "hash_share": config.nodes.get(number - 1).map(|node| node.share),
                "blocks_found": node.found,
                "main_chain_blocks": main_chain[number],
                "tip": node.tip.map(|tip| seen.blocks[tip].hash),
                "height": node.tip.map(|tip| seen.tree.height(tip)),
                "strategy": strategy,
            })
        });
        let measurements = results.analysis.measurements.iter();
        let measurements = measurements.map(|found| (found.key.clone(), found.to_json()));
        json!({
            "scenario": scenario.source.name,
            "title": scenario.title,
            "version": env!("CARGO_PKG_VERSION"),
            "seed": results.seed,
            "parameters": scenario.parameters,
            "block_time": config.block_time.map(|time| time.as_secs_f64()),
            "status": results.status.to_string(),
            "error": results.error,
            "started_at": self.started_at,
            "mining_started": seen.started,
            "duration": self.duration(),
            "nodes": Vec::from_iter(nodes),
            "results": results.totals,
            "measurements": serde_json::Map::from_iter(measurements),
            "comparison": results.analysis.comparison_json(),
            "assertions": results.checks,
            "overloaded": results.overload.is_some(),
            "load": self.load.to_json(),
            "warnings": results.warnings,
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
        lines.extend(warning_lines(&results.warnings));
        lines.extend(
            results
                .overload
                .iter()
                .map(|why| format!("warning: the machine was overloaded: {why}")),
        );
        lines
    }
}
