//! The block index with most of its headers on disk, and the upgrade from schema 3.

use quarry_core::primitives::sha256;

use super::*;
use crate::storage::SCHEMA_VERSION;

fn loaded(chain: &TestChain) -> usize {
    chain.reader().shared().block_index().loaded()
}

/// Compares every query with an index that has all stored headers in memory.
fn assert_equals_full_index(chain: &TestChain) {
    let reader = chain.reader();
    let mut records: Vec<_> = reader.store().headers().map(Result::unwrap).collect();
    records.sort_by_key(|(_, record)| record.height);
    let mut full = BlockIndex::new(records[0].0, records.clone());
    assert!(full.restore_active(&tip(chain)));
    let index = reader.shared().block_index();
    let of_tree = |it: &BlockIndex| {
        (
            it.len(),
            it.tips(0),
            it.best_candidate(),
            it.best_header().1.chainwork,
        )
    };
    assert_eq!(of_tree(&index), of_tree(&full));
    for (hash, record) in &records {
        let of_block = |it: &BlockIndex| {
            (
                it.describe(hash),
                it.is_invalid(hash),
                it.parent_context(hash),
                it.ancestor(hash, record.height / 2),
                it.missing_bodies_towards(hash, 99),
                it.active_at(record.height)
                    .map(|at| it.transactions_up_to(&at)),
            )
        };
        assert_eq!(of_block(&index), of_block(&full));
    }
    verify::startup::check_links(reader.store(), &records[0].0).unwrap();
}

#[test]
fn memory_holds_only_recent_blocks_and_side_branches() {
    let mut chain = TestChain::new();
    let blocks = chain.extend(99);
    // Four recent blocks, and the highest archived one.
    assert_eq!((chain.reader().header_count(), loaded(&chain)), (100, 5));
    branch(&chain, blocks[9].hash(), 2, 1);
    for _ in 0..2 {
        // The branch and its fork point.
        assert_eq!((chain.reader().header_count(), loaded(&chain)), (102, 8));
        chain.restart();
    }
}

#[test]
fn random_forks_at_any_depth_equal_a_full_index() {
    for seed in 0..2_u32 {
        let mut chain = TestChain::new();
        let mut blocks = chain.extend(15);
        for step in 0..50 {
            let [action, high, low, length, ..] = sha256(&(seed * 100 + step).to_be_bytes());
            let block = blocks[usize::from(u16::from_be_bytes([high, low])) % blocks.len()].clone();
            let info = chain.reader().header_info(&block.hash()).unwrap();
            match action % 10 {
                0 => chain.restart(),
                1 => chain.handle().invalidate_block_blocking(info.hash).unwrap(),
                2 | 3 => chain.handle().reconsider_block_blocking(info.hash).unwrap(),
                _ if info.is_invalid => {}
                4 => drop(chain.submit(&block).unwrap()),
                kind => {
                    let parent = if kind == 5 { tip(&chain) } else { info.hash };
                    let new = branch(&chain, parent, 1 + u32::from(length % 16), 1 + step);
                    for block in new.iter().filter(|_| kind != 6) {
                        chain.submit(block).unwrap();
                    }
                    blocks.extend(new);
                }
            }
            assert_equals_full_index(&chain);
        }
        assert_consistent(&chain);
    }
}

#[test]
fn schema_3_is_upgraded_with_its_side_branches() {
    let mut chain = TestChain::new();
    let blocks = chain.extend(80);
    let side = branch(&chain, blocks[4].hash(), 3, 1);
    chain.submit(&side[0]).unwrap();
    chain
        .handle()
        .invalidate_block_blocking(blocks[78].hash())
        .unwrap();
    let tips = chain.reader().tips();
    chain.reader().store().downgrade();
    let found = inspect(chain.dir.path(), chain.reader().spec(), true, &mut |_| {});
    assert_eq!(found.unwrap().unwrap().contradiction, None);
    chain.restart();
    assert_eq!(
        chain.reader().store().identity().unwrap().schema,
        Some(SCHEMA_VERSION)
    );
    assert_eq!((chain.reader().tips(), loaded(&chain)), (tips, 11));
    assert_equals_full_index(&chain);
}

#[test]
fn unreadable_archived_header_stops_the_chain_without_a_verdict() {
    for is_deleted in [false, true] {
        let chain = TestChain::new();
        let blocks = chain.extend(40);
        let (store, next) = (
            chain.reader().store(),
            chain.block_on(tip(&chain), Vec::new(), 0),
        );
        if is_deleted {
            store.delete_raw("headers", blocks[4].hash().as_bytes());
        } else {
            store.put_raw("headers", blocks[4].hash().as_bytes(), b"garbage");
        }
        assert_eq!(chain.reader().median_time_at(5), 0);
        assert!(matches!(chain.submit(&next), Err(SubmitError::Storage(_))));
        assert_eq!(store.header(&next.hash()).unwrap(), None);
        assert!(chain.failure().contains("corrupt"));
    }
}
