//! Finds the directory of a network within a data directory.

use std::path::{Path, PathBuf};

use quarry_core::consensus::ChainSpec;

/// Returns the directory for a network whose name is already used by another network. The path
/// cannot collide with a network name, because no name has an underscore.
pub fn path_by_id(datadir: &Path, spec: &ChainSpec) -> PathBuf {
    datadir.join(format!("{}_{}", spec.name, spec.chain_id().short()))
}

/// Returns [`path_by_id`] if that exists, and otherwise the directory with the network's name.
pub fn network_path(datadir: &Path, spec: &ChainSpec) -> PathBuf {
    let by_id = path_by_id(datadir, spec);
    if by_id.is_dir() { by_id } else { datadir.join(&spec.name) }
}
