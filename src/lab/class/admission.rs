//! Gives a student a seat, a node that has synced, and the first coins.
//!
//! A *seat* is a student's entry in the class's stored roster, and its *ID* is its position there.
//! A browser proves that a seat is its own with a secret *token*.
//!
//! Each step can be repeated, and does nothing for a student who has been through it. A join that
//! was interrupted is therefore completed by the next one, or by the class's upkeep.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::thread;

use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::backend::LiveNetwork;
use quarry_sim::model::config::NODES;
use serde::{Deserialize, Serialize};

use super::gifts::give_coins;
use super::miner::Miner;
use super::names::{look_alike, tidy_name};
use super::rejection::{Reason, Rejection};
use super::roster::{hash, last_retired_id, random_token};
use super::state::{Class, Member, State};
use crate::nodes::StudentNodes;

/// The number of hex digits in a token that a client chooses.
const TOKEN_LENGTH: RangeInclusive<usize> = 32..=64;

/// The body of `POST /api/class/join`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinRequest {
    /// The class's code, which the teacher shows to the students.
    code: String,
    name: String,
    /// A token that the client has chosen, with which it can repeat the request.
    token: Option<String>,
    /// Whether the student claims the seat that has this name.
    #[serde(default)]
    returning: bool,
}

/// The response to a join: the number of the student's node, if there is one, and the token for
/// later requests.
#[derive(Debug, Serialize)]
pub(crate) struct Joined {
    node: Option<usize>,
    token: String,
}

impl JoinRequest {
    /// Fails if the student cannot have a seat. The check is fast, so that a request that will fail
    /// need not wait behind those that start a node.
    pub(crate) fn check(&self, class: &Class, address: Option<IpAddr>) -> Result<(), Rejection> {
        self.find_seat(class, &mut class.state(), address).map(drop)
    }

    /// Checks that the student may join. Returns the student's name, and the ID of the seat if the
    /// student has one already.
    fn find_seat(
        &self,
        class: &Class,
        state: &mut State,
        address: Option<IpAddr>,
    ) -> Result<(String, Option<usize>), Rejection> {
        if let Some(token) = &self.token {
            if !TOKEN_LENGTH.contains(&token.len()) || hex::decode(token).is_err() {
                return Err(LabError::invalid("a token has 32 to 64 hex digits").into());
            }
            if state.roster.with_token(token).is_some() {
                let id = state.identify(token)?;
                return Ok((state.roster.seat(id).name.clone(), Some(id)));
            }
        }
        if !state.roster.has_code(&self.code) {
            let message = "That code is wrong. Check the code on the teacher's screen.";
            return Err(Reason::WrongCode.because(message));
        }

        let name = tidy_name(&self.name)?;
        let id = state.roster.with_name(&name);
        match id {
            Some(id) => self.claim_seat(class, state, id, &name)?,
            None => self.check_new_seat(class, state, &name, address)?,
        }
        Ok((name, id))
    }

    /// Fails unless the student may take over an existing seat: the teacher has released it, or is
    /// readmitting the class. A claim that must wait for the teacher is recorded, so that the
    /// teacher's page shows it.
    fn claim_seat(
        &self,
        class: &Class,
        state: &mut State,
        id: usize,
        name: &str,
    ) -> Result<(), Rejection> {
        let is_released = state.roster.seat(id).token_hash.is_none();
        if is_released {
            return Ok(());
        }
        if !self.returning {
            return Err(name_taken(name));
        }
        if state.is_open(id, class.now()) {
            return Ok(());
        }
        state.device(id).last_claim = Some(class.now());
        Err(Reason::Waiting.because("Ask the teacher to let you back in."))
    }

    /// Fails unless the class can add a seat with this name.
    fn check_new_seat(
        &self,
        class: &Class,
        state: &mut State,
        name: &str,
        address: Option<IpAddr>,
    ) -> Result<(), Rejection> {
        let network = state.network()?;
        let (node_count, is_node_name) = network.nodes.controller().log().observed(|observed| {
            let is_node_name = observed.nodes.iter().any(|node| look_alike(&node.name, name));
            (observed.nodes.len(), is_node_name)
        });

        if state.roster.locked {
            return Err(Reason::Locked.because(
                "The class is closed to new students. If you were here before, enter the \
                 same name as then. Otherwise, ask the teacher to let you in.",
            ));
        }
        if is_node_name && network.lesson.is_none() {
            return Err(name_taken(name));
        }
        if self.returning {
            let message = "No seat has this name now. Ask the teacher for its new name.";
            return Err(Reason::BadName.because(message));
        }
        if state.roster.present().count() >= class.settings.size
            || node_count as u64 >= *NODES.end()
        {
            return Err(Reason::Full.because("The class is full. Ask the teacher for a seat."));
        }
        let seats_at_address = address.map_or(0, |address| state.seats_at(address));
        if class.settings.seats_per_address().is_some_and(|limit| seats_at_address >= limit) {
            state.limited = address.map(|address| (address, class.now()));
            return Err(Reason::Full.because(
                "Too many students have joined from this device's address. Ask the teacher \
                 to lift that limit.",
            ));
        }
        Ok(())
    }
}

fn name_taken(name: &str) -> Rejection {
    Reason::NameTaken.because(format!(
        "The name {name} is taken. Choose another or, if it is yours, ask for your seat back."
    ))
}

/// Seats a student, and waits until the student's node has synced. `address` is that of the
/// student's device, unless many students may share it.
pub(crate) fn join(
    class: &Class,
    request: &JoinRequest,
    address: Option<IpAddr>,
) -> Result<Joined, Rejection> {
    let token = match &request.token {
        Some(token) => token.clone(),
        None => random_token()?,
    };
    let nodes = class.state().network()?.nodes.clone();
    nodes.wait_until_started()?;

    let id = take_seat(class, request, address, &token)?;
    // From here on the seat is the student's, whose page shows the state of the node.
    if let Err(error) = admit(class, &nodes, &[id]) {
        log::debug!(%error, id, "cannot prepare a student's node");
    }
    let node = class.state().member(id).map(|member| member.node);
    Ok(Joined { node, token })
}

/// Binds a new or an existing seat to `token`, saves the roster, and returns the seat's ID.
fn take_seat(
    class: &Class,
    request: &JoinRequest,
    address: Option<IpAddr>,
    token: &str,
) -> Result<usize, Rejection> {
    let _seating = lock(&class.seating);
    let mut state = class.state();
    let (name, existing_id) = request.find_seat(class, &mut state, address)?;
    let id = existing_id.unwrap_or_else(|| {
        let last_retired = last_retired_id(&class.lab);
        state.roster.add(name, |id| id <= last_retired || class.lab.student_dir(id).exists())
    });

    let seat = state.roster.seat_mut(id);
    let old_hash = seat.token_hash.replace(hash(token));
    let has_returned = existing_id.is_some() && old_hash != seat.token_hash;
    if has_returned {
        seat.replaced_hash.clone_from(&old_hash);
    }

    let device = state.device(id);
    device.address = address;
    device.last_request = Some(class.now());
    device.last_claim = None;
    device.has_returned |= has_returned;
    drop(state);

    if let Err(error) = class.save() {
        // The student does not learn the token, and must be able to use the name again.
        class.state().roster.seat_mut(id).token_hash = old_hash;
        return Err(error.into());
    }
    Ok(id)
}

/// Gives these students their nodes and coins, if the network has students.
pub(super) fn admit(class: &Class, nodes: &StudentNodes, ids: &[usize]) -> Result<(), LabError> {
    start_nodes(class, nodes)?;
    let is_unprepared = |id| class.state().member(id).is_some_and(|member| member.payout.is_none());
    let prepared: Vec<_> = thread::scope(|scope| {
        let mut threads = Vec::new();
        for &id in ids {
            if is_unprepared(id) {
                threads.push(scope.spawn(move || prepare(class, nodes, id)));
            }
        }
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    });
    // A node that has failed must not keep the other students from their coins.
    give_coins(class, nodes, ids)?;
    prepared.into_iter().collect()
}

/// Starts the nodes that are missing, in the order of the seats. A student's node therefore has the
/// same number after a restart, unless the teacher has removed students or added nodes.
fn start_nodes(class: &Class, nodes: &StudentNodes) -> Result<(), LabError> {
    let _seating = lock(&class.seating);
    let mut state = class.state();
    if !state.network_of(nodes)?.has_students() {
        return Ok(());
    }
    let without_node: Vec<_> = state
        .roster
        .present()
        .filter(|(id, _)| state.member(*id).is_none())
        .map(|(id, seat)| (id, seat.name.clone()))
        .collect();
    drop(state);

    for (id, name) in without_node {
        let member = Member {
            node: nodes.add(id, &name)?,
            payout: None,
            preparing: Arc::default(),
            gifts: BTreeMap::new(),
            is_away: false,
            miner: Miner::new(nodes.block_time()),
        };
        class.state().network_of(nodes)?.members.insert(id, member);
    }
    Ok(())
}

/// Links and syncs a student's node and records its wallet's address, unless that has been done.
fn prepare(class: &Class, nodes: &StudentNodes, id: usize) -> Result<(), LabError> {
    let unprepared = || -> Result<_, LabError> {
        let mut state = class.state();
        let member =
            state.network_of(nodes)?.members.get(&id).filter(|member| member.payout.is_none());
        Ok(member.map(|member| (member.node, Arc::clone(&member.preparing))))
    };
    let Some((node, preparing)) = unprepared()? else {
        return Ok(());
    };
    let _preparing = lock(&preparing);
    // Another thread may have prepared the node while this one waited for the lock.
    if unprepared()?.is_none() {
        return Ok(());
    }

    let payout = nodes.prepare(node)?;
    let mut state = class.state();
    if let Some(member) = state.network_of(nodes)?.members.get_mut(&id) {
        member.payout = Some(payout);
    }
    if state.network()?.lesson.is_none() {
        state.roster.seat_mut(id).set_address(payout);
    }
    state.notify(id);
    Ok(())
}
