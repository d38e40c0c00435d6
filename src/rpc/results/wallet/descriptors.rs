//! Results of importing and listing wallet descriptors. Types that may hold a private key have no
//! `Debug`, so that the key cannot reach a log.

use schemars::JsonSchema;
use serde::Serialize;

/// The outcome of each request, in the order of the requests.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ImportDescriptorsEntry {
    /// Whether the request succeeded.
    pub(crate) success: bool,
    /// Why the request failed. Present if it did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<ImportFailure>,
    /// Warnings about the request, even if it failed. Present if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<&'static str>>,
}

/// The error of one import request.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ImportFailure {
    /// The JSON-RPC error code.
    pub(crate) code: i32,
    /// The error message.
    pub(crate) message: String,
}

/// A wallet's descriptors.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ListDescriptors {
    /// The wallet's name; empty for the default wallet.
    pub(crate) wallet_name: String,
    /// The descriptors, sorted by their public form.
    pub(crate) descriptors: Vec<WalletDescriptor>,
}

/// A descriptor of a wallet.
#[derive(Serialize, JsonSchema)]
pub(crate) struct WalletDescriptor {
    /// The descriptor, with its checksum. With `private`, it includes the private key.
    pub(crate) desc: String,
    /// The earliest time at which the descriptor may have been used, in Unix time.
    pub(crate) timestamp: u64,
    /// Whether new addresses are derived from the descriptor.
    pub(crate) active: bool,
    /// Whether the descriptor derives change addresses. Present for an active descriptor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) internal: Option<bool>,
    /// The first and the last index that the wallet watches. Present for a ranged descriptor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) range: Option<[u32; 2]>,
    /// The index of the next new address, under the older name of `next_index`. Present for a
    /// ranged descriptor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<u32>,
    /// The index of the next new address. Present for a ranged descriptor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_index: Option<u32>,
}

/// A BIP32 key of the wallet.
#[derive(Serialize, JsonSchema)]
pub(crate) struct HdKeyEntry {
    /// The extended public key.
    pub(crate) xpub: String,
    /// Whether the wallet has private keys.
    pub(crate) has_private: bool,
    /// The extended private key. Present with `private`, if the wallet has the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) xprv: Option<String>,
    /// The descriptors that use the key.
    pub(crate) descriptors: Vec<HdKeyDescriptor>,
}

/// A descriptor that uses a BIP32 key.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct HdKeyDescriptor {
    /// The public descriptor, with its checksum.
    pub(crate) desc: String,
    /// Whether new addresses are derived from the descriptor.
    pub(crate) active: bool,
}
