//! Fuzzes the wallet file loader. The first input byte selects whether the checksum is recomputed;
//! the rest is the file.

use std::collections::HashSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use quarry_core::primitives::ChainId;
use quarry_core::primitives::sha256d;
use quarry_wallet::Branch;
use quarry_wallet::{KdfParams, Wallet, WalletError};
use serde_json::Value;
use tempfile::TempDir;

use crate::memory::bounded;

/// Allowed heap bytes per file byte.
const FACTOR: u64 = 64;
/// Fixed heap allowance for deriving keys from the recovery phrase.
const FIXED: u64 = 64 << 10;
/// Highest KDF cost (KiB times passes) that this target will run. Quarry's own limit is 2^22.
const MAX_KDF_COST: u64 = 256;
/// Quarry's limit on KDF memory, in KiB.
const LIMIT_KIB: u64 = 1 << 20;
const PASSPHRASE: &str = "fuzz";
/// BIP39's first test vector.
const PHRASE: &str =
    "abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon abandon about";

/// Runs one input.
pub fn run(data: &[u8]) {
    thread_local! {
        static DIR: TempDir = TempDir::new().expect("a temporary directory can be created");
    }
    let Some((choice, bytes)) = data.split_first() else {
        return;
    };
    let fixed = (choice % 2 == 1).then(|| with_checksum(bytes)).flatten();
    let bytes = fixed.as_deref().unwrap_or(bytes);
    DIR.with(|dir| open(&dir.path().join("wallet.json"), bytes));
}

fn open(path: &Path, bytes: &[u8]) {
    write(path, bytes);
    let cost = Cost::of(bytes);
    let opened = bounded("wallet", bytes.len(), FACTOR, FIXED, || Wallet::open(path));
    let mut wallet = match opened {
        Ok(wallet) => wallet,
        Err(error) => {
            let text = format!("{error} {error:?}");
            assert!(!text.contains("abandon"), "an error leaks the recovery phrase: {text}");
            return;
        }
    };
    assert_eq!(fs::read(path).ok().as_deref(), Some(bytes), "opening changed the file");
    let addresses = addresses(&wallet, bytes);
    assert_eq!(wallet.is_encrypted(), wallet.is_locked());
    if wallet.is_encrypted() {
        let cost = cost.expect("an encrypted wallet has KDF parameters");
        assert!(cost.memory_kib <= LIMIT_KIB, "excessive KDF cost {cost:?} was accepted");
        if cost.memory_kib.saturating_mul(cost.passes) > MAX_KDF_COST {
            return;
        }
        let fixed = FIXED + cost.memory_kib * 1024;
        match bounded("unlocking", bytes.len(), FACTOR, fixed, || wallet.unlock(PASSPHRASE)) {
            Ok(()) => {}
            Err(WalletError::WrongPassphrase | WalletError::Corrupt { .. }) => return,
            Err(other) => panic!("unlocking failed with {other:?}"),
        }
    }
    // Restoring from the recovery phrase must derive the same addresses.
    let phrase = wallet.recovery_phrase().expect("the wallet is unlocked");
    let other = path.with_extension("again");
    let _ = fs::remove_file(&other);
    let _ = fs::remove_file(path.with_extension("again.sent"));
    let mut again = Wallet::restore(
        &other,
        std::path::Path::new(""),
        &phrase,
        None,
        quarry_wallet::KdfParams::DEFAULT,
    )
    .expect("a stored recovery phrase is valid");
    for address in &addresses {
        let made = if address.is_change() {
            again.new_address(ChainId::ZERO, address.coin_type, Branch::Change)
        } else {
            again.new_address(ChainId::ZERO, address.coin_type, Branch::External)
        };
        // An unencrypted wallet's addresses are verified only when signing. An encrypted wallet's
        // addresses are verified on unlock.
        if wallet.is_encrypted() {
            assert_eq!(
                made.ok(),
                Some(address.hash),
                "the wallet accepted an address that its seed does not derive"
            );
        }
    }
    match wallet.new_address(ChainId::ZERO, 1, Branch::External) {
        Ok(new) => {
            assert!(
                addresses.iter().all(|known| known.hash != new),
                "an address was revealed twice"
            );
            let again = Wallet::open(path).expect("the updated wallet file opens");
            assert!(again.owns(&new));
        }
        // The file may already list the next address under a wrong index. The wallet then rejects
        // the write.
        Err(error) => drop(error),
    }
}

/// Returns the wallet's addresses for every account in the file.
fn addresses(wallet: &Wallet, bytes: &[u8]) -> Vec<quarry_wallet::OwnedAddress> {
    let file: Value = serde_json::from_slice(bytes).expect("a wallet file is JSON");
    let accounts = file["accounts"].as_array().expect("a wallet file lists accounts");
    let coin_types = accounts.iter().map(|account| {
        let number = account["coin_type"].as_u64();
        number.and_then(|number| u32::try_from(number).ok()).expect("a coin type is a number")
    });
    let all: Vec<_> = coin_types.flat_map(|coin_type| wallet.addresses(coin_type)).collect();
    let hashes: HashSet<_> = all.iter().map(|address| address.hash).collect();
    assert_eq!(hashes.len(), all.len(), "an address is listed twice");
    assert!(all.iter().all(|address| wallet.owns(&address.hash)));
    all
}

/// The KDF parameters declared in a wallet file.
#[derive(Debug)]
struct Cost {
    memory_kib: u64,
    passes: u64,
}

impl Cost {
    fn of(bytes: &[u8]) -> Option<Self> {
        let file: Value = serde_json::from_slice(bytes).ok()?;
        let kdf = file.get("encryption")?.get("kdf")?;
        Some(Self {
            memory_kib: kdf.get("memory_kib")?.as_u64()?,
            passes: kdf.get("passes")?.as_u64()?,
        })
    }
}

fn write(path: &Path, bytes: &[u8]) {
    let _ = fs::remove_file(path);
    // Remove the journal left by an earlier input.
    let _ = fs::remove_file(path.with_extension("json.sent"));
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.expect("the temporary directory is writable");
    file.write_all(bytes).expect("the temporary directory has free space");
}

/// Returns the file with a recomputed checksum, in Quarry's formatting. Returns `None` unless the
/// file is a JSON object with a `checksum` field.
fn with_checksum(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut file: Value = serde_json::from_slice(bytes).ok()?;
    *file.get_mut("checksum")? = Value::from("");
    let checksum = hex::encode(sha256d(file.to_string().as_bytes()));
    file["checksum"] = checksum.into();
    let mut fixed = serde_json::to_vec_pretty(&file).ok()?;
    fixed.push(b'\n');
    Some(fixed)
}

/// Returns plain and encrypted wallets with and without addresses, and invalid files that must be
/// rejected before the KDF runs.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let dir = TempDir::new().expect("a temporary directory can be created");
    let cheap = KdfParams::new(8, 1, 1).expect("the minimum KDF cost is valid");
    let mut files = Vec::new();
    for (name, passphrase, coin_types) in [
        ("plain-empty", None, &[][..]),
        ("plain", None, &[0_u32, 1][..]),
        ("sealed-empty", Some(PASSPHRASE), &[]),
        ("sealed", Some(PASSPHRASE), &[1]),
        ("sealed-otherwise", Some("another passphrase"), &[1]),
    ] {
        let path = dir.path().join(name);
        let mut wallet =
            Wallet::restore(&path, std::path::Path::new(""), PHRASE, passphrase, cheap)
                .expect("the phrase is a test vector");
        for coin_type in coin_types {
            for _ in 0..2 {
                wallet
                    .new_address(ChainId::ZERO, *coin_type, Branch::External)
                    .expect("the wallet is unlocked");
            }
            wallet
                .new_address(ChainId::ZERO, *coin_type, Branch::Change)
                .expect("the wallet is unlocked");
        }
        let text = fs::read_to_string(&path).expect("the wallet file exists");
        files.push((name.to_owned(), text));
    }
    let sealed = files[3].1.clone();
    let plain = files[1].1.clone();
    for (name, from, to) in [
        ("cost-2-40", "\"memory_kib\": 8", "\"memory_kib\": 1099511627776"),
        ("cost-2-64", "\"memory_kib\": 8", "\"memory_kib\": 18446744073709551616"),
        ("cost-at-limit", "\"memory_kib\": 8", "\"memory_kib\": 1048576"),
        ("passes", "\"passes\": 1", "\"passes\": 65"),
        ("lanes", "\"lanes\": 1", "\"lanes\": 0"),
        ("cipher", "xchacha20poly1305", "none"),
    ] {
        assert!(sealed.contains(from), "the wallet format no longer contains {from}");
        files.push((name.to_owned(), sealed.replacen(from, to, 1)));
    }
    for (name, from, to) in [
        ("version", "\"version\": 1", "\"version\": 2"),
        ("index", "\"index\": 1", "\"index\": 2"),
        ("foreign-id", "\"id\": \"", "\"id\": \"00"),
        ("word", "abandon about", "abandon above"),
    ] {
        assert!(plain.contains(from), "the wallet format no longer contains {from}");
        files.push((name.to_owned(), plain.replacen(from, to, 1)));
    }
    let fixed = files
        .iter()
        .map(|(name, text)| (format!("fixed-{name}"), [b"\x01", text.as_bytes()].concat()));
    let mut seeds: Vec<_> = fixed.collect();
    for (name, text) in &files[..4] {
        seeds.push((format!("raw-{name}"), [b"\x00", text.as_bytes()].concat()));
    }
    seeds
}
