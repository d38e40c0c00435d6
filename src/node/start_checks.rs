//! Finds, without changing any file, the reasons why a node would not start.
//!
//! [`start`](super::start()) and `doctor` both call [`start_errors`], so a new check belongs here.
//! Only the database's contents and the ports are left out: a start learns about them by opening
//! them.

use std::fs;
use std::io;
use std::path::Path;

use quarry_rpc::Cookie;
use rustix::fs::{Access, AtFlags, CWD, accessat};

use super::config::Config;
use super::datadir::NetworkDir;
use super::datadir::open::{OpenError, check_no_reindex};
use super::fd_limit::FdLimit;
use super::start_error::{StartError, system_error};

/// Fails if a node would refuse to start with `config`. Blocking.
///
/// # Errors
/// The first reason.
pub fn check_start(config: &Config) -> Result<(), StartError> {
    match start_errors(config).into_iter().next() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// Returns the reasons why a node would refuse to start with `config`. Blocking.
pub(super) fn start_errors(config: &Config) -> Vec<StartError> {
    let dir = config.network_dir();
    // The checks of files would only repeat this error.
    if let Err(source) = check_creatable(&dir) {
        let path = dir.path().to_owned();
        return vec![OpenError::CreateDirectory { path, source }.into()];
    }
    let p2p = config.network(Vec::new());
    let file_limit = FdLimit::raise(config.stratum.is_some());
    let results = [
        file_limit.map(drop).map_err(StartError::from),
        check_no_reindex(&dir).map_err(StartError::from),
        dir.check_restore(&config.spec).map_err(StartError::from),
        check_not_lost(&dir).map_err(StartError::from),
        config.password_user().map(drop).map_err(system_error("the RPC")),
        quarry_network::check_identity(&p2p.identity_file).map_err(StartError::from),
        quarry_network::check_config(&p2p).map_err(StartError::from),
        Cookie::check_path(dir.path()).map_err(StartError::from),
        check_node_file(&dir).map_err(system_error("node.json")),
    ];
    results.into_iter().filter_map(Result::err).collect()
}

/// Fails unless the database's directory exists or can be created.
fn check_creatable(dir: &NetworkDir) -> io::Result<()> {
    dir.check_links()?;
    let database = dir.database();
    let Some(nearest) = database.ancestors().find(|path| path.exists()) else {
        return Ok(());
    };
    if !nearest.is_dir() {
        let reason = format!("{} is not a directory", nearest.display());
        return Err(io::Error::new(io::ErrorKind::NotADirectory, reason));
    }
    if nearest == database {
        return Ok(());
    }
    check_writable(nearest)
}

fn check_writable(dir: &Path) -> io::Result<()> {
    let needed = Access::WRITE_OK | Access::EXEC_OK;
    let Err(error) = accessat(CWD, dir, needed, AtFlags::EACCESS) else {
        return Ok(());
    };
    match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Err(error.into()),
        // The system does not know, so the attempt to create the directory decides.
        _ => Ok(()),
    }
}

fn check_not_lost(dir: &NetworkDir) -> Result<(), OpenError> {
    // A pending restore replaces the database.
    if !dir.snapshots().is_restoring() && dir.has_lost_database() {
        return Err(OpenError::LostDatabase(dir.database()));
    }
    Ok(())
}

/// The node renames a new file to `node.json`, which replaces anything but a directory.
fn check_node_file(dir: &NetworkDir) -> io::Result<()> {
    let path = dir.node_file();
    if fs::symlink_metadata(&path).is_ok_and(|metadata| metadata.is_dir()) {
        let reason = format!("{} is a directory; remove it", path.display());
        return Err(io::Error::new(io::ErrorKind::IsADirectory, reason));
    }
    Ok(())
}
