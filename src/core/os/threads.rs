//! Thread scheduling priority.

use rustix::process::{Pid, getpriority_process, setpriority_pgrp};

use crate::util::log;

/// The process ID with which getpriority(2) and setpriority(2) refer to their caller.
const CALLER: Option<Pid> = None;

/// Nice value of the threads that process blocks and verify signatures. Their work is long-running,
/// so short interactive requests should be scheduled first.
pub const BACKGROUND_NICENESS: u8 = 5;

/// Raises the calling thread's nice value to at least `niceness` (0 to 19).
///
/// Linux keeps a nice value per thread, and raising it needs no privileges. A higher value is left
/// unchanged, so that a node started with `nice` as root does not regain priority.
#[cfg(target_os = "linux")]
pub fn lower_priority(niceness: u8) {
    let niceness = i32::from(niceness);
    if current_niceness().is_some_and(|current| current >= niceness) {
        return;
    }
    if let Err(error) = rustix::process::setpriority_process(CALLER, niceness) {
        log::debug!(%error, "cannot lower the thread's priority");
    }
}

/// Does nothing: on this platform, nice values apply only to whole processes.
#[cfg(not(target_os = "linux"))]
pub const fn lower_priority(_: u8) {}

/// Gives all threads of a new child, which leads its own process group, a nice value of at least
/// `niceness`.
pub fn lower_child_priority(child: &std::process::Child, niceness: u8) {
    let niceness = i32::from(niceness);
    if current_niceness().is_some_and(|current| current < niceness)
        && let Err(error) = setpriority_pgrp(Some(Pid::from_child(child)), niceness)
    {
        log::debug!(%error, "cannot lower the process's priority");
    }
}

fn current_niceness() -> Option<i32> {
    getpriority_process(CALLER).ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use rustix::process::getpriority_process;

    #[test]
    fn child_gets_a_nice_value_and_its_parent_keeps_its_own() {
        use std::os::unix::process::CommandExt;
        use std::process::{Command, Stdio};

        let own = getpriority_process(None).unwrap();
        let mut command = Command::new("cat");
        let command = command.stdin(Stdio::piped()).process_group(0);
        let mut child = command.spawn().unwrap();
        lower_child_priority(&child, BACKGROUND_NICENESS);
        let niceness = getpriority_process(Some(rustix::process::Pid::from_child(&child)));
        child.wait().unwrap();
        assert_eq!(niceness, Ok(own.max(5)));
        assert_eq!(getpriority_process(None), Ok(own));
    }

    #[test]
    fn higher_nice_value_is_kept() {
        let yields = || {
            [19, BACKGROUND_NICENESS].map(|niceness| {
                lower_priority(niceness);
                getpriority_process(None).expect("a thread can read its own priority")
            })
        };
        // Use a separate thread, because only root can lower a nice value again.
        let thread = std::thread::spawn(yields);
        assert_eq!(thread.join().expect("the thread does not panic"), [19, 19]);
    }
}
