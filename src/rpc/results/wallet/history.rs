//! Results of the methods that read or rescan the wallet's history.

use std::collections::BTreeSet;

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{BlockId, DecodedOutput, DecodedTransaction, SignedAmount};

/// An output that the wallet sent or received, with its transaction.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct HistoryEntry {
    /// The output.
    #[serde(flatten)]
    pub(crate) transfer: TransferEntry,
    /// The output's transaction.
    #[serde(flatten)]
    pub(crate) transaction: WalletTransaction,
}

/// The wallet's history since a block.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ListSinceBlock<T = Vec<HistoryEntry>> {
    /// One entry for each output sent or received. Confirmed transactions come first, oldest first.
    pub(crate) transactions: T,
    /// The entries of the blocks that a reorg has disconnected, even if their transactions have
    /// confirmed again. Present if `include_removed` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) removed: Option<Vec<HistoryEntry>>,
    /// The hash of the block that has `target_confirmations` confirmations. Pass it to the next
    /// call to poll without gaps.
    pub(crate) lastblock: BlockHash,
}

/// A wallet transaction.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct GetTransaction {
    /// The change in the wallet's balance without the fee, in coins. It is 0 for an immature or
    /// orphaned coinbase transaction.
    pub(crate) amount: SignedAmount,
    /// The fee in coins, as a negative number. Present if all inputs are the wallet's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fee: Option<SignedAmount>,
    /// The transaction's status.
    #[serde(flatten)]
    pub transaction: WalletTransaction,
    /// The outputs that the wallet sent, and then those that it received, apart from change.
    pub(crate) details: Vec<TransferEntry>,
    /// The serialized transaction, in hex. Present if the wallet or the chain has the full
    /// transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
    /// The decoded transaction. Present if `verbose` is true and `hex` is present.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) decoded: Option<DecodedTransaction<DecodedWalletOutput>>,
    /// The wallet's tip at the time of the call.
    pub(crate) lastprocessedblock: BlockId,
}

/// An output of a wallet transaction.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DecodedWalletOutput {
    /// The decoded output.
    #[serde(flatten)]
    pub(crate) output: DecodedOutput,
    /// Present and true if the output pays one of the wallet's unlabelled change addresses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ischange: Option<bool>,
}

/// An output that the wallet sent or received.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct TransferEntry {
    /// The address that the output pays.
    pub(crate) address: String,
    /// The kind of entry.
    pub(crate) category: TransferCategory,
    /// The output's value in coins. It is negative in a `send` entry.
    pub(crate) amount: SignedAmount,
    /// The address's label. Present if the address has one, or is a receiving address of the
    /// wallet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) label: Option<String>,
    /// The output's index in its transaction.
    pub(crate) vout: u32,
    /// The whole transaction's fee in coins, as a negative number. Present in a `send` entry if all
    /// inputs are the wallet's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fee: Option<SignedAmount>,
    /// The wallet descriptor that derives the address, if there is one. Absent in a `send` entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_descs: Option<Vec<String>>,
    /// Whether the transaction is abandoned, so that its inputs can be respent.
    pub(crate) abandoned: bool,
}

/// The kind of a history entry.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TransferCategory {
    /// The wallet sent the output.
    Send,
    /// The wallet received the output, in a transaction that is not a coinbase.
    Receive,
    /// A mature coinbase output.
    Generate,
    /// A coinbase output that has too few confirmations to be spent.
    Immature,
    /// A coinbase output whose block is not in the active chain.
    Orphan,
}

/// The status of a wallet transaction.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WalletTransaction {
    /// The transaction's confirmations. If a block conflicts with the transaction, this is minus
    /// the confirmations of that block.
    pub(crate) confirmations: i64,
    /// Present and true for a coinbase transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) generated: Option<bool>,
    /// The hash of the transaction's block. Present if the transaction is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blockhash: Option<BlockHash>,
    /// The height of the transaction's block. Present if the transaction is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blockheight: Option<u32>,
    /// The transaction's position in its block. Present if the transaction is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blockindex: Option<u32>,
    /// The block's timestamp, in Unix seconds. Present if the transaction is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) blocktime: Option<u32>,
    /// Whether the transaction is in the mempool and only this wallet could double-spend it.
    /// Present if the transaction is not confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) trusted: Option<bool>,
    /// The transaction id.
    pub(crate) txid: Txid,
    /// Equal to `txid`, because transactions have no witness.
    pub(crate) wtxid: Txid,
    /// Always empty: without witnesses, a transaction has no variants with the same `txid`.
    pub(crate) alternate_wtxids: Vec<Txid>,
    /// The ids of the mempool transactions that conflict with this transaction or its ancestors.
    pub(crate) mempoolconflicts: BTreeSet<Txid>,
    /// The ids of the other wallet transactions that spend one of this transaction's inputs.
    pub(crate) walletconflicts: BTreeSet<Txid>,
    /// The id of the replacement. Present if the wallet has replaced this transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replaced_by_txid: Option<Txid>,
    /// The id of the replaced transaction. Present if the wallet sent this one as a replacement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replaces_txid: Option<Txid>,
    /// The sender's comment. Present if the wallet sent the transaction with one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) comment: Option<String>,
    /// The sender's name for the recipient. Present if the wallet sent the transaction with
    /// `comment_to`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) to: Option<String>,
    /// When the wallet first saw the transaction, in Unix seconds. If that was in a block, this is
    /// the block's timestamp.
    pub(crate) time: u64,
    /// Equal to `time`.
    pub(crate) timereceived: u64,
    /// Whether the transaction signals BIP125 replaceability.
    #[serde(rename = "bip125-replaceable")]
    pub(crate) bip125_replaceable: Replaceability,
}

/// Whether a transaction signals BIP125 replaceability.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Replaceability {
    /// The transaction is unconfirmed, and it or an ancestor in the mempool signals.
    Yes,
    /// The transaction is confirmed or a coinbase, or neither it nor a mempool ancestor signals.
    No,
    /// The transaction does not signal itself, and is neither confirmed nor in the mempool.
    Unknown,
}

/// The blocks that were scanned.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RescanBlockchain {
    /// The height of the first block.
    pub(crate) start_height: u32,
    /// The height of the last block.
    pub(crate) stop_height: u32,
}

/// True if a rescan was stopped, and false if none was running.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct AbortRescan(pub bool);
