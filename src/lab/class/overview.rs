//! What the teacher sees of a class: its status, and the same as CSV.

use std::time::Duration;

use super::page::coins;
use super::state::Class;
use crate::lab::model::spreadsheet::cell;
use crate::lab::model::status::{ClassStatus, StudentStatus};

/// A student is online for this long after a request. A page makes one every two seconds.
const ONLINE: Duration = Duration::from_secs(10);

pub(crate) const EXPORT_COLUMNS: &str =
    "name,node,blocks,payments_sent,payments_received,balance,tasks_completed,tasks";

pub(crate) fn status(class: &Class) -> ClassStatus {
    let url = format!("{}join", class.url());
    let (state, now) = (class.state(), class.now());
    let roster = &state.roster;
    let students = roster.present().map(|(id, seat)| {
        let member = state.member(id);
        let last_request = state.devices.get(&id).and_then(|own| own.last_request);
        StudentStatus {
            name: seat.name.clone(),
            node: member.map(|member| member.node),
            online: last_request.is_some_and(|time| now < time + ONLINE),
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
        }
    });
    let code = &roster.code;
    ClassStatus {
        code: Some(code.clone()),
        join_url: Some(format!("{url}?code={code}")),
        url: Some(url),
        size: class.settings.size,
        locked: roster.locked,
        paused: state.is_paused(),
        attacks: roster.attacks,
        students: students.collect(),
    }
}

/// Returns a CSV file with one row for each student.
pub(crate) fn export(class: &ClassStatus) -> String {
    let row = |student: &StudentStatus| {
        let lessons = Vec::from_iter(student.tasks.iter().map(|task| task.lesson.as_str()));
        format!(
            "{},{},{},{},{},{},{},{}\n",
            cell(&student.name),
            student
                .node
                .map(|node| node.to_string())
                .unwrap_or_default(),
            student.blocks,
            student.payments_sent,
            student.payments_received,
            student.balance,
            lessons.len(),
            cell(&lessons.join(" ")),
        )
    };
    format!("{EXPORT_COLUMNS}\n") + &String::from_iter(class.students.iter().map(row))
}
