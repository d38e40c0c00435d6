//! `network class`: the actions of its subcommands, the table of the students, and their export.

use std::path::Path;

use serde_json::json;

use super::save::write_own_file;
use crate::cli::args::class::{ClassCommand, StudentArg};
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::lab::class::{EXPORT_COLUMNS, export};
use crate::lab::model::action::{Action, StudentChange};
use crate::lab::model::status::{ClassStatus, StudentStatus};
use crate::util::format;

/// Returns the action that a subcommand sends, if it sends one.
pub(super) fn action(command: &ClassCommand) -> Option<Action> {
    let class = |locked, paused, attacks| Action::Class {
        locked,
        paused,
        attacks,
    };
    let change = |StudentArg { student }: &StudentArg, edit: &dyn Fn(&mut StudentChange)| {
        let mut change = StudentChange {
            student: student.clone(),
            name: None,
            mining: None,
            release: false,
            remove: false,
        };
        edit(&mut change);
        Action::Student(change)
    };
    Some(match command {
        ClassCommand::Lock => class(Some(true), None, None),
        ClassCommand::Unlock => class(Some(false), None, None),
        ClassCommand::Pause => class(None, Some(true), None),
        ClassCommand::Resume => class(None, Some(false), None),
        ClassCommand::AllowAttacks => class(None, None, Some(true)),
        ClassCommand::ForbidAttacks => class(None, None, Some(false)),
        ClassCommand::Rename { student, name } => {
            change(student, &|own| own.name = Some(name.clone()))
        }
        ClassCommand::Remove(student) => change(student, &|own| own.remove = true),
        ClassCommand::Release(student) => change(student, &|own| own.release = true),
        ClassCommand::StopMining(student) => change(student, &|own| own.mining = Some(false)),
        ClassCommand::AllowMining(student) => change(student, &|own| own.mining = Some(true)),
        ClassCommand::Export { .. } => return None,
    })
}

pub(super) fn write_csv(context: &Context, class: &ClassStatus, file: Option<&Path>) -> CliResult {
    let csv = export(class);
    match file {
        Some(path) => write_own_file(context, path, &csv, |old| old.starts_with(EXPORT_COLUMNS)),
        None => context
            .out
            .show(|| json!(class.students), || csv.trim_end().to_owned()),
    }
}

/// Says how students join.
pub(super) fn join_line(class: &ClassStatus) -> String {
    let [url, code] = [&class.url, &class.code].map(|text| text.as_deref().unwrap_or_default());
    let locked = if class.locked { " (locked)" } else { "" };
    format!("Students join at {url} with the code {code}{locked}")
}

pub(super) fn table(class: &ClassStatus) -> String {
    let names = class.students.iter().map(|own| own.name.chars().count());
    let width = names.fold("NAME".len(), usize::max);
    let row = |[node, name, blocks, sent, received, balance, tasks, state]: [&str; 8]| {
        format!(
            "{node:>4}  {name:<width$}  {blocks:>6}  {sent:>4}  {received:>8}  {balance:>14}  \
             {tasks:>5}  {state}"
        )
    };
    let mut lines = vec![join_line(class)];
    if !class.students.is_empty() {
        lines.push(row([
            "NODE", "NAME", "BLOCKS", "SENT", "RECEIVED", "BALANCE", "TASKS", "STATE",
        ]));
    }
    lines.extend(class.students.iter().map(|own| {
        row([
            &own.node
                .map_or_else(|| "-".to_owned(), |node| node.to_string()),
            &own.name,
            &own.blocks.to_string(),
            &own.payments_sent.to_string(),
            &own.payments_received.to_string(),
            &own.balance,
            &own.tasks.len().to_string(),
            &state(own),
        ])
    }));
    lines.push(format!(
        "{} of at most {}{}; attacks are {}",
        format::count(class.students.len(), "student"),
        class.size,
        if class.paused { ", paused" } else { "" },
        if class.attacks {
            "allowed"
        } else {
            "forbidden"
        },
    ));
    lines.join("\n")
}

fn state(student: &StudentStatus) -> String {
    let words = [
        (student.online, "online"),
        (!student.online, "offline"),
        (student.mining, "mining"),
        (student.fast, "too fast"),
        (!student.may_mine, "may not mine"),
        (student.away, "has left the network"),
        (student.released, "released"),
    ];
    let words = words
        .into_iter()
        .filter_map(|(applies, word)| applies.then_some(word));
    Vec::from_iter(words).join(", ")
}
