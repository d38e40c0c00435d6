//! Runs pooler's cpuminer (`minerd`), if it is installed.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::combined_output;
use crate::watchdog::{Watchdog, output_of};

/// A `minerd` executable.
pub struct Minerd {
    program: PathBuf,
}

impl Minerd {
    /// Locates `minerd` through `QUARRY_TEST_MINERD`, or else on the `PATH`.
    ///
    /// # Errors
    /// If it is not found.
    ///
    /// # Panics
    /// If `QUARRY_TEST_MINERD` names a program that is not cpuminer.
    pub fn find() -> Result<Self, String> {
        if let Some(named) = std::env::var_os("QUARRY_TEST_MINERD").map(PathBuf::from) {
            let shown = named.display();
            assert!(works(&named), "QUARRY_TEST_MINERD: {shown} is not cpuminer");
            return Ok(Self { program: named });
        }
        let on_path = PathBuf::from("minerd");
        match works(&on_path) {
            true => Ok(Self { program: on_path }),
            false => Err("minerd is not on the PATH, and QUARRY_TEST_MINERD is not set".to_owned()),
        }
    }

    /// Starts mining on one thread with these arguments.
    ///
    /// # Panics
    /// If the process cannot be started.
    pub fn mine(&self, arguments: &[&str]) -> Mining {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let log = File::create(directory.path().join("log")).expect("a log");
        let child = Command::new(&self.program)
            .args(["-a", "sha256d", "-t", "1", "-R", "1"])
            .args(arguments)
            // Ignore any proxy configured in the environment.
            .env("no_proxy", "*")
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle of the log"))
            .stderr(log)
            .spawn()
            .expect("minerd starts");
        Mining {
            _watchdog: Watchdog::over(&child),
            child,
            directory,
        }
    }
}

/// A running `minerd` process. Killed on drop.
pub struct Mining {
    child: Child,
    _watchdog: Watchdog,
    directory: TempDir,
}

impl Mining {
    /// Returns the miner's output so far.
    #[must_use]
    pub fn output_text(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Mining {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns whether `program --version` identifies itself as cpuminer.
fn works(program: &Path) -> bool {
    let output = output_of(Command::new(program).arg("--version"));
    output.is_ok_and(|output| {
        output.status.success() && combined_output(&output).starts_with("cpuminer ")
    })
}
