//! Blocks on demand on a guest of a paced network. A loaded machine only makes them slower, so the
//! bounds do not depend on timing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use quarry_chain::testing::key_hash;
use quarry_core::primitives::BlockHash;

use crate::testing::{Node, config, join, mine, sleep_briefly};
use crate::{
    GenerateError, GenerateOptions, GuestMining, MinerConfig, MinerHandle, MinerTask,
    generate_block_throttled, generate_throttled,
};

fn guest(node: &Node, limit: GuestMining) -> (MinerHandle, MinerTask) {
    let config = MinerConfig { guest: Some(limit), ..config(1) };
    mine(node, config)
}

fn generate(
    node: &Node,
    miner: &MinerHandle,
    count: u32,
    cancel: &AtomicBool,
) -> Result<Vec<BlockHash>, GenerateError> {
    let options = GenerateOptions::new(key_hash(1), count);
    let throttle = miner.throttle().unwrap();
    generate_throttled(node.chain.handle(), None, &options, &node.clock, cancel, throttle)
}

#[test]
fn generation_keeps_the_requested_rate() {
    let node = Node::new();
    let (miner, task) = guest(&node, GuestMining::Rate);
    miner.set_hash_rate("100".parse().ok());
    let begin = Instant::now();
    let found = generate(&node, &miner, 20, &AtomicBool::new(false));
    assert_eq!(found.unwrap().len(), 20);
    // Each block needs at least one hash.
    assert!(begin.elapsed() >= Duration::from_millis(200));
    miner.stop();
    join(task).unwrap();
}

// Every second hash solves a block of this chain, so the share is one hash in 100 minutes.
#[test]
fn generation_waits_for_the_share_until_it_is_cancelled() {
    let node = Node::new();
    let (miner, task) = guest(&node, GuestMining::Share);
    let cancel = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            sleep_briefly();
            cancel.store(true, Ordering::Relaxed);
        });
        assert_eq!(generate(&node, &miner, 1, &cancel), Err(GenerateError::Cancelled));
    });
    let cancel = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            sleep_briefly();
            cancel.store(true, Ordering::Relaxed);
        });
        let throttle = miner.throttle().unwrap();
        let chain = node.chain.handle();
        let block = generate_block_throttled(
            chain,
            Vec::new(),
            key_hash(1),
            &node.clock,
            &cancel,
            throttle,
        );
        assert_eq!(block.err(), Some(GenerateError::Cancelled));
    });
    assert_eq!(node.chain.reader().tip().height, 0);
    miner.stop();
    join(task).unwrap();
}
