//! Results of the methods that list the wallet's unspent outputs.

use quarry_core::primitives::Txid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::DecimalAmount;

// A wallet may have 100,000 coins, so the handler writes the text directly and formats the keys of
// each address only once. A test checks that the text and this struct have the same JSON form.
/// An unspent output of the wallet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnspentEntry {
    /// The id of the output's transaction.
    pub txid: Txid,
    /// The output's index in its transaction.
    pub vout: u32,
    /// The address that the output pays.
    pub address: String,
    /// The address's label. Present if the address has one, or is a receiving address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The output's script, in hex.
    #[serde(rename = "scriptPubKey")]
    pub script_pubkey: String,
    /// Always true.
    pub spendable: bool,
    /// Whether the wallet knows how to spend the output, even if it lacks the private key.
    pub(crate) solvable: bool,
    /// The descriptor of the address. Present if the output is solvable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) desc: Option<String>,
    /// The wallet descriptor that derives the address. Present if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_descs: Option<Vec<String>>,
    /// The output's value, in coins.
    pub amount: DecimalAmount,
    /// The transaction's confirmations, or 0 if it is in the mempool.
    pub confirmations: u32,
    /// False for an unconfirmed output of a transaction from others, of a fee bump, or of a
    /// transaction that a fee bump replaced.
    pub(crate) safe: bool,
    /// Quarry: the height of the highest block whose loss could erase the output. Absent on
    /// regtest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<u32>,
    /// The number of unconfirmed ancestors, including the output's transaction. Present if that
    /// transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorcount: Option<u64>,
    /// The size of the output's transaction and its unconfirmed ancestors, in bytes. Present if
    /// that transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorsize: Option<u64>,
    /// The fees of the output's transaction and its unconfirmed ancestors, in satoshis. Present if
    /// that transaction is in the mempool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ancestorfees: Option<i128>,
}

/// A locked output.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LockedOutputEntry {
    /// The id of the output's transaction.
    pub(crate) txid: Txid,
    /// The output's index in its transaction.
    pub(crate) vout: u32,
}
