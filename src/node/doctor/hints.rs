//! Checks files that the node can start without, and reports what is lost if one is corrupt.

use std::path::Path;

use super::{Diagnosis, put_aside};
use crate::mempool::damaged_files;
use crate::network::{NetworkConfig, check_peers_file};
use crate::node::folder::NetworkFolder;
use crate::rpc::check_startup_wallets;

/// Checks the list of wallets to load at startup.
pub(super) fn in_data_folder(found: &mut Diagnosis, folder: &Path) {
    if let Err((path, error)) = check_startup_wallets(folder) {
        let what = error.to_string();
        let why = "named wallets are not loaded at startup, and none can be added to the list";
        found.note(what, why, Some(put_aside(&path)));
    }
}

/// Checks the peers file, the saved mempool and the fee estimates.
pub(super) fn in_network_folder(found: &mut Diagnosis, folder: &NetworkFolder) {
    let peers = NetworkConfig::new(folder.path(), Vec::new()).peers_file;
    if let Err(error) = check_peers_file(&peers) {
        let what = format!("{} is corrupt: {error}", peers.display());
        let why = "the node starts a new file: it must rediscover its peers, and its bans are lost";
        found.note(what, why, Some(put_aside(&peers)));
    }
    let waiting = folder.mempool_file();
    for (path, damage) in damaged_files(&waiting) {
        let why = match path == waiting {
            true => {
                "the node loads only the transactions before the corruption, and rewrites the file at shutdown"
            }
            false => "the node restarts fee estimation from scratch",
        };
        let what = format!("cannot fully load {}: {damage}", path.display());
        found.note(what, why, Some(put_aside(&path)));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::{Level, diagnose};
    use super::*;
    use crate::consensus::ChainSpec;
    use crate::node::folder::DataFolder;
    use crate::wallet::Wallet;

    #[test]
    fn each_damaged_file_is_noted_once_with_what_puts_it_aside() {
        let dir = tempfile::tempdir().expect("create a directory");
        let folder = DataFolder::new(dir.path());
        let network = folder.network(&ChainSpec::dev());
        network.create().expect("the directory is writable");
        Wallet::create(folder.wallet_file(), None).expect("the directory is writable");
        let settings = folder.settings_file();
        let quarry = |command: &str| format!("quarry {command}");
        let look =
            || diagnose(&folder, Some("dev"), None, &settings, &quarry, &mut |_| {}).findings;
        let before = look();
        let in_network =
            ["peers.json", "mempool.dat", "fees.dat"].map(|name| network.path().join(name));
        let list = dir.path().join("startup-wallets.json");
        for path in in_network.iter().chain([&list]) {
            fs::write(path, "{ no such thing").expect("the directory is writable");
            let mend = Some(put_aside(path));
            let found = look();
            let of_file = found.iter().filter(|finding| finding.mend == mend);
            let levels: Vec<Level> = of_file.map(|finding| finding.level).collect();
            assert_eq!(levels, [Level::Note], "{}: {found:?}", path.display());
            fs::remove_file(path).expect("the directory is writable");
        }
        assert_eq!(look(), before);
        let log = dir.path().join("wallet.json.sent");
        fs::write(&log, "no line of a log\n").expect("the directory is writable");
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            fs::set_permissions(&log, fs::Permissions::from_mode(0o600))
                .expect("the test owns the file");
        }
        let found = look();
        let of_log = |what: &str| what.contains("wallet.json.sent: 1");
        assert!(
            found.iter().any(|finding| of_log(&finding.what)),
            "{found:?}"
        );
    }
}
