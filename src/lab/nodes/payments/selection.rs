//! Selects the coins that a payment spends.
//!
//! A *side* is a set of nodes that can reach each other while the network is split. A double spend
//! across a split needs coins that both sides know, so the selection prefers such coins.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::Amount;
use quarry_rpc::requests;
use quarry_sim::error::LabError;
use quarry_sim::model::payments::{Funding, Utxo, with_fee};

use super::wallet_rpc;
use crate::nodes::client::NodeClient;
use crate::nodes::cluster::Cluster;
use crate::nodes::reconciler::Reconciler;

/// Maximum number of a sender's coins that are looked up on the other sides of a partition.
const MAX_LOOKUPS: usize = 200;
/// Maximum number of sides on which coins are looked up. Each student who has left the network is a
/// side.
const MAX_SIDES: usize = 8;
/// A side whose node takes longer than this to respond is left out, because it may be frozen.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The confirmations that the coins of a class's payment should have, from best to worst. A recent
/// block reward can become stale, and chains of unconfirmed payments have a limit.
const SAFE_CONFIRMATIONS: [u32; 3] = [3, 1, 0];
/// The minimum number of confirmations that also admits unconfirmed coins.
pub(super) const ANY_CONFIRMATIONS: u32 = 0;

/// The result of coin selection.
pub(super) enum Selection {
    /// The inputs and the fee of the payment.
    Sufficient(Funding),
    /// The coins do not cover the payment. `balance` is their total.
    Insufficient { balance: Amount },
}

/// Selects from the shortest prefix of `coins` that covers the payment, so the caller's order is
/// the order of preference.
fn select_first(mut coins: Vec<Utxo>, amount: Amount, fee: Option<Amount>) -> Selection {
    // Without a chosen fee, require one more satoshi: coins that match the amount exactly would
    // leave nothing for the automatic fee.
    let needed = amount.units().saturating_add(fee.map_or(1, Amount::units));
    let mut sum = 0;
    for (index, coin) in coins.iter().enumerate() {
        sum += coin.amount.units();
        if sum >= needed {
            coins.truncate(index + 1);
            break;
        }
    }
    match Funding::select(coins, amount, fee) {
        Ok(inputs_and_fee) => Selection::Sufficient(inputs_and_fee),
        Err(balance) => Selection::Insufficient { balance },
    }
}

/// Returns one node of each side of a partition that `node` cannot reach.
pub(super) fn other_sides(reconciler: &Reconciler, node: usize) -> Vec<Arc<NodeClient>> {
    reconciler
        .sides()
        .iter()
        .filter(|side| !side.contains(&node))
        .filter_map(|side| reconciler.cluster.client(&side[0].into()).ok())
        .collect()
}

/// Returns the coins that are unspent and mature at every one of `nodes`. Only the first
/// `MAX_LOOKUPS` coins are checked.
pub(super) fn spendable_at_all<'c>(
    cluster: &Cluster,
    coins: &'c [Utxo],
    nodes: &[Arc<NodeClient>],
) -> impl Iterator<Item = &'c Utxo> {
    let maturity = u64::from(cluster.config.chain.coinbase_maturity);
    let is_spendable_at = move |coin: &Utxo, node: &NodeClient| {
        // If the call fails, the coin counts as unknown to that node.
        let output = node.get(&requests::gettxout(coin.outpoint)).unwrap_or_default();
        output.is_some_and(|output| !output.coinbase || output.confirmations >= maturity)
    };
    coins
        .iter()
        .take(MAX_LOOKUPS)
        .filter(move |coin| nodes.iter().all(|node| is_spendable_at(coin, node)))
}

/// Selects among the sender's coins that have at least this many `confirmations`. Uses only coins
/// that the other sides can spend too, if those suffice.
pub(super) fn select(
    reconciler: &Reconciler,
    sender: &NodeClient,
    amount: Amount,
    fee: Option<Amount>,
    confirmations: u32,
) -> Result<Selection, LabError> {
    let coins = wallet_rpc::confirmed(sender, confirmations)?;
    let mut others = other_sides(reconciler, sender.number);
    others.truncate(MAX_SIDES);
    others.retain(|node| node.rpc.get_within(&requests::uptime(), LOOKUP_TIMEOUT).is_ok());
    if !others.is_empty() {
        let shared = spendable_at_all(&reconciler.cluster, &coins, &others);
        let selection = select_first(shared.cloned().collect(), amount, fee);
        if matches!(selection, Selection::Sufficient(_)) {
            return Ok(selection);
        }
    }
    Ok(select_first(coins, amount, fee))
}

/// Selects coins with as many confirmations as possible. Fails if the sender has too few coins.
pub(super) fn select_safest(
    reconciler: &Reconciler,
    sender: &NodeClient,
    amount: Amount,
    fee: Option<Amount>,
) -> Result<Funding, LabError> {
    let mut balance = Amount::ZERO;
    for confirmations in SAFE_CONFIRMATIONS {
        match select(reconciler, sender, amount, fee, confirmations)? {
            Selection::Sufficient(inputs_and_fee) => return Ok(inputs_and_fee),
            Selection::Insufficient { balance: total } => balance = total,
        }
    }
    let cost = with_fee(amount, fee);
    Err(LabError::invalid(format!(
        "the wallet has {balance} coins, and the payment needs {cost}; pay less, or mine a block"
    )))
}
