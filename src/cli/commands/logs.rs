//! The `logs` command: prints the log of a detached node.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use itertools::Itertools;

use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::occupant::note_hint;
use crate::cli::term::output::Output;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const UNUSED_LOG_WARNING: &str = "the running node has written nothing to this log; it runs \
    without --detach, or its --log-level hides everything";

/// Prints the last `tail` lines, or all. With `follow`, it continues until the node has stopped.
pub(super) fn run(context: &Context, follow: bool, mut tail: Option<usize>) -> CliResult {
    let network = context.network();
    let is_running = || network.occupant().is_some();
    if !is_running() {
        note_hint(context);
    }
    let node_log = network.log_file();
    let lab_log = context.datadir.lab_log_file();
    let Some(path) = [&node_log, &lab_log].into_iter().find(|path| path.exists()) else {
        return Err(CliError::Failure(format!(
            "there is no log at {}; only a node that is started with --detach writes one, and a \
             rotated log returns with its next line",
            node_log.display()
        )));
    };
    // A node writes its RPC cookie once, when it starts. A log that is older than the cookie was
    // therefore written by an earlier node.
    let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let mut predates_node = is_running() && modified(path) < modified(&network.cookie_file());

    let action = format!("read {}", path.display());
    let mut log = Log::new(File::open(path).or_fail_to(&action)?);
    loop {
        let is_last = !follow || !is_running();
        let text = log.follow(path).or_fail_to(&action)?;
        let skipped = tail.take().map_or(0, |tail| text.lines().count().saturating_sub(tail));
        let text = text.lines().skip(skipped).join("\n");
        if !text.is_empty() {
            Output::TEXT.line(text)?;
        }
        if std::mem::take(&mut predates_node) {
            context.out.warn(UNUSED_LOG_WARNING);
        }
        if is_last {
            return Ok(());
        }
        sleep(POLL_INTERVAL);
    }
}

/// A reader of the log file. It copes with rotation, and with the node dropping the older half of
/// the file in place when it grows too large.
struct Log {
    file: File,
    /// The last line that was read.
    last_line: String,
    /// The position in `file` after that line.
    offset: u64,
}

impl Log {
    const fn new(file: File) -> Self {
        Self { file, last_line: String::new(), offset: 0 }
    }

    /// Returns the new lines. After a rotation, they are the old file's last and the new file's
    /// first.
    fn follow(&mut self, path: &Path) -> io::Result<String> {
        let current = File::open(path);
        let mut text = self.new_lines()?;
        if let Ok(current) = current
            && current.metadata()?.ino() != self.file.metadata()?.ino()
        {
            self.file = current;
            self.offset = 0;
            text += &self.new_lines()?;
        }
        Ok(text)
    }

    /// Returns the whole lines that were added to the open file since the last call.
    fn new_lines(&mut self) -> io::Result<String> {
        if self.file.metadata()?.len() < self.offset {
            self.offset = 0;
        }
        let is_restarted = self.offset == 0;
        let mut bytes = Vec::new();
        self.file.seek(SeekFrom::Start(self.offset))?;
        self.file.read_to_end(&mut bytes)?;
        let last_break = bytes.iter().rposition(|byte| *byte == b'\n');
        bytes.truncate(last_break.map_or(0, |index| index + 1));
        self.offset += bytes.len() as u64;

        let text = String::from_utf8_lossy(&bytes);
        // A shortened log starts with lines that have been read already, so reading continues after
        // `last_line`. On the first call that line is empty, and nothing is skipped.
        let unread = match text.split_once(&self.last_line) {
            Some((_, rest)) if is_restarted => rest,
            _ => &text,
        };
        if let Some(last_line) = unread.split_inclusive('\n').next_back() {
            last_line.clone_into(&mut self.last_line);
        }
        Ok(unread.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_loses_no_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node.log");
        std::fs::write(&path, "one\n").unwrap();
        let mut log = Log::new(File::open(&path).unwrap());
        assert_eq!(log.follow(&path).unwrap(), "one\n");
        std::fs::write(&path, "one\ntwo\n").unwrap();
        std::fs::rename(&path, dir.path().join("node.log.1")).unwrap();
        std::fs::write(&path, "three\nfour\n").unwrap();
        assert_eq!(log.follow(&path).unwrap(), "two\nthree\nfour\n");
        assert_eq!(log.follow(&path).unwrap(), "");
    }

    #[test]
    fn each_whole_line_is_read_once_although_the_log_is_shortened() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut log = Log::new(file.reopen().unwrap());
        for (content, new) in
            [("one\ntw", "one\n"), ("one\ntwo\n", "two\n"), ("", ""), ("two\n3\n", "3\n")]
        {
            std::fs::write(&file, content).unwrap();
            assert_eq!(log.new_lines().unwrap(), new);
        }
    }
}
