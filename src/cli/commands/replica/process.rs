//! The `quarry up` child process of a replica, which is a node's container in a Docker Compose
//! network.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Interval at which a replica looks for signals, for the end of its node, and for a free node.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node gets to shut down before it is killed. The Compose file allows the same time.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A running node. Dropping it stops the node and waits for its exit, so that the node cannot still
/// be running when another container takes over its data directory.
pub(super) struct NodeProcess(Child);

impl NodeProcess {
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    pub(super) fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    fn is_running(&mut self) -> bool {
        matches!(self.exit_status(), Ok(None))
    }

    /// Asks the node to shut down gracefully.
    pub(super) fn terminate(&mut self) {
        if self.is_running() {
            // This fails only if the process has just exited.
            let _ = kill_process(Pid::from_child(&self.0), Signal::TERM);
        }
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.terminate();
        let begin = Instant::now();
        while self.is_running() && begin.elapsed() < STOP_TIMEOUT {
            sleep(POLL_INTERVAL);
        }
        // Neither call does anything to a process that has exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
