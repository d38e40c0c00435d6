//! Owns the wallets: their keys, their files, their transactions and their payments.
//!
//! A [`Wallet`] is an open wallet file, and its methods block on disk I/O. One wallet serves every
//! network of a data directory, with a BIP44 account per coin type. Only [`service`] and [`snapshot`]
//! read the chain and the mempool. The other modules get blocks and UTXOs from their callers.
//!
//! | Module | Contents |
//! |---|---|
//! | `wallet` | creating, opening, backing up and modifying a wallet |
//! | `dry_run` | predicting the errors of creating a wallet or revealing an address |
//! | `files` | keeping a wallet's three files together |
//! | `copies` | other copies of a wallet's secrets in the data directory |
//! | `keychain` | recovery phrase, key derivation, encryption, addresses, imports |
//! | `descriptor` | output descriptors |
//! | `persist` | the wallet file, its journal and its history |
//! | `metadata` | labels, transaction records, locked coins |
//! | `payment_tag` | the tag that links a transaction to its payment ID |
//! | `tx_store` | the state of each transaction, UTXOs and balances |
//! | `balance` | balances computed from a list of UTXOs, without history |
//! | `spend` | coin selection, transaction building and signing |
//! | `psbt` | partially signed transactions |
//! | `paths` | wallet names and paths in the data directory |
//! | [`service`] | the loaded wallets of a node: sync, rescan, spending and rebroadcast |
//! | [`snapshot`] | named snapshots of the chain, the mempool and the wallets' transactions |

#![warn(unreachable_pub)]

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
pub mod psbt;
pub mod service;
pub mod snapshot;
pub mod spend;
mod tx_store;
mod wallet;

#[doc(hidden)]
pub mod naive_model;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

pub use balance::{
    AddressCoins, BalanceContext, BalanceOverflowError, Balances, coinbase_confirmations,
};
pub use copies::remove_phrases_from_snapshots;
pub use descriptor::{DerivedKey, Descriptor, DescriptorError, with_checksum};
#[cfg(test)]
pub(crate) use error::PhraseError;
pub use error::{PaymentError, WalletError};
pub use files::check_mounts;
pub(crate) use keychain::addresses::AddressRanges;
pub use keychain::addresses::{OwnedAddress, Source};
pub use keychain::encryption::KdfParams;
pub use keychain::hd::{Branch, GAP_LIMIT, LOOKAHEAD};
pub use keychain::imports::{Import, ListedDescriptor, MAX_IMPORT_RANGE};
pub use keychain::test_accounts::{MAX_TEST_ACCOUNTS, TEST_PHRASE, test_keys};
pub use metadata::check_label;
pub(crate) use paths::{WalletStamp, stamp_of};
pub use paths::{
    data_files, files_of_wallet, resolve_wallet_name, wallet_file, wallet_name, wallets_dir,
};
pub(crate) use payment_tag::{PaymentTag, TagMatch};
pub use persist::outgoing::Outgoing;
pub(crate) use persist::payment_ids::PaymentId;
pub use psbt::{InputState, Psbt, PsbtError, PsbtKey};
pub(crate) use spend::coin_selection::MAX_TX_BYTES;
pub use spend::coin_selection::{FeeRate, WalletCoin};
pub use spend::tx_builder::{
    Payment, PreparedTransaction, default_max_fee, prepare, sign_prepared,
};
pub(crate) use spend::tx_builder::{SignedTransaction, worth_spending};
pub(crate) use tx_store::{BlockConflict, MissingAncestor, TxRecord, WalletBalances};
pub use tx_store::{Detail, ListedCoin, Payee, Received, Total, TxStatus, TxStore, WalletTx};
pub use wallet::Wallet;

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
