//! The data directories of the nodes that a lab starts: which files it may replace or delete, and
//! which nodes it has added.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use quarry_node::{DataDir, NetworkDir};
use quarry_sim::error::LabError;

use crate::directory::Lab;

/// An empty file beside the database of a node that `add` has created.
const ADDED_MARKER: &str = "added";

/// Returns true if anything is at `path`, even a broken symbolic link.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Deletes the selected chains of these nodes. A node that has no chain left also loses its wallets
/// and its log. Settings and all else stay.
pub(super) fn erase_nodes(
    lab: &Lab,
    nodes: &[&DataDir],
    is_selected: impl Fn(&NetworkDir) -> bool,
) -> Result<(), LabError> {
    let root = lab.path();
    let mut below_root =
        nodes.iter().flat_map(|node| node.path().ancestors().take_while(|dir| **dir != root));
    if let Some(link) = below_root.find(|dir| dir.is_symlink()) {
        return Err(LabError::invalid(format!(
            "{} is a symbolic link, and Quarry deletes nothing through one; remove the link",
            link.display()
        )));
    }
    nodes.iter().try_for_each(|node| {
        erase_node(node, &is_selected).map_err(LabError::file("delete the data in", node.path()))
    })
}

fn erase_node(node: &DataDir, is_selected: impl Fn(&NetworkDir) -> bool) -> io::Result<()> {
    let has_no_chain = node.erase_chains(&[ADDED_MARKER], is_selected)?;
    if !has_no_chain {
        return Ok(());
    }
    node.erase_wallets()?;
    if node.has_own_spec() {
        for path in [node.lab_log_file(), node.spec_file()] {
            if exists(&path) {
                fs::remove_file(path)?;
            }
        }
        // This fails if the user has files there, which is the intended result.
        let _ = fs::remove_dir(node.path());
    }
    Ok(())
}

/// Fails if starting a node in this directory would replace a file that Quarry did not write.
pub(super) fn check_node(node: &DataDir) -> Result<(), LabError> {
    let spec = node.spec_file();
    let log = node.lab_log_file();
    let has_own_spec = node.has_own_spec();
    if exists(&spec) && !has_own_spec {
        return Err(LabError::ForeignFile(spec));
    }
    if log.is_symlink() || (exists(&log) && !has_own_spec) {
        return Err(LabError::ForeignFile(log));
    }
    Ok(())
}

/// Returns the `node-N` and `student-N` directories in `root`, with their numbers.
pub(super) fn node_dirs(root: &Path) -> Vec<(usize, DataDir)> {
    // A missing or unreadable directory has no nodes that the lab could use or delete.
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    let dirs = entries.filter_map(|entry| {
        let name = entry.file_name();
        let (kind, digits) = name.to_str()?.split_once('-')?;
        let number: usize = digits.parse().ok()?;
        // The lab never writes `node-01` or `node-+1`.
        let is_node_dir = matches!(kind, "node" | "student") && digits == number.to_string();
        is_node_dir.then(|| (number, DataDir::new(entry.path())))
    });
    dirs.collect()
}

/// Returns true if the action `add` created the node that owns this chain directory.
pub(super) fn is_added(chain: &NetworkDir) -> bool {
    chain.path().join(ADDED_MARKER).is_file()
}

/// Records that the action `add` has created this node, so that the next lab starts it again.
pub(super) fn mark_added(chain: &NetworkDir) -> Result<(), LabError> {
    let path = chain.path().join(ADDED_MARKER);
    File::options()
        .create(true)
        .append(true)
        .open(&path)
        .map_err(LabError::file("write", &path))?;
    Ok(())
}
