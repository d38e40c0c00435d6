//! `up --detach`: runs the node in a second process, and returns once that node is ready.
//!
//! The second process runs the same command line. Until it is ready it shares the caller's standard
//! input, standard error and process group, so that prompts, errors and Ctrl-C work as usual. Its
//! standard output is a pipe: it writes the startup summary there and closes the pipe.

use std::env;
use std::fs::File;
use std::io::{self, Read};
use std::process::{Command, Stdio};

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _, USAGE};

/// The variable that marks the second process.
const MARK: &str = "QUARRY_DETACHED";

/// Returns true in the process that runs the node.
pub(super) fn is_background() -> bool {
    env::var_os(MARK).is_some()
}

/// Starts the node's process and prints its summary.
pub(super) fn launch(context: &Context) -> CliResult {
    let program = env::current_exe().or_fail_to("find the quarry program")?;
    let mut child = Command::new(program)
        .args(env::args_os().skip(1))
        .env(MARK, "1")
        .stdout(Stdio::piped())
        .spawn()
        .or_fail_to("start the node's process")?;
    let mut summary = String::new();
    if let Some(mut pipe) = child.stdout.take() {
        pipe.read_to_string(&mut summary)
            .or_fail_to("wait for the node")?;
    }
    if !summary.is_empty() {
        return context.out.line(summary.trim_end());
    }
    let status = child.wait().or_fail_to("wait for the node")?;
    // With an exit code other than 0, the node has printed the reason itself.
    Err(match status.code() {
        Some(code) if code == i32::from(USAGE) => CliError::Usage(String::new()),
        Some(1..) => CliError::Reported,
        _ => CliError::Failure(format!("the node stopped before it was ready ({status})")),
    })
}

/// Opens the log file for appending.
pub(super) fn open_log(context: &Context) -> CliResult<File> {
    let network = context.network();
    let path = network.log_file();
    let opened = network
        .create()
        .and_then(|()| File::options().create(true).append(true).open(&path));
    opened.or_fail_to(format!("open the log {}", path.display()))
}

/// Leaves the caller's session and releases its streams, which lets the caller return. A CI job or
/// a `$(…)` would otherwise wait for the node to close them.
#[cfg(unix)]
pub(super) fn release_caller(log: &File) -> io::Result<()> {
    use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};

    rustix::process::setsid()?;
    dup2_stdin(File::open("/dev/null")?)?;
    dup2_stderr(log)?;
    Ok(dup2_stdout(log)?)
}

#[cfg(not(unix))]
pub(super) fn release_caller(_: &File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
