//! Information about this process and others. Much of it comes from `/proc`, which macOS lacks.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use rustix::io::Errno;
use rustix::process::{Pid, Resource, getrlimit, test_kill_process};

/// The program that opens a URL in the user's browser.
pub const URL_OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

fn has_procfs() -> bool {
    Path::new("/proc/self").exists()
}

/// Returns a field of proc_pid_status(5) for this process.
pub(super) fn status_field(name: &str) -> Option<String> {
    let status = fs::read("/proc/self/status").ok()?;
    // The file includes the program's name, which may be in any encoding.
    let status = String::from_utf8_lossy(&status);
    let (_, value) =
        status.lines().filter_map(|line| line.split_once(':')).find(|(key, _)| *key == name)?;
    Some(value.trim().to_owned())
}

/// Returns true if a process has this ID, even if it has exited and its parent has yet to wait for it.
pub fn exists(pid: u32) -> bool {
    let pid = pid.try_into().ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
}

/// Returns true if the process exists and has not exited.
pub fn is_running(pid: u32) -> bool {
    if has_procfs() {
        // A zombie has an empty command line.
        return fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty());
    }
    // `ps` fails for an unknown process, and prints the state Z for a zombie.
    let output = Command::new("/bin/ps").args(["-o", "state=", "-p", &pid.to_string()]).output();
    output.is_ok_and(|output| output.status.success() && !output.stdout.contains(&b'Z'))
}

/// Returns the resident set size of this process, or `None` without `/proc`.
pub fn resident_bytes() -> Option<u64> {
    let kilobytes: u64 = status_field("VmRSS")?.strip_suffix(" kB")?.parse().ok()?;
    kilobytes.checked_mul(1024)
}

/// Returns the limit of `ulimit -v` in bytes, if there is one.
pub fn address_space_limit() -> Option<u64> {
    getrlimit(Resource::As).current
}

/// Returns a command that runs this very program. On Linux, that holds even if its file has been
/// replaced since it started.
pub fn own_program() -> io::Result<Command> {
    let path = env::current_exe()?;
    // This link leads to the running executable even after its file is deleted. It is only the
    // fallback, because a process that is started through it is listed under the name `exe`.
    let image = Path::new("/proc/self/exe");
    let is_replaced = !path.exists() && image.exists();
    Ok(Command::new(if is_replaced { image } else { &path }))
}
