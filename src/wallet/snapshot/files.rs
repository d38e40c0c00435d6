//! The file operations of snapshots. Copies are synced, and a missing path counts as empty.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use quarry_core::os::files::create_private_dir_all;

use super::{Result, io_error_at};

/// Lists the names in a directory, sorted.
pub(super) fn names(dir: &Path) -> Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(io_error_at(dir))?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(io_error_at(dir))?;
        // Skip names that are not UTF-8, because Quarry never writes them.
        if let Ok(name) = entry.file_name().into_string() {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// Returns the size of each file in a directory.
pub(super) fn sizes(dir: &Path) -> Result<BTreeMap<String, u64>> {
    let mut sizes = BTreeMap::new();
    for name in names(dir)? {
        let path = dir.join(&name);
        let metadata = fs::metadata(&path).map_err(io_error_at(&path))?;
        sizes.insert(name, metadata.len());
    }
    Ok(sizes)
}

/// Removes a file or a directory tree.
pub(super) fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.map_err(io_error_at(path)),
    }
}

/// Syncs a file, or the entries of a directory.
pub(super) fn sync(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).map_err(io_error_at(path))
}

/// Makes `to` a copy of the file `from`, or removes it if there is no such file.
pub(super) fn mirror(from: &Path, to: &Path) -> Result<()> {
    remove(to)?;
    if from.exists() {
        fs::copy(from, to).map_err(io_error_at(to))?;
        sync(to)?;
    }
    Ok(())
}

/// Fills the directory `to` with the closed database `from`. The directory itself stays, because it
/// may be a mount point or a link.
pub(super) fn clone_database(from: &Path, to: &Path) -> Result<()> {
    create_private_dir_all(to).map_err(io_error_at(to))?;
    for name in names(from)? {
        let source = from.join(&name);
        let target = to.join(&name);
        // RocksDB never changes a table or blob file, so those can be shared.
        let is_immutable = name.ends_with(".sst") || name.ends_with(".blob");
        let is_linked = is_immutable && fs::hard_link(&source, &target).is_ok();
        if !is_linked {
            mirror(&source, &target)?;
        }
    }
    sync(to)
}
