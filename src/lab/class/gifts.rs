//! Gives each student the coins of the class network, or of a task, exactly once.
//!
//! Such a payment from one of the teacher's nodes is a *gift*. Students are identified by their IDs
//! in the roster, the stored list of students. A *side* is a set of nodes that can reach each
//! other.
//!
//! A gift is recorded before it is sent, and is sent again for as long as the student's side of the
//! network lacks it. Another is signed only when no branch can confirm the first any more. Reorgs,
//! crashes and failed sends therefore need no handling of their own.

use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

use super::state::{Class, State};
use crate::nodes::{Delivery, SignedTransaction, StudentNodes};

/// The label of a gift's payment.
const WELCOME: &str = "welcome";

/// Returns the gifts that were signed for a student: for the task at `step` or, without a step, in the
/// class network.
fn signed_gifts<'a>(
    state: &'a mut State,
    nodes: &StudentNodes,
    id: usize,
    step: Option<usize>,
) -> Result<&'a mut Vec<SignedTransaction>, LabError> {
    let Some(step) = step else {
        return Ok(&mut state.roster.seat_mut(id).gifts);
    };
    let member = state.network_of(nodes)?.members.get_mut(&id).ok_or(LabError::Stopping)?;
    Ok(member.gifts.entry(step).or_default())
}

/// Gives these students their coins, unless they have them or their nodes are not prepared yet.
pub(super) fn give_coins(
    class: &Class,
    nodes: &StudentNodes,
    ids: &[usize],
) -> Result<(), LabError> {
    let _giving = lock(&class.giving);
    let mut state = class.state();
    let network = state.network_of(nodes)?;
    let Some(gift) = network.gift() else {
        return Ok(());
    };
    let step = network.lesson.as_ref().map(|lesson| lesson.step);
    let mut students: Vec<_> = network
        .members
        .iter()
        .filter(|(id, member)| ids.contains(id) && member.payout.is_some())
        .map(|(id, member)| (*id, member.node))
        .collect();
    // If the roster mentions a gift without holding it, the module `counts` first looks for it.
    students.retain(|(id, _)| step.is_some() || !state.roster.seat(*id).has_unknown_gift());
    drop(state);

    // Unpaid students need a new gift. A lost gift was signed, but its inputs are not in the chain.
    let mut unpaid = Vec::new();
    let mut lost = Vec::new();
    let mut sent = Vec::new();
    let tip = nodes.common_tip();
    for (id, node) in students {
        let earlier = signed_gifts(&mut class.state(), nodes, id, step)?.clone();
        match nodes.deliver(node, gift, &earlier)? {
            Delivery::Sent(txid) => sent.push(txid),
            Delivery::Invalid if earlier.is_empty() => unpaid.push((id, node)),
            Delivery::Invalid => lost.push((id, node)),
            Delivery::Unchanged => {}
        }
    }

    // A gift may only seem lost, because it spends the change of another gift that was only now
    // sent again, or that this call has not checked. So lost gifts are replaced only by a call that
    // has checked all students and has sent nothing.
    let is_complete = sent.is_empty() && ids.len() == class.state().roster.present().count();
    // Only if all nodes have stayed at one tip is there no branch that could confirm a lost gift.
    if is_complete && tip.is_some() && tip == nodes.common_tip() {
        unpaid.append(&mut lost);
    }

    if unpaid.len() > 1 {
        nodes.reserve(gift, unpaid.len())?;
    }
    let result = unpaid.into_iter().try_for_each(|(id, node)| {
        let record = |signed: &SignedTransaction| {
            let mut state = class.state();
            signed_gifts(&mut state, nodes, id, step)?.push(signed.clone());
            state.roster.seat_mut(id).funded |= step.is_none();
            drop(state);
            class.save()
        };
        let txid = nodes.give(node, gift, WELCOME, &record)?;
        sent.extend(txid);
        Ok(())
    });

    // A lesson may have small blocks, or no miner, so the payer confirms the gifts. That also applies
    // to those that were sent before a failure.
    if step.is_some() && !sent.is_empty() {
        nodes.confirm(gift, &sent)?;
    }
    result
}
