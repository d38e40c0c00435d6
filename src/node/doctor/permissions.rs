//! Checks that the current user and the data directory's owner can access it. A file that root has
//! copied there, for example, stops a service.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{Access, access};
use rustix::process::geteuid;

use super::{DoctorReport, shell_word};
use crate::datadir::DataDir;

/// Returns the ID of the user who owns `dir` and a chain or wallet in it, unless that is root or the
/// current user. The directory alone says little: a container's volume often has another owner.
pub fn other_owner(dir: &DataDir) -> Option<u32> {
    let owner = owner_of(dir.path()).filter(|it| ![0, geteuid().as_raw()].contains(it))?;
    let databases = dir.networks().map(|network| network.database());
    let mut data = databases.chain([dir.wallet_file()]);
    data.any(|path| owner_of(&path) == Some(owner)).then_some(owner)
}

fn owner_of(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|it| it.uid())
}

/// Reports the first inaccessible directory, or inaccessible file of another user. Returns false if
/// permission was denied, because the other checks would then be misleading.
pub(super) fn is_allowed(found: &mut DoctorReport, dir: &DataDir, doctor: &str) -> bool {
    let (user, word) = (geteuid().as_raw(), shell_word(dir.path()));
    // The fix names the user, because the shell that runs it may be an administrator's.
    let chown = |owner: u32| format!("sudo chown -R {owner} {word}");
    let why = "commands that need it fail, possibly with a misleading error";
    if user == 0
        && let Some(owner) = other_owner(dir)
        && let Some(path) = find(dir.path(), &|path, it| (it.uid() == 0).then(|| path.to_owned()))
    {
        let what = format!("{} belongs to root, not to user {owner}", path.display());
        found.problem(what, why, Some(chown(owner)));
    }
    let refused = find(dir.path(), &|path, it| {
        let is_own = it.uid() == user;
        let needed = match it.is_dir() {
            true => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
            // The checks that read the user's own files also check their modes.
            false if is_own => return None,
            false => Access::READ_OK | Access::WRITE_OK,
        };
        Some((path.to_owned(), is_own, access(path, needed).err()?))
    });
    let Some((path, is_own, error)) = refused else {
        return true;
    };
    let is_forbidden = error.kind() == ErrorKind::PermissionDenied;
    found.is_read_only = error.kind() == ErrorKind::ReadOnlyFilesystem;
    let fix = match owner_of(dir.path()) {
        _ if is_own => format!("chmod -R u+rwX {word}"),
        Some(owner @ 1..) if owner != user => format!("sudo -u '#{owner}' {doctor}"),
        _ => chown(user),
    };
    let what = format!("no read and write access to {}: {error}", path.display());
    found.problem(what, why, is_forbidden.then_some(fix));
    !is_forbidden
}

/// Returns the first result of `check` for `path` or an entry below it that a node may write.
fn find<T>(path: &Path, check: &impl Fn(&Path, &Metadata) -> Option<T>) -> Option<T> {
    // A file that has disappeared since the listing is not a problem.
    let entry = path.symlink_metadata().ok().filter(|it| !it.is_symlink())?;
    check(path, &entry).or_else(|| {
        let mut below = super::leftovers::entries(path);
        // `lost+found` exists if the directory is a mount point. The TOML files need only be
        // readable, and have their own checks.
        let others = ["lost+found", "quarry.toml", "network.toml"];
        below.retain(|path| !others.iter().any(|name| path.ends_with(name)));
        below.iter().find_map(|path| find(path, check))
    })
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
