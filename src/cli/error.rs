//! Command errors, their messages and their exit codes.

use std::error::Error;
use std::fmt::{self, Display};
use std::io;

use quarry_node::is_database_failure;

/// Exit code for invalid arguments.
pub(crate) const USAGE: u8 = 2;
/// Exit code for any other failure.
pub(crate) const FAILURE: u8 = 1;

/// The error of a command.
#[derive(Debug)]
pub(crate) enum CliError {
    /// The arguments are invalid.
    Usage(String),
    /// The command failed. Nothing was changed, unless the message says otherwise.
    Failure(String),
    /// A failure caused by database corruption or database I/O, which `doctor` can diagnose.
    Database(String),
    /// An RPC error, already formatted as `bitcoin-cli` prints it.
    Node(String),
    /// The command has already reported its failure on standard output, such as `Not enough
    /// funds!`.
    Reported,
    /// The reader closed standard output, as `| head` does. This counts as success.
    PipeClosed,
}

/// The result of a command.
pub(crate) type CliResult<T = ()> = Result<T, CliError>;

impl CliError {
    pub(crate) fn usage(error: impl Display) -> Self {
        Self::Usage(error.to_string())
    }

    /// Converts `error` to [`Self::Database`] or [`Self::Failure`], depending on its kind.
    pub(crate) fn failure(error: impl Into<Box<dyn Error>>) -> Self {
        let error = error.into();
        if is_database_failure(&*error) {
            Self::Database(error.to_string())
        } else {
            Self::Failure(error.to_string())
        }
    }

    /// Rewrites the message of a failure and keeps its kind. Other variants are unchanged.
    pub(crate) fn map_message(self, rewrite: impl FnOnce(String) -> String) -> Self {
        match self {
            Self::Failure(text) => Self::Failure(rewrite(text)),
            Self::Database(text) => Self::Database(rewrite(text)),
            other => other,
        }
    }

    /// Makes the suggested commands in the message runnable, and suggests `doctor` after a database
    /// failure. `program` and `with_wallet` are `quarry` followed by the user's flags and a space.
    /// Only `with_wallet` includes `--wallet`.
    pub(crate) fn with_advice(self, program: &str, with_wallet: &str) -> Self {
        // The lower layers do not know the user's --datadir, --chain and --wallet flags.
        let error = self.map_message(|mut text| {
            for words in ["reindex`", "up`"] {
                text = text.replace(&format!("`quarry {words}"), &format!("`{program}{words}"));
            }
            text.replace("`quarry wallet ", &format!("`{with_wallet}wallet "))
        });
        match error {
            Self::Database(text) => Self::Database(format!(
                "{text}\nto diagnose the problem and get a fix, run\n  {program}doctor"
            )),
            other => other,
        }
    }

    /// Returns the process exit code for this error.
    pub(crate) const fn exit_status(&self) -> u8 {
        match self {
            Self::Usage(_) => USAGE,
            Self::Failure(_) | Self::Database(_) | Self::Node(_) | Self::Reported => FAILURE,
            Self::PipeClosed => 0,
        }
    }
}

impl Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Usage(text) | Self::Failure(text) | Self::Database(text) | Self::Node(text) => {
                f.write_str(text)
            }
            Self::Reported | Self::PipeClosed => Ok(()),
        }
    }
}

/// Converts the error of a `Result` to a [`CliError`].
pub(crate) trait Context<T> {
    /// Reports the error as a failure, with its message unchanged.
    fn or_fail(self) -> CliResult<T>;
    /// Reports the error as a failure with the message "cannot `what`: …".
    fn or_fail_to(self, what: impl Display) -> CliResult<T>;
    /// Reports the error as an invalid value of `flag`.
    fn or_bad(self, flag: &str) -> CliResult<T>;
}

impl<T, E: Into<Box<dyn Error>>> Context<T> for Result<T, E> {
    fn or_fail(self) -> CliResult<T> {
        self.map_err(CliError::failure)
    }

    fn or_fail_to(self, what: impl Display) -> CliResult<T> {
        self.map_err(|error| {
            CliError::failure(error).map_message(|text| format!("cannot {what}: {text}"))
        })
    }

    fn or_bad(self, flag: &str) -> CliResult<T> {
        self.map_err(|error| CliError::Usage(format!("{flag}: {}", error.into())))
    }
}

impl From<io::Error> for CliError {
    /// Only for writes to standard output. All other I/O errors must be converted explicitly, with
    /// context.
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::PipeClosed,
            _ => Self::Failure(format!("cannot write to standard output: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_chain::storage::StorageError;
    use quarry_chain::{ChainError, ReindexError, SubmitError};
    use quarry_mempool::MempoolError;
    use quarry_miner::GenerateError;
    use quarry_node::{OpenError, RebuildError, RevalidateError, StartError};
    use quarry_rpc::{ClientError, RpcError, code};

    use super::*;

    fn suggests_doctor(error: CliError) -> bool {
        let error = error.with_advice("QUARRY ", "");
        error.to_string().ends_with("QUARRY doctor")
    }

    #[test]
    fn suggested_commands_get_the_flags_of_the_user() {
        let error = CliError::failure("`quarry up`, `quarry wallet consolidate`");
        assert_eq!(
            error.with_advice("q -d ", "q -d -w ").to_string(),
            "`q -d up`, `q -d -w wallet consolidate`"
        );
    }

    #[test]
    fn database_errors_suggest_doctor_through_every_wrapper() {
        let corrupt =
            || StorageError::Damaged { column: "coins", key: String::new(), reason: String::new() };
        let storage = || ChainError::Storage(corrupt());
        let rpc = RpcError::new(code::DATABASE_ERROR, "");
        let errors: [Box<dyn Error>; 8] = [
            StartError::Open(OpenError::Chain(storage())).into(),
            StartError::Open(OpenError::LostDatabase("db".into())).into(),
            RevalidateError::Chain(ChainError::Damaged(String::new())).into(),
            RebuildError::Target(ReindexError::Target(storage())).into(),
            GenerateError::Submit(SubmitError::Storage(corrupt())).into(),
            RebuildError::Source(ChainError::Damaged(String::new())).into(),
            MempoolError::Storage(corrupt()).into(),
            ClientError::Rpc(rpc).into(),
        ];
        for error in errors {
            let name = format!("{error:?}");
            let error = CliError::failure(error).map_message(|text| format!("context: {text}"));
            assert!(suggests_doctor(error), "{name}");
        }
    }

    #[test]
    fn other_errors_do_not_suggest_doctor_whatever_their_text() {
        let in_use = ChainError::Storage(StorageError::InUse("db".into()));
        assert!(!suggests_doctor(CliError::failure(in_use)));
        let text = ChainError::Damaged(String::new()).to_string();
        let rpc = ClientError::Rpc(RpcError::new(code::MISC_ERROR, text));
        assert!(!suggests_doctor(CliError::failure(rpc)));
    }
}
