//! Records outgoing transactions in the wallet's journal and rebroadcasts them until they settle.
//! Transactions with user comments are never pruned.

use std::collections::HashSet;

use crate::mempool::TxSource;
use crate::primitives::{Transaction, Txid};
use crate::wallet::{Outgoing, TxStatus, TxStore, Wallet, WalletError};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::loaded::OpenWallet;

/// Depth, of confirmation or conflict, at which a transaction may be pruned from the journal. A
/// deeper reorg would need manual attention anyway.
const SETTLED_DEPTH: i64 = 100;
/// Age in seconds at which an abandoned transaction may be pruned: twice the mempool expiry.
const ABANDONED_RETENTION_SECS: u64 = 2 * 336 * 3600;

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
    let now = context.now();
    let chain = context.spec().chain_id();
    wallet.record_outgoing(chain, sent, can_prune(tx_store, now))
}

/// Returns the pruning predicate, which must be called newest first. A conflicted transaction is
/// kept as long as its descendants are: after a restart nothing else shows that they cannot
/// confirm.
fn can_prune(tx_store: &TxStore, now: u64) -> impl FnMut(&Outgoing) -> bool {
    let mut needed: HashSet<Txid> = HashSet::new();
    move |sent: &Outgoing| {
        if !matches!(
            tx_store.status(&sent.txid),
            Some(TxStatus::Conflicted { .. })
        ) {
            return is_settled(tx_store, sent, now);
        }
        let leaves = is_settled(tx_store, sent, now) && !needed.contains(&sent.txid);
        if !leaves {
            let inputs = sent.tx.inputs.iter();
            needed.extend(inputs.map(|input| input.previous_output.txid));
        }
        leaves
    }
}

fn is_settled(tx_store: &TxStore, sent: &Outgoing, now: u64) -> bool {
    let place = tx_store.status(&sent.txid);
    let is_buried = place.is_some_and(|place| tx_store.confirmations(place).abs() >= SETTLED_DEPTH);
    let is_over = sent.abandoned && now.saturating_sub(sent.time) > ABANDONED_RETENTION_SECS;
    let has_comments = !sent.comment.is_empty() || !sent.to.is_empty();
    (is_buried || is_over) && !has_comments
}

/// Resubmits outgoing transactions that are neither confirmed, in the mempool, nor replaced.
pub(crate) fn rebroadcast(context: &WalletContext, wallet: &Wallet, tx_store: &TxStore) {
    let chain = context.spec().chain_id();
    for txid in tx_store.rebroadcast_candidates() {
        let sent = wallet.outgoing_payment(&chain, &txid);
        let Some(sent) = sent.filter(|sent| sent.replaced_by.is_none()) else {
            continue;
        };
        let response = context
            .mempool
            .submit_blocking(sent.tx.clone(), TxSource::Local);
        if let Err(error) = response {
            tracing::debug!(%txid, %error, "mempool rejected a rebroadcast wallet transaction");
        }
    }
}

/// Fetches a full wallet transaction from the chain, the mempool or the wallet's journal.
pub(crate) fn wallet_transaction(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    txid: &Txid,
) -> Result<Option<Transaction>, Error> {
    if let Some(location) = db_read(context.reader().transaction(txid))? {
        return Ok(Some(location.tx));
    }
    if let Some(unconfirmed) = context.mempool.get_blocking(*txid) {
        return Ok(Some((*unconfirmed).clone()));
    }
    let chain = context.spec().chain_id();
    let sent = open.wallet.outgoing_payment(&chain, txid);
    Ok(sent.map(|sent| sent.tx.clone()))
}

/// Abandons a transaction that is neither confirmed nor in the mempool, freeing its inputs.
pub(crate) fn abandon(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
) -> Result<(), Error> {
    if open.tx_store.status(txid).is_none() {
        return Err(Error::UnknownTransaction);
    }
    let abandoned = open.tx_store.abandon_set(txid);
    if abandoned.is_empty() {
        return Err(Error::NotAbandonable);
    }
    // Persist first, so that the inputs are not freed unless a restart would free them too.
    open.wallet
        .abandon(&context.spec().chain_id(), &abandoned)?;
    open.tx_store.abandon(txid);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chain::testing::{coinbase_coin, pay};
    use crate::consensus::ChainSpec;
    use crate::primitives::{Block, OutPoint};

    /// If the conflicted parent were pruned while its child stayed for its comment, the child would
    /// look pending after a restart and reserve its inputs again.
    #[test]
    fn conflicted_transaction_is_kept_while_its_descendant_is() {
        let genesis = ChainSpec::regtest().genesis_block();
        let first = |txid| OutPoint { txid, vout: 0 };
        let funding = pay(1, &[coinbase_coin(&genesis)], &[(1, 3)]);
        let [parent, conflict] = [1, 2].map(|to| pay(1, &[first(funding.txid())], &[(to, 3)]));
        let child = pay(1, &[first(parent.txid())], &[(2, 3)]);
        let block = Block {
            header: genesis.header,
            transactions: vec![funding, conflict],
        };
        let mut tx_store = TxStore::new(genesis.hash(), 0, 1);
        tx_store.connect(block.hash(), 1, &block, &|_| true);
        tx_store.set_tip(block.hash(), 100);
        let [parent, mut child] = [parent, child].map(|tx| Outgoing::new(tx, 1));
        for sent in [&parent, &child] {
            tx_store.add_sent_tx(&sent.tx, sent.txid, 1, false, &|_| true);
        }
        assert_eq!([&child, &parent].map(can_prune(&tx_store, 1)), [true, true]);
        child.comment = "withdrawal 7".to_owned();
        assert_eq!(
            [&child, &parent].map(can_prune(&tx_store, 1)),
            [false, false]
        );
    }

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
        assert!(!is_settled(&tx_store, &plain, ABANDONED_RETENTION_SECS));
        assert!(is_settled(&tx_store, &plain, ABANDONED_RETENTION_SECS + 2));
        assert!(!is_settled(
            &tx_store,
            &recorded,
            ABANDONED_RETENTION_SECS + 2
        ));
    }
}
