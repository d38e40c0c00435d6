//! Checks each wallet file and its journal and history (the `.sent` and `.history` files).

use std::io;
use std::path::Path;

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;
use quarry_wallet::{Wallet, WalletError, check_mounts, data_files, wallet_name, wallets_dir};

use super::leftovers::entries;
use super::{CommandLine, DoctorReport, backup_path, move_aside_command, shell_word};
use crate::datadir::DataDir;

/// The command lines that restore a wallet. Both keep the wallet's name, so that the restored
/// wallet finds its existing journal.
struct RestoreCommands {
    from_phrase: String,
    from_backup: String,
}

/// Checks the default wallet and all named wallets, without decrypting them. `selected` is the
/// `--wallet` value, and `spec` the chain spec if it could be loaded. Returns false if it reports
/// that the selected wallet is missing or does not open.
pub(super) fn check_all(
    report: &mut DoctorReport,
    dir: &DataDir,
    selected: Option<&str>,
    spec: Option<&ChainSpec>,
    quarry: CommandLine<'_>,
) -> bool {
    let is_default_usable = check_default(report, dir, spec, quarry);

    let files = entries(&wallets_dir(dir.path()));
    let named: Vec<_> =
        files.iter().filter_map(|file| wallet_name(file).map(|name| (name, file))).collect();
    let mut healthy = Vec::new();
    for (name, file) in &named {
        let restore = RestoreCommands {
            from_phrase: wallet_command(name, "restore-wallet", quarry),
            from_backup: restore_backup_command(name, quarry),
        };
        if let Some(protection) =
            check_wallet(report, dir, Wallet::open(file), file, spec, &restore)
        {
            healthy.push((name, protection));
        }
    }
    if !healthy.is_empty() {
        let list =
            healthy.iter().map(|(name, protection)| format!("{name} ({protection})")).join(", ");
        report.facts.push(("Wallets", list));
    }

    let Some(selected) = selected.filter(|name| !name.is_empty()) else {
        return is_default_usable;
    };
    if named.iter().all(|(name, _)| name != selected) {
        let what = format!("wallet '{selected}' does not exist");
        let why = "it was selected with --wallet; to recover a lost wallet from its recovery \
            phrase, use `restore-wallet` instead of `create-wallet`";
        report.problem(what, why, Some(wallet_command(selected, "create-wallet", quarry)));
    }
    healthy.iter().any(|(name, _)| *name == selected)
}

/// Checks the default wallet. Returns false if it exists but does not open.
fn check_default(
    report: &mut DoctorReport,
    dir: &DataDir,
    spec: Option<&ChainSpec>,
    quarry: CommandLine<'_>,
) -> bool {
    let file = dir.wallet_file();
    let opened = Wallet::open(&file);
    if matches!(opened, Err(WalletError::NotFound { .. })) {
        report.facts.push(("Wallet", "none".to_owned()));
        return true;
    }
    let restore = RestoreCommands {
        from_phrase: quarry("restore-wallet"),
        from_backup: restore_backup_command("", quarry),
    };
    let Some(protection) = check_wallet(report, dir, opened, &file, spec, &restore) else {
        return false;
    };
    report.facts.push(("Wallet", format!("{}, {protection}", file.display())));
    true
}

/// Returns the command line that runs `command` on the wallet `name`.
fn wallet_command(name: &str, command: &str, quarry: CommandLine<'_>) -> String {
    quarry(&format!("--wallet {} {command}", shell_word(Path::new(name))))
}

/// Returns the command line that restores a backup as the wallet `name`. The default wallet's name
/// is empty.
fn restore_backup_command(name: &str, quarry: CommandLine<'_>) -> String {
    quarry(&format!("rpc restorewallet {} BACKUP", shell_word(Path::new(name))))
}

/// Reports problems with the wallet in `file` and its journal. If the wallet opens, returns a
/// description of its encryption status.
fn check_wallet(
    report: &mut DoctorReport,
    dir: &DataDir,
    opened: Result<Wallet, WalletError>,
    file: &Path,
    spec: Option<&ChainSpec>,
    restore: &RestoreCommands,
) -> Option<&'static str> {
    let wallet = match opened.and_then(|wallet| check_mounts(file).map(|()| wallet)) {
        Ok(wallet) => wallet,
        Err(error) => {
            let (why, fix) = fix_for(&error, file, restore);
            report.problem(error.to_string(), &why, fix);
            return None;
        }
    };

    if wallet.is_encrypted() {
        for copy in wallet.clear_copies(dir.path()) {
            let what = format!(
                "{} has the recovery phrase of {} in clear text",
                copy.display(),
                file.display()
            );
            let why = "the passphrase does not protect the wallet while that file exists; any \
                other command removes the phrase from a snapshot, unless the snapshot has the only \
                copy of a key";
            report.problem(what, why, None);
        }
    }

    let lines = wallet.corrupt_journal_lines();
    if lines > 0 {
        let what = format!(
            "corrupt lines, or lines of another wallet, in {}.sent: {lines}",
            file.display()
        );
        let why = "unconfirmed transactions recorded only in those lines may be lost, and a \
            recently generated address may be generated again; do not delete the file: its other \
            lines are still needed";
        report.note(what, why, None);
    }

    let coin_types = wallet.coin_types();
    if let Some(spec) = spec
        && !coin_types.is_empty()
        && !coin_types.contains(&spec.coin_type)
    {
        let what = format!("{} has no address for network '{}'", file.display(), spec.name);
        let why = "the wallet has been used only on networks with another coin type, and its coins \
            there are not visible on this network";
        report.note(what, why, None);
    }
    Some(if wallet.is_encrypted() { "encrypted" } else { "without passphrase" })
}

/// Returns the consequence of a wallet error and the command that fixes it. The path in `error` may
/// be the wallet's journal or history rather than `wallet`.
fn fix_for(
    error: &WalletError,
    wallet: &Path,
    restore: &RestoreCommands,
) -> (String, Option<String>) {
    // Fix all of the wallet's files at once, because a copied wallet usually has the wrong mode on
    // each.
    let files = data_files(wallet)
        .into_iter()
        .filter(|file| file.is_file())
        .map(|file| shell_word(&file))
        .join(" ");
    let chmod = Some(format!("chmod 600 {files}"));
    let (why, fix) = match error {
        WalletError::WrongMode { path, .. } if path == wallet => (
            "any user who can read the file can spend its coins; if its file system has fixed \
             modes, as exFAT does, move the data directory instead",
            chmod,
        ),
        WalletError::WrongMode { .. } => (
            "this file reveals the wallet's payments, so the wallet does not open while other \
             users can read it",
            chmod,
        ),
        WalletError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            ("the wallet cannot be opened unless this file is accessible", chmod)
        }
        WalletError::Symlink { path } if path.is_file() => (
            "a wallet's files must be regular files; the fix replaces the link with a copy of its \
             target",
            Some(replace_link_command(path)),
        ),
        WalletError::NotAFile { path } if path != wallet => (
            "the wallet does not open while something else has the name of this file",
            Some(move_aside_command(path)),
        ),
        WalletError::Symlink { path } | WalletError::Io { path, .. } if path != wallet => (
            "the wallet does not open without this file, which records its payments; bring the \
             file back, or restore a backup under another name",
            None,
        ),
        WalletError::Mounted { .. } => ("the wallet makes no payment and no new address", None),
        WalletError::UnknownVersion { .. } => ("the file is not corrupt and needs no repair", None),
        _ => {
            let why = format!(
                "the wallet cannot be used; if you have a backup, move only this file away, start \
                 the node, and run `{}`; otherwise the recovery phrase restores everything except \
                 imported keys",
                restore.from_backup
            );
            return (
                why,
                Some(format!("{} && {}", move_aside_command(wallet), restore.from_phrase)),
            );
        }
    };
    (why.to_owned(), fix)
}

/// Returns a command that moves a symbolic link aside, and copies the link's target to its path.
fn replace_link_command(link: &Path) -> String {
    let move_aside = move_aside_command(link);
    let moved_link = shell_word(&backup_path(link));
    let file = shell_word(link);
    format!("{move_aside} && cp {moved_link} {file} && chmod 600 {file}")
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
            assert_eq!(damaged.fix, Some(fix));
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
        let mut fixes = found.findings.iter().map(|one| one.fix.as_deref());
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
        let fix = of_file(&found, &file).first().and_then(|one| one.fix.clone());
        let fix = fix.expect("a command");
        let mut shell = std::process::Command::new("sh");
        let done = shell.args(["-c", &fix]).status().expect("run sh");
        assert!(done.success() && diagnose_chain(&dir, "dev", None).is_healthy());
    }
}
