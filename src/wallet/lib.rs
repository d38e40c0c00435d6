//! The wallet: HD keys, transaction tracking and spending.
//!
//! A [`Wallet`] is an open wallet file, and its methods block on disk I/O. One wallet serves every
//! network of a data directory, with a BIP44 account per coin type. The other types do no I/O. This
//! module uses neither the chain database nor the network: callers supply blocks and UTXOs, and
//! broadcast the transactions.
//!
//! | Module | Contents |
//! |---|---|
//! | `wallet` | creating, opening, backing up and modifying a wallet |
//! | `files` | keeping a wallet's three files together |
//! | `copies` | other copies of a wallet's secrets in the data directory |
//! | `keychain` | recovery phrase, key derivation, encryption, addresses, imports |
//! | `descriptor` | output descriptors |
//! | `persist` | the wallet file, its journal and its history |
//! | `metadata` | labels, transaction records, locked coins |
//! | `payment_tag` | the mark that the payment of an ID carries |
//! | `tx_store` | the state of each transaction, UTXOs and balances |
//! | `balance` | balances computed from a list of UTXOs, without history |
//! | `spend` | coin selection, transaction building and signing |
//! | `psbt` | partially signed transactions |
//! | `paths` | wallet names and paths in the data directory |

mod balance;
mod copies;
pub(crate) mod descriptor;
mod dry_run;
mod error;
mod files;
mod keychain;
mod metadata;
mod paths;
mod payment_tag;
mod persist;
pub(crate) mod psbt;
pub mod spend;
mod tx_store;
#[allow(
    clippy::module_inception,
    reason = "named after the type that it defines"
)]
mod wallet;

#[cfg(test)]
pub(crate) mod naive_model;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use balance::coinbase_confirmations;
pub(crate) use balance::{AddressCoins, BalanceContext, BalanceOverflowError, Balances};
pub use descriptor::with_checksum;
pub(crate) use descriptor::{DerivedKey, Descriptor, DescriptorError};
pub(crate) use error::PaymentError;
pub use error::WalletError;
pub(crate) use files::check_mounts;
pub(crate) use keychain::addresses::AddressRanges;
pub use keychain::addresses::{OwnedAddress, Source};
pub use keychain::encryption::KdfParams;
pub use keychain::hd::LOOKAHEAD;
pub use keychain::hd::{Branch, GAP_LIMIT};
pub use keychain::imports::Import;
pub(crate) use keychain::imports::{ListedDescriptor, MAX_IMPORT_RANGE};
pub(crate) use keychain::test_accounts::MAX_TEST_ACCOUNTS;
pub use keychain::test_accounts::{TEST_PHRASE, test_keys};
pub use metadata::check_label;
pub(crate) use paths::{
    WalletStamp, files_of_wallet, stamp_of, three_files, wallet_name, wallets_dir,
};
pub use paths::{meant_name, wallet_file};
pub(crate) use payment_tag::{PaymentTag, TagMatch};
pub(crate) use persist::outgoing::Outgoing;
pub(crate) use persist::payment_ids::PaymentId;
pub(crate) use psbt::{InputState, Psbt, PsbtError, PsbtKey};
pub(crate) use spend::coin_selection::MAX_TX_BYTES;
pub use spend::coin_selection::{FeeRate, WalletCoin};
pub use spend::tx_builder::{Payment, prepare, sign_prepared};
pub(crate) use spend::tx_builder::{
    PreparedTransaction, SignedTransaction, default_max_fee, worth_spending,
};
pub(crate) use tx_store::{
    BlockConflict, Detail, ListedCoin, MissingAncestor, Payee, Received, Total, TxRecord, TxStatus,
    TxStore, WalletTx,
};
pub use wallet::Wallet;
#[cfg(test)]
pub(crate) use {error::PhraseError, tx_store::WalletBalances};
