//! Results that describe the mempool.

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{DecimalAmount, OrderedMap, SignedAmount};

/// The state of the mempool.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetMempoolInfo {
    /// Whether the node has finished loading the saved mempool.
    pub loaded: bool,
    /// The number of transactions.
    pub size: usize,
    /// The total size of the transactions, in bytes.
    pub(crate) bytes: u64,
    /// An upper estimate of the mempool's memory use, in bytes.
    pub(crate) usage: u64,
    /// The total fees of the transactions, without fee deltas, in coins.
    pub(crate) total_fee: DecimalAmount,
    /// The limit on the mempool's memory use, in bytes.
    pub(crate) maxmempool: u64,
    /// The lowest fee rate that the mempool accepts now, in coins/kvB.
    pub(crate) mempoolminfee: DecimalAmount,
    /// The configured minimum fee rate for relay, in coins/kvB.
    pub(crate) minrelaytxfee: DecimalAmount,
    /// The fee rate that a replacement must pay on top of the fees that it replaces, in coins/kvB.
    pub(crate) incrementalrelayfee: DecimalAmount,
    /// The number of locally submitted transactions that have not been sent to any peer yet.
    pub(crate) unbroadcastcount: usize,
    /// Always false, as this chain has no multisig outputs.
    pub(crate) permitbaremultisig: bool,
    /// Always 0, as this chain has no data outputs.
    pub(crate) maxdatacarriersize: u64,
    /// Always true: a transaction can be replaced even if it does not signal replaceability.
    pub(crate) fullrbf: bool,
}

/// The transactions in the mempool.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum GetRawMempoolResult {
    /// By default: the transaction ids.
    Txids(Vec<Txid>),
    /// With verbose=true: the mempool entries, keyed by txid.
    Entries(MempoolEntries),
    /// With mempool_sequence=true: the transaction ids and the sequence number.
    Sequenced(SequencedTxids),
}

/// The related mempool transactions, without the transaction itself.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum MempoolRelativesResult {
    /// By default: the transaction ids.
    Txids(Vec<Txid>),
    /// With verbose=true: the mempool entries, keyed by txid.
    Entries(MempoolEntries),
}

/// The transactions in the mempool at one sequence number.
#[derive(Debug, Serialize, JsonSchema)]
pub struct SequencedTxids {
    /// The transaction ids.
    pub(crate) txids: Vec<Txid>,
    /// The sequence number of the next addition to or removal from the mempool.
    pub(crate) mempool_sequence: u64,
}

/// Mempool entries, keyed by txid.
#[derive(Debug, Serialize, JsonSchema)]
pub struct MempoolEntries(pub(crate) OrderedMap<Txid, MempoolEntry>);

/// A transaction in the mempool.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct MempoolEntry {
    /// The transaction's size in bytes.
    pub(crate) vsize: u64,
    /// The BIP141 virtual size. It equals `vsize`, as there are no witnesses.
    pub(crate) vsize_bip141: u64,
    /// The size from which the mempool computes the fee rate. It equals `vsize`.
    pub(crate) vsize_adjusted: u64,
    /// The transaction's weight, which is four times its size.
    pub(crate) weight: u64,
    /// When the transaction entered the mempool, in Unix seconds.
    pub(crate) time: u64,
    /// The height of the tip when the transaction entered the mempool.
    pub(crate) height: u32,
    /// The number of in-mempool descendants, including this transaction.
    pub(crate) descendantcount: u64,
    /// The size of this transaction and its in-mempool descendants, in bytes.
    pub(crate) descendantsize: u64,
    /// The number of in-mempool ancestors, including this transaction.
    pub(crate) ancestorcount: u64,
    /// The size of this transaction and its in-mempool ancestors, in bytes.
    pub(crate) ancestorsize: u64,
    /// Equal to the transaction id, as there are no witnesses.
    pub(crate) wtxid: Txid,
    /// The fees. A fee delta can make all but `base` negative.
    pub(crate) fees: MempoolEntryFees,
    /// The ids of the mempool transactions whose outputs this transaction spends.
    pub(crate) depends: Vec<Txid>,
    /// The ids of the mempool transactions that spend outputs of this transaction.
    pub(crate) spentby: Vec<Txid>,
    /// Always true: a transaction can be replaced even if it does not signal replaceability.
    #[serde(rename = "bip125-replaceable")]
    pub(crate) bip125_replaceable: bool,
    /// Whether the transaction was submitted locally and has not been sent to any peer yet.
    pub(crate) unbroadcast: bool,
}

/// The fees of a mempool transaction.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct MempoolEntryFees {
    /// The transaction's fee, in coins.
    pub(crate) base: DecimalAmount,
    /// The fee plus the delta from `prioritisetransaction`, in coins.
    pub(crate) modified: SignedAmount,
    /// The modified fees of this transaction and its in-mempool ancestors, in coins.
    pub(crate) ancestor: SignedAmount,
    /// The modified fees of this transaction and its in-mempool descendants, in coins.
    pub(crate) descendant: SignedAmount,
}

/// The orphan transactions.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum GetOrphanTxsResult {
    /// With verbosity 0: the transaction ids.
    Txids(Vec<Txid>),
    /// With verbosity 1 or 2: the details of each transaction.
    Entries(Vec<OrphanEntry>),
}

/// A transaction whose parents are unknown.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct OrphanEntry {
    /// The transaction id.
    pub(crate) txid: Txid,
    /// Equal to the transaction id, as there are no witnesses.
    pub(crate) wtxid: Txid,
    /// The transaction's size in bytes.
    pub(crate) bytes: usize,
    /// The transaction's virtual size, which equals its size in bytes.
    pub(crate) vsize: usize,
    /// The BIP141 virtual size. It equals `vsize`, as there are no witnesses.
    pub(crate) vsize_bip141: usize,
    /// The transaction's weight, which is four times its size.
    pub(crate) weight: usize,
    /// The sender's `id` in `getpeerinfo`. Empty once that peer has disconnected.
    pub(crate) from: Vec<u64>,
    /// The serialized transaction, in hex. Present with verbosity 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
}

/// The fee deltas, keyed by txid.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetPrioritisedTransactions(pub(crate) OrderedMap<Txid, FeeDeltaEntry>);

/// The fee delta of one transaction.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FeeDeltaEntry {
    /// The amount that is added to the fee, in satoshis. It may be negative.
    pub(crate) fee_delta: i64,
    /// Whether the transaction is in the mempool.
    pub(crate) in_mempool: bool,
    /// The fee plus the delta, in satoshis. Present if the transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) modified_fee: Option<i128>,
}

/// A requested output, and the transaction that spends it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SpenderEntry {
    /// The id of the transaction that created the output.
    pub txid: Txid,
    /// The index of the output.
    pub vout: u32,
    /// The id of the spending transaction. Present if one was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spendingtxid: Option<Txid>,
    /// The spending transaction, in hex. Present with return_spending_tx=true, if one was found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) spendingtx: Option<String>,
    /// The hash of the block with the spending transaction. Present if it is confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blockhash: Option<BlockHash>,
}

/// The saved mempool.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SaveMempool {
    /// The path of the file on the node's host.
    pub(crate) filename: String,
    /// Quarry: why the fee estimates could not be saved with the mempool. Present if that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<String>>,
}

/// The outcome of the import. Empty if every transaction was accepted.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ImportMempool {
    /// Quarry: a message with the number of transactions that were not accepted. Present if there
    /// are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<String>>,
}
