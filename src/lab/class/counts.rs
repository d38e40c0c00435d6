//! Copies the numbers of each student's blocks and payments from the best chain to the roster, the
//! stored list of students. Only the class's own network counts, not that of a lesson.
//!
//! A *gift* is the payment that gave a student the first coins. It does not count as a received
//! payment. Older rosters record only that a gift was made, so this module also finds its
//! transaction.

use std::collections::HashSet;

use quarry_core::primitives::{PubkeyHash, Txid};
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

use super::accounts::Account;
use super::roster::Seat;
use super::state::Class;

/// Brings the roster's counts up to date, if the class network is running. After a failure, they stay
/// as they were until the next call.
pub(crate) fn update_counts(class: &Class) {
    if let Err(error) = update(class) {
        log::debug!(%error, "cannot count the students' blocks and payments");
    }
}

fn update(class: &Class) -> Result<(), LabError> {
    let mut counts = lock(&class.counts);
    let state = class.state();
    let network = state.network()?;
    let nodes = network.nodes.clone();
    if network.lesson.is_some() || !network.is_ready {
        return Ok(());
    }
    drop(state);

    let node = nodes.best_chain()?;
    let common_tip = nodes.common_tip();
    let Some(mut accounts) = counts.follow(&node)? else {
        return Ok(());
    };
    let do_all_nodes_agree = common_tip == counts.tip();

    let mut state = class.state();
    let students: Vec<_> =
        state.roster.present().filter_map(|(id, seat)| Some((id, seat.address?))).collect();
    let student_addresses: HashSet<_> = students.iter().map(|(_, address)| *address).collect();
    let mut recovered_gifts = Vec::new();
    for (id, address) in students {
        let seat = state.roster.seat_mut(id);
        let account = accounts.take(address);
        let gift = find_gift(seat, &account, &student_addresses);
        seat.blocks = account.blocks;
        seat.payments_sent = account.sent;
        seat.payments_received = account.received - u64::from(gift.is_some());
        if seat.has_unknown_gift() {
            match gift {
                Some(txid) => recovered_gifts.push((id, txid)),
                // No other branch can have the gift, so the student must get a new one.
                None if do_all_nodes_agree => seat.funded = false,
                None => {}
            }
        }
    }
    drop(state);

    for (id, txid) in recovered_gifts {
        let gift = node.transaction(txid)?;
        class.state().roster.seat_mut(id).gifts.push(gift);
    }
    Ok(())
}

/// Returns the payment that gave a student the first coins. If the roster lacks that transaction, any
/// payment of the right amount counts, unless it comes from a student.
fn find_gift(
    seat: &Seat,
    account: &Account,
    student_addresses: &HashSet<PubkeyHash>,
) -> Option<Txid> {
    let (txid, _) = account.possible_gifts.iter().find(|(txid, sender)| {
        if seat.has_unknown_gift() {
            !student_addresses.contains(sender)
        } else {
            seat.gifts.iter().any(|gift| gift.txid == *txid)
        }
    })?;
    Some(*txid)
}
