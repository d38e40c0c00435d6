//! Builds, signs and broadcasts wallet transactions.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;

use crate::mempool::TxSource;
use crate::primitives::{Amount, Coin, OutPoint, PubkeyHash, Script, Txid};
use crate::wallet::{
    self, FeeRate, GAP_LIMIT, ListedCoin, MAX_TX_BYTES, Outgoing, Payment, PaymentError,
    PreparedTransaction, SignedTransaction, TxStatus, WalletCoin, WalletError,
};

use super::context::WalletContext;
use super::error::{Error, db_read};
use super::loaded::OpenWallet;
use super::rebroadcast::record_outgoing;

/// The recipients and options of a transaction to build.
pub(crate) struct SpendRequest {
    pub(crate) recipients: Vec<(PubkeyHash, Amount)>,
    /// Indexes of the recipients whose amounts the fee is subtracted from.
    pub(crate) fee_payers: Vec<usize>,
    pub(crate) fee_rate: FeeRate,
    /// If set, only this address's coins are spent, and it receives the change.
    pub(crate) from: Option<PubkeyHash>,
    /// Preselected inputs, which are always spent.
    pub(crate) fixed: Vec<WalletCoin>,
    /// Whether coin selection may add inputs to the preselected ones.
    pub(crate) add_inputs: bool,
    /// The change destination; `None` reveals a new change address.
    pub(crate) change: Option<PubkeyHash>,
    /// Index of the change output.
    pub(crate) change_position: Option<usize>,
    /// Confirmation counts eligible for coin selection.
    pub(crate) confirmations: RangeInclusive<u32>,
    /// Whether unconfirmed outputs of other wallets' transactions may be spent.
    pub(crate) include_unsafe: bool,
    /// The transaction's `nLockTime`.
    pub(crate) lock_time: u32,
    /// Minimum absolute fee, regardless of the fee rate.
    pub(crate) least_fee: Amount,
    /// Whether the transaction signals BIP125 replaceability.
    pub(crate) replaceable: bool,
    /// Maximum transaction size.
    pub(crate) max_bytes: u64,
}

impl SpendRequest {
    /// A request with default options that may spend any of the wallet's coins.
    pub(crate) const fn new(recipients: Vec<(PubkeyHash, Amount)>, fee_rate: FeeRate) -> Self {
        Self {
            recipients,
            fee_payers: Vec::new(),
            fee_rate,
            from: None,
            fixed: Vec::new(),
            add_inputs: true,
            change: None,
            change_position: None,
            confirmations: 0..=u32::MAX,
            include_unsafe: false,
            lock_time: 0,
            least_fee: Amount::ZERO,
            replaceable: false,
            max_bytes: MAX_TX_BYTES,
        }
    }
}

/// Metadata recorded with an outgoing transaction.
#[derive(Debug, Default)]
pub(crate) struct TxMetadata {
    /// The user's comment.
    pub(crate) comment: String,
    /// The user's name for the recipient (`comment_to`).
    pub(crate) to: String,
    /// The transaction that this one replaces.
    pub(crate) replaces: Option<Txid>,
}

/// Maximum number of unconfirmed parent transactions that coin selection excludes, one per retry,
/// to stay within the mempool's chain limits.
const MAX_EXCLUDED_PARENTS: u32 = 100;
/// Maximum number of change addresses that spending reveals. This many fill half of the maximum
/// wallet file size; a full file could not be written, and the wallet could never spend again.
/// Lower in tests so that they reach it.
pub(crate) const MAX_CHANGE_ADDRESSES: u32 = if cfg!(test) { 200 } else { 200_000 };

/// Converts a listed coin to a coin selection candidate.
pub(crate) const fn wallet_coin(coin: &ListedCoin) -> WalletCoin {
    WalletCoin {
        outpoint: coin.outpoint,
        coin: coin.coin,
        confirmations: coin.confirmations,
    }
}

/// Filters coins to those eligible for automatic selection: mature, not locked, and trusted unless
/// `include_unsafe` is set.
pub(crate) fn spendable(
    open: &OpenWallet<'_>,
    found: impl Iterator<Item = ListedCoin>,
    include_unsafe: bool,
) -> Vec<WalletCoin> {
    let coins = found.filter(|coin| {
        !coin.is_immature
            && (coin.is_trusted || include_unsafe)
            && !open.locked_coins.contains(&coin.outpoint)
    });
    coins.map(|coin| wallet_coin(&coin)).collect()
}

/// Looks up preselected inputs in the wallet, including locked coins.
///
/// # Errors
/// An outpoint is not the wallet's, is immature, or is already spent.
pub(crate) fn preselected_coins(
    open: &OpenWallet<'_>,
    points: &[OutPoint],
) -> Result<Vec<WalletCoin>, Error> {
    let find = |point: &OutPoint| {
        let coin = open.tx_store.coin(point).filter(|coin| !coin.is_immature);
        coin.map(|coin| wallet_coin(&coin))
            .ok_or(Error::NotSpendable(*point))
    };
    points.iter().map(find).collect()
}

/// Looks up outpoints in the UTXO set and the mempool, ignoring spends by mempool transactions.
pub(crate) fn coins_at(
    context: &WalletContext,
    points: &[OutPoint],
) -> Result<Vec<Option<Coin>>, Error> {
    let chain = db_read(context.reader().coins(points))?;
    let unconfirmed = |point: &OutPoint| {
        let tx = context.mempool.get_blocking(point.txid)?;
        let output = tx.outputs.get(usize::try_from(point.vout).ok()?)?;
        Some(Coin {
            value: output.value.check().ok()?,
            pubkey_hash: output.script_pubkey.as_p2pkh()?,
            height: 0,
            is_coinbase: false,
        })
    };
    let both = chain.into_iter().zip(points);
    Ok(both
        .map(|(coin, point)| coin.or_else(|| unconfirmed(point)))
        .collect())
}

/// Like [`coins_at`], but returns a map of the coins that were found.
pub(crate) fn previous_coins(
    context: &WalletContext,
    points: &[OutPoint],
) -> Result<HashMap<OutPoint, Coin>, Error> {
    let found = coins_at(context, points)?;
    let pairs = points.iter().zip(found);
    Ok(pairs
        .filter_map(|(point, coin)| Some((*point, coin?)))
        .collect())
}

/// Selects coins and builds the unsigned transaction, trying confirmed coins first. A change
/// address is revealed only if there is change.
pub(crate) fn prepare(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    request: SpendRequest,
) -> Result<PreparedTransaction, Error> {
    let fixed: BTreeSet<OutPoint> = request.fixed.iter().map(|coin| coin.outpoint).collect();
    let address = request.from.map(|hash| HashSet::from([hash]));
    let found = match &address {
        Some(address) => open.tx_store.unspent_with(0..=u32::MAX, Some(address)),
        None => Box::new(open.tx_store.unspent_nonzero()),
    };
    let found = found.filter(|coin| {
        request.confirmations.contains(&coin.confirmations) && !fixed.contains(&coin.outpoint)
    });
    let from = spendable(
        open,
        found.take_while(|_| request.add_inputs),
        request.include_unsafe,
    );
    let confirmed = from.iter().filter(|coin| coin.confirmations > 0);
    let confirmed: Vec<WalletCoin> = confirmed.copied().collect();
    let change = request.change.or(request.from);
    let payment = Payment {
        fee_payers: request.fee_payers,
        change_position: request.change_position,
        fixed: request.fixed,
        lock_time: request.lock_time,
        least_fee: request.least_fee,
        replaceable: request.replaceable,
        max_bytes: request.max_bytes,
        ..Payment::new(
            request.recipients,
            request.fee_rate,
            change.unwrap_or(PubkeyHash::ZERO),
            confirmed,
        )
    };
    let mut prepared = match wallet::prepare(&payment) {
        // Confirmed coins may be too small to fit the size limit where one unconfirmed coin would
        // do.
        Err(PaymentError::NotEnoughFunds { .. } | PaymentError::TooLarge { .. }) => {
            prepare_with_unconfirmed(context, Payment { from, ..payment })
                .map_err(|error| with_stuck_transaction(context, open, error))?
        }
        other => other?,
    };
    if let (Some(at), None) = (prepared.change_position, change) {
        let hash = change_address(context, open)?;
        if let Some(output) = prepared.tx.outputs.get_mut(at) {
            output.script_pubkey = Script::p2pkh(&hash);
        }
    }
    Ok(prepared)
}

/// Returns a change address, normally a new one.
///
/// Rejected and unsent transactions leave unused change addresses behind. Once [`GAP_LIMIT`]
/// consecutive ones are unused, the oldest of them is reused, because a wallet restored from the
/// recovery phrase would not scan further. From [`MAX_CHANGE_ADDRESSES`] on, the newest address is
/// reused.
pub(crate) fn change_address(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
) -> Result<PubkeyHash, Error> {
    let coin_type = context.spec().coin_type;
    let (mut unpaid, mut first) = (0, None);
    for hash in open.wallet.newest_change(coin_type) {
        if context.is_used(&hash)? {
            break;
        }
        (unpaid, first) = (unpaid + 1, Some(hash));
    }
    let is_full = open.wallet.address_ranges(coin_type).change >= MAX_CHANGE_ADDRESSES;
    let last = open
        .wallet
        .newest_change(coin_type)
        .next()
        .filter(|_| is_full);
    match first.filter(|_| unpaid >= GAP_LIMIT).or(last) {
        Some(again) => Ok(again),
        None => Ok(open.wallet.new_change_address(coin_type)?),
    }
}

/// Coin selection including unconfirmed coins. Excludes those whose spending would exceed the
/// mempool's ancestor or descendant limits.
fn prepare_with_unconfirmed(
    context: &WalletContext,
    mut payment: Payment,
) -> Result<PreparedTransaction, Error> {
    let mempool = &context.mempool;
    for excluded in 0..MAX_EXCLUDED_PARENTS {
        let prepared = match wallet::prepare(&payment) {
            Err(PaymentError::NotEnoughFunds { .. }) if excluded > 0 => {
                return Err(Error::MempoolChainLimit);
            }
            other => other?,
        };
        let size = prepared.signed_bytes()?;
        let chosen = prepared.coins.iter().map(|coin| coin.outpoint.txid);
        if mempool.fits_chain_limits_blocking(chosen.collect(), size) {
            return Ok(prepared);
        }
        let is_free = |coin: &&WalletCoin| {
            coin.confirmations == 0 && !payment.fixed.iter().any(|f| f.outpoint == coin.outpoint)
        };
        let unconfirmed = prepared.coins.iter().filter(is_free);
        let deepest = unconfirmed.max_by_key(|coin| {
            let txid = coin.outpoint.txid;
            let alone = mempool.fits_chain_limits_blocking(BTreeSet::from([txid]), size);
            let entry = mempool.entry_blocking(txid);
            (!alone, entry.map_or(0, |entry| entry.ancestors.count))
        });
        let Some(deepest) = deepest.map(|coin| coin.outpoint.txid) else {
            // Only preselected inputs exceed the limits, so let the mempool report the error.
            return Ok(prepared);
        };
        payment.from.retain(|coin| coin.outpoint.txid != deepest);
    }
    Ok(wallet::prepare(&payment)?)
}

/// Adds a hint to an insufficient-funds error if a stuck transaction reserves some of the wallet's
/// coins. A transaction is stuck if a reorg removed another of its inputs, possibly for good.
fn with_stuck_transaction(context: &WalletContext, open: &OpenWallet<'_>, error: Error) -> Error {
    let chain = context.spec().chain_id();
    let is_stuck = |txid: &Txid| {
        let sent = open.wallet.outgoing_payment(&chain, txid);
        let inputs = sent.into_iter().flat_map(|sent| &sent.tx.inputs);
        let points: Vec<OutPoint> = inputs.map(|input| input.previous_output).collect();
        let coins = coins_at(context, &points).unwrap_or_default();
        // An input created by a transaction that the wallet knows is not lost: that parent may be
        // rebroadcast.
        let is_lost = coins
            .iter()
            .zip(&points)
            .any(|(coin, point)| coin.is_none() && open.tx_store.status(&point.txid).is_none());
        is_lost && coins.iter().any(Option::is_some)
    };
    if error.is_insufficient_funds()
        && let Some(txid) = open
            .tx_store
            .rebroadcast_candidates()
            .into_iter()
            .find(is_stuck)
    {
        return Error::StuckTransaction {
            source: Box::new(error),
            txid,
        };
    }
    error
}

/// Signs a transaction without recording or broadcasting it.
pub(crate) fn sign(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    prepared: PreparedTransaction,
) -> Result<SignedTransaction, Error> {
    let key_for = |hash: &PubkeyHash| open.wallet.secret_key_for(hash);
    Ok(wallet::sign_prepared(context.spec(), prepared, key_for)?)
}

/// Signs a transaction, records it and submits it to the mempool. Recording comes first, so that
/// after a crash the wallet knows every transaction that peers may have.
pub(crate) fn send(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    prepared: PreparedTransaction,
    metadata: TxMetadata,
) -> Result<SignedTransaction, Error> {
    let signed = sign(context, open, prepared)?;
    let (txid, now) = (signed.txid, context.now());
    let chain = context.spec().chain_id();
    let sent = Outgoing {
        comment: metadata.comment,
        to: metadata.to,
        replaces: metadata.replaces,
        ..Outgoing::new(signed.tx.clone(), now)
    };
    record_outgoing(context, open.wallet, open.tx_store, &[sent])?;
    let response = context
        .mempool
        .submit_blocking(signed.tx.clone(), TxSource::Local);
    let coin_type = context.spec().coin_type;
    if let Err(error) = response {
        if let Err(error) = open.wallet.forget_outgoing(chain, txid) {
            let owns = |hash: &PubkeyHash| open.wallet.watches(coin_type, hash);
            open.tx_store
                .add_sent_tx(&signed.tx, txid, now, false, &owns);
            tracing::warn!(%txid, %error, "cannot remove a rejected transaction from the wallet; use abandontransaction to free its inputs");
        }
        return Err(Error::Rejected(error));
    }
    let wallet = &*open.wallet;
    let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
    // The mempool event marks it as in the mempool. That path also detects outputs to addresses
    // revealed by another copy of the wallet.
    open.tx_store
        .add_sent_tx(&signed.tx, txid, now, false, &owns);
    Ok(signed)
}

/// Fails if the wallet is locked or has no private keys.
pub(crate) fn check_unlocked(open: &OpenWallet<'_>) -> Result<(), Error> {
    if !open.wallet.has_private_keys() {
        return Err(Error::PrivateKeysDisabled);
    }
    if open.wallet.is_locked() {
        Err(WalletError::Locked.into())
    } else {
        Ok(())
    }
}

/// Whether a wallet transaction is in the mempool.
pub(crate) fn is_in_mempool(open: &OpenWallet<'_>, txid: &Txid) -> bool {
    let place = open.tx_store.status(txid);
    place == Some(TxStatus::Mempool)
}
