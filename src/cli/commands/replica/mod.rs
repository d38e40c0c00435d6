//! The `replica` command: the entry point of each container of the Docker Compose service `node`.
//!
//! The containers, or replicas, share a volume with one data directory per node. Each claims a node
//! by locking its files, and runs `quarry up` for it as a child process. The published ports lead
//! to node 1, which the container with the lowest number must serve, so a replica may have to
//! replace its child with another node.

mod container;
mod link;
mod pace;
mod process;
mod settings;
mod volume;

use std::ffi::OsString;
use std::iter;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command as Program, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::os::signals::stop_signals;
use quarry_rpc::{Client, requests};

use self::container::{Claim, Container, FIRST_NODE};
use self::pace::{Pacer, RPC_TIMEOUT};
use self::process::{NodeProcess, POLL_INTERVAL};
use self::settings::Settings;
use self::volume::Volume;
use crate::cli::args::{Args, Command, GlobalArgs, ReplicaArgs, UpArgs};
use crate::cli::context::datadir_of;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::output::Output;

/// Interval at which a replica with a node looks at the other replicas.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The supervisor of this container's node.
struct Replica<'a> {
    args: &'a ReplicaArgs,
    volume: Volume,
    /// The container's data directory; see [`link`].
    link: PathBuf,
    out: Output,
    has_stop_signal: Arc<AtomicBool>,
}

/// Why a replica no longer serves a node.
enum End {
    /// The node has stopped on request.
    Stopped(ExitStatus),
    /// The container must take over node 1, or hand it back.
    MustMove,
}

/// Runs the command after `--`. `up` is supervised on a claimed node, and any other command runs on
/// the data of node 1.
pub(super) fn run(global: &GlobalArgs, args: &ReplicaArgs) -> CliResult {
    let replica = Replica {
        args,
        volume: Volume::new(args.volume.clone()),
        link: datadir_of(global)?.path().to_owned(),
        out: Output::new(global.json),
        has_stop_signal: Arc::default(),
    };
    let words = iter::once("quarry").chain(args.words.iter().map(String::as_str));
    let command = Args::read(words.map(OsString::from));
    if args.check {
        return replica.check(command);
    }

    replica
        .volume
        .prepare(args.block_time)
        .or_fail_to(format!("prepare {}", args.volume.display()))?;
    match command {
        Ok(Args { mut global, command: Command::Up(up) }) => replica.supervise(&mut global, &up),
        // The command itself reports its usage errors.
        Ok(_) | Err(_) => replica.exec_on_first_node(),
    }
}

impl Replica<'_> {
    /// Runs `--check`: fails if node 1 would reject the settings of `command`. Starts no node, and
    /// leaves a new volume empty.
    fn check(&self, command: Result<Args, clap::Error>) -> CliResult {
        let mut args = command.map_err(|error| {
            let text = error.to_string();
            CliError::usage(text.trim_start_matches("error: ").trim_end())
        })?;
        let Command::Up(up) = &args.command else {
            return Err(CliError::usage("--check needs the command `up`"));
        };
        let _trial = self
            .volume
            .prepare_for_trial(self.args.block_time)
            .or_fail_to(format!("prepare {}", self.args.volume.display()))?;
        let dir = self.node_dir(FIRST_NODE)?;
        Settings::read(self.args, &mut args.global, up, &dir)?.check()
    }

    /// Replaces this process with a command such as `create-wallet`, on the data directory of node
    /// 1.
    fn exec_on_first_node(&self) -> CliResult {
        link::set(&self.link, &self.node_dir(FIRST_NODE)?)?;
        let error = self.program()?.exec();
        Err(error).or_fail_to("run the command")
    }

    /// Claims a node and serves it, and claims another whenever the container must move. Returns
    /// when the node has stopped or failed.
    fn supervise(&self, global: &mut GlobalArgs, up: &UpArgs) -> CliResult {
        for signal in stop_signals() {
            let flag = Arc::clone(&self.has_stop_signal);
            signal_hook::flag::register(signal, flag).or_fail_to("install signal handlers")?;
        }
        let mut container = Container::announce(&self.volume, &self.args.host, Instant::now())
            .or_fail_to("lock this container's file")?;
        let mut previous = link::node(&self.link);
        while let Some(claim) = self.wait_for_claim(&mut container, previous)? {
            if claim.node != FIRST_NODE {
                previous = Some(claim.node);
            }
            let dir = self.node_dir(claim.node)?;
            link::set(&self.link, &dir)?;
            let end = Settings::read(self.args, global, up, &dir)
                .and_then(|settings| self.serve(&mut container, &claim, &settings));

            // `previous` is never node 1, so this is `Some` only if the container has left another
            // node to take over node 1.
            let fallback_node = previous.filter(|node| *node != claim.node);
            match (end, fallback_node) {
                (Ok(End::Stopped(status)), _) => return result_of(status),
                (Ok(End::MustMove), _) => self.out.note(format_args!(
                    "note: this container no longer serves node-{}, because node-1 runs in the \
                     container with the lowest number",
                    claim.node
                )),
                // A broken node 1 must not take a healthy node down.
                (Err(error), Some(node)) => {
                    self.out.warn(&format!(
                        "node-1 has failed, so this container returns to node-{node}: {error}"
                    ));
                    container.pause_takeover(Instant::now());
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until the container has claimed a node, preferably `previous`. Returns `None` if a
    /// signal ends the wait.
    fn wait_for_claim(
        &self,
        container: &mut Container,
        previous: Option<u32>,
    ) -> CliResult<Option<Claim>> {
        link::clear(&self.link)?;
        let begin = Instant::now();
        while !self.has_stop_signal.load(Ordering::Relaxed) {
            let claim = container.try_claim(previous, begin.elapsed(), Instant::now());
            if let Some(claim) = claim.or_fail_to("lock a node's files")? {
                return Ok(Some(claim));
            }
            sleep(POLL_INTERVAL);
        }
        Ok(None)
    }

    /// Starts the claimed node. Also returns a pacer if the node mines a share of the chain's hash
    /// rate.
    fn start_node(
        &self,
        claim: &Claim,
        settings: &Settings<'_>,
    ) -> CliResult<(NodeProcess, Option<Pacer>)> {
        let context = &settings.context;
        let mut program = self.program()?;
        settings.apply(&mut program, &self.volume, claim.node)?;
        let mut pacer = None;
        if settings.shares_hash_rate() {
            let rate = pace::share(&self.volume, &context.spec);
            program.env("QUARRY_HASH_RATE", rate.to_string());
            if settings.mines() {
                let network_dir = context.network().path().to_owned();
                pacer = Some(Pacer::new(context.spec.clone(), network_dir, rate));
            }
        }
        let node = NodeProcess::start(&mut program).or_fail_to("start the node")?;
        Ok((node, pacer))
    }

    /// Runs the claimed node. It has stopped when this returns.
    fn serve(
        &self,
        container: &mut Container,
        claim: &Claim,
        settings: &Settings<'_>,
    ) -> CliResult<End> {
        // This is only a warning. Compose has already replaced the old container, so an error would
        // leave the network without this node.
        if let Some(conflict) = settings.block_time_conflict() {
            self.out.warn(&conflict);
        }
        let (mut node, mut pacer) = self.start_node(claim, settings)?;

        let mut must_store_chain =
            claim.node == FIRST_NODE && settings.context.settings.chain.is_some();
        let mut is_stopping = false;
        let mut last_upkeep = Instant::now();
        loop {
            if let Some(status) = node.exit_status().or_fail_to("wait for the node")? {
                if !is_stopping && !status.success() {
                    return Err(CliError::Failure(format!("the node has ended: {status}")));
                }
                return Ok(End::Stopped(status));
            }
            if self.has_stop_signal.swap(false, Ordering::Relaxed) {
                node.terminate();
                is_stopping = true;
            }
            if must_store_chain {
                must_store_chain = !self.store_chain(settings);
            }
            if !is_stopping && last_upkeep.elapsed() >= UPKEEP_INTERVAL {
                last_upkeep = Instant::now();
                if container.must_move(claim, last_upkeep) {
                    return Ok(End::MustMove);
                }
                // If this fails, the other replicas merely take a larger share of the hash rate.
                let _ = claim.heartbeat();
                if let Some(pacer) = &mut pacer {
                    pacer.update(&self.volume);
                }
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Makes the selected chain the volume's default, once the node has started on it. Returns
    /// false until then.
    fn store_chain(&self, settings: &Settings<'_>) -> bool {
        let context = &settings.context;
        let uptime = Client::find(context.network().path())
            .and_then(|node| node.get_within(&requests::uptime(), RPC_TIMEOUT));
        if uptime.is_err() {
            return false;
        }
        if let Err(error) = self.volume.set_default_network(&context.spec) {
            self.out.warn(&format!(
                "cannot store the chain spec in the volume, so keep QUARRY_CHAIN set: {error}"
            ));
        }
        true
    }

    fn node_dir(&self, node: u32) -> CliResult<PathBuf> {
        self.volume.prepare_node(node).or_fail_to(format!("create the directory of node-{node}"))
    }

    /// Returns the command that the container was given.
    fn program(&self) -> CliResult<Program> {
        let path = std::env::current_exe().or_fail_to("find this program")?;
        let mut program = Program::new(path);
        program.args(&self.args.words);
        program.env("QUARRY_DATADIR", &self.link);
        Ok(program)
    }
}

/// Converts the node's exit status. A node that exits with an error code has printed the error
/// itself.
fn result_of(status: ExitStatus) -> CliResult {
    match status.code() {
        Some(0) => Ok(()),
        Some(_) => Err(CliError::Reported),
        None => Err(CliError::Failure(format!("the node has ended: {status}"))),
    }
}
