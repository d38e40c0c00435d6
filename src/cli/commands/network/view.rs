//! Output of a running `quarry network`: a live table on a terminal, otherwise one line per change.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use crossterm::style::Stylize;
use quarry_core::primitives::BlockHash;
use quarry_core::util::input::escape_controls;
use quarry_core::util::{build, format};
use quarry_lab::directory::Endpoint;
use quarry_sim::model::caption::{LessonStatus, Resolution, TaskTerms};
use quarry_sim::model::event::{Event, Level, NodeState, Record};
use quarry_sim::model::names::format_groups;
use quarry_sim::model::observed::{ObservedNode, ObservedState};
use quarry_sim::model::status::Status;
use serde_json::json;

use super::table;
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::cli::published;
use crate::cli::term::screen::{self, Screen};

/// The value of a `replaced` argument if the node's change is not a reorg.
const NONE_REPLACED: u32 = 0;

/// Displays the events of a lab, which is the network that `quarry network` runs.
pub(super) struct View<'a> {
    context: &'a Context,
    /// The interactive terminal, or `None` if the output is plain lines or JSON.
    screen: Option<&'a Screen>,
    /// The state after the events displayed so far.
    observed: ObservedState,
    /// Each node's data directory, indexed by its number minus 1. A node that the lab has not
    /// started itself has none.
    datadirs: Vec<Option<PathBuf>>,
    /// For each node, the blocks that reorgs have disconnected since its last tip.
    replaced: HashMap<usize, u32>,
    /// Whether a partition has ended, but the nodes do not have the same tip yet.
    is_healing: bool,
    /// Whether a node gets a line for each new tip or peer. Attached nodes log those themselves.
    has_line_per_change: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a Context, screen: Option<&'a Screen>) -> Self {
        Self {
            context,
            screen,
            observed: ObservedState::default(),
            datadirs: Vec::new(),
            replaced: HashMap::new(),
            is_healing: false,
            has_line_per_change: true,
        }
    }

    /// Displays the next events. `status` is at least as recent as the last of them.
    pub(super) fn show(
        &mut self,
        records: &[Arc<Record>],
        status: &Status,
        endpoint: &Endpoint,
    ) -> CliResult {
        self.datadirs = status.nodes.iter().map(|node| node.datadir.clone()).collect();
        self.has_line_per_change = !status.attached || self.context.out.is_json();
        for Record { event, .. } in records.iter().map(Arc::as_ref) {
            self.observed.apply(event);
            if *event == Event::Started {
                self.print_banner(status, endpoint)?;
            }
            self.show_event(event)?;
        }
        if let Some(screen) = self.screen {
            if self.is_healing && self.observed.is_united() {
                self.is_healing = false;
                screen.line("healed: all nodes are connected and have the same tip");
            }
            screen.set_status(status_area(status));
        }
        Ok(())
    }

    fn show_event(&mut self, event: &Event) -> CliResult {
        match event {
            Event::Node { node, state, reason, .. } if *state != NodeState::Starting => {
                if *state == NodeState::Failed
                    && let Some(reason) = reason
                {
                    self.message(&format!("node {node} has failed: {reason}"));
                }
                self.print_node(*node, NONE_REPLACED)?;
            }
            Event::Diagnosis { node, .. } => self.print_change(*node, NONE_REPLACED)?,
            Event::Connection { a, b, .. } => {
                for node in [*a, *b] {
                    self.print_change(node, NONE_REPLACED)?;
                }
            }
            Event::Reorg { node, disconnected, .. } => {
                *self.replaced.entry(*node).or_default() += disconnected;
            }
            Event::Tip { node, hash, height } => self.show_tip(*node, hash, *height)?,
            Event::Partition { groups } => {
                self.is_healing = groups.is_empty();
                if !groups.is_empty()
                    && let Some(screen) = self.screen
                {
                    screen.line(&format!("cut: nodes {}", format_groups(groups)));
                }
            }
            // A caption is the text of a lesson's or scenario's step. It is printed if it waits for
            // the user, is the last step, or reports the lesson's status.
            Event::Caption {
                title,
                text,
                step,
                steps,
                waiting,
                status,
                task,
                question,
                resolution,
                ..
            } if *waiting || step == steps || status.is_some() => {
                if let Some(answer) = resolution.as_deref().and_then(correct_answer) {
                    self.message(&format!("Answer: {answer}"));
                }
                let progress = if *step == 0 { String::new() } else { format!("{step}/{steps} ") };
                let keys =
                    if self.screen.is_some() { lesson_keys(*waiting, status.as_ref()) } else { "" };
                self.message(&format!("{progress}{title}: {text}{keys}"));
                if let Some(question) = question {
                    let choices = question.choices.join(" / ");
                    self.message(&format!("Question: {} {choices}", question.text));
                }
                if let Some(task) = task {
                    self.show_task(task);
                }
            }
            Event::Task { title, node, met, goals, .. } if met == goals => {
                let learner = node.and_then(|node| self.observed.node(node));
                let by = learner.map(|node| format!(" by {}", node.name)).unwrap_or_default();
                self.message(&format!("Task done{by}: {title}"));
            }
            Event::Note { level: Level::Info, text } => self.message(text),
            Event::Note { level: Level::Warning, text } => {
                self.message(&format!("warning: {text}"))
            }
            _ => {}
        }
        Ok(())
    }

    fn show_tip(&mut self, node: usize, hash: &BlockHash, height: u32) -> CliResult {
        let replaced = self.replaced.remove(&node).unwrap_or(NONE_REPLACED);
        self.print_change(node, replaced)?;
        if replaced > 0
            && let Some(screen) = self.screen
        {
            let hash = hash.to_string();
            let tip = format::tail(&hash);
            let text = format!(
                " REORG  node {node}: {replaced} replaced, the tip is now {tip} at height {height} "
            );
            screen.styled(&text.black().on_yellow().bold().to_string());
        }
        Ok(())
    }

    fn show_task(&self, task: &TaskTerms) {
        for name in task.plan.iter().flat_map(|goal| &goal.name) {
            self.message(&format!("Goal: {name}"));
        }
        if let Some(hint) = &task.hint {
            self.message(&format!("Hint: {hint}"));
        }
    }

    /// Prints a message above the table, or to standard error.
    fn message(&self, text: &str) {
        match self.screen {
            Some(screen) => screen.line(text),
            None if self.context.out.is_json() => tracing::info!("{text}"),
            None => self.context.out.note(text),
        }
    }

    /// Prints the dashboard's URL and, on a terminal, a title and some commands to try.
    fn print_banner(&self, status: &Status, endpoint: &Endpoint) -> CliResult {
        let urls = match (&status.class, published::port()) {
            (Some(class), _) => table::class_lines(self.context, endpoint, class),
            // In a container with a known published port, the URL includes the token that grants
            // control. That reveals nothing, because whoever can read the log of a Compose container
            // can also read its token.
            (None, Some(1..)) => table::lab_lines(endpoint, &endpoint.control_url()),
            (None, _) => table::lab_lines(endpoint, &endpoint.printed_url()),
        };
        let Some(screen) = self.screen else {
            for line in urls {
                // With --json, every line of standard output describes a node.
                if self.context.out.is_json() {
                    self.message(&line);
                } else {
                    self.context.out.line(line)?;
                }
            }
            return Ok(());
        };

        let (location, example) = if status.attached {
            ("attached".to_owned(), "network status")
        } else if status.simulation.is_some() {
            ("simulated".to_owned(), "network speed 60")
        } else {
            (format!("in {}", self.context.lab().path().display()), "network exec 1 -- status")
        };
        let nodes = status.census().map_or(self.observed.nodes.len(), |census| census.nodes);
        let lines = [
            format!(
                "Quarry {}: {} on network {}, {location}",
                build::describe(),
                format::count(nodes, "node"),
                status.chain,
            ),
            String::new(),
            urls.join("\n"),
            String::new(),
            "Or in another terminal:".to_owned(),
            format!("  {}", self.context.command("network cut")),
            format!("  {}", self.context.command("network mine 1")),
            format!("  {}", self.context.command(example)),
            String::new(),
        ];
        let dashboard = &urls[0];
        let bold = dashboard.as_str().bold().to_string();
        screen.styled(&escape_controls(&lines.join("\n")).replacen(dashboard, &bold, 1));
        Ok(())
    }

    /// Prints the line of a running node whose tip, peers or problems have changed. `replaced` is
    /// the number of blocks that a reorg has disconnected.
    fn print_change(&self, number: usize, replaced: u32) -> CliResult {
        match self.observed.node(number) {
            Some(node) if node.state == NodeState::Up && self.has_line_per_change => {
                self.print_node(number, replaced)
            }
            _ => Ok(()),
        }
    }

    /// Prints a node's state as one line, if there is no table.
    fn print_node(&self, number: usize, replaced: u32) -> CliResult {
        if self.screen.is_some() {
            return Ok(());
        }
        let Some(node) = self.observed.node(number) else {
            return Ok(());
        };
        let out = self.context.out;
        if node.state != NodeState::Up {
            let state = if node.state.is_down() { NodeState::Stopped } else { node.state };
            return out.show_line(
                || json!({ "node": number, "up": false }),
                || format!("node {number}: {state}"),
            );
        }
        let json = || {
            json!({
                "node": number,
                "up": true,
                "height": node.height,
                "tip": node.tip.to_string(),
                "replaced": replaced,
                "peers": node.peers.len(),
                "blocks_found": node.blocks_found,
                "explorer": node.explorer.as_deref().unwrap_or_default(),
                "datadir": self.datadirs.get(number - 1),
                "version": node.version,
                "conditions": node.conditions,
            })
        };
        out.show_line(json, || describe_running_node(number, node, replaced))
    }
}

/// Formats the area at the bottom of the terminal: the tables, the summary and the keys.
fn status_area(status: &Status) -> String {
    let groups = table::census(status).map(|table| format!("{table}\n")).unwrap_or_default();
    let nodes = table::nodes_within(&status.nodes, screen::width());
    let conditions = table::conditions(status);
    let summary = table::summary(status);

    let partition_key = if status.partition.is_empty() {
        "c cuts the network in two"
    } else {
        "h heals the network"
    };
    let quit_key = if status.attached { "q detaches the lab" } else { "q stops it" };
    let time_keys = match &status.simulation {
        Some(simulation) if simulation.paused => "\np resumes time, f is faster, s is slower",
        Some(_) => "\np pauses time, f is faster, s is slower",
        None => "",
    };
    format!("{groups}{nodes}{conditions}\n{summary} | {partition_key}, {quit_key}{time_keys}")
}

/// Names the keys that act on a lesson, for the end of a caption.
fn lesson_keys(is_waiting: bool, status: Option<&LessonStatus>) -> &'static str {
    match status {
        Some(LessonStatus::Restarting) => "",
        Some(_) if is_waiting => " (n continues, r restarts)",
        Some(_) => " (r restarts)",
        None if is_waiting => " (n continues)",
        None => "",
    }
}

fn correct_answer(resolution: &Resolution) -> Option<&String> {
    // The choices are counted from 1.
    resolution.choices.get(resolution.answer? - 1)
}

fn describe_running_node(number: usize, node: &ObservedNode, replaced: u32) -> String {
    let mut text = format!(
        "node {number}: height {}, tip {}, peers: {}",
        node.height,
        format::tail(&node.tip.to_string()),
        node.peers.len()
    );
    if replaced > 0 {
        text += &format!(", REORG: {replaced} replaced");
    }
    for condition in &node.conditions {
        text += &format!(", {}", condition.name);
    }
    if let Some(explorer) = &node.explorer
        && !explorer.is_empty()
    {
        text += &format!(", {explorer}");
    }
    text
}
