//! Waits for the removal of a file.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Length of a wait without inotify.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest wait with inotify. It misses changes that other machines make, and changes to a symlink
/// that is reached through another symlink.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// Watches a file and the directories above it for deletion or renaming. It holds the inotify
/// descriptor, or `None` if it has to poll.
pub struct RemovalWatch(Option<OwnedFd>);

impl RemovalWatch {
    /// Uses inotify if it is available, and a timer otherwise.
    pub fn new(file: &Path) -> Self {
        Self(inotify(file))
    }

    /// Waits until the file may have been deleted or moved. The caller must check whether it was.
    pub fn wait(&self) {
        let Some(events) = &self.0 else {
            std::thread::sleep(POLL_INTERVAL);
            return;
        };
        let timeout = Timespec::try_from(MAX_WAIT).ok();
        // A failure only ends the wait early, and the caller checks the file in any case.
        let _ = poll(&mut [PollFd::new(events, PollFlags::IN)], timeout.as_ref());
        // Discard the events, so that the next wait blocks again.
        let _ = rustix::io::read(events, &mut [0; 1024]);
    }
}

/// Returns an inotify descriptor that becomes readable when `file` may have been removed. Returns
/// `None` if the watch cannot be set up, in which case the caller polls.
#[cfg(target_os = "linux")]
fn inotify(file: &Path) -> Option<OwnedFd> {
    use rustix::fs::inotify::{CreateFlags, WatchFlags, add_watch, init};
    let target = file.canonicalize().ok()?;
    let events = init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok()?;
    // The removal of an open file shows only in its link count.
    add_watch(&events, &target, WatchFlags::ATTRIB | WatchFlags::MOVE_SELF).ok()?;
    let flags = WatchFlags::MOVE_SELF | WatchFlags::DELETE_SELF | WatchFlags::DONT_FOLLOW;
    // The path as it was given may contain symbolic links.
    for directory in target.ancestors().skip(1).chain(file.ancestors().skip(1)) {
        // A directory that we may not read is left to the timeout.
        let _ = add_watch(&events, directory, flags);
    }
    Some(events)
}

#[cfg(not(target_os = "linux"))]
const fn inotify(_: &Path) -> Option<OwnedFd> {
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn only_a_removal_or_a_move_is_an_event() {
        let changes: [fn(&Path) -> std::io::Result<()>; 4] = [
            |top| fs::remove_file(top.join("link")),
            |top| fs::remove_file(top.join("a/b/lock")),
            |top| fs::rename(top.join("a/b/lock"), top.join("a/b/other")),
            |top| fs::rename(top.join("a"), top.join("other")),
        ];
        for change in changes {
            let top = tempfile::tempdir().unwrap();
            fs::create_dir_all(top.path().join("a/b")).unwrap();
            let _open = File::create(top.path().join("a/b/lock")).unwrap();
            std::os::unix::fs::symlink("a", top.path().join("link")).unwrap();
            let events = inotify(&top.path().join("link/b/lock")).unwrap();
            let has_event = || rustix::io::read(&events, &mut [0; 1024]).is_ok();
            fs::write(top.path().join("a/b/neighbor"), "text").unwrap();
            assert!(!has_event());
            change(top.path()).unwrap();
            assert!(has_event());
        }
    }
}
