//! Results of the wallet management methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::{BlockId, DecimalAmount};

/// The new wallet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CreateWallet {
    /// The wallet's name.
    pub(crate) name: String,
    /// Warnings about arguments that do not have their usual effect. Present if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<String>>,
}

/// The loaded wallet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LoadWallet {
    /// The wallet's name.
    pub(crate) name: String,
}

/// The restored wallet.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RestoreWallet {
    /// The wallet's name.
    pub(crate) name: String,
    /// Warnings about what a backup lacks.
    pub(crate) warnings: Vec<&'static str>,
}

/// An empty object.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct UnloadWallet {}

/// The names of the loaded wallets. The default wallet's name is empty.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ListWallets(pub Vec<String>);

/// The contents of the wallet directory.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ListWalletDir {
    /// The wallets on disk, whether or not they are loaded.
    pub(crate) wallets: Vec<WalletDirEntry>,
}

/// A wallet on disk.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct WalletDirEntry {
    /// The wallet's name; empty for the default wallet.
    pub(crate) name: String,
    /// Always empty.
    pub(crate) warnings: Vec<&'static str>,
}

/// The state of a wallet.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct GetWalletInfo {
    /// The wallet's name; empty for the default wallet.
    pub(crate) walletname: String,
    /// A fixed number: the version of current Bitcoin Core wallets, which clients check.
    pub(crate) walletversion: u32,
    /// The format of the wallet file: `quarry-wallet-` and a version number.
    pub(crate) format: String,
    /// The amount in confirmed, mature outputs and in the wallet's own unconfirmed change, in
    /// coins.
    pub(crate) balance: DecimalAmount,
    /// The unconfirmed amount that depends on other parties' inputs, in coins.
    pub(crate) unconfirmed_balance: DecimalAmount,
    /// The amount in coinbase outputs that have not matured, in coins.
    pub(crate) immature_balance: DecimalAmount,
    /// The number of wallet transactions.
    pub(crate) txcount: usize,
    /// The gap limit for receiving addresses. There is no keypool.
    pub(crate) keypoolsize: u32,
    /// The gap limit for change addresses.
    pub(crate) keypoolsize_hd_internal: u32,
    /// Always 0: the wallet has no fee rate setting.
    pub(crate) paytxfee: u8,
    /// Whether the wallet has private keys; false for a watch-only wallet.
    pub(crate) private_keys_enabled: bool,
    /// Always false: avoiding reused addresses is not supported.
    pub(crate) avoid_reuse: bool,
    /// Always false: the wallet finds its history through the address index.
    pub(crate) scanning: bool,
    /// Always true: every wallet is a descriptor wallet.
    pub(crate) descriptors: bool,
    /// Always false: external signers are not supported.
    pub(crate) external_signer: bool,
    /// Whether the wallet has not yet derived its account for this network. A watch-only wallet is
    /// blank only if it was created as blank and has stayed loaded since.
    pub(crate) blank: bool,
    /// When the wallet was created, in Unix time.
    pub(crate) birthtime: u64,
    /// The flags that are set.
    pub(crate) flags: Vec<WalletFlag>,
    /// The last block that the wallet has processed.
    pub(crate) lastprocessedblock: BlockId,
    /// When the wallet locks again, in Unix time, or 0 if it is locked. Present if the wallet is
    /// encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unlocked_until: Option<u64>,
}

/// A wallet flag, under its name in Bitcoin Core.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum WalletFlag {
    /// Always set: the wallet file stores the extended public key of each account.
    LastHardenedXpubCached,
    /// The wallet is watch-only.
    DisablePrivateKeys,
    /// The wallet is blank.
    Blank,
    /// Always set: every wallet is a descriptor wallet.
    DescriptorWallet,
}
