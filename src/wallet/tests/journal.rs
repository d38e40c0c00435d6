//! Tests of the journal: persistence, compaction, concurrent writers, crashes and corruption.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

use quarry_core::primitives::{Amount, ChainId, OutPoint, PubkeyHash, Txid};

use super::super::persist::lines::write_line;
use super::super::testing::transaction;
use super::super::{Branch, LOOKAHEAD, Outgoing, PaymentId, Wallet, WalletError, wallet_file};
use super::{COIN_TYPE, cheap, encrypted, no_data_dir, plain};

const CHAIN: ChainId = ChainId::from_bytes([1; 32]);

/// Returns a distinct outgoing transaction for each `number`.
fn sent(number: u32) -> Outgoing {
    let to = (PubkeyHash::ZERO, 1_000);
    let from = OutPoint { txid: Txid::ZERO, vout: number };
    let tx = transaction(&[from], [to], number);
    Outgoing { comment: "for \"rent\"".to_owned(), ..Outgoing::new(tx, 9) }
}

fn record(wallet: &mut Wallet, sent: Outgoing) {
    let recorded = wallet.record_outgoing(CHAIN, &[sent], None, |_| false);
    recorded.expect("the directory is writable");
}

fn journal_of(wallet: &Wallet) -> PathBuf {
    wallet.path().with_extension("json.sent")
}

fn ids(wallet: &Wallet) -> Vec<Txid> {
    wallet.outgoing(&CHAIN).map(|sent| sent.txid).collect()
}

#[test]
fn outgoing_txs_persist_per_chain_with_metadata() {
    let (_dir, mut wallet) = plain();
    let (first, second) = (sent(1), sent(2));
    record(&mut wallet, first.clone());
    let second = Outgoing { replaces: Some(first.txid), ..second };
    record(&mut wallet, second.clone());
    wallet.abandon(&CHAIN, &[first.txid]).expect("the journal is writable");
    let again = Wallet::open(wallet.path()).expect("open");
    let kept: Vec<Outgoing> = again.outgoing(&CHAIN).cloned().collect();
    assert_eq!(kept.len(), 2);
    assert!(kept[0].abandoned && kept[0].replaced_by == Some(second.txid));
    assert_eq!(kept[1], second);
    let elsewhere = ChainId::from_bytes([2; 32]);
    assert_eq!(again.outgoing(&elsewhere).count(), 0);

    wallet.forget_outgoing(CHAIN, second.txid).expect("the journal is writable");
    let again = Wallet::open(wallet.path()).expect("open");
    let kept: Vec<Outgoing> = again.outgoing(&CHAIN).cloned().collect();
    assert_eq!((kept.len(), kept[0].replaced_by), (1, None));
    let long = Outgoing { comment: "x".repeat(2_000), ..sent(4) };
    assert!(matches!(
        wallet.record_outgoing(CHAIN, &[long], None, |_| false),
        Err(WalletError::TextTooLong { .. })
    ));
}

/// Outgoing transactions go to the journal. About 335 large ones would exceed the wallet file's
/// size limit.
#[test]
fn outgoing_txs_do_not_grow_wallet_file() {
    let (_dir, mut wallet) = plain();
    let keys = fs::read(wallet.path()).expect("readable");
    let mut size = 0;
    for number in 0..20 {
        let to = vec![(PubkeyHash::ZERO, 1_000); 2_500];
        let tx = transaction(&[OutPoint::NULL], to, number);
        record(&mut wallet, Outgoing::new(tx, 9));
        let now = fs::metadata(journal_of(&wallet)).expect("the file exists").len();
        assert!(now - size < 200_000, "each transaction appends only its own entry");
        size = now;
    }
    assert!(size > 3_000_000);
    assert_eq!(fs::read(wallet.path()).expect("readable"), keys);

    // The next transaction triggers compaction, which drops the settled ones.
    let mut again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again).len(), 20);
    let recorded = again.record_outgoing(CHAIN, &[sent(1)], None, |_| true);
    recorded.expect("the directory is writable");
    assert_eq!(ids(&again), [sent(1).txid]);
    assert!(fs::metadata(journal_of(&again)).expect("the file exists").len() < 1_000);
    wallet.refresh().expect("readable");
    assert_eq!(ids(&wallet), [sent(1).txid], "another process sees it, too");
}

fn record_keyed(wallet: &mut Wallet, number: u32) {
    let sent = sent(number);
    let key = PaymentId {
        chain: CHAIN,
        id: number.to_string(),
        request: String::new(),
        txid: sent.txid,
        fee: Amount::ZERO,
        change: Amount::ZERO,
    };
    wallet.record_outgoing(CHAIN, &[sent], Some(key), |_| false).unwrap();
}

fn has_key(path: &Path, id: &str) -> bool {
    Wallet::open(path).unwrap().payment_ids().get(CHAIN, id).is_some()
}

#[test]
fn torn_write_leaves_a_payment_with_its_key_or_neither() {
    let (_dir, mut wallet) = plain();
    record_keyed(&mut wallet, 1);
    let whole = fs::read(journal_of(&wallet)).unwrap();
    for length in (0..=whole.len()).rev().step_by(16) {
        fs::write(journal_of(&wallet), &whole[..length]).unwrap();
        let has_payment = !ids(&Wallet::open(wallet.path()).unwrap()).is_empty();
        assert_eq!([has_payment, has_key(wallet.path(), "1")], [length == whole.len(); 2]);
    }
}

#[test]
fn key_outlasts_pruning_a_backup_and_a_rollback_but_not_a_rejection() {
    let (dir, mut wallet) = plain();
    record_keyed(&mut wallet, 1);
    record_keyed(&mut wallet, 2);
    wallet.forget_outgoing(CHAIN, sent(2).txid).unwrap();
    assert!(!has_key(wallet.path(), "2"));
    let large = transaction(&[OutPoint::NULL], vec![(PubkeyHash::ZERO, 1); 20_000], 0);
    record(&mut wallet, Outgoing::new(large, 9));
    wallet.prune_outgoing(CHAIN, |_| true).unwrap();
    assert!(ids(&wallet).is_empty());
    let [copy, restored] = ["copy.json", "restored.json"].map(|it| dir.path().join(it));
    wallet.back_up(&copy).unwrap();
    let saved = Wallet::restore_file(&restored, no_data_dir(), &copy).unwrap();
    assert!(has_key(&restored, "1"));
    assert!(saved.payment_ids().get(ChainId::from_bytes([2; 32]), "1").is_none());
    record_keyed(&mut wallet, 3);
    for forgets_ids in [false, true] {
        wallet.roll_back(&CHAIN, Some(&saved), forgets_ids).unwrap();
        let kept = ["1", "3"].map(|id| has_key(wallet.path(), id));
        assert_eq!(kept, [true, !forgets_ids]);
    }
}

#[test]
fn key_that_version_3_has_freed_counts_as_used() {
    let (_dir, mut wallet) = plain();
    record_keyed(&mut wallet, 1);
    let key = wallet.payment_ids().get(CHAIN, "1").unwrap().clone();
    let mut bytes = Vec::new();
    let freed = serde_json::json!({ "freed": key });
    write_line(&mut bytes, &wallet.file.id, &freed);
    fs::write(journal_of(&wallet), &bytes).unwrap();
    assert!(has_key(wallet.path(), "1"));

    // That release could then pay with the key again. Its latest payment counts.
    let again = PaymentId { txid: sent(2).txid, ..key };
    let mut keyed = serde_json::json!({ "keyed": { "key": again } });
    keyed["keyed"]["key"]["lone_node"] = 1.into();
    write_line(&mut bytes, &wallet.file.id, &keyed);
    fs::write(journal_of(&wallet), &bytes).unwrap();
    let wallet = Wallet::open(wallet.path()).unwrap();
    assert!(wallet.payment_ids().iter().eq([&again]));
}

/// The backup and the phrase are older than the payment.
#[test]
fn restored_wallet_keeps_the_keys_that_the_data_directory_has() {
    let (temporary, mut wallet) = plain();
    let elsewhere = tempfile::tempdir().unwrap();
    let (copy, dir) = (elsewhere.path().join("copy.json"), temporary.path().join("data"));
    wallet.back_up(&copy).unwrap();
    record_keyed(&mut wallet, 1);
    let phrase = wallet.recovery_phrase().unwrap();
    let [from_file, from_phrase] = ["a", "b"].map(|it| wallet_file(&dir, it).unwrap());
    fs::remove_file(wallet.path()).unwrap();
    Wallet::restore_file(&from_file, &dir, &copy).unwrap();
    Wallet::restore(&from_phrase, &dir, &phrase, None, cheap()).unwrap();
    Wallet::restore_file(wallet.path(), elsewhere.path(), &copy).unwrap();
    for path in [&from_file, &from_phrase, wallet.path()] {
        assert!(has_key(path, "1"), "{path:?}");
    }
}

/// Each payment first reveals a change address, which can trigger a rewrite that prunes nothing.
/// The payment must then prune, or the journal would grow without bound.
///
/// Covers scenario S4.
#[test]
fn settled_txs_are_pruned_when_address_triggers_compaction() {
    let (_dir, mut wallet) = plain();
    for number in 0..20 {
        wallet.draw_change(COIN_TYPE).expect("writable");
        let to = vec![(PubkeyHash::ZERO, 1_000); 2_500];
        let payment = Outgoing::new(transaction(&[OutPoint::NULL], to, number), 9);
        let recorded = wallet.record_outgoing(CHAIN, &[payment], None, |_| true);
        recorded.expect("the directory is writable");
        assert!(ids(&wallet).len() <= 7, "seven transactions reach the compaction threshold");
        assert!(fs::metadata(journal_of(&wallet)).expect("the file exists").len() < 1_300_000);
    }
}

/// New addresses go to the journal, and reach the wallet file in batches.
///
/// Covers scenario W3.
#[test]
fn addresses_are_journaled_and_never_repeated() {
    for (dir, mut one) in [plain(), encrypted()] {
        let mut made = vec![one.draw_change(COIN_TYPE).expect("unlocked")];
        let keys = fs::read(one.path()).expect("readable");
        let mut other = Wallet::open(one.path()).expect("open");
        for _ in 0..10 {
            made.push(one.draw_change(COIN_TYPE).expect("writable"));
            made.push(other.draw_change(COIN_TYPE).expect("writable"));
            made.push(one.draw(COIN_TYPE).expect("writable"));
            made.push(other.draw(COIN_TYPE).expect("writable"));
        }
        assert_eq!(fs::read(one.path()).expect("readable"), keys);
        let listed = |path: &Path| -> Vec<PubkeyHash> {
            let wallet = Wallet::open(path).expect("open");
            let all = wallet.addresses(COIN_TYPE).into_iter();
            all.map(|address| address.hash).collect()
        };
        assert_eq!(listed(one.path()), made);
        let copy = dir.path().join("copy");
        fs::copy(one.path(), &copy).expect("writable");
        fs::copy(journal_of(&one), dir.path().join("copy.sent")).expect("writable");
        let restored = dir.path().join("restored");
        Wallet::restore_file(&restored, no_data_dir(), &copy).expect("the path is vacant");
        assert_eq!(listed(&restored), made);

        made.push(one.draw(COIN_TYPE).expect("writable"));
        assert_ne!(fs::read(one.path()).expect("readable"), keys);
        made.push(other.draw(COIN_TYPE).expect("writable"));
        assert_eq!(listed(one.path()), made);
        // If an older wallet file is restored, the journal supplies the missing addresses.
        let file = fs::read(one.path()).expect("readable");
        fs::write(one.path(), &keys).expect("writable");
        assert_eq!(listed(one.path()), made);
        fs::write(one.path(), file).expect("writable");
        // Only the address revealed after the last rewrite is missing from the wallet file.
        fs::remove_file(journal_of(&one)).expect("the file exists");
        assert_eq!(listed(one.path()), made[..42]);
        made.sort_unstable();
        made.dedup();
        assert_eq!(made.len(), 43);
    }
}

/// The change gap limit grows with the wallet, so that rewriting a large file does not dominate the
/// cost of payments.
///
/// Covers scenario W3.
#[test]
fn change_gap_grows_and_covers_lost_journal() {
    let (_dir, mut wallet) = plain();
    wallet.ensure_account(COIN_TYPE).expect("unlocked");
    let grown = wallet.modify(|file, _| {
        (0..3_200).try_for_each(|_| file.accounts[0].reveal_next(Branch::Change, 1).map(drop))
    });
    grown.expect("writable");
    let path = wallet.path().to_owned();
    let keys = fs::read(&path).expect("readable");
    let mut in_journal = Vec::new();
    for _ in 0..100 {
        let new = wallet.draw_change(COIN_TYPE).expect("writable");
        if fs::read(&path).expect("readable") != keys {
            break;
        }
        in_journal.push(new);
    }
    assert_eq!(in_journal.len(), 50);

    fs::write(&path, keys).expect("writable");
    assert!(Wallet::open(&path).expect("open").owns(&in_journal[49]));
    fs::remove_file(journal_of(&wallet)).expect("the file exists");
    let mut alone = Wallet::open(&path).expect("open");
    for missing in [50, 0] {
        let mut tried = 0;
        let added = alone.discover(COIN_TYPE, LOOKAHEAD, |hash| {
            tried += 1;
            *hash == in_journal[49]
        });
        assert_eq!(added.expect("writable"), missing);
        assert_eq!(tried, missing + 2 * LOOKAHEAD as usize, "each address once");
        assert!(alone.owns(&in_journal[49]));
    }
}

#[test]
fn two_handles_share_one_journal() {
    let (_dir, mut one) = plain();
    let mut other = Wallet::open(one.path()).expect("open");
    for number in 0..10 {
        record(&mut one, sent(2 * number));
        record(&mut other, sent(2 * number + 1));
    }
    one.refresh().expect("readable");
    let all: Vec<Txid> = (0..20).map(|number| sent(number).txid).collect();
    assert_eq!((ids(&one), ids(&other)), (all.clone(), all));
}

/// Truncates the journal at every byte of its last line. Earlier entries survive, and appending
/// still works.
///
/// Covers scenario W3.
#[test]
fn torn_journal_write_loses_only_that_entry() {
    let (_dir, mut wallet) = plain();
    record(&mut wallet, sent(1));
    let log = journal_of(&wallet);
    let first = fs::read(&log).expect("readable");
    record(&mut wallet, sent(2));
    let both = fs::read(&log).expect("readable");
    for end in first.len()..both.len() {
        fs::write(&log, &both[..end]).expect("writable");
        let mut wallet = Wallet::open(wallet.path()).expect("open");
        assert_eq!(ids(&wallet), [sent(1).txid], "cut at {end}");
        record(&mut wallet, sent(3));
        let again = Wallet::open(wallet.path()).expect("open");
        assert_eq!(ids(&again), [sent(1).txid, sent(3).txid], "cut at {end}");
    }
}

/// Covers scenario W2.
#[test]
fn corrupt_and_foreign_journal_lines_are_skipped() {
    let (_dir, mut wallet) = plain();
    for number in 0..3 {
        record(&mut wallet, sent(number));
    }
    let log = journal_of(&wallet);
    let mut bytes = fs::read(&log).expect("readable");
    let second = bytes.iter().position(|byte| *byte == b'\n').expect("a line") + 50;
    bytes[second] ^= 1;
    fs::write(&log, &bytes).expect("writable");
    let again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again), [sent(0).txid, sent(2).txid]);

    let (_other_dir, mut other) = plain();
    record(&mut other, sent(3));
    fs::copy(&log, journal_of(&other)).expect("writable");
    assert!(ids(&Wallet::open(other.path()).expect("open")).is_empty());
}

#[test]
fn no_wallet_is_put_beside_the_journal_of_another() {
    let ((_dir, mut moved), (_other_dir, mut other)) = (plain(), plain());
    record_keyed(&mut moved, 1);
    let (path, journal) = (moved.path(), fs::read(journal_of(&moved)).unwrap());
    fs::remove_file(path).unwrap();
    let phrase = other.recovery_phrase().unwrap();
    for result in [
        Wallet::create(path, None).map(drop),
        Wallet::create_watch_only(path, 0).map(drop),
        Wallet::restore(path, no_data_dir(), &phrase, None, cheap()).map(drop),
        Wallet::restore_file(path, no_data_dir(), other.path()).map(drop),
        other.back_up(path),
    ] {
        assert!(matches!(result, Err(WalletError::Leftovers { .. })), "{result:?}");
    }
    assert!(!path.exists());
    assert_eq!(fs::read(journal_of(&moved)).unwrap(), journal);
}

/// Covers scenario W9.
#[test]
fn world_readable_journal_is_rejected() {
    use std::os::unix::fs::PermissionsExt;
    let (_dir, mut wallet) = plain();
    record(&mut wallet, sent(1));
    let log = journal_of(&wallet);
    let mode = |mode| fs::set_permissions(&log, fs::Permissions::from_mode(mode));
    let is = fs::metadata(&log).expect("the file exists").permissions().mode() & 0o777;
    assert_eq!(is, 0o600);
    mode(0o644).expect("ours");
    let rejected = Wallet::open(wallet.path());
    assert!(matches!(rejected, Err(WalletError::WrongMode { path, .. }) if path == log));
}

#[test]
fn backup_includes_journal() {
    let (dir, mut wallet) = plain();
    record(&mut wallet, sent(1));
    let copy = dir.path().join("copy.json");
    wallet.back_up(&copy).expect("vacant");
    record(&mut wallet, sent(2));
    let target = dir.path().join("restored.json");
    let restored = Wallet::restore_file(&target, no_data_dir(), &copy).expect("vacant");
    assert_eq!(ids(&restored), [sent(1).txid]);

    // A backup without its journal is still a valid wallet.
    fs::remove_file(dir.path().join("copy.json.sent")).expect("the file exists");
    let target = dir.path().join("again.json");
    let restored = Wallet::restore_file(&target, no_data_dir(), &copy).expect("vacant");
    assert!(ids(&restored).is_empty());
}

#[test]
fn backup_of_a_restored_wallet_continues_its_wide_searches() {
    let (dir, mut wallet) = plain();
    wallet.schedule_wide_search(CHAIN, 500).unwrap();
    let copy = dir.path().join("copy.json");
    wallet.back_up(&copy).unwrap();
    let target = dir.path().join("restored.json");
    let restored = Wallet::restore_file(&target, no_data_dir(), &copy).unwrap();
    assert!(!restored.needs_wide_search(&CHAIN, 500));
    assert!(restored.needs_wide_search(&CHAIN, 1_000_000));
}

/// An entry appended after a torn write must start on a new line.
#[test]
fn entry_after_torn_line_is_readable() {
    let (_dir, mut wallet) = plain();
    record(&mut wallet, sent(1));
    let mut log = OpenOptions::new().append(true).open(journal_of(&wallet));
    let log = log.as_mut().expect("the file exists");
    log.write_all(b"0123456789abcdef {\"sent").expect("writable");
    record(&mut wallet, sent(2));
    let again = Wallet::open(wallet.path()).expect("open");
    assert_eq!(ids(&again), ids(&wallet));
    assert_eq!(ids(&again), [sent(1).txid, sent(2).txid]);
}
