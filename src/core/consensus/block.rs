//! Block rules: context-free checks, contextual checks, and connection to the UTXO set.
//!
//! `violation(error)?` returns the error. Only mutation tests can switch a rule off, and validation
//! then continues past it. In that case, `or_placeholder` supplies a stand-in for the value that
//! the failed check should have produced.

use std::sync::Arc;

use super::error::RuleError;
use super::locks::is_final;
use super::rule_switch::{or_placeholder, violation};
use super::spec::ChainSpec;
use super::transaction::{
    ScriptChecks, SpendContext, check_transaction_context_free, check_transaction_inputs,
    output_sum,
};
use crate::primitives::opcodes::{
    OP_0, OP_1, OP_CHECKMULTISIG, OP_CHECKMULTISIGVERIFY, OP_CHECKSIG, OP_CHECKSIGVERIFY,
    OP_PUSHBYTES_75, OP_PUSHDATA1, OP_PUSHDATA2, OP_PUSHDATA4,
};
use crate::primitives::{
    Amount, Block, BlockHash, BlockUndo, Coin, Encode, OutPoint, Transaction, Txid, UtxoDiff,
    UtxoView, coins_of, merkle_root,
};

/// Serialized size at which a transaction could be mistaken for an inner merkle tree node.
const INNER_NODE_LEN: usize = 64;

/// Legacy sigop count of `OP_CHECKMULTISIG` (Bitcoin Core's `MAX_PUBKEYS_PER_MULTISIG`).
const MULTISIG_SIGOPS: usize = 20;

/// A block that passed the context-free checks, with its cached hash, txids and size.
#[derive(Debug, Clone)]
pub struct CheckedBlock {
    block: Arc<Block>,
    hash: BlockHash,
    txids: Vec<Txid>,
    encoded_len: usize,
}

impl CheckedBlock {
    /// The block.
    pub const fn block(&self) -> &Arc<Block> {
        &self.block
    }

    /// The block hash.
    pub const fn hash(&self) -> BlockHash {
        self.hash
    }

    /// The txids, in block order.
    pub fn txids(&self) -> &[Txid] {
        &self.txids
    }

    /// The serialized size in bytes.
    pub const fn encoded_len(&self) -> usize {
        self.encoded_len
    }

    /// The outpoints spent by the block's non-coinbase transactions.
    pub fn spent_outpoints(&self) -> impl Iterator<Item = OutPoint> {
        self.block
            .transactions
            .iter()
            .filter(|tx| !tx.is_coinbase())
            .flat_map(|tx| tx.inputs.iter().map(|input| input.previous_output))
    }

    /// The first transaction, if it is a coinbase.
    fn coinbase(&self) -> Option<&Transaction> {
        self.block.transactions.first().filter(|tx| tx.is_coinbase())
    }

    /// Wraps a block without checking it, for blocks that were checked before they were stored.
    pub fn trusted(block: Arc<Block>, hash: BlockHash) -> Self {
        let txids = block.txids();
        let encoded_len = block.encoded_len();
        Self::hashed(block, hash, txids, encoded_len)
    }

    /// Like [`Self::trusted`], with the txids and serialized size already computed.
    pub const fn hashed(
        block: Arc<Block>,
        hash: BlockHash,
        txids: Vec<Txid>,
        encoded_len: usize,
    ) -> Self {
        Self { block, hash, txids, encoded_len }
    }
}

/// Context-free block checks (Bitcoin Core's `CheckBlock`). The caller must have checked the
/// header.
///
/// The merkle commitment is checked first. Only then does a failure prove that the block is
/// invalid, rather than that this copy was mutated.
///
/// # Errors
/// The first rule violated.
pub fn check_block_context_free(
    spec: &ChainSpec,
    block: Arc<Block>,
) -> Result<CheckedBlock, RuleError> {
    let hash = block.hash();
    check_hashed_block_context_free(spec, CheckedBlock::trusted(block, hash))
}

/// Like [`check_block_context_free`], for a block whose hashes are already computed.
///
/// # Errors
/// The first rule violated.
pub fn check_hashed_block_context_free(
    spec: &ChainSpec,
    checked: CheckedBlock,
) -> Result<CheckedBlock, RuleError> {
    let block = &checked.block;
    check_merkle_commitment(&checked)?;
    check_block_size(spec, &checked)?;
    check_coinbase_is_first(&checked)?;
    for tx in &block.transactions {
        check_transaction_context_free(spec, tx)?;
    }
    check_sigops(spec, block)?;
    Ok(checked)
}

/// Checks that the header commits to exactly these transactions: the merkle root matches, and
/// neither duplicated nor 64-byte transactions make the tree ambiguous.
fn check_merkle_commitment(checked: &CheckedBlock) -> Result<(), RuleError> {
    let expected = checked.block.header.merkle_root;
    let (computed, is_mutated) = merkle_root(&checked.txids);
    if computed != expected {
        violation(RuleError::MerkleRootMismatch { expected, found: computed })?;
    }
    if is_mutated {
        violation(RuleError::MerkleTreeMutated)?;
    }
    // No valid transaction is this short: one input and one P2PKH output already need 85 bytes.
    match checked.block.transactions.iter().position(|tx| tx.encoded_len() == INNER_NODE_LEN) {
        Some(index) => violation(RuleError::SixtyFourByteTransaction { index }),
        None => Ok(()),
    }
}

fn check_block_size(spec: &ChainSpec, checked: &CheckedBlock) -> Result<(), RuleError> {
    let size = checked.encoded_len;
    let limit = spec.max_block_size;
    if u32::try_from(size).is_ok_and(|size| size <= limit) {
        return Ok(());
    }
    violation(RuleError::BlockTooLarge { found: size, limit })
}

fn check_coinbase_is_first(checked: &CheckedBlock) -> Result<(), RuleError> {
    if checked.coinbase().is_none() {
        violation(RuleError::CoinbaseMissing)?;
    }
    match checked.block.transactions.iter().skip(1).position(Transaction::is_coinbase) {
        // The search skipped the first transaction, so its index is one too low.
        Some(index) => violation(RuleError::CoinbaseNotFirst { index: index + 1 }),
        None => Ok(()),
    }
}

/// Enforces the legacy sigop limit. Each P2PKH output counts as one, and push-only input scripts as
/// none. The coinbase script is arbitrary bytes, so it is counted as Bitcoin Core does.
fn check_sigops(spec: &ChainSpec, block: &Block) -> Result<(), RuleError> {
    let output_sigops: usize = block.transactions.iter().map(|tx| tx.outputs.len()).sum();
    let input_sigops = block.transactions.first().map_or(0, coinbase_sigops);
    let sigops = output_sigops + input_sigops;
    if u32::try_from(sigops).is_ok_and(|sigops| sigops <= spec.max_block_sigops) {
        return Ok(());
    }
    violation(RuleError::TooManySigops { found: sigops, limit: spec.max_block_sigops })
}

/// Counts the sigops in a coinbase script like Bitcoin Core's `CScript::GetSigOpCount(false)`.
/// Counting stops at a truncated push.
fn coinbase_sigops(coinbase: &Transaction) -> usize {
    let Some(input) = coinbase.inputs.first() else {
        return 0;
    };
    let mut script = input.script_sig.as_bytes();
    let mut count = 0;
    while let Some((opcode, rest)) = split_opcode(script) {
        count += match opcode {
            OP_CHECKSIG | OP_CHECKSIGVERIFY => 1,
            OP_CHECKMULTISIG | OP_CHECKMULTISIGVERIFY => MULTISIG_SIGOPS,
            _ => 0,
        };
        script = rest;
    }
    count
}

/// Returns the first opcode, and the script that follows the opcode and its pushed data. Returns
/// `None` if the script is empty or the push is truncated.
fn split_opcode(script: &[u8]) -> Option<(u8, &[u8])> {
    let (&opcode, rest) = script.split_first()?;
    let (data_len, rest) = match opcode {
        OP_0..=OP_PUSHBYTES_75 => (usize::from(opcode), rest),
        OP_PUSHDATA1 => split_push_length(rest, 1)?,
        OP_PUSHDATA2 => split_push_length(rest, 2)?,
        OP_PUSHDATA4 => split_push_length(rest, 4)?,
        _ => (0, rest),
    };
    Some((opcode, rest.get(data_len..)?))
}

/// Splits a little-endian length of `width` bytes from the rest of the script.
fn split_push_length(script: &[u8], width: usize) -> Option<(usize, &[u8])> {
    let (bytes, rest) = script.split_at_checked(width)?;
    let length = bytes.iter().rev().fold(0, |length, byte| (length << 8) | usize::from(*byte));
    Some((length, rest))
}

/// Contextual block checks (Bitcoin Core's `ContextualCheckBlock`): the BIP34 height and BIP113
/// lock times.
///
/// # Errors
/// The first rule violated.
pub fn check_block_contextual(
    block: &CheckedBlock,
    height: u32,
    median_time_past: u32,
) -> Result<(), RuleError> {
    for tx in &block.block.transactions {
        if !is_final(tx, height, median_time_past) {
            violation(RuleError::NotFinal { lock_time: tx.lock_time })?;
        }
    }
    let Some(coinbase) = block.coinbase() else {
        return violation(RuleError::CoinbaseMissing);
    };
    let script = coinbase.inputs[0].script_sig.as_bytes();
    if !script.starts_with(&height_push(height)) {
        violation(RuleError::CoinbaseHeight { height })?;
    }
    Ok(())
}

/// The BIP34 height push, as Bitcoin Core's `CScript() << height` encodes it: minimal, with `OP_1`
/// to `OP_16` for small heights.
pub fn height_push(height: u32) -> Vec<u8> {
    match u8::try_from(height) {
        Ok(0) => vec![OP_0],
        Ok(small @ 1..=16) => vec![OP_1 + small - 1],
        _ => {
            let mut script = script_number(height);
            let direct_push = u8::try_from(script.len()).expect("a height has at most 5 bytes");
            script.insert(0, direct_push);
            script
        }
    }
}

/// The minimal little-endian encoding of a number in a script (Bitcoin Core's `CScriptNum`).
fn script_number(number: u32) -> Vec<u8> {
    let mut bytes = number.to_le_bytes().to_vec();
    while bytes.last() == Some(&0) {
        bytes.pop();
    }
    // The top bit is the sign bit, so a number that sets it needs an extra zero byte.
    if bytes.last().is_some_and(|top| top & 0x80 != 0) {
        bytes.push(0);
    }
    bytes
}

/// The chain context in which a block is connected.
pub struct ConnectContext<'a> {
    /// Height of the block.
    pub height: u32,
    /// Median time past of the block's parent.
    pub median_time_past: u32,
    /// Returns the median time past of the block's ancestor at a given height.
    pub median_time_at: &'a dyn Fn(u32) -> u32,
}

/// The effects of connecting a block.
#[derive(Debug)]
pub struct BlockEffect<'a> {
    /// The changes to the UTXO set.
    pub diff: UtxoDiff,
    /// The undo data.
    pub undo: BlockUndo,
    /// The sum of the fees.
    pub fees: Amount,
    /// Script checks that must pass before the effects are applied, each with its transaction's
    /// index in the block.
    pub script_checks: Vec<(usize, ScriptChecks<'a>)>,
}

/// The parent's UTXO set with the changes of the block so far applied on top.
struct Overlay<'v, V> {
    diff: &'v UtxoDiff,
    base: &'v V,
}

impl<V: UtxoView> UtxoView for Overlay<'_, V> {
    fn coin(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.diff.coin_over(outpoint, self.base)
    }
}

/// Connects a block to its parent's UTXO set (Bitcoin Core's `ConnectBlock`).
///
/// `view` must cover every outpoint in [`CheckedBlock::spent_outpoints`]. Transactions for which
/// `is_verified` returns true are left out of the returned script checks.
///
/// BIP30 (no duplicate of an unspent txid) holds by construction: every coinbase after genesis
/// starts with its height, so coinbases are unique, and therefore all transactions are.
///
/// # Errors
/// The first rule violated.
pub fn connect_block<'a>(
    spec: &ChainSpec,
    block: &'a CheckedBlock,
    context: &ConnectContext<'_>,
    view: &impl UtxoView,
    is_verified: &dyn Fn(&Txid) -> bool,
) -> Result<BlockEffect<'a>, RuleError> {
    let spend_context = SpendContext {
        height: context.height,
        median_time_past: context.median_time_past,
        median_time_at: context.median_time_at,
    };
    let transactions = &block.block.transactions;
    let input_count = block.spent_outpoints().count();
    let output_count = transactions.iter().map(|tx| tx.outputs.len()).sum();

    let mut diff = UtxoDiff::with_capacity(input_count, output_count);
    let mut undo = BlockUndo { spent: Vec::with_capacity(input_count) };
    let mut fees = Amount::ZERO;
    let mut script_checks = Vec::new();
    for (index, (tx, txid)) in transactions.iter().zip(&block.txids).enumerate() {
        if !tx.is_coinbase() {
            let overlay = Overlay { diff: &diff, base: view };
            let (fee, spent) = check_transaction_inputs(spec, tx, &spend_context, &overlay)?;
            fees = add_fee(fees, fee)?;
            if !is_verified(txid) {
                script_checks.push((index, ScriptChecks::new(tx, &spent)));
            }
            for (input, coin) in tx.inputs.iter().zip(&spent) {
                diff.spend(input.previous_output, *coin);
            }
            undo.spent.extend(spent);
        }
        for (outpoint, coin) in coins_of(tx, *txid, context.height, tx.is_coinbase()) {
            diff.create(outpoint, coin);
        }
    }

    check_coinbase_amount(spec, block, context.height, fees)?;
    Ok(BlockEffect { diff, undo, fees, script_checks })
}

/// Adds a fee to a total, which must not exceed `MAX_MONEY`.
fn add_fee(sum: Amount, fee: Amount) -> Result<Amount, RuleError> {
    let sum = sum.checked_add(fee).ok_or(RuleError::FeeSum);
    or_placeholder(sum, || Amount::MAX)
}

/// The coinbase may claim at most the subsidy plus the fees.
fn check_coinbase_amount(
    spec: &ChainSpec,
    block: &CheckedBlock,
    height: u32,
    fees: Amount,
) -> Result<(), RuleError> {
    let Some(coinbase) = block.coinbase() else {
        return violation(RuleError::CoinbaseMissing);
    };
    let paid = output_sum(coinbase)?;
    let allowed = add_fee(spec.subsidy_at(height), fees)?;
    if paid > allowed {
        violation(RuleError::CoinbaseAmount { paid, allowed })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    // B8: the encodings produced by Bitcoin Core's `CScript << int64_t`.
    /// Covers scenario B8.
    #[test]
    fn heights_are_pushed_in_the_shortest_form() {
        for (height, push) in [
            (0, "00"),
            (1, "51"),
            (16, "60"),
            (17, "0111"),
            (127, "017f"),
            (128, "028000"),
            (255, "02ff00"),
            (256, "020001"),
            (32_767, "02ff7f"),
            (32_768, "03008000"),
            (8_388_608, "0400008000"),
            (u32::MAX, "05ffffffff00"),
        ] {
            assert_eq!(hex::encode(height_push(height)), push, "{height}");
        }
    }

    /// Covers scenario B14.
    #[test]
    fn coinbase_sigops_match_bitcoin_core() {
        let count = |script: &[u8]| {
            let mut tx = ChainSpec::regtest().genesis_block().transactions.remove(0);
            tx.inputs[0].script_sig = crate::primitives::Script::from(script.to_vec());
            coinbase_sigops(&tx)
        };
        assert_eq!(count(&[0xac, 0xad, 0xae, 0xaf]), 42);
        assert_eq!(count(&[1, 0xac, 0xac]), 1);
        assert_eq!(count(&[0xac, 5, 0xac]), 1, "counting stops at a truncated push");
        assert_eq!(count(&[76, 1, 0xac, 0xac]), 1);
        assert_eq!(count(&[77, 1, 0, 0xac, 0xac]), 1);
        assert_eq!(count(&[78, 0xff, 0xff, 0xff, 0xff, 0xac]), 0);
    }
}
