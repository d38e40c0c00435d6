//! Wallet paths in the data directory: `wallet.json` for the default wallet, and
//! `wallets/<name>.json` for named wallets.
//!
//! A name may contain `/`, as in `specter/savings`. The file name has `%2F` in its place, so every
//! named wallet is directly in `wallets/`.

use std::path::{Path, PathBuf};

use quarry_core::util::input;

use super::persist::format::has_wallet_format;
use super::persist::io::FileStamp;

/// Name of the default wallet.
pub(crate) const DEFAULT_NAME: &str = "";
/// File name of the default wallet.
const DEFAULT_FILE: &str = "wallet.json";
/// Directory of the named wallets.
const WALLETS_DIR: &str = "wallets";
/// File extension of named wallets.
const EXTENSION: &str = "json";
/// The extensions that a wallet's journal, history and lock file add to its name.
const COMPANION_EXTENSIONS: [&str; 3] = ["sent", "history", "lock"];
/// Stands for `/` in a file name. No wallet name contains `%`, so no two names share a file.
const ESCAPED_SLASH: &str = "%2F";
/// Maximum length of a wallet name, in bytes.
const MAX_NAME: usize = 64;

/// File system metadata of a wallet's file, journal and history, for detecting changes. A missing
/// file has `None`.
pub(crate) type WalletStamp = [Option<FileStamp>; 3];

/// A wallet name is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid wallet name: use 1 to {MAX_NAME} ASCII letters, digits, spaces, '.', '_', '-' \
     and '/', starting with a letter or digit; no part between slashes may be empty, '.' \
     or '..'"
)]
pub struct WalletNameError;

/// Returns the path of a wallet's file in a data directory. The empty name is the default wallet.
///
/// # Errors
/// [`WalletNameError`] for a name that could escape the directory or be ambiguous.
pub fn wallet_file(data_dir: &Path, name: &str) -> Result<PathBuf, WalletNameError> {
    match name {
        DEFAULT_NAME => Ok(data_dir.join(DEFAULT_FILE)),
        name if is_valid_name(name) => {
            let stem = name.replace('/', ESCAPED_SLASH);
            Ok(wallets_dir(data_dir).join(format!("{stem}.{EXTENSION}")))
        }
        _ => Err(WalletNameError),
    }
}

/// Returns the wallet name that a user means by `typed`, which is normally `typed` without the
/// white space around it. Older releases allowed a name to end in spaces, so the spaces are kept if
/// a wallet with exactly that name exists.
pub fn resolve_wallet_name<'a>(data_dir: &Path, typed: &'a str) -> &'a str {
    let trimmed = input::trim(typed);
    // Despite its name, `secret` only removes a byte order mark and a line ending.
    let with_blanks = input::secret(typed);
    if with_blanks == trimmed {
        return trimmed;
    }
    // Blanks alone must not select the default wallet.
    if trimmed == DEFAULT_NAME {
        return with_blanks;
    }
    let exists = wallet_file(data_dir, with_blanks).is_ok_and(|path| path.exists());
    if exists { with_blanks } else { trimmed }
}

/// Returns the directory of the named wallets.
#[must_use]
pub fn wallets_dir(data_dir: &Path) -> PathBuf {
    data_dir.join(WALLETS_DIR)
}

/// Returns the wallet name for a file in [`wallets_dir`], or `None` if it is not a wallet file's
/// name.
pub fn wallet_name(path: &Path) -> Option<String> {
    let name = path.file_stem()?.to_str()?.replace(ESCAPED_SLASH, "/");
    (path.extension()? == EXTENSION && is_valid_name(&name)).then_some(name)
}

fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b" ._-/".contains(&byte);
    // HTTP clients remove such segments from the path `/wallet/NAME`.
    let is_ambiguous = |part: &str| matches!(part, "" | "." | "..");
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= MAX_NAME
        && name.bytes().all(is_allowed)
        && !name.split('/').any(is_ambiguous)
}

/// Returns the paths of the wallet file at `path`, of its journal and of its history.
pub fn data_files(path: &Path) -> [PathBuf; 3] {
    let [journal, history, _] =
        COMPANION_EXTENSIONS.map(|extension| path.with_added_extension(extension));
    [path.to_owned(), journal, history]
}

/// Returns a value that changes whenever one of the files of the wallet at `path` does.
pub(crate) fn stamp_of(path: &Path) -> WalletStamp {
    data_files(path).map(|file| FileStamp::of(&file))
}

/// Returns the wallet file at `path` and the files that belong to it, whether these exist or not.
/// Returns nothing if `path` is a link, or is not a wallet file.
pub fn files_of_wallet(path: &Path) -> Vec<PathBuf> {
    let is_file = path.symlink_metadata().is_ok_and(|metadata| metadata.is_file());
    if !is_file || !has_wallet_format(path) {
        return Vec::new();
    }
    let companions = COMPANION_EXTENSIONS.map(|extension| path.with_added_extension(extension));
    // The wallet comes last, so that an interrupted deletion can be repeated.
    companions.into_iter().chain([path.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_do_not_name_the_default_wallet() {
        let meant =
            ["\r\n", " ", "shop "].map(|typed| resolve_wallet_name(Path::new("/data"), typed));
        assert_eq!(meant, ["", " ", "shop"]);
    }

    #[test]
    fn wallet_names_cannot_escape_wallets_dir() {
        let data = Path::new("/data");
        let path = wallet_file(data, "my wallet-2.x").expect("a name");
        assert_eq!(path, Path::new("/data/wallets/my wallet-2.x.json"));
        assert_eq!(wallet_name(&path).as_deref(), Some("my wallet-2.x"));
        assert_eq!(wallet_file(data, ""), Ok(data.join("wallet.json")));
        let paths = ["..", ".", "/a", "a/", "a//b", "a/./b", "a/..", "a/../../b", "a\\b"];
        let others = ["a%2Fb", "-a", "a\0", "ä", &"a".repeat(65)];
        for wrong in paths.into_iter().chain(others) {
            assert_eq!(wallet_file(data, wrong), Err(WalletNameError), "{wrong}");
        }
        for other in [
            "/data/wallets/a.json.lock",
            "/data/wallets/a.json.unfinished",
            "/data/wallets/.json",
            "/data/wallets/a%2F...json",
        ] {
            assert_eq!(wallet_name(Path::new(other)), None, "{other}");
        }
    }

    #[test]
    fn name_with_slashes_is_one_file_in_wallets_dir() {
        let path = wallet_file(Path::new("/data"), "specter/_a/b.c").expect("a name");
        assert_eq!(path, Path::new("/data/wallets/specter%2F_a%2Fb.c.json"));
        assert_eq!(wallet_name(&path).as_deref(), Some("specter/_a/b.c"));
    }
}
