//! Copies each student's counts from the best chain of the class network to the roster.

use std::collections::HashSet;

use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;

use super::accounts::Accounts;
use super::state::Class;

/// Brings the roster's counts up to date, if the class network is running. After a failure, they stay
/// as they were until the next call.
pub(crate) fn update_counts(class: &Class) {
    if let Err(error) = update(class) {
        log::debug!(%error, "cannot count the students' blocks and payments");
    }
}

fn update(class: &Class) -> Result<(), LabError> {
    let (mut counts, state) = (lock(&class.counts), class.state());
    let network = state.network()?;
    let nodes = network.nodes.clone();
    if network.lesson.is_some() || !network.is_ready {
        return Ok(());
    }
    drop(state);
    let (node, tip) = (nodes.best_chain()?, nodes.common_tip());
    let Some(Accounts(mut accounts)) = counts.follow(&node)? else {
        return Ok(());
    };
    let mut state = class.state();
    let students: Vec<_> =
        state.roster.present().filter_map(|(id, seat)| Some((id, seat.address?))).collect();
    let addresses: HashSet<_> = students.iter().map(|(_, address)| *address).collect();
    let mut found = Vec::new();
    for (id, address) in students {
        let (seat, account) =
            (state.roster.seat_mut(id), accounts.remove(&address).unwrap_or_default());
        let gift =
            account.possible_gifts.iter().find(|(txid, from)| match seat.has_unknown_gift() {
                true => !addresses.contains(from),
                false => seat.gifts.iter().any(|gift| gift.txid == *txid),
            });
        (seat.blocks, seat.payments_sent) = (account.blocks, account.sent);
        seat.payments_received = account.received - u64::from(gift.is_some());
        if seat.has_unknown_gift() {
            found.extend(gift.map(|(txid, _)| (id, *txid)));
            seat.funded = gift.is_some() || tip != counts.chain.last().map(|(hash, _)| *hash);
        }
    }
    drop(state);
    for (id, txid) in found {
        let gift = node.transaction(txid)?;
        class.state().roster.seat_mut(id).gifts.push(gift);
    }
    Ok(())
}
