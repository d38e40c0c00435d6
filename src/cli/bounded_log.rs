//! Bounds the size of `node.log`, which is the standard error of a detached node or of a lab's node.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use quarry_core::util::sync::lock;
use rustix::fs::{FileType, Stat, fstat, lstat};

use super::term::stream::STDERR;

/// At this size, the older half of the log is dropped. A miner on `dev` logs that half in four days.
const MAX_BYTES: u64 = 10 << 20;

/// Writes a log line to standard error. If that is one of the files `own`, it is first shortened if
/// necessary. Any other destination is the user's, and is left alone.
pub(crate) fn write(own: &[PathBuf], line: &str) {
    /// The file that the previous line went to, if that is one of `own`.
    static LOG: Mutex<Option<(PathBuf, Stat)>> = Mutex::new(None);
    let mut log = lock(&LOG);
    if let Ok(current) = fstat(io::stderr())
        && FileType::from_raw_mode(current.st_mode).is_file()
    {
        // A log that cannot be shortened can still be written.
        let _ = reopen(own, current, &mut log);
        let _ = shorten(io::stderr().as_fd(), own, MAX_BYTES);
    }
    let _ = STDERR.write(line.as_bytes());
}

/// Starts a new file if the log has been renamed or deleted since the previous line, as by logrotate.
fn reopen(
    own: &[PathBuf],
    current: Stat,
    previous: &mut Option<(PathBuf, Stat)>,
) -> io::Result<()> {
    if let Some(path) = own.iter().find(|path| is_same_file(path, &current)) {
        *previous = Some((path.clone(), current));
    } else if let Some((path, _)) = previous.take().filter(|it| it.1.st_ino == current.st_ino) {
        let file = File::options().create(true).append(true).open(&path)?;
        rustix::stdio::dup2_stderr(&file)?;
        *previous = Some((path, fstat(&file)?));
    }
    Ok(())
}

/// Rewrites the file in place, so that open descriptors and `tail -f` keep working.
fn shorten(log: BorrowedFd<'_>, own: &[PathBuf], max_bytes: u64) -> io::Result<()> {
    let found = fstat(log)?;
    let size = found.st_size.unsigned_abs();
    if size < max_bytes {
        return Ok(());
    }
    let mut log = File::from(log.try_clone_to_owned()?);
    let Some(path) = own.iter().find(|path| is_same_file(path, &found)) else {
        return Ok(());
    };
    let (mut reader, mut kept) = (BufReader::new(File::open(path)?), Vec::new());
    reader.seek(SeekFrom::Start(size.saturating_sub(max_bytes / 2)))?;
    reader.skip_until(b'\n')?;
    reader.read_to_end(&mut kept)?;
    log.set_len(0)?;
    log.rewind()?;
    log.write_all(&kept)
}

/// Whether `path` is that file itself, and not a link to it.
fn is_same_file(path: &Path, file: &Stat) -> bool {
    lstat(path).is_ok_and(|it| (it.st_dev, it.st_ino) == (file.st_dev, file.st_ino))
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
