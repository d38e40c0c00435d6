//! Consensus rule violations, with one variant per rule.

use strum::VariantNames;

use crate::keys::ScriptSigError;
use crate::primitives::{
    Amount, AmountError, CompactTarget, MerkleRoot, OutPoint, PubkeyHash, TargetError,
};

/// A violated consensus rule, with the expected and actual values.
#[derive(
    Debug, Clone, PartialEq, Eq, thiserror::Error, strum::IntoStaticStr, strum::VariantNames,
)]
pub enum RuleError {
    // Headers
    /// The compact target is negative, zero or overflows.
    #[error("invalid compact target {bits}: {reason}")]
    TargetInvalid {
        /// The header's bits.
        bits: CompactTarget,
        /// The reason why the bits are invalid.
        reason: TargetError,
    },
    /// The target is easier than the network allows.
    #[error("target {found} is easier than the proof-of-work limit {limit}")]
    TargetAboveLimit {
        /// The header's bits.
        found: CompactTarget,
        /// The network's limit.
        limit: CompactTarget,
    },
    /// The hash does not meet the header's own target.
    #[error("block hash does not meet the target {bits}")]
    HighHash {
        /// The header's bits.
        bits: CompactTarget,
    },
    /// The target differs from the one that the difficulty adjustment requires.
    #[error("incorrect target {found}, expected {expected}")]
    WrongBits {
        /// The required bits.
        expected: CompactTarget,
        /// The header's bits.
        found: CompactTarget,
    },
    /// The timestamp is not after the median time past.
    #[error("timestamp {time} is not after the median time past {median}")]
    TimeTooOld {
        /// The header's timestamp, in Unix seconds.
        time: u32,
        /// The parent's median time past.
        median: u32,
    },
    /// The timestamp is too far ahead of the local clock. The header may become valid later.
    #[error("timestamp {time} is too far ahead of the local clock (current limit {limit})")]
    TimeTooNew {
        /// The header's timestamp, in Unix seconds.
        time: u32,
        /// The latest timestamp currently accepted.
        limit: u64,
    },
    /// The block version is obsolete under BIP34, BIP65 and BIP66.
    #[error("block version {0} is obsolete, at least 4 is required")]
    VersionTooOld(i32),

    // Block bodies
    /// The transactions are not the ones the header commits to.
    #[error("merkle root mismatch: computed {found}, the header has {expected}")]
    MerkleRootMismatch {
        /// The merkle root in the header.
        expected: MerkleRoot,
        /// The merkle root computed from the transactions.
        found: MerkleRoot,
    },
    /// The transaction list duplicates its last transactions (CVE-2012-2459).
    #[error("mutated merkle tree: the transaction list contains duplicates")]
    MerkleTreeMutated,
    /// A transaction of 64 bytes can be mistaken for two nodes of the merkle tree (CVE-2017-12842).
    #[error("transaction {index} is 64 bytes long, like an inner merkle tree node")]
    SixtyFourByteTransaction {
        /// Index of the transaction in the block.
        index: usize,
    },
    /// The block exceeds the size limit.
    #[error("block size is {found} bytes, limit {limit}")]
    BlockTooLarge {
        /// The serialized size in bytes.
        found: usize,
        /// The network's limit.
        limit: u32,
    },
    /// The block exceeds the sigop limit.
    #[error("block has {found} signature operations, limit {limit}")]
    TooManySigops {
        /// The block's sigop count.
        found: usize,
        /// The network's limit.
        limit: u32,
    },
    /// The block is empty, or its first transaction is not a coinbase.
    #[error("the first transaction is not a coinbase")]
    CoinbaseMissing,
    /// A transaction other than the first is a coinbase.
    #[error("transaction {index} is a second coinbase")]
    CoinbaseNotFirst {
        /// Index of the transaction in the block.
        index: usize,
    },
    /// The coinbase does not begin with the block's height (BIP34).
    #[error("the coinbase script does not start with the block height {height}")]
    CoinbaseHeight {
        /// The block's height.
        height: u32,
    },
    /// The coinbase claims more than the subsidy plus fees.
    #[error("the coinbase pays {paid}, but subsidy plus fees are {allowed}")]
    CoinbaseAmount {
        /// The total of the coinbase outputs.
        paid: Amount,
        /// The subsidy plus fees.
        allowed: Amount,
    },

    // Transactions, context-free
    /// The transaction version is neither 1 nor 2.
    #[error("unsupported transaction version {0}, expected 1 or 2")]
    TransactionVersion(i32),
    /// The transaction has no inputs.
    #[error("the transaction has no inputs")]
    NoInputs,
    /// The transaction has no outputs.
    #[error("the transaction has no outputs")]
    NoOutputs,
    /// The transaction exceeds the block size limit or 1,000,000 bytes.
    #[error("transaction size is {found} bytes, limit {limit}")]
    TransactionTooLarge {
        /// The serialized size in bytes.
        found: usize,
        /// The lower of the two limits.
        limit: u32,
    },
    /// An output value exceeds `MAX_MONEY`.
    #[error("output {index}: {reason}")]
    OutputValue {
        /// Index of the output.
        index: usize,
        /// The reason why the value is invalid.
        reason: AmountError,
    },
    /// The total output value exceeds `MAX_MONEY`.
    #[error("the total output value exceeds the maximum supply")]
    OutputSum,
    /// An output script is not P2PKH.
    #[error("output {index} is not pay-to-public-key-hash, the only supported script type")]
    OutputScript {
        /// Index of the output.
        index: usize,
    },
    /// The transaction spends the same outpoint twice (CVE-2018-17144).
    #[error("{outpoint} is spent twice in one transaction")]
    DuplicateInput {
        /// The spent outpoint.
        outpoint: OutPoint,
    },
    /// The coinbase script is not 2 to 100 bytes long.
    #[error("the coinbase script has {found} bytes, expected 2 to 100")]
    CoinbaseScriptLength {
        /// The script length in bytes.
        found: usize,
    },
    /// A non-coinbase transaction has a null outpoint.
    #[error("input {index} has a null outpoint")]
    NullInput {
        /// Index of the input.
        index: usize,
    },

    // Transactions, contextual
    /// The lock time has not passed (BIP113).
    #[error("the transaction's lock time {lock_time} has not passed")]
    NotFinal {
        /// The lock time: a block height or a Unix time.
        lock_time: u32,
    },
    /// A relative lock time has not passed (BIP68).
    #[error("the relative lock time of input {index} has not passed")]
    SequenceLock {
        /// Index of the input.
        index: usize,
    },
    /// An input is missing from the UTXO set.
    #[error("{outpoint} does not exist or is already spent")]
    MissingCoin {
        /// The spent outpoint.
        outpoint: OutPoint,
    },
    /// The transaction spends an immature coinbase output.
    #[error("{outpoint} is an immature coinbase output: depth {depth}, required {maturity}")]
    ImmatureCoinbase {
        /// The spent outpoint.
        outpoint: OutPoint,
        /// The spending height minus the coinbase height.
        depth: u32,
        /// The required depth.
        maturity: u32,
    },
    /// The total input value exceeds `MAX_MONEY`.
    #[error("the total input value exceeds the maximum supply")]
    InputSum,
    /// The total output value exceeds the total input value.
    #[error("the output value ({outputs}) exceeds the input value ({inputs})")]
    InputsBelowOutputs {
        /// The sum of the inputs.
        inputs: Amount,
        /// The sum of the outputs.
        outputs: Amount,
    },
    /// The block's fees, with or without the subsidy, exceed `MAX_MONEY`.
    #[error("the total fees exceed the maximum supply")]
    FeeSum,

    // Scripts
    /// An input script is not a canonical P2PKH `scriptSig`.
    #[error("invalid script in input {index}: {reason}")]
    InputScript {
        /// Index of the input.
        index: usize,
        /// The reason why the script is invalid.
        reason: ScriptSigError,
    },
    /// The public key does not match the key hash of the spent output.
    #[error(
        "the public key of input {index} hashes to {found}, but the spent output pays to {expected}"
    )]
    WrongKey {
        /// Index of the input.
        index: usize,
        /// The key hash in the spent output.
        expected: PubkeyHash,
        /// The hash of the supplied public key.
        found: PubkeyHash,
    },
    /// Signature verification failed.
    #[error("invalid signature in input {index}")]
    BadSignature {
        /// Index of the input.
        index: usize,
    },
}

/// Classifies a rule violation by whether the block hash may be marked invalid (a subset of Bitcoin
/// Core's `BlockValidationResult`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockValidationResult {
    /// The block is permanently invalid.
    Invalid,
    /// The body does not match the header. The genuine body may still arrive, so the hash must not
    /// be marked invalid.
    Mutated,
    /// The timestamp is too far in the future. The block may become valid later.
    Future,
}

impl RuleError {
    /// The variant names of all rules.
    pub const NAMES: &'static [&'static str] = Self::VARIANTS;

    /// The variant name of this rule.
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// Classifies this violation: the block is permanently invalid, a mutated copy, or too new.
    pub const fn validation_result(&self) -> BlockValidationResult {
        match self {
            Self::MerkleRootMismatch { .. }
            | Self::MerkleTreeMutated
            | Self::SixtyFourByteTransaction { .. } => BlockValidationResult::Mutated,
            Self::TimeTooNew { .. } => BlockValidationResult::Future,
            Self::TargetInvalid { .. }
            | Self::TargetAboveLimit { .. }
            | Self::HighHash { .. }
            | Self::WrongBits { .. }
            | Self::TimeTooOld { .. }
            | Self::VersionTooOld(_)
            | Self::BlockTooLarge { .. }
            | Self::TooManySigops { .. }
            | Self::CoinbaseMissing
            | Self::CoinbaseNotFirst { .. }
            | Self::CoinbaseHeight { .. }
            | Self::CoinbaseAmount { .. }
            | Self::TransactionVersion(_)
            | Self::NoInputs
            | Self::NoOutputs
            | Self::TransactionTooLarge { .. }
            | Self::OutputValue { .. }
            | Self::OutputSum
            | Self::OutputScript { .. }
            | Self::DuplicateInput { .. }
            | Self::CoinbaseScriptLength { .. }
            | Self::NullInput { .. }
            | Self::NotFinal { .. }
            | Self::SequenceLock { .. }
            | Self::MissingCoin { .. }
            | Self::ImmatureCoinbase { .. }
            | Self::InputSum
            | Self::InputsBelowOutputs { .. }
            | Self::FeeSum
            | Self::InputScript { .. }
            | Self::WrongKey { .. }
            | Self::BadSignature { .. } => BlockValidationResult::Invalid,
        }
    }

    /// The reject reason. It matches Bitcoin Core's wherever Core has the same rule.
    pub const fn reject_reason(&self) -> &'static str {
        match self {
            Self::TargetInvalid { .. } | Self::TargetAboveLimit { .. } | Self::HighHash { .. } => {
                "high-hash"
            }
            Self::WrongBits { .. } => "bad-diffbits",
            Self::TimeTooOld { .. } => "time-too-old",
            Self::TimeTooNew { .. } => "time-too-new",
            Self::VersionTooOld(_) => "bad-version",
            Self::MerkleRootMismatch { .. } => "bad-txnmrklroot",
            Self::MerkleTreeMutated => "bad-txns-duplicate",
            Self::SixtyFourByteTransaction { .. } => "bad-txns-64-bytes",
            Self::BlockTooLarge { .. } => "bad-blk-length",
            Self::TooManySigops { .. } => "bad-blk-sigops",
            Self::CoinbaseMissing => "bad-cb-missing",
            Self::CoinbaseNotFirst { .. } => "bad-cb-multiple",
            Self::CoinbaseHeight { .. } => "bad-cb-height",
            Self::CoinbaseAmount { .. } => "bad-cb-amount",
            Self::TransactionVersion(_) => "bad-txns-version",
            Self::NoInputs => "bad-txns-vin-empty",
            Self::NoOutputs => "bad-txns-vout-empty",
            Self::TransactionTooLarge { .. } => "bad-txns-oversize",
            // Bitcoin Core reads the value as a signed number.
            Self::OutputValue { reason: AmountError::TooLarge { units }, .. }
                if units.cast_signed() < 0 =>
            {
                "bad-txns-vout-negative"
            }
            Self::OutputValue { .. } => "bad-txns-vout-toolarge",
            Self::OutputSum => "bad-txns-txouttotal-toolarge",
            Self::OutputScript { .. } => "bad-txns-vout-not-p2pkh",
            Self::DuplicateInput { .. } => "bad-txns-inputs-duplicate",
            Self::CoinbaseScriptLength { .. } => "bad-cb-length",
            Self::NullInput { .. } => "bad-txns-prevout-null",
            Self::NotFinal { .. } => "bad-txns-nonfinal",
            Self::SequenceLock { .. } => "non-BIP68-final",
            Self::MissingCoin { .. } => "bad-txns-inputs-missingorspent",
            Self::ImmatureCoinbase { .. } => "bad-txns-premature-spend-of-coinbase",
            Self::InputSum => "bad-txns-inputvalues-outofrange",
            Self::InputsBelowOutputs { .. } => "bad-txns-in-belowout",
            Self::FeeSum => "bad-txns-accumulated-fee-outofrange",
            Self::InputScript { .. } | Self::WrongKey { .. } | Self::BadSignature { .. } => {
                "mandatory-script-verify-flag-failed"
            }
        }
    }
}
