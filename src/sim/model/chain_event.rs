//! What a simulator reports about blocks, and the hashes that stand for its blocks and payments.
//!
//! These events use numbers where [`Event`](super::event::Event) uses hashes, and need no
//! allocation. A simulated run has several of them for each block and node.

use quarry_core::primitives::{BlockHash, Txid};

use super::random::keyed;
use super::window::BlockId;

/// The offset in a simulated hash at which the block's number is stored, in little-endian order.
/// Its high bytes are zero, and so look like proof of work. The bytes before the offset are random,
/// so that people can tell hashes apart.
const NUMBER_OFFSET: usize = 24;

/// The kinds of simulated hashes, each of which has its own random numbers.
const BLOCK_HASHES: u64 = 1;
const TXIDS: u64 = 2;
const FUNDING_TXIDS: u64 = 3;

/// A change to the chains of a simulated network. Nodes are numbered from 1.
// A tag of one byte would make every copy read unaligned bytes that were just written, which is slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u64)]
pub enum ChainEvent {
    /// A node has found the block with the next number.
    Found {
        parent: BlockId,
        miner: usize,
        /// The expected hashes for this block.
        work: u32,
        transactions: u32,
        /// In bytes.
        size: u32,
        /// Whether the block belongs to the sample from which delays are measured.
        is_sampled: bool,
    },
    /// The block that was just found contains the payment with this number.
    Includes { block: BlockId, payment: usize },
    /// A node has received a block that is sampled or contains a payment.
    Received { block: BlockId, node: usize },
    /// A node's tip has changed, and it has disconnected this many blocks.
    Tip { block: BlockId, node: usize, disconnected: u32 },
    /// An attacker with links has validated a better public block. It does not switch to it.
    Learned { block: BlockId, node: usize },
    /// A block that extends the only tip has become the tip of every running node.
    Spread { block: BlockId },
    /// Every tip and every later block descends from this block.
    Final { block: BlockId },
}

/// Returns 32 pseudorandom bytes that depend only on the arguments.
fn simulated_bytes(seed: u64, kind: u64, number: u64) -> [u8; 32] {
    let mut bytes = [0; 32];
    // Each 8-byte chunk uses its own random stream. The shift keeps those of the kinds apart.
    let first_stream = kind << 8;
    for (stream, chunk) in (first_stream..).zip(bytes.chunks_mut(size_of::<u64>())) {
        chunk.copy_from_slice(&keyed(seed, stream, number).to_le_bytes());
    }
    bytes
}

/// The hash of a simulated block, from which [`simulated_block`] reads the number back.
#[inline]
pub fn simulated_hash(seed: u64, block: BlockId) -> BlockHash {
    let mut bytes = simulated_bytes(seed, BLOCK_HASHES, block as u64);
    bytes[NUMBER_OFFSET..].copy_from_slice(&(block as u64).to_le_bytes());
    BlockHash::from_bytes(bytes)
}

/// Reads the block's number from a hash that `simulated_hash` has made.
pub fn simulated_block(hash: &BlockHash) -> BlockId {
    let number = hash.as_bytes()[NUMBER_OFFSET..].try_into();
    u64::from_le_bytes(number.expect("eight bytes follow the number's start")) as BlockId
}

/// The txid of a simulated payment.
pub(crate) fn simulated_txid(seed: u64, payment: usize) -> Txid {
    Txid::from_bytes(simulated_bytes(seed, TXIDS, payment as u64))
}

/// The txid of a simulated block's coinbase. Coinbases count down from `u64::MAX`, so that they
/// cannot collide with payments, which count up from 0.
pub(crate) fn simulated_coinbase(seed: u64, block: BlockId) -> Txid {
    Txid::from_bytes(simulated_bytes(seed, TXIDS, u64::MAX - block as u64))
}

/// The made-up outpoint, as `txid:vout`, that a simulated payment and its double spends consume.
pub(crate) fn simulated_outpoint(seed: u64, coin: usize) -> String {
    format!("{}:0", Txid::from_bytes(simulated_bytes(seed, FUNDING_TXIDS, coin as u64)))
}
