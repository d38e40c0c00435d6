//! Tests of the journal: persistence, compaction, concurrent writers, crashes and corruption.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use super::super::records::OutgoingRecord;
use super::super::testing::transaction;
use super::super::{Branch, Outgoing, Wallet, WalletError};
use super::{COIN_TYPE, encrypted, plain};
use crate::primitives::{ChainId, OutPoint, PubkeyHash, Txid};

const CHAIN: ChainId = ChainId::from_bytes([1; 32]);

/// Returns a distinct outgoing transaction for each `number`.
fn sent(number: u32) -> Outgoing {
    let to = (PubkeyHash::ZERO, 1_000);
    let from = OutPoint {
        txid: Txid::ZERO,
        vout: number,
    };
    let tx = transaction(&[from], [to], number);
    Outgoing {
        comment: "for \"rent\"".to_owned(),
        ..Outgoing::new(tx, 9)
    }
}

fn note(wallet: &mut Wallet, sent: Outgoing) {
    let noted = wallet.note_outgoing(CHAIN, &[sent], |_| false);
    noted.expect("the folder is writable");
}

fn log_of(wallet: &Wallet) -> PathBuf {
    wallet.path().with_extension("json.sent")
}

fn ids(wallet: &Wallet) -> Vec<Txid> {
    wallet.outgoing(&CHAIN).map(|sent| sent.txid).collect()
}

#[test]
fn they_are_kept_by_network_with_what_was_noted() {
    let (_folder, mut wallet) = plain();
    let (first, second) = (sent(1), sent(2));
    note(&mut wallet, first.clone());
    let second = Outgoing {
        replaces: Some(first.txid),
        ..second
    };
    note(&mut wallet, second.clone());
    wallet.abandon(&CHAIN, &[first.txid]).expect("noted");
    let again = Wallet::open(wallet.path()).expect("open");
    let kept: Vec<Outgoing> = again.outgoing(&CHAIN).cloned().collect();
    assert_eq!(kept.len(), 2);
    assert!(kept[0].abandoned && kept[0].replaced_by == Some(second.txid));
    assert_eq!(kept[1], second);
    let elsewhere = ChainId::from_bytes([2; 32]);
    assert_eq!(again.outgoing(&elsewhere).count(), 0);
    let spent = second.tx.inputs[0].previous_output;
    assert_eq!(again.outgoing_spenders(&CHAIN, &spent), [second.txid]);

    wallet.forget_outgoing(CHAIN, second.txid).expect("noted");
    let again = Wallet::open(wallet.path()).expect("open");
    let kept: Vec<Outgoing> = again.outgoing(&CHAIN).cloned().collect();
    assert_eq!((kept.len(), kept[0].replaced_by), (1, None));
    assert!(again.outgoing_spenders(&CHAIN, &spent).is_empty());
    let long = Outgoing {
        comment: "x".repeat(2_000),
        ..sent(4)
    };
    assert!(matches!(
        wallet.note_outgoing(CHAIN, &[long], |_| false),
        Err(WalletError::TextTooLong { .. })
    ));
}

/// Outgoing transactions go to the journal. About 335 large ones would exceed the wallet file's
/// size limit.
#[test]
fn the_file_with_the_keys_does_not_grow_by_them() {
    let (_folder, mut wallet) = plain();
    let keys = fs::read(wallet.path()).expect("readable");
    let mut size = 0;
    for number in 0..20 {
        let to = vec![(PubkeyHash::ZERO, 1_000); 2_500];
        let tx = transaction(&[OutPoint::NULL], to, number);
        note(&mut wallet, Outgoing::new(tx, 9));
        let now = fs::metadata(log_of(&wallet)).expect("there").len();
        assert!(now - size < 200_000, "each adds itself and nothing else");
        size = now;
    }
    assert!(size > 3_000_000);
    assert_eq!(fs::read(wallet.path()).expect("readable"), keys);

    // The next transaction triggers compaction, which drops the settled ones.
    let mut again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again).len(), 20);
    let noted = again.note_outgoing(CHAIN, &[sent(1)], |_| true);
    noted.expect("the folder is writable");
    assert_eq!(ids(&again), [sent(1).txid]);
    assert!(fs::metadata(log_of(&again)).expect("there").len() < 1_000);
    wallet.refresh().expect("readable");
    assert_eq!(ids(&wallet), [sent(1).txid], "another process sees it, too");
}

/// Each payment first reveals a change address, which can trigger a rewrite that prunes nothing.
/// The payment must then prune, or the journal would grow without bound.
#[test]
fn s04_settled_payments_leave_although_each_takes_an_address() {
    let (_folder, mut wallet) = plain();
    for number in 0..20 {
        wallet.new_change_address(COIN_TYPE).expect("writable");
        let to = vec![(PubkeyHash::ZERO, 1_000); 2_500];
        let payment = Outgoing::new(transaction(&[OutPoint::NULL], to, number), 9);
        let noted = wallet.note_outgoing(CHAIN, &[payment], |_| true);
        noted.expect("the folder is writable");
        assert!(ids(&wallet).len() <= 7, "seven fill a mebibyte");
        assert!(fs::metadata(log_of(&wallet)).expect("there").len() < 1_300_000);
    }
}

/// New addresses go to the journal, and reach the wallet file in batches.
#[test]
fn w03_an_address_costs_a_line_and_none_comes_twice() {
    for (folder, mut one) in [plain(), encrypted()] {
        let mut made = vec![one.new_change_address(COIN_TYPE).expect("unlocked")];
        let keys = fs::read(one.path()).expect("readable");
        let mut other = Wallet::open(one.path()).expect("open");
        for _ in 0..10 {
            made.push(one.new_change_address(COIN_TYPE).expect("writable"));
            made.push(other.new_change_address(COIN_TYPE).expect("writable"));
            made.push(one.new_address(COIN_TYPE).expect("writable"));
            made.push(other.new_address(COIN_TYPE).expect("writable"));
        }
        assert_eq!(fs::read(one.path()).expect("readable"), keys);
        let listed = |path: &Path| -> Vec<PubkeyHash> {
            let wallet = Wallet::open(path).expect("open");
            let all = wallet.addresses(COIN_TYPE).into_iter();
            all.map(|address| address.hash).collect()
        };
        assert_eq!(listed(one.path()), made);
        let copy = folder.path().join("copy");
        fs::copy(one.path(), &copy).expect("writable");
        fs::copy(log_of(&one), folder.path().join("copy.sent")).expect("writable");
        let restored = folder.path().join("restored");
        Wallet::restore_file(&restored, &copy).expect("nothing is there");
        assert_eq!(listed(&restored), made);

        made.push(one.new_address(COIN_TYPE).expect("writable"));
        assert_ne!(fs::read(one.path()).expect("readable"), keys);
        made.push(other.new_address(COIN_TYPE).expect("writable"));
        assert_eq!(listed(one.path()), made);
        // If an older wallet file is restored, the journal supplies the missing addresses.
        let file = fs::read(one.path()).expect("readable");
        fs::write(one.path(), &keys).expect("writable");
        assert_eq!(listed(one.path()), made);
        fs::write(one.path(), file).expect("writable");
        // Only the address revealed after the last rewrite is missing from the wallet file.
        fs::remove_file(log_of(&one)).expect("it was there");
        assert_eq!(listed(one.path()), made[..42]);
        made.sort_unstable();
        made.dedup();
        assert_eq!(made.len(), 43);
    }
}

/// The change gap limit grows with the wallet, so that rewriting a large file does not dominate the
/// cost of payments.
#[test]
fn w03_a_large_file_takes_in_change_more_seldom_and_none_is_lost_with_the_log() {
    let (_folder, mut wallet) = plain();
    wallet.begin_account(COIN_TYPE).expect("unlocked");
    let grown = wallet.modify(|file, _| {
        (0..3_200).try_for_each(|_| file.accounts[0].add(Branch::Change, 1).map(drop))
    });
    grown.expect("writable");
    let path = wallet.path().to_owned();
    let keys = fs::read(&path).expect("readable");
    let mut in_log = Vec::new();
    for _ in 0..100 {
        let new = wallet.new_change_address(COIN_TYPE).expect("writable");
        if fs::read(&path).expect("readable") != keys {
            break;
        }
        in_log.push(new);
    }
    assert_eq!(in_log.len(), 50);

    fs::write(&path, keys).expect("writable");
    assert!(Wallet::open(&path).expect("open").owns(&in_log[49]));
    fs::remove_file(log_of(&wallet)).expect("it was there");
    let mut alone = Wallet::open(&path).expect("open");
    let is_paid = |hash: &PubkeyHash| *hash == in_log[49];
    let missing = |wallet: &Wallet| wallet.undiscovered(COIN_TYPE, is_paid).expect("derived");
    assert_eq!(missing(&alone), [in_log[49]]);
    assert_eq!(alone.discover(COIN_TYPE, is_paid).expect("writable"), 50);
    assert!(missing(&alone).is_empty());
}

#[test]
fn two_processes_add_to_one_log() {
    let (_folder, mut one) = plain();
    let mut other = Wallet::open(one.path()).expect("open");
    for number in 0..10 {
        note(&mut one, sent(2 * number));
        note(&mut other, sent(2 * number + 1));
    }
    one.refresh().expect("readable");
    let all: Vec<Txid> = (0..20).map(|number| sent(number).txid).collect();
    assert_eq!((ids(&one), ids(&other)), (all.clone(), all));
}

/// Truncates the journal at every byte of its last line. Earlier entries survive, and appending
/// still works.
#[test]
fn w03_a_crash_amid_a_note_loses_that_note_alone() {
    let (_folder, mut wallet) = plain();
    note(&mut wallet, sent(1));
    let log = log_of(&wallet);
    let first = fs::read(&log).expect("readable");
    note(&mut wallet, sent(2));
    let both = fs::read(&log).expect("readable");
    for end in first.len()..both.len() {
        fs::write(&log, &both[..end]).expect("writable");
        let mut wallet = Wallet::open(wallet.path()).expect("open");
        assert_eq!(ids(&wallet), [sent(1).txid], "cut at {end}");
        note(&mut wallet, sent(3));
        let again = Wallet::open(wallet.path()).expect("open");
        assert_eq!(ids(&again), [sent(1).txid, sent(3).txid], "cut at {end}");
    }
}

#[test]
fn w02_damaged_and_foreign_lines_are_passed_over() {
    let (_folder, mut wallet) = plain();
    for number in 0..3 {
        note(&mut wallet, sent(number));
    }
    let log = log_of(&wallet);
    let mut bytes = fs::read(&log).expect("readable");
    let second = bytes
        .iter()
        .position(|byte| *byte == b'\n')
        .expect("a line")
        + 50;
    bytes[second] ^= 1;
    fs::write(&log, &bytes).expect("writable");
    let again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again), [sent(0).txid, sent(2).txid]);

    // A different wallet at the same path ignores the old journal's entries.
    fs::remove_file(wallet.path()).expect("it was there");
    let other = Wallet::create(wallet.path(), None).expect("vacant");
    assert!(ids(&other).is_empty());
}

#[test]
fn w09_a_log_that_others_may_read_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let (_folder, mut wallet) = plain();
    note(&mut wallet, sent(1));
    let log = log_of(&wallet);
    let mode = |mode| fs::set_permissions(&log, fs::Permissions::from_mode(mode));
    let is = fs::metadata(&log).expect("there").permissions().mode() & 0o777;
    assert_eq!(is, 0o600);
    mode(0o644).expect("ours");
    let refused = Wallet::open(wallet.path());
    assert!(matches!(refused, Err(WalletError::WrongMode { path, .. }) if path == log));
}

#[test]
fn a_file_of_an_older_program_hands_its_payments_over() {
    let (_folder, mut wallet) = plain();
    let old = [sent(1), sent(2)];
    let records = old.iter().map(|sent| OutgoingRecord::of(CHAIN, sent));
    wallet.file.outgoing = records.collect();
    let path = wallet.path().to_owned();
    fs::write(&path, wallet.file.render()).expect("writable");

    let mut wallet = Wallet::open(&path).expect("older files open");
    assert!(wallet.outgoing(&CHAIN).eq(&old));
    assert!(!log_of(&wallet).exists(), "opening writes nothing");
    wallet.forget_outgoing(CHAIN, sent(1).txid).expect("noted");
    note(&mut wallet, sent(3));
    let again = Wallet::open(&path).expect("open");
    assert_eq!(ids(&again), [sent(2).txid, sent(3).txid]);
    assert!(again.file.outgoing.is_empty());
}

#[test]
fn they_go_with_a_copy_of_the_wallet() {
    let (folder, mut wallet) = plain();
    note(&mut wallet, sent(1));
    let copy = folder.path().join("copy.json");
    wallet.back_up(&copy).expect("vacant");
    note(&mut wallet, sent(2));
    let place = folder.path().join("restored.json");
    let restored = Wallet::restore_file(&place, &copy).expect("vacant");
    assert_eq!(ids(&restored), [sent(1).txid]);

    // A backup without its journal is still a valid wallet.
    fs::remove_file(folder.path().join("copy.json.sent")).expect("it was there");
    let place = folder.path().join("again.json");
    let restored = Wallet::restore_file(&place, &copy).expect("vacant");
    assert!(ids(&restored).is_empty());
}

/// An entry appended after a torn write must start on a new line.
#[test]
fn what_follows_a_cut_line_is_a_line_of_its_own() {
    let (_folder, mut wallet) = plain();
    note(&mut wallet, sent(1));
    let mut log = OpenOptions::new().append(true).open(log_of(&wallet));
    let log = log.as_mut().expect("there");
    log.write_all(b"0123456789abcdef {\"sent")
        .expect("writable");
    note(&mut wallet, sent(2));
    let again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again), ids(&wallet));
    assert_eq!(ids(&again), [sent(1).txid, sent(2).txid]);
}
