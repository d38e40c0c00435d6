//! Results of the utility methods.

use schemars::JsonSchema;
use serde::Serialize;

use crate::results::{DecimalAmount, OrderedMap};

/// The derived addresses.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum DeriveAddressesResult {
    /// For a descriptor with one path: its addresses.
    SinglePath(Vec<String>),
    /// For a multipath descriptor: one array of addresses per path.
    Multipath(Vec<Vec<String>>),
}

/// The properties of a descriptor.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetDescriptorInfo {
    /// The descriptor without private keys, with its checksum. For a multipath descriptor, that of
    /// the first path.
    pub(crate) descriptor: String,
    /// The checksum of the descriptor as it was given.
    pub(crate) checksum: String,
    /// Whether the descriptor is ranged.
    pub(crate) isrange: bool,
    /// Whether the descriptor has the public key, which a signer needs.
    pub(crate) issolvable: bool,
    /// Whether the given descriptor contains a private key.
    pub(crate) hasprivatekeys: bool,
    /// The public descriptor of each path. Present for a multipath descriptor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) multipath_expansion: Option<Vec<String>>,
}

/// The signature, in Base64.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct MessageSignature(pub String);

/// Whether the key of the address signed the message.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct VerifyMessage(pub bool);

/// A fee estimate, or the reason why there is none.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct EstimateSmartFee {
    /// The fee rate, in coins/kvB. Present if there is an estimate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) feerate: Option<DecimalAmount>,
    /// The estimator that the node chose: always `block_policy`. Present if there is an estimate
    /// and `fee_rate_estimator` is "auto".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) estimator: Option<&'static str>,
    /// Why there is no estimate. Present if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) errors: Option<Vec<&'static str>>,
    /// The confirmation target that the result is for, in blocks.
    pub(crate) blocks: u32,
}

/// The status of each index, by name: `txindex`, `txospenderindex` and `addressindex`. Quarry:
/// `addressindex` holds the UTXOs and history of every address, and also serves as
/// `txospenderindex`.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetIndexInfo(pub OrderedMap<&'static str, IndexStatus>);

/// The status of an index.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct IndexStatus {
    /// Always true, because the indexes are written atomically with each block.
    pub(crate) synced: bool,
    /// The height of the last indexed block, which is the tip.
    pub(crate) best_block_height: u32,
}

/// The details of a valid address, or the reason why it is invalid.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct ValidateAddress {
    /// Whether the address is valid on this network.
    pub(crate) isvalid: bool,
    /// The address. Present if it is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
    /// The output script that pays the address, in hex. Present if the address is valid.
    #[serde(rename = "scriptPubKey", skip_serializing_if = "Option::is_none")]
    pub(crate) script_pubkey: Option<String>,
    /// Always false: there are no script addresses. Present if the address is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) isscript: Option<bool>,
    /// Always false: there are no witness addresses. Present if the address is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) iswitness: Option<bool>,
    /// Always empty: the positions of errors are not reported. Present if the address is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error_locations: Option<Vec<usize>>,
    /// Why the address is invalid. Present if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}
