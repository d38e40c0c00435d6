//! Building and signing transactions, as pure functions.
//!
//! The caller supplies the spendable coins and the change address, and broadcasts the result.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::time::Duration;

use quarry_core::consensus::{self, ChainSpec};
use quarry_core::keys::{self, SecretKey};
use quarry_core::primitives::{
    Amount, COIN, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, Txid,
    UncheckedAmount,
};

use super::coin_selection::{
    BYTES_PER_KILOBYTE, FeeRate, INPUT_BYTES, MAX_TX_BYTES, Selection, Target, WalletCoin,
    select_coins, tx_bytes,
};
use crate::error::{PaymentError, WalletError};

/// The highest fee in satoshis that a transaction may pay unless configured otherwise: 0.1 coin
/// (Bitcoin Core, `DEFAULT_TRANSACTION_MAXFEE`).
pub(crate) const ABSURD_FEE: u64 = COIN / 10;

/// The highest `nSequence` that enables `nLockTime`.
pub const SEQUENCE_LOCKED: u32 = SEQUENCE_FINAL - 1;
/// The highest `nSequence` that signals replaceability (BIP125).
pub const SEQUENCE_REPLACEABLE: u32 = SEQUENCE_FINAL - 2;

/// A tip older than this gives no lock time (Bitcoin Core, `MAX_ANTI_FEE_SNIPING_TIP_AGE`): the
/// node is probably behind, and its height would identify its transactions.
const MAX_LOCK_TIME_TIP_AGE: Duration = Duration::from_secs(8 * 3600);

/// Transaction version 2 enables relative lock times (BIP68) and has no other effect here.
const VERSION: i32 = 2;

/// A spend request: recipients, fee policy and the coins to choose from.
#[derive(Debug, Clone)]
pub struct Payment {
    /// The recipients and their amounts, in output order.
    pub recipients: Vec<(PubkeyHash, Amount)>,
    /// Indexes of the recipients whose amounts the fee is subtracted from, in equal shares. If
    /// empty, the sender pays the fee.
    pub(crate) fee_payers: Vec<usize>,
    /// The fee rate, which may be zero.
    pub fee_rate: FeeRate,
    /// The change address.
    pub change: PubkeyHash,
    /// The index of the change output; last by default.
    pub(crate) change_position: Option<usize>,
    /// Preselected coins, which are always spent, first and in this order.
    pub preselected: Vec<WalletCoin>,
    /// Further coins that coin selection may add.
    pub candidates: Vec<WalletCoin>,
    /// The transaction's lock time, or 0 for none.
    pub lock_time: u32,
    /// The minimum absolute fee, regardless of the rate. Used for replacements.
    pub(crate) min_fee: Amount,
    /// Whether to signal BIP125 replaceability. The mempool allows replacement either way (full
    /// RBF).
    pub replaceable: bool,
    /// The maximum transaction size in bytes, at most [`MAX_TX_BYTES`].
    pub max_bytes: u64,
    /// Paid on top of the transaction's own fee, to raise its unconfirmed ancestors to its rate.
    pub(crate) ancestor_fee: Amount,
    /// The highest acceptable fee.
    pub(crate) max_fee: Amount,
    /// The minimum change in satoshis. A smaller remainder is added to the fee.
    pub(crate) dust_limit: u64,
}

impl Payment {
    /// Creates a payment with the defaults: the sender pays the fee, and change is the last output.
    #[must_use]
    pub fn new(
        recipients: Vec<(PubkeyHash, Amount)>,
        fee_rate: FeeRate,
        change: PubkeyHash,
        candidates: Vec<WalletCoin>,
    ) -> Self {
        Self {
            recipients,
            fee_payers: Vec::new(),
            fee_rate,
            change,
            change_position: None,
            preselected: Vec::new(),
            candidates,
            lock_time: 0,
            min_fee: Amount::ZERO,
            replaceable: false,
            max_bytes: MAX_TX_BYTES,
            ancestor_fee: Amount::ZERO,
            max_fee: default_max_fee(),
            dust_limit: 1,
        }
    }
}

/// The highest fee that a wallet pays without `--max-tx-fee`.
pub fn default_max_fee() -> Amount {
    Amount::from_units(ABSURD_FEE).expect("0.1 coin is a valid amount")
}

/// Returns the lock time that keeps a transaction out of blocks that compete with the tip, so that
/// its fee gives miners no reason to reorg (Bitcoin Core, `DiscourageFeeSniping`). Core backdates
/// one in ten at random, which would make the outcome of a reorg test random.
pub(crate) fn anti_fee_sniping_lock_time(tip_height: u32, tip_time: u32, now: u64) -> u32 {
    let age = Duration::from_secs(now.saturating_sub(u64::from(tip_time)));
    if age > MAX_LOCK_TIME_TIP_AGE { 0 } else { tip_height }
}

/// A funded but unsigned transaction.
#[derive(Debug, Clone)]
pub struct PreparedTransaction {
    /// The transaction, with empty scriptSigs.
    pub tx: Transaction,
    /// The coins spent, in input order.
    pub coins: Vec<WalletCoin>,
    /// The fee.
    pub fee: Amount,
    /// The change amount, if there is a change output.
    pub change: Option<Amount>,
    /// The index of the change output.
    pub change_position: Option<usize>,
}

impl PreparedTransaction {
    /// Returns the maximum size of the signed transaction in bytes.
    ///
    /// # Errors
    /// [`PaymentError::TooLarge`] if the size exceeds [`MAX_TX_BYTES`].
    pub(crate) fn signed_bytes(&self) -> Result<u64, PaymentError> {
        tx_bytes(self.tx.inputs.len() as u64, self.tx.outputs.len() as u64)
    }

    /// Pays the change output, if there is one, to `hash`.
    pub(crate) fn set_change_address(&mut self, hash: &PubkeyHash) {
        if let Some(index) = self.change_position
            && let Some(output) = self.tx.outputs.get_mut(index)
        {
            output.script_pubkey = Script::p2pkh(hash);
        }
    }
}

/// A signed transaction, ready for broadcast.
#[derive(Debug, Clone)]
pub struct SignedTransaction {
    /// The signed transaction.
    pub tx: Transaction,
    /// The transaction ID.
    pub txid: Txid,
    /// The fee.
    pub fee: Amount,
    /// The change amount, if there is a change output.
    pub change: Option<Amount>,
}

/// Signs every input of a prepared transaction.
///
/// # Errors
/// [`PaymentError::NotOurs`], [`PaymentError::Wallet`], [`PaymentError::Invalid`].
pub fn sign_prepared(
    spec: &ChainSpec,
    prepared: PreparedTransaction,
    key_for: impl Fn(&PubkeyHash) -> Result<Option<SecretKey>, WalletError>,
) -> Result<SignedTransaction, PaymentError> {
    let PreparedTransaction { mut tx, coins, fee, change, .. } = prepared;
    sign(&mut tx, &coins, key_for)?;
    consensus::check_transaction_context_free(spec, &tx).map_err(PaymentError::Invalid)?;
    let txid = tx.txid();
    Ok(SignedTransaction { tx, txid, fee, change })
}

/// Selects coins and builds the unsigned transaction.
///
/// # Errors
/// [`PaymentError`].
pub fn prepare(payment: &Payment) -> Result<PreparedTransaction, PaymentError> {
    let target = check_recipients(payment)?;
    let mut selection = select_with_ancestor_fee(payment, &target)?;
    if selection.fee < payment.min_fee {
        selection = select_with_min_fee(payment, &target, &selection)?;
    }
    if selection.fee > payment.max_fee {
        return Err(PaymentError::AbsurdFee { fee: selection.fee, amount: target.amount });
    }

    let outputs = recipient_outputs(payment, selection.recipients_part(target.amount))?;
    let input = |coin: &WalletCoin| TxIn {
        previous_output: coin.outpoint,
        script_sig: Script::from(Vec::new()),
        sequence: if payment.replaceable { SEQUENCE_REPLACEABLE } else { SEQUENCE_LOCKED },
    };
    let mut tx = Transaction {
        version: VERSION,
        inputs: selection.coins.iter().map(input).collect(),
        outputs,
        lock_time: payment.lock_time,
    };

    let mut change_position = None;
    if let Some(amount) = selection.change {
        let index = payment.change_position.unwrap_or(tx.outputs.len());
        if index > tx.outputs.len() {
            return Err(PaymentError::NoSuchOutput(index));
        }
        tx.outputs.insert(index, p2pkh_output(payment.change, amount));
        change_position = Some(index);
    }
    Ok(PreparedTransaction {
        tx,
        coins: selection.coins,
        fee: selection.fee,
        change: selection.change,
        change_position,
    })
}

/// Selects coins for `target`, and adds the ancestors' fee to the transaction's own.
fn select_with_ancestor_fee(payment: &Payment, target: &Target) -> Result<Selection, PaymentError> {
    let add_ancestor_fee =
        |amount: Amount| amount.checked_add(payment.ancestor_fee).ok_or(PaymentError::SumOverflow);
    let mut target = *target;
    if !target.recipients_pay {
        target.amount = add_ancestor_fee(target.amount)?;
    }
    let mut selection = select_coins(&payment.preselected, &payment.candidates, &target)?;
    selection.fee = add_ancestor_fee(selection.fee)?;
    Ok(selection)
}

/// Repeats coin selection at the fee rate at which `selection`'s size pays `payment.min_fee`.
fn select_with_min_fee(
    payment: &Payment,
    target: &Target,
    selection: &Selection,
) -> Result<Selection, PaymentError> {
    let outputs = target.outputs + u64::from(selection.change.is_some());
    let inputs = u64::try_from(selection.coins.len()).unwrap_or(u64::MAX);
    let bytes = tx_bytes(inputs, outputs)?;
    let min_fee = u128::from(payment.min_fee.units());
    let rate = (min_fee * u128::from(BYTES_PER_KILOBYTE)).div_ceil(u128::from(bytes));
    let target = Target {
        fee_rate: FeeRate::per_kilobyte(u64::try_from(rate).unwrap_or(u64::MAX)),
        ..*target
    };
    select_coins(&payment.preselected, &payment.candidates, &target)
}

fn p2pkh_output(hash: PubkeyHash, amount: Amount) -> TxOut {
    TxOut { value: UncheckedAmount::from(amount), script_pubkey: Script::p2pkh(&hash) }
}

/// Builds the recipients' outputs, subtracting a total of `fee` satoshis from the fee payers.
fn recipient_outputs(payment: &Payment, fee: u64) -> Result<Vec<TxOut>, PaymentError> {
    let payers = u64::try_from(payment.fee_payers.len()).unwrap_or(u64::MAX);
    // The first fee payer also pays the remainder of the division.
    let mut remainder = fee.checked_rem(payers).unwrap_or(0);
    let mut outputs = Vec::with_capacity(payment.recipients.len() + 1);
    for (index, &(hash, mut amount)) in payment.recipients.iter().enumerate() {
        if payment.fee_payers.contains(&index) {
            let share = fee / payers + std::mem::take(&mut remainder);
            if amount.units() <= share {
                return Err(PaymentError::TooSmallForFee { position: index + 1 });
            }
            amount = Amount::from_units(amount.units() - share)
                .map_err(|_| PaymentError::SumOverflow)?;
        }
        outputs.push(p2pkh_output(hash, amount));
    }
    Ok(outputs)
}

/// Checks the recipients and the fee payers, and returns what coin selection must pay for.
fn check_recipients(payment: &Payment) -> Result<Target, PaymentError> {
    if payment.recipients.is_empty() {
        return Err(PaymentError::NoRecipients);
    }
    if let Some(index) = payment.recipients.iter().position(|(_, amount)| *amount == Amount::ZERO) {
        return Err(PaymentError::AmountZero { position: index + 1 });
    }
    if let Some(index) = payment.fee_payers.iter().find(|index| **index >= payment.recipients.len())
    {
        return Err(PaymentError::NoSuchOutput(*index));
    }

    let amount = Amount::checked_sum(payment.recipients.iter().map(|(_, amount)| *amount))
        .ok_or(PaymentError::SumOverflow)?;
    // The fallback leaves room to add a change output without overflow.
    let outputs = u64::try_from(payment.recipients.len()).unwrap_or(u64::MAX - 1);
    Ok(Target {
        amount,
        outputs,
        fee_rate: payment.fee_rate,
        recipients_pay: !payment.fee_payers.is_empty(),
        max_bytes: payment.max_bytes,
        dust_limit: payment.dust_limit,
    })
}

/// Keeps only the coins whose value exceeds the fee for spending them at `fee_rate`.
///
/// # Errors
/// [`PaymentError::FeeRateTooHigh`].
pub(crate) fn worth_spending(
    mut coins: Vec<WalletCoin>,
    fee_rate: FeeRate,
) -> Result<Vec<WalletCoin>, PaymentError> {
    let cost = fee_rate.fee(INPUT_BYTES)?;
    coins.retain(|coin| coin.coin.value > cost);
    Ok(coins)
}

/// Returns what each recipient of a sweep gets, after the fee and `ancestor_fee`.
pub(crate) fn sweep_amounts(
    coins: &[WalletCoin],
    recipients: &[(PubkeyHash, Option<Amount>)],
    fee_rate: FeeRate,
    ancestor_fee: Amount,
) -> Result<Vec<(PubkeyHash, Amount)>, PaymentError> {
    let fee = fee_rate.fee(tx_bytes(coins.len() as u64, recipients.len() as u64)?)?;
    let available = Amount::checked_sum(coins.iter().map(|coin| coin.coin.value))
        .ok_or(PaymentError::SumOverflow)?;
    let fixed_amounts = Amount::checked_sum(recipients.iter().filter_map(|(_, amount)| *amount))
        .ok_or(PaymentError::SumOverflow)?;
    let needed =
        Amount::checked_sum([fixed_amounts, fee, ancestor_fee]).ok_or(PaymentError::SumOverflow)?;
    let Some(rest) = available.checked_sub(needed) else {
        return Err(PaymentError::NotEnoughFunds { available, needed });
    };

    let sharers = recipients.iter().filter(|(_, amount)| amount.is_none()).count() as u64;
    let share = rest.units().checked_div(sharers).ok_or(PaymentError::NoRecipients)?;
    if share == 0 {
        // Each recipient without an amount must get at least one satoshi.
        let needed =
            Amount::from_units(needed.units().saturating_add(sharers)).unwrap_or(Amount::MAX);
        return Err(PaymentError::NotEnoughFunds { available, needed });
    }

    // The first recipient without an amount also receives the remainder of the division.
    let mut remainder = rest.units() % sharers;
    let mut amounts = Vec::with_capacity(recipients.len());
    for (hash, amount) in recipients {
        let amount = match amount {
            Some(amount) => *amount,
            None => Amount::from_units(share + std::mem::take(&mut remainder))
                .map_err(|_| PaymentError::SumOverflow)?,
        };
        amounts.push((*hash, amount));
    }
    Ok(amounts)
}

/// Signs each input of `tx` with the key of its coin. `coins` must be in input order.
fn sign(
    tx: &mut Transaction,
    coins: &[WalletCoin],
    key_for: impl Fn(&PubkeyHash) -> Result<Option<SecretKey>, WalletError>,
) -> Result<(), PaymentError> {
    // Cache the keys: a miner's coins are often all on one address.
    let mut key_cache: HashMap<PubkeyHash, SecretKey> = HashMap::new();
    for (input, coin) in coins.iter().enumerate() {
        let hash = coin.coin.pubkey_hash;
        let key = match key_cache.entry(hash) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let key = key_for(&hash)?.filter(|key| key.public_key().pubkey_hash() == hash);
                entry.insert(key.ok_or(PaymentError::NotOurs(hash))?)
            }
        };
        keys::sign_input(tx, input, key);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_time_is_the_tip_height_unless_the_tip_is_old() {
        let at = |now| anti_fee_sniping_lock_time(200, 1_000, now);
        assert_eq!([0, 1_000 + 8 * 3600, 1_001 + 8 * 3600].map(at), [200, 200, 0]);
    }
}
