//! Reject reasons for transactions, and the errors of the mempool thread and of its queries.

use quarry_chain::storage::StorageError;
use quarry_core::consensus::RuleError;
use quarry_core::primitives::{Amount, OutPoint, Txid};

/// The reason a transaction was rejected from the mempool.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RejectError {
    /// The transaction violates a consensus rule.
    #[error(transparent)]
    Rule(RuleError),
    /// The transaction is a coinbase.
    #[error("a coinbase transaction is only valid in a block")]
    Coinbase,
    /// The transaction's lock time bars it from the next block.
    #[error("lock time {lock_time} has not been reached at the next block")]
    NotFinal {
        /// The lock time: a block height or a Unix time.
        lock_time: u32,
    },
    /// An input is in neither the UTXO set nor the mempool. The transaction may be an orphan.
    #[error("input {outpoint} is unknown or already spent in the chain")]
    MissingInputs {
        /// The missing outpoint.
        outpoint: OutPoint,
    },
    /// The transaction is already in the mempool.
    #[error("the transaction is already in the mempool")]
    AlreadyInMempool,
    /// The transaction is already confirmed.
    #[error("the transaction is already in the chain")]
    AlreadyKnown,
    /// The transaction double-spends a mempool transaction, and RBF does not apply because it is
    /// being re-added after a reorg or is part of a CPFP package.
    #[error("input {outpoint} is already spent by mempool transaction {other}")]
    Conflict {
        /// The outpoint that both transactions spend.
        outpoint: OutPoint,
        /// The conflicting mempool transaction.
        other: Txid,
    },
    /// The transaction would replace one of its own parents.
    #[error("the transaction spends an output of {parent}, which it would replace")]
    SpendsReplaced {
        /// The parent that would be replaced.
        parent: Txid,
    },
    /// BIP125 rule 2: the replacement has an unconfirmed parent that the originals do not have.
    #[error(
        "the replacement adds an unconfirmed input from {parent}, which the original transactions \
         do not spend from"
    )]
    NewUnconfirmed {
        /// The new unconfirmed parent.
        parent: Txid,
    },
    /// The replacement's fee rate does not exceed that of a transaction it would evict.
    #[error(
        "fee rate {found} sat/kvB must exceed the {rate} sat/kvB of {other}, which it would replace"
    )]
    ReplacementRate {
        /// The replacement's fee rate, in sat/kvB.
        found: u64,
        /// The transaction that would be evicted.
        other: Txid,
        /// The fee rate of `other`, in sat/kvB. If `other` is a descendant of a direct conflict,
        /// this includes its ancestors.
        rate: u64,
    },
    /// BIP125 rules 3 and 4: the replacement does not pay the evicted fees plus its own relay.
    #[error(
        "fee {fee} is too low to replace the conflicting transactions: at least {required} is \
         required"
    )]
    ReplacementFee {
        /// The fee paid.
        fee: Amount,
        /// The minimum fee.
        required: Amount,
    },
    /// Package RBF: the child does not raise the package's fee rate above the parent's.
    #[error(
        "package fee rate {found} sat/kvB must exceed the parent's fee rate of {parent} sat/kvB"
    )]
    ChildRate {
        /// The package's fee rate, in sat/kvB.
        found: u64,
        /// The parent's fee rate, in sat/kvB.
        parent: u64,
    },
    /// BIP125 rule 5: the replacement would evict too many transactions.
    #[error(
        "the replacement would evict {found} transactions including descendants, limit {limit}"
    )]
    TooManyReplaced {
        /// Number of transactions that would be evicted.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// The transaction is a replacement, in a `testmempoolaccept` call with several transactions.
    #[error(
        "the transaction would replace {other}, but replacement is not allowed when testing a \
         package"
    )]
    ReplacementInPackage {
        /// A transaction that would be replaced.
        other: Txid,
    },
    /// Policy: the transaction is too large.
    #[error("transaction size {found} bytes exceeds the relay limit of {limit}")]
    TooLarge {
        /// Serialized size in bytes.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// Policy: the transaction has too many signature operations (one per output).
    #[error("{found} signature operations exceed the relay limit of {limit}")]
    TooManySigops {
        /// Number of signature operations.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// Policy: an output is below the dust limit.
    #[error("output {index} has value {value}, below the dust limit of {limit}")]
    Dust {
        /// Index of the output.
        index: usize,
        /// Value of the output.
        value: Amount,
        /// The dust limit.
        limit: Amount,
    },
    /// Policy: the fee is below the minimum relay fee.
    #[error("fee {fee} is below the minimum relay fee of {required}")]
    FeeTooLow {
        /// The fee paid.
        fee: Amount,
        /// The minimum fee.
        required: Amount,
    },
    /// The fee exceeds the submitter's `maxfeerate`.
    #[error("fee {fee} for {size} bytes exceeds the maximum of {allowed} set by maxfeerate")]
    FeeAboveLimit {
        /// The fee paid.
        fee: Amount,
        /// Serialized size in bytes.
        size: u64,
        /// The highest fee that `maxfeerate` allows for this size.
        allowed: Amount,
    },
    /// Policy: the fee is below the rolling minimum fee (`mempoolminfee`) set by earlier evictions.
    #[error(
        "fee {fee} is below the current minimum of {required}, raised because the mempool is full"
    )]
    BelowMempoolMinFee {
        /// The fee paid.
        fee: Amount,
        /// The current minimum fee.
        required: Amount,
    },
    /// Policy: the mempool is full, and the transaction was evicted as soon as it was added.
    #[error("the mempool is full of transactions with higher fee rates")]
    Full,
    /// Policy: the transaction has too many unconfirmed ancestors.
    #[error("too many unconfirmed ancestors: {found} including this transaction, limit {limit}")]
    TooLongChain {
        /// Ancestor count, including the transaction itself.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// Policy: one of the transaction's unconfirmed ancestors would have too many descendants.
    #[error(
        "ancestor {ancestor} would have too many unconfirmed descendants: {found} including \
         itself, limit {limit}"
    )]
    TooManyDescendants {
        /// The ancestor whose limit would be exceeded.
        ancestor: Txid,
        /// Descendant count, including the ancestor itself.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// Policy: the transaction with its ancestors, or an ancestor with its descendants, would be
    /// too large.
    #[error("exceeds the ancestor or descendant size limit: {found} bytes, limit {limit}")]
    PackageTooLarge {
        /// Total serialized size in bytes.
        found: u64,
        /// The maximum allowed.
        limit: u64,
    },
    /// The mempool thread has stopped because the node is shutting down.
    #[error("the node is stopping")]
    Stopped,
}

/// The broad category of a [`RejectError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectClass {
    /// The transaction is invalid regardless of chain and mempool state.
    Invalid,
    /// The transaction is already confirmed.
    InChain,
    /// An input is unknown or already spent in the chain.
    MissingInputs,
    /// A mempool transaction spends one of the same coins.
    Conflict,
    /// The fee exceeds the submitter's `maxfeerate`.
    AboveFeeLimit,
    /// The rejection depends on the current tip, the mempool's contents or local policy.
    NotNow,
    /// The mempool thread has stopped.
    Stopped,
}

impl RejectError {
    /// Returns the short reject reason, which matches Bitcoin Core's where Core has one.
    pub const fn reject_reason(&self) -> &'static str {
        match self {
            Self::Rule(error) => error.reject_reason(),
            Self::Coinbase => "coinbase",
            Self::NotFinal { .. } => "non-final",
            Self::MissingInputs { .. } => "missing-inputs",
            Self::AlreadyInMempool => "txn-already-in-mempool",
            Self::AlreadyKnown => "txn-already-known",
            Self::Conflict { .. } => "txn-mempool-conflict",
            Self::SpendsReplaced { .. } => "bad-txns-spends-conflicting-tx",
            Self::NewUnconfirmed { .. } => "replacement-adds-unconfirmed",
            Self::ReplacementRate { .. } | Self::ReplacementFee { .. } | Self::ChildRate { .. } => {
                "insufficient fee"
            }
            Self::TooManyReplaced { .. } => "too many potential replacements",
            Self::ReplacementInPackage { .. } => "bip125-replacement-disallowed",
            Self::TooLarge { .. } => "tx-size",
            Self::TooManySigops { .. } => "bad-txns-too-many-sigops",
            Self::Dust { .. } => "dust",
            Self::FeeTooLow { .. } => "min relay fee not met",
            Self::FeeAboveLimit { .. } => "max-fee-exceeded",
            Self::BelowMempoolMinFee { .. } => "mempool min fee not met",
            Self::Full => "mempool full",
            Self::TooLongChain { .. }
            | Self::TooManyDescendants { .. }
            | Self::PackageTooLarge { .. } => "too-long-mempool-chain",
            Self::Stopped => "stopped",
        }
    }

    /// Returns the category of this rejection.
    pub const fn class(&self) -> RejectClass {
        match self {
            Self::Rule(error) if is_invalid_on_every_branch(error) => RejectClass::Invalid,
            Self::Coinbase => RejectClass::Invalid,
            Self::AlreadyKnown => RejectClass::InChain,
            Self::MissingInputs { .. } => RejectClass::MissingInputs,
            Self::Conflict { .. } => RejectClass::Conflict,
            Self::FeeAboveLimit { .. } => RejectClass::AboveFeeLimit,
            Self::Rule(_)
            | Self::NotFinal { .. }
            | Self::AlreadyInMempool
            | Self::SpendsReplaced { .. }
            | Self::NewUnconfirmed { .. }
            | Self::ReplacementRate { .. }
            | Self::ReplacementFee { .. }
            | Self::ChildRate { .. }
            | Self::TooManyReplaced { .. }
            | Self::ReplacementInPackage { .. }
            | Self::TooLarge { .. }
            | Self::TooManySigops { .. }
            | Self::Dust { .. }
            | Self::FeeTooLow { .. }
            | Self::BelowMempoolMinFee { .. }
            | Self::Full
            | Self::TooLongChain { .. }
            | Self::TooManyDescendants { .. }
            | Self::PackageTooLarge { .. } => RejectClass::NotNow,
            Self::Stopped => RejectClass::Stopped,
        }
    }

    /// Returns whether relaying this transaction is peer misbehavior, because no honest node could
    /// have accepted it.
    ///
    /// A txid commits to the inputs and scripts, so a bad signature or amount is invalid on every
    /// branch. Rejections that depend on the tip, on arrival order or on policy are not
    /// misbehavior.
    pub fn is_misbehavior(&self) -> bool {
        self.class() == RejectClass::Invalid
    }
}

/// Returns whether a transaction that violates this rule is invalid on every branch.
const fn is_invalid_on_every_branch(error: &RuleError) -> bool {
    match error {
        RuleError::TransactionVersion(_)
        | RuleError::NoInputs
        | RuleError::NoOutputs
        | RuleError::TransactionTooLarge { .. }
        | RuleError::OutputValue { .. }
        | RuleError::OutputSum
        | RuleError::OutputScript { .. }
        | RuleError::DuplicateInput { .. }
        | RuleError::CoinbaseScriptLength { .. }
        | RuleError::NullInput { .. }
        | RuleError::InputSum
        | RuleError::InputsBelowOutputs { .. }
        | RuleError::InputScript { .. }
        | RuleError::WrongKey { .. }
        | RuleError::BadSignature { .. } => true,
        RuleError::NotFinal { .. }
        | RuleError::SequenceLock { .. }
        | RuleError::MissingCoin { .. }
        | RuleError::ImmatureCoinbase { .. } => false,
        // Block-level rules, which a single transaction cannot violate.
        RuleError::TargetInvalid { .. }
        | RuleError::TargetAboveLimit { .. }
        | RuleError::HighHash { .. }
        | RuleError::WrongBits { .. }
        | RuleError::TimeTooOld { .. }
        | RuleError::TimeTooNew { .. }
        | RuleError::VersionTooOld(_)
        | RuleError::MerkleRootMismatch { .. }
        | RuleError::MerkleTreeMutated
        | RuleError::SixtyFourByteTransaction { .. }
        | RuleError::BlockTooLarge { .. }
        | RuleError::TooManySigops { .. }
        | RuleError::CoinbaseMissing
        | RuleError::CoinbaseNotFirst { .. }
        | RuleError::CoinbaseHeight { .. }
        | RuleError::CoinbaseAmount { .. }
        | RuleError::FeeSum => false,
    }
}

impl From<RuleError> for RejectError {
    fn from(error: RuleError) -> Self {
        match error {
            RuleError::MissingCoin { outpoint } => Self::MissingInputs { outpoint },
            RuleError::NotFinal { lock_time } => Self::NotFinal { lock_time },
            other => Self::Rule(other),
        }
    }
}

/// A fatal error of the mempool thread. The node must shut down.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MempoolError {
    /// The UTXO set could not be read.
    #[error("the mempool cannot read the database: {0}")]
    Storage(#[from] StorageError),
}

/// A query got no response, because the mempool thread has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the mempool has stopped")]
pub struct MempoolStopped;
