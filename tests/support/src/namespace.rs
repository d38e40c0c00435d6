//! Runs a program in a private network namespace, where the system permits it.

use std::process::{Command, Stdio};

/// Returns a command that creates network and mount namespaces and runs the shell line `setup` in
/// them. The caller appends the program and its arguments. Returns `None` if `unshare` or `ip` is missing or
/// not permitted.
pub fn command(setup: &str) -> Option<Command> {
    let ways: [&[&str]; 2] = [&["--net", "--mount"], &["--net", "--mount", "--map-root-user"]];
    let begin = |way: &[&str], line: &str| {
        let mut command = Command::new("unshare");
        command.args(way).args(["sh", "-c", line]);
        command
    };
    let works = |way: &&&[&str]| {
        let mut probe = begin(way, setup);
        let status = probe.stdout(Stdio::null()).stderr(Stdio::null()).status();
        status.is_ok_and(|status| status.success())
    };
    let way = ways.iter().find(works)?;
    Some(begin(way, &format!("{setup} && exec \"$0\" \"$@\"")))
}
