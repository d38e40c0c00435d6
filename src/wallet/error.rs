//! Errors of wallet storage, key handling and payments.
//!
//! No message contains a secret: a recovery phrase word, a passphrase or a key.

use std::io;
use std::path::{Path, PathBuf};

use itertools::Itertools;
use quarry_core::consensus::RuleError;
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash};
use quarry_core::util::format::shell_word;

/// An error in wallet storage, encryption or key derivation.
///
/// Errors in building a transaction are [`PaymentError`]s.
#[derive(Debug, thiserror::Error)]
pub enum WalletError {
    /// The wallet file does not exist.
    #[error(
        "no wallet at {}: create one with `quarry create-wallet` and the same --datadir",
        .path.display()
    )]
    NotFound {
        /// The expected path of the wallet file.
        path: PathBuf,
    },
    /// The target path exists. Creating, restoring and backing up never overwrite a file.
    #[error("{} already exists; choose another name", .path.display())]
    AlreadyExists {
        /// The existing file.
        path: PathBuf,
    },
    /// No wallet file exists at the target path, but another wallet has left its journal or history
    /// (the files that record its transactions) beside it.
    #[error(
        "{} is missing, but its wallet has left {}; put the wallet file back, restore that \
         wallet, move these files to where it is, or choose another name; if that wallet is of \
         no more use, delete them",
        .path.display(),
        .files.iter().map(|file| file.display()).join(" and ")
    )]
    Leftovers {
        /// The path of the wallet file.
        path: PathBuf,
        /// The journal, the history or both.
        files: Vec<PathBuf>,
    },
    /// The wallet file, its journal or its history is itself a mount point, as when a container
    /// mounts a single file instead of its directory.
    #[error(
        "{} is mounted by itself, so the wallet cannot keep its payments and addresses; mount \
         its directory instead",
        .path.display()
    )]
    Mounted {
        /// The file.
        path: PathBuf,
    },
    /// A passphrase would not protect the wallet, because another file has its recovery phrase.
    #[error(
        "{} has this wallet's recovery phrase in clear text, and may be the only copy of \
         something in it; move that wallet or snapshot out of the data directory, or delete \
         it, before you set a passphrase",
        .path.display()
    )]
    ClearCopy {
        /// The other file.
        path: PathBuf,
    },
    /// A restore would write the recovery phrase of an encrypted wallet in clear text.
    #[error(
        "{} is the same wallet with a passphrase, which a copy without one would defeat; use \
         `restore-wallet --encrypt`, or restore into another data directory",
        .path.display()
    )]
    EncryptedCopy {
        /// The encrypted wallet.
        path: PathBuf,
    },
    /// The path is a symbolic link.
    #[error(
        "{} is a symbolic link; a wallet must be a regular file, so replace the link with the \
         file itself",
        .path.display()
    )]
    Symlink {
        /// The link.
        path: PathBuf,
    },
    /// The path is a directory, pipe or device.
    #[error("{} is not a regular file", .path.display())]
    NotAFile {
        /// The path.
        path: PathBuf,
    },
    /// The file is accessible to other users.
    #[error(
        "{} is accessible to other users (mode {mode:04o}); unless its file system has fixed \
         modes, as exFAT does, restrict it with: chmod 600 {}",
        .path.display(),
        shell_word(.path)
    )]
    WrongMode {
        /// The file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// The wallet file is corrupt, truncated or was edited.
    #[error(
        "the wallet file {} is corrupt ({what}); move only that file away, and restore it \
         under the same name, from a backup or with restore-wallet",
        .path.display()
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        what: String,
    },
    /// The change would make the wallet file too large to load.
    #[error(
        "the wallet file {} would exceed the limit of {max_mib} MiB and was not changed; use \
         another wallet",
        .path.display()
    )]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The size limit in MiB.
        max_mib: u64,
    },
    /// The file's format version is not supported.
    #[error(
        "{} has wallet format {found}, but this version of quarry supports up to format \
         {known}; use the newer version that wrote it",
        .path.display()
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// The version in the file.
        found: u64,
        /// The newest supported version.
        known: u32,
    },
    /// Decryption failed. A wrong passphrase is indistinguishable from a modified header or
    /// ciphertext.
    #[error("wrong passphrase (or the encrypted part of the wallet file was changed)")]
    WrongPassphrase,
    /// The new passphrase is empty.
    #[error(
        "the passphrase is empty: enter at least one character; `quarry wallet passphrase \
         --remove` removes that of an existing wallet"
    )]
    EmptyPassphrase,
    /// The operation needs private keys, but the wallet is locked.
    #[error("the wallet is locked; unlock it with its passphrase first")]
    Locked,
    /// The first address of a coin type needs an unlocked wallet, to derive the account xpub.
    #[error(
        "the wallet is locked and has no address for coin type {coin_type} yet; unlock it once \
         to derive the first one"
    )]
    LockedForNewNetwork {
        /// The requested BIP44 coin type.
        coin_type: u32,
    },
    /// The operation needs private keys, but the wallet is watch-only.
    #[error("the wallet has no private keys (watch-only); sign with the wallet that has them")]
    WatchOnly,
    /// A descriptor without private keys was imported into a wallet with private keys.
    #[error(
        "cannot import a descriptor without private keys into a wallet with private keys; \
         create a watch-only wallet (createwallet with disable_private_keys)"
    )]
    ImportWithoutKey,
    /// A descriptor with private keys was imported into a watch-only wallet.
    #[error(
        "cannot import private keys into a watch-only wallet; import the public descriptor instead"
    )]
    ImportWithKey,
    /// An imported range is empty, too large or out of bounds, or an unranged descriptor is active.
    #[error(
        "invalid range: it must begin below its end, end below 2147483648 and add at most \
         {max} indexes at a time"
    )]
    ImportRange {
        /// The maximum number of indexes that one import may add.
        max: u32,
    },
    /// A watch-only wallet has no active descriptor to derive the address from.
    #[error(
        "the wallet has no active descriptor for this kind of address; import a ranged \
         descriptor and make it active"
    )]
    NoActiveDescriptor,
    /// A label or comment exceeds its length limit.
    #[error("the {what} is too long: {found} bytes, limit {max}")]
    TextTooLong {
        /// The kind of text: "label" or "comment".
        what: &'static str,
        /// The length in bytes.
        found: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// `lock` or `unlock` was called on an unencrypted wallet.
    #[error("the wallet has no passphrase, so there is nothing to unlock")]
    NotEncrypted,
    /// A KDF parameter is out of bounds. This is checked before any memory is allocated.
    #[error(
        "key derivation parameter {what} is {found}, outside {min}..={max}; the wallet file is \
         corrupt or was tampered with"
    )]
    KdfOutOfBounds {
        /// The parameter's name.
        what: &'static str,
        /// The value found.
        found: u64,
        /// The minimum allowed value.
        min: u64,
        /// The maximum allowed value.
        max: u64,
    },
    /// The KDF could not allocate its memory.
    #[error("not enough memory for the key derivation ({kib} KiB needed)")]
    KdfMemory {
        /// The memory required, in KiB.
        kib: u64,
    },
    /// The recovery phrase is not valid BIP39.
    #[error("invalid recovery phrase: {0}")]
    BadPhrase(#[from] PhraseError),
    /// Another process held the wallet's lock for too long.
    #[error(
        "timed out after {seconds} s waiting for another process to release the wallet lock \
         {}; try again when it has finished",
        .path.display()
    )]
    Busy {
        /// The lock file.
        path: PathBuf,
        /// The time spent waiting.
        seconds: u64,
    },
    /// The file now contains a different wallet from the one that was opened.
    #[error(
        "{} was replaced by another wallet while it was open; restart to use that one",
        .path.display()
    )]
    Replaced {
        /// The file.
        path: PathBuf,
    },
    /// An address index or coin type is not below 2^31.
    #[error("{what} {found} is outside the range of BIP32 (below 2147483648)")]
    IndexOutOfRange {
        /// The name of the value.
        what: &'static str,
        /// The value.
        found: u32,
    },
    /// BIP32 derivation produced an invalid key (probability below 2^-127).
    #[error("key derivation failed at coin type {coin_type}")]
    Derivation {
        /// The BIP44 coin type.
        coin_type: u32,
    },
    /// The operating system's random number generator failed.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(String),
    /// A file operation failed.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

impl WalletError {
    pub(super) fn corrupt(path: &Path, what: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), what: what.into() }
    }
}

/// An error in building or signing a transaction. Nothing was changed or broadcast.
#[derive(Debug, thiserror::Error)]
pub enum PaymentError {
    /// The available coins do not cover the amount and the fee.
    #[error("not enough funds: {available} available, {needed} needed with the fee")]
    NotEnoughFunds {
        /// The total value of the available coins.
        available: Amount,
        /// The amount plus the fee.
        needed: Amount,
    },
    /// The list of recipients is empty.
    #[error("the payment has no recipient")]
    NoRecipients,
    /// A recipient's amount is zero.
    #[error("the amount for recipient {position} is 0; the minimum is 0.00000001")]
    AmountZero {
        /// The recipient's position, counted from 1.
        position: usize,
    },
    /// The amounts and the fee exceed the maximum supply.
    #[error("the amounts add up to more than 21000000 coins, the maximum supply")]
    SumOverflow,
    /// At this fee rate, the fee would exceed the maximum supply.
    #[error("the fee rate of {rate} sat/kvB is too high: the fee would exceed the maximum supply")]
    FeeRateTooHigh {
        /// The requested fee rate in sat/kvB.
        rate: u64,
    },
    /// The fee is so high that it is probably a mistake; see
    /// [`ABSURD_FEE`](super::spend::tx_builder::ABSURD_FEE).
    #[error(
        "the fee would be {fee} for an amount of {amount}; lower the fee rate, or raise the \
         node's limit with `up --max-tx-fee`"
    )]
    AbsurdFee {
        /// The fee.
        fee: Amount,
        /// The total paid to the recipients.
        amount: Amount,
    },
    /// The transaction would exceed the size limit.
    #[error(
        "the payment needs at least {inputs} inputs and {outputs} outputs, which is too large \
         for one transaction ({bytes} bytes); split it, or first merge small outputs with \
         `quarry wallet consolidate`"
    )]
    TooLarge {
        /// Size in bytes.
        bytes: u64,
        /// Number of inputs.
        inputs: u64,
        /// Number of outputs.
        outputs: u64,
    },
    /// A recipient's share of the fee is at least that recipient's amount.
    #[error("the amount for recipient {position} is too small to pay the fee")]
    TooSmallForFee {
        /// The recipient's position, counted from 1.
        position: usize,
    },
    /// An output index is out of range.
    #[error("there is no output {0} in this payment")]
    NoSuchOutput(usize),
    /// An outpoint is listed twice among the coins to spend.
    #[error("coin {0} is listed twice")]
    DuplicateCoin(OutPoint),
    /// The wallet has no private key for a selected coin.
    #[error("the wallet has no key for the coins of {0}; pay from one of its own addresses")]
    NotOurs(PubkeyHash),
    /// The wallet is locked, watch-only or corrupt.
    #[error(transparent)]
    Wallet(#[from] WalletError),
    /// The built transaction violates a consensus rule. This is a bug, caught before broadcast.
    #[error("the transaction built is not valid ({0}); please report this")]
    Invalid(RuleError),
}

/// An error in a BIP39 phrase. It gives word positions, never the words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PhraseError {
    /// The phrase does not have 12, 15, 18, 21 or 24 words.
    #[error("it has {found} words; expected 12, 15, 18, 21 or 24")]
    WordCount {
        /// Number of words found.
        found: usize,
    },
    /// A word is not in the BIP39 English word list.
    #[error("word {position} is not in the BIP39 English word list; check its spelling")]
    UnknownWord {
        /// The word's position, counted from 1.
        position: usize,
    },
    /// All words are valid, but the checksum does not match.
    #[error("checksum mismatch; a word is wrong or two words are swapped")]
    Checksum,
}
