//! The wallet: keys in one file, what they own, and payments.
//!
//! A [`Wallet`] is a wallet file that is open; its calls block on the disk. One wallet serves every network of a data folder;
//! each coin type has its own keys. All else is pure. Nothing here knows the chain database or the network: callers bring blocks
//! and coins and send the transactions.
//!
//! | where | what |
//! |---|---|
//! | `store`, `secret`, `unlocked` | the open wallet, and its secrets while it is unlocked |
//! | `addresses`, `issued`, `owned`, `places` | addresses: in use, handed out, shown, found in the file |
//! | `imports`, `descriptor` | keys and addresses as text, for import and export |
//! | `notes` | labels, payments that were sent, coins that are kept back |
//! | `file`, `account`, `records`, `disk`, `seal` | the file: its format, reading and writing it, encryption |
//! | `log`, `sent` | the payments that were sent: in a file beside it, and in memory |
//! | `hd`, `phrase` | keys from a phrase |
//! | `naming` | where wallets are in a data folder |
//! | `book`, `ledger` | coins and history, followed block by block; balances from a list of coins |
//! | `select`, `payment` | from wish to signed transaction |
//! | `psbt` | transactions that are signed step by step |
//! | `error` | what can go wrong |

mod account;
mod addresses;
mod book;
mod descriptor;
mod disk;
mod error;
mod file;
mod hd;
mod imports;
mod issued;
mod ledger;
mod log;
mod naming;
mod notes;
mod owned;
mod payment;
mod phrase;
mod places;
mod psbt;
mod records;
mod seal;
mod secret;
mod select;
mod sent;
mod store;
mod unlocked;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use addresses::{AddressRanges, Source};
pub use book::{ListedCoin, Payee, TxStatus, TxStore, WalletBalances, WalletTx};
pub use descriptor::{DerivedKey, Descriptor, DescriptorError, KeyOrigin, with_checksum};
pub use error::{PaymentError, PhraseError, WalletError};
pub use hd::{Branch, GAP_LIMIT};
pub use imports::{Import, ListedDescriptor, MAX_IMPORT_RANGE};
pub use ledger::{
    BalanceContext, BalanceOverflowError, BalanceSnapshot, Balances, coinbase_confirmations,
};
pub use naming::{WalletNameError, name_of_file, wallet_file, wallets_dir};
pub use notes::{MAX_COMMENT_BYTES, MAX_LABEL_BYTES, check_label};
pub use owned::OwnedAddress;
pub use payment::{
    ABSURD_FEE, ABSURD_FEE_SHARE, Payment, PreparedTransaction, SignedTransaction, build_and_sign,
    prepare, prepare_all, sign_prepared, worth_spending,
};
pub use psbt::{InputState, Psbt, PsbtError, PsbtInput, PsbtKey};
pub use seal::KdfParams;
pub use select::{
    DUST_LIMIT, FeeRate, MAX_TX_BYTES, Selection, Target, WalletCoin, select_coins, select_with,
};
pub use sent::Outgoing;
pub use store::Wallet;
