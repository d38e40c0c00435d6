//! When a snapshot of a release up to 0.7.0 loses a wallet's keys, and when it keeps them.

use std::fs;
use std::path::{Path, PathBuf};

use quarry_core::keys::SecretKey;
use quarry_core::os::files::temp_path;
use tempfile::TempDir;

use super::imports::import;
use super::{COIN_TYPE, PASSPHRASE, PHRASE, cheap, no_data_dir};
use crate::{Descriptor, Wallet, WalletError, remove_phrases_from_snapshots};

/// Returns a data directory and its wallet, which has [`PHRASE`] and no passphrase.
fn data_dir() -> (TempDir, Wallet) {
    let dir = tempfile::tempdir().unwrap();
    let wallet = restore(&dir, None);
    (dir, wallet)
}

fn restore(dir: &TempDir, passphrase: Option<&str>) -> Wallet {
    let path = dir.path().join("wallet.json");
    Wallet::restore(path, no_data_dir(), PHRASE, passphrase, cheap()).unwrap()
}

/// Copies the wallet with its keys to `file` in the snapshots' directory.
fn save(dir: &TempDir, wallet: &mut Wallet, file: &str) -> PathBuf {
    let copy = dir.path().join("regtest/snapshots").join(file);
    fs::create_dir_all(copy.parent().unwrap()).unwrap();
    wallet.back_up(&copy).unwrap();
    copy
}

/// Encrypts the wallet as 0.7.0 does, which leaves the snapshots alone.
fn encrypt_alone(wallet: &mut Wallet) {
    wallet.set_passphrase(Some(PASSPHRASE), cheap(), no_data_dir()).unwrap();
}

fn import_key(wallet: &mut Wallet) {
    let descriptor = Descriptor::of_secret(SecretKey::from_bytes(&[9; 32]).unwrap());
    wallet.import(COIN_TYPE, &[import(descriptor, false)]).unwrap();
}

fn has_keys(path: &Path) -> bool {
    Wallet::open(path).unwrap().has_keys()
}

#[test]
fn encrypted_wallets_phrase_leaves_every_snapshot() {
    let (dir, mut wallet) = data_dir();
    import_key(&mut wallet);
    let files = ["a/wallet.json", "b/wallets/shop.json", ".scratch/wallet.json"];
    let copies = files.map(|file| save(&dir, &mut wallet, file));
    remove_phrases_from_snapshots(dir.path()).unwrap();
    assert!(copies.iter().all(|copy| has_keys(copy)), "the wallet has no passphrase yet");

    encrypt_alone(&mut wallet);
    let encrypted_copy = save(&dir, &mut wallet, "c/wallet.json");
    assert_eq!(wallet.clear_copies(dir.path()).len(), copies.len());
    remove_phrases_from_snapshots(dir.path()).unwrap();
    assert!(wallet.clear_copies(dir.path()).is_empty());
    assert!(!copies.iter().any(|copy| has_keys(copy)));
    assert!(has_keys(&encrypted_copy));
    let mut reopened = Wallet::open(wallet.path()).unwrap();
    reopened.unlock(PASSPHRASE).unwrap();
    assert_eq!(reopened.recovery_phrase().unwrap().as_str(), PHRASE);
}

#[test]
fn only_copy_of_an_imported_key_stays_and_is_reported() {
    let (dir, mut wallet) = data_dir();
    import_key(&mut wallet);
    let copy = save(&dir, &mut wallet, "a/wallet.json");
    fs::remove_file(wallet.path()).unwrap();
    let restored = restore(&dir, Some(PASSPHRASE));
    remove_phrases_from_snapshots(dir.path()).unwrap();
    assert!(has_keys(&copy));
    assert_eq!(restored.clear_copies(dir.path()), [copy]);
}

#[test]
fn corrupt_wallet_removes_nothing() {
    let (dir, mut wallet) = data_dir();
    let copy = save(&dir, &mut wallet, "a/wallet.json");
    encrypt_alone(&mut wallet);
    let bytes = fs::read(wallet.path()).unwrap();
    fs::write(wallet.path(), &bytes[..bytes.len() - 10]).unwrap();
    remove_phrases_from_snapshots(dir.path()).unwrap();
    assert!(has_keys(&copy));
}

#[test]
fn another_wallet_of_the_same_name_removes_nothing() {
    let (dir, mut replaced) = data_dir();
    let copy = save(&dir, &mut replaced, "a/wallet.json");
    fs::remove_file(replaced.path()).unwrap();
    let mut other = Wallet::create(replaced.path(), None).unwrap();
    other.set_passphrase(Some(PASSPHRASE), cheap(), dir.path()).unwrap();
    remove_phrases_from_snapshots(dir.path()).unwrap();
    // A handle that was opened before the replacement still has the keys in memory.
    replaced.set_passphrase(Some(PASSPHRASE), cheap(), dir.path()).unwrap_err();
    assert!(has_keys(&copy));
}

#[test]
fn empty_passphrase_removes_nothing() {
    let (dir, mut wallet) = data_dir();
    let copy = save(&dir, &mut wallet, "a/wallet.json");
    for passphrase in ["", "\r\n"] {
        let result = wallet.set_passphrase(Some(passphrase), cheap(), dir.path());
        assert!(matches!(result, Err(WalletError::EmptyPassphrase)));
        assert!(has_keys(&copy));
    }
}

#[test]
fn failed_or_interrupted_removal_is_completed_by_the_next() {
    let (dir, mut wallet) = data_dir();
    let [failing, other] =
        ["a/wallet.json", "b/wallet.json"].map(|file| save(&dir, &mut wallet, file));
    encrypt_alone(&mut wallet);
    // A directory at the temporary path makes the write fail, even for root.
    fs::create_dir(temp_path(&failing)).unwrap();
    remove_phrases_from_snapshots(dir.path()).unwrap_err();
    assert!(has_keys(&failing) && !has_keys(&other));

    // A killed process leaves a part of the temporary file.
    fs::remove_dir(temp_path(&failing)).unwrap();
    fs::write(temp_path(&failing), "{").unwrap();
    remove_phrases_from_snapshots(dir.path()).unwrap();
    assert!(!has_keys(&failing) && !temp_path(&failing).exists());
}
