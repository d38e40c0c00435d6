//! Runs pooler's cpuminer (`minerd`), if it is installed.

use std::path::{Path, PathBuf};

use crate::harness::{Process, command, output_of, text_of};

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
    pub fn mine(&self, arguments: &[&str]) -> Process {
        let mut minerd = command(&self.program);
        minerd.args(["-a", "sha256d", "-t", "1", "-R", "1"]);
        // Ignore any proxy configured in the environment.
        Process::spawn_logged(minerd.args(arguments).env("no_proxy", "*"))
    }
}

/// Returns whether `program --version` identifies itself as cpuminer.
fn works(program: &Path) -> bool {
    let output = output_of(command(program).arg("--version"));
    output.is_ok_and(|output| output.status.success() && text_of(&output).starts_with("cpuminer "))
}
