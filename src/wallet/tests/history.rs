//! Tests of the history file: torn writes, backups and rolling a chain back.

use std::fs;
use std::sync::Arc;

use quarry_core::primitives::{ChainId, OutPoint, PubkeyHash};

use super::super::testing::transaction;
use super::super::{Outgoing, TxRecord, Wallet, WalletError};
use super::{encrypted, no_data_dir, plain};

const CHAIN: ChainId = ChainId::from_bytes([1; 32]);
const OTHER_CHAIN: ChainId = ChainId::from_bytes([2; 32]);

/// Returns a distinct record for each `number`.
fn record(number: u32) -> TxRecord {
    let tx = transaction(&[OutPoint::NULL], [(PubkeyHash::ZERO, 1_000)], number);
    TxRecord {
        tx: Arc::new(tx),
        seen: number.into(),
        abandoned: number == 2,
        conflicts: Vec::new(),
    }
}

fn append(wallet: &Wallet, chain: ChainId, number: u32) {
    wallet.append_history(chain, &[record(number)]).expect("writable");
}

fn read(wallet: &Wallet, chain: ChainId) -> Vec<TxRecord> {
    let records = wallet.history(chain, 0).expect("readable");
    records.map(|record| record.expect("readable").1).collect()
}

/// Covers scenario W3.
#[test]
fn torn_history_write_loses_only_that_record() {
    let (_dir, wallet) = plain();
    let path = wallet.path().with_extension("json.history");
    append(&wallet, CHAIN, 1);
    let first = fs::read(&path).expect("readable").len();
    append(&wallet, CHAIN, 2);
    assert_eq!(read(&wallet, CHAIN), [1, 2].map(record));
    let both = fs::read(&path).expect("readable");
    for end in first..both.len() - 1 {
        fs::write(&path, &both[..end]).expect("writable");
        append(&wallet, CHAIN, 3);
        assert_eq!(read(&wallet, CHAIN), [1, 3].map(record), "cut at {end}");
    }
}

/// Covers scenario W9.
#[test]
fn world_readable_history_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let (_dir, wallet) = plain();
    append(&wallet, CHAIN, 1);
    let path = wallet.path().with_extension("json.history");
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).expect("ours");
    assert!(matches!(Wallet::open(wallet.path()), Err(WalletError::WrongMode { .. })));
}

#[test]
fn restoring_a_backup_keeps_a_newer_history() {
    let (dir, mut wallet) = plain();
    let copy = dir.path().join("copy.json");
    append(&wallet, CHAIN, 1);
    wallet.back_up(&copy).expect("vacant");
    append(&wallet, CHAIN, 2);
    fs::remove_file(wallet.path()).expect("the file exists");
    let restored = Wallet::restore_file(wallet.path(), no_data_dir(), &copy).expect("vacant");
    assert_eq!(read(&restored, CHAIN), [1, 1, 2].map(record));
}

#[test]
fn backup_replaces_what_an_earlier_one_has_left() {
    let (dir, mut wallet) = plain();
    let copy = dir.path().join("copy.json");
    append(&wallet, CHAIN, 1);
    let sent = Outgoing::new((*record(1).tx).clone(), 9);
    let recorded = wallet.record_outgoing(CHAIN, &[sent], None, |_| false);
    recorded.expect("writable");
    wallet.back_up(&copy).expect("vacant");
    wallet.roll_back(&CHAIN, None, true).expect("writable");
    append(&wallet, CHAIN, 3);
    fs::remove_file(&copy).expect("the file exists");
    wallet.back_up(&copy).expect("vacant");
    let backup = Wallet::open(&copy).expect("open");
    assert_eq!(read(&backup, CHAIN), [record(3)]);
    assert_eq!(backup.outgoing(&CHAIN).count(), 0);
}

#[test]
fn backup_keeps_the_records_of_a_wallet_that_has_lost_its_file() {
    let (dir, mut wallet) = plain();
    let copy = dir.path().join("copy.json");
    wallet.back_up(&copy).expect("vacant");
    append(&wallet, CHAIN, 1);
    let sent = Outgoing::new((*record(1).tx).clone(), 9);
    let recorded = wallet.record_outgoing(CHAIN, &[sent], None, |_| false);
    recorded.expect("writable");
    fs::remove_file(wallet.path()).expect("the file exists");
    let mut older = Wallet::open(&copy).expect("open");
    older.back_up(wallet.path()).expect("vacant");
    let recovered = Wallet::open(wallet.path()).expect("open");
    assert_eq!(read(&recovered, CHAIN), [record(1)]);
    assert_eq!(recovered.outgoing(&CHAIN).count(), 1);
}

#[test]
fn no_backup_is_restored_beside_the_history_of_a_moved_wallet() {
    let ((_dir, moved), (_other_dir, other)) = (plain(), plain());
    append(&moved, CHAIN, 1);
    append(&other, CHAIN, 3);
    fs::remove_file(moved.path()).expect("the file exists");
    let restored = Wallet::restore_file(moved.path(), no_data_dir(), other.path());
    assert!(matches!(restored, Err(WalletError::Leftovers { .. })));
    assert_eq!(read(&moved, CHAIN), [record(1)]);
}

#[test]
fn roll_back_replaces_the_state_of_one_chain() {
    let (dir, mut wallet) = encrypted();
    wallet.lock().expect("encrypted");
    let add = |wallet: &mut Wallet, chain, number| {
        append(wallet, chain, number);
        let sent = Outgoing::new((*record(number).tx).clone(), 9);
        let coin = OutPoint { txid: sent.txid, vout: 0 };
        wallet.lock_coins(chain, &[coin]).expect("writable");
        wallet.record_outgoing(chain, &[sent], None, |_| false).expect("writable");
    };
    let path = wallet.path().to_owned();
    let counts = |chain| {
        let wallet = Wallet::open(&path).expect("open");
        let locked = wallet.locked_coins(&chain).count();
        [read(&wallet, chain).len(), wallet.outgoing(&chain).count(), locked]
    };
    add(&mut wallet, CHAIN, 1);
    let copy = dir.path().join("copy.json");
    wallet.back_up(&copy).expect("vacant");
    add(&mut wallet, CHAIN, 2);
    add(&mut wallet, OTHER_CHAIN, 3);
    let saved = Wallet::open(copy).expect("open");
    for (saved, count) in [(Some(&saved), 1), (Some(&saved), 1), (None, 0)] {
        wallet.roll_back(&CHAIN, saved, false).expect("writable");
        assert_eq!([counts(CHAIN), counts(OTHER_CHAIN)], [[count; 3], [1; 3]]);
    }
}
