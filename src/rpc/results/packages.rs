//! Results of testing and submitting packages of transactions.

use quarry_core::primitives::Txid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{DecimalAmount, OrderedMap};

/// The verdict on one transaction. The entries are in the order of the transactions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MempoolAcceptEntry {
    /// The transaction id.
    pub txid: Txid,
    /// Equal to the transaction id, as there are no witnesses.
    pub(crate) wtxid: Txid,
    /// Whether the mempool would accept the transaction. Absent if it was not tested, because the
    /// package is malformed or an earlier transaction was rejected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) allowed: Option<bool>,
    /// The transaction's size in bytes. Present if the transaction is allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize: Option<u64>,
    /// The BIP141 virtual size. It equals `vsize`, and is present with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize_bip141: Option<u64>,
    /// The size from which the mempool computes the fee rate. It equals `vsize`, and is present
    /// with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize_adjusted: Option<u64>,
    /// The fee and the fee rate. Present if the transaction is allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fees: Option<EffectiveFees>,
    /// A short code for the reason of the rejection. Present if the transaction is rejected.
    #[serde(rename = "reject-reason", skip_serializing_if = "Option::is_none")]
    pub reject_reason: Option<String>,
    /// The reason of the rejection with an explanation. Present if the transaction is rejected,
    /// unless that is for missing inputs.
    #[serde(rename = "reject-details", skip_serializing_if = "Option::is_none")]
    pub(crate) reject_details: Option<String>,
    /// Why the package as a whole is malformed, such as "package-too-large". Present if it is.
    #[serde(rename = "package-error", skip_serializing_if = "Option::is_none")]
    pub(crate) package_error: Option<String>,
}

impl MempoolAcceptEntry {
    /// The entry of a transaction that was not tested.
    pub(crate) const fn untested(txid: Txid) -> Self {
        Self {
            txid,
            wtxid: txid,
            allowed: None,
            vsize: None,
            vsize_bip141: None,
            vsize_adjusted: None,
            fees: None,
            reject_reason: None,
            reject_details: None,
            package_error: None,
        }
    }
}

/// The fee of a transaction, and the fee rate at which the mempool accepts it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct EffectiveFees {
    /// The transaction's fee, in coins.
    pub(crate) base: DecimalAmount,
    /// The fee rate at which the mempool accepts the transaction, in coins/kvB.
    #[serde(rename = "effective-feerate")]
    pub(crate) effective_feerate: DecimalAmount,
    /// The ids of the transactions whose fees and sizes make up the effective fee rate.
    #[serde(rename = "effective-includes")]
    pub(crate) effective_includes: Vec<Txid>,
}

/// The outcome for the package and for each of its transactions.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SubmitPackage {
    /// "success" if every transaction was accepted, "transaction failed" if any was rejected, or
    /// the reason why the package is malformed.
    pub(crate) package_msg: &'static str,
    /// The outcome for each transaction, keyed by txid.
    #[serde(rename = "tx-results")]
    pub(crate) tx_results: OrderedMap<Txid, PackageEntry>,
    /// The ids of the mempool transactions that the package replaced.
    #[serde(rename = "replaced-transactions")]
    pub(crate) replaced_transactions: Vec<Txid>,
}

/// The outcome for one transaction of the package.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PackageEntry {
    /// The transaction id.
    pub(crate) txid: Txid,
    /// The transaction's size in bytes. Present if the transaction was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize: Option<u64>,
    /// The BIP141 virtual size. It equals `vsize`, and is present with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize_bip141: Option<u64>,
    /// The size from which the mempool computes the fee rate. It equals `vsize`, and is present
    /// with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vsize_adjusted: Option<u64>,
    /// The transaction's fees. Present if the transaction was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fees: Option<PackageFees>,
    /// The reason of the rejection, or "package-not-validated" if the package is malformed. Present
    /// if the transaction was not accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl PackageEntry {
    /// The entry of a transaction that was not accepted.
    pub(crate) const fn rejected(txid: Txid, error: String) -> Self {
        Self {
            txid,
            vsize: None,
            vsize_bip141: None,
            vsize_adjusted: None,
            fees: None,
            error: Some(error),
        }
    }
}

/// The fees of an accepted transaction of a package.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum PackageFees {
    /// For a transaction that is new to the mempool.
    New(EffectiveFees),
    /// For a transaction that was already in the mempool.
    Known(BaseFee),
}

/// The fee of a transaction, without a fee rate.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BaseFee {
    /// The transaction's fee, in coins.
    pub(crate) base: DecimalAmount,
}
