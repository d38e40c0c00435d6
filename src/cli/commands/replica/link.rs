//! The data directory of a Docker Compose container, which is a symbolic link to the directory of
//! the node that it serves, `node-N` on the shared volume. Commands that are run in the container
//! thus find that node, and a restarted container knows which one it had.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::cli::error::{CliResult, Context as _};

/// The target while the container waits for a node. It does not exist, so that commands fail
/// instead of creating a data directory.
const NO_NODE: &str = "/replica-is-still-starting";

/// Returns the number of the node to which `link` leads, or `None` if it leads to none.
pub(super) fn node(link: &Path) -> Option<u32> {
    let target = fs::read_link(link).ok()?;
    let name = target.file_name()?.to_str()?;
    name.strip_prefix("node-")?.parse().ok()
}

/// Points `link` at no node.
pub(super) fn clear(link: &Path) -> CliResult {
    set(link, Path::new(NO_NODE))
}

pub(super) fn set(link: &Path, target: &Path) -> CliResult {
    replace(link, target).or_fail_to(format!("make {} a link", link.display()))
}

/// Points `link` at `target` atomically, by renaming a new link over it.
fn replace(link: &Path, target: &Path) -> io::Result<()> {
    let new = link.with_extension("new");
    if new.is_symlink() {
        fs::remove_file(&new)?;
    }
    symlink(target, &new)?;
    fs::rename(new, link)
}
