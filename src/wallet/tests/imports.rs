//! Tests of imported descriptors, watch-only wallets, labels, backups and file format versions.

use std::fs;

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::SecretKey;

use super::*;
use crate::{
    AddressRanges, Branch, Descriptor, GAP_LIMIT, Import, LOOKAHEAD, MAX_IMPORT_RANGE, WalletError,
};

const TPRV: &str = "tprv8ZgxMBicQKsPd7Uf69XL1XwhmjHopUGep8GuEiJDZmbQz6o58LninorQAfcKZWARbtRtfnLcJ5MQ2AtHcQJCCRUcMRvmDUjyEmNUWwx8UbK";

fn ranged(private: bool) -> Descriptor {
    let spec = ChainSpec::regtest();
    let text = format!("pkh({TPRV}/44h/1h/7h/0/*)");
    let descriptor = Descriptor::parse(&text, &spec).expect("valid input");
    if private {
        descriptor
    } else {
        Descriptor::parse(&descriptor.to_text(&spec), &spec).expect("round trip")
    }
}

pub(super) fn import(descriptor: Descriptor, active: bool) -> Import {
    Import { descriptor, range: (0, 30), next: None, active, change: false, created: 1 }
}

fn single() -> (SecretKey, Descriptor) {
    let key = SecretKey::from_bytes(&[9; 32]).expect("in range");
    (key.clone(), Descriptor::of_secret(key))
}

/// A format version 1 file written by Quarry 0.1.0, with the first BIP39 test vector as its phrase.
const FIRST_FILE: &str = include_str!("wallet-v1.json");

#[test]
fn v1_file_is_upgraded_only_when_needed() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("wallet.json");
    fs::write(&path, FIRST_FILE).expect("write");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("mode");
    let mut wallet = Wallet::open(&path).expect("the first version");
    assert_eq!(wallet.recovery_phrase().expect("not encrypted").as_str(), PHRASE);
    assert_eq!(wallet.format_version(), 1);
    let first = wallet.addresses(COIN_TYPE)[0].hash;
    assert_eq!(fs::read_to_string(&path).expect("read"), FIRST_FILE);
    wallet.draw(COIN_TYPE).expect("new");
    assert_eq!(Wallet::open(&path).expect("open").format_version(), 1);
    wallet.set_label(&[first], "rent").expect("label");
    let again = Wallet::open(&path).expect("the second version");
    assert_eq!(again.format_version(), 2);
    assert_eq!(again.label(&first), Some("rent"));
    assert_eq!(again.addresses(COIN_TYPE), wallet.addresses(COIN_TYPE));
}

// W3 for imported descriptors: each handle must reread the next index under the write lock.
/// Covers scenario W3.
#[test]
fn two_handles_reveal_distinct_imported_addresses() {
    let (_dir, mut one) = plain();
    let imports = [import(ranged(true), true)];
    one.import(COIN_TYPE, &imports).expect("import");
    let mut other = Wallet::open(one.path()).expect("open");
    let mut made = Vec::new();
    for _ in 0..3 {
        made.push(one.draw(COIN_TYPE).expect("new"));
        made.push(other.draw(COIN_TYPE).expect("new"));
    }
    assert_eq!(made, ranged(true).hashes(0, 6));
}

/// Importing a key for a second coin type must not remove it from the first.
#[test]
fn key_can_be_imported_for_several_coin_types() {
    let (_dir, mut wallet) = plain();
    let (key, descriptor) = single();
    let hash = key.public_key().pubkey_hash();
    for coin_type in [0, 1] {
        let imports = [import(descriptor.clone(), false)];
        wallet.import(coin_type, &imports).expect("import");
    }
    for (coin_type, is_own) in [(0, true), (1, true), (2, false)] {
        assert_eq!(wallet.watches(coin_type, &hash), is_own);
        assert_eq!(wallet.watched(coin_type).any(|one| one == hash), is_own);
        assert_eq!(wallet.address(coin_type, &hash).is_some(), is_own);
    }
}

#[test]
fn imported_keys_are_usable_and_encrypted_on_disk() {
    for (_dir, mut wallet) in [plain(), encrypted()] {
        let (key, descriptor) = single();
        let hash = key.public_key().pubkey_hash();
        wallet
            .import(COIN_TYPE, &[import(descriptor, false), import(ranged(true), false)])
            .expect("import");
        let hashes = ranged(true).hashes(0, 30);
        let file = fs::read_to_string(wallet.path()).expect("read");
        let wif = key.to_wif(0x80);
        assert!(!file.contains(wif.as_str()) && !file.contains("prv"));
        assert!(!format!("{wallet:?}").contains(wif.as_str()));

        let mut again = Wallet::open(wallet.path()).expect("open");
        if again.is_encrypted() {
            assert!(matches!(again.secret_key_for(&hash), Err(WalletError::Locked)));
            let locked = again.import(COIN_TYPE, &[import(single().1, false)]);
            assert!(matches!(locked, Err(WalletError::Locked)));
            again.unlock(PASSPHRASE).expect("unlock");
        }
        for own in hashes.iter().chain([&hash]) {
            assert!(again.owns(own) && again.watches(COIN_TYPE, own) && !again.watches(0, own));
            let key = again.secret_key_for(own).expect("unlocked").expect("own");
            assert_eq!(key.public_key().pubkey_hash(), *own);
            let public = again.public_key(own).expect("known").public;
            assert_eq!(public, key.public_key());
        }
        let listed = again.descriptors(COIN_TYPE, true).expect("unlocked");
        assert!(listed.iter().all(|one| one.descriptor.has_secret()));
        let listed = again.descriptors(COIN_TYPE, false).expect("public");
        assert!(!listed.iter().any(|one| one.descriptor.has_secret()));

        // Imported keys must remain decryptable after a passphrase change.
        again.set_passphrase(Some("another"), cheap(), no_data_dir()).expect("unlocked");
        let mut third = Wallet::open(again.path()).expect("open");
        third.unlock("another").expect("unlock");
        assert!(third.secret_key_for(&hash).expect("unlocked").is_some());
    }
}

#[test]
fn watch_only_wallet_derives_addresses_but_cannot_sign() {
    let (_dir, path) = temp_wallet_path();
    let mut wallet = Wallet::create_watch_only(&path, 0).expect("create");
    assert!(!wallet.is_locked() && !wallet.has_private_keys() && !wallet.is_encrypted());
    assert!(matches!(wallet.draw(COIN_TYPE), Err(WalletError::NoActiveDescriptor)));
    assert!(matches!(wallet.recovery_phrase(), Err(WalletError::WatchOnly)));
    assert!(matches!(
        wallet.set_passphrase(Some("x"), cheap(), no_data_dir()),
        Err(WalletError::WatchOnly)
    ));
    let rejected = wallet.import(COIN_TYPE, &[import(ranged(true), true)]);
    assert!(matches!(rejected, Err(WalletError::ImportWithKey)));
    wallet.import(COIN_TYPE, &[import(ranged(false), true)]).expect("import");
    let hashes = ranged(false).hashes(0, 100);
    for hash in &hashes[..15] {
        assert_eq!(wallet.draw(COIN_TYPE).expect("active"), *hash);
    }
    let listed: Vec<_> = wallet.addresses(COIN_TYPE).iter().map(|one| one.hash).collect();
    assert_eq!(listed, hashes[..15]);
    // The range stays a gap limit ahead of the revealed addresses.
    assert!(wallet.owns(&hashes[34]) && !wallet.owns(&hashes[35]));
    assert!(matches!(wallet.secret_key_for(&hashes[0]), Err(WalletError::WatchOnly)));
    let again = Wallet::open(&path).expect("open");
    assert!(again.owns(&hashes[34]) && !again.has_private_keys());

    let (_dir, mut with_keys) = plain();
    let rejected = with_keys.import(COIN_TYPE, &[import(ranged(false), true)]);
    assert!(matches!(rejected, Err(WalletError::ImportWithoutKey)));
    for range in [(5, 5), (0, 1 << 31), (0, 30_000)] {
        let wrong = Import { range, ..import(ranged(true), true) };
        assert!(matches!(
            with_keys.import(COIN_TYPE, &[wrong]),
            Err(WalletError::ImportRange { .. })
        ));
    }
    assert!(with_keys.descriptors(COIN_TYPE, false).expect("public").is_empty(), "all or nothing");
}

/// A range longer than the per-import limit can still be imported, in several calls.
#[test]
fn a_long_range_is_imported_in_steps() {
    let (_dir, path) = temp_wallet_path();
    let mut wallet = Wallet::create_watch_only(&path, 0).expect("create");
    let of = |first, end| Import { range: (first, end), ..import(ranged(false), true) };
    for range in [(0, MAX_IMPORT_RANGE), (MAX_IMPORT_RANGE, MAX_IMPORT_RANGE + 5)] {
        let step = wallet.import(COIN_TYPE, &[of(range.0, range.1)]);
        step.expect("within the per-import limit");
    }
    let listed = wallet.descriptors(COIN_TYPE, false).expect("public");
    assert_eq!(listed[0].range, (0, MAX_IMPORT_RANGE + 5));
    assert_eq!(listed[0].next, 0, "no address was revealed");
    let too_much = wallet.import(COIN_TYPE, &[of(0, 3 * MAX_IMPORT_RANGE)]);
    assert!(matches!(too_much, Err(WalletError::ImportRange { .. })));
}

/// W7: a payment to a lookahead address reveals it and all earlier ones, and advances the
/// lookahead.
///
/// Covers scenario W7.
#[test]
fn payment_to_lookahead_reveals_addresses() {
    let (_dir, path) = temp_wallet_path();
    let mut all = Wallet::restore(&path, no_data_dir(), PHRASE, None, cheap()).expect("restore");
    let made: Vec<_> = (0..45).map(|_| all.draw(COIN_TYPE).expect("new")).collect();
    let (_dir, path) = temp_wallet_path();
    let mut copy = Wallet::restore(&path, no_data_dir(), PHRASE, None, cheap()).expect("restore");
    assert_eq!(copy.draw(COIN_TYPE).expect("new"), made[0]);
    let lookahead = copy.unrevealed(COIN_TYPE, GAP_LIMIT, None);
    assert_eq!(lookahead.len(), 2 * usize::try_from(GAP_LIMIT).expect("small"));
    assert!(lookahead.contains(&made[20]) && !lookahead.contains(&made[21]));
    let account = all.file.account(COIN_TYPE).expect("an account");
    let far = account.hashes_in(Branch::External, LOOKAHEAD + 1..LOOKAHEAD + 2);
    let is_revealed = copy.mark_used(COIN_TYPE, &far.expect("derived"));
    assert!(!is_revealed.expect("written"), "beyond the lookahead");
    let before = copy.address_ranges(COIN_TYPE);
    assert!(copy.mark_used(COIN_TYPE, &[made[5]]).expect("written"));
    assert_eq!(copy.unrevealed(COIN_TYPE, GAP_LIMIT, Some(&before)), made[21..=25]);
    assert!(copy.mark_used(COIN_TYPE, &[made[20]]).expect("written"));
    assert_eq!(copy.address_ranges(COIN_TYPE).external, 21);
    assert!(copy.unrevealed(COIN_TYPE, GAP_LIMIT, None).contains(&made[40]));
    assert_eq!(copy.address(COIN_TYPE, &made[7]).map(|one| one.branch), Some(Branch::External));
}

/// One discovery call must extend an imported range over all used addresses, without a rescan per
/// 20 addresses.
///
/// Covers scenario W7.
#[test]
fn discovery_extends_imported_range_in_one_pass() {
    let (_dir, path) = temp_wallet_path();
    let mut wallet = Wallet::create_watch_only(&path, 0).expect("create");
    wallet.import(COIN_TYPE, &[import(ranged(false), true)]).expect("import");
    let hashes = ranged(false).hashes(0, 400);
    let last = 15 * usize::try_from(GAP_LIMIT).expect("small");
    let mut used: Vec<_> = hashes.iter().take(last + 1).step_by(20).copied().collect();
    // This address is one beyond the gap limit.
    used.push(hashes[last + 21]);
    let before = wallet.address_ranges(COIN_TYPE);
    wallet.discover_imported(0, |hash| used.contains(hash)).expect("nothing to do");
    assert_eq!(wallet.address_ranges(COIN_TYPE), before, "another coin type is unaffected");
    wallet.discover_imported(COIN_TYPE, |hash| used.contains(hash)).expect("written");
    assert_eq!(wallet.address_ranges(COIN_TYPE).imports, [(0, 321)]);
    assert_eq!(wallet.draw(COIN_TYPE).expect("active"), hashes[last + 1]);
    let since = wallet.imported_since(COIN_TYPE, &before).expect("the same");
    assert_eq!(since, hashes[30..322]);
    assert_eq!(wallet.imported_since(COIN_TYPE, &AddressRanges::default()), None);
}

#[test]
fn backups_are_complete_and_never_overwrite() {
    for (dir, mut wallet) in [plain(), encrypted()] {
        let hash = wallet.draw(COIN_TYPE).expect("new");
        let copy = dir.path().join("copy.json");
        wallet.back_up(&copy).expect("written");
        assert!(matches!(wallet.back_up(&copy), Err(WalletError::AlreadyExists { .. })));
        assert_eq!(fs::read(&copy).expect("read"), fs::read(wallet.path()).expect("read"));
        let target = dir.path().join("wallets").join("again.json");
        let restored = Wallet::restore_file(&target, no_data_dir(), &copy).expect("restored");
        assert!(restored.owns(&hash));
        let again = Wallet::restore_file(&target, no_data_dir(), &copy);
        assert!(matches!(again, Err(WalletError::AlreadyExists { .. })));
        fs::write(&copy, "{}").expect("write");
        assert!(Wallet::restore_file(dir.path().join("x.json"), no_data_dir(), &copy).is_err());
    }
}
