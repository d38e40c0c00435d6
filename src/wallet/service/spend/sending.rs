//! Sends a transaction: records it in the journal, submits it to the mempool, and removes the
//! record again if the mempool rejects it.
//!
//! The *journal* is the wallet's file of outgoing transactions and idempotency keys. A wallet's
//! *other names* are wallets in the same data directory that are copies of it, each with its own
//! files.

use quarry_core::primitives::{ChainId, PubkeyHash, Txid};
use quarry_core::util::log;
use quarry_mempool::{RejectError, TxSource};

use super::signing::sign_uniquely;
use crate::service::idempotency::KeyedRequest;
use crate::service::journal::record_outgoing;
use crate::service::rebroadcast::is_premature;
use crate::service::{Error, OpenWallet, WalletContext, fate};
use crate::{Outgoing, PreparedTransaction, SignedTransaction, TxStatus};

/// Metadata recorded with an outgoing transaction.
#[derive(Debug, Default)]
pub struct TxMetadata {
    /// The user's comment.
    pub(crate) comment: String,
    /// The user's name for the recipient (`comment_to`).
    pub(crate) to: String,
    /// The transaction that this one replaces.
    pub(crate) replaces: Option<Txid>,
    /// The idempotency key, which must be unused.
    pub(crate) key: Option<KeyedRequest>,
}

/// Signs a transaction, records it and submits it to the mempool. Recording comes first, so that
/// after a crash the wallet knows every transaction that peers may have. A transaction whose lock
/// time has not passed stays in the wallet, which broadcasts it later.
pub fn send(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    prepared: PreparedTransaction,
    metadata: TxMetadata,
) -> Result<SignedTransaction, Error> {
    open.index.check()?;
    let id = metadata.key.as_ref().map(KeyedRequest::id);
    let signed = sign_uniquely(context, open, prepared, id)?;
    fate::abandon_repeated(context, open, &signed.tx)?;

    let txid = signed.txid;
    let now = context.now();
    let chain = context.spec().chain_id();
    let sent = Outgoing {
        comment: metadata.comment,
        to: metadata.to,
        replaces: metadata.replaces,
        ..Outgoing::new(signed.tx.clone(), now)
    };
    let key_record = metadata.key.as_ref().map(|key| key.record(context, &signed));
    record_outgoing(context, open.wallet, open.tx_store, &[sent], key_record)?;

    match context.mempool.submit_blocking(signed.tx.clone(), TxSource::Local) {
        Ok(_) => {}
        // The wallet submits it again once its lock time has passed.
        Err(rejection) if is_premature(&rejection) => {}
        Err(rejection) => {
            roll_back(open, chain, &signed, now);
            return Err(rejection_error(rejection, metadata.replaces));
        }
    }

    open.has_sent = true;
    if let Some(id) = id
        && let Err(error) = open.wallet.share_id(&context.data_dir, chain, id)
    {
        log::warn!(%txid, %error, "cannot give the payment's ID to another name of this wallet");
    }
    // The store reserves the inputs now, but learns that the transaction is in the mempool only
    // from the event that the next sync reads. That sync also detects outputs to addresses that
    // another copy of the wallet has revealed.
    add_to_store(open, &signed, now);
    Ok(signed)
}

/// Removes a rejected transaction from the journal. If that fails, the transaction is added to the
/// store instead, so that the store agrees with the journal and the user can abandon it.
fn roll_back(open: &mut OpenWallet<'_>, chain: ChainId, signed: &SignedTransaction, time: u64) {
    let txid = signed.txid;
    if let Err(error) = open.wallet.forget_outgoing(chain, txid) {
        add_to_store(open, signed, time);
        log::warn!(
            %txid,
            %error,
            "cannot remove a rejected transaction from the wallet; use abandontransaction to free \
             its inputs"
        );
    }
}

/// Converts the mempool's rejection to an error. `replaces` is the transaction that the rejected
/// one was meant to replace. Without one, a failed replacement means that another transaction has
/// just spent the same coins.
fn rejection_error(rejection: RejectError, replaces: Option<Txid>) -> Error {
    match rejection {
        RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. }
            if replaces.is_none() =>
        {
            Error::Conflict(rejection)
        }
        _ => Error::Rejected(rejection),
    }
}

/// Records in the transaction store that the wallet sent a transaction at Unix time `time`.
fn add_to_store(open: &mut OpenWallet<'_>, signed: &SignedTransaction, time: u64) {
    let owns = |hash: &PubkeyHash| open.wallet.watches(open.coin_type, hash);
    let is_abandoned = false;
    open.tx_store.add_sent_tx(&signed.tx, signed.txid, time, is_abandoned, &owns);
}

/// Whether a wallet transaction is in the mempool.
pub(crate) fn is_in_mempool(open: &OpenWallet<'_>, txid: &Txid) -> bool {
    open.tx_store.status(txid) == Some(TxStatus::Mempool)
}
