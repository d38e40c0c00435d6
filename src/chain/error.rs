//! Errors from submitting blocks and from opening the chain.

use quarry_core::consensus::{BlockValidationResult, RuleError};
use quarry_core::primitives::BlockHash;

use crate::storage::StorageError;

/// The reason why a header, block or chain command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The block violates a consensus rule and is permanently invalid.
    #[error("invalid: {0}")]
    Invalid(RuleError),
    /// The body is not the one that the header commits to. The header is not marked invalid.
    #[error("block body does not match its header: {0}")]
    Mutated(RuleError),
    /// The timestamp is too far in the future. The block may be accepted later.
    #[error("block timestamp {time} is too far ahead of the local clock (current limit {limit})")]
    Future {
        /// The header's timestamp, in Unix seconds.
        time: u32,
        /// The latest timestamp currently accepted.
        limit: u64,
    },
    /// The block is already marked invalid.
    #[error("block {0} is marked invalid")]
    KnownInvalid(BlockHash),
    /// The block descends from an invalid block.
    #[error("parent block {0} is invalid")]
    InvalidParent(BlockHash),
    /// The parent header is unknown.
    #[error("parent block {0} is unknown")]
    UnknownParent(BlockHash),
    /// The command names an unknown block, or tries to invalidate the genesis block.
    #[error("block {0} is unknown, or is the genesis block, which cannot be invalidated")]
    UnknownBlock(BlockHash),
    /// The chain thread has stopped.
    #[error("the chain is stopping")]
    Stopped,
    /// A local storage failure, unrelated to the block. The node must shut down.
    #[error("storage: {0}")]
    Storage(#[from] StorageError),
}

impl SubmitError {
    /// The reject reason reported over RPC.
    pub const fn reject_reason(&self) -> &'static str {
        match self {
            Self::Invalid(rule) | Self::Mutated(rule) => rule.reject_reason(),
            Self::Future { .. } => "time-too-new",
            Self::KnownInvalid(_) => "duplicate-invalid",
            Self::InvalidParent(_) => "bad-prevblk",
            Self::UnknownParent(_) => "prev-blk-not-found",
            Self::UnknownBlock(_) => "not-found",
            Self::Stopped => "stopping",
            Self::Storage(_) => "storage",
        }
    }

    /// Whether the block or its ancestry caused the error, rather than the clock, storage or a
    /// shutdown. For a locally mined block, this means that the template cannot be trusted.
    pub const fn blames_block(&self) -> bool {
        match self {
            Self::Invalid(_)
            | Self::Mutated(_)
            | Self::KnownInvalid(_)
            | Self::InvalidParent(_)
            | Self::UnknownParent(_)
            | Self::UnknownBlock(_) => true,
            Self::Future { .. } | Self::Stopped | Self::Storage(_) => false,
        }
    }
}

impl From<RuleError> for SubmitError {
    fn from(rule: RuleError) -> Self {
        match (rule.validation_result(), rule) {
            (_, RuleError::TimeTooNew { time, limit }) => Self::Future { time, limit },
            (BlockValidationResult::Mutated, rule) => Self::Mutated(rule),
            (BlockValidationResult::Invalid | BlockValidationResult::Future, rule) => {
                Self::Invalid(rule)
            }
        }
    }
}

/// An error opening the chain.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    /// A storage error.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// The data directory belongs to another network.
    #[error(
        "data directory {path} belongs to another network; differing fields (stored / \
         requested):\n  {}\nuse another --datadir, or the --chain it was created with",
        .differences.join("\n  ")
    )]
    OtherNetwork {
        /// Path of the database.
        path: String,
        /// The differing chain spec fields, each with its stored and requested value.
        differences: Vec<String>,
    },
    /// The stored records contradict each other.
    #[error("the stored chain is corrupt: {0}")]
    Damaged(String),
    /// A thread could not be spawned.
    #[error("cannot start a chain thread: {0}")]
    Thread(std::io::Error),
}
