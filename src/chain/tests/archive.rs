//! The block index with most of its headers on disk, and the upgrades of the schema.

use quarry_core::consensus::required_bits;
use quarry_core::primitives::sha256;
use quarry_core::util::limits::sized;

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
    let of_tree =
        |it: &BlockIndex| (it.len(), it.tips(0), it.best_candidate(), it.best_header().1.chainwork);
    assert_eq!(of_tree(&index), of_tree(&full));
    for (hash, record) in &records {
        let of_block = |it: &BlockIndex| {
            (
                it.describe(hash),
                it.is_invalid(hash),
                it.get_header(hash, &record.header),
                it.parent_context(hash),
                it.ancestor(hash, record.height / 2),
                it.missing_bodies_towards(hash, 99),
                it.active_at(record.height).map(|at| it.transactions_up_to(&at)),
            )
        };
        assert_eq!(of_block(&index), of_block(&full));
    }
    drop(index);
    let (active, side): (Vec<_>, Vec<_>) =
        records.into_iter().partition(|it| full.is_active(&it.0));
    let listed = reader.side_headers(0..u32::MAX).unwrap();
    assert!(listed.map(|it| it.unwrap().1).eq(side.iter().map(|it| it.0)));
    let headers = active[1..].iter().map(|it| it.1.header);
    assert!(headers.eq(reader.headers_after(&[], &BlockHash::ZERO, usize::MAX)));
    let bodies = active.iter().map(|it| reader.raw_block(&it.0).unwrap());
    assert!(bodies.eq(reader.each_raw_block().map(Result::ok)));
    verify::startup::check_links(reader.store(), &active[0].0).unwrap();
}

#[test]
fn memory_holds_only_recent_blocks() {
    let mut chain = TestChain::new();
    let blocks = chain.extend(99);
    // Four recent blocks, and the highest archived one.
    assert_eq!((chain.reader().header_count(), loaded(&chain)), (100, 5));
    branch(&chain, blocks[9].hash(), 2, 1);
    // The branch and its fork point.
    assert_eq!((chain.reader().header_count(), loaded(&chain)), (102, 8));
    chain.extend(4);
    for _ in 0..2 {
        assert_eq!((chain.reader().header_count(), loaded(&chain)), (106, 5));
        chain.restart();
    }
}

#[test]
fn lost_branch_leaves_memory_and_can_win_again() {
    let mut chain = TestChain::new();
    let genesis = tip(&chain);
    let lost = chain.extend(40);
    for block in branch(&chain, genesis, 41, 1) {
        chain.submit(&block).unwrap();
    }
    for _ in 0..2 {
        // The end of each branch.
        assert_eq!(loaded(&chain), 10);
        assert_equals_full_index(&chain);
        chain.restart();
    }
    for block in branch(&chain, lost[39].hash(), 2, 2) {
        chain.submit(&block).unwrap();
    }
    assert_eq!(chain.reader().hash_at(1), Some(lost[0].hash()));
    assert_equals_full_index(&chain);
    assert_consistent(&chain);
}

#[test]
fn random_forks_at_any_depth_equal_a_full_index() {
    random_forks(0..sized(1, 2));
}

#[test]
#[ignore = "`make test-long` runs it"]
fn random_forks_at_any_depth_equal_a_full_index_long_variant() {
    random_forks(2..30);
}

/// Like [`branch`], with `interval` seconds between the blocks, and the targets that follow from it.
fn timed_branch(
    chain: &TestChain,
    mut parent: BlockHash,
    len: u32,
    salt: u32,
    interval: u32,
) -> Vec<Block> {
    let reader = chain.reader();
    let next = |_| {
        let context = reader.shared().block_index().parent_context(&parent);
        let context = context.unwrap();
        let block = chain.block_with(parent, Vec::new(), salt, |Block { header, .. }| {
            header.time = context.latest_time + interval;
            header.bits = required_bits(reader.spec(), &context, header.time).bits;
        });
        let headers = vec![block.header];
        chain.handle().submit_headers_blocking(headers).unwrap();
        parent = block.hash();
        block
    };
    (0..len).map(next).collect()
}

/// Odd seeds retarget as `dev` does, so that a shorter branch can have more work.
fn random_forks(seeds: std::ops::Range<u32>) {
    for seed in seeds {
        let rules = [ChainSpec::regtest, ChainSpec::dev][seed as usize % 2]();
        let mut chain = TestChain::with_spec(ChainSpec {
            name: "unit".into(),
            target_spacing: rules.target_spacing,
            retarget: rules.retarget,
            ..ChainSpec::regtest()
        });
        let mut blocks = timed_branch(&chain, tip(&chain), 15, 0, 1);
        for block in &blocks {
            chain.submit(block).unwrap();
        }
        for step in 0..50 {
            let [action, high, low, length, pace, ..] = sha256(&(seed * 100 + step).to_be_bytes());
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
                    let length = 1 + u32::from(length % 16);
                    let interval = [1, 1, 10, 150][usize::from(pace % 4)];
                    let new = timed_branch(&chain, parent, length, 1 + step, interval);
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
fn earlier_schemas_are_upgraded_with_their_side_branches() {
    let mut chain = TestChain::new();
    let blocks = chain.extend(80);
    let side = branch(&chain, blocks[4].hash(), 3, 1);
    chain.submit(&side[0]).unwrap();
    chain.handle().invalidate_block_blocking(blocks[78].hash()).unwrap();
    let tips = chain.reader().tips();
    // Schema 4 keeps the block that was archived before the tip fell.
    for (schema, recent) in [(4, 6), (3, 7)] {
        chain.reader().store().downgrade(schema);
        let found = inspect(chain.dir.path(), chain.reader().spec(), true, &mut |_| {});
        assert_eq!(found.unwrap().unwrap().contradiction, None);
        chain.restart();
        assert_eq!(chain.reader().store().identity().unwrap().schema, Some(SCHEMA_VERSION));
        assert_eq!((chain.reader().tips(), loaded(&chain)), (tips.clone(), recent));
        assert_equals_full_index(&chain);
    }
}

#[test]
fn unreadable_archived_header_stops_the_chain_without_a_verdict() {
    for is_deleted in [false, true] {
        let chain = TestChain::new();
        let blocks = chain.extend(40);
        let (store, next) = (chain.reader().store(), chain.block_on(tip(&chain), Vec::new(), 0));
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
