//! The command line: what can be said, as types. Nothing here acts.
//!
//! A command is found by its name, by a unique prefix of it, and the first seven by their first letter (an exact
//! letter beats the prefixes: `s` is `send`, although `status` begins with it too).

mod help;
mod mistakes;
mod network;
mod peers;
mod rpc;
mod usage;

#[cfg(test)]
mod tests;

use std::env;
use std::ffi::OsString;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::str::FromStr;

use clap::{Arg, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::node::{LogFormat, Settings, ThreadCount};
use crate::primitives::Amount;

pub(in crate::cli) use network::{NODES, NetworkArgs, NetworkCommand};
pub(in crate::cli) use peers::{PeersArgs, PeersCommand};
pub(in crate::cli) use rpc::{RpcArgs, RpcAuthArgs};

/// A private proof-of-work payment network in one binary, in Bitcoin's own formats.
#[derive(Debug, Parser)]
#[command(
    name = "quarry",
    version,
    infer_subcommands = true,
    arg_required_else_help = true
)]
#[command(
    after_help = "`quarry COMMAND --help` says everything about a command.\n\
    Commands go by their name or a unique prefix; u, s, c, l, g, i and p are up, send, create-wallet, list-addresses, \
    get-balance, init-blockchain and print-blockchain.\n\
    Settings come from flags, then QUARRY_… variables, then <datadir>/quarry.toml, then defaults."
)]
pub(in crate::cli) struct Args {
    #[command(flatten)]
    pub(in crate::cli) global: GlobalArgs,
    #[command(subcommand)]
    pub(in crate::cli) command: Command,
}

impl Args {
    /// Reads the program's arguments, its name first.
    ///
    /// # Errors
    /// What is to be shown instead: help, the version, or what is wrong.
    pub(in crate::cli) fn read(
        arguments: impl IntoIterator<Item = OsString>,
    ) -> Result<Self, clap::Error> {
        let command = without_empty_variables(Self::command());
        let command = help::grouped(usage::fixed(command));
        let mut command = mistakes::prepared(command);
        let arguments: Vec<_> = arguments.into_iter().collect();
        let matches = command.try_get_matches_from_mut(&arguments);
        let mut matches = matches.map_err(|error| {
            let help = mistakes::help_instead(&error, &arguments, &mut command);
            help.unwrap_or_else(|| mistakes::explained(error, &command))
        })?;
        if let Some(error) = mistakes::misplaced(&matches, &mut command) {
            return Err(error);
        }
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
    }
}

/// The same command, where a variable that is set to nothing says nothing: compose files often have those.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let is_empty = |arg: &Arg| {
        let value = arg.get_env().and_then(env::var_os);
        value.is_some_and(|value| value.is_empty())
    };
    let command = command.mut_args(|arg| match is_empty(&arg) {
        true => arg.env(None::<&'static str>),
        false => arg,
    });
    command.mut_subcommands(without_empty_variables)
}

/// Flags that stand before or after any command.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(in crate::cli) struct GlobalArgs {
    /// Folder of settings, wallets and chains [default: the platform's, such as ~/.local/share/quarry]
    #[arg(long, global = true, env = "QUARRY_DATADIR", value_name = "DIR")]
    pub(in crate::cli) datadir: Option<PathBuf>,
    /// Network: a built-in one, or the file that `quarry chain show` printed [default: the data folder's own, else dev]
    #[arg(
        long,
        global = true,
        env = "QUARRY_CHAIN",
        value_name = "dev|regtest|FILE"
    )]
    pub(in crate::cli) chain: Option<String>,
    /// Name of the wallet, if it is not the data folder's default one
    #[arg(long, global = true, env = "QUARRY_WALLET", value_name = "NAME")]
    pub(in crate::cli) wallet: Option<String>,
    /// Print results as JSON
    #[arg(long, global = true)]
    pub(in crate::cli) json: bool,
    /// What is logged: error, warn, info, debug, trace, or directives such as info,quarry::network=debug
    /// [default: warn; info for a node without a terminal]
    #[arg(long, global = true, env = "QUARRY_LOG_LEVEL", value_name = "LEVEL")]
    pub(in crate::cli) log_level: Option<String>,
    /// Form of the log lines on standard error [default: text]
    #[arg(
        long,
        global = true,
        env = "QUARRY_LOG_FORMAT",
        value_enum,
        value_name = "FORMAT"
    )]
    pub(in crate::cli) log_format: Option<LogFormat>,
    /// Settings file [default: quarry.toml in the data folder]
    #[arg(long, global = true, env = "QUARRY_CONFIG", value_name = "FILE")]
    pub(in crate::cli) config: Option<PathBuf>,
    /// File whose first line is the wallet's passphrase (or set QUARRY_PASSPHRASE)
    #[arg(
        long,
        global = true,
        env = "QUARRY_PASSPHRASE_FILE",
        value_name = "FILE"
    )]
    pub(in crate::cli) passphrase_file: Option<PathBuf>,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// Make the wallet if there is none, and a new address in it
    #[command(alias = "c")]
    CreateWallet(CreateWalletArgs),
    /// Print the wallet's addresses, one a line
    #[command(alias = "l")]
    ListAddresses,
    /// Make a new network whose first block pays an address; it becomes the data folder's own
    #[command(alias = "i")]
    InitBlockchain(InitArgs),
    /// Print the hashes of all blocks, the newest first
    #[command(alias = "p")]
    PrintBlockchain(PrintArgs),
    /// Print what the wallet, or any address, owns
    #[command(alias = "g")]
    GetBalance(BalanceArgs),
    /// Pay from an address of the wallet
    #[command(alias = "s")]
    Send(SendArgs),
    /// Run a node: connect, follow the chain, mine
    #[command(alias = "u")]
    Up(Box<Settings>),
    /// Run a whole network of nodes on this machine, and cut or heal it
    // Its prefixes would be those of `network-key`, too.
    #[command(aliases = ["n", "ne", "net", "netw", "netwo", "networ"])]
    Network(NetworkArgs),
    /// Mine blocks now, through the running node or without one
    // Without the alias, `m` would also be a prefix of `man`.
    #[command(alias = "m")]
    Mine(MineArgs),
    /// Ask the running node through its JSON-RPC, as bitcoin-cli does
    Rpc(RpcArgs),
    /// Make a user with a new password for the JSON-RPC, for `up --rpc-auth`
    RpcAuth(RpcAuthArgs),
    /// Print how the node is doing, or without one the chain
    Status,
    /// Print the running node's peers; add, remove or ban some
    Peers(PeersArgs),
    /// Take in blocks from a file in the format of Bitcoin's block files
    ImportBlocks(ImportArgs),
    /// Write the best chain into a file in the format of Bitcoin's block files
    ExportBlocks(ExportArgs),
    /// Check that the stored coins and indexes are what the blocks lead to
    VerifyChain(VerifyArgs),
    /// Build the chain's database anew from the stored blocks
    ///
    /// Every header and block that can be read is judged again; coins, undo data and indexes are made anew. An interrupted
    /// reindex goes on when it is called again, and until then no node starts on the folder. What cannot be read comes from
    /// peers at the next `quarry up`. The wallet is not touched.
    Reindex(ReindexArgs),
    /// Measure how fast this machine mines, with each way of hashing that it has
    BenchMiner(BenchMinerArgs),
    /// Say what is wrong with the data folder, and the command that mends it
    Doctor,
    /// The network's parameters, as a file for other nodes
    #[command(subcommand)]
    Chain(ChainCommand),
    /// Make the wallet again from its recovery phrase (asked for, or read from standard input)
    RestoreWallet(RestoreArgs),
    /// The wallet's recovery phrase and passphrase
    #[command(subcommand)]
    Wallet(WalletCommand),
    /// The key of a closed network, for `up --network-key-file`
    #[command(subcommand)]
    NetworkKey(NetworkKeyCommand),
    /// Succeed if the node of the data folder is healthy (for container health checks)
    // Its prefix would be that of a misplaced `heal`, too.
    #[command(alias = "hea")]
    Health,
    /// Print a shell completion script
    #[command(after_help = "Example:\n  source <(quarry completions bash)")]
    Completions {
        /// The shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the man pages to a directory
    #[command(after_help = "Example:\n  quarry man ~/.local/share/man/man1")]
    Man {
        /// Output directory; it is created if necessary
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct CreateWalletArgs {
    /// Ask for a passphrase that encrypts the new wallet
    #[arg(long)]
    pub(in crate::cli) encrypt: bool,
    /// Also print the words that restore the wallet
    #[arg(long)]
    pub(in crate::cli) show_phrase: bool,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct RestoreArgs {
    /// Ask for a passphrase that encrypts the wallet
    #[arg(long)]
    pub(in crate::cli) encrypt: bool,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct InitArgs {
    /// Who gets the coins of the first block
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) address: String,
    /// Name of the network: a-z, 0-9 and - [default: mine]
    #[arg(long, default_value = "mine", hide_default_value = true)]
    pub(in crate::cli) name: String,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct PrintArgs {
    /// Print whole blocks as JSON instead of their hashes; `--full y` uses pychain's field names,
    /// and `--full n` prints hashes
    #[arg(long, value_name = "y|n", value_parser = yes_or_no)]
    pub(in crate::cli) full: Option<Option<bool>>,
}

fn yes_or_no(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => Err("expected y or n"),
    }
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct BalanceArgs {
    /// Any address of the network [default: all of the wallet's together]
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) address: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct SendArgs {
    /// Who pays: an address of the wallet; change returns to it
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) from: String,
    /// Who is paid
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) to: String,
    /// Coins, with at most 8 decimals
    #[arg(long, value_name = "COINS", value_parser = positive_amount, allow_hyphen_values = true)]
    pub(in crate::cli) amount: Amount,
    /// Fee in base units (0.00000001 coins) a byte
    #[arg(long, value_name = "UNITS", default_value_t = 0, value_parser = fee_rate)]
    pub(in crate::cli) fee_rate: u64,
}

fn fee_rate(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| "expected a whole number of base units a byte, such as 0 or 1".to_owned())
}

fn positive_amount(text: &str) -> Result<Amount, String> {
    match text.parse() {
        Ok(Amount::ZERO) => Err("the amount is 0: the smallest is 0.00000001".to_owned()),
        Ok(amount) => Ok(amount),
        Err(error) => Err(format!("{error}")),
    }
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct MineArgs {
    /// How many blocks
    #[arg(value_name = "N", value_parser = one_or_more::<NonZeroU32>)]
    pub(in crate::cli) count: NonZeroU32,
    /// Who is paid for them [default: the wallet's first address; the wallet is made if there is none]
    #[arg(long, value_name = "ADDRESS")]
    pub(in crate::cli) address: Option<String>,
}

/// A number of things of which there must be one. What the standard library says of a 0 is meant for programmers.
fn one_or_more<N: FromStr>(text: &str) -> Result<N, String> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let wrong = match is_number && text.bytes().any(|byte| byte != b'0') {
        true => "the number is too large",
        false => "expected a whole number from 1 on",
    };
    text.parse().map_err(|_| wrong.to_owned())
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct ImportArgs {
    /// The block file
    pub(in crate::cli) file: PathBuf,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct ExportArgs {
    /// The block file to write
    pub(in crate::cli) file: PathBuf,
    /// Replace a file that exists
    #[arg(long)]
    pub(in crate::cli) force: bool,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct VerifyArgs {
    /// Also apply every rule to every block again, signatures too (needs room for a second database)
    #[arg(long)]
    pub(in crate::cli) full: bool,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct ReindexArgs {
    /// Take what can be read from the files of a database that cannot be opened; the old one is kept beside
    #[arg(long)]
    pub(in crate::cli) salvage: bool,
}

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct BenchMinerArgs {
    /// Threads that mine together [default: all cores]
    #[arg(long, value_name = "N")]
    pub(in crate::cli) threads: Option<ThreadCount>,
    /// How often each kernel is measured; the median counts
    #[arg(long, value_name = "N", default_value = "9", value_parser = one_or_more::<NonZeroUsize>)]
    pub(in crate::cli) rounds: NonZeroUsize,
    /// Divide by the threads' processor time instead of the time of day: on a busy machine, what an idle one would reach
    #[arg(long)]
    pub(in crate::cli) cpu_time: bool,
}

/// What can be asked of a network's parameters.
#[derive(Debug, Clone, Copy, Subcommand)]
pub(in crate::cli) enum ChainCommand {
    /// Print the spec as TOML, the form that --chain takes, and the chain id
    Show,
}

/// What can be done with the key of a closed network.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum NetworkKeyCommand {
    /// Make a key, in a new file that only you can read, and print where it is
    New {
        /// The file [default: network.key in the data folder]
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

/// What can be done with the wallet's secrets.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum WalletCommand {
    /// Print the words that restore the wallet: whoever reads them owns its coins
    Phrase,
    /// Set, change or remove the passphrase
    Passphrase {
        /// Store the wallet without a passphrase
        #[arg(long)]
        remove: bool,
    },
}
