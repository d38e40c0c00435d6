//! Measures the cost of connecting an empty block at increasing heights. Runs in-process, so
//! startup and shutdown are excluded.

use std::time::Instant;

use quarry_chain::{ChainOptions, open};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, PubkeyHash, Script, TxOut};
use tempfile::TempDir;
use test_support::block;

/// Heights at which the cost is measured.
const HEIGHTS: [u32; 3] = [1_000, 50_000, 200_000];
/// Number of blocks averaged per measurement.
const SPAN: u32 = 1_000;

pub fn measure() {
    println!("\nempty blocks, submitted sequentially, at increasing heights");
    let datadir = TempDir::new().expect("a temporary directory");
    let spec = ChainSpec::regtest();
    let (chain, writer) =
        open(datadir.path(), spec.clone(), ChainOptions::default()).expect("the chain opens");
    let mut parent = spec.genesis_block().hash();
    let mut blocks = (1..).map(|height| {
        let block = empty_block(&spec, parent, height);
        parent = block.hash();
        block
    });
    let mut height = 0;
    let mut first = None;
    for start in HEIGHTS {
        while height + SPAN < start {
            let batch: Vec<Block> = blocks.by_ref().take(SPAN as usize).collect();
            height += SPAN;
            submit(&chain, batch);
        }
        let batch: Vec<Block> = blocks.by_ref().take(SPAN as usize).collect();
        height += SPAN;
        let begin = Instant::now();
        submit(&chain, batch);
        let each = begin.elapsed().as_secs_f64() * 1e6 / f64::from(SPAN);
        let ratio = each / *first.get_or_insert(each);
        println!("  at {height:>7}: {each:7.1} µs per block ({ratio:.2} relative to the first)");
    }
    chain.stop_blocking();
    writer.join().expect("the chain closes");
}

fn submit(chain: &quarry_chain::ChainHandle, blocks: Vec<Block>) {
    for block in blocks {
        chain.submit_block_blocking(block).expect("a valid block");
    }
}

fn empty_block(spec: &ChainSpec, parent: BlockHash, height: u32) -> Block {
    let reward = TxOut {
        value: spec.subsidy_at(height).into(),
        script_pubkey: Script::p2pkh(&PubkeyHash::ZERO),
    };
    let coinbase = block::coinbase(height, &[0], reward);
    block::mine(spec, parent, spec.genesis.time + height, vec![coinbase])
}
