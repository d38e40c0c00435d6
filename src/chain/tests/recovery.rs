//! Detection of corruption that RocksDB does not notice, and recovery by reindexing.

use super::*;
use crate::storage::{BodyState, StorageError, Store};

/// The column families derived from the active chain.
const DERIVED: [&str; 6] =
    ["heights", "undo", "coins", "address_coins", "address_history", "transactions"];

/// ```text
/// 0 ── a1 ── … ── a9 ── a10 (two spends)   active
///       └── b2                              a side branch
/// ```
pub(super) fn busy_chain() -> (TestChain, Vec<Block>) {
    let chain = TestChain::new();
    let mut blocks = chain.extend(9);
    let spends = vec![
        pay(1, &[coinbase_coin(&blocks[0])], &[(2, 20 * COIN), (3, 29 * COIN)]),
        pay(1, &[coinbase_coin(&blocks[1]), coinbase_coin(&blocks[2])], &[(2, 99 * COIN)]),
    ];
    let block = chain.block_on(tip(&chain), spends, 0);
    chain.submit(&block).unwrap();
    blocks.push(block);
    let side = chain.block_on(blocks[0].hash(), Vec::new(), 7);
    chain.submit(&side).unwrap();
    assert_consistent(&chain);
    (chain, blocks)
}

/// Reindexes `source` into a new directory in `runs` runs, cancelling all but the last.
pub(super) fn rebuilt(source: &TestChain, runs: u64) -> (tempfile::TempDir, Reindexed) {
    let target = tempfile::TempDir::new().unwrap();
    let spec = source.reader().spec();
    for run in 1..=runs {
        let mut go_on = |done: u64, total: u64| run == runs || done < total * run / runs;
        let outcome = reindex(source.dir.path(), false, target.path(), spec, &mut go_on).unwrap();
        match outcome {
            Outcome::Stopped => assert!(run < runs, "run {run} of {runs}"),
            Outcome::Done(done) => {
                assert!(run == runs, "run {run} of {runs}");
                return (target, done);
            }
        }
    }
    unreachable!("the last run is not cancelled")
}

/// The key of a block's body and undo data.
fn key_of(height: u32, block: &Block) -> Vec<u8> {
    [&height.to_be_bytes(), &block.hash().as_bytes()[..]].concat()
}

/// All entries of the database in `dir` that depend only on the active chain.
fn state_in(dir: &std::path::Path) -> Vec<(&'static str, Vec<u8>, Vec<u8>)> {
    let mut entries = Store::open_read_only(dir).unwrap().dump();
    entries.retain(|(column, key, _)| !is_of_any_branch(column, key));
    entries
}

/// Covers scenario D10.
#[test]
fn resumed_reindex_gives_same_chain() {
    let (chain, _) = busy_chain();
    let expected = active_state(&chain);
    for runs in [1, 2, 10] {
        let (dir, done) = rebuilt(&chain, runs);
        assert!(done.is_complete(), "{done:?}");
        assert_eq!((done.blocks, done.invalid), (11, 0));
        assert_eq!(done.stats, chain.reader().coin_stats().unwrap());
        assert!(state_in(dir.path()) == expected, "{runs} runs");
    }
}

/// ```text
/// 0 ── a1 ── a2      first received, active
///  └── b1 ── b2      equal work
/// ```
///
/// Covers scenario D10.
#[test]
fn reindex_preserves_tie_break() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    // The order of reception decides, whichever hash is lower.
    let branches = [branch(&chain, genesis, 2, 1), branch(&chain, genesis, 2, 2)];
    for block in branches.iter().flatten() {
        chain.submit(block).unwrap();
    }
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!(done.stats.tip, branches[0][1].hash());
    assert_eq!(done.stats.tip, tip(&chain));
}

/// `preciousblock` can give a block a lower sequence number than its parent's.
/// ```text
/// 0 ── a1 ── a2 ── a3
///  └── b1 ── b2        preferred before a3 arrived
/// ```
///
/// Covers scenario D10.
#[test]
fn reindex_imports_precious_block_after_its_parent() {
    let chain = TestChain::new();
    let genesis = tip(&chain);
    let a = chain.extend(2);
    let b = branch(&chain, genesis, 2, 1);
    for block in &b {
        chain.submit(block).unwrap();
    }
    chain.handle().prefer_block_blocking(b[1].hash()).unwrap();
    assert_eq!(tip(&chain), b[1].hash());
    let a3 = chain.block_on(a[1].hash(), Vec::new(), 0);
    chain.submit(&a3).unwrap();
    let (_dir, done) = rebuilt(&chain, 1);
    assert!(done.is_complete(), "{done:?}");
    assert_eq!((done.blocks, done.stats.tip), (5, a3.hash()));
}

/// A block whose height index entry or header record is lost must still be imported before its
/// descendants.
/// ```text
/// 0 ── a1 ── … ── a5 ── … ── a10   the height of a5 is lost
///       └── c2 ── c3                the header of c2 is corrupt
/// ```
///
/// Covers scenario D7.
#[test]
fn reindex_recovers_descendants_of_block_with_lost_index_entry() {
    let (chain, blocks) = busy_chain();
    let expected = active_state(&chain);
    let side = branch(&chain, blocks[0].hash(), 2, 8);
    for block in &side {
        chain.submit(block).unwrap();
    }
    let store = chain.reader().store();
    store.delete_raw("heights", &5_u32.to_be_bytes());
    store.put_raw("headers", side[0].hash().as_bytes(), b"nonsense");
    let (dir, done) = rebuilt(&chain, 1);
    assert!(done.is_complete(), "{done:?}");
    assert_eq!((done.blocks, done.stats.tip), (13, blocks[9].hash()));
    assert!(state_in(dir.path()) == expected);
}

/// Covers scenario D7.
#[test]
fn lost_entry_is_detected_by_audit_and_repaired_by_reindex() {
    let (chain, blocks) = busy_chain();
    let expected = active_state(&chain);
    let store = chain.reader().store();
    for (column, key, entry) in store.dump() {
        if !DERIVED.contains(&column) {
            continue;
        }
        store.delete_raw(column, &key);
        let audit = chain.reader().audit(&mut |_| {}).unwrap();
        assert!(!audit.is_consistent(), "{column}/{}", hex::encode(&key));
        store.put_raw(column, &key, &entry);
    }
    assert_consistent(&chain);
    let lost = blocks[3].hash();
    let entries = store.dump();
    let entry = entries.iter().find(|(_, key, _)| *key == lost.as_bytes());
    let (column, key, entry) = entry.expect("the header is stored");
    store.delete_raw(column, key);
    let audit = chain.reader().audit(&mut |_| {}).unwrap();
    let named = format!("height 4: the header of {lost} is missing");
    assert_eq!(audit.faults.first(), Some(&named));
    store.put_raw(column, key, entry);
    for (column, key, _) in store.dump() {
        if DERIVED.contains(&column) {
            store.delete_raw(column, &key);
        }
    }
    let (dir, done) = rebuilt(&chain, 1);
    assert!(state_in(dir.path()) == expected);
    assert_eq!(done.stats.tip, blocks[9].hash());
}

/// A deleted entry that reappears has a valid checksum, so only the audit's digests detect it.
///
/// Covers scenario D7.
#[test]
fn audit_detects_resurrected_entry() {
    let chain = TestChain::new();
    let blocks = chain.extend(2);
    let before = active_state(&chain);
    let spend = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 50 * COIN)]);
    let block = chain.block_on(tip(&chain), vec![spend], 0);
    chain.submit(&block).unwrap();
    let after = active_state(&chain);
    let store = chain.reader().store();
    let mut gone = before.iter().filter(|(column, key, _)| {
        !after.iter().any(|(other, name, _)| other == column && name == key)
    });
    let (column, key, entry) = gone.next().expect("a spent coin");
    store.put_raw(column, key, entry);
    assert!(!chain.reader().audit(&mut |_| {}).unwrap().is_consistent());
}

/// The startup check detects the loss of any record of the tip.
///
/// Covers scenario D7.
#[test]
fn startup_check_rejects_inconsistent_tip() {
    let (chain, blocks) = busy_chain();
    let genesis = chain.reader().spec().genesis_block().hash();
    let store = chain.reader().store();
    let check = || verify::startup::check_tip(store, &genesis);
    check().unwrap();
    let last = blocks[9].hash();
    let txid = blocks[9].transactions[1].txid();
    for (column, key) in [
        ("meta", b"coin-stats".to_vec()),
        ("heights", 0_u32.to_be_bytes().to_vec()),
        ("heights", 10_u32.to_be_bytes().to_vec()),
        ("headers", last.as_bytes().to_vec()),
        ("bodies", key_of(10, &blocks[9])),
        ("undo", key_of(10, &blocks[9])),
        ("transactions", txid.as_bytes().to_vec()),
    ] {
        let entries = store.dump();
        let entry = entries.iter().find(|(name, found, _)| *name == column && *found == key);
        let (_, _, entry) = entry.expect("the entry exists");
        store.delete_raw(column, &key);
        let error = check().map(|_| ()).expect_err(column);
        assert!(matches!(error, ChainError::Damaged(_)), "{column}: {error}");
        store.put_raw(column, &key, entry);
    }
    check().unwrap();
}

/// Covers scenario D6.
#[test]
fn corrupt_block_loses_only_its_descendants() {
    let (chain, blocks) = busy_chain();
    let store = chain.reader().store();
    // Lost headers are recovered from the bodies.
    store.put_raw("headers", blocks[3].hash().as_bytes(), b"nonsense");
    store.delete_raw("headers", blocks[5].hash().as_bytes());
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.stats.height, done.damaged, done.above_gap), (10, 0, 0));
    // A corrupt body cannot be recovered.
    store.put_raw("bodies", &key_of(7, &blocks[6]), b"nonsense");
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.stats.height, done.damaged, done.above_gap), (6, 1, 3));
    assert_eq!(done.old_height, Some(10));
    // With both header and body corrupt, the block is counted once, and its descendants are
    // skipped.
    store.put_raw("headers", blocks[6].hash().as_bytes(), b"nonsense");
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.stats.height, done.damaged, done.above_gap), (6, 1, 3));
}

/// Headers and height index entries are lost above some block, but all bodies are intact. The
/// reindex must recover those blocks, because the old database is deleted after a complete run.
///
/// Covers scenario D7.
#[test]
fn reindex_finds_unindexed_blocks_from_utxo_set_tip() {
    for first_lost in [1, 8] {
        let (chain, blocks) = busy_chain();
        let expected = active_state(&chain);
        let store = chain.reader().store();
        for (height, block) in (1_u32..).zip(&blocks).skip(first_lost - 1) {
            store.delete_raw("headers", block.hash().as_bytes());
            store.delete_raw("heights", &height.to_be_bytes());
        }
        let (dir, done) = rebuilt(&chain, 1);
        assert_eq!((done.old_height, done.stats.height), (Some(10), 10));
        assert!(done.is_complete(), "{done:?}");
        assert!(state_in(dir.path()) == expected, "from {first_lost} on");
    }
}

/// A reindex revalidates blocks that were marked invalid.
///
/// Covers scenario D7.
#[test]
fn reindex_clears_wrong_invalid_flag() {
    let (chain, blocks) = busy_chain();
    chain.handle().invalidate_block_blocking(blocks[4].hash()).unwrap();
    assert_eq!(chain.reader().tip().height, 4);
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!(done.stats.tip, blocks[9].hash());
}

/// Covers scenario D7.
#[test]
fn revalidation_reports_differing_entry() {
    let (chain, blocks) = busy_chain();
    let check = || {
        let scratch = tempfile::TempDir::new().unwrap();
        let found = chain.reader().revalidate(scratch.path(), &mut |_, _| true);
        found.unwrap().unwrap()
    };
    assert!(check().is_consistent());
    let store = chain.reader().store();
    let key = key_of(3, &blocks[2]);
    store.delete_raw("undo", &key);
    let found = check();
    assert!(!found.is_consistent() && found.difference_count == 1);
    assert_eq!(found.differences[0].column, "undo");
    assert_eq!(found.differences[0].key, hex::encode(key));
    assert_eq!(found.differences[0].what, "is missing");
}

/// Covers scenario D9.
#[test]
fn reindex_rejects_other_network() {
    let (chain, _) = busy_chain();
    let target = tempfile::TempDir::new().unwrap();
    let other = ChainSpec::regtest();
    // Otherwise an empty import would count as complete, and the old database would be deleted.
    let (from, to) = (chain.dir.path(), target.path());
    let result = reindex(from, false, to, &other, &mut |_, _| true);
    assert!(matches!(result, Err(ReindexError::Source(ChainError::OtherNetwork { .. }))));
}

/// A database that lost its chain ID may belong to another network. No block is imported then, and
/// the run must not count as complete, or the old database would be deleted.
///
/// Covers scenario D9.
#[test]
fn reindex_is_incomplete_if_blocks_do_not_connect_to_genesis() {
    let (chain, _) = busy_chain();
    chain.reader().store().delete_raw("meta", b"chain-id");
    let target = tempfile::TempDir::new().unwrap();
    let (from, to, other) = (chain.dir.path(), target.path(), ChainSpec::dev());
    let outcome = reindex(from, false, to, &other, &mut |_, _| true).unwrap();
    let Outcome::Done(done) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(!done.is_complete() && done.blocks == 0, "{done:?}");
}

/// A corrupt UTXO causes a storage error, never a validation result.
///
/// Covers scenario D7.
#[test]
fn corrupt_utxo_is_a_storage_error() {
    let (mut chain, blocks) = busy_chain();
    // Restart to empty the coin cache, so that the lookup reaches the database.
    chain.restart();
    let store = chain.reader().store();
    let coin = coinbase_coin(&blocks[4]);
    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    let entries = store.dump();
    let entry = entries.iter().find(|(column, found, _)| *column == "coins" && *found == key);
    let mut entry = entry.expect("the coin is unspent").2.clone();
    entry[0] ^= 1;
    store.put_raw("coins", &key, &entry);
    let error = chain.reader().coins(&[coin]).unwrap_err();
    assert!(matches!(error, StorageError::Damaged { column: "coins", .. }), "{error}");
    let spends = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    assert!(matches!(chain.submit(&spends), Err(SubmitError::Storage(_))));
    assert!(chain.failure().contains("checksum"));
}

/// An unreadable body must not be treated as missing: the block stays invalid and the node reports
/// corruption.
///
/// Covers scenario D7.
#[test]
fn reconsider_does_not_treat_unreadable_body_as_missing() {
    let (chain, blocks) = busy_chain();
    let last = blocks[9].hash();
    chain.handle().invalidate_block_blocking(last).unwrap();
    let store = chain.reader().store();
    let key = key_of(10, &blocks[9]);
    let entries = store.dump();
    let entry = entries.iter().find(|(column, found, _)| *column == "bodies" && *found == key);
    let mut entry = entry.expect("the body is still stored").2.clone();
    entry[100] ^= 1;
    store.put_raw("bodies", &key, &entry);
    let rejected = chain.handle().reconsider_block_blocking(last);
    assert!(matches!(rejected, Err(SubmitError::Storage(_))), "{rejected:?}");
    let record = chain.reader().store().header(&last).unwrap();
    assert_eq!(record.map(|record| record.state), Some(BodyState::Invalid));
    assert!(chain.failure().contains("checksum"));
}

/// A repairing reindex recovers intact bodies even if all headers and the height index are lost.
///
/// Covers scenario D7.
#[test]
fn repair_recovers_bodies_without_headers_or_heights() {
    let (chain, _) = busy_chain();
    let store = chain.reader().store();
    for (column, key, _) in store.dump() {
        if matches!(column, "headers" | "heights") {
            store.delete_raw(column, &key);
        }
    }
    let copy = tempfile::TempDir::new().unwrap();
    for file in std::fs::read_dir(chain.dir.path()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let (target, spec) = (tempfile::TempDir::new().unwrap(), chain.reader().spec());
    let outcome = reindex(copy.path(), true, target.path(), spec, &mut |_, _| true);
    let Outcome::Done(done) = outcome.unwrap() else {
        panic!("the reindex was not cancelled");
    };
    assert_eq!(done.stats, chain.reader().coin_stats().unwrap());
}
