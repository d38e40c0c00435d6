//! Output of a running `quarry network`: a live table on a terminal, otherwise one line per change.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use crossterm::style::Stylize;
use quarry_core::util::input::escape_controls;
use quarry_core::util::{build, format};
use quarry_lab::directory::Endpoint;
use quarry_sim::model::caption::LessonStatus;
use quarry_sim::model::event::{Event, Level, NodeState, Record};
use quarry_sim::model::names::format_groups;
use quarry_sim::model::observed::ObservedState;
use quarry_sim::model::status::Status;
use serde_json::json;

use super::table;
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::cli::published;
use crate::cli::term::screen::{self, Screen};

/// Displays the events of a lab.
pub(super) struct View<'a> {
    context: &'a Context,
    screen: Option<&'a Screen>,
    /// The state after the events displayed so far.
    observed: ObservedState,
    /// Each node's data directory, unless the node is attached.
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
        self.datadirs = Vec::from_iter(status.nodes.iter().map(|node| node.datadir.clone()));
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
            let keys = if status.partition.is_empty() {
                "c cuts the network in two"
            } else {
                "h heals the network"
            };
            let quit = if status.attached { "q detaches the lab" } else { "q stops it" };
            let time_keys = match &status.simulation {
                Some(own) if own.paused => "\np resumes time, f is faster, s is slower",
                Some(_) => "\np pauses time, f is faster, s is slower",
                None => "",
            };
            let groups = table::census(status).map(|table| format!("{table}\n"));
            screen.set_status(format!(
                "{}{}{}\n{} | {keys}, {quit}{time_keys}",
                groups.unwrap_or_default(),
                table::nodes_within(&status.nodes, screen::width()),
                table::conditions(status),
                table::summary(status)
            ));
        }
        Ok(())
    }

    fn show_event(&mut self, event: &Event) -> CliResult {
        match event {
            Event::Node { node, state, reason, .. } if *state != NodeState::Starting => {
                if let Some(reason) = reason.as_ref().filter(|_| *state == NodeState::Failed) {
                    self.message(&format!("node {node} has failed: {reason}"));
                }
                self.print_node(*node, 0)?;
            }
            Event::Diagnosis { node, .. } => self.print_change(*node, 0)?,
            Event::Connection { a, b, .. } => {
                for node in [*a, *b] {
                    self.print_change(node, 0)?;
                }
            }
            Event::Reorg { node, disconnected, .. } => {
                *self.replaced.entry(*node).or_default() += disconnected
            }
            Event::Tip { node, hash, height } => {
                let replaced = self.replaced.remove(node).unwrap_or(0);
                self.print_change(*node, replaced)?;
                if let Some(screen) = self.screen.filter(|_| replaced > 0) {
                    let tip = hash.to_string();
                    let tip = format::tail(&tip);
                    let text = format!(
                        " REORG  node {node}: {replaced} replaced, the tip is now {tip} at height {height} "
                    );
                    screen.styled(&text.black().on_yellow().bold().to_string());
                }
            }
            Event::Partition { groups } => {
                self.is_healing = groups.is_empty();
                if let Some(screen) = self.screen.filter(|_| !groups.is_empty()) {
                    screen.line(&format!("cut: nodes {}", format_groups(groups)));
                }
            }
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
                let next = match (self.screen, waiting, status) {
                    (None, ..) | (_, _, Some(LessonStatus::Restarting)) | (_, false, None) => "",
                    (_, true, None) => " (n continues)",
                    (_, true, Some(_)) => " (n continues, r restarts)",
                    (_, false, Some(_)) => " (r restarts)",
                };
                let progress = match step {
                    0 => String::new(),
                    _ => format!("{step}/{steps} "),
                };
                if let Some(answer) =
                    resolution.as_ref().and_then(|asked| asked.choices.get(asked.answer? - 1))
                {
                    self.message(&format!("Answer: {answer}"));
                }
                self.message(&format!("{progress}{title}: {text}{next}"));
                if let Some(question) = question {
                    self.message(&format!(
                        "Question: {} {}",
                        question.text,
                        question.choices.join(" / ")
                    ));
                }
                let goals = task.iter().flat_map(|task| &task.plan);
                for name in goals.flat_map(|goal| &goal.name) {
                    self.message(&format!("Goal: {name}"));
                }
                if let Some(hint) = task.as_ref().and_then(|task| task.hint.as_ref()) {
                    self.message(&format!("Hint: {hint}"));
                }
            }
            Event::Task { title, node, met, goals, .. } if met == goals => {
                let learner = node.and_then(|node| self.observed.node(node));
                let by = learner.map(|node| format!(" by {}", node.name));
                self.message(&format!("Task done{}: {title}", by.unwrap_or_default()));
            }
            Event::Note { level: Level::Info, text } => self.message(text),
            Event::Note { level: Level::Warning, text } => {
                self.message(&format!("warning: {text}"))
            }
            _ => {}
        }
        Ok(())
    }

    /// Prints a message above the table, or to standard error.
    fn message(&self, text: &str) {
        match self.screen {
            Some(screen) => screen.line(text),
            None if self.context.out.is_json() => tracing::info!("{text}"),
            None => self.context.out.note(text),
        }
    }

    fn print_banner(&self, status: &Status, endpoint: &Endpoint) -> CliResult {
        // Anyone who can read the log of a Compose container can also read its token.
        let url = match published::port() {
            Some(1..) => endpoint.control_url(),
            _ => endpoint.printed_url(),
        };
        let dashboard = format!("Dashboard: {}", published::url(&url));
        let share = table::share_lines(endpoint, status);
        let Some(screen) = self.screen else {
            for line in [dashboard].into_iter().chain(share) {
                // With --json, every line of standard output describes a node.
                if self.context.out.is_json() {
                    self.message(&line);
                } else {
                    self.context.out.line(line)?;
                }
            }
            return Ok(());
        };
        let share = String::from_iter(share.map(|line| format!("\n{line}")));
        let (place, example) = if status.attached {
            ("attached".to_owned(), "network status")
        } else if status.simulation.is_some() {
            ("simulated".to_owned(), "network speed 60")
        } else {
            (format!("in {}", self.context.lab().path().display()), "network exec 1 -- status")
        };
        let nodes = (status.census()).map_or(self.observed.nodes.len(), |census| census.nodes);
        let lines = [
            format!(
                "Quarry {}: {} on network {}, {place}",
                build::describe(),
                format::count(nodes, "node"),
                status.chain,
            ),
            String::new(),
            format!("{dashboard}{share}"),
            String::new(),
            "Or in another terminal:".to_owned(),
            format!("  {}", self.context.command("network cut")),
            format!("  {}", self.context.command("network mine 1")),
            format!("  {}", self.context.command(example)),
            String::new(),
        ];
        let bold = dashboard.as_str().bold().to_string();
        screen.styled(&escape_controls(&lines.join("\n")).replacen(&dashboard, &bold, 1));
        Ok(())
    }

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
        let Some(node) = self.observed.node(number).filter(|_| self.screen.is_none()) else {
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
        let (tip, explorer) = (node.tip.to_string(), node.explorer.as_deref().unwrap_or_default());
        let json = || {
            json!({
                "node": number,
                "up": true,
                "height": node.height,
                "tip": tip,
                "replaced": replaced,
                "peers": node.peers.len(),
                "blocks_found": node.blocks_found,
                "explorer": explorer,
                "datadir": self.datadirs.get(number - 1),
                "version": node.version,
                "conditions": node.conditions,
            })
        };
        let text = || {
            let reorg = match replaced {
                0 => String::new(),
                count => format!(", REORG: {count} replaced"),
            };
            let (height, tip, peers) = (node.height, format::tail(&tip), node.peers.len());
            let names = node.conditions.iter().map(|it| format!(", {}", it.name));
            let conditions: String = names.collect();
            let comma = if explorer.is_empty() { "" } else { ", " };
            format!(
                "node {number}: height {height}, tip {tip}, peers: {peers}{reorg}{conditions}{comma}{explorer}"
            )
        };
        out.show_line(json, text)
    }
}
