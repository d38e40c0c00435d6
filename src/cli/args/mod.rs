//! Command-line syntax, defined with clap. Doc comments on commands and flags are the help text.
//!
//! A command is selected by its name or a unique prefix. The most common commands also have their
//! first letter as an alias, which takes priority over prefixes: `s` is `send`, not `status`.

mod blanks;
pub(crate) mod class;
mod connect;
mod examples;
mod help;
mod ignored;
mod lab_node;
pub(crate) mod network;
pub(crate) mod network_run;
mod normalise;
mod replica;
mod send;
mod short_help;
mod strategy;
mod suggestions;
mod value_parsers;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::num::{NonZeroU32, NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use quarry_core::primitives::{Amount, Txid};
use quarry_core::util::input::seconds;
use quarry_miner::ThreadCount;
use quarry_network::Invitation;
use quarry_node::{LogFormat, NodeSettings};

pub(crate) use self::connect::{
    CONNECT_VARIABLE, ConnectArgs, PASSWORD_FILE_VARIABLE, USER_VARIABLE, connect_args, variable,
};
pub(crate) use self::lab_node::LabNodeArgs;
pub(crate) use self::network::{NetworkArgs, NetworkCommand};
pub(crate) use self::normalise::{check_utf8, print_error};
pub(crate) use self::replica::ReplicaArgs;
pub(crate) use self::send::{ConsolidateArgs, SendArgs};
use self::value_parsers::{amount, chain, one_or_more, txid, whole_seconds, yes_or_no};

/// A proof-of-work payment node for private networks, using Bitcoin's data formats.
#[derive(Debug, Parser)]
#[command(
    name = "quarry",
    version = quarry_core::util::build::describe(),
    infer_subcommands = true,
    arg_required_else_help = true
)]
#[command(after_help = "Examples:
  quarry network           Run three mining nodes on this machine
  quarry up                Run a single node
  quarry send --help       Show the options of a command

Commands can be shortened to a unique prefix. The letters u, s, c, l, g, i and p stand for up, send, \
create-wallet, list-addresses, get-balance, init-blockchain and print-blockchain.
Flags override QUARRY_* environment variables, which override quarry.toml in the data directory.")]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Args {
    /// Parses `arguments`, which start with the program name.
    ///
    /// # Errors
    /// A usage error, or the help or version text to print instead of running a command.
    pub(crate) fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, clap::Error> {
        let typed: Vec<OsString> = arguments.into_iter().collect();
        let command = normalise::values(Self::command());
        let command = help::grouped(help::with_fixed_usage(command));
        let mut command = suggestions::add_hidden_heal(command);
        let arguments = normalise::core_spellings(blanks::trimmed(&typed, &command));
        let arguments = normalise::without_network_up(arguments, &command);
        // A bare `quarry` and `-h` get the short help, whereas `--help` gets the whole help.
        if arguments.len() == 1 || arguments.iter().any(|word| word == "-h") {
            command = short_help::apply(command);
        }

        let matches = command.try_get_matches_from_mut(&arguments).map_err(|error| {
            let help = suggestions::help_if_no_command(&error, &arguments, &mut command);
            help.unwrap_or_else(|| suggestions::improve(error, &command))
        })?;
        if let Some(error) = suggestions::reject_hidden_heal(&matches, &mut command) {
            return Err(error);
        }
        if let Some(text) = ignored::find(&command, &matches) {
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text + "\n"));
        }

        // Only `matches` shows whether a value came from a flag or a variable.
        let mut args =
            Self::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
        if let Some(text) = connect::find_conflict(&args.command, &matches) {
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, text + "\n"));
        }
        if let Command::Mine(mine) = &mut args.command {
            mine.has_wallet_flag = matches.value_source("wallet") == Some(ValueSource::CommandLine);
        }
        blanks::restore_exec_words(&mut args, &typed);
        Ok(args)
    }
}

/// Flags that are accepted before or after any command.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct GlobalArgs {
    /// Whether a typo in the settings file is only a warning.
    #[arg(skip)]
    pub(crate) skips_invalid_settings: bool,
    /// Data directory for settings, wallets and chains [default: per platform, such as
    /// ~/.local/share/quarry]
    #[arg(long, global = true, env = "QUARRY_DATADIR", value_name = "DIR")]
    pub(crate) datadir: Option<PathBuf>,
    /// Network to use: built-in, or a chain spec file from `quarry chain show` [default:
    /// network.toml in the data directory, else dev]
    #[arg(
        long,
        global = true,
        env = "QUARRY_CHAIN",
        value_name = "dev|regtest|FILE",
        value_parser = chain
    )]
    pub(crate) chain: Option<String>,
    /// Use the named wallet instead of the default wallet
    #[arg(long, global = true, env = "QUARRY_WALLET", value_name = "NAME")]
    pub(crate) wallet: Option<String>,
    /// Print results as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Log level (error, warn, info, debug, trace) or filter directives such as
    /// info,quarry::network=debug [default: warn; info for a node without a terminal]
    #[arg(long, global = true, env = "QUARRY_LOG_LEVEL", value_name = "LEVEL")]
    pub(crate) log_level: Option<String>,
    /// Format of the log on standard error [default: text]
    #[arg(long, global = true, env = "QUARRY_LOG_FORMAT", value_enum, value_name = "FORMAT")]
    pub(crate) log_format: Option<LogFormat>,
    /// Configuration file [default: quarry.toml in the data directory]
    #[arg(long, global = true, env = "QUARRY_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Read the wallet passphrase from the first line of this file (or set QUARRY_PASSPHRASE)
    #[arg(long, global = true, env = "QUARRY_PASSPHRASE_FILE", value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
}

/// The top-level commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Generate a new address, and create the wallet if it does not exist
    #[command(alias = "c", after_help = examples::CREATE_WALLET)]
    CreateWallet(CreateWalletArgs),
    /// List the wallet's addresses
    #[command(alias = "l", after_help = examples::LIST_ADDRESSES)]
    ListAddresses(ConnectArgs),
    /// Create a custom network and make it the data directory's default
    #[command(alias = "i", after_help = examples::INIT_BLOCKCHAIN)]
    InitBlockchain(InitArgs),
    /// Print the active chain, from the tip to the genesis block
    #[command(alias = "p", after_help = examples::PRINT_BLOCKCHAIN)]
    PrintBlockchain(PrintArgs),
    /// Show the balance of the wallet or of any address
    #[command(alias = "g", after_help = examples::GET_BALANCE)]
    GetBalance(BalanceArgs),
    /// Send coins from the wallet
    #[command(alias = "s", after_help = examples::SEND)]
    Send(SendArgs),
    /// Run a node: connect to peers, sync the chain and mine
    #[command(alias = "u", after_help = examples::UP)]
    Up(Box<UpArgs>),
    /// Stop the running node, and wait until it has exited
    #[command(after_help = examples::STOP)]
    Stop,
    /// Like stop, but also succeed if no node is running
    #[command(after_help = "Example:\n  quarry down")]
    Down,
    /// Print the log of a node that was started with --detach
    #[command(after_help = "Example:\n  quarry logs --follow --tail 20")]
    Logs {
        /// Keep printing new lines until the node stops
        #[arg(short, long)]
        follow: bool,
        /// Start with the last N lines [default: all]
        #[arg(short = 'n', long, value_name = "N")]
        tail: Option<usize>,
    },
    /// Delete the chain of the selected network, and keep the keys
    #[command(after_help = "Examples:\n  quarry reset\n  quarry reset --chain regtest --yes")]
    Reset {
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        /// Also delete the wallets' payments and their IDs, so that a test can use the IDs again
        #[arg(long)]
        forget_ids: bool,
    },
    /// Run a network of nodes on this machine; partition or reconnect it
    #[command(after_help = examples::NETWORK)]
    Network(NetworkArgs),
    /// Mine blocks on demand, with or without a running node
    #[command(after_help = examples::MINE)]
    Mine(MineArgs),
    /// Get coins from a node's faucet; on regtest, this also confirms the payment
    #[command(after_help = examples::FAUCET)]
    Faucet(FaucetArgs),
    /// Replace the last blocks of a regtest chain with a branch that has more work
    #[command(after_help = examples::REORG)]
    Reorg(ReorgArgs),
    /// Save and restore the chain, the mempool and the wallets' transactions, with or without a running node
    #[command(subcommand, after_help = examples::SNAPSHOT)]
    Snapshot(SnapshotCommand),
    /// Call a JSON-RPC method of the running node, like bitcoin-cli
    #[command(after_help = examples::RPC)]
    Rpc(RpcArgs),
    /// Generate RPC credentials for `up --rpc-auth`
    #[command(after_help = examples::RPC_AUTH)]
    RpcAuth(RpcAuthArgs),
    /// Show node status (or the stored chain, if no node is running)
    // Without the alias, `st` would also be a prefix of `stop`.
    #[command(alias = "st", after_help = examples::STATUS)]
    Status(ConnectArgs),
    /// List, add, disconnect or ban peers of the running node
    #[command(after_help = examples::PEERS)]
    Peers(PeersArgs),
    /// Import blocks from a file in Bitcoin Core's blk*.dat format
    #[command(after_help = examples::IMPORT_BLOCKS)]
    ImportBlocks(ImportArgs),
    /// Export the active chain to a file in Bitcoin Core's blk*.dat format
    #[command(after_help = examples::EXPORT_BLOCKS)]
    ExportBlocks(ExportArgs),
    /// Check the stored UTXO set and indexes against the blocks
    #[command(after_help = examples::VERIFY_CHAIN)]
    VerifyChain(VerifyArgs),
    /// Rebuild the chain database from the stored blocks
    ///
    /// Revalidates every readable header and block, and rebuilds the UTXO set, undo data and
    /// indexes. Run the command again to resume an interrupted reindex; no node can start until it
    /// has finished. The next `quarry up` downloads unreadable blocks from peers. Wallets are not
    /// modified.
    #[command(after_help = examples::REINDEX)]
    Reindex(ReindexArgs),
    /// Measure the hash rate of each mining kernel that this CPU supports
    #[command(after_help = examples::BENCH_MINER)]
    BenchMiner(BenchMinerArgs),
    /// Check the data directory for problems and suggest fixes
    #[command(after_help = examples::DOCTOR)]
    Doctor(Box<DoctorArgs>),
    /// Show the chain spec, or change the default network
    #[command(subcommand, after_help = examples::CHAIN)]
    Chain(ChainCommand),
    /// Restore a wallet from its recovery phrase (prompted for, or read from standard input)
    #[command(after_help = examples::RESTORE_WALLET)]
    RestoreWallet(RestoreArgs),
    /// List payments, show the recovery phrase, change the passphrase, or merge small outputs
    #[command(subcommand, after_help = examples::WALLET)]
    Wallet(WalletCommand),
    /// Generate the pre-shared key of a private network, for `up --network-key-file`
    #[command(subcommand, after_help = examples::NETWORK_KEY)]
    NetworkKey(NetworkKeyCommand),
    /// Exit with status 0 if the node responds (for container health checks)
    #[command(after_help = examples::HEALTH)]
    Health,
    /// Print a shell completion script
    #[command(after_help = "Example:\n  source <(quarry completions bash)")]
    Completions {
        /// The shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the man pages to a directory
    #[command(
        after_help = "Example, for a program in ~/.cargo/bin:\n  quarry man ~/.cargo/share/man/man1"
    )]
    Man {
        /// Output directory; it is created if necessary
        #[arg(value_name = "DIR")]
        directory: PathBuf,
    },
    /// Forward P2P, RPC and the explorer to one replica of a Compose network
    #[command(hide = true, after_help = examples::ENTRANCE)]
    Entrance {
        /// File with the replica's host name, which the replica locks while it runs
        #[arg(value_name = "FILE")]
        host_file: PathBuf,
    },
    /// Run one node of a Compose network from the volume that its containers share
    #[command(after_help = examples::REPLICA)]
    Replica(ReplicaArgs),
}

/// The settings of a node, as flags of `up` and `network node`.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct UpArgs {
    /// Run in the background, and return once the node is ready; `quarry logs` prints its log
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Start with an empty chain and no wallets, and delete everything when the node stops; until
    /// then, commands for this network use that temporary data
    #[arg(long)]
    pub(crate) ephemeral: bool,
    /// Join the network of the node that printed this invitation, and remember the network and that
    /// node for later commands
    #[arg(long, value_name = "INVITATION", conflicts_with = "ephemeral")]
    pub(crate) join: Option<Invitation>,
    #[command(flatten)]
    pub(crate) settings: NodeSettings,
}

/// The flags of `up` that `doctor` checks. Its help refers to that of `up`, and does not repeat them.
#[derive(Debug, clap::Args)]
#[command(mut_args(|arg| arg.hide(true)))]
pub(crate) struct DoctorArgs {
    /// Check the settings as those of an ephemeral node
    #[arg(long)]
    pub(crate) ephemeral: bool,
    #[command(flatten)]
    pub(crate) settings: NodeSettings,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateWalletArgs {
    /// Encrypt the new wallet, prompting for a passphrase
    #[arg(long)]
    pub(crate) encrypt: bool,
    /// Also print the wallet's recovery phrase
    #[arg(long)]
    pub(crate) show_phrase: bool,
    #[command(flatten)]
    pub(crate) remote: ConnectArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// Encrypt the restored wallet, prompting for a passphrase
    #[arg(long)]
    pub(crate) encrypt: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// Address that receives the genesis block reward
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: String,
    /// Network name, using a-z, 0-9 and - [default: mine]
    #[arg(long, default_value = "mine", hide_default_value = true)]
    pub(crate) name: String,
    /// Target time between blocks, in whole seconds up to a day, such as 30s or 10m [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = whole_seconds)]
    pub(crate) block_time: Option<u32>,
    /// Block subsidy before the first halving [default: 50]
    #[arg(long, value_name = "COINS", value_parser = amount, allow_negative_numbers = true)]
    pub(crate) subsidy: Option<Amount>,
    /// Blocks between halvings of the subsidy [default: 210000, or fewer if the supply would exceed
    /// 21 million coins]
    #[arg(long, value_name = "BLOCKS", value_parser = one_or_more::<NonZeroU32>)]
    pub(crate) halving_interval: Option<NonZeroU32>,
    /// Confirmations that a block reward needs before it can be spent [default: 1]
    #[arg(long, value_name = "BLOCKS", value_parser = one_or_more::<NonZeroU32>)]
    pub(crate) maturity: Option<NonZeroU32>,
    /// Text in the genesis block, at most 75 bytes [default: Quarry network NAME]
    #[arg(long, value_name = "TEXT")]
    pub(crate) message: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PrintArgs {
    /// Print whole blocks as JSON instead of their hashes; `--full y` uses pychain's field names,
    /// and `--full n` prints hashes
    #[arg(long, value_name = "y|n", value_parser = yes_or_no)]
    pub(crate) full: Option<Option<bool>>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct BalanceArgs {
    /// Any address on this network [default: all wallet addresses]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Option<String>,
    #[command(flatten)]
    pub(crate) remote: ConnectArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct MineArgs {
    /// Number of blocks to mine
    #[arg(value_name = "N", value_parser = one_or_more::<NonZeroU32>)]
    pub(crate) count: NonZeroU32,
    /// Address that receives the block rewards [default: the configured mining address, unless
    /// --wallet is given; else the wallet's first address, which creates the wallet if necessary]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Option<String>,
    /// Whether `--wallet` is on the command line. Its variable does not override a mining address.
    #[arg(skip)]
    pub(crate) has_wallet_flag: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct FaucetArgs {
    /// Recipient address
    pub(crate) address: String,
    /// Amount in coins
    #[arg(default_value = "1", value_parser = amount, allow_negative_numbers = true)]
    pub(crate) amount: Amount,
    /// URL of the explorer that has the faucet [default: that of the running node, or of the node
    /// that invited it]
    #[arg(long, env = "QUARRY_FAUCET_URL", value_name = "URL")]
    pub(crate) url: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReorgArgs {
    /// Number of blocks to disconnect; their other transactions are mined again
    #[arg(value_parser = one_or_more::<NonZeroU32>)]
    pub(crate) depth: NonZeroU32,
    /// Return this transaction and its descendants to the mempool; may be repeated. Automine and
    /// timed blocks leave them there until you run `mine` or spend from them
    #[arg(long, value_name = "TXID", value_delimiter = ',', value_parser = txid)]
    pub(crate) unconfirm: Vec<Txid>,
    /// Remove this transaction and its descendants from the chain and the mempool, and print their
    /// hex, which `sendrawtransaction` submits again; may be repeated
    #[arg(long, value_name = "TXID", value_delimiter = ',', value_parser = txid)]
    pub(crate) drop: Vec<Txid>,
    /// Confirm a conflicting transaction in place of this one; may be repeated
    #[arg(long, value_name = "TXID", value_delimiter = ',', value_parser = txid)]
    pub(crate) double_spend: Vec<Txid>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// Block file to read
    pub(crate) file: PathBuf,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Block file to write
    pub(crate) file: PathBuf,
    /// Overwrite the file if it exists
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// Also revalidate every block, including signatures (needs disk space for a second database)
    #[arg(long)]
    pub(crate) full: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ReindexArgs {
    /// Recover the readable data of a database that no longer opens; the old database is kept
    #[arg(long)]
    pub(crate) salvage: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct BenchMinerArgs {
    /// Number of mining threads [default: all cores]
    #[arg(long, value_name = "N")]
    pub(crate) threads: Option<ThreadCount>,
    /// Measurements per kernel; the median is reported
    #[arg(long, value_name = "N", default_value = "9", value_parser = one_or_more::<NonZeroUsize>)]
    pub(crate) rounds: NonZeroUsize,
    /// Measure CPU time instead of wall-clock time, to estimate the idle hash rate on a busy
    /// machine
    #[arg(long)]
    pub(crate) cpu_time: bool,
}

/// Subcommands of `chain`.
#[derive(Debug, Subcommand)]
pub(crate) enum ChainCommand {
    /// Print the chain ID and the chain spec, as TOML that --chain accepts
    Show,
    /// Make another stored network the default, as after `up --join`
    Use {
        /// dev, regtest, or the name of a network's directory in the data directory
        name: String,
    },
}

/// Subcommands of `snapshot`.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save the current state
    Save {
        /// A new name, using letters, digits, '.', '_' and '-'
        name: String,
    },
    /// Return to a saved state; later blocks and transactions are discarded, but no keys
    Restore {
        /// The snapshot's name
        name: String,
        /// Also bring back the saved mock time, or the system clock if none was set
        #[arg(long)]
        clock: bool,
        /// Delete the payment IDs that the snapshot lacks, so that a test can use them again
        #[arg(long)]
        forget_ids: bool,
    },
    /// List the snapshots of this network
    List,
    /// Delete a snapshot
    Delete {
        /// The snapshot's name
        name: String,
    },
}

/// Subcommands of `network-key`.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkKeyCommand {
    /// Write a new key to a file that only you can read, and print its path
    New {
        /// Key file to create [default: network.key in the data directory]
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

/// Subcommands of `wallet`.
#[derive(Debug, Subcommand)]
pub(crate) enum WalletCommand {
    /// Print the recovery phrase; anyone who sees it can spend the wallet's coins
    Phrase,
    /// Set, change or remove the passphrase
    Passphrase {
        /// Remove the passphrase and store the wallet unencrypted
        #[arg(long)]
        remove: bool,
    },
    /// Merge small outputs into large ones, so that one payment can spend more
    Consolidate(ConsolidateArgs),
    /// List the latest payments with their states, and sum up the block rewards
    History(HistoryArgs),
}

/// Arguments of `wallet history`.
#[derive(Debug, clap::Args)]
pub(crate) struct HistoryArgs {
    /// Number of payments to list [default: 20]
    #[arg(long, value_name = "N", conflicts_with = "cursor")]
    pub(crate) count: Option<usize>,
    /// Then print each change of a payment; with --json, print every payment and each change as a line
    #[arg(long)]
    pub(crate) follow: bool,
    /// Report each confirmation of a payment up to this number
    #[arg(long, value_name = "N", default_value = "1", requires = "follow")]
    pub(crate) confirmations: NonZeroU32,
    /// Continue after the JSON line that had this cursor, or from `now`
    #[arg(long, requires = "follow")]
    pub(crate) cursor: Option<String>,
    #[command(flatten)]
    pub(crate) remote: ConnectArgs,
}

/// Arguments of `peers`. Without a subcommand, it lists the connected peers.
#[derive(Debug, clap::Args)]
pub(crate) struct PeersArgs {
    #[command(subcommand)]
    pub(crate) command: Option<PeersCommand>,
}

/// Subcommands of `peers`. A connected peer is identified by its number or its peer ID.
#[derive(Debug, Subcommand)]
pub(crate) enum PeersCommand {
    /// Add a manual peer until the node stops (use `up --peer` to add it at every start)
    Add {
        /// host:port, or a multiaddr such as /ip4/10.0.0.7/tcp/7667
        address: String,
    },
    /// Remove a manual peer and disconnect from it
    Remove {
        /// The address with which the peer was added
        address: String,
    },
    /// Dial a peer once
    Try {
        /// host:port, or a multiaddr
        address: String,
    },
    /// List the manual peers
    ListAdded,
    /// Disconnect from a peer
    Disconnect {
        /// Peer number, peer ID or address
        peer: String,
    },
    /// Ban a peer, an IP address or a subnet
    Ban {
        /// Peer number, peer ID, IP address (10.0.0.7) or subnet (10.0.0.0/8)
        target: String,
        /// Ban duration in hours
        #[arg(long, value_name = "N", default_value = "24", value_parser = one_or_more::<NonZeroU64>)]
        hours: NonZeroU64,
    },
    /// Remove a ban
    Unban {
        /// Peer ID, IP address or subnet, as shown by `list-banned`
        target: String,
    },
    /// List the bans
    ListBanned,
    /// Remove all bans
    ClearBanned,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RpcArgs {
    #[command(flatten)]
    pub(crate) remote: ConnectArgs,
    /// Read more parameters from standard input, one per line, to keep secrets out of the process
    /// list
    #[arg(long)]
    pub(crate) stdin: bool,
    /// Give parameters as NAME=VALUE; bitcoin-cli's -named works too
    #[arg(long)]
    pub(crate) named: bool,
    /// Wait for the node to start, for at most this long [without a value: 60s]
    #[arg(long, value_name = "TIME", value_parser = seconds, num_args = 0..=1, require_equals = true,
        default_missing_value = "60s")]
    pub(crate) wait: Option<Duration>,
    /// RPC method; `help` lists all methods
    pub(crate) method: String,
    /// Method parameters, as for bitcoin-cli: strings unquoted, arrays and objects as JSON
    #[arg(allow_negative_numbers = true, value_name = "PARAM")]
    pub(crate) params: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RpcAuthArgs {
    /// RPC user name
    pub(crate) user: String,
}
