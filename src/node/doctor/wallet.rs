//! Checks each wallet file and its journal and history (the `.sent` and `.history` files).

use std::io;
use std::path::Path;

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;
use quarry_wallet::{Wallet, WalletError, check_mounts, three_files, wallet_name, wallets_dir};

use super::leftovers::entries;
use super::{DoctorReport, backup_path, move_aside_command, shell_word};
use crate::datadir::DataDir;

/// The commands that restore a wallet under its name, where it keeps its journal.
struct Restore {
    phrase: String,
    backup: String,
}

/// Checks the default wallet and all named wallets, without decrypting them. `asked` is the
/// `--wallet` value, and `spec` the chain spec if it could be loaded. Returns false if it reports
/// that the selected wallet is missing or does not open.
pub(super) fn check_all(
    found: &mut DoctorReport,
    dir: &DataDir,
    asked: Option<&str>,
    spec: Option<&ChainSpec>,
    quarry: &dyn Fn(&str) -> String,
) -> bool {
    let from_backup =
        |name: &str| quarry(&format!("rpc restorewallet {} BACKUP", shell_word(Path::new(name))));
    let file = dir.wallet_file();
    let mut is_default_broken = false;
    match Wallet::open(&file) {
        Err(WalletError::NotFound { .. }) => found.facts.push(("Wallet", "none".to_owned())),
        opened => {
            let restore = Restore { phrase: quarry("restore-wallet"), backup: from_backup("") };
            let protection = check_wallet(found, dir, opened, &file, spec, &restore);
            is_default_broken = protection.is_none();
            if let Some(protection) = protection {
                let fact = format!("{}, {protection}", file.display());
                found.facts.push(("Wallet", fact));
            }
        }
    }
    let of_wallet = |name: &str, command: &str| {
        let name = shell_word(Path::new(name));
        quarry(&format!("--wallet {name} {command}"))
    };
    let files = entries(&wallets_dir(dir.path()));
    let named = files.iter().filter_map(|file| Some((wallet_name(file)?, file)));
    let named: Vec<_> = named.collect();
    let mut healthy = Vec::new();
    for (name, file) in &named {
        let restore =
            Restore { phrase: of_wallet(name, "restore-wallet"), backup: from_backup(name) };
        let protection = check_wallet(found, dir, Wallet::open(file), file, spec, &restore);
        healthy.extend(protection.map(|protection| (name, protection)));
    }
    if !healthy.is_empty() {
        let listed = healthy.iter();
        let mut listed = listed.map(|(name, protection)| format!("{name} ({protection})"));
        found.facts.push(("Wallets", listed.join(", ")));
    }
    let Some(asked) = asked.filter(|asked| !asked.is_empty()) else {
        return !is_default_broken;
    };
    if named.iter().all(|(name, _)| name != asked) {
        let what = format!("wallet '{asked}' does not exist");
        let why = "it was selected with --wallet; to recover a lost wallet from its recovery phrase, use `restore-wallet` instead of `create-wallet`";
        found.problem(what, why, Some(of_wallet(asked, "create-wallet")));
    }
    healthy.iter().any(|(name, _)| *name == asked)
}

/// Reports problems with the wallet in `file` and its journal.
/// If the wallet opens, returns a description of its
/// encryption status.
fn check_wallet(
    found: &mut DoctorReport,
    dir: &DataDir,
    opened: Result<Wallet, WalletError>,
    file: &Path,
    spec: Option<&ChainSpec>,
    restore: &Restore,
) -> Option<&'static str> {
    let wallet = match opened.and_then(|it| check_mounts(file).map(|()| it)) {
        Ok(wallet) => wallet,
        Err(error) => {
            let (why, fix) = fix_for(&error, file, restore);
            found.problem(error.to_string(), &why, fix);
            return None;
        }
    };
    if wallet.is_encrypted() {
        for copy in wallet.clear_copies(dir.path()) {
            let (copy, file) = (copy.display(), file.display());
            let what = format!("{copy} has the recovery phrase of {file} in clear text");
            let why = "the passphrase does not protect the wallet; set it again with `wallet passphrase`, which removes the keys from snapshots, and move any other copy out of the data directory";
            found.problem(what, why, None);
        }
    }
    let lines = wallet.corrupt_journal_lines();
    if lines > 0 {
        let what = format!(
            "corrupt lines, or lines of another wallet, in {}.sent: {lines}",
            file.display()
        );
        let why = "unconfirmed transactions recorded only in those lines may be lost, and a recently generated address may be generated again; do not delete the file: its other lines are still needed";
        found.note(what, why, None);
    }
    let coin_types = wallet.coin_types();
    if let Some(spec) = spec
        && !coin_types.is_empty()
        && !coin_types.contains(&spec.coin_type)
    {
        let what = format!("{} has no address for network '{}'", file.display(), spec.name);
        let why = "the wallet has been used only on networks with another coin type, and its coins there are not visible on this network";
        found.note(what, why, None);
    }
    Some(if wallet.is_encrypted() { "encrypted" } else { "without passphrase" })
}

/// Returns the consequence of a wallet error and the command that fixes it. The path in `error` may
/// be the wallet's journal or history rather than `wallet`.
fn fix_for(error: &WalletError, wallet: &Path, restore: &Restore) -> (String, Option<String>) {
    // A copy usually has the wrong mode on all its files.
    let files = three_files(wallet).into_iter().filter(|it| it.is_file());
    let close = Some(format!("chmod 600 {}", files.map(|it| shell_word(&it)).join(" ")));
    let replace = |target: &Path, source: &str| {
        let (aside, file) = (move_aside_command(target), shell_word(target));
        format!("{aside} && cp {source} {file} && chmod 600 {file}")
    };
    let (why, fix) = match error {
        WalletError::WrongMode { path, .. } if path == wallet => (
            "any user who can read the file can spend its coins; if its file system has fixed modes, as exFAT does, move the data directory instead",
            close,
        ),
        WalletError::WrongMode { .. } => (
            "this file reveals the wallet's payments, so the wallet does not open while other users can read it",
            close,
        ),
        WalletError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            ("the wallet cannot be opened unless this file is accessible", close)
        }
        WalletError::Symlink { path } if path.is_file() => (
            "a wallet's files must be regular files; the fix replaces the link with a copy of its target",
            Some(replace(path, &shell_word(&backup_path(path)))),
        ),
        WalletError::NotAFile { path } if path != wallet => (
            "the wallet does not open while something else has the name of this file",
            Some(move_aside_command(path)),
        ),
        WalletError::Symlink { path } | WalletError::Io { path, .. } if path != wallet => (
            "the wallet does not open without this file, which records its payments; bring the file back, or restore a backup under another name",
            None,
        ),
        WalletError::Mounted { .. } => ("the wallet makes no payment and no new address", None),
        WalletError::UnknownVersion { .. } => ("the file is not corrupt and needs no repair", None),
        _ => {
            let why = format!(
                "the wallet cannot be used; if you have a backup, move only this file away, start the node, and run `{}`; otherwise the recovery phrase restores everything except imported keys",
                restore.backup
            );
            return (why, Some(format!("{} && {}", move_aside_command(wallet), restore.phrase)));
        }
    };
    (why.to_owned(), fix)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quarry_wallet::wallet_file;

    use super::super::{Finding, Level, PlannedStart, examine};
    use super::*;

    fn diagnose_chain(dir: &DataDir, chain: &str, asked: Option<&str>) -> DoctorReport {
        let start = PlannedStart::default();
        let quarry = |command: &str| format!("quarry {command}");
        examine(dir, Some(chain), asked, &start, &quarry, &mut |_| {})
    }

    /// Returns the findings that mention `file`.
    fn of_file<'a>(found: &'a DoctorReport, file: &Path) -> Vec<&'a Finding> {
        let name = file.display().to_string();
        let findings = found.findings.iter();
        findings.filter(|one| one.what.contains(&name)).collect()
    }

    /// Named wallets are checked as well as the default wallet.
    #[test]
    fn every_wallet_is_checked_and_gets_its_own_fix() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let [default, shop, till] = ["", "my shop", "shop/till"]
            .map(|name| wallet_file(tmp.path(), name).expect("valid name"));
        for file in [&default, &shop, &till] {
            Wallet::create(file, None).expect("the directory is writable");
        }
        let healthy = diagnose_chain(&dir, "dev", Some("shop/till"));
        assert!(healthy.is_healthy(), "{healthy:?}");
        let names = "my shop (without passphrase), shop/till (without passphrase)".to_owned();
        assert!(healthy.facts.contains(&("Wallets", names)), "{healthy:?}");

        for (file, restore) in [
            (&default, "quarry restore-wallet"),
            (&shop, "quarry --wallet 'my shop' restore-wallet"),
        ] {
            let whole = fs::read(file).expect("the path exists");
            fs::write(file, &whole[1..]).expect("the directory is writable");
            let found = diagnose_chain(&dir, "dev", None);
            let [damaged] = of_file(&found, file)[..] else { panic!("{found:?}") };
            assert_eq!(damaged.level, Level::Problem);
            let fix = format!("{} && {restore}", move_aside_command(file));
            assert_eq!(damaged.mend, Some(fix));
            assert!(damaged.why.contains("rpc restorewallet"), "{}", damaged.why);
            fs::write(file, whole).expect("the directory is writable");
        }
        assert!(diagnose_chain(&dir, "dev", None).is_healthy());
    }

    #[test]
    fn missing_wallet_and_foreign_coin_type_are_reported() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let found = diagnose_chain(&dir, "dev", Some("shop"));
        let mut fixes = found.findings.iter().map(|one| one.mend.as_deref());
        let create = "quarry --wallet shop create-wallet";
        assert!(!found.is_healthy() && fixes.any(|fix| fix == Some(create)));

        let mut wallet =
            Wallet::create(dir.wallet_file(), None).expect("the directory is writable");
        let here = ChainSpec::dev().coin_type;
        wallet.draw(here + 1).expect("the directory is writable");
        let found = diagnose_chain(&dir, "dev", None);
        let levels = of_file(&found, wallet.path()).into_iter().map(|one| one.level);
        assert_eq!(levels.collect::<Vec<_>>(), [Level::Note], "{found:?}");
        wallet.draw(here).expect("the directory is writable");
        let found = diagnose_chain(&dir, "dev", None);
        assert!(of_file(&found, wallet.path()).is_empty(), "{found:?}");
    }

    /// An intact wallet behind a symbolic link must be copied, not restored from its recovery
    /// phrase.
    #[cfg(unix)]
    #[test]
    fn symlinked_wallet_is_replaced_by_its_target() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let dir = DataDir::new(tmp.path());
        let elsewhere = tmp.path().join("elsewhere");
        Wallet::create(&elsewhere, None).expect("the directory is writable");
        let file = dir.wallet_file();
        std::os::unix::fs::symlink("elsewhere", &file).expect("the directory is writable");
        let found = diagnose_chain(&dir, "dev", None);
        let fix = of_file(&found, &file).first().and_then(|one| one.mend.clone());
        let fix = fix.expect("a command");
        let mut shell = std::process::Command::new("sh");
        let done = shell.args(["-c", &fix]).status().expect("run sh");
        assert!(done.success() && diagnose_chain(&dir, "dev", None).is_healthy());
    }
}
