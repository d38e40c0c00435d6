//! Funds a transaction: selects the safest coins within the mempool's limits, and a change address.
//!
//! The safest coins are those that a reorg is least likely to erase. A coin's *origin* is the
//! height of the highest block whose loss in a reorg could erase the coin. A block is *settled*
//! once it has `SETTLED_DEPTH` confirmations.

use std::borrow::Cow;
use std::collections::BTreeSet;

use itertools::Itertools;
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Txid};
use quarry_core::util::limits::small_in_unit_tests;
use quarry_mempool::Policy;

use super::{SpendRequest, coins_at, is_spendable, wallet_coin};
use crate::service::active_chain::SETTLED_DEPTH;
use crate::service::candidates::{Candidates, origin};
use crate::service::relatives::{ancestor_fee, conflicts};
use crate::service::{Error, OpenWallet, WalletContext};
use crate::spend::coin_selection::INPUT_BYTES;
use crate::spend::tx_builder;
use crate::{
    FeeRate, GAP_LIMIT, ListedCoin, Payment, PaymentError, PreparedTransaction, WalletCoin,
};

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

/// How likely a coin is to vanish. Coins are spent in this order, so each field outweighs those
/// after it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Risk {
    /// Set for an untrusted coin, and for an output of a bumped transaction, either version of
    /// which may confirm.
    is_unsafe: bool,
    /// The origin, if a reorg may still replace that block.
    unsettled_origin: Option<u32>,
    /// Whether the coin is an output of a mempool transaction.
    is_unconfirmed: bool,
    /// The origin at any depth. It is `None` on a test chain that treats all coins as equal.
    origin: Option<u32>,
}

impl Risk {
    /// Rates a coin. `is_cut_off` is whether the node has lost its peers.
    fn of(
        context: &WalletContext,
        open: &OpenWallet<'_>,
        utxo: &ListedCoin,
        is_cut_off: bool,
    ) -> Self {
        let origin = origin(context, open.tx_store, utxo.outpoint, utxo.coin);
        // Among coins with settled origins, a confirmed coin is preferred to an unconfirmed one
        // with a lower origin, because a chain of unconfirmed payments costs fees and blocks fee
        // bumps. A node that has lost its peers may be on a branch of its own, so it treats no
        // block as settled (decision 33 in `docs/dev/decisions`).
        let is_unsettled =
            |height: &u32| is_cut_off || open.tx_store.confirmations_at(*height) < SETTLED_DEPTH;
        Self {
            is_unsafe: !open.is_safe(utxo),
            unsettled_origin: origin.filter(is_unsettled),
            is_unconfirmed: utxo.confirmations == 0,
            origin,
        }
    }
}

/// Selects the safest coins that suffice, and builds the unsigned transaction. A change address is
/// revealed only if there is change.
pub fn prepare(
    context: &WalletContext,
    open: &mut OpenWallet<'_>,
    request: SpendRequest,
) -> Result<PreparedTransaction, Error> {
    let change = request.change.or(request.from);
    let tag = request.tag;
    let mut prepared = fund(context, open, request, change)?;
    if prepared.change.is_some() && change.is_none() {
        prepared.set_change_address(&change_address(context, open)?);
    }
    if let Some(tag) = tag {
        tag.apply(&mut prepared.tx);
    }
    Ok(prepared)
}

/// Selects the coins and builds the transaction. Without `change`, a change output pays a
/// placeholder.
fn fund(
    context: &WalletContext,
    open: &OpenWallet<'_>,
    request: SpendRequest,
    change: Option<PubkeyHash>,
) -> Result<PreparedTransaction, Error> {
    let is_eligible = eligibility(context, open, &request)?;
    let candidates = request.add_inputs.then_some(Candidates {
        store: open.tx_store,
        address: request.from,
        is_eligible: &is_eligible,
    });
    let missing_value = request.missing_value();
    let offered = match &candidates {
        Some(candidates) => candidates.near(missing_value.unwrap_or(Amount::MAX)),
        None => Vec::new(),
    };

    let payment = payment_for(context, request, change.unwrap_or(PubkeyHash::ZERO));
    let prepare_from = |coins: &[WalletCoin]| {
        prepare_within_limits(context, Payment { candidates: coins.to_vec(), ..payment.clone() })
    };
    let has_unconfirmed = offered.iter().any(|utxo| utxo.confirmations == 0);
    let is_cut_off = has_unconfirmed && context.peers.is_cut_off();
    let ranked =
        offered.iter().map(|utxo| (Risk::of(context, open, utxo, is_cut_off), wallet_coin(utxo)));
    let result = prepare_with_safest(ranked, missing_value.unwrap_or(Amount::ZERO), prepare_from);

    result.map_err(|mut error| {
        if let Error::Payment(PaymentError::NotEnoughFunds { available, needed }) = error
            && let Some(candidates) = &candidates
        {
            let offered = offered.iter().map(|utxo| utxo.outpoint).collect();
            let outputs = payment.recipients.len() as u64;
            error =
                candidates.shortfall(&offered, available, needed, payment.fee_rate, outputs).into();
        }
        with_stuck_transaction(context, open, error)
    })
}

/// Returns a predicate for the coins that coin selection may add to the request's preselected ones.
fn eligibility<'a, 'w>(
    context: &WalletContext,
    open: &'a OpenWallet<'w>,
    request: &SpendRequest,
) -> Result<impl Fn(&ListedCoin) -> bool + use<'a, 'w>, Error> {
    let confirmations = request.confirmations.clone();
    let include_unsafe = request.include_unsafe;
    let preselected: BTreeSet<OutPoint> =
        request.preselected.iter().map(|coin| coin.outpoint).collect();
    // A replacement must not add unconfirmed inputs (BIP125, rule 2).
    let is_replacement = !conflicts(context, &request.preselected)?.is_empty();
    Ok(move |coin: &ListedCoin| {
        confirmations.contains(&coin.confirmations)
            && !preselected.contains(&coin.outpoint)
            && (coin.confirmations > 0 || !is_replacement)
            && (coin.is_trusted || include_unsafe)
            && is_spendable(open, coin)
    })
}

/// Converts a request to the transaction builder's terms, without any coins to choose from.
fn payment_for(context: &WalletContext, request: SpendRequest, change: PubkeyHash) -> Payment {
    let block_space = u64::from(context.spec().max_block_size).saturating_sub(BLOCK_OVERHEAD);
    Payment {
        fee_payers: request.fee_payers,
        change_position: request.change_position,
        preselected: request.preselected,
        lock_time: request.lock_time.unwrap_or_else(|| automatic_lock_time(context)),
        min_fee: request.min_fee,
        replaceable: request.replaceable,
        max_bytes: request.max_bytes.min(block_space),
        max_fee: request.max_fee,
        dust_limit: Policy::default().dust_limit.units(),
        ..Payment::new(request.recipients, request.fee_rate, change, Vec::new())
    }
}

/// Calls `prepare` with the coins up to the lowest risk at which it succeeds. Coins worth less than
/// `min_value` in total are not tried. If it never succeeds, returns its error for all coins.
fn prepare_with_safest(
    ranked: impl Iterator<Item = (Risk, WalletCoin)>,
    min_value: Amount,
    prepare: impl Fn(&[WalletCoin]) -> Result<PreparedTransaction, Error>,
) -> Result<PreparedTransaction, Error> {
    let (risks, coins): (Vec<Risk>, Vec<WalletCoin>) =
        ranked.sorted_by_key(|(risk, _)| *risk).unzip();
    // Each set to try is a prefix of `coins` that ends where the risk rises.
    let mut ends = Vec::new();
    let mut total = 0_u64;
    for end in 1..coins.len() {
        total = total.saturating_add(coins[end - 1].coin.value.units());
        if total >= min_value.units() && risks[end - 1] != risks[end] {
            ends.push(end);
        }
    }

    // Try the smallest set before searching: only its fee, its size or the mempool's limits can
    // make it fail.
    if let Some(&end) = ends.first()
        && let Ok(prepared) = prepare(&coins[..end])
    {
        return Ok(prepared);
    }
    let first_success = ends.partition_point(|end| prepare(&coins[..*end]).is_err());
    let end = ends.get(first_success).copied().unwrap_or(coins.len());
    prepare(&coins[..end])
}

/// Returns the lock time of a transaction whose request sets none.
///
/// With a fixed difficulty, this is the tip's height, which discourages fee sniping. Where the
/// difficulty retargets, it is 0: a reorg there can move to a shorter chain with more work, and the
/// lock time would then delay the payment until that chain has reached the old height.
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
) -> Result<PreparedTransaction, Error> {
    let mut payment = Cow::Borrowed(payment);
    // Each round keeps the previous round's inputs, so it is the last one unless it adds an input.
    loop {
        let prepared = tx_builder::prepare(&payment)?;
        if payment.ancestor_fee > Amount::ZERO && prepared.coins.len() == payment.preselected.len()
        {
            return Ok(prepared);
        }
        let owed = ancestor_fee(context, &prepared.coins, payment.fee_rate)?;
        if owed == Amount::ZERO {
            return Ok(prepared);
        }
        let payment = payment.to_mut();
        payment.ancestor_fee = owed;
        payment.candidates.retain(|coin| !prepared.coins.contains(coin));
        payment.preselected = prepared.coins;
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
    let unpaid = open.wallet.newest_change(coin_type).take_while(move |hash| !is_paid(hash));
    if let Some((gap, oldest)) = (1..).zip(unpaid).last()
        && gap >= GAP_LIMIT
    {
        return Ok(oldest);
    }
    let is_full = open.wallet.address_ranges(coin_type).change >= max_change_addresses();
    if is_full && let Some(newest) = open.wallet.newest_change(coin_type).next() {
        return Ok(newest);
    }
    Ok(open.wallet.unseen_change_address(open.chain, coin_type)?)
}

/// Builds a transaction without the unconfirmed coins that are worth less than their ancestors'
/// missing fee, and without those whose spending would exceed the mempool's chain limits.
fn prepare_within_limits(
    context: &WalletContext,
    mut payment: Payment,
) -> Result<PreparedTransaction, Error> {
    let mempool = &context.mempool;
    let rate = payment.fee_rate;
    if rate > FeeRate::ZERO && payment.fee_payers.is_empty() {
        exclude_unconfirmed(&mut payment.candidates, |coin| is_uneconomical(context, coin, rate))?;
    }

    for round in 0..=MAX_EXCLUDED_PARENTS {
        if round == MAX_EXCLUDED_PARENTS {
            payment.candidates.retain(|coin| coin.confirmations > 0);
        }
        let prepared = match prepare_package(context, &payment) {
            Err(Error::Payment(PaymentError::NotEnoughFunds { .. })) if round > 0 => {
                return Err(Error::MempoolChainLimit);
            }
            other => other?,
        };
        let size = prepared.signed_bytes()?;
        let chosen = prepared.coins.iter().map(|coin| coin.outpoint.txid);
        if mempool.fits_chain_limits_blocking(chosen.collect(), size)? {
            return Ok(prepared);
        }

        let is_preselected = |coin: &WalletCoin| {
            payment.preselected.iter().any(|input| input.outpoint == coin.outpoint)
        };
        let unconfirmed_parents = prepared
            .coins
            .iter()
            .filter(|coin| coin.confirmations == 0 && !is_preselected(coin))
            .map(|coin| coin.outpoint.txid);
        let fits_alone = |txid| mempool.fits_chain_limits_blocking(BTreeSet::from([txid]), size);
        // Find the parent to exclude: preferably one that exceeds the limits by itself, and then
        // the one with the most ancestors.
        let mut ranked = Vec::new();
        for txid in unconfirmed_parents {
            let ancestors = mempool.entry_blocking(txid)?.map_or(0, |entry| entry.ancestors.count);
            let rank = (!fits_alone(txid)?, ancestors);
            ranked.push((txid, rank));
        }
        let Some((deepest, _)) = ranked.into_iter().max_by_key(|(_, rank)| *rank) else {
            // Only preselected inputs exceed the limits, so let the mempool report the error.
            return Ok(prepared);
        };
        // A busy wallet may have more chains at the mempool's limit than there are rounds, so the
        // first round excludes all such chains at once.
        exclude_unconfirmed(&mut payment.candidates, |coin| {
            let txid = coin.outpoint.txid;
            Ok(txid == deepest || (round == 0 && !fits_alone(txid)?))
        })?;
    }
    Err(Error::MempoolChainLimit)
}

/// Removes the unconfirmed coins for which `is_excluded` holds.
fn exclude_unconfirmed(
    coins: &mut Vec<WalletCoin>,
    is_excluded: impl Fn(&WalletCoin) -> Result<bool, Error>,
) -> Result<(), Error> {
    for coin in std::mem::take(coins) {
        if coin.confirmations > 0 || !is_excluded(&coin)? {
            coins.push(coin);
        }
    }
    Ok(())
}

/// Whether spending an unconfirmed coin at `rate` costs its whole value, including the fee that its
/// ancestors lack.
fn is_uneconomical(
    context: &WalletContext,
    coin: &WalletCoin,
    rate: FeeRate,
) -> Result<bool, Error> {
    let Some(entry) = context.mempool.entry_blocking(coin.outpoint.txid)? else {
        return Ok(false);
    };
    let package_fee = rate.fee(entry.ancestors.size + INPUT_BYTES).unwrap_or(Amount::MAX);
    let cost = i128::from(package_fee.units()) - entry.ancestors.fee;
    Ok(cost >= i128::from(coin.coin.value.units()))
}

/// Adds a hint to an insufficient-funds error if a stuck transaction reserves some of the wallet's
/// coins.
fn with_stuck_transaction(context: &WalletContext, open: &OpenWallet<'_>, error: Error) -> Error {
    if !error.is_insufficient_funds() {
        return error;
    }
    let inactive = open.tx_store.rebroadcast_candidates();
    match inactive.into_iter().find(|txid| is_stuck(context, open, txid)) {
        Some(txid) => Error::StuckTransaction { source: Box::new(error), txid },
        None => error,
    }
}

/// Whether an outgoing transaction still reserves a coin, although a reorg has removed another of
/// its inputs, possibly for good.
fn is_stuck(context: &WalletContext, open: &OpenWallet<'_>, txid: &Txid) -> bool {
    let Some(sent) = open.wallet.outgoing_payment(&open.chain, txid) else {
        return false;
    };
    let points: Vec<OutPoint> = sent.tx.inputs.iter().map(|input| input.previous_output).collect();
    // The result only adds a hint to another error, so a failed lookup counts as not stuck.
    let coins = coins_at(context, &points).unwrap_or_default();
    // An input created by a transaction that the wallet sent is not lost: that parent may be
    // rebroadcast.
    let has_lost_input = coins.iter().zip(&points).any(|(coin, point)| {
        let parent = open.tx_store.transaction(&point.txid);
        coin.is_none() && parent.is_none_or(|parent| !parent.is_outgoing())
    });
    has_lost_input && coins.iter().any(Option::is_some)
}
