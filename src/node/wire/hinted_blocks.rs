//! Blocks responses whose blocks stay serialized, with the signature hints of protocol version 2.

use prost::Message;

use super::error::WireError;
use super::fields::{check_count, check_limit};
use super::limits::{MAX_BLOCK_BYTES, MAX_BLOCKS};
use super::messages::{BLOCKS_FIELD, Protocol, Response};
use super::proto;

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
/// same encoding of [`Response::RateLimited`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HintedBlocks {
    /// The blocks, in request order.
    pub blocks: Vec<HintedBlock>,
    /// Whether the server left this response's size out of the requester's quota.
    pub is_unmetered: bool,
}

impl HintedBlocks {
    /// Returns buffers whose concatenation is the encoding. The blocks are not copied.
    pub fn into_pieces(self) -> Vec<Vec<u8>> {
        let parts = self.blocks.into_iter().map(|one| (one.block, one.hints));
        let (blocks, mut hints): (Vec<_>, Vec<_>) = parts.unzip();
        let last_hinted = hints.iter().rposition(|hints| !hints.is_empty());
        hints.truncate(last_hinted.map_or(0, |index| index + 1));
        let rest = proto::HintedBlocksResponse {
            hints,
            unmetered: self.is_unmetered,
            ..Default::default()
        };
        let mut pieces = Response::RawBlocks(blocks).into_pieces(Protocol::Blocks);
        pieces.push(rest.encode_to_vec());
        pieces
    }

    /// Decodes a version 2 response. Returns `None` if the request was rate-limited.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the message violates the schema or a limit.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        check_size(bytes)?;
        check_count(bytes, HINTS_FIELD, "hints", MAX_BLOCKS)?;
        Self::from_message(proto::HintedBlocksResponse::decode(bytes)?)
    }

    /// Like [`Self::decode`], for a version 1 response.
    pub(crate) fn decode_unhinted(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        check_size(bytes)?;
        let message = proto::BlocksResponse::decode(bytes)?;
        Self::from_message(proto::HintedBlocksResponse {
            blocks: message.blocks,
            rate_limited: message.rate_limited,
            ..Default::default()
        })
    }

    fn from_message(message: proto::HintedBlocksResponse) -> Result<Option<Self>, WireError> {
        if message.rate_limited {
            return Ok(None);
        }
        let mut hints = message.hints.into_iter();
        let mut blocks = Vec::with_capacity(message.blocks.len());
        for block in message.blocks {
            check_limit("block", block.len(), MAX_BLOCK_BYTES)?;
            let hints = hints.next().unwrap_or_default();
            blocks.push(HintedBlock { block, hints });
        }
        Ok(Some(Self {
            blocks,
            is_unmetered: message.unmetered,
        }))
    }
}

fn check_size(bytes: &[u8]) -> Result<(), WireError> {
    check_limit("response", bytes.len(), Protocol::Blocks.max_response())?;
    check_count(bytes, BLOCKS_FIELD, "blocks", MAX_BLOCKS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A response with blocks and hints of the given lengths.
    fn response(sizes: &[(usize, usize)]) -> HintedBlocks {
        let blocks = sizes.iter().map(|(block, hints)| HintedBlock {
            block: vec![7; *block],
            hints: vec![9; *hints],
        });
        HintedBlocks {
            blocks: blocks.collect(),
            is_unmetered: false,
        }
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
    fn encodings_of_both_versions_are_fixed() {
        let mut sent = response(&[(1, 0), (2, 1), (1, 0)]);
        sent.is_unmetered = true;
        let blocks = [0x0a, 1, 7, 0x0a, 2, 7, 7, 0x0a, 1, 7];
        let rest = [0x1a, 0, 0x1a, 1, 9, 0x20, 1];
        assert_eq!(encode(&sent), [&blocks[..], &rest[..]].concat());
        let unhinted = Response::RawBlocks(vec![vec![7], vec![7, 7], vec![7]]);
        assert_eq!(unhinted.into_pieces(Protocol::Blocks).concat(), blocks);
    }

    #[test]
    fn version_1_ignores_the_new_fields() {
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
