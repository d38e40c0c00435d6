//! Measures write amplification: bytes written to disk per byte of stored block data.

use std::fs;

use quarry_chain::storage::{Durability, Store};
use quarry_core::primitives::{BlockHash, ChainId, sha256};
use tempfile::TempDir;

/// Number of blocks, each `LENGTH` bytes long.
const BLOCKS: u32 = 2_000;
const LENGTH: usize = 1_000_000;
/// Blocks per write batch, as in an import.
const BLOCKS_PER_BATCH: u32 = 8;

pub fn measure() {
    println!(
        "\n{BLOCKS} blocks of {LENGTH} bytes: bytes written per byte stored (WAL, flushes, compaction)"
    );
    let by_height: fn(u32, &BlockHash) -> u32 = |number, _| number;
    // Simulates database keys that start with the block hash instead of the height.
    let by_hash: fn(u32, &BlockHash) -> u32 = |_, hash| {
        let [a, b, c, d, ..] = *hash.as_bytes();
        u32::from_be_bytes([a, b, c, d])
    };
    for (name, key_prefix) in [("by height", by_height), ("by hash", by_hash)] {
        let dir = TempDir::new().expect("a temporary directory");
        let store = Store::open(dir.path(), &ChainId::ZERO, "").expect("a new database");
        let before = written();
        for first in (0..BLOCKS).step_by(BLOCKS_PER_BATCH as usize) {
            let mut batch = store.batch();
            for number in first..first + BLOCKS_PER_BATCH {
                let hash = BlockHash::from_bytes(sha256(&number.to_le_bytes()));
                batch.put_body(&hash, key_prefix(number, &hash), &noise(number));
            }
            store.commit(batch, Durability::Buffered).expect("the write succeeds");
        }
        store.flush().expect("the write succeeds");
        drop(store);
        let stored = f64::from(BLOCKS) * LENGTH as f64;
        println!("  {name:<9} {:5.2}", (written() - before) / stored);
    }
}

/// Returns incompressible pseudo-random bytes.
fn noise(seed: u32) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let numbers = std::iter::from_fn(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        Some(state.to_le_bytes())
    });
    numbers.flatten().take(LENGTH).collect()
}

/// Returns the bytes that this process has written to disk (`write_bytes` in `/proc/self/io`).
fn written() -> f64 {
    let io = fs::read_to_string("/proc/self/io").expect("/proc/self/io is readable");
    let line = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    line.and_then(|bytes| bytes.parse().ok()).expect("a number")
}
