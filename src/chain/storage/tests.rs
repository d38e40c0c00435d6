//! Storage tests: checksums, schema handling and address history pagination.

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, BlockUndo, ChainId, Coin, CoinStats, Encode, OutPoint, PubkeyHash, Txid, UtxoDiff, Work,
};
use tempfile::TempDir;

use super::keys::{column, meta};
use super::{Durability, HeaderRecord, StorageError, Store};

/// A database with an entry in every column family.
fn filled() -> (TempDir, Store) {
    let dir = TempDir::new().unwrap();
    let store = Store::open(dir.path(), &ChainId::ZERO, "spec").unwrap();
    let genesis = ChainSpec::regtest().genesis_block();
    let (hash, txid) = (genesis.hash(), genesis.transactions[0].txid());
    let coin = Coin {
        value: Amount::from_units(7).unwrap(),
        pubkey_hash: PubkeyHash::from_bytes([3; 20]),
        height: 0,
        is_coinbase: true,
    };
    let mut diff = UtxoDiff::default();
    diff.create(OutPoint { txid, vout: 0 }, coin);
    let record = HeaderRecord {
        header: genesis.header,
        height: 0,
        chainwork: Work::ZERO,
        base: genesis.header.bits,
        latest_time: genesis.header.time,
        state: super::BodyState::Connected,
        received: Some(0),
        tx_count: Some(1),
    };
    let mut batch = store.batch();
    batch.put_header(&hash, &record);
    batch.put_body(&hash, 0, &genesis.to_bytes());
    batch.put_hints(&hash, 0, &[5; 32]);
    batch.put_active(&hash, 0, &BlockUndo { spent: vec![coin] }, &[txid]);
    batch.put_history(&coin.pubkey_hash, 0, 0, &txid);
    batch.apply(&diff, &CoinStats::EMPTY);
    store.commit(batch, Durability::Buffered).unwrap();
    (dir, store)
}

/// A lab has hundreds of databases, which together would reserve gigabytes.
#[cfg(unix)]
#[test]
fn small_database_reserves_little_disk_space() {
    use std::os::unix::fs::MetadataExt;

    let (dir, _store) = filled();
    let files = std::fs::read_dir(dir.path()).unwrap();
    let sectors = files.map(|file| file.unwrap().metadata().unwrap().blocks());
    let bytes = 512 * sectors.sum::<u64>();
    assert!((1..1 << 20).contains(&bytes), "{bytes} bytes");
}

/// A lock file that cannot be opened, for example one created by root, must not be reported as held
/// by another process.
#[test]
fn unopenable_lock_file_is_not_reported_as_in_use() {
    let (dir, store) = filled();
    let open = || Store::open(dir.path(), &ChainId::ZERO, "spec");
    assert!(matches!(open(), Err(StorageError::InUse(_))));
    drop(store);
    std::fs::remove_file(dir.path().join("LOCK")).unwrap();
    std::fs::create_dir(dir.path().join("LOCK")).unwrap();
    assert!(matches!(open(), Err(StorageError::Database(_))));
}

#[test]
fn only_a_held_lock_is_reported_as_in_use() {
    let report = |reason: &str| {
        let message = format!("IO error: While lock file: /data/db/LOCK: {reason}");
        let error = StorageError::from_lock_failure(&message, "/data/db".as_ref());
        error.unwrap().to_string()
    };
    for held in ["Resource temporarily unavailable", "Permission denied"] {
        assert_eq!(report(held), "data directory /data/db is in use by another process");
    }
    for other in ["No locks available", "Function not implemented"] {
        let start = format!("/data/db: cannot lock the database: {other}; use a --datadir");
        assert!(report(other).starts_with(&start), "{}", report(other));
    }
}

#[test]
fn checkpoint_outlives_the_destroyed_database() {
    let (dir, store) = filled();
    let copy = TempDir::new().unwrap();
    let path = copy.path().join("db");
    store.checkpoint(&path).unwrap();
    let entries = store.dump();
    let result = super::destroy(dir.path());
    assert!(matches!(result, Err(StorageError::InUse(_))), "{result:?}");
    drop(store);
    super::destroy(dir.path()).unwrap();
    assert!(!dir.path().join("CURRENT").exists());
    let restored = Store::open(&path, &ChainId::ZERO, "spec").unwrap();
    assert_eq!(restored.dump(), entries);
}

/// Exercises every typed read and returns the first error.
fn read_all(store: &Store) -> Result<(), StorageError> {
    let genesis = ChainSpec::regtest().genesis_block();
    let (hash, txid) = (genesis.hash(), genesis.transactions[0].txid());
    let owner = PubkeyHash::from_bytes([3; 20]);
    assert!(store.coin_stats()?.is_some());
    assert_eq!(store.headers().collect::<Result<Vec<_>, _>>()?.len(), 1);
    assert_eq!(store.body(&hash)?, Some(genesis));
    assert_eq!(store.hints(&hash)?, Some(vec![5; 32]));
    assert_eq!(store.undo(&hash)?.unwrap().spent.len(), 1);
    assert_eq!(store.hash_at(0)?, Some(hash));
    assert!(store.coins(&[OutPoint { txid, vout: 0 }])?[0].is_some());
    assert_eq!(store.all_coins().collect::<Result<Vec<_>, _>>()?.len(), 1);
    let coins: Result<Vec<_>, _> = store.each_address_coin(&owner).collect();
    assert_eq!(coins?.len(), 1);
    assert_eq!(store.history_since(&owner, 0, 9)?, [(0, 0, txid)]);
    let newest_first: Result<Vec<_>, _> = store.each_history_before(&owner, None).collect();
    assert_eq!(newest_first?, [(0, 0, txid)]);
    assert_eq!(store.history_len(&owner)?, 1);
    assert_eq!(store.each_address_coin(&owner).count(), 1);
    assert!(store.transaction(&txid)?.is_some());
    Ok(())
}

fn corrupt_column(error: &StorageError) -> &'static str {
    match error {
        StorageError::Damaged { column, .. } => column,
        other => panic!("{other}"),
    }
}

/// Covers scenario D7.
#[test]
fn flipped_bit_in_value_is_detected() {
    let (_dir, store) = filled();
    read_all(&store).unwrap();
    let entries = store.dump();
    for name in column::ALL {
        assert!(entries.iter().any(|(column, ..)| *column == name), "{name}");
    }
    for (column, key, entry) in &entries {
        if *column == column::META && *key != meta::COIN_STATS {
            // The identity records are checked when the database is opened.
            continue;
        }
        let last = entry.len() - 1;
        for at in [0, last / 2, last - 4, last] {
            let mut changed = entry.clone();
            changed[at] ^= 0x10;
            store.put_raw(column, key, &changed);
            let error = read_all(&store).expect_err(column);
            assert_eq!(corrupt_column(&error), *column);
        }
        store.put_raw(column, key, &entry[..3]);
        assert_eq!(corrupt_column(&read_all(&store).unwrap_err()), *column);
        store.put_raw(column, key, entry);
    }
    read_all(&store).unwrap();
}

/// A value and its checksum, copied to another key, fail verification.
///
/// Covers scenario D7.
#[test]
fn value_moved_to_another_key_is_detected() {
    let (_dir, store) = filled();
    let entries = store.dump();
    let (_, _, coin) = entries.iter().find(|(name, ..)| *name == column::COINS).unwrap();
    let elsewhere = OutPoint { txid: Txid::from_bytes([8; 32]), vout: 0 };
    store.put_raw(column::COINS, &super::keys::outpoint(&elsewhere), coin);
    let error = store.coins(&[elsewhere]).unwrap_err();
    assert_eq!(corrupt_column(&error), column::COINS);
}

/// Hints share a column family with the bodies, but a repair never takes them for one, and a block
/// can be read without them.
#[test]
fn hints_are_optional_and_are_not_bodies() {
    let (_dir, store) = filled();
    let genesis = ChainSpec::regtest().genesis_block();
    let hash = genesis.hash();
    let mut bodies = Vec::new();
    store.scan_bodies(&mut |height, hash| bodies.push((height, hash)));
    assert_eq!(bodies, [(0, hash)]);

    let key = super::keys::hints(0, &hash);
    store.put_raw(column::BODIES, &key, b"nonsense");
    assert_eq!(store.body(&hash).unwrap(), Some(genesis));
    let scans = store.scan_all(&mut |_| {});
    let corrupt = scans.iter().filter(|(_, scan)| scan.unreadable > 0);
    assert_eq!(corrupt.map(|(name, _)| *name).collect::<Vec<_>>(), [column::BODIES]);

    store.delete_raw(column::BODIES, &key);
    let mut batch = store.batch();
    batch.put_hints(&hash, 0, &[]);
    store.commit(batch, Durability::Buffered).unwrap();
    assert_eq!(store.hints(&hash).unwrap(), None);
}

#[test]
fn rewriting_hints_changes_nothing_else() {
    let (_dir, store) = filled();
    let hash = ChainSpec::regtest().genesis_block().hash();
    let mut others = store.dump();
    others.retain(|(_, key, _)| *key != super::keys::hints(0, &hash));
    assert_eq!(store.rewrite_hints(|hints| hints.repeat(2)).unwrap(), 1);
    assert_eq!(store.hints(&hash).unwrap(), Some(vec![5; 64]));
    assert_eq!(store.rewrite_hints(|_| Vec::new()).unwrap(), 1);
    assert_eq!(store.dump(), others);
}

#[test]
fn coins_are_encoded_and_decoded_as_serde_does() {
    // The numbers cover every length of a variable-length integer.
    let spent = (0..300_u32).map(|number| Coin {
        value: Amount::from_units(1 << (number % 50)).unwrap(),
        pubkey_hash: quarry_core::primitives::hash160(&number.to_le_bytes()),
        height: 1 << (number % 32),
        is_coinbase: number % 3 == 0,
    });
    let spent = spent.collect();
    for undo in [BlockUndo::default(), BlockUndo { spent }] {
        assert_eq!(super::records::encode_undo(&undo), super::codec::encode(&undo));
        for coin in undo.spent {
            assert_eq!(
                super::records::decode_coin(&[], &super::codec::encode(&coin)).unwrap(),
                coin
            );
        }
    }
}

#[test]
fn malformed_coin_is_rejected() {
    let encode = |units: u64, flag: u8| super::codec::encode(&(units, [3_u8; 20], 9_u32, flag));
    let valid = encode(7, 1);
    super::records::decode_coin(&[], &valid).unwrap();
    let short = valid[..valid.len() - 1].to_vec();
    let long = [&valid[..], &[0]].concat();
    for bytes in [encode(u64::MAX, 1), encode(7, 2), short, long] {
        let error = super::records::decode_coin(&[], &bytes).unwrap_err();
        assert_eq!(corrupt_column(&error), column::COINS);
    }
}

/// A reorg deletes and rewrites the same index entries in one batch, which sorts them by key.
#[test]
fn last_change_to_a_key_in_a_batch_takes_effect() {
    let (_dir, store) = filled();
    let owner = |number: u8| PubkeyHash::from_bytes([100 + number % 3; 20]);
    let txid = |number: u8| Txid::from_bytes([number; 32]);
    let mut batch = store.batch();
    for round in 0..9 {
        for number in (0..200).rev() {
            if (round + number) % 2 == 0 {
                batch.put_history(&owner(number), 1, number.into(), &txid(round));
            } else {
                batch.delete_history(&owner(number), 1, number.into());
            }
        }
    }
    store.commit(batch, Durability::Buffered).unwrap();
    for first in 0..3 {
        let kept = (first..200).step_by(3).filter(|number| number % 2 == 0);
        let expected: Vec<_> = kept.map(|number| (1, u32::from(number), txid(8))).collect();
        assert_eq!(store.history_since(&owner(first), 0, 200).unwrap(), expected);
    }
}

/// RocksDB creates column families one at a time, so a crash can leave only some of them.
///
/// Covers scenario D1.
#[test]
fn interrupted_database_creation_is_recognized() {
    let dir = TempDir::new().unwrap();
    assert!(!Store::lacks_columns(dir.path()), "no database exists yet");
    let mut options = rocksdb::Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    drop(rocksdb::DB::open_cf(&options, dir.path(), [column::META]).unwrap());
    assert!(Store::lacks_columns(dir.path()));
    let store = Store::open(dir.path(), &ChainId::ZERO, "spec").unwrap();
    assert!(!Store::lacks_columns(dir.path()));
    assert!(store.is_blank().unwrap());
    assert!(!filled().1.is_blank().unwrap());
}

/// A database that lost its schema version must not be labelled with the network that opens it.
/// Otherwise a reindex for its real network would reject its blocks.
///
/// Covers scenario D9.
#[test]
fn non_empty_database_without_schema_version_is_rejected() {
    let (dir, store) = filled();
    store.delete_raw(column::META, meta::SCHEMA);
    let entries = store.dump();
    drop(store);
    let other = ChainId::from_bytes([1; 32]);
    let error = Store::open(dir.path(), &other, "other").err().unwrap();
    assert_eq!(corrupt_column(&error), column::META);
    assert!(Store::open_read_only(dir.path()).unwrap().dump() == entries);
}

/// Covers scenario D9.
#[test]
fn schema_that_no_release_wrote_is_corruption() {
    let (dir, store) = filled();
    let older = super::UPGRADABLE_SCHEMA - 1;
    store.put_raw(column::META, meta::SCHEMA, &older.to_be_bytes());
    drop(store);
    let error = Store::open(dir.path(), &ChainId::ZERO, "spec").err().unwrap();
    assert_eq!(corrupt_column(&error), column::META);
}

/// Reading one page of a million-entry history does not scan the other entries.
///
/// Covers scenario R9.
#[test]
fn history_page_does_not_scan_whole_history() {
    const ENTRIES: u32 = 1_000_000;
    const PAGE: usize = 50;
    let (_dir, store) = filled();
    let owner = PubkeyHash::from_bytes([9; 20]);
    let txid = |number: u32| {
        let mut bytes = [0; 32];
        bytes[..4].copy_from_slice(&number.to_le_bytes());
        Txid::from_bytes(bytes)
    };
    // A thousand transactions in each of a thousand blocks.
    let entry = |number: u32| (number / 1_000, number % 1_000, txid(number));
    for block in 0..ENTRIES / 1_000 {
        let mut batch = store.batch();
        for number in block * 1_000..(block + 1) * 1_000 {
            let (height, index, txid) = entry(number);
            batch.put_history(&owner, height, index, &txid);
        }
        store.commit(batch, Durability::Buffered).unwrap();
    }
    let begin = std::time::Instant::now();
    let mut pages = 0;
    for newest in [ENTRIES, ENTRIES / 2, 1_007, PAGE as u32 / 2] {
        let (height, index, _) = entry(newest);
        let before = (newest < ENTRIES).then_some((height, index));
        let page = store.each_history_before(&owner, before).take(PAGE);
        let page: Vec<_> = page.map(Result::unwrap).collect();
        let oldest = newest.saturating_sub(PAGE as u32);
        let expected: Vec<_> = (oldest..newest).rev().map(entry).collect();
        assert_eq!(page, expected, "before {newest}");
        pages += 1;
    }
    let by_page = begin.elapsed() / pages;
    let begin = std::time::Instant::now();
    assert_eq!(store.history_len(&owner).unwrap(), ENTRIES as usize);
    let all = begin.elapsed();
    assert!(by_page < all / 10, "{by_page:?} for a page, {all:?} for all");
}

#[test]
fn history_filter_passes_every_used_address_even_behind_deleted_entries() {
    let (_dir, store) = filled();
    let address = |byte| PubkeyHash::from_bytes([byte; 20]);
    let passed = || {
        let mut filter = store.history_filter();
        let shuffled = (0..=u8::MAX).map(|byte| byte.wrapping_mul(77));
        let mut passed: Vec<u8> = shuffled.filter(|byte| filter(&address(*byte))).collect();
        passed.sort_unstable();
        passed
    };
    let mut batch = store.batch();
    for byte in [0, 100, 104, 255] {
        batch.put_history(&address(byte), 1_000, 0, &Txid::ZERO);
    }
    store.commit(batch, Durability::Buffered).unwrap();
    assert_eq!(passed(), [0, 3, 100, 104, 255]);

    let mut batch = store.batch();
    for height in 0..1_000 {
        batch.delete_history(&address(104), height, 0);
    }
    store.commit(batch, Durability::Buffered).unwrap();
    // The seeks that reach the deleted entries give up.
    assert_eq!(passed(), [0, 3, 100, 101, 102, 103, 104, 255]);
}
