//! Corrupt and malicious wallet files must be rejected with a specific error (W2 and W9 in
//! `tests/faults.md`).

use std::fs;
use std::path::Path;

use quarry_core::primitives::PubkeyHash;

use super::*;
use crate::persist::format::WalletFile;
use crate::{Branch, WalletError};

fn kinds() -> [(TempDir, Wallet); 2] {
    let mut kinds = [plain(), encrypted()];
    for (_, wallet) in &mut kinds {
        wallet.draw(COIN_TYPE).expect("new");
        wallet.draw_change(COIN_TYPE).expect("new");
    }
    kinds
}

/// Asserts that opening fails with a corruption or version error that names the file and leaks no
/// secret.
fn assert_rejected(path: &Path, phrase: &str, what: &str) {
    let error = Wallet::open(path).err().unwrap_or_else(|| panic!("{what} was accepted"));
    assert!(
        matches!(error, WalletError::Corrupt { .. } | WalletError::UnknownVersion { .. }),
        "{what}: {error}"
    );
    let text = format!("{error} {error:?}");
    assert!(text.contains("wallet.json"), "{text}");
    // BIP39 words such as "file" occur in ordinary messages, so only two in a row count as a leak.
    let words: Vec<_> = phrase.split(' ').collect();
    let quoted = |pair: &[&str]| text.contains(&pair.join(" "));
    assert!(!words.windows(2).any(quoted), "{text}");
}

/// Covers scenario W2.
#[test]
fn every_flipped_byte_is_noticed() {
    for (_dir, wallet) in kinds() {
        let good = fs::read(wallet.path()).expect("read");
        let phrase = wallet.recovery_phrase().expect("unlocked");
        for at in 0..good.len() {
            // These bits change the character, change its case, and make it invalid UTF-8.
            for bit in [0x01, 0x20, 0x80] {
                let mut bad = good.clone();
                bad[at] ^= bit;
                fs::write(wallet.path(), &bad).expect("write");
                assert_rejected(wallet.path(), &phrase, &format!("byte {at} ^ {bit:#x}"));
            }
        }
        fs::write(wallet.path(), &good).expect("write");
        Wallet::open(wallet.path()).expect("the original file opens");
    }
}

/// Covers scenario W2.
#[test]
fn truncated_or_extended_file_is_rejected() {
    for (_dir, wallet) in kinds() {
        let good = fs::read(wallet.path()).expect("read");
        let phrase = wallet.recovery_phrase().expect("unlocked");
        for len in 0..good.len() {
            fs::write(wallet.path(), &good[..len]).expect("write");
            assert_rejected(wallet.path(), &phrase, &format!("cut to {len}"));
        }
        for tail in ["\n", " ", "{}", "\0"] {
            fs::write(wallet.path(), [&good, tail.as_bytes()].concat()).expect("write");
            assert_rejected(wallet.path(), &phrase, &format!("tail {tail:?}"));
        }
    }
}

#[test]
fn unsupported_files_get_specific_errors() {
    let (_dir, wallet) = plain();
    let good = fs::read_to_string(wallet.path()).expect("read");
    let newer = good.replace("\"version\": 1", "\"version\": 5");
    let other = good.replace("quarry-wallet", "other-wallet");
    for (text, part) in [
        (newer.as_str(), "wallet format 5, but this version of quarry supports up to format 4"),
        (other.as_str(), "not a Quarry wallet file"),
        ("", "not JSON"),
        ("[]", "not JSON"),
        ("{\"format\":\"quarry-wallet\",\"version\":1}", "invalid content at line"),
    ] {
        fs::write(wallet.path(), text).expect("write");
        let error = Wallet::open(wallet.path()).expect_err("must be rejected").to_string();
        assert!(error.contains(part), "{error}");
    }
    let deep = "[".repeat(1 << 20);
    fs::write(wallet.path(), deep).expect("write");
    assert!(matches!(Wallet::open(wallet.path()), Err(WalletError::Corrupt { .. })));
}

/// Applies `edit` to the wallet file's text and recomputes the checksum, as an attacker with write
/// access could.
fn forge(wallet: &Wallet, edit: impl FnOnce(String) -> String) {
    let text = fs::read_to_string(wallet.path()).expect("read");
    let edited: WalletFile = serde_json::from_str(&edit(text)).expect("still JSON");
    fs::write(wallet.path(), edited.render().as_slice()).expect("write");
}

/// Covers scenario W2.
#[test]
fn forged_kdf_cost_is_rejected_on_open() {
    let (_dir, wallet) = encrypted();
    forge(&wallet, |text| text.replace("\"memory_kib\": 8", "\"memory_kib\": 1099511627776"));
    let error = Wallet::open(wallet.path()).expect_err("must be rejected");
    assert!(
        matches!(error, WalletError::KdfOutOfBounds { found: 1_099_511_627_776, .. }),
        "{error}"
    );
}

/// Covers scenario W2.
#[test]
fn a_forged_header_does_not_unlock() {
    let (_dir, mut wallet) = encrypted();
    wallet.lock().expect("lock");
    let created = fs::read_to_string(wallet.path())
        .expect("read")
        .lines()
        .find(|line| line.contains("\"created\""))
        .expect("header")
        .to_owned();
    forge(&wallet, |text| text.replacen(&created, "  \"created\": 12345,", 1));
    let mut opened = Wallet::open(wallet.path()).expect("the checksum fits");
    assert!(matches!(opened.unlock(PASSPHRASE), Err(WalletError::WrongPassphrase)));
}

/// An attacker with write access substitutes an address or xpub. Unlocking must detect it.
#[test]
fn foreign_addresses_and_keys_are_found_at_unlocking() {
    let (_other_dir, mut other) = plain();
    let theirs = other.draw(COIN_TYPE).expect("new");
    let their_file = fs::read_to_string(other.path()).expect("read");
    let xpub_of = |text: &str| -> String {
        let line = text.lines().find(|line| line.contains("\"xpub\"")).expect("xpub");
        line.to_owned()
    };

    for forged_key in [false, true] {
        let (_dir, mut wallet) = encrypted();
        let ours = wallet.draw(COIN_TYPE).expect("new");
        forge(&wallet, |text| {
            if forged_key {
                text.replace(&xpub_of(&text), &xpub_of(&their_file))
            } else {
                text.replace(&ours.to_string(), &theirs.to_string())
            }
        });
        let mut opened = Wallet::open(wallet.path()).expect("the checksum fits");
        let error = opened.unlock(PASSPHRASE).expect_err("must be rejected");
        assert!(error.to_string().contains("do not derive from"), "{error}");
        assert!(opened.is_locked());
    }
}

/// An already unlocked wallet must detect a substituted address when it reloads the file.
#[test]
fn a_foreign_address_is_found_by_an_unlocked_wallet() {
    let (_other_dir, mut other) = plain();
    let theirs = other.draw(COIN_TYPE).expect("new");
    for (_dir, mut wallet) in [plain(), encrypted()] {
        wallet.draw(COIN_TYPE).expect("new");
        let mut writer = Wallet::open(wallet.path()).expect("open");
        let ours = writer.next_address(COIN_TYPE, Branch::External).expect("new");
        forge(&wallet, |text| text.replace(&ours.to_string(), &theirs.to_string()));
        let error = wallet.draw(COIN_TYPE).expect_err("must be rejected");
        assert!(error.to_string().contains("do not derive from"), "{error}");
        assert!(!wallet.owns(&theirs));
    }
}

#[test]
fn inconsistent_address_lists_are_rejected() {
    let (_dir, mut wallet) = plain();
    let one = wallet.draw(COIN_TYPE).expect("new");
    let two = wallet.next_address(COIN_TYPE, Branch::External).expect("new");
    let good = fs::read(wallet.path()).expect("read");
    let edits: [(&str, String, String); 5] = [
        ("an address twice", two.to_string(), one.to_string()),
        (
            "a wrong next index",
            "\"next_external\": 2".to_owned(),
            "\"next_external\": 1".to_owned(),
        ),
        ("a gap", "\"index\": 1".to_owned(), "\"index\": 5".to_owned()),
        ("a wrong branch", "\"change\": false".to_owned(), "\"change\": true".to_owned()),
        ("another id", wallet.file.id.to_string(), PubkeyHash::ZERO.to_string()),
    ];
    for (what, from, to) in edits {
        fs::write(wallet.path(), &good).expect("write");
        forge(&wallet, |text| {
            assert!(text.contains(&from), "{what}");
            text.replacen(&from, &to, 1)
        });
        let error = Wallet::open(wallet.path()).err().unwrap_or_else(|| panic!("{what}"));
        assert!(matches!(error, WalletError::Corrupt { .. }), "{what}: {error}");
    }
}

/// Covers scenario W9.
#[cfg(unix)]
#[test]
fn symlink_or_loose_permissions_are_rejected() {
    use std::os::unix::fs::{PermissionsExt, symlink};

    let (dir, mut wallet) = plain();
    let link = dir.path().join("link.json");
    symlink(wallet.path(), &link).expect("link");
    assert!(matches!(Wallet::open(&link), Err(WalletError::Symlink { .. })));
    assert!(matches!(Wallet::create(&link, None), Err(WalletError::AlreadyExists { .. })));

    fs::set_permissions(wallet.path(), PermissionsExt::from_mode(0o644)).expect("chmod");
    let error = Wallet::open(wallet.path()).expect_err("must be rejected");
    assert!(matches!(error, WalletError::WrongMode { mode: 0o644, .. }));
    assert!(error.to_string().contains("chmod 600"), "{error}");
    assert!(matches!(wallet.draw(COIN_TYPE), Err(WalletError::WrongMode { .. })));
}

#[test]
fn a_wallet_swapped_or_removed_while_open_is_noticed() {
    let (_dir, mut wallet) = plain();
    let (_other_dir, other) = plain();
    let other_bytes = fs::read(other.path()).expect("read");
    fs::write(wallet.path(), &other_bytes).expect("write");
    assert!(matches!(wallet.draw(COIN_TYPE), Err(WalletError::Replaced { .. })));
    assert_eq!(fs::read(wallet.path()).expect("read"), other_bytes);
    fs::remove_file(wallet.path()).expect("remove");
    assert!(matches!(wallet.draw(COIN_TYPE), Err(WalletError::NotFound { .. })));
    assert!(!wallet.path().exists(), "never made again by itself");
}
