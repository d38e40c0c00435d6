//! Checks each wallet file and its journal (the `.sent` file).

use std::io;
use std::path::Path;

use super::leftovers::entries;
use super::{Diagnosis, aside, put_aside, shell_word};
use crate::consensus::ChainSpec;
use crate::node::folder::DataFolder;
use crate::wallet::{Wallet, WalletError, name_of_file, named_folder};

/// Checks the default wallet and all named wallets, without decrypting them. `asked` is the
/// `--wallet` value, and `spec` the chain spec if it could be loaded.
pub(super) fn check_all(
    found: &mut Diagnosis,
    folder: &DataFolder,
    asked: Option<&str>,
    spec: Option<&ChainSpec>,
    quarry: &dyn Fn(&str) -> String,
) {
    let file = folder.wallet_file();
    match Wallet::open(&file) {
        Err(WalletError::NotFound { .. }) => found.facts.push(("Wallet", "none".to_owned())),
        opened => {
            let restore = quarry("restore-wallet");
            if let Some(protection) = judge(found, opened, &file, spec, &restore) {
                let fact = format!("{}, {protection}", file.display());
                found.facts.push(("Wallet", fact));
            }
        }
    }
    let of_wallet = |name: &str, command: &str| {
        let name = shell_word(Path::new(name));
        quarry(&format!("--wallet {name} {command}"))
    };
    let files = entries(&named_folder(folder.path()));
    let named = files
        .iter()
        .filter_map(|file| Some((name_of_file(file)?, file)));
    let named: Vec<_> = named.collect();
    let mut sound = Vec::new();
    for (name, file) in &named {
        let restore = of_wallet(name, "restore-wallet");
        let protection = judge(found, Wallet::open(file), file, spec, &restore);
        sound.extend(protection.map(|protection| format!("{name} ({protection})")));
    }
    if !sound.is_empty() {
        found.facts.push(("Wallets", sound.join(", ")));
    }
    let asked = asked.filter(|asked| !asked.is_empty());
    if let Some(missing) = asked.filter(|asked| named.iter().all(|(name, _)| name != asked)) {
        let what = format!("wallet '{missing}' does not exist");
        let why = "it was selected with --wallet; to recover a lost wallet from its recovery phrase, use `restore-wallet` instead of `create-wallet`";
        found.problem(what, why, Some(of_wallet(missing, "create-wallet")));
    }
}

/// Reports problems with the wallet in `file` and its journal. `restore` is the command that
/// restores it from its recovery phrase. If the wallet opens, returns a description of its
/// encryption status.
fn judge(
    found: &mut Diagnosis,
    opened: Result<Wallet, WalletError>,
    file: &Path,
    spec: Option<&ChainSpec>,
    restore: &str,
) -> Option<&'static str> {
    let wallet = match opened {
        Ok(wallet) => wallet,
        Err(error) => {
            let (why, mend) = mend_of(&error, file, restore);
            found.problem(error.to_string(), &why, mend);
            return None;
        }
    };
    let lines = wallet.damaged_log_lines();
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
        let what = format!(
            "{} has no address for network '{}'",
            file.display(),
            spec.name
        );
        let why = "the wallet has been used only on networks with another coin type, and its coins there are not visible on this network";
        found.note(what, why, None);
    }
    Some(match wallet.is_encrypted() {
        true => "encrypted",
        false => "without passphrase",
    })
}

/// Returns the consequence of a wallet error and the command that fixes it. The path in `error` may
/// be the wallet's journal rather than `wallet`.
fn mend_of(error: &WalletError, wallet: &Path, restore: &str) -> (String, Option<String>) {
    let close = |path: &Path| Some(format!("chmod 600 {}", shell_word(path)));
    let copy_of = |path: &str| {
        let file = shell_word(wallet);
        format!(
            "{} && cp {path} {file} && chmod 600 {file}",
            put_aside(wallet)
        )
    };
    let (why, mend) = match error {
        WalletError::WrongMode { path, .. } if path == wallet => (
            "any user who can read the file can spend its coins",
            close(path),
        ),
        WalletError::WrongMode { path, .. } => (
            "the journal reveals the wallet's payments, so the wallet does not open while other users can read it",
            close(path),
        ),
        WalletError::Io { path, source, .. }
            if source.kind() == io::ErrorKind::PermissionDenied =>
        {
            (
                "the wallet cannot be opened unless this file is accessible",
                close(path),
            )
        }
        WalletError::Symlink { path }
        | WalletError::NotAFile { path }
        | WalletError::Io { path, .. }
            if path != wallet =>
        {
            (
                "the wallet does not open with this journal; without it, transactions that are in no mempool are lost, and up to 20 recent addresses are generated again",
                Some(put_aside(path)),
            )
        }
        WalletError::Symlink { .. } if wallet.is_file() => (
            "a wallet must be a regular file; the fix replaces the link with a copy of its target",
            Some(copy_of(&shell_word(&aside(wallet)))),
        ),
        WalletError::UnknownVersion { .. } => ("the file is not corrupt and needs no repair", None),
        _ => {
            let why = format!(
                "the wallet cannot be used; if you have a backup, run `{}`; otherwise the recovery phrase restores everything except imported keys",
                copy_of("BACKUP")
            );
            return (why, Some(format!("{} && {restore}", put_aside(wallet))));
        }
    };
    (why.to_owned(), mend)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::{Finding, Level, diagnose};
    use super::*;
    use crate::wallet::wallet_file;

    fn look(folder: &DataFolder, chain: &str, asked: Option<&str>) -> Diagnosis {
        let settings = folder.settings_file();
        let quarry = |command: &str| format!("quarry {command}");
        diagnose(folder, Some(chain), asked, &settings, &quarry, &mut |_| {})
    }

    /// Returns the findings that mention `file`.
    fn of_file<'a>(found: &'a Diagnosis, file: &Path) -> Vec<&'a Finding> {
        let name = file.display().to_string();
        let findings = found.findings.iter();
        findings.filter(|one| one.what.contains(&name)).collect()
    }

    /// Named wallets are checked as well as the default wallet.
    #[test]
    fn each_wallet_is_looked_at_and_a_damaged_one_has_its_own_remedy() {
        let dir = tempfile::tempdir().expect("create a directory");
        let folder = DataFolder::new(dir.path());
        let [default, shop, till] =
            ["", "my shop", "till"].map(|name| wallet_file(dir.path(), name).expect("valid name"));
        for file in [&default, &shop, &till] {
            Wallet::create(file, None).expect("the directory is writable");
        }
        let sound = look(&folder, "dev", Some("till"));
        assert!(sound.is_sound(), "{sound:?}");
        let names = "my shop (without passphrase), till (without passphrase)".to_owned();
        assert!(sound.facts.contains(&("Wallets", names)), "{sound:?}");

        for (file, restore) in [
            (&default, "quarry restore-wallet"),
            (&shop, "quarry --wallet 'my shop' restore-wallet"),
        ] {
            let whole = fs::read(file).expect("the path exists");
            fs::write(file, &whole[1..]).expect("the directory is writable");
            let found = look(&folder, "dev", None);
            let [damaged] = of_file(&found, file)[..] else {
                panic!("{found:?}")
            };
            assert_eq!(damaged.level, Level::Problem);
            let mend = format!("{} && {restore}", put_aside(file));
            assert_eq!(damaged.mend, Some(mend));
            assert!(damaged.why.contains("cp BACKUP"), "{}", damaged.why);
            fs::write(file, whole).expect("the directory is writable");
        }
        assert!(look(&folder, "dev", None).is_sound());
    }

    #[test]
    fn a_wallet_that_is_missing_or_of_another_network_is_told() {
        let dir = tempfile::tempdir().expect("create a directory");
        let folder = DataFolder::new(dir.path());
        let found = look(&folder, "dev", Some("shop"));
        let mut mends = found.findings.iter().map(|one| one.mend.as_deref());
        let create = "quarry --wallet shop create-wallet";
        assert!(!found.is_sound() && mends.any(|mend| mend == Some(create)));

        let mut wallet =
            Wallet::create(folder.wallet_file(), None).expect("the directory is writable");
        let here = ChainSpec::dev().coin_type;
        wallet
            .new_address(here + 1)
            .expect("the directory is writable");
        let found = look(&folder, "dev", None);
        let levels = of_file(&found, wallet.path())
            .into_iter()
            .map(|one| one.level);
        assert_eq!(levels.collect::<Vec<_>>(), [Level::Note], "{found:?}");
        wallet.new_address(here).expect("the directory is writable");
        let found = look(&folder, "dev", None);
        assert!(of_file(&found, wallet.path()).is_empty(), "{found:?}");
    }

    /// An intact wallet behind a symbolic link must be copied, not restored from its recovery
    /// phrase.
    #[cfg(unix)]
    #[test]
    fn a_link_is_replaced_by_what_it_leads_to() {
        let dir = tempfile::tempdir().expect("create a directory");
        let folder = DataFolder::new(dir.path());
        let elsewhere = dir.path().join("elsewhere");
        Wallet::create(&elsewhere, None).expect("the directory is writable");
        let file = folder.wallet_file();
        std::os::unix::fs::symlink("elsewhere", &file).expect("the directory is writable");
        let found = look(&folder, "dev", None);
        let mend = of_file(&found, &file)
            .first()
            .and_then(|one| one.mend.clone());
        let mend = mend.expect("a command");
        let mut shell = std::process::Command::new("sh");
        let done = shell.args(["-c", &mend]).status().expect("run sh");
        assert!(done.success() && look(&folder, "dev", None).is_sound());
    }
}
