//! Checks that the current user can access the data directory. Running one command as root, for
//! example, leaves files that only root can use.

use std::path::Path;

use super::DoctorReport;

/// Reports the first inaccessible directory, or inaccessible file of another user. Returns false if
/// permission was denied, because the other checks would then be misleading.
#[cfg(unix)]
pub(super) fn is_allowed(found: &mut DoctorReport, dir: &Path) -> bool {
    use std::io::ErrorKind;

    use super::shell_word;

    let Some((path, is_own, error)) = refused(dir) else {
        return true;
    };
    let is_forbidden = error.kind() == ErrorKind::PermissionDenied;
    let fix = if is_own {
        format!("chmod -R u+rwX {}", shell_word(dir))
    } else {
        format!("sudo chown -R \"$(id -u)\" {}", shell_word(dir))
    };
    let what = format!("no read and write access to {}: {error}", path.display());
    let why = "commands that need it fail, possibly with a misleading error";
    found.problem(what, why, is_forbidden.then_some(fix));
    !is_forbidden
}

#[cfg(not(unix))]
pub(super) fn is_allowed(_: &mut DoctorReport, _: &Path) -> bool {
    true
}

/// Searches `path` recursively for an inaccessible entry. Returns its path, whether the current
/// user owns it, and the error. The user's own files are skipped: the checks that read them also
/// check their modes.
#[cfg(unix)]
fn refused(path: &Path) -> Option<(std::path::PathBuf, bool, std::io::Error)> {
    use std::os::unix::fs::MetadataExt;

    use rustix::fs::{Access, access};

    // A file that has disappeared since the listing is not a problem.
    let it = std::fs::symlink_metadata(path).ok()?;
    let is_own = it.uid() == rustix::process::getuid().as_raw();
    let needed = match it.is_dir() {
        true => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
        false if is_own || it.is_symlink() => return None,
        false => Access::READ_OK | Access::WRITE_OK,
    };
    if let Err(error) = access(path, needed) {
        return Some((path.to_owned(), is_own, error.into()));
    }
    let mut below = super::leftovers::entries(path);
    // `lost+found` exists if the directory is a mount point. The TOML files need only be readable,
    // and have their own checks.
    let others = ["lost+found", "quarry.toml", "network.toml"];
    below.retain(|path| !others.iter().any(|name| path.ends_with(name)));
    below.iter().find_map(|path| refused(path))
}

/// Returns true if file permissions prevent reading the database directory or a file in it.
/// RocksDB reports this as a generic I/O error, so the file system is queried directly.
pub(super) fn has_unreadable_file(database: &Path) -> bool {
    let is_denied = |error: std::io::Error| error.kind() == std::io::ErrorKind::PermissionDenied;
    // Closing any descriptor of LOCK would release this process's lock on the database.
    let mut files = super::leftovers::entries(database)
        .into_iter()
        .filter(|path| path.is_file() && !path.ends_with("LOCK"));
    std::fs::read_dir(database).is_err_and(is_denied)
        || files.any(|path| std::fs::File::open(path).is_err_and(is_denied))
}
