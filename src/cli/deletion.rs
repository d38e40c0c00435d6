//! Ends a node or a lab (the process of `quarry network`) whose directory is deleted. Commands find
//! these processes through files in that directory, so none could stop it any more.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::thread;

use quarry_core::os::removal::RemovalWatch;
use quarry_core::util::input::escape_controls;
use tokio_util::sync::CancellationToken;

use super::error::FAILURE;

/// Exits the process if its `lock` file is deleted, moved or replaced before `stop` is cancelled.
/// The process has that file open, so no other file can get its inode number. The exit must be
/// prompt, or a node that is started right after the deletion could download the deleted chain.
pub(super) fn exit_when_deleted(lock: PathBuf, stop: CancellationToken) {
    // Without the file, there is nothing to compare with later.
    let Ok(original) = fs::metadata(&lock) else {
        return;
    };
    // A failure to start the thread is ignored, because the node also works without it.
    let _ = thread::Builder::new().name("directory".into()).spawn(move || {
        let removal = RemovalWatch::new(&lock);
        while !stop.is_cancelled() {
            let is_gone = match fs::metadata(&lock) {
                Ok(current) => current.dev() != original.dev() || current.ino() != original.ino(),
                Err(error) => error.kind() == io::ErrorKind::NotFound,
            };
            if is_gone && !stop.is_cancelled() {
                let _ = crossterm::terminal::disable_raw_mode();
                let lock = escape_controls(&lock.to_string_lossy());
                let _ = writeln!(io::stderr(), "\nerror: {lock} was deleted or moved");
                // A graceful shutdown would write into the directory of the next node.
                signal_hook::low_level::exit(FAILURE.into());
            }
            removal.wait();
        }
    });
}
