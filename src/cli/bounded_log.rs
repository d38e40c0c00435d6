//! Bounds the size of `node.log`, which is the standard error of a node that runs in the
//! background: one started with `--detach`, or by `quarry network`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use rustix::fs::{FileType, Stat, fstat, lstat};

use super::term::stream::STDERR;

/// At this size, the older half of the log is dropped. A node that mines on the `dev` network takes
/// about four days to write half of this.
const MAX_BYTES: u64 = 10 << 20;

/// The log file that the previous line went to.
struct OpenLog {
    path: PathBuf,
    stat: Stat,
}

/// Writes a log line to standard error. If that is one of Quarry's `log_files`, it is first
/// shortened if necessary. Any other destination is the user's, and is left alone.
pub(crate) fn write(log_files: &[PathBuf], line: &str) {
    static OPEN_LOG: Mutex<Option<OpenLog>> = Mutex::new(None);

    let mut open_log = lock(&OPEN_LOG);
    if let Ok(current) = fstat(io::stderr())
        && FileType::from_raw_mode(current.st_mode).is_file()
    {
        // A log that cannot be shortened can still be written.
        let _ = reopen(log_files, current, &mut open_log);
        let _ = shorten(io::stderr().as_fd(), log_files, MAX_BYTES);
    }
    let _ = STDERR.write(line.as_bytes());
}

/// Starts a new file if the log has been renamed or deleted since the previous line, as by
/// logrotate. `current` describes the file that is now standard error, and `open_log` remembers its
/// path from one call to the next.
fn reopen(log_files: &[PathBuf], current: Stat, open_log: &mut Option<OpenLog>) -> io::Result<()> {
    if let Some(path) = log_files.iter().find(|path| is_same_file(path, &current)) {
        *open_log = Some(OpenLog { path: path.clone(), stat: current });
    } else if let Some(OpenLog { path, stat }) = open_log.take()
        && stat.st_ino == current.st_ino
    {
        let file = File::options().create(true).append(true).open(&path)?;
        rustix::stdio::dup2_stderr(&file)?;
        *open_log = Some(OpenLog { path, stat: fstat(&file)? });
    }
    Ok(())
}

/// Cuts `log` down to its last `max_bytes / 2` bytes, in whole lines, if it has reached `max_bytes`
/// and is one of `log_files`. The file is rewritten in place, so that open descriptors and
/// `tail -f` keep working.
fn shorten(log: BorrowedFd<'_>, log_files: &[PathBuf], max_bytes: u64) -> io::Result<()> {
    let stat = fstat(log)?;
    let size = stat.st_size.unsigned_abs();
    if size < max_bytes {
        return Ok(());
    }
    let mut log = File::from(log.try_clone_to_owned()?);
    let Some(path) = log_files.iter().find(|path| is_same_file(path, &stat)) else {
        return Ok(());
    };

    let mut reader = BufReader::new(File::open(path)?);
    reader.seek(SeekFrom::Start(size.saturating_sub(max_bytes / 2)))?;
    reader.skip_until(b'\n')?;
    let mut newest_lines = Vec::new();
    reader.read_to_end(&mut newest_lines)?;

    log.set_len(0)?;
    log.rewind()?;
    log.write_all(&newest_lines)
}

/// Whether `path` is `file` itself, and not a link to it.
fn is_same_file(path: &Path, file: &Stat) -> bool {
    lstat(path).is_ok_and(|stat| stat.st_dev == file.st_dev && stat.st_ino == file.st_ino)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Logs the numbers below 1,000 with a limit of 100 bytes, and returns what is left.
    fn log_numbers(mut log: File, path: PathBuf) -> Vec<u32> {
        for number in 0..1_000 {
            shorten(log.as_fd(), std::slice::from_ref(&path), 100).unwrap();
            writeln!(log, "{number}").unwrap();
        }
        let text = std::fs::read_to_string(path).unwrap();
        text.lines().map(|line| line.parse().unwrap()).collect()
    }

    #[test]
    fn log_keeps_its_newest_whole_lines() {
        for is_appending in [false, true] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let log = File::options().write(true).append(is_appending).open(&file);
            let left = log_numbers(log.unwrap(), file.path().to_owned());
            assert!((12..=25).contains(&left.len()), "{left:?}");
            itertools::assert_equal(left[0]..1_000, left.clone());
        }
    }

    #[test]
    fn file_behind_a_link_is_not_shortened() {
        let dir = tempfile::tempdir().unwrap();
        let (target, link) = (dir.path().join("mine.txt"), dir.path().join("node.log"));
        std::os::unix::fs::symlink(&target, &link).unwrap();
        assert_eq!(log_numbers(File::create(target).unwrap(), link).len(), 1_000);
    }
}
