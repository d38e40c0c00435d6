//! The background work of a class while one network runs. Four threads apply the log's records,
//! divide the hash rate among the mining browsers, count each student's blocks and payments, and
//! *admit* students: give them the node and the coins that they still lack.
//!
//! The threads are separate, so that a node that is slow to start delays no payment on a page.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::Duration;

use quarry_core::primitives::Amount;
use quarry_core::util::log;
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::event::{Event, Level, Record};
use quarry_sim::model::log::unix_time;
use quarry_sim::model::status::{CompletedTask, LessonEntry};

use super::accounts::first_coins;
use super::admission::admit;
use super::counts::update_counts;
use super::ledger::Ledger;
use super::lesson::Lesson;
use super::state::{Class, Network, State};
use crate::nodes::{Controller, StudentNodes};

/// The longest delay with which a thread notices a new miner, a task, or the end of the network.
const TICK: Duration = Duration::from_millis(100);
/// The ticks between two saves of the students' counts, and between two attempts to admit a student.
const SLOW_TICKS: usize = 20;
/// The time between two readings of the chain for the students' counts.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum records that are applied while the state is locked.
const MAX_BATCH: usize = 256;

/// Makes a network the class's present one. Call this before its nodes start, and then `follow`.
/// `lesson` describes the lesson and lists the steps that have a task. It is `None` for the class's
/// own network.
pub(crate) fn begin(
    class: &Class,
    controller: &Arc<Controller>,
    lesson: Option<(LessonEntry, Vec<usize>)>,
) {
    let nodes = StudentNodes::new(controller);
    let mut state = class.state();
    state.network = Some(Network {
        nodes,
        is_ready: lesson.is_some(),
        lesson: lesson.map(|(entry, task_steps)| Lesson::new(entry, task_steps)),
        ledger: Ledger::default(),
        members: BTreeMap::new(),
        is_paused: false,
        has_paused_mining: false,
    });
    controller.log().push(state.event());
    state.notify_all();
}

/// Returns the coins that the class network needs for the seats that have had none. They are mined
/// before the start, because a block reward that is spent at once can become stale.
pub(crate) fn needed_coins(class: &Class) -> Amount {
    let funded = class.state().roster.present().filter(|(_, seat)| seat.funded).count();
    StudentNodes::cost_of_gifts(first_coins(), class.settings.size.saturating_sub(funded))
}

/// Follows a network that has begun, until it stops.
pub(crate) fn follow(class: &Class, controller: &Arc<Controller>) {
    let nodes = StudentNodes::new(controller);
    thread::scope(|scope| {
        scope.spawn(|| follow_records(class, &nodes));
        scope.spawn(|| follow_miners(class, &nodes));
        scope.spawn(|| keep_counts_current(class, &nodes));
        keep_students_admitted(class, &nodes);
    });
}

fn is_running(nodes: &StudentNodes) -> bool {
    !nodes.controller().stop_token().is_cancelled()
}

/// Applies the log's records to the class, in batches.
fn follow_records(class: &Class, nodes: &StudentNodes) {
    let mut reader = nodes.controller().log().subscribe();
    while is_running(nodes) {
        let first = reader.recv_timeout(TICK);
        let rest = iter::from_fn(|| reader.recv_timeout(Duration::ZERO));
        let records: Vec<_> = first.into_iter().chain(rest).take(MAX_BATCH).collect();

        let mut has_completed_task = false;
        for record in &records {
            has_completed_task |= record_task(class, nodes, record);
        }
        if has_completed_task {
            // A page says "Done" only after the file does. The next save reports a failure.
            let _ = class.save();
        }

        let mut state = class.state();
        for record in &records {
            // The only error is that the next network has begun.
            let _ = apply(&mut state, nodes, record);
        }
    }
}

/// Divides the hash rate again whenever a browser starts or stops mining.
fn follow_miners(class: &Class, nodes: &StudentNodes) {
    let mut miners = BTreeSet::new();
    while is_running(nodes) {
        sleep(TICK);
        if let Err(error) = share_hash_rate(class, nodes, &mut miners) {
            log::debug!(%error, "cannot share the hash rate");
        }
    }
}

fn keep_counts_current(class: &Class, nodes: &StudentNodes) {
    while is_running(nodes) {
        update_counts(class);
        sleep(COUNT_INTERVAL);
    }
}

/// Admits the students and saves the roster: at once when the network begins to have students, and
/// otherwise every [`SLOW_TICKS`].
fn keep_students_admitted(class: &Class, nodes: &StudentNodes) {
    let log = nodes.controller().log();
    let mut was_admitting = false;
    let mut last_warning = String::new();
    let mut url = class.url();
    for tick in (0..SLOW_TICKS).cycle().take_while(|_| is_running(nodes)) {
        sleep(TICK);
        let is_admitting = log.observed(|observed| observed.started)
            && class.state().network().is_ok_and(Network::has_students);
        // Act only on every `SLOW_TICKS`th tick, or when admission begins or ends.
        if tick != 0 && is_admitting == was_admitting {
            continue;
        }
        was_admitting = is_admitting;

        let current_url = class.url();
        if current_url != url {
            url = current_url;
            let text = format!("this machine has a new address; students now join at {url}join");
            log.note(Level::Warning, text);
        }

        let admitted = if is_admitting { admit_all(class, nodes) } else { Ok(()) };
        let admitted = match admitted {
            // A node that the teacher has stopped is admitted when it runs again.
            Err(LabError::NodeDown(_) | LabError::Stopping) => Ok(()),
            result => result,
        };
        if let Err(error) = class.save().and(admitted)
            && is_running(nodes)
            && last_warning != error.to_string()
        {
            last_warning = error.to_string();
            log.note(Level::Warning, format!("class: {error}"));
        }
    }
}

/// Admits all present students, and marks the network as ready even if that fails.
fn admit_all(class: &Class, nodes: &StudentNodes) -> Result<(), LabError> {
    let ids: Vec<_> = class.state().roster.present().map(|(id, _)| id).collect();
    let result = admit(class, nodes, &ids);
    let mut state = class.state();
    let network = state.network_of(nodes)?;
    if !network.is_ready {
        network.is_ready = true;
        // The terminal reads the status only after a record.
        nodes.controller().log().push(state.event());
    }
    result
}

/// Gives the hash rate to those who mine now. `miners` has the nodes that mined at the last call.
fn share_hash_rate(
    class: &Class,
    nodes: &StudentNodes,
    miners: &mut BTreeSet<usize>,
) -> Result<(), LabError> {
    let mut state = class.state();
    let current_miners: BTreeSet<_> = state
        .network_of(nodes)?
        .members
        .values()
        .filter(|member| member.miner.is_mining(class.now()))
        .map(|member| member.node)
        .collect();
    drop(state);
    if current_miners != *miners {
        nodes.set_miners(&current_miners)?;
        *miners = current_miners;
    }
    Ok(())
}

/// Applies the next record of the network of `nodes`, and wakes the pages that it concerns.
fn apply(state: &mut State, nodes: &StudentNodes, record: &Arc<Record>) -> Result<(), LabError> {
    let network = state.network_of(nodes)?;
    let mut concerned = network.ledger.apply(&record.event);
    match record.event {
        Event::Node { node, .. } => concerned.push(node),
        Event::Task { node, .. } => concerned.extend(node),
        Event::Connection { a, b, .. } => concerned.extend([a, b]),
        Event::Student { node, away, .. } => {
            for member in network.members.values_mut().filter(|member| member.node == node) {
                member.is_away = away;
            }
            concerned.push(node);
        }
        _ => {}
    }
    let ids: Vec<_> = concerned.iter().filter_map(|node| network.student_at(*node)).collect();

    if let Some(lesson) = &mut network.lesson {
        if lesson.apply(record, &network.ledger) {
            state.notify_all();
        }
    } else {
        copy_balances(state, &ids);
    }
    for id in ids {
        state.notify(id);
    }
    Ok(())
}

/// Copies the balances of these students in the class network to the roster.
fn copy_balances(state: &mut State, ids: &[usize]) {
    let Some(network) = &state.network else {
        return;
    };
    for id in ids {
        if let Some(member) = network.members.get(id)
            && let Some(balance) = network.ledger.balance(member.node)
        {
            state.roster.seat_mut(*id).balance = balance.total();
        }
    }
}

/// Adds a task to the roster and returns true, if the record says that a student has completed it.
fn record_task(class: &Class, nodes: &StudentNodes, record: &Record) -> bool {
    let Event::Task { step, title, node: Some(node), met, goals } = &record.event else {
        return false;
    };
    if met != goals {
        return false;
    }
    let mut state = class.state();
    let Ok(network) = state.network_of(nodes) else {
        return false;
    };
    let (Some(id), Some(lesson)) = (network.student_at(*node), &network.lesson) else {
        return false;
    };

    let task = CompletedTask {
        lesson: lesson.entry.name.clone(),
        title: title.clone(),
        done_at: unix_time() as u64,
        // The position of this task among the lesson's tasks, counted from 1.
        number: Some(lesson.task_steps.partition_point(|earlier| earlier <= step)),
        lesson_title: Some(lesson.entry.title.clone()),
    };
    state.roster.seat_mut(id).complete(task);
    true
}
