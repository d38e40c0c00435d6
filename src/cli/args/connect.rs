//! The flags that select a remote node, and the commands that work with one.

use std::env;
use std::path::PathBuf;

use clap::ArgMatches;
use clap::parser::ValueSource;
use quarry_core::util::input::clean;

use super::{Command, WalletCommand};

/// The variable of `--connect`.
pub(crate) const CONNECT_VARIABLE: &str = "QUARRY_CONNECT";
/// The variable of `--user`. `network attach` reads it too.
pub(crate) const USER_VARIABLE: &str = "QUARRY_RPC_USER";
/// The variable of `--password-file`. `network attach` reads it too.
pub(crate) const PASSWORD_FILE_VARIABLE: &str = "QUARRY_RPC_PASSWORD_FILE";

// A remote node and its credentials. A doc comment would replace the help of a command.
#[derive(Debug, clap::Args)]
pub(crate) struct ConnectArgs {
    /// Use a remote node instead of the data directory, as one of its --rpc-auth users (unencrypted
    /// HTTP; use an SSH tunnel on untrusted networks)
    #[arg(long, env = CONNECT_VARIABLE, value_name = "HOST:PORT")]
    pub(crate) connect: Option<String>,
    /// RPC user name; the password comes from --password-file, QUARRY_RPC_PASSWORD or a prompt
    #[arg(long, env = USER_VARIABLE, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// Read the RPC password from the first line of this file
    #[arg(long, env = PASSWORD_FILE_VARIABLE, value_name = "FILE")]
    pub(crate) password_file: Option<PathBuf>,
}

/// Returns the flags of a command that can use a remote node.
pub(crate) const fn connect_args(command: &Command) -> Option<&ConnectArgs> {
    match command {
        Command::Status(remote) | Command::ListAddresses(remote) => Some(remote),
        Command::GetBalance(args) => Some(&args.remote),
        Command::CreateWallet(args) => Some(&args.remote),
        Command::Send(args) => Some(&args.remote),
        Command::Wallet(WalletCommand::History(args)) => Some(&args.remote),
        Command::Rpc(args) => Some(&args.remote),
        _ => None,
    }
}

/// Returns the value of a variable as its flag reads it: cleaned, and `None` if it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name)?;
    let value = value.to_string_lossy();
    let value = clean(&value);
    (!value.is_empty()).then(|| value.to_owned())
}

/// Returns an error message if the command could act on another node or wallet than its user means.
pub(super) fn find_conflict(command: &Command, matches: &ArgMatches) -> Option<String> {
    let Some(remote) = connect_args(command) else {
        let host = variable(CONNECT_VARIABLE).filter(|_| needs_datadir(command))?;
        return Some(format!(
            "this command needs a data directory, but {CONNECT_VARIABLE} selects the remote node \
             at {host}; run the command on that node's machine, or unset the variable to use this \
             machine's data directory"
        ));
    };

    let mut innermost = matches;
    while let Some((_, below)) = innermost.subcommand() {
        innermost = below;
    }
    let is_typed = |id: &str| innermost.value_source(id) == Some(ValueSource::CommandLine);
    match &remote.connect {
        // The variables of the credentials may be meant for `network attach`.
        None if is_typed("user") || is_typed("password_file") => Some(format!(
            "--user and --password-file need a remote node; name it with --connect or \
             {CONNECT_VARIABLE}"
        )),
        Some(host) if is_typed("datadir") && !is_typed("connect") => Some(format!(
            "--datadir selects a local node, but {CONNECT_VARIABLE} selects the remote node at \
             {host}; leave out the flag, or unset the variable"
        )),
        None | Some(_) => None,
    }
}

/// Whether a command that has no `--connect` uses the data directory's nodes, chains or wallets.
const fn needs_datadir(command: &Command) -> bool {
    match command {
        Command::Completions { .. }
        | Command::Man { .. }
        | Command::RpcAuth(_)
        | Command::BenchMiner(_) => false,
        Command::Faucet(args) => args.url.is_none(),
        _ => true,
    }
}
