//! Reads the state, the memory use and the CPU time of a process from Linux's `/proc`.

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

/// Returns the CPU seconds of all child processes that this one has waited for.
pub fn children_cpu() -> f64 {
    seconds_in_stat("self", 16)
}

/// Returns the user and system CPU seconds of a process, or of a thread given as `PID/task/TID`.
pub fn process_cpu(pid: impl Display) -> f64 {
    seconds_in_stat(pid, 14)
}

/// Sums the fields `first` and `first + 1` of `/proc/<pid>/stat`, numbered as in proc(5).
fn seconds_in_stat(pid: impl Display, first: usize) -> f64 {
    /// `USER_HZ`, which is the same on every Linux target that Rust supports.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the process exists");
    // The process name may contain spaces, so split after it; the next field is number 3.
    let fields = stat.rsplit(')').next().unwrap_or_default();
    let ticks = fields.split_whitespace().skip(first - 3).take(2);
    ticks.map(|ticks| ticks.parse::<f64>().expect("a number")).sum::<f64>() / TICKS_PER_SECOND
}
