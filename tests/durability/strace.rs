//! Fault injection into the system calls of the unmodified binary, with `strace`.

use std::fs;
use std::process::Output;

use tempfile::TempDir;
use test_support::harness::output_of;

use crate::support::{DataDir, has_program};

/// System calls that modify the disk.
pub const CHANGING: [&str; 8] = [
    "write",
    "fdatasync",
    "fsync",
    "rename",
    "unlink",
    "ftruncate",
    "fallocate",
    "sync_file_range",
];

/// Returns the reason why `strace` cannot be used, if any.
pub fn unavailable() -> Option<String> {
    if !has_program("strace") {
        return Some("strace is not installed".to_owned());
    }
    let tried = output_of(std::process::Command::new("strace").args(["-o", "/dev/null", "true"]));
    match tried {
        Ok(output) if output.status.success() => None,
        _ => Some("strace is not permitted to trace processes".to_owned()),
    }
}

/// An `strace` fault injection, and the trace that shows whether it fired.
pub struct Injection {
    words: Vec<String>,
    record: TempDir,
}

impl Injection {
    /// Injects `what` into `call` at the invocations that `nth` selects (strace's `when=` syntax,
    /// counted per thread). A non-empty `paths` restricts it to those files.
    pub fn new(call: &str, what: &str, nth: &str, paths: &[String]) -> Self {
        let record = TempDir::new().expect("a temporary directory can be created");
        let file = record.path().join("trace").display().to_string();
        // `-D` runs the tracer as a grandchild, so that the direct child is Quarry itself.
        let mut words =
            ["strace", "-D", "-f", "-y", "-qq", "-o", &file].map(str::to_owned).to_vec();
        words.extend([
            "-e".to_owned(),
            format!("trace={},pread64,openat,mkdir", CHANGING.join(",")),
            "-e".to_owned(),
            format!("inject={call}:{what}:when={nth}"),
        ]);
        for path in paths {
            words.extend(["-P".to_owned(), path.clone()]);
        }
        Self { words, record }
    }

    pub fn wrapper(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }

    pub fn record(&self) -> String {
        fs::read_to_string(self.record.path().join("trace")).unwrap_or_default()
    }

    pub fn happened(&self) -> bool {
        let record = self.record();
        record.contains("(INJECTED)") || record.contains("+++ killed by SIGKILL +++")
    }

    /// Runs a Quarry command under this injection.
    pub fn run(&self, datadir: &DataDir, words: &[&str]) -> Output {
        output_of(datadir.command(&self.wrapper()).args(words)).expect("strace starts")
    }
}

/// Returns the paths that RocksDB's write-ahead log (WAL) files may have.
pub fn wal_files(datadir: &DataDir) -> Vec<String> {
    let database = datadir.database();
    let name = |number| database.join(format!("{number:06}.log")).display().to_string();
    (1..200).map(name).collect()
}
