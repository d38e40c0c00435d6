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
//! | `keychain` | recovery phrase, key derivation, encryption, addresses, imports |
//! | `descriptor` | output descriptors |
//! | `persist` | the wallet file, its journal and its history |
//! | `metadata` | labels, transaction records, locked coins |
//! | `tx_store` | the state of each transaction, UTXOs and balances |
//! | `balance` | balances computed from a list of UTXOs, without history |
//! | `spend` | coin selection, transaction building and signing |
//! | `psbt` | partially signed transactions |
//! | `paths` | wallet names and paths in the data directory |

mod balance;
pub(crate) mod descriptor;
mod error;
mod keychain;
mod metadata;
mod paths;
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

pub(crate) use balance::AddressCoins;
pub use balance::{
    BalanceContext, BalanceOverflowError, BalanceSnapshot, Balances, coinbase_confirmations,
};
pub use descriptor::{DerivedKey, Descriptor, DescriptorError, KeyOrigin, with_checksum};
pub use error::{PaymentError, PhraseError, WalletError};
pub use keychain::addresses::{AddressRanges, OwnedAddress, Source};
pub use keychain::encryption::KdfParams;
pub(crate) use keychain::hd::LOOKAHEAD;
pub use keychain::hd::{Branch, GAP_LIMIT};
pub use keychain::imports::{Import, ListedDescriptor, MAX_IMPORT_RANGE};
pub(crate) use keychain::test_accounts::MAX_TEST_ACCOUNTS;
pub use keychain::test_accounts::{TEST_PHRASE, test_keys};
pub use metadata::{MAX_COMMENT_BYTES, MAX_LABEL_BYTES, check_label};
pub use paths::{WalletNameError, meant_name, wallet_file, wallets_dir};
pub(crate) use paths::{WalletStamp, files_of_wallet, stamp_of, wallet_name};
pub use persist::outgoing::Outgoing;
pub(crate) use persist::payment_ids::PaymentId;
pub use psbt::{InputState, Psbt, PsbtError, PsbtInput, PsbtKey};
pub use spend::coin_selection::{FeeRate, MAX_TX_BYTES, WalletCoin};
pub use spend::tx_builder::{
    ABSURD_FEE, Payment, PreparedTransaction, SignedTransaction, prepare, sign_prepared,
    worth_spending,
};
pub(crate) use tx_store::{BlockConflict, Detail, MissingAncestor, Received, Total, TxRecord};
pub use tx_store::{ListedCoin, Payee, TxStatus, TxStore, WalletBalances, WalletTx};
pub use wallet::Wallet;
