//! On-disk behaviour: database identity, fsync policy and SST file count.

use std::sync::Arc;

use super::engine::Engine;
use super::*;
use crate::storage::{Durability, Store};

/// Covers scenario D9.
#[test]
fn locked_or_other_network_database_is_rejected() {
    let chain = TestChain::new();
    let rejected = open(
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
    assert!(matches!(rejected, Err(ChainError::Storage(crate::storage::StorageError::InUse(_)))));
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
///
/// Covers scenario D1.
#[test]
fn database_without_blocks_is_not_corrupt() {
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
///
/// Covers scenario D7.
#[test]
fn inspect_detects_lost_entry_by_count() {
    let chain = TestChain::new();
    chain.extend(5);
    let (spec, store) = (chain.reader().spec(), chain.reader().store());
    let is_consistent = || {
        let found = inspect(chain.dir.path(), spec, true, &mut |_| {}).unwrap();
        let found = found.expect("there are blocks");
        found.contradiction.is_none() && found.miscounted().next().is_none()
    };
    assert!(is_consistent());
    for (column, key, entry) in store.dump() {
        if matches!(column, "coins" | "address_coins" | "heights" | "undo") {
            store.delete_raw(column, &key);
            assert!(!is_consistent(), "{column}/{}", hex::encode(&key));
            store.put_raw(column, &key, &entry);
        }
    }
    assert!(is_consistent());
}

/// Each run that writes leaves small SST files. Compaction at startup keeps their number bounded.
#[test]
fn many_restarts_leave_few_sst_files() {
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
    assert_consistent(&chain);
}

/// A series of blocks is fsynced at its last block, and every 500 blocks in between.
#[test]
fn deferred_commits_are_fsynced_periodically_and_at_the_last_block() {
    let dir = tempfile::tempdir().unwrap();
    let spec = ChainSpec::regtest();
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    let mut engine = Engine::open(store, spec.into(), EventLog::default(), true).unwrap();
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

/// A series of blocks may defer the fsync, but reorgs and manual changes must be durable before
/// they are acknowledged.
///
/// Covers scenario B21.
#[test]
fn reorgs_and_manual_changes_are_fsynced_during_ibd() {
    let source = TestChain::new();
    let blocks = source.extend(3);
    let spec = source.reader().spec();
    let dir = tempfile::tempdir().unwrap();
    let much_later = u64::from(blocks[2].header.time) + 1_000_000;
    let store = Store::open(dir.path(), &spec.chain_id(), &spec.to_toml()).unwrap();
    let log = EventLog::default();
    let mut engine = Engine::open(store, Arc::clone(spec), log, true).unwrap();
    let connect = |engine: &mut Engine, blocks: &[Block]| {
        for block in blocks {
            let block = PreparedBlock::received(Arc::new(block.clone()));
            engine.accept_block(block.defer_sync(), much_later).unwrap();
        }
    };
    connect(&mut engine, &blocks);
    assert!(engine.has_unsynced());
    engine.invalidate(&blocks[1].hash()).unwrap();
    assert!(!engine.has_unsynced(), "invalidation is fsynced");
    engine.reconsider(&blocks[1].hash()).unwrap();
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
fn block_with_deferred_sync_is_accepted_and_persisted() {
    let mut chain = TestChain::new();
    let first = chain.block_on(tip(&chain), Vec::new(), 0);
    let accepted = chain
        .handle()
        .submit_prepared_blocking(PreparedBlock::received(first.clone().into()).defer_sync());
    assert_eq!(accepted, Ok(BlockAccepted::NewTip { height: 1 }));
    chain.extend(1);
    chain.restart();
    assert_eq!(chain.reader().tip().height, 2);
    assert_eq!(chain.reader().hash_at(1), Some(first.hash()));
    assert_consistent(&chain);
}

#[test]
fn stored_blocks_round_trip() {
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
