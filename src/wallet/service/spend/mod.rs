//! Looks up the coins of wallet transactions, and signs and broadcasts those that `funding` builds.

mod funding;

use std::collections::HashMap;

pub use funding::{change_address, max_change_addresses, prepare};
use quarry_core::keys::sign_input_randomized;
use quarry_core::primitives::{Coin, OutPoint, PubkeyHash, Transaction, Txid};
use quarry_core::util::input::trim;
use quarry_core::util::log;
use quarry_mempool::{RejectError, TxSource};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::fate;
use super::idempotency::KeyedRequest;
use super::journal::record_outgoing;
use super::open::OpenWallet;
use super::rebroadcast::is_premature;
pub use super::spend_request::SpendRequest;
use crate::spend::coin_selection::{INPUT_BYTES, tx_bytes};
use crate::{
    ListedCoin, MAX_TX_BYTES, Outgoing, PaymentError, PreparedTransaction, SignedTransaction,
    TxStatus, WalletCoin, WalletError,
};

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

/// Converts a listed coin to a coin selection candidate.
pub const fn wallet_coin(coin: &ListedCoin) -> WalletCoin {
    WalletCoin { outpoint: coin.outpoint, coin: coin.coin, confirmations: coin.confirmations }
}

/// Returns the mature, trusted and unlocked coins among `utxos`, for one transaction that spends
/// them all.
///
/// # Errors
/// They are too many for a transaction with `outputs` outputs.
pub fn coins_to_sweep(
    open: &OpenWallet<'_>,
    utxos: impl Iterator<Item = ListedCoin>,
    outputs: usize,
) -> Result<Vec<WalletCoin>, PaymentError> {
    let max_inputs = (MAX_TX_BYTES / INPUT_BYTES) as usize;
    let mut spendable = utxos.filter(|coin| coin.is_trusted && is_spendable(open, coin)).fuse();
    let coins: Vec<WalletCoin> =
        spendable.by_ref().take(max_inputs).map(|coin| wallet_coin(&coin)).collect();
    // Any further coins are only counted, for the error.
    let inputs = coins.len() + spendable.count();
    tx_bytes(inputs as u64, outputs as u64)?;
    Ok(coins)
}

/// Whether a coin is mature and not locked.
pub(super) fn is_spendable(open: &OpenWallet<'_>, coin: &ListedCoin) -> bool {
    !coin.is_immature && !open.locked_coins.contains(&coin.outpoint)
}

/// Looks up preselected inputs. They may be locked, belong to others, or be spent by an unconfirmed
/// transaction that the new one is to replace.
///
/// # Errors
/// An outpoint does not exist, or is spent in a block.
pub fn preselected_coins(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    points: &[OutPoint],
) -> Result<Vec<WalletCoin>, Error> {
    let preselect = |(point, coin): (&OutPoint, Option<Coin>)| {
        // The wallet also knows the outputs of its transactions outside the chain and the mempool.
        let status = open.tx_store.status(&point.txid);
        let is_unconfirmed = status.is_some_and(|status| !status.is_confirmed());
        let coin = coin.or_else(|| open.tx_store.output(point).filter(|_| is_unconfirmed));
        Ok(preselected(*point, coin.ok_or(Error::NoSuchCoin(*point))?))
    };
    points.iter().zip(coins_at(context, points)?).map(preselect).collect()
}

/// A coin that is spent whatever its age. It counts as unconfirmed, so that the mempool is asked
/// for its ancestors.
pub(super) const fn preselected(outpoint: OutPoint, coin: Coin) -> WalletCoin {
    WalletCoin { outpoint, coin, confirmations: 0 }
}

/// Looks up outpoints in the UTXO set and the mempool, ignoring spends by mempool transactions.
pub fn coins_at(context: &WalletContext, points: &[OutPoint]) -> Result<Vec<Option<Coin>>, Error> {
    let mut coins = db_read(context.reader().coins(points))?;
    for (point, coin) in points.iter().zip(&mut coins) {
        if coin.is_none()
            && let Some(tx) = context.mempool.get_blocking(point.txid)?
        {
            *coin = unconfirmed_coin(&tx, point.vout);
        }
    }
    Ok(coins)
}

/// The coin that an output of a mempool transaction creates, if it is spendable.
fn unconfirmed_coin(tx: &Transaction, vout: u32) -> Option<Coin> {
    let output = tx.outputs.get(usize::try_from(vout).ok()?)?;
    Some(Coin {
        value: output.value.check().ok()?,
        pubkey_hash: output.script_pubkey.as_p2pkh()?,
        height: 0,
        is_coinbase: false,
    })
}

/// Like [`coins_at`], but returns a map of the coins that were found.
pub fn previous_coins(
    context: &WalletContext,
    points: &[OutPoint],
) -> Result<HashMap<OutPoint, Coin>, Error> {
    let coins = coins_at(context, points)?;
    Ok(points.iter().zip(coins).filter_map(|(point, coin)| Some((*point, coin?))).collect())
}

/// Signs a transaction without recording or broadcasting it.
pub fn sign(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    prepared: PreparedTransaction,
) -> Result<SignedTransaction, Error> {
    let key_for = |hash: &PubkeyHash| open.wallet.secret_key_for(hash);
    Ok(crate::sign_prepared(context.spec(), prepared, key_for)?)
}

/// Like [`sign`], but with a txid that no other copy of the wallet can produce. Otherwise two equal
/// payments from two copies would be one transaction, and neither sender would learn of that. Chains
/// for tests keep their repeatable txids, unless an idempotency key other than `id` has that txid.
fn sign_uniquely(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    prepared: PreparedTransaction,
    id: Option<&str>,
) -> Result<SignedTransaction, Error> {
    let first_owner = prepared.coins.first().map(|coin| coin.coin.pubkey_hash);
    let mut signed = sign(context, open, prepared)?;
    let earlier_key = open.wallet.payment_ids().latest_of(open.chain, [signed.txid]);
    let is_taken = earlier_key.is_some_and(|key| id.map(trim) != Some(trim(&key.id)));
    if (context.retargets() || is_taken)
        && let Some(owner) = first_owner
        && let Some(key) = open.wallet.secret_key_for(&owner)?
    {
        sign_input_randomized(&mut signed.tx, 0, &key);
        signed.txid = signed.tx.txid();
    }
    Ok(signed)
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
    let key = metadata.key.as_ref().map(|key| key.record(context, &signed));
    record_outgoing(context, open.wallet, open.tx_store, &[sent], key)?;

    if let Err(rejection) = context.mempool.submit_blocking(signed.tx.clone(), TxSource::Local)
        && !is_premature(&rejection)
    {
        if let Err(error) = open.wallet.forget_outgoing(chain, txid) {
            add_to_store(open, &signed, now);
            log::warn!(%txid, %error, "cannot remove a rejected transaction from the wallet; use abandontransaction to free its inputs");
        }
        return Err(match rejection {
            RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. }
                if metadata.replaces.is_none() =>
            {
                Error::Conflict(rejection)
            }
            _ => Error::Rejected(rejection),
        });
    }

    open.has_sent = true;
    if let Some(id) = id
        && let Err(error) = open.wallet.share_id(&context.data_dir, chain, id)
    {
        log::warn!(%txid, %error, "cannot give the payment's ID to another name of this wallet");
    }
    // The transaction is inactive until the next sync gets its mempool event. That path also detects
    // outputs to addresses revealed by another copy of the wallet.
    add_to_store(open, &signed, now);
    Ok(signed)
}

/// Records in the transaction store that the wallet sent a transaction at Unix time `time`.
fn add_to_store(open: &mut OpenWallet<'_>, signed: &SignedTransaction, time: u64) {
    let owns = |hash: &PubkeyHash| open.wallet.watches(open.coin_type, hash);
    let is_abandoned = false;
    open.tx_store.add_sent_tx(&signed.tx, signed.txid, time, is_abandoned, &owns);
}

/// Fails if the wallet is locked or has no private keys.
pub fn check_unlocked(open: &OpenWallet<'_>) -> Result<(), Error> {
    if !open.wallet.has_private_keys() {
        return Err(Error::PrivateKeysDisabled);
    }
    if open.wallet.is_locked() { Err(WalletError::Locked.into()) } else { Ok(()) }
}

/// Whether a wallet transaction is in the mempool.
pub(crate) fn is_in_mempool(open: &OpenWallet<'_>, txid: &Txid) -> bool {
    open.tx_store.status(txid) == Some(TxStatus::Mempool)
}
