//! Follows one network for a class: its records, its miners, and the students who still lack a node.
//!
//! Each of the three has a thread, so that a node that is slow to start delays no payment on a page.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::Duration;
use std::{iter, mem};

use super::admission::admit;
use super::ledger::Ledger;
use super::state::{Class, Lesson, Network, State, WELCOME, first_coins};
use crate::lab::error::LabError;
use crate::lab::model::backend::LiveNetwork;
use crate::lab::model::event::{Event, Level, Record};
use crate::lab::model::log::unix_time;
use crate::lab::model::status::{CompletedTask, LessonEntry};
use crate::lab::nodes::{Controller, StudentNodes};
use crate::primitives::Amount;

/// The longest delay with which a thread notices a new miner, a task, or the end of the network.
const TICK: Duration = Duration::from_millis(100);
/// The ticks between two saves of the students' counts, and between two attempts to admit a student.
const SLOW_TICKS: usize = 20;
/// Maximum records that are applied while the state is locked.
const BATCH: usize = 256;

/// Makes a network the class's present one, before its nodes start. `lesson` is `None` for the class
/// network.
pub(crate) fn begin(class: &Class, controller: &Arc<Controller>, lesson: Option<LessonEntry>) {
    let nodes = StudentNodes::new(controller);
    let mut state = class.state();
    state.network = Some(Network {
        nodes,
        is_ready: lesson.is_some(),
        lesson: lesson.map(|entry| Lesson {
            entry,
            caption: None,
            inspections: Vec::new(),
            task: None,
            has_students: false,
        }),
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
    let funded = class
        .state()
        .roster
        .present()
        .filter(|(_, seat)| seat.funded)
        .count();
    StudentNodes::cost_of_gifts(first_coins(), class.settings.size.saturating_sub(funded))
}

/// Follows a network that has begun, until it stops.
pub(crate) fn follow(class: &Class, controller: &Arc<Controller>) {
    let nodes = StudentNodes::new(controller);
    let is_running = || !nodes.controller().stop_token().is_cancelled();
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut reader = nodes.controller().log().subscribe();
            while is_running() {
                let first = reader.recv_timeout(TICK);
                let rest = iter::from_fn(|| reader.recv_timeout(Duration::ZERO));
                let records = Vec::from_iter(first.into_iter().chain(rest).take(BATCH));
                let mut state = class.state();
                for record in &records {
                    // The only error is that the next network has begun.
                    let _ = apply(&mut state, &nodes, record);
                }
            }
        });
        scope.spawn(|| {
            let mut miners = BTreeSet::new();
            while is_running() {
                sleep(TICK);
                if let Err(error) = share_hash_rate(class, &nodes, &mut miners) {
                    tracing::debug!(%error, "cannot share the hash rate");
                }
            }
        });
        keep_students_admitted(class, &nodes, is_running);
    });
}

fn keep_students_admitted(class: &Class, nodes: &StudentNodes, is_running: impl Fn() -> bool) {
    let (mut admitted, mut last_warning) = (false, String::new());
    for tick in (0..SLOW_TICKS).cycle().take_while(|_| is_running()) {
        sleep(TICK);
        let is_open = nodes
            .controller()
            .log()
            .observed(|observed| observed.started)
            && class.state().network().is_ok_and(Network::has_students);
        if tick != 0 && admitted == is_open {
            continue;
        }
        admitted = is_open;
        let result = if is_open {
            admit_all(class, nodes)
        } else {
            Ok(())
        };
        // A node that the teacher has stopped is admitted when it runs again.
        let result = result.or_else(|error| match error {
            LabError::NodeDown(_) | LabError::Stopping => Ok(()),
            error => Err(error),
        });
        if let Err(error) = class.save().and(result)
            && is_running()
            && last_warning != error.to_string()
        {
            last_warning = error.to_string();
            (nodes.controller().log()).note(Level::Warning, format!("class: {error}"));
        }
    }
}

fn admit_all(class: &Class, nodes: &StudentNodes) -> Result<(), LabError> {
    let state = class.state();
    let has_gift = state.network()?.gift().is_some();
    let is_admitted = |id: &usize| {
        (state.member(*id)).is_some_and(|own| own.payout.is_some() && (own.has_coins || !has_gift))
    };
    let ids = state.roster.present().map(|(id, _)| id);
    let ids = Vec::from_iter(ids.filter(|id| !is_admitted(id)));
    drop(state);
    let result = admit(class, nodes, &ids);
    let mut state = class.state();
    if !mem::replace(&mut state.network_of(nodes)?.is_ready, true) {
        // The terminal reads the status only after a record.
        nodes.controller().log().push(state.event());
    }
    result
}

/// Gives the hash rate to those who mine now. `miners` has the nodes of those who did last time.
fn share_hash_rate(
    class: &Class,
    nodes: &StudentNodes,
    miners: &mut BTreeSet<usize>,
) -> Result<(), LabError> {
    let mut state = class.state();
    let members = state.network_of(nodes)?.members.values();
    let mining = members.filter(|member| member.miner.is_mining(class.now()));
    let now = BTreeSet::from_iter(mining.map(|member| member.node));
    drop(state);
    if now != *miners {
        nodes.set_miners(&now)?;
        *miners = now;
    }
    Ok(())
}

/// Applies the next record of the network of `nodes`, and wakes the pages that it concerns.
fn apply(state: &mut State, nodes: &StudentNodes, record: &Arc<Record>) -> Result<(), LabError> {
    let network = state.network_of(nodes)?;
    let mut concerned = network.ledger.apply(&record.event);
    match record.event {
        Event::Node { node, .. } => concerned.push(node),
        Event::Connection { a, b, .. } => concerned.extend([a, b]),
        Event::Student { node, away, .. } => {
            let own = network.members.values_mut().filter(|own| own.node == node);
            own.for_each(|member| member.is_away = away);
            concerned.push(node);
        }
        _ => {}
    }
    let ids = Vec::from_iter(
        concerned
            .iter()
            .filter_map(|node| network.student_at(*node)),
    );
    if network.lesson.is_some() {
        follow_lesson(state, record);
    } else {
        count(state, &record.event, &ids);
    }
    ids.into_iter().for_each(|id| state.notify(id));
    Ok(())
}

/// Updates the counts of the class network. `ids` are the students whom the event concerns.
fn count(state: &mut State, event: &Event, ids: &[usize]) -> Option<()> {
    let (network, roster) = (state.network.as_ref()?, &mut state.roster);
    for id in ids {
        if let Some(balance) = network.ledger.balance(network.members.get(id)?.node) {
            roster.seat_mut(*id).balance = balance.total();
        }
    }
    match event {
        Event::BlockSeen {
            node, mined: true, ..
        } => roster.seat_mut(network.student_at(*node)?).blocks += 1,
        Event::Payment {
            from, to, label, ..
        } => {
            if let Some(id) = network.student_at(*from) {
                roster.seat_mut(id).payments_sent += 1;
            }
            if from != to && label.as_deref() != Some(WELCOME) {
                roster.seat_mut(network.student_at(*to)?).payments_received += 1;
            }
        }
        _ => {}
    }
    Some(())
}

fn follow_lesson(state: &mut State, record: &Arc<Record>) -> Option<()> {
    let network = state.network.as_mut()?;
    let lesson = network.lesson.as_mut()?;
    match &record.event {
        Event::Caption { status, task, .. } => {
            lesson.caption = Some(Arc::clone(record));
            // A message of the lab's own interrupts a step, but does not end it.
            if status.is_none() && lesson.task.as_ref() != task.as_deref() {
                lesson.task = task.as_deref().cloned();
                lesson.has_students |= task.as_ref().is_some_and(|task| task.learner.is_some());
                for member in network.members.values_mut() {
                    (member.met, member.has_coins) = (0, false);
                }
            }
        }
        Event::Inspection(inspection) => {
            (lesson.inspections).truncate(usize::from(inspection.kind.is_some()));
            lesson.inspections.push(Arc::clone(record));
        }
        Event::Task {
            title,
            node,
            met,
            goals,
            ..
        } => {
            let done = CompletedTask {
                lesson: lesson.entry.name.clone(),
                title: title.clone(),
                done_at: unix_time() as u64,
            };
            let id = network.student_at((*node)?)?;
            network.members.get_mut(&id)?.met = *met;
            let tasks = &mut state.roster.seat_mut(id).tasks;
            let is_same =
                |own: &CompletedTask| own.lesson == done.lesson && own.title == done.title;
            if met == goals && !tasks.iter().any(is_same) {
                tasks.push(done);
            }
            state.notify(id);
            return Some(());
        }
        _ => return None,
    }
    state.notify_all();
    Some(())
}
