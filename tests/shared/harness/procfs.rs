//! Reads the state and the memory use of a process from Linux's `/proc`.

use std::fmt::Display;
use std::fs;

/// Returns the state of a process, such as `T` if it is suspended, or `None` if it does not exist.
pub fn process_state(pid: &str) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

/// Returns true once every thread of a process has exited, so that its files are closed.
pub fn has_exited(pid: &str) -> bool {
    let threads = || fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
    matches!(process_state(pid), None | Some('Z')) && threads() <= 1
}

/// Returns the resident memory of a process in KiB. `pid` is a number or `self`.
pub fn resident_kib(pid: impl Display) -> Option<u64> {
    status_field(pid, "VmRSS:")
}

/// Returns the highest value that [`resident_kib`] has had.
pub fn peak_resident_kib(pid: impl Display) -> Option<u64> {
    status_field(pid, "VmHWM:")
}

fn status_field(pid: impl Display, name: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse().ok()
}
