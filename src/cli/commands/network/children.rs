//! The nodes as processes. Each has the end of a pipe as its standard input and stops when the other end closes, so none outlives
//! this program, however it ends.

use std::fs::{self, File, TryLockError};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{env, thread};

use crate::cli::args::NetworkArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::consensus::ChainSpec;
use crate::miner::CpuShare;
use crate::os::files::make_folder;

/// Between the ports of one node and those of the next.
const PORTS: usize = 10;
/// How long a folder may still be in use: the nodes of a program that was killed take a moment to end.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the nodes may take to stop; each has a shorter limit of its own.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// What only one program at a time holds, beside the folders of its nodes.
const LOCK: &str = "lock";
/// The log of a node, in its data folder.
const LOG: &str = "node.log";

/// The processes, in the order of their numbers.
pub(super) struct Children {
    nodes: Vec<Child>,
    _lock: File,
}

impl Children {
    /// Starts the nodes; they are not up yet.
    pub(super) fn start(context: &Context, args: &NetworkArgs) -> CliResult<Self> {
        let lock = lock(context)?;
        let numbers = 1..=args.nodes;
        let begin = Instant::now();
        for number in numbers.clone() {
            wait_until_free(context, number, begin)?;
        }
        // What is left of the machine by one node that mines is divided among all.
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let share = cores.saturating_sub(1).max(1) as f64 / args.nodes as f64;
        let share = CpuShare::new(share.min(1.0)).or_fail()?;
        // Should one fail, those before it lose their input here.
        let nodes = numbers.map(|number| {
            let mut command = command(context, number, share)?;
            // On regtest they would find thousands of blocks a second, and halve the rewards away.
            if args.no_mine || context.spec == ChainSpec::regtest() {
                command.arg("--no-mine");
            }
            command.spawn().or_fail_to(format!("start node {number}"))
        });
        Ok(Self {
            nodes: nodes.collect::<CliResult<_>>()?,
            _lock: lock,
        })
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// The numbers of the processes.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    /// The places of those that have ended.
    pub(super) fn ended(&mut self) -> CliResult<Vec<usize>> {
        let mut ended = Vec::new();
        for (place, child) in self.nodes.iter_mut().enumerate() {
            if child.try_wait().or_fail_to("watch the nodes")?.is_some() {
                ended.push(place);
            }
        }
        Ok(ended)
    }

    /// The number of one that ended with a failure.
    pub(super) fn failed(&mut self) -> CliResult<Option<usize>> {
        for (number, child) in (1..).zip(&mut self.nodes) {
            let status = child.try_wait().or_fail_to("watch the nodes")?;
            if status.is_some_and(|status| !status.success()) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// Stops all nodes and waits for them.
    pub(super) fn stop(mut self) -> CliResult {
        for child in &mut self.nodes {
            drop(child.stdin.take());
        }
        let begin = Instant::now();
        while self.ended()?.len() < self.len() {
            if begin.elapsed() > STOP_TIMEOUT {
                return self.kill();
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn kill(mut self) -> CliResult {
        for child in &mut self.nodes {
            // Of one that has ended this asks nothing.
            child.kill().or_fail_to("end a node")?;
            child.wait().or_fail_to("wait for a node")?;
        }
        let seconds = STOP_TIMEOUT.as_secs();
        Err(CliError::Failure(format!(
            "not every node stopped within {seconds} s; those that did not were killed, which their data survives"
        )))
    }
}

/// Refuses a second program on the same folders; the lock ends with its holder.
fn lock(context: &Context) -> CliResult<File> {
    let datadir = context.datadir.path().join("network");
    make_folder(&datadir).or_fail_to(format!("make the folder {}", datadir.display()))?;
    let path = datadir.join(LOCK);
    let file = File::create(&path).or_fail_to(format!("write {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(CliError::Failure(format!(
            "a network is running in {} already; a second one needs another --datadir",
            context.datadir.path().display()
        ))),
        Err(TryLockError::Error(error)) => {
            Err(error).or_fail_to(format!("lock {}", path.display()))
        }
    }
}

fn wait_until_free(context: &Context, number: usize, begin: Instant) -> CliResult {
    let datadir = context.member(number).network(&context.spec);
    while let Some(pid) = datadir.lock_holder_pid() {
        if begin.elapsed() > UNLOCK_TIMEOUT {
            return Err(CliError::Failure(format!(
                "a network is running in {} already (process {pid} is its node {number}); a second one needs another --datadir",
                context.datadir.path().display()
            )));
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// A node that only this machine reaches. It gets nothing of our environment: that may hold settings for one node.
fn command(context: &Context, number: usize, share: CpuShare) -> CliResult<Command> {
    let datadir = context.member(number);
    datadir
        .network(&context.spec)
        .create()
        .or_fail_to(format!("make the folder {}", datadir.path().display()))?;
    // So commands for this folder need not be told the network.
    datadir
        .write_spec(&context.spec)
        .or_fail_to(format!("write {}", datadir.spec_file().display()))?;
    let path = datadir.path().join(LOG);
    let log = File::create(&path).or_fail_to(format!("write {}", path.display()))?;
    let mut command = Command::new(env::current_exe().or_fail_to("find this program")?);
    for (name, _) in env::vars_os() {
        if name
            .to_str()
            .is_some_and(|name| name.starts_with("QUARRY_"))
        {
            command.env_remove(name);
        }
    }
    command.args(["network", "node", "--no-mdns", "--threads", "1"]);
    for service in ["--listen", "--rpc-listen", "--explorer-listen"] {
        command.args([service, "127.0.0.1"]);
    }
    command
        .args(["--port-offset", &(PORTS * number).to_string()])
        .args(["--cpu-share", &share.get().to_string()])
        .arg("--datadir")
        .arg(datadir.path());
    if let Some(level) = &context.settings.log_level {
        command.args(["--log-level", level]);
    }
    // Ctrl-C is for this program, which then stops the nodes.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(log);
    Ok(command)
}

/// Why a node has ended by itself: its error, or the last that it said.
pub(super) fn why_it_ended(context: &Context, number: usize) -> CliError {
    let path = context.member(number).path().join(LOG);
    let log = fs::read_to_string(&path).unwrap_or_default();
    // The error may be all there is.
    let log = format!("\n{log}");
    let last = match log.rfind("\nerror: ") {
        Some(start) => log[start..].trim(),
        None => log.lines().last().unwrap_or("it said nothing"),
    };
    CliError::Failure(format!(
        "node {number} has ended: {last}\nits log is {}",
        path.display()
    ))
}
