//! On-disk behaviour: database identity, fsync policy and SST file count.

use std::sync::Arc;

use super::engine::Engine;
use super::*;
use crate::storage::{Durability, Store};

#[test]
fn d09_another_network_and_schema_are_refused() {
    let chain = TestChain::new();
    let refused = open(
        chain.dir.path(),
        ChainSpec {
            target_spacing: 7,
            name: "unit".into(),
            coinbase_maturity: 1,
            ..ChainSpec::regtest()
        },
        ChainOptions::default(),
    );
    // The running chain holds the lock, which is checked before the network.
    assert!(matches!(
        refused,
        Err(ChainError::Storage(crate::storage::StorageError::InUse(_)))
    ));
    let dir = {
        let mut chain = chain;
        chain.extend(1);
        std::mem::replace(&mut chain.dir, tempfile::TempDir::new().unwrap())
    };
    let other = ChainSpec {
        target_spacing: 7,
        name: "unit".into(),
        coinbase_maturity: 1,
        ..ChainSpec::regtest()
    };
    match open(dir.path(), other, ChainOptions::default()) {
        Err(ChainError::OtherNetwork { differences, .. }) => {
            assert_eq!(differences, ["target_spacing: 600 / 7"])
        }
        other => panic!("{:?}", other.map(|_| ())),
    }
}

/// A crash during database creation can leave it without identity records or without a genesis
/// block.
#[test]
fn d01_a_database_without_a_block_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let spec = ChainSpec::regtest();
    let look = || inspect(dir.path(), &spec, true, &mut |_| {}).unwrap();
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    assert_eq!(look(), None);
    assert_eq!(stored_spec(dir.path()).unwrap(), spec.to_toml());
    for key in [&b"schema"[..], b"chain-id", b"spec"] {
        store.delete_raw("meta", key);
    }
    drop(store);
    assert_eq!(look(), None);
    assert!(stored_spec(dir.path()).is_err());

    let (handle, writer) = open(dir.path(), spec.clone(), ChainOptions::default()).unwrap();
    handle.stop_blocking();
    drop(handle);
    writer.join().unwrap();
    let stats = look().and_then(|found| found.stats);
    assert_eq!(stats.map(|stats| stats.height), Some(0));
    // A database that lost its UTXO set statistics must not be treated as new.
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    store.delete_raw("meta", b"coin-stats");
    drop(store);
    let found = look().expect("there are blocks");
    assert!(found.contradiction.is_some(), "{found:?}");
}

/// A lost entry has no checksum to fail, so `inspect` must detect it by counting entries.
#[test]
fn d07_a_lost_row_is_found_by_counting() {
    let chain = TestChain::new();
    chain.extend(5);
    let (spec, store) = (chain.reader().spec(), chain.reader().store());
    let is_sound = || {
        let found = inspect(chain.dir.path(), spec, true, &mut |_| {}).unwrap();
        let found = found.expect("there are blocks");
        found.contradiction.is_none() && found.miscounted().next().is_none()
    };
    assert!(is_sound());
    for (column, key, row) in store.dump() {
        if matches!(column, "coins" | "address_coins" | "heights" | "undo") {
            store.delete_raw(column, &key);
            assert!(!is_sound(), "{column}/{}", hex::encode(&key));
            store.put_raw(column, &key, &row);
        }
    }
    assert!(is_sound());
}

/// Each run that writes leaves small SST files. Compaction at startup keeps their number bounded.
#[test]
fn many_short_sessions_leave_few_files() {
    let mut chain = TestChain::new();
    for _ in 0..40 {
        chain.extend(1);
        chain.restart();
    }
    let files = std::fs::read_dir(chain.dir.path()).unwrap();
    let tables = files.filter(|file| {
        let path = file.as_ref().unwrap().path();
        path.extension().is_some_and(|ending| ending == "sst")
    });
    let count = tables.count();
    assert!(count <= 9 * 10, "{count} files after 40 sessions");
    assert_eq!(chain.reader().tip().height, 40);
    assert_sound(&chain);
}

/// A series of blocks is fsynced at its last block, and every 500 blocks in between.
#[test]
fn only_the_last_of_blocks_that_follow_each_other_waits_for_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let spec = ChainSpec::regtest();
    let now = u64::from(spec.genesis.time);
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    let mut engine = Engine::open(store, spec.into(), EventLog::default(), true, now).unwrap();
    for _ in 0..2 {
        assert_eq!(engine.durability(1, false), Durability::Synced);
        for _ in 1..500 {
            assert_eq!(engine.durability(1, true), Durability::Buffered);
        }
        assert_eq!(engine.durability(1, true), Durability::Synced);
    }
    assert_eq!(engine.durability(1, true), Durability::Buffered);
    assert_eq!(engine.durability(1, false), Durability::Synced);
    engine.sync_writes = false;
    assert_eq!(engine.durability(1, false), Durability::Buffered);
}

/// Connecting old blocks may defer the fsync, but reorgs and manual changes must be durable before
/// they are acknowledged.
#[test]
fn b21_leaving_old_blocks_waits_for_the_disk() {
    let source = TestChain::new();
    let blocks = source.extend(3);
    let spec = source.reader().spec();
    let dir = tempfile::tempdir().unwrap();
    let much_later = u64::from(blocks[2].header.time) + 1_000_000;
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    let log = EventLog::default();
    let mut engine = Engine::open(store, Arc::clone(spec), log, true, much_later).unwrap();
    let connect = |engine: &mut Engine, blocks: &[Block]| {
        for block in blocks {
            let block = PreparedBlock::received(Arc::new(block.clone()));
            engine.accept_block(block, much_later).unwrap();
        }
    };
    connect(&mut engine, &blocks);
    assert!(engine.has_unsynced());
    engine.invalidate(&blocks[1].hash(), much_later).unwrap();
    assert!(!engine.has_unsynced(), "invalidation is fsynced");
    engine.reconsider(&blocks[1].hash(), much_later).unwrap();
    assert!(!engine.has_unsynced(), "reconsideration is fsynced");
    let more = source.extend(1);
    connect(&mut engine, &more);
    assert!(engine.has_unsynced());
    let fork = branch(&source, blocks[0].hash(), 4, 1);
    connect(&mut engine, &fork);
    assert_eq!(engine.stats.tip, fork[3].hash());
    assert!(!engine.has_unsynced(), "a reorg is fsynced");
}

#[test]
fn a_followed_block_is_taken_like_any_other() {
    let mut chain = TestChain::new();
    let first = chain.block_on(tip(&chain), Vec::new(), 0);
    let taken = chain.handle().submit_followed_block_blocking(first.clone());
    assert_eq!(taken, Ok(BlockAccepted::NewTip { height: 1 }));
    chain.extend(1);
    chain.restart();
    assert_eq!(chain.reader().tip().height, 2);
    assert_eq!(chain.reader().hash_at(1), Some(first.hash()));
    assert_sound(&chain);
}

#[test]
fn regtest_blocks_survive_their_bytes() {
    let chain = TestChain::new();
    let blocks = chain.extend(3);
    for block in blocks {
        let bytes = chain.reader().raw_block(&block.hash()).unwrap().unwrap();
        assert_eq!(bytes, block.to_bytes());
        assert_eq!(Block::from_bytes(&bytes).unwrap(), block);
    }
    assert_eq!(chain.reader().coin_stats().unwrap().total, 150 * COIN);
    assert_eq!(Amount::from_units(150 * COIN).unwrap().to_string(), "150");
}
