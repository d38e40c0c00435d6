//! Builds and decodes blocks responses. Both block, so they run in background tasks.
//!
//! Version 2 of the protocol sends each block with its *hints*: optional data that speeds up the
//! verification of its signatures.

use quarry_chain::{ChainReader, HintSource, PreparedBlock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, BlockHash, Decode, Transaction};
use quarry_core::util::limits::small_in_unit_tests;
use quarry_core::util::log;

use crate::NetworkError;
use crate::limits::TINY_BLOCK;
use crate::req_resp::Version;
use crate::sync::{BlocksResponse, Download, RequestFailure};
use crate::wire::limits::BLOCKS_SOFT_LIMIT;
use crate::wire::{BlockGossip, HintedBlock, HintedBlocks, Response};

/// The fewest requested blocks that are read with an iterator. Shorter requests are for large
/// blocks, of which an iterator would read too much ahead.
fn min_scan_blocks() -> usize {
    small_in_unit_tests(16, 2)
}

/// Builds a response of at most `budget` bytes, hints included, but with at least one block if any
/// is found. Stored invalid blocks are skipped, because the peer would penalize us for them.
pub(crate) fn build(
    reader: &ChainReader,
    hashes: &[BlockHash],
    version: Version,
    budget: usize,
) -> Result<Response, NetworkError> {
    let mut blocks = Vec::with_capacity(hashes.len());
    let mut bytes = 0;
    // A download requests consecutive blocks, so a scan from the first one usually finds the rest.
    let scan_start = if hashes.len() >= min_scan_blocks() { hashes.first() } else { None };
    let mut scan = scan_start.into_iter().flat_map(|hash| reader.old_blocks_from(hash)).peekable();
    for hash in hashes {
        if bytes > BLOCKS_SOFT_LIMIT {
            break;
        }
        let stored = match scan.next_if(|stored| stored.hash == *hash) {
            Some(stored) => Some(HintedBlock { block: stored.body, hints: stored.hints }),
            None => look_up(reader, hash)?,
        };
        let Some(mut block) = stored else {
            continue;
        };
        if version == Version::V1 {
            block.hints = Vec::new();
        }
        if bytes + block.size() > budget {
            if !blocks.is_empty() {
                break;
            }
            // Every budget holds a block of the maximum size, but not necessarily its hints.
            block.hints = Vec::new();
        }
        bytes += block.size();
        blocks.push(block);
    }

    Ok(match version {
        Version::V1 => Response::RawBlocks(blocks.into_iter().map(|hinted| hinted.block).collect()),
        Version::V2 => Response::HintedBlocks(HintedBlocks { blocks, ..HintedBlocks::default() }),
    })
}

/// Builds the version 2 response with one block, as a compact block unless it is tiny.
pub(crate) fn build_compact(
    reader: &ChainReader,
    hash: BlockHash,
    budget: usize,
) -> Result<Response, NetworkError> {
    let stored = look_up(reader, &hash)?.filter(|stored| stored.block.len() > TINY_BLOCK);
    if let Some(block) = stored.and_then(|stored| Block::from_bytes(&stored.block).ok()) {
        let txids = block.transactions.iter().map(Transaction::txid);
        // Without a random nonce there is no compact form, and the full block is sent below.
        let message = BlockGossip::abbreviate(&block, txids, getrandom::u64().ok());
        if let BlockGossip::Compact(compact) = message {
            return Ok(Response::HintedBlocks(HintedBlocks {
                compact: Some(Box::new(compact)),
                ..HintedBlocks::default()
            }));
        }
    }
    build(reader, &[hash], Version::V2, budget)
}

/// Reads a block and its hints. Returns `None` if the block is not stored or is marked invalid.
fn look_up(reader: &ChainReader, hash: &BlockHash) -> Result<Option<HintedBlock>, NetworkError> {
    if reader.header_info(hash).is_some_and(|info| info.is_invalid) {
        return Ok(None);
    }
    let block = reader.raw_block(hash).map_err(|error| NetworkError::Chain(error.to_string()))?;
    Ok(block.map(|block| HintedBlock { block, hints: stored_hints(reader, hash) }))
}

/// A block's hints. They are optional, so a corrupt record does not stop the node.
fn stored_hints(reader: &ChainReader, hash: &BlockHash) -> Vec<u8> {
    match reader.hints(hash) {
        Ok(hints) => hints.unwrap_or_default(),
        Err(error) => {
            log::debug!(%hash, %error, "serving a block without its unreadable hints");
            Vec::new()
        }
    }
}

/// Decodes a response and prepares its blocks for the chain. Wrong hints are blamed on `source`.
pub(crate) fn decode(
    spec: &ChainSpec,
    version: Version,
    bytes: Vec<u8>,
    source: &HintSource,
) -> Result<BlocksResponse, RequestFailure> {
    let decoded = match version {
        Version::V1 => HintedBlocks::decode_unhinted(&bytes),
        Version::V2 => HintedBlocks::decode(&bytes),
    };
    let Some(response) = decoded.map_err(malformed)? else {
        return Err(RequestFailure::RateLimited);
    };
    drop(bytes);

    let hint_bytes: usize = response.blocks.iter().map(|hinted| hinted.hints.len()).sum();
    let blocks = prepare(spec, response.blocks, source)?;
    log::debug!(blocks = blocks.len(), hint_bytes, "blocks received");
    Ok(BlocksResponse { blocks, compact: response.compact, is_unmetered: response.is_unmetered })
}

/// Prepares serialized blocks for the chain. Wrong hints are blamed on `source`.
pub(super) fn prepare(
    spec: &ChainSpec,
    blocks: Vec<HintedBlock>,
    source: &HintSource,
) -> Result<Vec<Download>, RequestFailure> {
    let mut downloads = Vec::with_capacity(blocks.len());
    for hinted in blocks {
        let bytes = hinted.size();
        let block = PreparedBlock::decode(spec, hinted.block).map_err(malformed)?;
        let block = block.with_hints(&hinted.hints, source);
        downloads.push(Download { block, bytes });
    }
    Ok(downloads)
}

pub(super) fn malformed(error: impl std::fmt::Display) -> RequestFailure {
    log::debug!(%error, "malformed blocks response");
    RequestFailure::Malformed
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::{TestChain, coinbase_coin, pay};
    use quarry_core::primitives::{Block, Encode};

    use super::*;
    use crate::context::response_bytes;
    use crate::wire::Protocol;

    /// A chain whose last three blocks have one, no and one signature.
    fn chain_with_payments() -> (TestChain, Vec<Block>) {
        let chain = TestChain::new();
        let maturity = chain.reader().spec().coinbase_maturity;
        let funds = chain.extend(maturity + 2);
        let spend = |index: usize| vec![pay(1, &[coinbase_coin(&funds[index])], &[(2, 1_000)])];
        let blocks = [spend(0), Vec::new(), spend(1)].map(|transactions| {
            let block = chain.block_on(chain.reader().tip().hash, transactions, 0);
            chain.submit(&block).unwrap();
            block
        });
        (chain, blocks.to_vec())
    }

    fn serve(chain: &TestChain, blocks: &[Block], version: Version, budget: usize) -> Response {
        let hashes: Vec<_> = blocks.iter().map(Block::hash).collect();
        build(chain.reader(), &hashes, version, budget).expect("the blocks are stored")
    }

    /// P13.
    ///
    /// Covers scenario P13.
    #[test]
    fn blocks_response_respects_its_budget_but_has_at_least_one_block() {
        let chain = TestChain::new();
        let blocks = chain.extend(5);
        let sizes: Vec<_> = blocks.iter().map(Encode::encoded_len).collect();
        let served = |budget| {
            let response = serve(&chain, &blocks, Version::V1, budget);
            match &response {
                Response::RawBlocks(list) => (list.len(), response_bytes(&response)),
                other => panic!("unexpected {other:?}"),
            }
        };
        assert_eq!(served(0), (1, sizes[0]));
        assert_eq!(served(sizes[0] + sizes[1]), (2, sizes[0] + sizes[1]));
        assert_eq!(served(usize::MAX), (5, sizes.iter().sum::<usize>()));
        // The peer would penalize us for sending an invalid block.
        let handle = chain.handle();
        let invalid = blocks[3].hash();
        handle.invalidate_block_blocking(invalid).expect("known");
        assert_eq!(served(usize::MAX).0, 3);
    }

    #[test]
    fn hints_count_against_the_budget_and_never_displace_the_first_block() {
        let (chain, blocks) = chain_with_payments();
        let first = blocks[0].encoded_len();
        let all = blocks.iter().map(Encode::encoded_len).sum::<usize>() + 64;
        let hint_lengths = |budget| {
            let response = serve(&chain, &blocks, Version::V2, budget);
            assert!(response_bytes(&response) <= budget);
            let Response::HintedBlocks(response) = response else {
                panic!("unexpected {response:?}");
            };
            let lengths = response.blocks.iter().map(|one| one.hints.len());
            lengths.collect::<Vec<_>>()
        };
        assert_eq!(hint_lengths(all), [32, 0, 32]);
        assert_eq!(hint_lengths(all - 1), [32, 0]);
        assert_eq!(hint_lengths(first + 32), [32]);
        assert_eq!(hint_lengths(first + 31), [0]);
        let whole = serve(&chain, &blocks, Version::V2, usize::MAX);
        assert_eq!(response_bytes(&whole), all);
    }

    #[test]
    fn old_blocks_are_served_with_their_hints_in_the_requested_order() {
        let (chain, mut blocks) = chain_with_payments();
        blocks.push(chain.block_on(blocks[0].hash(), Vec::new(), 1));
        chain.submit(&blocks[3]).unwrap();
        chain.extend(9);
        assert!(chain.reader().old_blocks_from(&blocks[0].hash()).count() >= 3);
        for order in [[0, 1, 2], [0, 3, 2], [2, 0, 0], [3, 1, 2]] {
            let wanted = order.map(|at| blocks[at].clone());
            let Response::HintedBlocks(sent) = serve(&chain, &wanted, Version::V2, usize::MAX)
            else {
                panic!("not a version 2 response");
            };
            let sent = sent.blocks.into_iter().map(|it| (it.block, it.hints.len()));
            assert!(sent.eq(wanted.map(|it| (it.to_bytes(), 32 * (it.transactions.len() - 1)))));
        }
    }

    #[test]
    fn version_1_response_has_only_the_blocks() {
        let (chain, blocks) = chain_with_payments();
        let Response::RawBlocks(sent) = serve(&chain, &blocks, Version::V1, usize::MAX) else {
            panic!("not a version 1 response");
        };
        let expected: Vec<_> = blocks.iter().map(Encode::to_bytes).collect();
        assert_eq!(sent, expected);
    }

    #[test]
    fn hints_of_a_wrong_length_fail_only_their_source() {
        let spec = ChainSpec::regtest();
        let response = HintedBlocks {
            blocks: vec![HintedBlock {
                block: spec.genesis_block().to_bytes(),
                hints: vec![1; 33],
            }],
            ..HintedBlocks::default()
        };
        let (bytes, source) = (response.into_pieces().concat(), HintSource::default());
        let received = decode(&spec, Version::V2, bytes, &source).unwrap();
        assert_eq!(received.blocks.len(), 1);
        assert!(source.has_failed());
    }

    #[test]
    fn malformed_and_rate_limited_responses_fail_the_request() {
        let spec = ChainSpec::regtest();
        for version in [Version::V1, Version::V2] {
            let failure = |bytes| decode(&spec, version, bytes, &HintSource::default()).err();
            let short_block = Response::RawBlocks(vec![vec![0; 79]]).encode(Protocol::Blocks);
            let rate_limited = Response::RateLimited.encode(Protocol::Blocks);
            assert_eq!(failure(short_block), Some(RequestFailure::Malformed));
            assert_eq!(failure(vec![0x0a, 5]), Some(RequestFailure::Malformed));
            assert_eq!(failure(rate_limited), Some(RequestFailure::RateLimited));
        }
    }
}
