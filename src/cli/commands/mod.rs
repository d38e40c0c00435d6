//! Command implementations and their dispatch.

mod balance;
mod bench_miner;
mod blocks;
mod chain;
mod doctor;
mod health;
mod init;
mod mine;
mod network;
mod network_key;
mod peers;
mod print;
mod regtest;
mod reindex;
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

use crate::cli::args::{Args, Command, NetworkArgs, NetworkCommand, UpArgs};
use crate::cli::context::Context;
use crate::cli::error::CliResult;

/// Runs the parsed command.
pub(super) fn run(args: Args) -> CliResult {
    let Args { global, command } = args;
    let own = match &command {
        Command::Up(args)
        | Command::Network(NetworkArgs {
            command: Some(NetworkCommand::Node(args)),
            ..
        }) => UpArgs::clone(args),
        _ => UpArgs::default(),
    };
    match &command {
        Command::InitBlockchain(args) => return init::run(&global, args),
        Command::Doctor => return doctor::run(&global),
        Command::Completions { shell } => return shell::completions(*shell),
        Command::Man { directory } => return shell::man_pages(directory),
        _ => {}
    }
    let context = Context::new(&global, own)?;
    let commands = ["doctor", "reindex", "up"].map(|words| context.command(words));
    let result = match &command {
        Command::Up(args) => up::run(context, args),
        Command::Network(args) => network::run(context, args),
        other => in_context(&context, other),
    };
    result.map_err(|error| error.with_advice(&commands))
}

fn in_context(context: &Context, command: &Command) -> CliResult {
    context.start_logs()?;
    match command {
        Command::CreateWallet(args) => wallet::create(context, args),
        Command::RestoreWallet(args) => wallet::restore(context, args),
        Command::Wallet(command) => wallet::secrets(context, command),
        Command::ListAddresses => wallet::list(context),
        Command::PrintBlockchain(args) => print::run(context, args),
        Command::GetBalance(args) => balance::run(context, args),
        Command::Send(args) => send::run(context, args),
        Command::Mine(args) => mine::run(context, args),
        Command::Faucet(args) => regtest::faucet(context, args),
        Command::Reorg(args) => regtest::reorg(context, args),
        Command::Snapshot(command) => snapshot::run(context, command),
        Command::Rpc(args) => rpc::run(context, args),
        Command::NetworkKey(command) => network_key::run(context, command),
        Command::RpcAuth(args) => rpc_auth::run(context, args),
        Command::Stop => stop::run(context),
        Command::Status => status::run(context),
        Command::Peers(args) => peers::run(context, args.command.as_ref()),
        Command::ImportBlocks(args) => blocks::import(context, args),
        Command::ExportBlocks(args) => blocks::export(context, args),
        Command::VerifyChain(args) => verify::run(context, args.full),
        Command::Chain(command) => chain::run(context, *command),
        Command::Health => health::run(context),
        Command::BenchMiner(args) => bench_miner::run(context, args),
        Command::Reindex(args) => reindex::run(context, args.salvage),
        Command::InitBlockchain(_)
        | Command::Up(_)
        | Command::Network(_)
        | Command::Doctor
        | Command::Completions { .. }
        | Command::Man { .. } => {
            unreachable!("dispatched above")
        }
    }
}
