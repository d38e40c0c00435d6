//! Errors of the wallet service. Messages that clients match on keep Bitcoin Core's wording.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, OutPoint, Txid};
use quarry_core::util::input::quoted;
use quarry_mempool::{MempoolStopped, RejectError};

use crate::{PaymentError, WalletError};

/// Why a wallet operation failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "its message describes each variant")]
pub enum Error {
    #[error(transparent)]
    Wallet(#[from] WalletError),
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error(transparent)]
    Bump(#[from] BumpError),
    #[error("database: {0}")]
    Database(String),
    #[error("the wallet index cannot be read, and the next call builds it again: {0}")]
    IndexUnreadable(String),
    #[error("input total exceeds the maximum money supply")]
    AmountOverflow,
    #[error("Requested wallet does not exist or is not loaded")]
    NotLoaded,
    #[error(
        "No wallet is loaded. Load a wallet using loadwallet or create a new one with createwallet."
    )]
    NoneLoaded,
    #[error(
        "Wallet file verification failed. Failed to load database path '{}'. Path does not \
         exist.",
        .0.display()
    )]
    FileNotFound(PathBuf),
    #[error(
        "Multiple wallets are loaded. Please select which wallet to use by requesting the RPC \
         through the /wallet/<walletname> URI path."
    )]
    NotSpecified,
    #[error("Wallet \"{0}\" is already loaded.")]
    AlreadyLoaded(String),
    #[error("{0}")]
    InvalidName(String),
    #[error("Unable to find UTXO for external input: {0} does not exist or is spent in a block")]
    NoSuchCoin(OutPoint),
    #[error("Invalid parameter, {0}")]
    InvalidCoinLock(&'static str),
    #[error("Invalid or non-wallet transaction id")]
    UnknownTransaction,
    #[error(
        "the cursor is not from this wallet's history: it belongs to another wallet or network, \
         or a reset or a restore has replaced that history; discard the states that you have \
         kept, and start without a cursor"
    )]
    ForeignCursor,
    #[error(
        "cannot write the wallet's history, so its changes are held back; the node's log has the \
         cause, such as a full disk"
    )]
    Unsaved,
    #[error("Transaction not eligible for abandonment")]
    NotAbandonable,
    #[error(
        "Unconfirmed UTXOs are available, but spending them creates a chain of transactions that \
         will be rejected by the mempool (too-long-mempool-chain); wait for the next block"
    )]
    MempoolChainLimit,
    #[error("No changes were made: {0}")]
    StartupListUnreadable(io::Error),
    #[error("Wallet load on startup setting could not be updated: {0}")]
    StartupListUpdate(io::Error),
    #[error("Wallet is currently rescanning. Abort existing rescan or wait.")]
    Rescanning,
    #[error("the node is shutting down")]
    ShuttingDown,
    #[error("Error: Private keys are disabled for this wallet")]
    PrivateKeysDisabled,
    #[error("the transaction was rejected: {} ({})", .0.reject_reason(), .0)]
    Rejected(RejectError),
    #[error(
        "the transaction was rejected: {} ({}). Another one has just spent the same coins, so \
         nothing was sent; a higher fee would replace that transaction",
        .0.reject_reason(), .0
    )]
    Conflict(RejectError),
    #[error(
        "the ID {} belongs to the payment {txid}, which has another recipient or amount",
        quoted(.id)
    )]
    IdInUse { id: String, txid: Txid },
    #[error(
        "the payment {txid} with the ID {} is {state}; it may still arrive, so another payment \
         could pay twice; a test that uses its IDs again can pass --forget-ids to `reset` or \
         `snapshot restore`",
        quoted(.id)
    )]
    IdFailed { id: String, txid: Txid, state: String },
    #[error(
        "the node is catching up with its network, which may have a payment with this ID; try \
         again with the same ID"
    )]
    CatchingUp,
    #[error(
        "nothing was sent: the payment {txid} has the same recipient and amount, and is {state}. \
         It can still arrive, so wait for it. If this is another order, give it a new ID (`send \
         --id`). `abandontransaction {txid}` also allows a repeat, but both payments arrive if \
         another node confirms the first"
    )]
    RepeatsWaiting { txid: Txid, state: String },
    #[error("{0} is not an address of this wallet")]
    ForeignAddress(Address),
    /// Insufficient funds (`source`) while the stuck transaction `txid` reserves wallet coins.
    #[error(
        "a stuck transaction reserves wallet coins, because a reorg removed another of its \
         inputs: call the RPC method `abandontransaction {txid}` to free them"
    )]
    StuckTransaction { source: Box<Error>, txid: Txid },
}

/// Why a transaction's fee cannot be bumped.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "its message describes each variant")]
pub enum BumpError {
    #[error("Transaction has been mined, or is conflicted with a mined transaction")]
    NotPending,
    #[error("Cannot bump transaction {txid} which was already bumped by transaction {by}")]
    AlreadyBumped { txid: Txid, by: Txid },
    #[error("{0} is already spent")]
    InputSpent(OutPoint),
    #[error("Transaction contains inputs that don't belong to this wallet")]
    ForeignInputs,
    #[error("Transaction has no unspent output to this wallet")]
    NoWalletOutput,
    #[error("Transaction has descendants in the mempool")]
    MempoolDescendants,
    #[error("Transaction has descendants in the wallet")]
    WalletDescendants,
    #[error(
        "Transaction has descendants in the wallet; bump the last of them, {0}, whose fee also \
         pays for its ancestors"
    )]
    BumpDescendant(Txid),
    #[error("Change position is out of range")]
    ChangeIndex,
    #[error(
        "Insufficient total fee {fee}, must be at least {minimum} (oldFee {old} + incrementalFee \
         {increment})"
    )]
    FeeTooLow { fee: Amount, minimum: Amount, old: Amount, increment: Amount },
    #[error(
        "Specified or calculated fee {fee} is too high (cannot be higher than --max-tx-fee {limit})"
    )]
    FeeTooHigh { fee: Amount, limit: Amount },
    #[error("No wallet transaction with this id is in the mempool")]
    ParentNotInMempool,
}

impl Error {
    /// Whether no transaction can be built from the wallet's coins on the given terms. Bitcoin Core
    /// reports all such failures with one code, which depends on the method.
    pub const fn is_creation_failure(&self) -> bool {
        match self {
            Self::Payment(error) => !matches!(error, PaymentError::Wallet(_)),
            Self::MempoolChainLimit | Self::StuckTransaction { .. } => true,
            _ => false,
        }
    }

    pub(super) const fn is_insufficient_funds(&self) -> bool {
        matches!(self, Self::Payment(PaymentError::NotEnoughFunds { .. }) | Self::MempoolChainLimit)
    }
}

impl From<MempoolStopped> for Error {
    fn from(_: MempoolStopped) -> Self {
        Self::ShuttingDown
    }
}

/// Maps a failed read of the chain database to [`Error::Database`].
pub(super) fn db_read<T, E: Display>(result: Result<T, E>) -> Result<T, Error> {
    result.map_err(|error| Error::Database(error.to_string()))
}
