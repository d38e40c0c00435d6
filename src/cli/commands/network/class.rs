//! `network class`: the actions of its subcommands, the table of the students, and their export.
//!
//! A class is a lab (a local network) in which each student who joins from a browser gets a node. A
//! student's seat is the right to use that node and its coins.

use std::path::Path;

use console::{Alignment, measure_text_width, pad_str};
use itertools::Itertools;
use quarry_core::util::format;
use quarry_lab::class::{EXPORT_COLUMNS, export, stored_status};
use quarry_lab::directory::{ClassName, Endpoint};
use quarry_sim::error::LabError;
use quarry_sim::model::action::{Action, ClassChange, StudentChange};
use quarry_sim::model::status::{ClassStatus, StudentStatus};
use serde_json::json;

use super::control::connect;
use super::explain;
use super::save::write_output_file;
use super::table::join_line;
use crate::cli::args::class::{ClassCommand, StudentArg};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::published;

/// Fails if the user has named a class that is not running. The command would otherwise act on
/// whichever other class or lab is running.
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

/// Runs a subcommand. A subcommand that only reads also works on a class that is not running.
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
    if let Some(ClassCommand::Dashboard) = command {
        require_running(context, name)?;
        let url = teachers_url(&client.map_err(explain)?.endpoint, running.as_ref());
        return context.out.show(|| json!({ "control_url": url }), || published::url(&url));
    }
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

/// Returns the dashboard's URL with the token. It is the class's public URL only if that has HTTPS,
/// because the token must not cross a network in clear text.
fn teachers_url(endpoint: &Endpoint, class: Option<&ClassStatus>) -> String {
    let public = class.and_then(|class| class.url.as_deref()?.strip_suffix("join"));
    match public {
        Some(url) if url.starts_with("https://") => format!("{url}#token={}", endpoint.token),
        _ => endpoint.control_url(),
    }
}

/// Lists the stored classes with their numbers of students, and marks the `running` one.
fn list(context: &Context, running: Option<&ClassStatus>) -> CliResult {
    let lab = context.lab();
    let mut objects = Vec::new();
    let mut lines = Vec::new();
    for name in lab.stored_classes() {
        let students =
            stored_status(&lab.with_class(name.clone())).map(|class| class.students.len());
        let is_running = running.is_some_and(|class| class.name == name.to_string());
        objects.push(json!({
            "name": name.to_string(),
            "students": students.as_ref().ok(),
            "running": is_running,
        }));
        let students = match students {
            Ok(count) => format::count(count, "student"),
            Err(error) => error.to_string(),
        };
        let running_note = if is_running { ", running" } else { "" };
        lines.push(format!("{name}: {students}{running_note}"));
    }
    if lines.is_empty() {
        lines.push("no class is stored".to_owned());
    }
    context.out.show(|| json!(objects), || lines.join("\n"))
}

/// Returns the action that a subcommand sends, if it sends one.
fn action(command: &ClassCommand) -> Option<Action> {
    Some(match command {
        ClassCommand::Lock => change_class(|class| class.locked = Some(true)),
        ClassCommand::Unlock => change_class(|class| class.locked = Some(false)),
        ClassCommand::Pause => change_class(|class| class.paused = Some(true)),
        ClassCommand::Resume => change_class(|class| class.paused = Some(false)),
        ClassCommand::AllowAttacks => change_class(|class| class.attacks = Some(true)),
        ClassCommand::ForbidAttacks => change_class(|class| class.attacks = Some(false)),
        ClassCommand::Readmit { end } => change_class(|class| class.readmit = Some(!end)),
        ClassCommand::LiftAddressLimit => change_class(|class| class.limit_addresses = Some(false)),
        ClassCommand::Rename { student: arg, name } => {
            change_student(arg, |student| student.name = Some(name.clone()))
        }
        ClassCommand::Remove(arg) => change_student(arg, |student| student.remove = true),
        ClassCommand::Release(arg) => change_student(arg, |student| student.release = true),
        ClassCommand::StopMining(arg) => {
            change_student(arg, |student| student.mining = Some(false))
        }
        ClassCommand::AllowMining(arg) => {
            change_student(arg, |student| student.mining = Some(true))
        }
        ClassCommand::Dashboard | ClassCommand::Export { .. } | ClassCommand::List => return None,
    })
}

fn change_class(edit: impl FnOnce(&mut ClassChange)) -> Action {
    let mut change = ClassChange::default();
    edit(&mut change);
    Action::Class(change)
}

fn change_student(arg: &StudentArg, edit: impl FnOnce(&mut StudentChange)) -> Action {
    let mut change = StudentChange {
        student: arg.student.clone(),
        name: None,
        mining: None,
        release: false,
        remove: false,
    };
    edit(&mut change);
    Action::Student(change)
}

fn write_csv(context: &Context, class: &ClassStatus, file: Option<&Path>) -> CliResult {
    let csv = export(class);
    match file {
        Some(path) => write_output_file(context, path, &csv, |old| old.starts_with(EXPORT_COLUMNS)),
        None => context.out.show(|| json!(class.students), || csv.trim_end().to_owned()),
    }
}

fn table(class: &ClassStatus) -> String {
    let mut lines = vec![join_line(class)];
    if !class.students.is_empty() {
        lines.extend(student_rows(&class.students));
    }

    let students = format::count(class.students.len(), "student");
    let limit =
        if class.url.is_some() { format!(" of at most {}", class.size) } else { String::new() };
    let paused = if class.paused { ", paused" } else { "" };
    let attacks = if class.attacks { "allowed" } else { "forbidden" };
    lines.push(format!("{students}{limit}{paused}; attacks are {attacks}"));

    if class.readmitting {
        lines.push(
            "Seats that are not in use are open; `class readmit --end` closes them".to_owned(),
        );
    } else if class.students.iter().any(|student| student.waiting) {
        lines.push("`class readmit` lets those who wait back in".to_owned());
    }
    if let Some(address) = class.limited_address {
        lines.push(format!(
            "Students at {address} were turned away; if they share that address, \
             run `class lift-address-limit`"
        ));
    }
    lines.join("\n")
}

/// Formats one row per student, below a header.
fn student_rows(students: &[StudentStatus]) -> Vec<String> {
    let width = students
        .iter()
        .map(|student| measure_text_width(&student.name))
        .fold("NAME".len(), usize::max);
    let row = |[node, name, blocks, sent, received, balance, tasks, state]: [&str; 8]| {
        let name = pad_str(name, width, Alignment::Left, None);
        format!(
            "{node:>4}  {name}  {blocks:>6}  {sent:>4}  {received:>8}  {balance:>14}  \
             {tasks:>5}  {state}"
        )
    };
    let mut rows =
        vec![row(["NODE", "NAME", "BLOCKS", "SENT", "RECEIVED", "BALANCE", "TASKS", "STATE"])];
    for student in students {
        rows.push(row([
            &student.node.map_or_else(|| "-".to_owned(), |node| node.to_string()),
            &student.name,
            &student.blocks.to_string(),
            &student.payments_sent.to_string(),
            &student.payments_received.to_string(),
            &student.balance,
            &student.tasks.len().to_string(),
            &state(student),
        ]));
    }
    rows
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
    words.into_iter().filter_map(|(applies, word)| applies.then_some(word)).join(", ")
}
