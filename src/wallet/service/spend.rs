//! Builds, signs and broadcasts wallet transactions.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use itertools::Itertools;
use quarry_core::keys::sign_input_randomized;
use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Txid};
use quarry_core::util::input::trim;
use quarry_core::util::limits::small_in_unit_tests;
use quarry_core::util::log;

use super::active_chain::SETTLED_DEPTH;
use super::candidates::{Candidates, origin};
use super::context::WalletContext;
use super::error::{Error, db_read};
use super::fate;
use super::idempotency::KeyedRequest;
use super::journal::record_outgoing;
use super::open::OpenWallet;
use super::rebroadcast::is_premature;
use super::relatives::{ancestor_fee, conflicts};
pub use super::spend_request::SpendRequest;
use quarry_mempool::{Policy, RejectError, TxSource};

use crate::spend::coin_selection::{INPUT_BYTES, tx_bytes};
use crate::spend::tx_builder;
use crate::{
    FeeRate, GAP_LIMIT, ListedCoin, MAX_TX_BYTES, Outgoing, Payment, PaymentError,
    PreparedTransaction, SignedTransaction, TxStatus, WalletCoin, WalletError,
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

/// Maximum number of unconfirmed parent transactions that coin selection excludes, one per retry,
/// to stay within the mempool's chain limits. It then spends only confirmed coins.
const MAX_EXCLUDED_PARENTS: u32 = 100;
/// The part of a block that its header and a coinbase need, in bytes.
const BLOCK_OVERHEAD: u64 = 300;

/// Maximum number of change addresses that spending reveals. This many fill half of the maximum
/// wallet file size; a full file could not be written, and the wallet could never spend again.
/// Lower in tests so that they reach it.
pub fn max_change_addresses() -> u32 {
    small_in_unit_tests(200_000, 200)
}

/// Converts a listed coin to a coin selection candidate.
pub const fn wallet_coin(coin: &ListedCoin) -> WalletCoin {
    WalletCoin { outpoint: coin.outpoint, coin: coin.coin, confirmations: coin.confirmations }
}

/// Returns the mature, trusted and unlocked coins among `found`, for one transaction that spends
/// them all.
///
/// # Errors
/// They are too many for a transaction with `outputs` outputs. The excess is only counted.
pub fn coins_to_sweep(
    open: &OpenWallet<'_>,
    found: impl Iterator<Item = ListedCoin>,
    outputs: usize,
) -> Result<Vec<WalletCoin>, PaymentError> {
    let mut spendable = found.filter(|coin| is_spendable(open, coin, false)).fuse();
    let fitting = spendable.by_ref().take((MAX_TX_BYTES / INPUT_BYTES) as usize);
    let coins: Vec<WalletCoin> = fitting.map(|coin| wallet_coin(&coin)).collect();
    tx_bytes((coins.len() + spendable.count()) as u64, outputs as u64)?;
    Ok(coins)
}

pub(super) fn is_spendable(open: &OpenWallet<'_>, coin: &ListedCoin, include_unsafe: bool) -> bool {
    !coin.is_immature
        && (coin.is_trusted || include_unsafe)
        && !open.locked_coins.contains(&coin.outpoint)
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
    let find = |(point, coin): (&OutPoint, Option<Coin>)| {
        // The wallet also knows the outputs of its transactions outside the chain and the mempool.
        let status = open.tx_store.status(&point.txid);
        let is_unconfirmed = status.is_some_and(|status| !status.is_confirmed());
        let coin = coin.or_else(|| open.tx_store.output(point).filter(|_| is_unconfirmed));
        Ok(preselected(*point, coin.ok_or(Error::NoSuchCoin(*point))?))
    };
    let found = coins_at(context, points)?;
    points.iter().zip(found).map(find).collect()
}

/// A coin that is spent whatever its age. It counts as unconfirmed, so that the mempool is asked
/// for its ancestors.
pub(super) const fn preselected(outpoint: OutPoint, coin: Coin) -> WalletCoin {
    WalletCoin { outpoint, coin, confirmations: 0 }
}

/// Looks up outpoints in the UTXO set and the mempool, ignoring spends by mempool transactions.
pub fn coins_at(context: &WalletContext, points: &[OutPoint]) -> Result<Vec<Option<Coin>>, Error> {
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
    Ok(both.map(|(coin, point)| coin.or_else(|| unconfirmed(point))).collect())
}

/// Like [`coins_at`], but returns a map of the coins that were found.
pub fn previous_coins(
    context: &WalletContext,
    points: &[OutPoint],
) -> Result<HashMap<OutPoint, Coin>, Error> {
    let found = coins_at(context, points)?;
    let pairs = points.iter().zip(found);
    Ok(pairs.filter_map(|(point, coin)| Some((*point, coin?))).collect())
}

/// Selects the safest coins that suffice, and builds the unsigned transaction. A change address is
/// revealed only if there is change.
pub fn prepare(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    request: SpendRequest,
) -> Result<PreparedTransaction, Error> {
    let fixed: BTreeSet<OutPoint> = request.fixed.iter().map(|coin| coin.outpoint).collect();
    // A replacement must not add unconfirmed inputs (BIP125, rule 2).
    let is_replacement = !conflicts(context, &request.fixed).is_empty();
    let is_eligible = |coin: &ListedCoin| {
        request.confirmations.contains(&coin.confirmations)
            && !fixed.contains(&coin.outpoint)
            && (coin.confirmations > 0 || !is_replacement)
            && is_spendable(open, coin, request.include_unsafe)
    };
    let candidates = request.add_inputs.then_some(Candidates {
        store: open.tx_store,
        address: request.from,
        is_eligible: &is_eligible,
    });
    let missing = request.missing_value();
    let target = missing.unwrap_or(Amount::MAX);
    let found: Vec<ListedCoin> = candidates.iter().flat_map(|it| it.near(target)).collect();
    let change = request.change.or(request.from);
    let outputs = request.recipients.len() as u64;
    let block_space = u64::from(context.spec().max_block_size).saturating_sub(BLOCK_OVERHEAD);
    let payment = Payment {
        fee_payers: request.fee_payers,
        change_position: request.change_position,
        fixed: request.fixed,
        lock_time: (request.lock_time).unwrap_or_else(|| automatic_lock_time(context)),
        least_fee: request.least_fee,
        replaceable: request.replaceable,
        max_bytes: request.max_bytes.min(block_space),
        max_fee: request.max_fee,
        dust_limit: Policy::default().dust_limit.units(),
        ..Payment::new(
            request.recipients,
            request.fee_rate,
            change.unwrap_or(PubkeyHash::ZERO),
            Vec::new(),
        )
    };
    let prepare_from = |from: &[WalletCoin]| {
        let payment = Payment { from: from.to_vec(), ..payment.clone() };
        prepare_within_limits(context, payment)
    };
    let with_other_coins = |error| match (error, &candidates) {
        (Error::Payment(PaymentError::NotEnoughFunds { available, needed }), Some(all)) => {
            let offered = found.iter().map(|coin| coin.outpoint).collect();
            all.shortfall(&offered, (available, needed), payment.fee_rate, outputs).into()
        }
        (error, _) => error,
    };
    // A chain of unconfirmed payments costs fees and blocks fee bumps, which is too much for a little
    // more depth. But all blocks of a node that has lost its peers may be replaced (decision 33).
    let is_cut_off = found.iter().any(|it| it.confirmations == 0) && context.peers.is_cut_off();
    let risk = |it: &ListedCoin| {
        let origin = origin(context, open.tx_store, it.outpoint, it.coin);
        let unsettled =
            origin.filter(|at| is_cut_off || open.tx_store.confirmations_at(*at) < SETTLED_DEPTH);
        // Either version of a bumped transaction may confirm, so their outputs come last.
        (!open.is_safe(it), unsettled, it.confirmations == 0, origin)
    };
    let ranked = found.iter().map(|coin| (risk(coin), wallet_coin(coin)));
    let mut prepared = with_safest(ranked, missing.unwrap_or(Amount::ZERO), prepare_from)
        .map_err(|error| with_stuck_transaction(context, open, with_other_coins(error)))?;
    if prepared.change.is_some() && change.is_none() {
        prepared.set_change_address(&change_address(context, open)?);
    }
    if let Some(tag) = request.tag {
        tag.apply(&mut prepared.tx);
    }
    Ok(prepared)
}

/// Calls `prepare` with the coins up to the lowest risk with which it succeeds. It cannot succeed with
/// less than the value `least`. If it never does, returns its error with all coins.
fn with_safest<Risk: Ord + Copy>(
    ranked: impl Iterator<Item = (Risk, WalletCoin)>,
    least: Amount,
    prepare: impl Fn(&[WalletCoin]) -> Result<PreparedTransaction, Error>,
) -> Result<PreparedTransaction, Error> {
    let (risks, coins): (Vec<Risk>, Vec<WalletCoin>) = ranked.sorted_by_key(|it| it.0).unzip();
    let (mut ends, mut total) = (Vec::new(), 0_u64);
    for end in 1..coins.len() {
        total = total.saturating_add(coins[end - 1].coin.value.units());
        if total >= least.units() && risks[end - 1] != risks[end] {
            ends.push(end);
        }
    }
    // The first set fails only for its fee, its size or the mempool's limits.
    if let Some(Ok(prepared)) = ends.first().map(|end| prepare(&coins[..*end])) {
        return Ok(prepared);
    }
    let first_success = ends.partition_point(|end| prepare(&coins[..*end]).is_err());
    prepare(ends.get(first_success).map_or(&coins, |end| &coins[..*end]))
}

/// Where the difficulty retargets, a chain with more work can be lower. A lock time would then hold a
/// payment back until the old height returns.
fn automatic_lock_time(context: &WalletContext) -> u32 {
    if context.retargets() {
        return 0;
    }
    let tip = context.reader().tip();
    tx_builder::anti_fee_sniping_lock_time(tip.height, tip.header.time, context.now())
}

/// Builds a transaction that reaches the payment's fee rate together with its unconfirmed
/// ancestors.
fn prepare_package(
    context: &WalletContext,
    payment: &Payment,
) -> Result<PreparedTransaction, PaymentError> {
    let mut payment = Cow::Borrowed(payment);
    // Each round keeps the previous round's inputs, so it is the last one unless it adds an input.
    loop {
        let prepared = tx_builder::prepare(&payment)?;
        if payment.ancestor_fee > Amount::ZERO && prepared.coins.len() == payment.fixed.len() {
            return Ok(prepared);
        }
        let owed = ancestor_fee(context, &prepared.coins, payment.fee_rate)?;
        if owed == Amount::ZERO {
            return Ok(prepared);
        }
        let payment = payment.to_mut();
        payment.ancestor_fee = owed;
        payment.from.retain(|coin| !prepared.coins.contains(coin));
        payment.fixed = prepared.coins;
    }
}

/// Returns a change address, normally a new one.
///
/// Rejected and unsent transactions leave unused change addresses behind. Once [`GAP_LIMIT`]
/// consecutive ones are unused, the oldest of them is reused, because other BIP44 wallets
/// would not scan further. From [`max_change_addresses`] on, the newest address is
/// reused.
pub fn change_address(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
) -> Result<PubkeyHash, Error> {
    let coin_type = context.spec().coin_type;
    let is_paid = open.tx_store.paid_addresses();
    let unpaid = open.wallet.newest_change(coin_type).take_while(move |it| !is_paid(it));
    let oldest = (1..).zip(unpaid).last();
    let oldest = oldest.and_then(|(count, hash)| (count >= GAP_LIMIT).then_some(hash));
    let is_full = open.wallet.address_ranges(coin_type).change >= max_change_addresses();
    let last = open.wallet.newest_change(coin_type).next().filter(|_| is_full);
    match oldest.or(last) {
        Some(again) => Ok(again),
        None => Ok(open.wallet.unseen_change_address(open.chain, coin_type)?),
    }
}

/// Coin selection that excludes the unconfirmed coins that are worth less than their ancestors'
/// missing fee, and those whose spending would exceed the mempool's chain limits.
fn prepare_within_limits(
    context: &WalletContext,
    mut payment: Payment,
) -> Result<PreparedTransaction, Error> {
    let (mempool, rate) = (&context.mempool, payment.fee_rate);
    let is_uneconomical = |coin: &WalletCoin| {
        mempool.entry_blocking(coin.outpoint.txid).is_some_and(|entry| {
            let cost = rate.fee(entry.ancestors.size + INPUT_BYTES);
            let cost = i128::from(cost.unwrap_or(Amount::MAX).units()) - entry.ancestors.fee;
            cost >= i128::from(coin.coin.value.units())
        })
    };
    if rate > FeeRate::ZERO && payment.fee_payers.is_empty() {
        payment.from.retain(|coin| coin.confirmations > 0 || !is_uneconomical(coin));
    }
    for excluded in 0..=MAX_EXCLUDED_PARENTS {
        if excluded == MAX_EXCLUDED_PARENTS {
            payment.from.retain(|coin| coin.confirmations > 0);
        }
        let prepared = match prepare_package(context, &payment) {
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
        let fits_alone = |txid| mempool.fits_chain_limits_blocking(BTreeSet::from([txid]), size);
        let deepest = unconfirmed.max_by_key(|coin| {
            let txid = coin.outpoint.txid;
            let entry = mempool.entry_blocking(txid);
            (!fits_alone(txid), entry.map_or(0, |entry| entry.ancestors.count))
        });
        let Some(deepest) = deepest.map(|coin| coin.outpoint.txid) else {
            // Only preselected inputs exceed the limits, so let the mempool report the error.
            return Ok(prepared);
        };
        // A busy wallet has any number of full chains, so the first round excludes them all.
        payment.from.retain(|coin| {
            let txid = coin.outpoint.txid;
            coin.confirmations > 0 || (txid != deepest && (excluded > 0 || fits_alone(txid)))
        });
    }
    Err(Error::MempoolChainLimit)
}

/// Adds a hint to an insufficient-funds error if a stuck transaction reserves some of the wallet's
/// coins. A transaction is stuck if a reorg removed another of its inputs, possibly for good.
fn with_stuck_transaction(context: &WalletContext, open: &OpenWallet<'_>, error: Error) -> Error {
    let is_stuck = |txid: &Txid| {
        let sent = open.wallet.outgoing_payment(&open.chain, txid);
        let inputs = sent.into_iter().flat_map(|sent| &sent.tx.inputs);
        let points: Vec<OutPoint> = inputs.map(|input| input.previous_output).collect();
        let coins = coins_at(context, &points).unwrap_or_default();
        // An input created by a transaction that the wallet sent is not lost: that parent may be
        // rebroadcast.
        let is_lost = coins.iter().zip(&points).any(|(coin, point)| {
            let parent = open.tx_store.transaction(&point.txid);
            coin.is_none() && parent.is_none_or(|parent| !parent.is_outgoing())
        });
        is_lost && coins.iter().any(Option::is_some)
    };
    if error.is_insufficient_funds()
        && let Some(txid) = open.tx_store.rebroadcast_candidates().into_iter().find(is_stuck)
    {
        return Error::StuckTransaction { source: Box::new(error), txid };
    }
    error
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
    let owner = prepared.coins.first().map(|it| it.coin.pubkey_hash);
    let mut signed = sign(context, open, prepared)?;
    let is_taken = open
        .wallet
        .payment_ids()
        .latest_of(open.chain, [signed.txid])
        .is_some_and(|it| id.map(trim) != Some(trim(&it.id)));
    if let Some(owner) = owner.filter(|_| context.retargets() || is_taken)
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
    let (txid, now) = (signed.txid, context.now());
    let chain = context.spec().chain_id();
    let sent = Outgoing {
        comment: metadata.comment,
        to: metadata.to,
        replaces: metadata.replaces,
        ..Outgoing::new(signed.tx.clone(), now)
    };
    let key = metadata.key.as_ref().map(|key| key.record(context, &signed));
    record_outgoing(context, open.wallet, open.tx_store, &[sent], key)?;
    let response = context.mempool.submit_blocking(signed.tx.clone(), TxSource::Local);
    let coin_type = context.spec().coin_type;
    if let Err(error) = response
        && !is_premature(&error)
    {
        if let Err(error) = open.wallet.forget_outgoing(chain, txid) {
            let owns = |hash: &PubkeyHash| open.wallet.watches(coin_type, hash);
            open.tx_store.add_sent_tx(&signed.tx, txid, now, false, &owns);
            log::warn!(%txid, %error, "cannot remove a rejected transaction from the wallet; use abandontransaction to free its inputs");
        }
        return Err(match error {
            RejectError::ReplacementRate { .. } | RejectError::ReplacementFee { .. }
                if metadata.replaces.is_none() =>
            {
                Error::Conflict(error)
            }
            _ => Error::Rejected(error),
        });
    }
    open.has_sent = true;
    if let Some(Err(error)) = id.map(|id| open.wallet.share_id(&context.data_dir, chain, id)) {
        log::warn!(%txid, %error, "cannot give the payment's ID to another name of this wallet");
    }
    let wallet = &*open.wallet;
    let owns = |hash: &PubkeyHash| wallet.watches(coin_type, hash);
    // The mempool event marks it as in the mempool. That path also detects outputs to addresses
    // revealed by another copy of the wallet.
    open.tx_store.add_sent_tx(&signed.tx, txid, now, false, &owns);
    Ok(signed)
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
    let place = open.tx_store.status(txid);
    place == Some(TxStatus::Mempool)
}
