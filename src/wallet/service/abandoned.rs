//! Keeps a payment abandoned under all the names of a wallet, so that none of them rebroadcasts it.
//!
//! A wallet's *other names* are wallets in the same data directory that are copies of it, each with
//! its own files. The *journal* is the wallet's file of outgoing transactions and idempotency keys.
//! The wallet that abandons a payment writes to the journals of its other names, and they adopt
//! that entry at their next sync.

use quarry_core::primitives::{ChainId, Txid};

use super::context::WalletContext;
use crate::{Outgoing, TxStore, Wallet, WalletError};

/// Abandons under the wallet's other names those of `txids` that are outgoing and unconfirmed.
pub(super) fn share_abandoned(
    context: &WalletContext,
    wallet: &Wallet,
    tx_store: &TxStore,
    txids: &[Txid],
) -> Result<(), WalletError> {
    let mut outgoing = Vec::new();
    for txid in txids {
        if let Some(view) = tx_store.unconfirmed_view(txid)
            && view.is_outgoing()
            && let Some(tx) = tx_store.unconfirmed_tx(txid)
        {
            outgoing.push(Outgoing::new((*tx).clone(), view.seen));
        }
    }
    if outgoing.is_empty() {
        return Ok(());
    }
    wallet.share_abandoned(&context.data_dir, context.spec().chain_id(), &outgoing)
}

/// Abandons in the store what another name has abandoned in the journal. The store must have the
/// mempool's latest events, because a transaction in the mempool cannot be abandoned.
pub(super) fn adopt_abandoned(chain: ChainId, wallet: &mut Wallet, tx_store: &mut TxStore) {
    if !wallet.take_has_foreign_entries() {
        return;
    }
    let is_abandoned_in_journal = |txid: &Txid| {
        let sent = wallet.outgoing_payment(&chain, txid);
        sent.is_some_and(|sent| sent.abandoned)
    };
    let txids: Vec<Txid> = tx_store
        .absent_outgoing()
        .map(|tx| tx.txid)
        .filter(|txid| !tx_store.is_abandoned(txid) && is_abandoned_in_journal(txid))
        .collect();
    for txid in txids {
        tx_store.mark_abandoned(&txid);
    }
}
