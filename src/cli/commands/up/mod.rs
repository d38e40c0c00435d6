//! The `up` command: runs a node, with a banner and a status line on a terminal, or plain log
//! output otherwise.

mod accounts;
mod banner;
mod detach;
mod status_line;

use std::fs::File;
use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{block_in_place, spawn_blocking};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use crate::cli::args::UpArgs;
use crate::cli::backend::other_network_hint;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::keyboard;
use crate::cli::term::screen::{LogWriter, Screen};
use crate::cli::wallet_access;
use crate::consensus::ChainSpec;
use crate::node::{
    self, Ephemeral, Handover, Node, NodeConfig, RunningNode, StartError, StratumSettings,
};
use crate::primitives::PubkeyHash;
use crate::rpc::{Client, RpcUser};
use accounts::Accounts;
use banner::Summary;

/// Maximum number of tokio worker threads. Few are needed, because mining and validation have their
/// own threads.
const MAX_WORKERS: usize = 4;

/// How long the banner waits for libp2p to report the node's listen addresses.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Shutdown timeout of the tokio runtime, after the node has stopped.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Where a node reports.
enum Report {
    /// A banner and a status line on the terminal.
    Screen(Arc<Screen>),
    /// The log on standard error.
    Log,
    /// A summary for the caller of `up --detach`, and then this log file.
    Detached(Arc<File>),
}

/// Runs a node until it is stopped or fails, or with `--detach` starts one.
pub(super) fn run(context: Context, args: &UpArgs) -> CliResult {
    check_regtest_flags(&context)?;
    if args.detach && !detach::is_background() {
        return detach::launch(&context);
    }
    // Declared here, so that the data is deleted only after the runtime has shut down.
    let mut ephemeral = None;
    run_until_stopped(|stop| async {
        if args.ephemeral {
            ephemeral = Some(create_ephemeral(&context)?);
            accounts::create_wallet(&context)?;
        }
        start_and_run(Arc::new(context), args.detach, stop).await
    })
}

fn check_regtest_flags(context: &Context) -> CliResult {
    match context.extended.regtest_flag() {
        Some(flag) if !is_on_regtest(context) => Err(CliError::Usage(format!(
            "{flag} works only on regtest, where blocks need no work, but the network is '{}': add --chain regtest",
            context.spec.name
        ))),
        _ => Ok(()),
    }
}

fn create_ephemeral(context: &Context) -> CliResult<Ephemeral> {
    // Commands could reach only one of the two nodes.
    if Client::find(context.selected.network(&context.spec).path()).is_ok() {
        return Err(CliError::Failure(format!(
            "a node of network '{}' is running in {}: stop it with `{}`, or choose another --datadir",
            context.spec.name,
            context.selected.path().display(),
            context.command("stop")
        )));
    }
    let what = format!("use the directory {}", context.datadir.path().display());
    Ephemeral::create(&context.datadir).or_fail_to(what)
}

/// Like [`run`], but also stops the node when standard input closes. The supervisor holds the other
/// end of that pipe, so the node cannot outlive it, even if the supervisor is killed.
pub(super) fn run_as_child(context: Context) -> CliResult {
    check_regtest_flags(&context)?;
    run_until_stopped(|stop| async move {
        stop_with_input(stop.clone()).or_fail_to("watch standard input")?;
        start_and_run(Arc::new(context), false, stop).await
    })
}

fn stop_with_input(stop: CancellationToken) -> io::Result<()> {
    let read = move || {
        // A read error counts as end of input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        stop.cancel();
    };
    // The blocking read cannot be interrupted, so the thread is detached and ends with the process.
    thread::Builder::new()
        .name("input".into())
        .spawn(read)
        .map(drop)
}

/// Runs `work` on a new tokio runtime. Signal handlers that cancel its token are installed before
/// `work` starts.
pub(super) fn run_until_stopped<W: Future<Output = CliResult>>(
    work: impl FnOnce(CancellationToken) -> W,
) -> CliResult {
    let runtime = runtime()?;
    let stop = CancellationToken::new();
    let result = runtime.block_on(async {
        node::stop_on_signals(stop.clone()).or_fail_to("install signal handlers")?;
        work(stop).await
    });
    // A blocking DNS lookup for a peer may still be in progress; do not wait for it.
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    result
}

async fn start_and_run(
    context: Arc<Context>,
    detached: bool,
    stop: CancellationToken,
) -> CliResult {
    // If another network's node is running here and --chain was omitted, the user probably forgot
    // the flag. Do not create a second chain by accident.
    if !context.network().has_chain()
        && let Some(hint) = other_network_hint(&context)
    {
        return Err(CliError::Failure(format!(
            "{hint}; to create a new chain alongside it, add --chain {}",
            context.spec.name
        )));
    }
    let report = if detached {
        let log = Arc::new(detach::open_log(&context)?);
        init_logs(
            &context,
            "info",
            false,
            BoxMakeWriter::new(Arc::clone(&log)),
        )?;
        Report::Detached(log)
    } else {
        screen(&context)?.map_or(Report::Log, Report::Screen)
    };
    let config = {
        let context = Arc::clone(&context);
        // This blocks: it may prompt for a passphrase and derive keys.
        let configured = spawn_blocking(move || config(&context));
        tokio::select! {
            configured = configured => configured.or_fail_to("prepare the node")??,
            () = stop.cancelled() => return Ok(()),
        }
    };
    // The node starts again after each restore of a snapshot.
    let mut handover = None;
    loop {
        let is_first = handover.is_none();
        let node = match Node::start_with(
            config.clone(),
            &context.extended,
            handover,
            stop.child_token(),
        )
        .await
        {
            Ok(node) => node,
            Err(StartError::Stopped) => return Ok(()),
            Err(error) => return Err(error).or_fail(),
        };
        handover = run_node(&context, &config, node, &report, is_first).await?;
        if handover.is_none() || stop.is_cancelled() {
            return Ok(());
        }
    }
}

fn runtime() -> CliResult<Runtime> {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
    Builder::new_multi_thread()
        .worker_threads(cores.clamp(1, MAX_WORKERS))
        .enable_all()
        .build()
        .or_fail_to("start the async runtime")
}

/// Initializes logging. Returns the screen if the command runs interactively: in the foreground of
/// a terminal and without `--json`.
pub(super) fn screen(context: &Context) -> CliResult<Option<Arc<Screen>>> {
    let on_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    let interactive = !context.out.is_json() && on_terminal && keyboard::is_foreground();
    let screen = interactive.then(|| Arc::new(Screen::default()));
    start_logs(context, screen.as_ref())?;
    Ok(screen)
}

/// On a terminal, logs only warnings by default, and omits reorgs because they get a highlighted
/// line of their own. Otherwise logs at `info`.
fn start_logs(context: &Context, screen: Option<&Arc<Screen>>) -> CliResult {
    let colours = io::stderr().is_terminal();
    match screen.filter(|_| colours) {
        Some(screen) => {
            let screen = Arc::clone(screen);
            let writer = BoxMakeWriter::new(move || LogWriter::new(Arc::clone(&screen)));
            init_logs(context, "warn,reorg=off", colours, writer)
        }
        None => init_logs(context, "info", colours, BoxMakeWriter::new(io::stderr)),
    }
}

fn init_logs(
    context: &Context,
    default_level: &str,
    colours: bool,
    writer: BoxMakeWriter,
) -> CliResult {
    let settings = &context.settings;
    let level = settings.log_level.as_deref().unwrap_or(default_level);
    let format = settings.log_format.unwrap_or_default();
    node::init_telemetry(level, format, colours, writer).or_bad("--log-level")
}

pub(super) fn config(context: &Context) -> CliResult<NodeConfig> {
    let settings = context.settings.clone();
    let mine_to = mine_to(context)?;
    let stratum = match settings.stratum_listen {
        None => None,
        // Stratum can use `--mining-address` even if CPU mining is off.
        Some(listen) => Some(StratumSettings {
            listen,
            payout: mine_to.or(mining_address(context)?),
        }),
    };
    Ok(NodeConfig {
        folder: context.datadir.clone(),
        spec: context.spec.clone(),
        listen: settings.listen.unwrap_or_default(),
        rpc_listen: settings.rpc_listen.unwrap_or_default(),
        explorer_listen: settings.explorer_listen.unwrap_or_default(),
        port_offset: settings.port_offset.unwrap_or(0),
        allowed_hosts: settings.allow_host.unwrap_or_default(),
        rpc_users: rpc_users(settings.rpc_auth.as_deref().unwrap_or_default())?,
        quic: settings.quic.unwrap_or(false),
        kademlia: settings.kademlia.unwrap_or(false),
        external_addresses: settings.external_address.unwrap_or_default(),
        // mDNS is off by default on regtest, so that a test does not reorganise to the longer chain
        // of another test on the same LAN.
        mdns: !settings.no_mdns.unwrap_or(is_on_regtest(context)),
        peers: settings.peer.unwrap_or_default(),
        bootnodes: settings.bootnode.unwrap_or_default(),
        network_key_file: settings.network_key_file,
        minimum_work: settings.minimum_chain_work.unwrap_or_default(),
        mine_to,
        threads: settings.threads.unwrap_or_default(),
        miner_kernel: settings.miner_kernel,
        cpu_share: settings.cpu_share.unwrap_or_default(),
        miner_nice: settings.miner_nice.unwrap_or_default(),
        stratum,
    })
}

/// Parses `--mining-address`, if given.
fn mining_address(context: &Context) -> CliResult<Option<PubkeyHash>> {
    let given = context.settings.mining_address.as_deref();
    let address = given.map(|text| context.address("--mining-address", text));
    Ok(address.transpose()?.map(|address| address.pubkey_hash()))
}

fn rpc_users(texts: &[String]) -> CliResult<Vec<RpcUser>> {
    let users = texts.iter().map(|text| text.parse().or_bad("--rpc-auth"));
    users.collect()
}

fn is_on_regtest(context: &Context) -> bool {
    context.spec == ChainSpec::regtest()
}

/// Returns true if CPU mining is enabled. On regtest it is opt-in: as in Bitcoin Core, blocks are
/// generated on demand.
fn mining_enabled(context: &Context) -> bool {
    let settings = &context.settings;
    let is_requested = settings.threads.is_some()
        || settings.mining_address.is_some()
        || context.extended.hash_rate.is_some();
    match settings.no_mine {
        Some(no_mine) => !no_mine,
        None => is_requested || !is_on_regtest(context),
    }
}

/// Returns the payout address for CPU mining, or `None` if mining is off. The default is the
/// wallet's first address; the wallet is created if necessary.
fn mine_to(context: &Context) -> CliResult<Option<PubkeyHash>> {
    let given = mining_address(context)?;
    if !mining_enabled(context) {
        return Ok(None);
    }
    match given {
        Some(payout) => Ok(Some(payout)),
        None => wallet_access::payout(context).map(Some),
    }
}

/// Runs the node until it stops, and on its first start prints the summary. Returns a handover if
/// the node must start again.
async fn run_node(
    context: &Context,
    config: &NodeConfig,
    node: RunningNode,
    report: &Report,
    is_first: bool,
) -> CliResult<Option<Handover>> {
    let (view, stop) = (node.view(), node.stop_token());
    let endpoints = node.endpoints().clone();
    let show = async {
        if is_first {
            let addresses = view.peer_addresses(ADDRESS_TIMEOUT).await;
            let mut summary = Summary::new(context, config, &endpoints, addresses);
            summary.funded =
                block_in_place(|| Accounts::read(context, &view)).inspect_err(|_| stop.cancel())?;
            announce(context, &summary, report, &stop)?;
        }
        let Report::Screen(screen) = report else {
            return CliResult::Ok(None);
        };
        let keys = keyboard::watch(stop.clone(), |_| {});
        status_line::run(screen, &view, stop.clone()).await;
        Ok(keys)
    };
    let (keys, ended) = tokio::join!(show, node.run_with_cause());
    if let Report::Screen(screen) = report {
        screen.clear_status();
    }
    let shown = keys.map(drop);
    let handover = ended.or_fail()?;
    if let Report::Screen(screen) = report {
        screen.line(if handover.is_some() {
            "Restoring a snapshot."
        } else {
            "Stopped."
        });
    }
    shown.map(|()| handover)
}

/// Prints the startup summary.
fn announce(
    context: &Context,
    summary: &Summary,
    report: &Report,
    stop: &CancellationToken,
) -> CliResult {
    let out = context.out;
    if let Report::Screen(screen) = report {
        summary.print(screen);
        return Ok(());
    }
    summary.log();
    match (report, &summary.funded) {
        // A summary would tell the caller that the node is running.
        (Report::Detached(_), _) if stop.is_cancelled() => Ok(()),
        (Report::Detached(log), _) => out
            .show(|| json!(summary), || summary.detached(context))
            .and_then(|()| detach::release_caller(log).or_fail_to("detach from the terminal"))
            // A node whose caller has not learnt of it must not stay behind.
            .inspect_err(|_| stop.cancel()),
        _ if out.is_json() => out.json(&json!(summary)),
        (_, Some(funded)) => out.line(funded.lines().join("\n")),
        (_, None) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser;

    use super::*;
    use crate::cli::args::{Args, Command};

    /// Returns the context of `quarry up` on `chain` with additional `flags`.
    fn context(datadir: &Path, chain: &str, flags: &[&str]) -> Context {
        let datadir = datadir.to_str().expect("valid UTF-8");
        let words = ["quarry", "--datadir", datadir, "--chain", chain, "up"];
        let words = words.iter().chain(flags);
        let Args { global, command } = Args::try_parse_from(words).expect("valid arguments");
        let Command::Up(up) = command else {
            panic!("up")
        };
        Context::new(&global, *up).expect("valid context")
    }

    /// With mDNS, two independent regtest nodes on one LAN would merge their chains.
    #[test]
    fn mdns_is_opt_in_on_regtest() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let looks = |chain: &str, flags: &[&str]| {
            let flags = [&["--no-mine"], flags].concat();
            let context = context(datadir.path(), chain, &flags);
            config(&context).expect("valid settings").mdns
        };
        assert!(looks("dev", &[]) && !looks("dev", &["--no-mdns"]));
        assert!(!looks("regtest", &[]) && looks("regtest", &["--no-mdns=false"]));
    }

    /// Unthrottled mining on regtest would halve the block subsidy to zero within seconds.
    #[test]
    fn mining_is_opt_in_on_regtest() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let mines =
            |chain: &str, flags: &[&str]| mining_enabled(&context(datadir.path(), chain, flags));
        let address = ["--mining-address", "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8"];
        assert!(mines("dev", &[]) && !mines("dev", &["--no-mine"]));
        assert!(!mines("regtest", &[]) && !mines("regtest", &["--no-mine", "--threads", "1"]));
        assert!(mines("regtest", &["--threads", "1"]) && mines("regtest", &address));
        assert!(mines("regtest", &["--no-mine=false"]) && mines("regtest", &["--hash-rate", "0"]));
    }
}
