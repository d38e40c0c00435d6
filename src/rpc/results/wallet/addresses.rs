//! Results of the address and label methods.

use std::collections::BTreeSet;

use quarry_core::keys::Address;
use quarry_wallet::OwnedAddress;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::fields::nullable;
use crate::results::{DecimalAmount, OrderedMap};

/// The balance of an address.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetAddressBalance {
    /// The address.
    pub address: String,
    /// The confirmed total, in coins.
    pub balance: DecimalAmount,
    /// The amount that is confirmed, mature and not spent in the mempool, in coins.
    pub spendable: DecimalAmount,
    /// The amount in coinbase outputs that have not matured, in coins.
    pub immature: DecimalAmount,
    /// The amount that mempool transactions add and leave unspent, in coins.
    pub pending: DecimalAmount,
    /// The confirmed amount that mempool transactions spend, in coins.
    pub being_spent: DecimalAmount,
    /// The number of confirmed transactions that involve the address.
    pub transactions: usize,
}

/// The new address.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NewAddress(pub String);

/// The addresses. Imported ones follow those of the recovery phrase.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListAddresses(pub Vec<String>);

/// The wallet's addresses.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum ListAddressesResult {
    /// If `verbose` is false: the addresses. Imported ones follow those of the recovery phrase.
    Plain(ListAddresses),
    /// If `verbose` is true: the same addresses, with their details.
    Verbose(Vec<AddressEntry>),
}

/// An address of the wallet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AddressEntry {
    /// The address.
    pub address: String,
    /// The key's BIP44 path, or null for an imported address.
    #[serde(deserialize_with = "nullable")]
    pub path: Option<String>,
    /// Whether it is a change address.
    pub change: bool,
    /// When the wallet revealed the address, or the timestamp of its imported descriptor, in Unix
    /// time.
    pub created: u64,
}

impl AddressEntry {
    /// Describes `owned` on a network whose addresses have the version byte `version`.
    pub fn new(owned: &OwnedAddress, version: u8) -> Self {
        Self {
            address: Address::new(owned.hash, version).to_string(),
            path: owned.path(),
            change: owned.is_change(),
            created: owned.created,
        }
    }
}

/// What the wallet knows about an address.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GetAddressInfo {
    /// The address.
    pub(crate) address: String,
    /// The output script that pays the address, in hex.
    #[serde(rename = "scriptPubKey")]
    pub(crate) script_pubkey: String,
    /// Whether the address belongs to the wallet, with or without its private key.
    pub ismine: bool,
    /// Whether the address belongs to the wallet and its public key is known.
    pub(crate) solvable: bool,
    /// Always false, even in a watch-only wallet.
    pub(crate) iswatchonly: bool,
    /// Always false: this chain has no script addresses.
    pub(crate) isscript: bool,
    /// Always false: this chain has no witness addresses.
    pub(crate) iswitness: bool,
    /// The public descriptor of this address alone. Present for a wallet address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) desc: Option<String>,
    /// The public descriptor from which the address derives. Present for a wallet address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_desc: Option<String>,
    /// The public key, in hex. Present if the address is solvable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pubkey: Option<String>,
    /// Always true: the public key is compressed. Present if the address is solvable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) iscompressed: Option<bool>,
    /// The key's BIP32 path, such as `m/44h/1h/0h/0/5`. Present if the path is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hdkeypath: Option<String>,
    /// The fingerprint of the master key, in hex. Present if the key's BIP32 path is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hdmasterfingerprint: Option<String>,
    /// Whether the address is one of the wallet's change addresses and has no label.
    pub(crate) ischange: bool,
    /// When the wallet revealed the address, or the timestamp of its imported descriptor, in Unix
    /// time. Present for a wallet address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) timestamp: Option<u64>,
    /// The address's label, if it has one. A receiving address of the wallet has the empty label by
    /// default.
    pub(crate) labels: Vec<String>,
}

/// The distinct labels, sorted.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ListLabels(pub BTreeSet<String>);

/// The addresses that have the label. Each key is an address.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetAddressesByLabel(pub OrderedMap<String, LabelledAddress>);

/// The address's entry in the address book.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LabelledAddress {
    /// What the address is used for.
    pub(crate) purpose: AddressPurpose,
}

/// The purpose of an entry in the address book.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AddressPurpose {
    /// The address belongs to the wallet.
    Receive,
    /// The address does not belong to the wallet.
    Send,
}

/// The groups. Each group is an array with one entry for each of its addresses.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ListAddressGroupings(pub Vec<Vec<GroupedAddress>>);

/// An address in a group.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum GroupedAddress {
    /// For a receiving or labelled address: the address, its trusted balance in coins, and its
    /// label, which may be empty.
    Labelled(String, DecimalAmount, String),
    /// For any other address: the address and its trusted balance in coins.
    Unlabelled(String, DecimalAmount),
}
