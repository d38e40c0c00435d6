//! The simulator's fork choice against that of a real node.

use quarry_chain::BlockIndex;
use quarry_chain::storage::{BodyState, HeaderRecord};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, Work};
use quarry_sim::model::chain_event::{simulated_block, simulated_hash};
use quarry_sim::model::random::Random;
use quarry_sim::model::tree::Tree;
use quarry_sim::model::window::BlockId;
use quarry_sim::simulator::node_chain::{NodeChain, Ranked};

fn header_record(tree: &Tree, block: BlockId) -> HeaderRecord {
    let mut header = ChainSpec::dev().genesis_block().header;
    header.prev_block =
        tree.parent(block).map_or(BlockHash::ZERO, |parent| simulated_hash(0, parent));
    let (height, mut work) = (tree.height(block), [0; 32]);
    work[24..].copy_from_slice(&tree.work(block).to_be_bytes());
    let is_genesis = block == 0;
    HeaderRecord {
        header,
        height,
        chainwork: Work::from_be_bytes(work),
        base: header.bits,
        latest_time: header.time,
        state: if is_genesis { BodyState::Connected } else { BodyState::HeaderOnly },
        received: is_genesis.then_some(0),
        tx_count: is_genesis.then_some(1),
    }
}

#[test]
fn fork_choice_equals_that_of_the_block_index_in_random_arrival_orders() {
    const BLOCKS: usize = 40;
    for seed in 0..200 {
        let (mut tree, mut random) = (Tree::default(), Random::new(seed, "arrivals"));
        tree.add(None, 0, 1);
        for block in 1..BLOCKS {
            let parent = block - 1 - random.below(block.min(4));
            // In every second tree, the difficulty varies.
            tree.extend(parent, 1 + seed % 2 * random.below(3) as u64);
        }
        let hash = |block| simulated_hash(0, block);
        let records = (0..BLOCKS).map(|block| (hash(block), header_record(&tree, block)));
        let mut real = BlockIndex::new(hash(0), records.collect());
        let mut model = NodeChain::new(Ranked::new(&tree, 0));
        let mut order = Vec::from_iter(1..BLOCKS);
        while !order.is_empty() {
            // A block arrives with the ancestors that the node lacks, as after a sync.
            let block = order.swap_remove(random.below(order.len()));
            let lacks = |block: &BlockId| !model.has(&tree, Ranked::new(&tree, *block));
            let missing = Vec::from_iter(tree.chain(block).take_while(lacks));
            assert!(!missing.is_empty() || real.has_body(&hash(block)));
            if let Some(base) = missing.last().and_then(|lowest| tree.parent(*lowest)) {
                model.store(&tree, base, Ranked::new(&tree, block));
            }
            let chain = Vec::from_iter(tree.chain(block));
            for ancestor in chain.into_iter().rev().map(hash) {
                if !real.has_body(&ancestor) {
                    real.body_stored(&ancestor, 1);
                }
            }
            let best = simulated_block(&real.best_candidate().unwrap());
            assert_eq!(model.best.block, best, "seed {seed}");
        }
    }
}
