//! Checks files that the node can start without, and reports what is lost if one is corrupt.

use std::path::Path;

use quarry_mempool::corrupt_files;
use quarry_network::check_peers_file;
use quarry_wallet::service::check_startup_wallets;

use super::{DoctorReport, move_aside_command};
use crate::datadir::NetworkDir;

/// Checks the list of wallets to load at startup.
pub(super) fn check_datadir(report: &mut DoctorReport, dir: &Path) {
    if let Err((path, error)) = check_startup_wallets(dir) {
        let what = error.to_string();
        let why = "named wallets are not loaded at startup, and none can be added to the list";
        report.note(what, why, Some(move_aside_command(&path)));
    }
}

/// Checks the peers file, the saved mempool and the fee estimates.
pub(super) fn check_network_dir(report: &mut DoctorReport, dir: &NetworkDir) {
    let peers = quarry_network::Config::new(dir.path(), Vec::new()).peers_file;
    if let Err(error) = check_peers_file(&peers) {
        let what = format!("{} is corrupt: {error}", peers.display());
        let why = "the node starts a new file: it must rediscover its peers, and its bans are lost";
        report.note(what, why, Some(move_aside_command(&peers)));
    }
    let mempool_file = dir.mempool_file();
    for (path, error) in corrupt_files(&mempool_file) {
        let why = if path == mempool_file {
            "the node loads only the transactions before the corruption, and rewrites the file at \
             shutdown"
        } else {
            "the node restarts fee estimation from scratch"
        };
        let what = format!("cannot fully load {}: {error}", path.display());
        report.note(what, why, Some(move_aside_command(&path)));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quarry_core::consensus::ChainSpec;
    use quarry_wallet::Wallet;

    use super::super::{Level, PlannedStart, examine};
    use super::*;
    use crate::datadir::DataDir;

    #[test]
    fn each_corrupt_optional_file_gets_one_note_and_a_fix() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let network = dir.network(&ChainSpec::dev());
        network.create().expect("the directory is writable");
        Wallet::create(dir.wallet_file(), None).expect("the directory is writable");
        let start = PlannedStart::default();
        let quarry = |command: &str| format!("quarry {command}");
        let look = || examine(&dir, Some("dev"), None, &start, &quarry, &mut |_| {}).findings;
        let before = look();
        let in_network =
            ["peers.json", "mempool.dat", "fees.dat"].map(|name| network.path().join(name));
        let list = tmp.path().join("startup-wallets.json");
        for path in in_network.iter().chain([&list]) {
            fs::write(path, "{ no such thing").expect("the directory is writable");
            let fix = Some(move_aside_command(path));
            let found = look();
            let of_file = found.iter().filter(|finding| finding.fix == fix);
            let levels: Vec<Level> = of_file.map(|finding| finding.level).collect();
            assert_eq!(levels, [Level::Note], "{}: {found:?}", path.display());
            fs::remove_file(path).expect("the directory is writable");
        }
        assert_eq!(look(), before);
        let log = tmp.path().join("wallet.json.sent");
        fs::write(&log, "no line of a log\n").expect("the directory is writable");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            fs::set_permissions(&log, fs::Permissions::from_mode(0o600))
                .expect("the test owns the file");
        }
        let found = look();
        let of_log = |what: &str| what.contains("wallet.json.sent: 1");
        assert!(found.iter().any(|finding| of_log(&finding.what)), "{found:?}");
    }
}
