//! The file descriptors that a process inherits besides its standard streams.

use std::fs;
use std::os::fd::RawFd;
use std::path::Path;

/// A directory with one entry for each open descriptor of the process that reads it.
const FD_DIRECTORY: &str = "/dev/fd";

/// The highest descriptor of the standard streams.
const STDERR: RawFd = 2;

/// Descriptors of the parent process, such as a lock of `flock` or a test runner's pipe.
#[derive(Debug)]
pub struct Inherited(Vec<RawFd>);

impl Inherited {
    /// Lists the open descriptors above standard error. Call it before the process opens a file or
    /// starts a thread, because it cannot determine who owns a descriptor.
    pub fn list() -> Self {
        let Ok(entries) = fs::read_dir(FD_DIRECTORY) else {
            return Self(Vec::new());
        };
        let mut descriptors: Vec<RawFd> = entries
            .flatten()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .collect();
        // Reading the directory opened a descriptor, which appears in the list but is closed by
        // now. Keep only those that are still open.
        let is_open = |fd: RawFd| Path::new(FD_DIRECTORY).join(fd.to_string()).exists();
        descriptors.retain(|&fd| fd > STDERR && is_open(fd));
        Self(descriptors)
    }

    /// Closes the descriptors.
    pub fn close(self) {
        for fd in self.0 {
            // The descriptor is released even if the call reports an error.
            let _ = nix::unistd::close(fd);
        }
    }
}

/// Writes as much of `bytes` as `fd` accepts without blocking, and returns that length. Unlike
/// `O_NONBLOCK`, this does not affect other writers. Returns 0 after an error, as for a terminal.
#[cfg(target_os = "linux")]
pub fn write_nonblocking(fd: impl std::os::fd::AsFd, bytes: &[u8]) -> usize {
    use rustix::io::{ReadWriteFlags, pwritev2};
    const CURRENT_OFFSET: u64 = u64::MAX;
    let bytes = [std::io::IoSlice::new(bytes)];
    pwritev2(fd, &bytes, CURRENT_OFFSET, ReadWriteFlags::NOWAIT).unwrap_or(0)
}

/// Writes nothing, because only Linux can write without blocking in a single call.
#[cfg(not(target_os = "linux"))]
pub fn write_nonblocking(_: impl std::os::fd::AsFd, _: &[u8]) -> usize {
    0
}
