//! Prepares commands, and runs those that end by themselves.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use super::process::Process;

/// The variable that makes a node archive headers and index wallets after a few blocks.
pub const SMALL_LIMITS: (&str, &str) = ("QUARRY_TEST_LIMITS", "small");

/// Returns the path of the `quarry` binary under test.
pub fn binary() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        env::var("CARGO_BIN_EXE_quarry").unwrap_or_else(|_| binary_in_target_dir())
    });
    &PATH
}

/// Finds the binary for another package that shares Quarry's target directory.
fn binary_in_target_dir() -> String {
    let test = env::current_exe().expect("the test executable has a path");
    let release = test.ancestors().nth(2);
    let release = release.expect("the test executable is in target/release/deps");
    let path = release.join(format!("quarry{}", env::consts::EXE_SUFFIX));
    assert!(
        path.exists(),
        "{} is missing: build it with `cargo build --release --bin quarry`",
        path.display()
    );
    path.to_str().expect("the path is UTF-8").to_owned()
}

/// Removes the inherited `QUARRY_*` variables, so that the host's settings do not reach the test.
pub fn remove_settings(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("QUARRY_") {
            command.env_remove(name);
        }
    }
}

/// Prepares `program` with no standard input and no inherited `QUARRY_*` variables.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    remove_settings(&mut command);
    command.stdin(Stdio::null());
    command
}

/// Prepares the binary under test, as [`command`] does.
pub fn quarry() -> Command {
    command(binary())
}

/// Like [`quarry`], after the words of `wrapper`, such as `ip netns exec NAME`.
pub fn quarry_under(wrapper: &[&str]) -> Command {
    let words = [wrapper, &[binary()]].concat();
    let mut command = command(words[0]);
    command.args(&words[1..]);
    command
}

/// Prepares the shell's `kill`. A minimal system has no program of that name.
pub fn kill_command() -> Command {
    let mut shell = command("sh");
    shell.args(["-c", r#"kill "$@""#, "kill"]);
    shell
}

/// Makes a command append its standard output and standard error to the file `log`.
pub fn log_to<'a>(log: &Path, command: &'a mut Command) -> &'a mut Command {
    let file = File::options().create(true).append(true).open(log);
    let file = file.expect("the log can be opened");
    let copy = file.try_clone().expect("the log has a second handle");
    command.stdout(copy).stderr(file)
}

/// Runs a command with no standard input, and captures its output. Fails if it cannot start.
pub fn output_of(command: &mut Command) -> io::Result<Output> {
    let command = piped(command).stdin(Stdio::null());
    Ok(Process::try_spawn(command)?.wait_with_output())
}

/// Runs a command that reads `input`, and captures its output.
pub fn output_with_input(command: &mut Command, input: &str) -> Output {
    let mut process = Process::spawn(piped(command).stdin(Stdio::piped()));
    // A command that does not read its input may have exited already.
    let _ = process.write_input(input);
    process.wait_with_output()
}

/// Runs a command that must succeed, and returns its standard output without trailing whitespace.
#[track_caller]
pub fn stdout_of(command: &mut Command) -> String {
    let output = match output_of(command) {
        Ok(output) => output,
        Err(error) => panic!("cannot start {command:?}: {error}"),
    };
    let (status, text) = (output.status, text_of(&output));
    assert!(status.success(), "{command:?} ended with {status}: {text}");
    let stdout = String::from_utf8_lossy(&output.stdout);
    stdout.trim_end().to_owned()
}

/// Returns a command's standard output, followed by its standard error.
pub fn text_of(output: &Output) -> String {
    let streams = [&output.stdout, &output.stderr];
    streams.map(|bytes| String::from_utf8_lossy(bytes)).concat()
}

fn piped(command: &mut Command) -> &mut Command {
    command.stdout(Stdio::piped()).stderr(Stdio::piped())
}
