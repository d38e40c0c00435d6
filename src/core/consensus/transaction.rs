//! Transaction rules: context-free checks, input checks against the UTXO set, and script checks.
//!
//! `violation(error)?` returns the error. Only mutation tests can switch a rule off, and validation
//! then continues past it. In that case, `or_placeholder` supplies a stand-in for the value that
//! the failed check should have produced.

use std::collections::HashSet;
use std::ops::{Range, RangeInclusive};
use std::sync::OnceLock;

use super::error::RuleError;
use super::locks::sequence_lock_passed;
use super::rule_switch::{or_placeholder, placeholder_coin, violation};
use super::spec::ChainSpec;
use crate::keys::{SighashCache, parse_script_sig, verify};
use crate::primitives::{
    Amount, Coin, Encode, OutPoint, PubkeyHash, Script, Transaction, UtxoView,
};

/// The allowed length of a coinbase script in bytes (Bitcoin Core, `consensus/tx_check.cpp`).
pub const COINBASE_SCRIPT_LEN: RangeInclusive<usize> = 2..=100;

/// The chain context of the block that contains, or would contain, a transaction.
#[derive(Clone, Copy)]
pub struct SpendContext<'a> {
    /// Height of the block.
    pub height: u32,
    /// Median time past of the block's parent.
    pub median_time_past: u32,
    /// Returns the median time past of the block's ancestor at a given height.
    pub median_time_at: &'a dyn Fn(u32) -> u32,
}

/// Context-free transaction checks: Bitcoin Core's `CheckTransaction`, plus the version and P2PKH
/// restrictions.
///
/// # Errors
/// The first rule violated.
pub fn check_transaction_context_free(spec: &ChainSpec, tx: &Transaction) -> Result<(), RuleError> {
    check_version(tx)?;
    check_size(spec, tx)?;
    output_sum(tx)?;
    check_output_scripts(tx)?;
    check_duplicate_inputs(tx)?;
    check_input_references(tx)
}

/// Only versions 1 and 2 are valid: a deliberate restriction to versions with a defined meaning.
fn check_version(tx: &Transaction) -> Result<(), RuleError> {
    match tx.version {
        1 | 2 => Ok(()),
        other => violation(RuleError::TransactionVersion(other)),
    }
}

/// A transaction must have an input and an output, and must not exceed the size limit.
fn check_size(spec: &ChainSpec, tx: &Transaction) -> Result<(), RuleError> {
    if tx.inputs.is_empty() {
        violation(RuleError::NoInputs)?;
    }
    if tx.outputs.is_empty() {
        violation(RuleError::NoOutputs)?;
    }
    let size = tx.encoded_len();
    let limit = spec.max_tx_size();
    if u32::try_from(size).is_ok_and(|size| size <= limit) {
        return Ok(());
    }
    violation(RuleError::TransactionTooLarge { found: size, limit })
}

/// Sums the outputs. Every value and every partial sum must be at most `MAX_MONEY` (CVE-2010-5139,
/// value overflow).
pub(super) fn output_sum(tx: &Transaction) -> Result<Amount, RuleError> {
    let mut sum = Amount::ZERO;
    for (index, output) in tx.outputs.iter().enumerate() {
        let value = output.value.check().map_err(|reason| RuleError::OutputValue { index, reason });
        let value = or_placeholder(value, || Amount::MAX)?;
        let new_sum = sum.checked_add(value).ok_or(RuleError::OutputSum);
        sum = or_placeholder(new_sum, || Amount::MAX)?;
    }
    Ok(sum)
}

/// Every output must be P2PKH: a deliberate restriction to one script type.
fn check_output_scripts(tx: &Transaction) -> Result<(), RuleError> {
    match tx.outputs.iter().position(|output| output.script_pubkey.as_p2pkh().is_none()) {
        Some(index) => violation(RuleError::OutputScript { index }),
        None => Ok(()),
    }
}

/// No outpoint may be spent twice. Bitcoin Core 0.14 to 0.16 skipped this check for blocks, which
/// allowed inflation (CVE-2018-17144).
fn check_duplicate_inputs(tx: &Transaction) -> Result<(), RuleError> {
    if tx.inputs.len() < 2 {
        return Ok(());
    }
    let mut seen = HashSet::with_capacity(tx.inputs.len());
    for input in &tx.inputs {
        if !seen.insert(input.previous_output) {
            violation(RuleError::DuplicateInput { outpoint: input.previous_output })?;
        }
    }
    Ok(())
}

/// A coinbase script must be 2 to 100 bytes long. Other transactions must not have null outpoints.
fn check_input_references(tx: &Transaction) -> Result<(), RuleError> {
    if tx.is_coinbase() {
        let script_len = tx.inputs[0].script_sig.len();
        if !COINBASE_SCRIPT_LEN.contains(&script_len) {
            violation(RuleError::CoinbaseScriptLength { found: script_len })?;
        }
        return Ok(());
    }
    match tx.inputs.iter().position(|input| input.previous_output == OutPoint::NULL) {
        Some(index) => violation(RuleError::NullInput { index }),
        None => Ok(()),
    }
}

/// Checks a transaction's inputs, except their scripts (Bitcoin Core's `CheckTxInputs` and
/// `SequenceLocks`). The coins must exist, be mature, satisfy their relative lock times and cover
/// the outputs. Returns the fee and the spent coins in input order.
///
/// The transaction must have passed the context-free checks and must not be a coinbase.
///
/// # Errors
/// The first rule violated.
pub fn check_transaction_inputs(
    spec: &ChainSpec,
    tx: &Transaction,
    context: &SpendContext<'_>,
    view: &impl UtxoView,
) -> Result<(Amount, Vec<Coin>), RuleError> {
    let value_out = output_sum(tx)?;
    let mut value_in = Amount::ZERO;
    let mut spent = Vec::with_capacity(tx.inputs.len());
    for (index, input) in tx.inputs.iter().enumerate() {
        let outpoint = input.previous_output;
        let coin = view.coin(&outpoint).ok_or(RuleError::MissingCoin { outpoint });
        let coin =
            or_placeholder(coin, || placeholder_coin(input, value_out.checked_sub(value_in)))?;

        check_maturity(spec, outpoint, &coin, context.height)?;
        if !sequence_lock_passed(
            tx.version,
            input.sequence,
            &coin,
            context.height,
            context.median_time_past,
            context.median_time_at,
        ) {
            violation(RuleError::SequenceLock { index })?;
        }

        let new_value_in = value_in.checked_add(coin.value).ok_or(RuleError::InputSum);
        value_in = or_placeholder(new_value_in, || Amount::MAX)?;
        spent.push(coin);
    }

    let fee = value_in
        .checked_sub(value_out)
        .ok_or(RuleError::InputsBelowOutputs { inputs: value_in, outputs: value_out });
    let fee = or_placeholder(fee, || Amount::ZERO)?;
    Ok((fee, spent))
}

/// A coinbase output is spendable only after `coinbase_maturity` blocks, because a reorg could
/// erase it.
fn check_maturity(
    spec: &ChainSpec,
    outpoint: OutPoint,
    coin: &Coin,
    height: u32,
) -> Result<(), RuleError> {
    let depth = height.saturating_sub(coin.height);
    if coin.is_coinbase && depth < spec.coinbase_maturity {
        violation(RuleError::ImmatureCoinbase {
            outpoint,
            depth,
            maturity: spec.coinbase_maturity,
        })?;
    }
    Ok(())
}

/// The script checks of one transaction, self-contained so that they can run on any thread.
#[derive(Debug, Clone)]
pub struct ScriptChecks<'a> {
    /// The transaction.
    pub tx: &'a Transaction,
    /// The key hash of each spent coin, in the order of the inputs.
    pub key_hashes: Vec<PubkeyHash>,
}

impl<'a> ScriptChecks<'a> {
    /// Creates the checks for `tx`. `spent` holds its spent coins in input order.
    pub fn new(tx: &'a Transaction, spent: &[Coin]) -> Self {
        Self { tx, key_hashes: spent.iter().map(|coin| coin.pubkey_hash).collect() }
    }

    /// Verifies that every input script is exactly a signature and a public key, that the key
    /// matches the spent coin, and that the signature is valid.
    ///
    /// # Errors
    /// The first failure in input order.
    pub fn verify(&self) -> Result<(), RuleError> {
        let digests = SighashCache::new(self.tx);
        verify_scripts(self.tx, &self.key_hashes, &digests, 0..self.key_hashes.len())
    }
}

/// The script checks of one transaction, for splitting its inputs among several threads.
pub struct SharedScriptChecks {
    key_hashes: Vec<PubkeyHash>,
    /// The sighash midstates, computed by the first thread that needs them. Recomputing them for
    /// each range of inputs would multiply the hashing cost (CVE-2013-2292).
    digests: OnceLock<SighashCache>,
}

impl From<ScriptChecks<'_>> for SharedScriptChecks {
    fn from(checks: ScriptChecks<'_>) -> Self {
        Self { key_hashes: checks.key_hashes, digests: OnceLock::new() }
    }
}

impl SharedScriptChecks {
    /// Number of inputs.
    pub fn inputs(&self) -> usize {
        self.key_hashes.len()
    }

    /// Like [`ScriptChecks::verify`], for a range of inputs. `tx` must be the transaction that
    /// these checks were created from.
    ///
    /// # Errors
    /// The first failure in the range.
    pub(crate) fn verify_inputs(
        &self,
        tx: &Transaction,
        range: Range<usize>,
    ) -> Result<(), RuleError> {
        self.with_digests(tx, &range, |digests| {
            verify_scripts(tx, &self.key_hashes, digests, range.clone())
        })
    }

    /// The key hash of the coin that an input spends.
    pub(super) fn key_hash(&self, input: usize) -> &PubkeyHash {
        &self.key_hashes[input]
    }

    /// Calls `verify` with the sighash midstates for a range of the inputs of `tx`.
    pub(super) fn with_digests<T>(
        &self,
        tx: &Transaction,
        range: &Range<usize>,
        verify: impl FnOnce(&SighashCache) -> T,
    ) -> T {
        if range.len() == self.inputs() {
            // This thread verifies all inputs, so the cache need not be shared.
            verify(&SighashCache::new(tx))
        } else {
            verify(self.digests.get_or_init(|| SighashCache::new(tx)))
        }
    }

    /// Bytes hashed through the shared sighash cache.
    pub fn hashed_bytes(&self) -> usize {
        self.digests.get().map_or(0, SighashCache::hashed_bytes)
    }
}

/// Verifies the P2PKH scripts of the inputs in `range`, one at a time, and returns the first
/// failure. `key_hashes` has one entry for each input of `tx`, not only for those in `range`.
fn verify_scripts(
    tx: &Transaction,
    key_hashes: &[PubkeyHash],
    digests: &SighashCache,
    range: Range<usize>,
) -> Result<(), RuleError> {
    let inputs = tx.inputs.iter().zip(key_hashes).enumerate();
    for (index, (input, expected)) in inputs.skip(range.start).take(range.len()) {
        let (signature, key) = match parse_script_sig(&input.script_sig) {
            Ok(parts) => parts,
            Err(reason) => {
                violation(RuleError::InputScript { index, reason })?;
                continue;
            }
        };
        let key_hash = key.pubkey_hash();
        if key_hash != *expected {
            violation(RuleError::WrongKey { index, expected: *expected, found: key_hash })?;
        }
        let digest = digests.signature_hash(index, &Script::p2pkh(expected));
        if !verify(&key, &digest, &signature) {
            violation(RuleError::BadSignature { index })?;
        }
    }
    Ok(())
}
