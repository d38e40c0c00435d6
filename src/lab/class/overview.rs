//! What the teacher sees of a class: its status, and the same as CSV.

use std::time::Duration;

use itertools::Itertools;
use quarry_sim::error::LabError;
use quarry_sim::model::spreadsheet::cell;
use quarry_sim::model::status::{Answer, ClassStatus, StudentStatus};

use super::page::coins;
use super::roster::{Roster, question_of};
use super::settings::DEFAULT_SIZE;
use super::state::{Class, State, is_online};
use crate::directory::Lab;

/// How long the status names an IP address after it has exceeded its limit of seats or requests.
const LIMIT_NOTICE: Duration = Duration::from_secs(120);

/// The columns with which the export of every release starts.
pub const EXPORT_COLUMNS: &str =
    "name,node,blocks,payments_sent,payments_received,balance,tasks_completed,tasks";

/// Returns the status of a running class, with its code and all of its students.
pub(crate) fn status(class: &Class) -> ClassStatus {
    let join_page = format!("{}join", class.url());
    describe(&class.lab, &class.state(), class.now(), Some(join_page), class.settings.size)
}

/// The status of a class that is not running, as it was last stored.
pub fn stored_status(lab: &Lab) -> Result<ClassStatus, LabError> {
    let name = lab.class_name();
    let stored = lab.stored_classes();
    if !stored.contains(name) {
        let remedy = if stored.is_empty() {
            "start one with --class".to_owned()
        } else {
            format!("choose one with --class-name: {}", stored.iter().join(", "))
        };
        return Err(LabError::invalid(format!(
            "{} has no class '{name}'; {remedy}",
            lab.datadir().display()
        )));
    }
    let state = State::new(Roster::load(&lab.roster_file())?);
    let join_page = None;
    Ok(describe(lab, &state, Duration::ZERO, join_page, DEFAULT_SIZE))
}

/// Builds the status. `join_page` is the URL at which students join, and `size` is the most
/// students that the class admits.
fn describe(
    lab: &Lab,
    state: &State,
    now: Duration,
    join_page: Option<String>,
    size: usize,
) -> ClassStatus {
    let roster = &state.roster;
    let students = roster.present().map(|(id, seat)| {
        let member = state.member(id);
        let device = state.devices.get(&id);
        StudentStatus {
            name: seat.name.clone(),
            node: member.map(|member| member.node),
            online: device.is_some_and(|device| is_online(device.last_request, now)),
            waiting: device.is_some_and(|device| is_online(device.last_claim, now)),
            returned: device.is_some_and(|device| device.has_returned),
            mining: member.is_some_and(|member| member.miner.is_mining(now)),
            may_mine: seat.may_mine,
            fast: member.is_some_and(|member| member.miner.is_fast()),
            away: member.is_some_and(|member| member.is_away),
            released: seat.token_hash.is_none(),
            blocks: seat.blocks,
            payments_sent: seat.payments_sent,
            payments_received: seat.payments_received,
            balance: coins(seat.balance),
            tasks: seat.tasks.clone(),
            answers: seat.answers.clone(),
        }
    });
    let code = &roster.code;
    let limited =
        state.limited.filter(|(_, time)| now < *time + LIMIT_NOTICE && !roster.shares_addresses);
    ClassStatus {
        code: Some(code.clone()),
        join_url: join_page.as_ref().map(|url| format!("{url}?code={code}")),
        url: join_page,
        size,
        name: lab.class_name().to_string(),
        readmitting: state.is_readmitting(now),
        limited_address: limited.map(|(address, _)| address),
        locked: roster.locked,
        paused: state.is_paused(),
        attacks: roster.attacks,
        students: students.collect(),
    }
}

/// Returns a CSV file with one row for each student. The columns of the answers exist only if there
/// are any.
pub fn export(class: &ClassStatus) -> String {
    // One answer to each question stands for that question.
    let questions: Vec<_> = class
        .students
        .iter()
        .flat_map(|student| &student.answers)
        .sorted_by_key(|&answer| (&answer.lesson, answer.step, &answer.question))
        .unique_by(|&answer| question_of(answer))
        .collect();
    let mut csv = header_row(&questions);
    for student in &class.students {
        csv += &student_row(student, &questions);
    }
    csv
}

fn header_row(questions: &[&Answer]) -> String {
    let mut row = EXPORT_COLUMNS.to_owned();
    if !questions.is_empty() {
        row += ",answers_given,answers_correct";
    }
    for Answer { lesson, step, question, .. } in questions {
        row += &format!(",{}", cell(&format!("{lesson} {step}: {question}")));
    }
    row + "\n"
}

fn student_row(student: &StudentStatus, questions: &[&Answer]) -> String {
    let lessons = student.tasks.iter().map(|task| &task.lesson).join(" ");
    let mut row = format!(
        "{},{},{},{},{},{},{},{}",
        cell(&student.name),
        student.node.map(|node| node.to_string()).unwrap_or_default(),
        student.blocks,
        student.payments_sent,
        student.payments_received,
        student.balance,
        student.tasks.len(),
        cell(&lessons),
    );

    let answers = &student.answers;
    if !questions.is_empty() {
        let correct = answers.iter().filter(|answer| answer.correct == Some(true)).count();
        row += &format!(",{},{correct}", answers.len());
    }
    for question in questions {
        let answer = answers.iter().find(|answer| question_of(answer) == question_of(question));
        row += &format!(",{}", cell(answer.map_or("", |answer| &answer.choice)));
    }
    row + "\n"
}
