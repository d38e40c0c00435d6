//! Records outgoing transactions in the wallet's journal, and decides which ones it may prune.
//!
//! The *journal* is the wallet's file of outgoing transactions and idempotency keys. A transaction
//! is *settled* once it is abandoned, or once it or a conflicting transaction has `SETTLED_DEPTH`
//! confirmations.

use super::active_chain::SETTLED_DEPTH;
use super::context::WalletContext;
use crate::{Outgoing, PaymentId, TxStore, Wallet, WalletError};

/// Appends transactions to the wallet's journal, with the record of their idempotency key if they
/// have one. The journal occasionally prunes settled transactions.
///
/// # Errors
/// The journal cannot be written.
pub(super) fn record_outgoing(
    context: &WalletContext,
    wallet: &mut Wallet,
    tx_store: &TxStore,
    sent: &[Outgoing],
    key: Option<PaymentId>,
) -> Result<(), WalletError> {
    let chain = context.spec().chain_id();
    wallet.record_outgoing(chain, sent, key, |sent| is_settled(tx_store, sent))
}

/// Whether a transaction may be pruned from the journal. The wallet's history file still keeps it,
/// but not its comments, so a transaction with a comment is never pruned.
pub(super) fn is_settled(tx_store: &TxStore, sent: &Outgoing) -> bool {
    let status = tx_store.status(&sent.txid);
    // A conflicted transaction has negative confirmations: minus those of the conflicting block.
    let is_buried =
        status.is_some_and(|status| tx_store.confirmations(status).abs() >= SETTLED_DEPTH.into());
    let has_comments = !sent.comment.is_empty() || !sent.to.is_empty();
    (is_buried || sent.abandoned) && !has_comments
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;

    use super::*;

    // A service that identifies withdrawals by comment would pay twice if the comment were pruned.
    #[test]
    fn transaction_with_a_comment_is_never_pruned() {
        let genesis = ChainSpec::regtest().genesis_block();
        let tx_store = TxStore::new(genesis.hash(), 0, 1);
        let plain =
            Outgoing { abandoned: true, ..Outgoing::new(genesis.transactions[0].clone(), 1) };
        let recorded = Outgoing { comment: "withdrawal 7".to_owned(), ..plain.clone() };
        assert!(is_settled(&tx_store, &plain));
        assert!(!is_settled(&tx_store, &recorded));
    }
}
