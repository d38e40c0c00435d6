//! RPC errors, with Bitcoin Core's error codes (`rpc/protocol.h`), and the mapping from other
//! crates' errors.

use std::fmt::Display;

use quarry_chain::SubmitError;
use quarry_core::keys::AddressError;
use quarry_core::util::input::excerpt;
use quarry_mempool::MempoolStopped;
use quarry_wallet::service::{self, BumpError};
use quarry_wallet::{BalanceOverflowError, DescriptorError, PaymentError, PsbtError, WalletError};
use serde_json::{Value, json};

/// Defines the error code constants and a table of their descriptions for the reference.
macro_rules! codes {
    ($($(#[doc = $description:literal])+ $name:ident = $code:literal;)+) => {
        /// JSON-RPC error codes, named as in Bitcoin Core without the `RPC_` prefix.
        pub mod code {
            $($(#[doc = $description])+ pub const $name: i32 = $code;)+
        }

        /// Each error code with its description.
        pub(crate) const CODES: &[(i32, &str)] = &[$(($code, concat!($($description),+))),+];
    };
}

codes! {
    /// The request body is not valid JSON.
    PARSE_ERROR = -32700;
    /// The request is not a valid JSON-RPC request.
    INVALID_REQUEST = -32600;
    /// The method does not exist.
    METHOD_NOT_FOUND = -32601;
    /// Mutually exclusive parameters were given.
    INVALID_PARAMS = -32602;
    /// Internal error in the node.
    INTERNAL_ERROR = -32603;
    /// Wrong number of arguments (the message is the method's help), or a miscellaneous error.
    MISC_ERROR = -1;
    /// A parameter has the wrong type, or an amount is invalid.
    TYPE_ERROR = -3;
    /// Unspecified wallet error.
    WALLET_ERROR = -4;
    /// Invalid address or key, or unknown transaction or block.
    INVALID_ADDRESS_OR_KEY = -5;
    /// Insufficient funds.
    WALLET_INSUFFICIENT_FUNDS = -6;
    /// Invalid, missing or duplicate parameter.
    INVALID_PARAMETER = -8;
    /// Peers are configured, but none is connected.
    CLIENT_NOT_CONNECTED = -9;
    /// The node is in initial block download.
    CLIENT_IN_INITIAL_DOWNLOAD = -10;
    /// Invalid or unknown label.
    WALLET_INVALID_LABEL_NAME = -11;
    /// The wallet must be unlocked with `walletpassphrase` first.
    WALLET_UNLOCK_NEEDED = -13;
    /// Incorrect wallet passphrase.
    WALLET_PASSPHRASE_INCORRECT = -14;
    /// The command does not apply to the wallet's encryption state.
    WALLET_WRONG_ENC_STATE = -15;
    /// The wallet has no private keys to encrypt.
    WALLET_ENCRYPTION_FAILED = -16;
    /// The wallet does not exist or is not loaded.
    WALLET_NOT_FOUND = -18;
    /// Multiple wallets are loaded and the request does not select one.
    WALLET_NOT_SPECIFIED = -19;
    /// Database error.
    DATABASE_ERROR = -20;
    /// Raw data could not be decoded.
    DESERIALIZATION_ERROR = -22;
    /// The node has already been added, or the subnet is already banned.
    CLIENT_NODE_ALREADY_ADDED = -23;
    /// The node has not been added.
    CLIENT_NODE_NOT_ADDED = -24;
    /// The node to disconnect is not connected.
    CLIENT_NODE_NOT_CONNECTED = -29;
    /// Invalid IP address or subnet.
    CLIENT_INVALID_IP_OR_SUBNET = -30;
    /// A transaction or block could not be validated, for example because inputs are missing.
    VERIFY_ERROR = -25;
    /// A transaction or block was rejected by consensus rules or policy.
    VERIFY_REJECTED = -26;
    /// The transaction is already confirmed.
    VERIFY_ALREADY_IN_UTXO_SET = -27;
    /// Peer-to-peer networking is disabled.
    CLIENT_P2P_DISABLED = -31;
    /// A deprecated parameter was used.
    METHOD_DEPRECATED = -32;
    /// The wallet is already loaded.
    WALLET_ALREADY_LOADED = -35;
    /// A wallet with this name already exists.
    WALLET_ALREADY_EXISTS = -36;
}

/// A JSON-RPC error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message} (code {code})")]
pub struct RpcError {
    /// One of the constants in [`code`].
    pub code: i32,
    /// Human-readable description.
    pub message: String,
}

impl RpcError {
    /// Creates an error with the given code.
    pub fn new(code: i32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Error -8: a parameter value is invalid.
    pub(crate) fn invalid_parameter(message: impl Into<String>) -> Self {
        Self::new(code::INVALID_PARAMETER, message)
    }

    /// Error -3: a value has the wrong type.
    pub(crate) fn wrong_type(message: impl Into<String>) -> Self {
        Self::new(code::TYPE_ERROR, message)
    }

    /// Error -5: the requested address, transaction or block is invalid or unknown.
    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(code::INVALID_ADDRESS_OR_KEY, message)
    }

    /// An invalid address, in the Bitcoin Core wording that clients match on.
    pub(crate) fn invalid_address(text: &str, error: &AddressError) -> Self {
        let text = excerpt(text);
        Self::not_found(format!("Invalid Bitcoin address: {text} ({error})"))
    }

    /// Converts the error of a method that spends coins. A failure to build the transaction gets
    /// the given `code`, because Bitcoin Core's code for it differs between methods.
    pub(crate) fn of_spend(error: service::Error, code: i32) -> Self {
        let is_creation_failure = error.is_creation_failure();
        let error = Self::from(error);
        if is_creation_failure { Self { code, ..error } } else { error }
    }

    /// Error -32603: a bug or other internal failure.
    pub fn internal(message: impl Display) -> Self {
        Self::new(code::INTERNAL_ERROR, format!("internal error: {message}"))
    }

    /// The JSON-RPC `error` object.
    pub(crate) fn to_json(&self) -> Value {
        json!({ "code": self.code, "message": self.message })
    }
}

/// Maps a failed database read to error -20.
pub(crate) fn db_read<T, E: Display>(result: Result<T, E>) -> Result<T, RpcError> {
    result.map_err(|error| RpcError::new(code::DATABASE_ERROR, format!("database: {error}")))
}

impl From<MempoolStopped> for RpcError {
    fn from(_: MempoolStopped) -> Self {
        Self::new(code::MISC_ERROR, "the node is shutting down")
    }
}

impl From<AddressError> for RpcError {
    fn from(error: AddressError) -> Self {
        Self::new(code::INVALID_ADDRESS_OR_KEY, format!("Invalid address: {error}"))
    }
}

impl From<SubmitError> for RpcError {
    fn from(error: SubmitError) -> Self {
        let message = error.to_string();
        let code = match error {
            SubmitError::Invalid(_)
            | SubmitError::Mutated(_)
            | SubmitError::Future { .. }
            | SubmitError::KnownInvalid(_)
            | SubmitError::InvalidParent(_)
            | SubmitError::UnknownParent(_) => code::VERIFY_ERROR,
            SubmitError::UnknownBlock(_) => return Self::not_found("Block not found"),
            SubmitError::Stopped => code::MISC_ERROR,
            SubmitError::Storage(_) => code::DATABASE_ERROR,
        };
        Self::new(code, message)
    }
}

impl From<WalletError> for RpcError {
    fn from(error: WalletError) -> Self {
        let code = match &error {
            WalletError::NotFound { .. } => code::WALLET_NOT_FOUND,
            WalletError::WrongPassphrase => code::WALLET_PASSPHRASE_INCORRECT,
            WalletError::Locked | WalletError::LockedForNewNetwork { .. } => {
                code::WALLET_UNLOCK_NEEDED
            }
            WalletError::NotEncrypted => code::WALLET_WRONG_ENC_STATE,
            WalletError::EmptyPassphrase
            | WalletError::ImportRange { .. }
            | WalletError::TextTooLong { .. } => code::INVALID_PARAMETER,
            WalletError::AlreadyExists { .. } => code::WALLET_ALREADY_EXISTS,
            _ => code::WALLET_ERROR,
        };
        // Clients match on Bitcoin Core's wording, so it comes first.
        let message = match &error {
            WalletError::Locked => {
                "Error: Please enter the wallet passphrase with walletpassphrase first.".to_owned()
            }
            WalletError::WrongPassphrase => {
                format!("Error: The wallet passphrase entered was incorrect: {error}")
            }
            WalletError::NotEncrypted => {
                format!("Error: running with an unencrypted wallet: {error}")
            }
            WalletError::NoActiveDescriptor => {
                format!("Error: This wallet has no available keys: {error}")
            }
            WalletError::ImportWithKey => format!(
                "Cannot import private keys to a wallet with private keys disabled: {error}"
            ),
            WalletError::ImportWithoutKey => format!(
                "Cannot import descriptor without private keys to a wallet with private keys \
                 enabled: {error}"
            ),
            _ => error.to_string(),
        };
        Self::new(code, message)
    }
}

impl From<PaymentError> for RpcError {
    fn from(error: PaymentError) -> Self {
        // Clients match on Bitcoin Core's wording, so it comes first.
        let detail = error.to_string();
        let in_core_words = |wording| Self::new(code::WALLET_ERROR, format!("{wording}: {detail}"));
        let code = match error {
            PaymentError::Wallet(error) => return error.into(),
            PaymentError::NotEnoughFunds { .. } => {
                let message = format!("Insufficient funds ({error})");
                return Self::new(code::WALLET_INSUFFICIENT_FUNDS, message);
            }
            PaymentError::AbsurdFee { .. } => {
                return in_core_words(
                    "Fee exceeds maximum configured by user (e.g. -maxtxfee, maxfeerate)",
                );
            }
            PaymentError::AmountZero { .. } => {
                return in_core_words("Transaction amount too small");
            }
            PaymentError::TooLarge { .. } => return in_core_words("Transaction too large"),
            PaymentError::TooSmallForFee { .. } => {
                return in_core_words("The transaction amount is too small to pay the fee");
            }
            PaymentError::NoRecipients => {
                let message = "Transaction must have at least one recipient";
                return Self::invalid_parameter(message);
            }
            PaymentError::SumOverflow
            | PaymentError::NoSuchOutput(_)
            | PaymentError::DuplicateCoin(_)
            | PaymentError::FeeRateTooHigh { .. } => code::INVALID_PARAMETER,
            PaymentError::NotOurs(_) => code::INVALID_ADDRESS_OR_KEY,
            _ => code::WALLET_ERROR,
        };
        Self::new(code, error.to_string())
    }
}

impl From<BalanceOverflowError> for RpcError {
    fn from(error: BalanceOverflowError) -> Self {
        Self::new(code::DATABASE_ERROR, error.to_string())
    }
}

impl From<DescriptorError> for RpcError {
    fn from(error: DescriptorError) -> Self {
        Self::new(code::INVALID_ADDRESS_OR_KEY, error.to_string())
    }
}

impl From<PsbtError> for RpcError {
    fn from(error: PsbtError) -> Self {
        let code = match &error {
            PsbtError::Different | PsbtError::Twice(_) => code::INVALID_PARAMETER,
            PsbtError::Malformed(_)
            | PsbtError::Transaction
            | PsbtError::Signed
            | PsbtError::Repeated(_) => code::DESERIALIZATION_ERROR,
        };
        Self::new(code, error.to_string())
    }
}

impl From<service::Error> for RpcError {
    fn from(error: service::Error) -> Self {
        use service::Error;
        let message = error.to_string();
        let code = match error {
            Error::Wallet(error) => return error.into(),
            Error::Payment(error) => return error.into(),
            Error::Bump(error) => return error.into(),
            Error::StuckTransaction { source, .. } => {
                let cause = Self::from(*source);
                return Self::new(cause.code, format!("{}; {message}", cause.message));
            }
            Error::Database(_) | Error::IndexUnreadable(_) | Error::AmountOverflow => {
                code::DATABASE_ERROR
            }
            Error::NotLoaded | Error::NoneLoaded | Error::FileNotFound(_) => code::WALLET_NOT_FOUND,
            Error::NotSpecified => code::WALLET_NOT_SPECIFIED,
            Error::AlreadyLoaded(_) => code::WALLET_ALREADY_LOADED,
            Error::InvalidName(_)
            | Error::ForeignCursor
            | Error::IdInUse { .. }
            | Error::InvalidCoinLock(_) => code::INVALID_PARAMETER,
            Error::UnknownTransaction | Error::NotAbandonable | Error::ForeignAddress(_) => {
                code::INVALID_ADDRESS_OR_KEY
            }
            Error::CatchingUp => code::CLIENT_IN_INITIAL_DOWNLOAD,
            Error::MempoolChainLimit => code::WALLET_INSUFFICIENT_FUNDS,
            Error::StartupListUnreadable(_)
            | Error::StartupListUpdate(_)
            | Error::NoSuchCoin(_)
            | Error::IdFailed { .. }
            | Error::RepeatsWaiting { .. }
            | Error::Rescanning
            | Error::Unsaved
            | Error::ShuttingDown
            | Error::PrivateKeysDisabled
            | Error::Conflict(_)
            | Error::Rejected(_) => code::WALLET_ERROR,
        };
        Self::new(code, message)
    }
}

impl From<BumpError> for RpcError {
    fn from(error: BumpError) -> Self {
        let code = match error {
            BumpError::NotPending
            | BumpError::AlreadyBumped { .. }
            | BumpError::FeeTooHigh { .. }
            | BumpError::ForeignInputs
            | BumpError::NoWalletOutput => code::WALLET_ERROR,
            BumpError::MempoolDescendants
            | BumpError::WalletDescendants
            | BumpError::BumpDescendant(_)
            | BumpError::ChangeIndex
            | BumpError::FeeTooLow { .. } => code::INVALID_PARAMETER,
            BumpError::InputSpent(_) => code::MISC_ERROR,
            BumpError::ParentNotInMempool => code::INVALID_ADDRESS_OR_KEY,
        };
        Self::new(code, error.to_string())
    }
}
