//! Follows one network for a class: its records, its miners, its counts, and the students who lack a
//! node or coins.
//!
//! Each of the four has a thread, so that a node that is slow to start delays no payment on a page.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::{self, sleep};
use std::time::Duration;
use std::{iter, mem};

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
const BATCH: usize = 256;

/// Makes a network the class's present one, before its nodes start. `lesson` has the steps of its tasks,
/// and is `None` for the class network.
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
    let is_running = || !nodes.controller().stop_token().is_cancelled();
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut reader = nodes.controller().log().subscribe();
            while is_running() {
                let first = reader.recv_timeout(TICK);
                let rest = iter::from_fn(|| reader.recv_timeout(Duration::ZERO));
                let records = Vec::from_iter(first.into_iter().chain(rest).take(BATCH));
                // A page says "Done" only after the file does. The next save reports a failure.
                if records.iter().filter_map(|record| record_task(class, &nodes, record)).count()
                    > 0
                {
                    drop(class.save());
                }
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
                    log::debug!(%error, "cannot share the hash rate");
                }
            }
        });
        scope.spawn(|| {
            while is_running() {
                update_counts(class);
                sleep(COUNT_INTERVAL);
            }
        });
        keep_students_admitted(class, &nodes, is_running);
    });
}

fn keep_students_admitted(class: &Class, nodes: &StudentNodes, is_running: impl Fn() -> bool) {
    let (mut admitted, mut last_warning) = (false, String::new());
    let mut url = class.url();
    for tick in (0..SLOW_TICKS).cycle().take_while(|_| is_running()) {
        sleep(TICK);
        let is_open = nodes.controller().log().observed(|observed| observed.started)
            && class.state().network().is_ok_and(Network::has_students);
        if tick != 0 && admitted == is_open {
            continue;
        }
        admitted = is_open;
        if mem::replace(&mut url, class.url()) != url {
            let text = format!("this machine has a new address; students now join at {url}join");
            nodes.controller().log().note(Level::Warning, text);
        }
        let result = match is_open.then(|| admit_all(class, nodes)) {
            // A node that the teacher has stopped is admitted when it runs again.
            None | Some(Err(LabError::NodeDown(_) | LabError::Stopping)) => Ok(()),
            Some(result) => result,
        };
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
    let ids: Vec<_> = class.state().roster.present().map(|(id, _)| id).collect();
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
        Event::Task { node, .. } => concerned.extend(node),
        Event::Connection { a, b, .. } => concerned.extend([a, b]),
        Event::Student { node, away, .. } => {
            let own = network.members.values_mut().filter(|own| own.node == node);
            own.for_each(|member| member.is_away = away);
            concerned.push(node);
        }
        _ => {}
    }
    let ids = Vec::from_iter(concerned.iter().filter_map(|node| network.student_at(*node)));
    if let Some(lesson) = &mut network.lesson {
        if lesson.apply(record, &network.ledger) {
            state.notify_all();
        }
    } else {
        copy_balances(state, &ids);
    }
    ids.into_iter().for_each(|id| state.notify(id));
    Ok(())
}

/// Copies the balances of these students in the class network to the roster.
fn copy_balances(state: &mut State, ids: &[usize]) -> Option<()> {
    let (network, roster) = (state.network.as_ref()?, &mut state.roster);
    for id in ids {
        if let Some(balance) = network.ledger.balance(network.members.get(id)?.node) {
            roster.seat_mut(*id).balance = balance.total();
        }
    }
    Some(())
}

/// Adds a task to the roster, if the record says that a student has completed it.
fn record_task(class: &Class, nodes: &StudentNodes, record: &Record) -> Option<()> {
    let Event::Task { step, title, node, met, goals } = &record.event else {
        return None;
    };
    let mut state = class.state();
    let network = state.network_of(nodes).ok().filter(|_| met == goals)?;
    let (id, lesson) = (network.student_at((*node)?)?, network.lesson.as_ref()?);
    let task = CompletedTask {
        lesson: lesson.entry.name.clone(),
        title: title.clone(),
        done_at: unix_time() as u64,
        number: Some(lesson.task_steps.partition_point(|earlier| earlier <= step)),
        lesson_title: Some(lesson.entry.title.clone()),
    };
    state.roster.seat_mut(id).complete(task);
    Some(())
}
