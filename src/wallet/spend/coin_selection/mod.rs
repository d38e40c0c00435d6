//! Deterministic coin selection.
//!
//! Size estimates assume maximum-length signatures. The fee rate paid is therefore never below the
//! requested rate, and exceeds it only by the bytes that shorter signatures save.

mod branch_and_bound;

use std::cmp::Reverse;
use std::collections::HashSet;

use quarry_core::primitives::{Amount, Coin, OutPoint, compact_size_len};

use crate::error::PaymentError;

/// Maximum size of a built transaction in bytes: Bitcoin Core's relay limit
/// (`MAX_STANDARD_TX_WEIGHT` / 4).
pub(crate) const MAX_TX_BYTES: u64 = 100_000;

/// Fee rates are kept per this many bytes.
pub(crate) const BYTES_PER_KILOBYTE: u64 = 1_000;

/// The size of the version and the lock time.
const FIXED_BYTES: u64 = 4 + 4;
/// The maximum size of an input: outpoint 36, script length 1, signature push 1 + 72, key push
/// 1 + 33, sequence 4. A low-S DER signature has at most 71 bytes, plus one for the sighash type.
pub const INPUT_BYTES: u64 = 36 + 1 + 73 + 34 + 4;
/// The size of an output: value 8, script length 1, script 25.
pub(super) const OUTPUT_BYTES: u64 = 8 + 1 + 25;
/// The size of the longest CompactSize.
const MAX_COMPACT_SIZE_BYTES: usize = 9;

/// A UTXO available to coin selection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WalletCoin {
    /// The output's txid and index.
    pub outpoint: OutPoint,
    /// The output's value, address and height.
    pub coin: Coin,
    /// Number of confirmations; 0 in the mempool.
    pub confirmations: u32,
}

/// A fee rate in satoshis per 1,000 bytes (sat/kvB).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeeRate(u64);

impl FeeRate {
    /// The zero fee rate.
    pub const ZERO: Self = Self(0);

    /// Creates a fee rate from sat/kvB.
    #[must_use]
    pub const fn per_kilobyte(units: u64) -> Self {
        Self(units)
    }

    /// Creates a fee rate from sat/vB, saturating on overflow.
    #[must_use]
    pub const fn per_byte(units: u64) -> Self {
        Self(units.saturating_mul(BYTES_PER_KILOBYTE))
    }

    /// Returns the fee rate in sat/kvB.
    #[must_use]
    pub const fn units_per_kilobyte(self) -> u64 {
        self.0
    }

    /// Returns the fee for `bytes` bytes, rounded up.
    ///
    /// # Errors
    /// [`PaymentError::FeeRateTooHigh`] if the fee exceeds the maximum supply.
    pub fn fee(self, bytes: u64) -> Result<Amount, PaymentError> {
        let too_high = || PaymentError::FeeRateTooHigh { rate: self.0 };
        let units = (u128::from(bytes) * u128::from(self.0)).div_ceil(BYTES_PER_KILOBYTE.into());
        let units = u64::try_from(units).map_err(|_| too_high())?;
        Amount::from_units(units).map_err(|_| too_high())
    }
}

/// The amount and constraints that a coin selection must satisfy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    /// Sum of all recipients' amounts.
    pub amount: Amount,
    /// Number of recipients.
    pub outputs: u64,
    /// The fee rate to pay.
    pub fee_rate: FeeRate,
    /// Whether the fee is subtracted from the recipients' amounts.
    pub(crate) recipients_pay: bool,
    /// The maximum transaction size in bytes, at most [`MAX_TX_BYTES`].
    pub max_bytes: u64,
    /// The minimum change in satoshis. A smaller remainder is added to the fee.
    pub(crate) dust_limit: u64,
}

impl Target {
    /// Returns the maximum signed size for these input and output counts, or fails if it exceeds
    /// `max_bytes`.
    fn bytes(&self, inputs: u64, outputs: u64) -> Result<u64, PaymentError> {
        let bytes = tx_bytes(inputs, outputs)?;
        if bytes > self.max_bytes {
            return Err(PaymentError::TooLarge { bytes, inputs, outputs });
        }
        Ok(bytes)
    }
}

/// The result of coin selection. The coins sum to amount + fee + change, minus any part of the fee
/// that the recipients pay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The selected coins, preselected ones first. Never empty.
    pub coins: Vec<WalletCoin>,
    /// The fee.
    pub fee: Amount,
    /// The change amount, which is never below the dust limit.
    pub change: Option<Amount>,
}

impl Selection {
    /// Returns the part of the fee to subtract from the recipients' `amount`, in satoshis.
    pub(super) fn recipients_part(&self, amount: Amount) -> u64 {
        let coins: u64 = self.coins.iter().map(|coin| coin.coin.value.units()).sum();
        let change = self.change.map_or(0, Amount::units);
        (amount.units() + self.fee.units() + change).saturating_sub(coins)
    }
}

/// Selects coins for `target`. Spends the `preselected` coins, in order, and adds others only if
/// needed. Tries a changeless selection, then the smallest sufficient single coin, then
/// largest-first. The order of `coins` does not affect the result.
///
/// # Errors
/// [`PaymentError::NotEnoughFunds`], [`PaymentError::TooLarge`], [`PaymentError::FeeRateTooHigh`],
/// [`PaymentError::SumOverflow`], [`PaymentError::DuplicateCoin`].
pub(super) fn select_coins(
    preselected: &[WalletCoin],
    coins: &[WalletCoin],
    target: &Target,
) -> Result<Selection, PaymentError> {
    let mut seen: HashSet<OutPoint> = HashSet::with_capacity(coins.len());
    for coin in preselected.iter().chain(coins) {
        if !seen.insert(coin.outpoint) {
            return Err(PaymentError::DuplicateCoin(coin.outpoint));
        }
    }

    let preselected_sum = sum(preselected.iter())?;
    if !preselected.is_empty() && preselected_sum >= needed(target, count(preselected))? {
        return finish(preselected.to_vec(), preselected_sum, target);
    }

    // Sort by descending value, descending age, then outpoint. A total order makes the result
    // deterministic.
    let mut sorted = coins.to_vec();
    sorted
        .sort_by_key(|coin| (Reverse(coin.coin.value), Reverse(coin.confirmations), coin.outpoint));
    if let Some(selection) = select_changeless(preselected, preselected_sum, &sorted, target)? {
        return Ok(selection);
    }
    if let Some(selection) = select_single(preselected, preselected_sum, &sorted, target)? {
        return Ok(selection);
    }
    select_largest(preselected, preselected_sum, &sorted, target)
}

/// Searches for a changeless selection by branch and bound.
fn select_changeless(
    preselected: &[WalletCoin],
    preselected_sum: Amount,
    sorted: &[WalletCoin],
    target: &Target,
) -> Result<Option<Selection>, PaymentError> {
    // Use effective values: each coin's value minus the fee for its input.
    let sender_input_fee = sender_input_fee(target)?;
    let values: Vec<u64> = sorted
        .iter()
        .map_while(|coin| coin.coin.value.checked_sub(sender_input_fee))
        .map(Amount::units)
        .take_while(|worth| *worth > 0)
        .collect();

    // This ignores that the input count's CompactSize grows beyond 252; the result is rechecked
    // below.
    let Some(min) =
        needed(target, count(preselected))?.checked_sub(preselected_sum).map(Amount::units)
    else {
        return Ok(None);
    };
    let cost_of_change = target.fee_rate.fee(OUTPUT_BYTES + INPUT_BYTES)?.units();
    let max = if target.recipients_pay {
        // The recipients pay the fee, so any excess would be the sender's pure loss.
        min
    } else {
        min.saturating_add(cost_of_change)
    };
    let Some(indexes) = branch_and_bound::search(&values, min, max) else {
        return Ok(None);
    };

    let added = indexes.into_iter().filter_map(|index| sorted.get(index));
    let chosen: Vec<WalletCoin> = preselected.iter().chain(added).copied().collect();
    let total = sum(chosen.iter())?;
    match needed(target, count(&chosen)) {
        Ok(needed) if total >= needed => {}
        Ok(_) | Err(PaymentError::TooLarge { .. }) => return Ok(None),
        Err(error) => return Err(error),
    }
    Ok(Some(finish_without_change(chosen, total, target)?))
}

/// Adds the smallest coin that suffices, if there is one.
fn select_single(
    preselected: &[WalletCoin],
    preselected_sum: Amount,
    sorted: &[WalletCoin],
    target: &Target,
) -> Result<Option<Selection>, PaymentError> {
    let needed = needed(target, count(preselected) + 1)?;
    let suffices = |coin: &&WalletCoin| {
        coin.coin.value.checked_add(preselected_sum).is_some_and(|total| total >= needed)
    };
    // Of equal minima, `min_by_key` returns the first, which is the oldest.
    let Some(smallest) = sorted.iter().filter(suffices).min_by_key(|coin| coin.coin.value) else {
        return Ok(None);
    };
    let total = sum(preselected.iter().chain([smallest]))?;
    finish([preselected, &[*smallest]].concat(), total, target).map(Some)
}

/// Selects largest-first, which minimizes the number of inputs.
fn select_largest(
    preselected: &[WalletCoin],
    preselected_sum: Amount,
    sorted: &[WalletCoin],
    target: &Target,
) -> Result<Selection, PaymentError> {
    let available = sum(preselected.iter().chain(sorted))?;
    if available < target.amount {
        return Err(PaymentError::NotEnoughFunds { available, needed: needed(target, 1)? });
    }
    let mut chosen = preselected.to_vec();
    let mut total = preselected_sum;
    // Stop at the first coin that costs more to spend than it is worth; the rest are smaller.
    let input_cost = sender_input_fee(target)?;
    for coin in sorted.iter().take_while(|coin| coin.coin.value > input_cost) {
        chosen.push(*coin);
        total = total.checked_add(coin.coin.value).ok_or(PaymentError::SumOverflow)?;
        if total >= needed(target, count(&chosen))? {
            return finish(chosen, total, target);
        }
    }
    let needed = needed(target, count(&chosen).max(1))?;
    Err(PaymentError::NotEnoughFunds { available, needed })
}

/// Splits the excess between change and fee. `total` must cover the target without a change output.
fn finish(
    coins: Vec<WalletCoin>,
    total: Amount,
    target: &Target,
) -> Result<Selection, PaymentError> {
    let inputs = count(&coins);
    let excess = total.checked_sub(target.amount).ok_or(PaymentError::SumOverflow)?;
    // Check for dust first: the transaction may fit the size limit only without a change output.
    if excess.units() < target.dust_limit {
        return finish_without_change(coins, total, target);
    }
    let fee = target.fee_rate.fee(target.bytes(inputs, target.outputs + 1)?)?;
    let change = if target.recipients_pay { Some(excess) } else { excess.checked_sub(fee) };
    match change.filter(|change| change.units() >= target.dust_limit) {
        Some(change) => Ok(Selection { coins, fee, change: Some(change) }),
        None => finish_without_change(coins, total, target),
    }
}

/// Completes a selection without change. The excess goes to the fee, and reduces what fee-paying
/// recipients owe.
fn finish_without_change(
    coins: Vec<WalletCoin>,
    total: Amount,
    target: &Target,
) -> Result<Selection, PaymentError> {
    let excess = total.checked_sub(target.amount).ok_or(PaymentError::SumOverflow)?;
    let fee = if target.recipients_pay {
        let full_fee = target.fee_rate.fee(target.bytes(count(&coins), target.outputs)?)?;
        full_fee.max(excess)
    } else {
        excess
    };
    Ok(Selection { coins, fee, change: None })
}

/// Returns the sender's fee for one input, which is zero if the recipients pay the fee.
fn sender_input_fee(target: &Target) -> Result<Amount, PaymentError> {
    if target.recipients_pay { Ok(Amount::ZERO) } else { target.fee_rate.fee(INPUT_BYTES) }
}

/// Returns the value that `inputs` inputs must have without change: the amount, plus the fee if the
/// sender pays it.
fn needed(target: &Target, inputs: u64) -> Result<Amount, PaymentError> {
    let fee = target.fee_rate.fee(target.bytes(inputs, target.outputs)?)?;
    if target.recipients_pay {
        return Ok(target.amount);
    }
    target.amount.checked_add(fee).ok_or(PaymentError::SumOverflow)
}

fn sum<'a>(coins: impl Iterator<Item = &'a WalletCoin>) -> Result<Amount, PaymentError> {
    Amount::checked_sum(coins.map(|coin| coin.coin.value)).ok_or(PaymentError::SumOverflow)
}

/// Returns the maximum signed size in bytes of a transaction with these input and output counts.
pub(crate) fn tx_bytes(inputs: u64, outputs: u64) -> Result<u64, PaymentError> {
    let checked_bytes = || {
        let inputs_bytes = inputs.checked_mul(INPUT_BYTES)?.checked_add(count_bytes(inputs))?;
        let outputs_bytes = outputs.checked_mul(OUTPUT_BYTES)?.checked_add(count_bytes(outputs))?;
        inputs_bytes.checked_add(outputs_bytes)?.checked_add(FIXED_BYTES)
    };
    let bytes = checked_bytes().unwrap_or(u64::MAX);
    if bytes > MAX_TX_BYTES {
        return Err(PaymentError::TooLarge { bytes, inputs, outputs });
    }
    Ok(bytes)
}

/// Returns the length of a CompactSize encoding.
fn count_bytes(number: u64) -> u64 {
    let bytes = usize::try_from(number).map_or(MAX_COMPACT_SIZE_BYTES, compact_size_len);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn count(coins: &[WalletCoin]) -> u64 {
    u64::try_from(coins.len()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
