//! Explains in a sentence why a node has rejected a payment.

use quarry_sim::error::LabError;
use quarry_sim::model::payments::Funding;

use crate::nodes::client::{NodeClient, rejection};

/// Replaces the error with which `relay` has rejected the transaction `hex`. The node's reject
/// reason stays at the end, for those who want to look it up.
pub(super) fn explain(
    error: LabError,
    relay: &NodeClient,
    hex: &str,
    funding: &Funding,
    is_double_spend: bool,
) -> LabError {
    let Some(rejection) = rejection(&error) else {
        return error;
    };
    // If the reason cannot be queried, the last arm below gives a general explanation.
    let reject_reason = relay.reject_reason(hex).unwrap_or_default();
    let explanation = match reject_reason.as_deref().unwrap_or_default() {
        "missing-inputs" | "txn-already-known" if has_parent_transactions(relay, funding) => {
            if is_double_spend {
                "a block of its chain has spent these coins already. Split the network before \
                 you pay, and spend again through a node on the other side"
            } else {
                "a block of its chain has spent these coins already"
            }
        }
        "missing-inputs" if is_double_spend => {
            "it does not know these coins, because it has not received the block or the payment \
             that created them. Heal the network, let the sender mine a block, and then split \
             and pay again"
        }
        "missing-inputs" => {
            "it does not know the sender's coins, because it has not received the block or the \
             payment that created them"
        }
        "insufficient fee"
        | "txn-mempool-conflict"
        | "replacement-adds-unconfirmed"
        | "too many potential replacements" => {
            "it already has a transaction that spends these coins, and the new one does not pay \
             enough more to replace it. Choose a node that has not seen that transaction, or pay a \
             higher fee"
        }
        "too-long-mempool-chain" => {
            "too many unconfirmed payments build on each other. Mine a block first"
        }
        "bad-txns-premature-spend-of-coinbase" => {
            "in its chain, the block reward that it spends is too recent to be spent. Mine more \
             blocks on its side first"
        }
        "dust" => "the amount or the change is too small to be relayed. Choose another amount",
        "tx-size" => "it needs too many coins for one transaction. Pay a smaller amount",
        "mempool full" | "mempool min fee not met" | "min relay fee not met" => {
            "its mempool takes only transactions with a higher fee"
        }
        _ => "it breaks a rule of that node's mempool, or the chain has just changed",
    };
    // Only the first words are the reason. Details such as txids would bury the sentence.
    let reason = rejection.message.split([',', ':', '(']).next();
    LabError::Rejected(format!(
        "node {} rejects the payment: {explanation} ({})",
        relay.number,
        reason.unwrap_or_default().trim()
    ))
}

/// Returns true if the node's chain or mempool has the transactions that created the coins.
fn has_parent_transactions(node: &NodeClient, funding: &Funding) -> bool {
    funding.inputs.iter().all(|coin| node.has_transaction(coin.outpoint.txid).unwrap_or(false))
}
