//! Gives each student the coins of the class network, or of a task, exactly once.
//!
//! A gift is recorded before it is sent, and is sent again for as long as the student's side of the
//! network lacks it. Another is signed only when no branch can confirm the first any more. Reorgs,
//! crashes and failed sends therefore need no handling of their own.

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

use super::state::{Class, State};
use crate::nodes::{Delivery, Signed, StudentNodes};

/// The label of such a payment.
const WELCOME: &str = "welcome";

/// The gifts of a student for the task at `step` or, without one, in the class network.
fn records<'a>(
    state: &'a mut State,
    nodes: &StudentNodes,
    id: usize,
    step: Option<usize>,
) -> Result<&'a mut Vec<Signed>, LabError> {
    let Some(step) = step else {
        return Ok(&mut state.roster.seat_mut(id).gifts);
    };
    let member = state.network_of(nodes)?.members.get_mut(&id).ok_or(LabError::Stopping)?;
    Ok(member.gifts.entry(step).or_default())
}

pub(super) fn give_coins(
    class: &Class,
    nodes: &StudentNodes,
    ids: &[usize],
) -> Result<(), LabError> {
    let _giving = lock(&class.giving);
    let mut state = class.state();
    let network = state.network_of(nodes)?;
    let (Some(gift), step) = (network.gift(), network.lesson.as_ref().map(|lesson| lesson.step))
    else {
        return Ok(());
    };
    let members =
        network.members.iter().filter(|(id, member)| ids.contains(id) && member.payout.is_some());
    let mut students: Vec<_> = members.map(|(id, member)| (*id, member.node)).collect();
    // `counts` looks for a gift that the roster mentions, but does not hold.
    students.retain(|(id, _)| step.is_some() || !state.roster.seat(*id).has_unknown_gift());
    drop(state);

    let (mut unpaid, mut lost, mut sent) = (Vec::new(), Vec::new(), Vec::new());
    let tip = nodes.common_tip();
    for (id, node) in students {
        let earlier = records(&mut class.state(), nodes, id, step)?.clone();
        match nodes.deliver(node, gift, &earlier)? {
            Delivery::Sent(txid) => sent.push(txid),
            Delivery::Invalid if earlier.is_empty() => unpaid.push((id, node)),
            Delivery::Invalid => lost.push((id, node)),
            Delivery::Unchanged => {}
        }
    }
    // A gift can spend the change of one that was only now sent again, or that has not been looked at.
    let is_complete = sent.is_empty() && ids.len() == class.state().roster.present().count();
    if is_complete && tip.is_some() && tip == nodes.common_tip() {
        unpaid.append(&mut lost);
    }
    if unpaid.len() > 1 {
        nodes.reserve(gift, unpaid.len())?;
    }
    let paid = unpaid.into_iter().try_for_each(|(id, node)| {
        let record = |signed: &Signed| {
            let mut state = class.state();
            records(&mut state, nodes, id, step)?.push(signed.clone());
            state.roster.seat_mut(id).funded |= step.is_none();
            drop(state);
            class.save()
        };
        nodes.give(node, gift, WELCOME, &record).map(|txid| sent.extend(txid))
    });
    // A lesson may have small blocks, or no miner.
    if step.is_some() && !sent.is_empty() {
        nodes.confirm(gift, &sent)?;
    }
    paid
}
