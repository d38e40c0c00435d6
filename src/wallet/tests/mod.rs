//! Tests of the wallet's public behaviour. Unit tests are next to the code that they test.

mod balance;
mod concurrency;
mod history;
mod imports;
mod journal;
mod lifecycle;
mod networks;
mod old_snapshots;
mod spend;
mod tampering;
mod tx_store;

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{KdfParams, Wallet};

/// The SLIP-44 coin type of all testnets.
const COIN_TYPE: u32 = 1;
const PASSPHRASE: &str = "correct horse battery staple";
/// The first BIP39 test vector.
const PHRASE: &str =
    "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about";

/// The minimum Argon2 cost, so that a test can derive thousands of keys.
fn cheap() -> KdfParams {
    KdfParams::new(8, 1, 1).expect("allowed")
}

fn temp_wallet_path() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("data").join("wallet.json");
    (dir, path)
}

/// A data directory without other copies of the wallet.
fn no_data_dir() -> &'static Path {
    Path::new("/nonexistent")
}

fn plain() -> (TempDir, Wallet) {
    let (dir, path) = temp_wallet_path();
    (dir, Wallet::create(path, None).expect("create"))
}

fn encrypted() -> (TempDir, Wallet) {
    let (dir, path) = temp_wallet_path();
    (dir, Wallet::create_with(path, Some(PASSPHRASE), cheap(), 0).expect("create"))
}
