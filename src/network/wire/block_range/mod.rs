//! Block ranges: consecutive small blocks, which a peer may send in place of their headers.
//!
//! A range leaves out each block's parent hash and merkle root, which the receiver computes, and is
//! deflated. An empty block then takes about a quarter of the size of its header.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use prost::Message;
use quarry_core::primitives::{
    Block, BlockHash, BlockHeader, CompactTarget, MerkleRoot, merkle_root,
};

use super::error::WireError;
use super::fields::{array32, check_count, check_limit, consensus};
use super::hinted_blocks::HintedBlock;
use super::limits::{
    HEADER_BYTES, MAX_HEADERS, MAX_RANGE_BLOCKS, MAX_RANGE_BYTES, MAX_RANGE_INFLATED_BYTES,
};
use super::proto;

/// Protobuf field number of `RangeBlocks.blocks`.
const BLOCKS_FIELD: u32 = 1;
/// The level of deflate. Higher ones take longer than the bytes that they save take to arrive.
const COMPRESSION: Compression = Compression::new(2);
/// More than deflate adds to `MAX_RANGE_BYTES` of incompressible input.
const DEFLATE_OVERHEAD: usize = 1 << 10;

/// Consecutive blocks of a peer's active chain, still deflated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockRange {
    /// The parent of the first block.
    parent: BlockHash,
    deflated: Vec<u8>,
    inflated_size: usize,
    has_more: bool,
}

impl BlockRange {
    /// Packs as many of `blocks` as fit. The chain has `available` blocks from the first one on.
    ///
    /// Returns `None` if the blocks are so large that a plain response would get further. Such
    /// blocks arrive sooner if they are requested from several peers.
    pub fn pack(blocks: impl Iterator<Item = HintedBlock>, available: usize) -> Option<Self> {
        let mut blocks = blocks.take(MAX_RANGE_BLOCKS).peekable();
        let parent = split_header(&blocks.peek()?.block)?.0.prev_block;
        let mut stream = BoundedDeflate::new();
        let mut parent_time = 0;
        let mut count = 0;
        for block in blocks {
            let (header, transactions) = split_header(&block.block)?;
            let entry = proto::RangeBlock {
                version: header.version,
                bits: header.bits.0,
                time_step: header.time.wrapping_sub(parent_time).cast_signed(),
                nonce: header.nonce,
                transactions: transactions.to_vec(),
                hints: block.hints,
            };
            // Concatenated lists decode as one list.
            let bytes = proto::RangeBlocks { blocks: vec![entry] }.encode_to_vec();
            if !stream.try_write(&bytes).ok()? {
                break;
            }
            parent_time = header.time;
            count += 1;
        }

        let has_more = count < available;
        if count < min_blocks(has_more) {
            return None;
        }
        let inflated_size = stream.written;
        Some(Self { parent, deflated: stream.encoder.finish().ok()?, inflated_size, has_more })
    }

    /// Inflates the range, and returns its blocks in their consensus serialization. Blocking.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the range violates the schema or a limit.
    pub fn unpack(&self) -> Result<Vec<HintedBlock>, WireError> {
        let mut inflated = vec![0; self.inflated_size];
        DeflateDecoder::new(&self.deflated[..])
            .read_exact(&mut inflated)
            .map_err(WireError::Deflate)?;
        check_count(&inflated, BLOCKS_FIELD, "blocks", MAX_RANGE_BLOCKS)?;
        let entries = proto::RangeBlocks::decode(&inflated[..])?.blocks;
        if entries.len() < min_blocks(self.has_more) {
            return Err(WireError::Missing("a block of the range"));
        }

        let mut parent = self.parent;
        let mut parent_time = 0_u32;
        let mut blocks = Vec::with_capacity(entries.len());
        for entry in entries {
            // The header needs the txids, so it is filled in after the transactions are decoded.
            let mut block = [&[0; HEADER_BYTES][..], &entry.transactions].concat();
            let header = BlockHeader {
                version: entry.version,
                prev_block: parent,
                merkle_root: merkle_root_of(&block)?,
                time: parent_time.wrapping_add_signed(entry.time_step),
                bits: CompactTarget(entry.bits),
                nonce: entry.nonce,
            };
            block[..HEADER_BYTES].copy_from_slice(&header.to_array());
            blocks.push(HintedBlock { block, hints: entry.hints });
            parent = header.hash();
            parent_time = header.time;
        }
        Ok(blocks)
    }

    /// Whether the sender's chain continues after the last block.
    pub const fn has_more(&self) -> bool {
        self.has_more
    }

    /// The bytes that the range takes on the wire and in the response budget.
    pub(crate) const fn size(&self) -> usize {
        self.deflated.len()
    }

    /// The bytes that count against the requester's quota. They reflect the sender's work.
    pub(crate) const fn inflated_size(&self) -> usize {
        self.inflated_size
    }

    pub(super) fn to_proto(&self) -> proto::BlockRange {
        proto::BlockRange {
            parent: self.parent.to_bytes().to_vec(),
            deflated: self.deflated.clone(),
            inflated_size: self.inflated_size as u64,
            more: self.has_more,
        }
    }

    pub(super) fn from_proto(message: proto::BlockRange) -> Result<Self, WireError> {
        let inflated_size = usize::try_from(message.inflated_size).unwrap_or(usize::MAX);
        check_limit("deflated", message.deflated.len(), MAX_RANGE_BYTES)?;
        check_limit("inflated_size", inflated_size, MAX_RANGE_INFLATED_BYTES)?;
        Ok(Self {
            parent: BlockHash::from_bytes(array32("parent", &message.parent)?),
            deflated: message.deflated,
            inflated_size,
            has_more: message.more,
        })
    }
}

/// The fewest blocks in a range. A peer must not be able to prolong a download with short ranges.
const fn min_blocks(has_more: bool) -> usize {
    if has_more { MAX_HEADERS } else { 1 }
}

/// Splits a serialized block into its header and its serialized list of transactions.
fn split_header(block: &[u8]) -> Option<(BlockHeader, &[u8])> {
    let (header, transactions) = block.split_at_checked(HEADER_BYTES)?;
    Some((consensus("header", header).ok()?, transactions))
}

fn merkle_root_of(block: &[u8]) -> Result<MerkleRoot, WireError> {
    let (_, txids) = Block::from_bytes_hashed(block)
        .map_err(|source| WireError::Consensus { what: "block", source })?;
    // The block's validation rejects a mutated tree.
    let (root, _is_mutated) = merkle_root(&txids);
    Ok(root)
}

/// A deflate stream that keeps its input and its output within the limits of a range.
struct BoundedDeflate {
    encoder: DeflateEncoder<Vec<u8>>,
    /// The bytes of input.
    written: usize,
    /// An upper bound for the output, which counts the input since the last flush in full.
    max_output: usize,
}

impl BoundedDeflate {
    fn new() -> Self {
        let encoder = DeflateEncoder::new(Vec::new(), COMPRESSION);
        Self { encoder, written: 0, max_output: DEFLATE_OVERHEAD }
    }

    /// Writes `bytes` and returns true, unless they might exceed a limit.
    fn try_write(&mut self, bytes: &[u8]) -> io::Result<bool> {
        if self.max_output + bytes.len() > MAX_RANGE_BYTES {
            // Only a flush shows how small the input has become.
            self.encoder.flush()?;
            self.max_output = self.encoder.get_ref().len() + DEFLATE_OVERHEAD;
        }
        let fits = self.max_output + bytes.len() <= MAX_RANGE_BYTES
            && self.written + bytes.len() <= MAX_RANGE_INFLATED_BYTES;
        if fits {
            self.encoder.write_all(bytes)?;
            self.written += bytes.len();
            self.max_output += bytes.len();
        }
        Ok(fits)
    }
}

#[cfg(test)]
mod tests;
