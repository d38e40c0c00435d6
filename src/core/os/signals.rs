//! Which signals stop a node or a lab, and child processes that the terminal's signals do not reach.

use std::ffi::c_int;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use super::process::status_field;

/// Returns the signals that request a graceful shutdown. SIGHUP is not one of them under `nohup`.
pub fn stop_signals() -> impl Iterator<Item = c_int> {
    let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
    [SIGTERM, SIGINT, SIGQUIT].into_iter().chain(hangup)
}

/// Starts `command` in a process group of its own, where Ctrl-C and Ctrl-Z do not reach it.
pub fn spawn_in_own_group(command: &mut Command) -> io::Result<Child> {
    // A SIGTSTP that arrives before the child has changed its group would suspend it afterwards,
    // where `fg` does not continue it, and `spawn` would never return. The child inherits the mask.
    let previous_mask = SigSet::from(Signal::SIGTSTP).thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let child = command.process_group(0).spawn();
    previous_mask.thread_set_mask()?;
    child
}

/// Returns true if this process ignores `signal`, or if its disposition is unknown.
pub fn is_ignored(signal: c_int) -> bool {
    // SigIgn is a hex mask of the ignored signals, and bit 0 is signal 1.
    let mask = status_field("SigIgn").and_then(|mask| u64::from_str_radix(&mask, 16).ok());
    match mask {
        Some(mask) => (mask >> (signal - 1)) & 1 == 1,
        None => is_ignored_by_shell(signal),
    }
}

/// Tests the disposition of `signal` with a shell script that sends the signal to itself.
///
/// A child inherits an ignored signal, and POSIX does not let a script trap such a signal. Calling
/// `sigaction` instead would need `unsafe`.
fn is_ignored_by_shell(signal: c_int) -> bool {
    let script = format!("trap 'exit 1' {signal}; kill -{signal} $$; exit 0");
    match Command::new("/bin/sh").args(["-c", &script]).output() {
        Ok(output) => output.status.success(),
        Err(_) => true,
    }
}
