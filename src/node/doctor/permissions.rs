//! Checks that the current user and the data directory's owner can access it. A file that root has
//! copied there, for example, stops a service.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::leftovers::entries;
use super::{DoctorReport, shell_word};
use crate::datadir::DataDir;

const ROOT: u32 = 0;

/// Entries that a node never writes. `lost+found` exists if the directory is a mount point. The
/// TOML files need only be readable, and have their own checks.
const SKIPPED_NAMES: [&str; 3] = ["lost+found", "quarry.toml", "network.toml"];

/// A file or directory to which the current user lacks access.
struct Inaccessible {
    path: PathBuf,
    belongs_to_user: bool,
    error: Errno,
}

/// Returns the ID of the user who owns both `dir` and a chain or wallet in it, unless that is root
/// or the current user. Owning the directory alone does not count, because a container's volume
/// often belongs to a user who never runs a node.
pub fn other_owner(dir: &DataDir) -> Option<u32> {
    let owner = owner_of(dir.path())?;
    if owner == ROOT || owner == geteuid().as_raw() {
        return None;
    }
    let owns_data = dir
        .networks()
        .map(|network| network.database())
        .chain([dir.wallet_file()])
        .any(|path| owner_of(&path) == Some(owner));
    owns_data.then_some(owner)
}

fn owner_of(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|metadata| metadata.uid())
}

/// Reports the first inaccessible directory, or inaccessible file of another user. Returns false if
/// permission was denied, because the other checks would then be misleading.
pub(super) fn check_access(report: &mut DoctorReport, dir: &DataDir, doctor_command: &str) -> bool {
    let user = geteuid().as_raw();
    let quoted_dir = shell_word(dir.path());
    // The fix names the user, because the shell that runs it may be an administrator's.
    let chown = |owner: u32| format!("sudo chown -R {owner} {quoted_dir}");
    let why = "commands that need it fail, possibly with a misleading error";

    if user == ROOT
        && let Some(owner) = other_owner(dir)
        && let Some(path) = find_owned_by_root(dir.path())
    {
        let what = format!("{} belongs to root, not to user {owner}", path.display());
        report.problem(what, why, Some(chown(owner)));
    }

    let Some(Inaccessible { path, belongs_to_user, error }) = find_inaccessible(dir.path(), user)
    else {
        return true;
    };
    let is_forbidden = error.kind() == ErrorKind::PermissionDenied;
    report.is_read_only = error.kind() == ErrorKind::ReadOnlyFilesystem;
    let fix = if belongs_to_user {
        format!("chmod -R u+rwX {quoted_dir}")
    } else if let Some(owner) = owner_of(dir.path())
        && owner != ROOT
        && owner != user
    {
        format!("sudo -u '#{owner}' {doctor_command}")
    } else {
        chown(user)
    };
    let what = format!("no read and write access to {}: {error}", path.display());
    report.problem(what, why, is_forbidden.then_some(fix));
    !is_forbidden
}

fn find_owned_by_root(dir: &Path) -> Option<PathBuf> {
    find(dir, &|path, metadata| (metadata.uid() == ROOT).then(|| path.to_owned()))
}

fn find_inaccessible(dir: &Path, user: u32) -> Option<Inaccessible> {
    find(dir, &|path, metadata| {
        let belongs_to_user = metadata.uid() == user;
        let needed = if metadata.is_dir() {
            Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK
        } else if belongs_to_user {
            // The checks that read the user's own files also check their modes.
            return None;
        } else {
            Access::READ_OK | Access::WRITE_OK
        };
        let error = access(path, needed).err()?;
        Some(Inaccessible { path: path.to_owned(), belongs_to_user, error })
    })
}

/// Returns the first result of `check` for `path` or an entry below it that a node may write.
fn find<T>(path: &Path, check: &impl Fn(&Path, &Metadata) -> Option<T>) -> Option<T> {
    // A file that has disappeared since the listing is not a problem.
    let metadata = path.symlink_metadata().ok()?;
    if metadata.is_symlink() {
        return None;
    }
    if let Some(result) = check(path, &metadata) {
        return Some(result);
    }
    entries(path)
        .iter()
        .filter(|child| !SKIPPED_NAMES.iter().any(|name| child.ends_with(name)))
        .find_map(|child| find(child, check))
}

/// Returns true if file permissions prevent reading the database directory or a file in it.
/// RocksDB reports this as a generic I/O error, so the file system is queried directly.
pub(super) fn has_unreadable_file(database: &Path) -> bool {
    let is_denied = |error: io::Error| error.kind() == ErrorKind::PermissionDenied;
    // Closing any descriptor of LOCK would release this process's lock on the database.
    let mut files =
        entries(database).into_iter().filter(|path| path.is_file() && !path.ends_with("LOCK"));
    fs::read_dir(database).is_err_and(is_denied)
        || files.any(|path| File::open(path).is_err_and(is_denied))
}
