//! Records outgoing transactions in the wallet's journal, and rebroadcasts or abandons them.

use crate::consensus::is_final;
use crate::primitives::{Transaction, Txid};
use crate::wallet::{Outgoing, TxStatus, TxStore, Wallet, WalletError};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::history;
use super::loaded::OpenWallet;

/// Depth, of confirmation or conflict, at which a transaction may be pruned from the journal. It
/// stays in the history.
const SETTLED_DEPTH: i64 = 100;

/// Appends transactions to the wallet's journal, which occasionally prunes settled ones.
///
/// # Errors
/// The journal cannot be written.
pub(crate) fn record_outgoing(
    context: &WalletContext,
    wallet: &mut Wallet,
    tx_store: &TxStore,
    sent: &[Outgoing],
) -> Result<(), WalletError> {
    let chain = context.spec().chain_id();
    wallet.record_outgoing(chain, sent, |sent| is_settled(tx_store, sent))
}

/// Whether a transaction may be pruned. Only the journal has comments, so those stay for good.
fn is_settled(tx_store: &TxStore, sent: &Outgoing) -> bool {
    let place = tx_store.status(&sent.txid);
    let is_buried = place.is_some_and(|place| tx_store.confirmations(place).abs() >= SETTLED_DEPTH);
    let has_comments = !sent.comment.is_empty() || !sent.to.is_empty();
    (is_buried || sent.abandoned) && !has_comments
}

/// The point in the chain against which lock times are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NextBlock {
    height: u32,
    median_time_past: u32,
}

impl NextBlock {
    pub(super) fn of(context: &WalletContext) -> Self {
        let tip = context.reader().parent_context();
        Self {
            height: tip.height.saturating_add(1),
            median_time_past: tip.median_time_past,
        }
    }

    pub(super) fn allows(self, tx: &Transaction) -> bool {
        is_final(tx, self.height, self.median_time_past)
    }
}

/// Submits the inactive outgoing transactions that `filter` accepts, except replaced ones. Returns
/// whether the mempool accepted any.
pub(super) fn rebroadcast(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &TxStore,
    filter: impl Fn(&Transaction) -> bool,
) -> bool {
    let chain = context.spec().chain_id();
    let mut was_accepted = false;
    for (txid, tx) in tx_store.rebroadcast_candidates_where(filter) {
        let sent = wallet.outgoing_payment(&chain, &txid);
        if sent.is_some_and(|sent| sent.replaced_by.is_some()) {
            continue;
        }
        match context.mempool.resubmit_blocking(tx.clone()) {
            Ok(accepted) => was_accepted |= accepted.newly,
            Err(error) => {
                tracing::debug!(%txid, %error, "mempool rejected a rebroadcast wallet transaction");
            }
        }
    }
    was_accepted
}

/// Fetches a full wallet transaction from the transaction store or the chain.
pub(crate) fn wallet_transaction(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    txid: &Txid,
) -> Result<Option<Transaction>, Error> {
    if let Some(tx) = open.tx_store.unconfirmed_tx(txid) {
        return Ok(Some(tx.clone()));
    }
    if let Some(location) = db_read(context.reader().transaction(txid))? {
        return Ok(Some(location.tx));
    }
    // The transaction is not the wallet's, or its block has just been disconnected.
    Ok(context.mempool.get_blocking(*txid).map(|tx| (*tx).clone()))
}

/// Abandons a transaction that is neither confirmed nor in the mempool, freeing its inputs.
pub(crate) fn abandon(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
) -> Result<(), Error> {
    let status = open.tx_store.status(txid);
    if status.ok_or(Error::UnknownTransaction)? == TxStatus::Abandoned {
        return Ok(());
    }
    let abandoned = open.tx_store.abandon_set(txid);
    if abandoned.is_empty() {
        return Err(Error::NotAbandonable);
    }
    // Persist first, so that the inputs are not freed unless a restart would free them too.
    open.wallet
        .abandon(&context.spec().chain_id(), &abandoned)?;
    open.tx_store.abandon(txid);
    history::save(context, open.wallet, open.tx_store)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::ChainSpec;

    // A service that identifies withdrawals by comment would pay twice if the comment were pruned.
    #[test]
    fn transaction_with_a_comment_is_never_pruned() {
        let genesis = ChainSpec::regtest().genesis_block();
        let tx_store = TxStore::new(genesis.hash(), 0, 1);
        let plain = Outgoing {
            abandoned: true,
            ..Outgoing::new(genesis.transactions[0].clone(), 1)
        };
        let recorded = Outgoing {
            comment: "withdrawal 7".to_owned(),
            ..plain.clone()
        };
        assert!(is_settled(&tx_store, &plain));
        assert!(!is_settled(&tx_store, &recorded));
    }
}
