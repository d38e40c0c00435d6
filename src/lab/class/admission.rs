//! Gives a student a seat, a node that has synced, and the first coins.
//!
//! Each step can be repeated, and does nothing for a student who has been through it. A join that
//! was interrupted is therefore completed by the next one, or by the class's upkeep.

use std::collections::BTreeMap;
use std::net::IpAddr;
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

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JoinRequest {
    code: String,
    name: String,
    /// A token that the client has chosen, with which it can repeat the request.
    token: Option<String>,
    /// Whether the student claims the seat that has this name.
    #[serde(default)]
    returning: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct Joined {
    node: Option<usize>,
    token: String,
}

impl JoinRequest {
    /// Fails if the student cannot have a seat. It takes no time, so that requests which will fail
    /// need not wait behind those that start a node.
    pub(crate) fn check(&self, class: &Class, address: Option<IpAddr>) -> Result<(), Rejection> {
        self.find_seat(class, &mut class.state(), address).map(drop)
    }

    /// Returns the student's name, and the ID of the seat if it exists.
    fn find_seat(
        &self,
        class: &Class,
        state: &mut State,
        address: Option<IpAddr>,
    ) -> Result<(String, Option<usize>), Rejection> {
        let roster = &state.roster;
        if let Some(token) = &self.token {
            if !(32..=64).contains(&token.len()) || hex::decode(token).is_err() {
                return Err(LabError::invalid("a token has 32 to 64 hex digits").into());
            } else if roster.with_token(token).is_some() {
                let id = state.identify(token)?;
                return Ok((roster.seat(id).name.clone(), Some(id)));
            }
        }
        if !roster.has_code(&self.code) {
            let message = "That code is wrong. Check the code on the teacher's screen.";
            return Err(Reason::WrongCode.because(message));
        }
        let name = tidy_name(&self.name)?;
        let taken = || {
            Reason::NameTaken.because(format!(
                "The name {name} is taken. Choose another or, if it is yours, \
                 ask for your seat back."
            ))
        };
        if let Some(id) = roster.with_name(&name) {
            if roster.seat(id).token_hash.is_none()
                || self.returning && state.is_open(id, class.now())
            {
                return Ok((name, Some(id)));
            } else if !self.returning {
                return Err(taken());
            }
            state.device(id).last_claim = Some(class.now());
            return Err(Reason::Waiting.because("Ask the teacher to let you back in."));
        }
        let network = state.network()?;
        let (nodes, is_node_name) = network.nodes.controller().log().observed(|observed| {
            let mut names = observed.nodes.iter().map(|node| &node.name);
            (names.len(), names.any(|own| look_alike(own, &name)))
        });
        let has_address = |(id, _): &(usize, _)| {
            address.is_some() && state.devices.get(id).and_then(|own| own.address) == address
        };
        let seats_of_address = roster.present().filter(has_address).count();
        Err(if roster.locked {
            Reason::Locked.because(
                "The class is closed to new students. If you were here before, enter the \
                 same name as then. Otherwise, ask the teacher to let you in.",
            )
        } else if is_node_name && network.lesson.is_none() {
            taken()
        } else if self.returning {
            Reason::BadName.because("No seat has this name now. Ask the teacher for its new name.")
        } else if roster.present().count() >= class.settings.size || nodes as u64 >= *NODES.end() {
            Reason::Full.because("The class is full. Ask the teacher for a seat.")
        } else if (class.settings.seats_per_address()).is_some_and(|most| seats_of_address >= most)
        {
            state.limited = address.zip(Some(class.now()));
            Reason::Full.because(
                "Too many students have joined from this device's address. Ask the teacher \
                 to lift that limit.",
            )
        } else {
            return Ok((name, None));
        })
    }
}

/// Seats a student, and waits until the student's node has synced. `address` is that of the
/// student's device, unless many students may share it.
pub(crate) fn join(
    class: &Class,
    request: &JoinRequest,
    address: Option<IpAddr>,
) -> Result<Joined, Rejection> {
    let token = request.token.clone().map_or_else(random_token, Ok)?;
    let nodes = class.state().network()?.nodes.clone();
    nodes.wait_until_started()?;
    let seating = lock(&class.seating);
    let mut state = class.state();
    let (name, id) = request.find_seat(class, &mut state, address)?;
    let is_known = id.is_some();
    let id = id.unwrap_or_else(|| {
        let retired = last_retired_id(&class.lab);
        state.roster.add(name, |id| id <= retired || class.lab.student_dir(id).exists())
    });
    let seat = state.roster.seat_mut(id);
    let old_hash = seat.token_hash.replace(hash(&token));
    let has_returned = is_known && old_hash != seat.token_hash;
    if has_returned {
        seat.replaced_hash.clone_from(&old_hash);
    }
    let device = state.device(id);
    (device.address, device.last_request, device.last_claim) = (address, Some(class.now()), None);
    device.has_returned |= has_returned;
    drop(state);
    if let Err(error) = class.save() {
        // The student does not learn the token, and must be able to use the name again.
        class.state().roster.seat_mut(id).token_hash = old_hash;
        return Err(error.into());
    }
    drop(seating);
    // From here on the seat is the student's, whose page shows the state of the node.
    if let Err(error) = admit(class, &nodes, &[id]) {
        log::debug!(%error, id, "cannot prepare a student's node");
    }
    let node = class.state().member(id).map(|member| member.node);
    Ok(Joined { node, token })
}

/// Gives these students their nodes and coins, if the network has students.
pub(super) fn admit(class: &Class, nodes: &StudentNodes, ids: &[usize]) -> Result<(), LabError> {
    start_nodes(class, nodes)?;
    let prepared = thread::scope(|scope| {
        let spawn = |&id: &usize| scope.spawn(move || prepare(class, nodes, id));
        let is_unprepared =
            |id: &&usize| class.state().member(**id).is_some_and(|member| member.payout.is_none());
        let threads: Vec<_> = ids.iter().filter(is_unprepared).map(spawn).collect();
        Vec::from_iter(threads.into_iter().flat_map(|thread| thread.join()))
    });
    give_coins(class, nodes, ids)?;
    prepared.into_iter().collect()
}

/// Starts the nodes that are missing, in the order of the seats. A student's node therefore has the
/// same number after a restart, unless the teacher has removed students or added nodes.
fn start_nodes(class: &Class, nodes: &StudentNodes) -> Result<(), LabError> {
    let _seating = lock(&class.seating);
    let mut state = class.state();
    let has_students = state.network_of(nodes)?.has_students();
    let mut seats = Vec::from_iter(state.roster.present().map(|(id, seat)| (id, seat.clone())));
    seats.retain(|(id, _)| has_students && state.member(*id).is_none());
    drop(state);
    for (id, seat) in seats {
        let member = Member {
            node: nodes.add(id, &seat.name)?,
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

fn prepare(class: &Class, nodes: &StudentNodes, id: usize) -> Result<(), LabError> {
    let unprepared = || -> Result<_, LabError> {
        let mut state = class.state();
        let member = state.network_of(nodes)?.members.get(&id);
        let member = member.filter(|member| member.payout.is_none());
        Ok(member.map(|member| (member.node, Arc::clone(&member.preparing))))
    };
    let Some((node, preparing)) = unprepared()? else {
        return Ok(());
    };
    let _preparing = lock(&preparing);
    if unprepared()?.is_some() {
        let payout = nodes.prepare(node)?;
        let mut state = class.state();
        if let Some(member) = state.network_of(nodes)?.members.get_mut(&id) {
            member.payout = Some(payout);
        }
        if state.network()?.lesson.is_none() {
            let seat = state.roster.seat_mut(id);
            // A wallet that replaces a lost one starts again.
            if seat.address.replace(payout).is_some_and(|old| old != payout) {
                (seat.funded, seat.gifts) = (false, Vec::new());
            }
        }
        state.notify(id);
    }
    Ok(())
}
