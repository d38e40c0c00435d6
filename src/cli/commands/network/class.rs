//! `network class`: the actions of its subcommands, the table of the students, and their export.

use std::path::Path;

use console::{Alignment, measure_text_width, pad_str};
use quarry_core::util::format;
use quarry_lab::class::{EXPORT_COLUMNS, export, stored_status};
use quarry_lab::directory::ClassName;
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, ClassChange, StudentChange};
use quarry_sim::model::status::{ClassStatus, StudentStatus};
use serde_json::json;

use super::control::connect;
use super::explain;
use super::save::write_own_file;
use super::table::join_line;
use crate::cli::args::class::{ClassCommand, StudentArg};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};

/// Fails if the user has named a class that is not running, so that no command reaches another.
pub(super) fn require_running(context: &Context, name: Option<&ClassName>) -> CliResult {
    let Some(name) = name.map(ToString::to_string) else {
        return Ok(());
    };
    let running = match connect(context).and_then(|client| client.status()) {
        Err(LabError::NotRunning(_)) => None,
        status => status.map_err(|error| explain(context, error))?.class,
    };
    if running.is_some_and(|class| class.name == name) {
        return Ok(());
    }
    let start = context.command(&format!("network --class-name {name}"));
    Err(CliError::failure(format!("the class '{name}' is not running; start it with `{start}`")))
}

/// Runs a subcommand. Those that only read also work on a class that is not running.
pub(super) fn run(
    context: &Context,
    name: Option<&ClassName>,
    command: Option<&ClassCommand>,
) -> CliResult {
    let explain = |error| explain(context, error);
    let client = connect(context);
    let running = match &client {
        Ok(client) => client.status().map_err(explain)?.class,
        Err(LabError::NotRunning(_)) => None,
        Err(_) => return client.map(drop).map_err(explain),
    };
    if let Some(ClassCommand::List) = command {
        return list(context, running.as_ref());
    }
    let running = running.filter(|class| name.is_none_or(|name| class.name == name.to_string()));
    if let Some(action) = command.and_then(action) {
        require_running(context, name)?;
        let outcome = client.and_then(|client| client.apply(&action)).map_err(explain)?;
        return context.out.show(|| json!(outcome), || outcome.done.clone());
    }
    let class = match running {
        Some(class) => class,
        None => stored_status(&context.lab().with_class(name.cloned().unwrap_or_default()))?,
    };
    match command {
        Some(ClassCommand::Export { file }) => write_csv(context, &class, file.as_deref()),
        _ => context.out.show(|| json!(class), || table(&class)),
    }
}

fn list(context: &Context, running: Option<&ClassStatus>) -> CliResult {
    let (lab, mut objects, mut lines) = (context.lab(), Vec::new(), Vec::new());
    for name in lab.stored_classes() {
        let students =
            stored_status(&lab.with_class(name.clone())).map(|class| class.students.len());
        let is_running = running.is_some_and(|class| class.name == name.to_string());
        objects.push(json!({
            "name": name.to_string(),
            "students": students.as_ref().ok(),
            "running": is_running,
        }));
        let students = students
            .map_or_else(|error| error.to_string(), |count| format::count(count, "student"));
        lines.push(format!("{name}: {students}{}", if is_running { ", running" } else { "" }));
    }
    lines.extend(objects.is_empty().then(|| "no class is stored".to_owned()));
    context.out.show(|| json!(objects), || lines.join("\n"))
}

/// Returns the action that a subcommand sends, if it sends one.
fn action(command: &ClassCommand) -> Option<Action> {
    let class = |edit: &dyn Fn(&mut ClassChange)| {
        let mut change = ClassChange::default();
        edit(&mut change);
        Action::Class(change)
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
        ClassCommand::Lock => class(&|change| change.locked = Some(true)),
        ClassCommand::Unlock => class(&|change| change.locked = Some(false)),
        ClassCommand::Pause => class(&|change| change.paused = Some(true)),
        ClassCommand::Resume => class(&|change| change.paused = Some(false)),
        ClassCommand::AllowAttacks => class(&|change| change.attacks = Some(true)),
        ClassCommand::ForbidAttacks => class(&|change| change.attacks = Some(false)),
        ClassCommand::Readmit { end } => class(&|change| change.readmit = Some(!end)),
        ClassCommand::LiftAddressLimit => class(&|change| change.limit_addresses = Some(false)),
        ClassCommand::Rename { student, name } => {
            change(student, &|own| own.name = Some(name.clone()))
        }
        ClassCommand::Remove(student) => change(student, &|own| own.remove = true),
        ClassCommand::Release(student) => change(student, &|own| own.release = true),
        ClassCommand::StopMining(student) => change(student, &|own| own.mining = Some(false)),
        ClassCommand::AllowMining(student) => change(student, &|own| own.mining = Some(true)),
        ClassCommand::Export { .. } | ClassCommand::List => return None,
    })
}

fn write_csv(context: &Context, class: &ClassStatus, file: Option<&Path>) -> CliResult {
    let csv = export(class);
    match file {
        Some(path) => write_own_file(context, path, &csv, |old| old.starts_with(EXPORT_COLUMNS)),
        None => context.out.show(|| json!(class.students), || csv.trim_end().to_owned()),
    }
}

fn table(class: &ClassStatus) -> String {
    let names = class.students.iter().map(|own| measure_text_width(&own.name));
    let width = names.fold("NAME".len(), usize::max);
    let row = |[node, name, blocks, sent, received, balance, tasks, state]: [&str; 8]| {
        let name = pad_str(name, width, Alignment::Left, None);
        format!(
            "{node:>4}  {name}  {blocks:>6}  {sent:>4}  {received:>8}  {balance:>14}  \
             {tasks:>5}  {state}"
        )
    };
    let mut lines = vec![join_line(class)];
    if !class.students.is_empty() {
        lines
            .push(row(["NODE", "NAME", "BLOCKS", "SENT", "RECEIVED", "BALANCE", "TASKS", "STATE"]));
    }
    lines.extend(class.students.iter().map(|own| {
        row([
            &own.node.map_or_else(|| "-".to_owned(), |node| node.to_string()),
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
        "{}{}{}; attacks are {}",
        format::count(class.students.len(), "student"),
        class.url.as_ref().map(|_| format!(" of at most {}", class.size)).unwrap_or_default(),
        if class.paused { ", paused" } else { "" },
        if class.attacks { "allowed" } else { "forbidden" },
    ));
    if class.readmitting {
        lines.push(
            "Seats that are not in use are open; `class readmit --end` closes them".to_owned(),
        );
    } else if class.students.iter().any(|student| student.waiting) {
        lines.push("`class readmit` lets those who wait back in".to_owned());
    }
    lines.extend(class.limited_address.map(|address| {
        format!(
            "Students at {address} were turned away; if they share that address, \
             run `class lift-address-limit`"
        )
    }));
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
        (student.returned, "back in a new browser"),
        (student.waiting, "another browser asks for the seat"),
    ];
    let words = words.into_iter().filter_map(|(applies, word)| applies.then_some(word));
    Vec::from_iter(words).join(", ")
}
