//! Runs an importer as a child process and measures its time, CPU and memory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use test_support::harness::{self, Process, children_cpu, process_cpu};

/// Time limit for an import or a compaction. It is far above what the largest file needs.
pub const TIME_LIMIT: Duration = Duration::from_secs(24 * 3_600);
/// Interval at which the child process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A program that imports block files.
#[derive(Clone)]
pub enum Importer {
    /// A `quarry` binary.
    Quarry(PathBuf),
    /// The `bitcoinkernel` importer.
    Kernel(PathBuf),
}

/// The resources used by one run.
#[derive(Debug, Clone, Copy)]
pub struct Cost {
    /// Seconds from start to exit.
    pub wall: f64,
    /// CPU seconds, summed over all cores.
    pub cpu: f64,
    /// Peak resident memory in MiB.
    pub peak: f64,
}

impl Importer {
    /// Spawns the process that imports `file` into `datadir`.
    pub fn start(&self, datadir: &Path, file: &Path) -> Process {
        let mut command = match self {
            Self::Quarry(program) => {
                let mut command = harness::command(program);
                command.arg("--datadir").arg(datadir);
                command.args(["--chain", "regtest", "import-blocks"]).arg(file);
                command
            }
            Self::Kernel(program) => {
                let mut command = harness::command(program);
                command.arg(file).arg(datadir);
                command
            }
        };
        Process::spawn(command.stdout(Stdio::null())).without_watchdog()
    }

    /// Imports `file` into `datadir` and returns the cost.
    pub fn run(&self, datadir: &Path, file: &Path) -> Cost {
        // Load the file into the page cache, so that all importers start equal.
        let bytes = fs::read(file).expect("the block file exists");
        drop(bytes);
        let cpu_before = children_cpu();
        let start = Instant::now();
        let mut child = self.start(datadir, file);
        let mut peak = 0.0_f64;
        let status = harness::poll(TIME_LIMIT, POLL_INTERVAL, || {
            peak = peak.max(peak_mib(&child).unwrap_or_default());
            child.exit_status()
        });
        let status = status.expect("the import ends within the time limit");
        let wall = start.elapsed().as_secs_f64();
        let what = file.display();
        assert!(status.success(), "importing {what} failed: {status}");
        Cost { wall, cpu: children_cpu() - cpu_before, peak }
    }
}

/// Returns a running child's peak resident memory in MiB.
pub fn peak_mib(child: &Process) -> Option<f64> {
    harness::peak_resident_kib(child.pid()).map(|kib| kib as f64 / 1024.0)
}

/// Returns the bytes that a process has read from disk (`read_bytes` in `/proc/<pid>/io`).
pub fn disk_reads(pid: u32) -> u64 {
    let counts = fs::read_to_string(format!("/proc/{pid}/io"));
    let counts = counts.expect("/proc/<pid>/io is readable");
    let mut lines = counts.lines();
    let read = lines.find_map(|line| line.strip_prefix("read_bytes: "));
    let read = read.and_then(|bytes| bytes.parse().ok());
    read.expect("a number")
}

/// Returns the CPU seconds of a process's threads whose names start with `name`.
pub fn thread_cpu(pid: u32, name: &str) -> f64 {
    let tasks = fs::read_dir(format!("/proc/{pid}/task")).expect("/proc/<pid>/task is readable");
    let threads = tasks.map(|task| task.expect("the directory is readable").file_name());
    let threads = threads.map(|thread| format!("{pid}/task/{}", thread.display()));
    let is_named = |thread: &String| {
        let found = fs::read_to_string(format!("/proc/{thread}/comm"));
        found.is_ok_and(|found| found.starts_with(name))
    };
    threads.filter(is_named).map(process_cpu).sum()
}
