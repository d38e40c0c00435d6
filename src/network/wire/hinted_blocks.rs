//! Blocks responses whose blocks stay serialized, with the signature hints of protocol version 2.
//!
//! *Hints* are optional data, 32 bytes for each signature, that speed up the verification of a
//! block.

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::error::WireError;
use super::fields::{check_count, check_limit};
use super::gossip::{BlockGossip, CompactBlock};
use super::limits::{MAX_BLOCK_BYTES, MAX_BLOCKS, MAX_BLOCKS_RESPONSE};
use super::proto;

/// Protobuf field number of `BlocksResponse.blocks`.
const BLOCKS_FIELD: u32 = 1;
/// Protobuf field number of `HintedBlocksResponse.hints`.
const HINTS_FIELD: u32 = 3;

/// A serialized block and its signature hints.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HintedBlock {
    /// The consensus serialization. It may be malformed.
    pub block: Vec<u8>,
    /// The concatenated hints, or empty. Any length decodes, because wrong hints are not
    /// misbehavior.
    pub hints: Vec<u8>,
}

impl HintedBlock {
    /// The bytes that count against quotas and memory budgets.
    pub(crate) fn size(&self) -> usize {
        self.block.len() + self.hints.len()
    }
}

/// A response in version 2 of the `blocks` protocol. It has the size limit of version 1, and the
/// same encoding of `rate_limited`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HintedBlocks {
    /// The blocks, in request order.
    pub blocks: Vec<HintedBlock>,
    /// Whether the server left this response's size out of the requester's quota.
    pub is_unmetered: bool,
    /// The first requested block, in place of `blocks`.
    pub compact: Option<Box<CompactBlock>>,
}

impl HintedBlocks {
    /// Returns buffers whose concatenation is the encoding. The blocks are not copied.
    pub fn into_pieces(self) -> Vec<Vec<u8>> {
        let (blocks, mut hints): (Vec<_>, Vec<_>) =
            self.blocks.into_iter().map(|hinted| (hinted.block, hinted.hints)).unzip();
        // Empty hints at the end are left out.
        while hints.last().is_some_and(Vec::is_empty) {
            hints.pop();
        }
        let compact = self.compact.map(|block| BlockGossip::Compact(*block).encode());
        let other_fields = proto::HintedBlocksResponse {
            hints,
            unmetered: self.is_unmetered,
            compact_block: compact.unwrap_or_default(),
            ..Default::default()
        };
        let mut pieces = encode_version_1(blocks);
        pieces.push(other_fields.encode_to_vec());
        pieces
    }

    /// Decodes a version 2 response. Returns `None` if the request was rate-limited.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the message violates the schema or a limit.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        check_size(bytes)?;
        check_count(bytes, HINTS_FIELD, "hints", MAX_BLOCKS)?;
        let message = proto::HintedBlocksResponse::decode(bytes)?;
        if message.rate_limited {
            return Ok(None);
        }
        check_blocks(&message.blocks)?;
        let compact = if message.blocks.is_empty() && !message.compact_block.is_empty() {
            let BlockGossip::Compact(block) = BlockGossip::decode(&message.compact_block)? else {
                return Err(WireError::Missing("a compact block"));
            };
            Some(Box::new(block))
        } else {
            None
        };
        Ok(Some(Self {
            blocks: attach_hints(message.blocks, message.hints),
            is_unmetered: message.unmetered,
            compact,
        }))
    }

    /// Decodes a version 1 response, whose blocks have no hints. Returns `None` if the request was
    /// rate-limited.
    pub(crate) fn decode_unhinted(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        let Some(blocks) = decode_version_1(bytes)? else {
            return Ok(None);
        };
        Ok(Some(Self { blocks: attach_hints(blocks, Vec::new()), ..Self::default() }))
    }
}

/// Returns buffers whose concatenation is a version 1 response. The blocks are not copied.
pub(super) fn encode_version_1(blocks: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut pieces = Vec::with_capacity(2 * blocks.len());
    for block in blocks {
        let mut prefix: Vec<u8> = Vec::new();
        encode_key(BLOCKS_FIELD, WireType::LengthDelimited, &mut prefix);
        encode_varint(block.len() as u64, &mut prefix);
        pieces.extend([prefix, block]);
    }
    pieces
}

/// Returns the serialized blocks, or `None` if the request was rate-limited.
pub(super) fn decode_version_1(bytes: &[u8]) -> Result<Option<Vec<Vec<u8>>>, WireError> {
    check_size(bytes)?;
    let message = proto::BlocksResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    check_blocks(&message.blocks)?;
    Ok(Some(message.blocks))
}

/// Pairs blocks with their hints by index. Blocks beyond the end of `hints` get none.
fn attach_hints(blocks: Vec<Vec<u8>>, hints: Vec<Vec<u8>>) -> Vec<HintedBlock> {
    let padded_hints = hints.into_iter().chain(std::iter::repeat_with(Vec::new));
    blocks
        .into_iter()
        .zip(padded_hints)
        .map(|(block, hints)| HintedBlock { block, hints })
        .collect()
}

fn check_blocks(blocks: &[Vec<u8>]) -> Result<(), WireError> {
    blocks.iter().try_for_each(|block| check_limit("block", block.len(), MAX_BLOCK_BYTES))
}

/// Checks a response's length and its number of blocks, before it is decoded.
fn check_size(bytes: &[u8]) -> Result<(), WireError> {
    check_limit("response", bytes.len(), MAX_BLOCKS_RESPONSE)?;
    check_count(bytes, BLOCKS_FIELD, "blocks", MAX_BLOCKS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Protocol, Response};

    /// A response with blocks and hints of the given lengths.
    fn response(sizes: &[(usize, usize)]) -> HintedBlocks {
        let blocks = sizes
            .iter()
            .map(|(block, hints)| HintedBlock { block: vec![7; *block], hints: vec![9; *hints] });
        HintedBlocks { blocks: blocks.collect(), ..HintedBlocks::default() }
    }

    fn encode(response: &HintedBlocks) -> Vec<u8> {
        response.clone().into_pieces().concat()
    }

    #[test]
    fn hints_stay_with_their_blocks() {
        for sizes in [
            &[][..],
            &[(200, 0)],
            &[(200, 0), (70_000, 6_400), (0, 0), (300, 33), (200, 0)],
            &[(300, 32); MAX_BLOCKS],
            &[(MAX_BLOCK_BYTES, MAX_BLOCK_BYTES)],
        ] {
            for is_unmetered in [false, true] {
                let mut sent = response(sizes);
                sent.is_unmetered = is_unmetered;
                assert!(HintedBlocks::decode(&encode(&sent)).unwrap() == Some(sent));
            }
        }
    }

    #[test]
    fn version_1_ignores_the_fields_of_version_2() {
        let mut sent = response(&[(200, 32)]);
        sent.is_unmetered = true;
        let received = HintedBlocks::decode_unhinted(&encode(&sent)).unwrap();
        assert_eq!(received, Some(response(&[(200, 0)])));
    }

    #[test]
    fn rate_limited_has_one_encoding_in_both_versions() {
        let bytes = Response::RateLimited.encode(Protocol::Blocks);
        assert_eq!(HintedBlocks::decode(&bytes).unwrap(), None);
        assert_eq!(HintedBlocks::decode_unhinted(&bytes).unwrap(), None);
    }

    #[test]
    fn limits_are_enforced() {
        let over_limit = |bytes: &[u8]| match HintedBlocks::decode(bytes) {
            Err(WireError::TooLarge { field, .. }) => field,
            other => panic!("decoded as {:?}", other.map(drop)),
        };
        assert_eq!(over_limit(&[0x0a, 0].repeat(MAX_BLOCKS + 1)), "blocks");
        assert_eq!(over_limit(&[0x1a, 0].repeat(MAX_BLOCKS + 1)), "hints");
        let long_block = response(&[(MAX_BLOCK_BYTES + 1, 0)]);
        assert_eq!(over_limit(&encode(&long_block)), "block");
        let long_hints = response(&[(200, Protocol::Blocks.max_response())]);
        assert_eq!(over_limit(&encode(&long_hints)), "response");
    }
}
