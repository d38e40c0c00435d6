//! Command implementations and their dispatch.

mod balance;
mod bench_miner;
mod chain;
mod consolidate;
mod default_network;
mod doctor;
mod download;
mod entrance;
mod export;
mod faucet;
mod follow;
mod health;
mod history;
mod import;
mod init;
mod logs;
mod mine;
mod network;
mod network_key;
mod peers;
mod print;
mod reindex;
mod reorg;
mod replica;
mod reset;
mod rpc;
mod rpc_auth;
mod send;
mod shell;
mod snapshot;
mod status;
mod stop;
mod up;
mod verify;
mod wallet;

use crate::cli::args::{
    Args, ChainCommand, Command, GlobalArgs, LabNodeArgs, NetworkArgs, NetworkCommand,
    NetworkKeyCommand, UpArgs, WalletCommand, connect_args,
};
use crate::cli::context::Context;
use crate::cli::detach::{self, Caller, Daemon};
use crate::cli::error::{CliError, CliResult};
use crate::cli::ownership;
use crate::cli::remote::{IfUnreachable, Login, RemoteNode};
use crate::cli::term::output::Output;
use crate::cli::wallet_access;

/// Runs a parsed command. With `--detach`, this function runs in two processes: the first only
/// launches the second, which finds the first as its `Caller` and does the work.
pub(super) fn run(args: Args) -> CliResult {
    let Args { mut global, command } = args;
    if let Some(remote) = connect_args(&command)
        && let Some(login) = Login::read(remote)?
    {
        return run_remote(&global, &command, login);
    }

    // A typo in the settings file must not put a running node out of reach.
    global.skips_invalid_settings =
        matches!(command, Command::Stop | Command::Down | Command::Health | Command::Logs { .. });

    let mut caller = None;
    if let Some(daemon) = daemon_of(&command) {
        caller = Caller::find();
        if caller.is_none() {
            // A plain `network` starts its own nodes, so it prompts for no passphrase or password.
            let may_prompt =
                !matches!(command, Command::Network(NetworkArgs { command: None, .. }));
            return detach::launch(&global, daemon, may_prompt);
        }
    }

    // These commands run without a `Context`.
    match &command {
        Command::InitBlockchain(args) => return init::run(&global, args),
        Command::Doctor(args) => return doctor::run(&global, args),
        Command::Replica(args) => return replica::run(&global, args),
        Command::Completions { shell } => return shell::completions(*shell),
        Command::Man { directory } => return shell::man_pages(directory),
        _ => {}
    }

    let up_args = up_args_of(&command);
    let mut context = Context::new(&global, up_args.clone())?;
    if always_writes(&command) {
        ownership::check(&context.selected)?;
    }
    wallet_access::remove_phrases_from_snapshots(&context);
    if let Some(invitation) = &up_args.join {
        let spec = up::join(&context, invitation)?;
        context.switch_to(spec)?;
    }
    with_advice(context, |context| match &command {
        Command::Up(args) => up::run(context, args, caller),
        Command::Network(args) => network::run(context, args, caller),
        other => run_unless_ephemeral_died(&context, other),
    })
}

/// Runs a command for the remote node of `--connect`, without a data directory.
fn run_remote(global: &GlobalArgs, command: &Command, login: Login) -> CliResult {
    let if_unreachable = match command {
        Command::Rpc(args) => return rpc::run_remote(global, args, &login),
        Command::CreateWallet(args) if args.show_phrase => {
            return Err(CliError::usage(
                "--show-phrase: a recovery phrase never leaves the node's machine; create the \
                 wallet without this flag, and run `quarry wallet phrase` there",
            ));
        }
        Command::Wallet(WalletCommand::History(args)) if args.follow => IfUnreachable::Wait,
        _ => IfUnreachable::Fail,
    };
    let node = RemoteNode::connect(login, Output::new(global.json), if_unreachable)?;
    with_advice(Context::of_remote(global, node)?, |context| dispatch(&context, command))
}

/// Runs `network node`: one node of the local network that `quarry network` supervises.
pub(super) fn run_lab_node(args: LabNodeArgs) -> CliResult {
    if args.small_caches {
        quarry_core::util::caches::shrink();
    }
    with_advice(Context::new(&args.global, args.up)?, up::run_as_child)
}

/// Runs a command. In its error, the suggested commands get the user's flags, such as `--datadir`.
fn with_advice(context: Context, run: impl FnOnce(Context) -> CliResult) -> CliResult {
    let program = context.command("");
    let with_wallet = context.wallet_command("");
    run(context).map_err(|error| error.with_advice(&program, &with_wallet))
}

/// Whether a command writes to the data directory even if a node is running. Root may not run these
/// on another user's directory. The other commands check the owner only when they open the database
/// or add an address, so that root can use a running node.
const fn always_writes(command: &Command) -> bool {
    matches!(
        command,
        Command::Up(_)
            | Command::Network(NetworkArgs { command: None | Some(NetworkCommand::Attach(_)), .. })
            | Command::RestoreWallet(_)
            | Command::CreateWallet(_)
            | Command::Wallet(WalletCommand::Passphrase { .. })
            | Command::NetworkKey(NetworkKeyCommand::New { out: None })
            | Command::Chain(ChainCommand::Use { .. })
            | Command::Reset { .. }
            | Command::Reindex(_)
    )
}

/// Returns the node's flags if the command runs a node, and otherwise the defaults.
fn up_args_of(command: &Command) -> UpArgs {
    match command {
        Command::Up(args)
        | Command::Network(NetworkArgs { command: Some(NetworkCommand::Node(args)), .. }) => {
            UpArgs::clone(args)
        }
        _ => UpArgs::default(),
    }
}

/// If the command has `--detach`, returns what it runs in the background.
fn daemon_of(command: &Command) -> Option<Daemon> {
    match command {
        Command::Up(args) => args.detach.then_some(Daemon::Node),
        Command::Network(args) => match &args.command {
            None => args.lab.detach.then_some(Daemon::Network),
            Some(NetworkCommand::Attach(args)) => args.lab.detach.then_some(Daemon::Network),
            Some(_) => None,
        },
        _ => None,
    }
}

/// Runs a command, but fails if the network's ephemeral node (`up --ephemeral`) has died. A script
/// would otherwise continue on the stored chain and wallets. Commands that clean up or show the
/// log are exempt.
fn run_unless_ephemeral_died(context: &Context, command: &Command) -> CliResult {
    match command {
        Command::Stop | Command::Down | Command::Logs { .. } => return dispatch(context, command),
        // A new node may be about to replace the dead one.
        Command::Rpc(args) if args.wait.is_some() => {}
        _ => context.check_ephemeral()?,
    }
    dispatch(context, command).map_err(|error| match context.check_ephemeral() {
        Ok(()) => error,
        Err(death) => error.map_message(|text| format!("{text}\n{death}")),
    })
}

/// Starts logging and runs a command that `run` has not handled itself.
fn dispatch(context: &Context, command: &Command) -> CliResult {
    context.start_logs()?;
    match command {
        Command::CreateWallet(args) => wallet::create(context, args),
        Command::RestoreWallet(args) => wallet::restore(context, args),
        Command::Wallet(command) => wallet::run(context, command),
        Command::ListAddresses(_) => wallet::list(context),
        Command::PrintBlockchain(args) => print::run(context, args),
        Command::GetBalance(args) => balance::run(context, args),
        Command::Send(args) => send::run(context, args),
        Command::Mine(args) => mine::run(context, args),
        Command::Faucet(args) => faucet::run(context, args),
        Command::Entrance { host_file } => entrance::run(host_file),
        Command::Reorg(args) => reorg::run(context, args),
        Command::Snapshot(command) => snapshot::run(context, command),
        Command::Rpc(args) => rpc::run(context, args),
        Command::NetworkKey(command) => network_key::run(context, command),
        Command::RpcAuth(args) => rpc_auth::run(context, args),
        Command::Stop => stop::run(context),
        Command::Down => stop::down(context),
        Command::Logs { follow, tail } => logs::run(context, *follow, *tail),
        Command::Reset { yes, forget_ids } => reset::run(context, *yes, *forget_ids),
        Command::Status(_) => status::run(context),
        Command::Peers(args) => peers::run(context, args.command.as_ref()),
        Command::ImportBlocks(args) => import::run(context, args),
        Command::ExportBlocks(args) => export::run(context, args),
        Command::VerifyChain(args) => verify::run(context, args.full),
        Command::Chain(command) => chain::run(context, command),
        Command::Health => health::run(context),
        Command::BenchMiner(args) => bench_miner::run(context, args),
        Command::Reindex(args) => reindex::run(context, args.salvage),
        Command::InitBlockchain(_)
        | Command::Up(_)
        | Command::Network(_)
        | Command::Doctor(_)
        | Command::Replica(_)
        | Command::Completions { .. }
        | Command::Man { .. } => {
            unreachable!("dispatched above")
        }
    }
}
