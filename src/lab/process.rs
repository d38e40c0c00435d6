//! Supervision of the node processes.
//!
//! Each node's standard input is a pipe from the supervisor, and the node shuts down when that pipe
//! closes. So no node outlives the supervisor, even if the supervisor is killed.

use std::fs::{self, File, TryLockError};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use super::{Lab, LabError};
use crate::consensus::ChainSpec;
use crate::miner::CpuShare;
use crate::os::files::create_private_dir_all;

/// The prefix of the fatal error that a `quarry` process prints to standard error. The CLI writes
/// it, and the supervisor uses it to find that error in a node's log.
pub(crate) const ERROR_PREFIX: &str = "error: ";

/// Difference between the port offsets of consecutive nodes.
const PORT_STRIDE: usize = 10;
/// How long to wait for the nodes' databases to be unlocked. The nodes of a supervisor that was
/// just killed need a moment to exit.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the nodes may take to stop before they are killed. Each node enforces its own, shorter
/// shutdown timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Polling interval while waiting for the nodes' databases to be unlocked or for the nodes to exit.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The supervisor's lock file, next to the nodes' data directories.
const LOCK: &str = "lock";
/// The file in a node's data directory that receives its standard error.
const LOG: &str = "node.log";

/// Settings for the nodes of a lab.
pub(crate) struct Options<'a> {
    /// The chain spec of all nodes.
    pub(crate) spec: &'a ChainSpec,
    /// Number of nodes.
    pub(crate) nodes: usize,
    /// Disables continuous mining. It is always disabled on regtest.
    pub(crate) no_mine: bool,
    /// The `--log-level` of the nodes.
    pub(crate) log_level: Option<&'a str>,
}

/// The node processes, in the order of their numbers.
pub(crate) struct Supervisor {
    nodes: Vec<Child>,
    _lock: File,
}

impl Supervisor {
    /// Spawns the node processes, without waiting until they are up.
    pub(crate) fn start(lab: &Lab, options: &Options<'_>) -> Result<Self, LabError> {
        let lock = lock(lab)?;
        let begin = Instant::now();
        for number in 1..=options.nodes {
            wait_until_unlocked(lab, options.spec, number, begin)?;
        }
        // Together the nodes use at most the CPU of a single `quarry up`: all cores but one.
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let share = cores.saturating_sub(1).max(1) as f64 / options.nodes as f64;
        let share = CpuShare::new(share.min(1.0))?;
        // If a spawn fails, dropping `nodes` closes the pipes, which stops the earlier nodes.
        let mut nodes = Vec::new();
        for number in 1..=options.nodes {
            let child = command(lab, options, number, share)?.spawn();
            nodes.push(child.map_err(io_error(format!("start node {number}")))?);
        }
        Ok(Self { nodes, _lock: lock })
    }

    /// Returns the number of nodes, including those that have exited.
    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the process IDs of the nodes.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    /// Returns the zero-based indexes of the nodes that have exited.
    pub(crate) fn exited(&mut self) -> Result<Vec<usize>, LabError> {
        let mut exited = Vec::new();
        for (index, child) in self.nodes.iter_mut().enumerate() {
            let status = child.try_wait().map_err(io_error("poll the nodes"))?;
            if status.is_some() {
                exited.push(index);
            }
        }
        Ok(exited)
    }

    /// Returns the number of the first node that has exited unsuccessfully.
    pub(crate) fn failed(&mut self) -> Result<Option<usize>, LabError> {
        for (number, child) in (1..).zip(&mut self.nodes) {
            let status = child.try_wait().map_err(io_error("poll the nodes"))?;
            if status.is_some_and(|status| !status.success()) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// Shuts down all nodes gracefully, and kills those that miss the timeout.
    pub(crate) fn stop(mut self) -> Result<(), LabError> {
        for child in &mut self.nodes {
            drop(child.stdin.take());
        }
        let begin = Instant::now();
        while self.exited()?.len() < self.node_count() {
            if begin.elapsed() > STOP_TIMEOUT {
                return self.kill();
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    fn kill(mut self) -> Result<(), LabError> {
        for child in &mut self.nodes {
            // Both calls succeed for a process that has already exited.
            child.kill().map_err(io_error("kill a node"))?;
            child.wait().map_err(io_error("wait for a node"))?;
        }
        let seconds = STOP_TIMEOUT.as_secs();
        Err(LabError::Killed { seconds })
    }
}

impl Lab {
    /// Returns the error for a node that has exited. The reason is the fatal error in its log, or
    /// else the log's last line.
    pub(crate) fn exit_error(&self, number: usize) -> LabError {
        let log = self.node_dir(number).path().join(LOG);
        // The added newline lets the search match an error on the first line.
        let text = format!("\n{}", fs::read_to_string(&log).unwrap_or_default());
        let reason = match text.rfind(&format!("\n{ERROR_PREFIX}")) {
            Some(start) => text[start..].trim(),
            None => text.lines().last().unwrap_or("its log is empty"),
        };
        LabError::NodeExited {
            number,
            reason: reason.to_owned(),
            log,
        }
    }
}

/// Locks the lab against a second supervisor. The OS releases the lock when this process exits.
fn lock(lab: &Lab) -> Result<File, LabError> {
    let dir = lab.path();
    create_private_dir_all(&dir)
        .map_err(io_error(format!("create directory {}", dir.display())))?;
    let path = dir.join(LOCK);
    let file = File::create(&path).map_err(io_error(format!("write {}", path.display())))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(LabError::AlreadyRunning(lab.datadir.path().to_owned()))
        }
        Err(TryLockError::Error(source)) => Err(LabError::Io {
            action: format!("lock {}", path.display()),
            source,
        }),
    }
}

fn wait_until_unlocked(
    lab: &Lab,
    spec: &ChainSpec,
    number: usize,
    begin: Instant,
) -> Result<(), LabError> {
    let dir = lab.node_dir(number).network(spec);
    while let Some(pid) = dir.lock_holder_pid() {
        if begin.elapsed() > UNLOCK_TIMEOUT {
            return Err(LabError::NodeInUse {
                datadir: lab.datadir.path().to_owned(),
                number,
                pid,
            });
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Prepares a node's data directory and returns its command. The node listens on loopback only. It
/// does not inherit `QUARRY_*` variables, because they may hold settings meant for a single node.
fn command(
    lab: &Lab,
    options: &Options<'_>,
    number: usize,
    share: CpuShare,
) -> Result<Command, LabError> {
    let datadir = lab.node_dir(number);
    let action = format!("create directory {}", datadir.path().display());
    let network = datadir.network(options.spec);
    network.create().map_err(io_error(action))?;
    // With the spec stored there, commands for this data directory need no --chain.
    let action = format!("write {}", datadir.spec_file().display());
    datadir.write_spec(options.spec).map_err(io_error(action))?;
    let path = datadir.path().join(LOG);
    let log = File::create(&path).map_err(io_error(format!("write {}", path.display())))?;
    let program = env::current_exe().map_err(io_error("find the quarry executable"))?;
    let mut command = Command::new(program);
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
        .args(["--port-offset", &(PORT_STRIDE * number).to_string()])
        .args(["--cpu-share", &share.get().to_string()])
        .arg("--datadir")
        .arg(datadir.path());
    if let Some(level) = options.log_level {
        command.args(["--log-level", level]);
    }
    // On regtest, the nodes would mine thousands of blocks per second and halve the subsidy to
    // zero.
    if options.no_mine || *options.spec == ChainSpec::regtest() {
        command.arg("--no-mine");
    }
    // A separate process group keeps Ctrl-C from reaching the node. The supervisor stops it
    // instead.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(log);
    Ok(command)
}

fn io_error(action: impl Into<String>) -> impl FnOnce(io::Error) -> LabError {
    let action = action.into();
    move |source| LabError::Io { action, source }
}
