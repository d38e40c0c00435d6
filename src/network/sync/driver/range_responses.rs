//! Builds and decodes the responses to headers requests that allow a range of blocks. Both block,
//! so they run in background tasks.

use quarry_chain::{ChainReader, HintSource};
use quarry_core::consensus::{ChainSpec, check_header_context_free};
use quarry_core::primitives::BlockHash;
use quarry_core::util::log;

use super::block_responses::{malformed, prepare};
use crate::sync::{RangeResponse, RequestFailure};
use crate::wire::limits::MAX_HEADERS;
use crate::wire::{BlockRange, HeadersRequest, HintedBlock, Response};

/// Builds the response to a headers request. It is a range if the request allows that, and the
/// blocks are small enough.
pub(crate) fn build(reader: &ChainReader, request: &HeadersRequest) -> Response {
    let HeadersRequest { locator, stop, with_blocks } = request;
    let allows_range = *with_blocks && *stop == BlockHash::ZERO;
    if allows_range && let Some(range) = pack(&reader.view(), locator) {
        return Response::BlockRange(range);
    }
    Response::Headers(reader.headers_after(locator, stop, MAX_HEADERS))
}

fn pack(view: &ChainReader, locator: &[BlockHash]) -> Option<BlockRange> {
    let heights = view.height_after(locator)..view.tip().height + 1;
    let available = heights.len();
    let blocks = view
        .readable_blocks(heights)
        .map(|stored| HintedBlock { block: stored.body, hints: stored.hints });
    BlockRange::pack(blocks, available)
}

/// Decodes a range and prepares its blocks for the chain. Wrong hints are blamed on `source`.
pub(crate) fn decode(
    spec: &ChainSpec,
    range: &BlockRange,
    source: &HintSource,
) -> Result<RangeResponse, RequestFailure> {
    let blocks = prepare(spec, range.unpack().map_err(malformed)?, source)?;
    // Blocks without proof of work must not cost the chain thread any time.
    for download in &blocks {
        let block = &download.block;
        check_header_context_free(spec, &block.block().header, &block.hash()).map_err(malformed)?;
    }
    log::debug!(blocks = blocks.len(), bytes = range.size(), "range received");
    Ok(RangeResponse { blocks, has_more: range.has_more(), cost: range.inflated_size() })
}

#[cfg(test)]
mod tests {
    use quarry_chain::testing::{TestChain, coinbase_coin, pay};
    use quarry_core::primitives::{Block, Encode};

    use super::*;

    fn request(after: &Block, stop: BlockHash, with_blocks: bool) -> HeadersRequest {
        HeadersRequest { locator: vec![after.hash()], stop, with_blocks }
    }

    #[test]
    fn range_has_the_archived_and_recent_blocks_with_their_hints() {
        let chain = TestChain::new();
        let spec = chain.reader().spec();
        let mut blocks = chain.extend(spec.coinbase_maturity + 1);
        let payment = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 1_000)]);
        let last = chain.block_on(chain.reader().tip().hash, vec![payment], 0);
        chain.submit(&last).unwrap();
        blocks.push(last.clone());

        let response = build(chain.reader(), &request(&blocks[0], BlockHash::ZERO, true));
        let Response::BlockRange(range) = response else {
            panic!("unexpected {response:?}");
        };
        let received = decode(spec, &range, &HintSource::default()).unwrap();
        let received_blocks = received.blocks.iter().map(|it| &**it.block.block());
        assert!(received_blocks.eq(&blocks[1..]));
        assert_eq!(received.blocks.last().unwrap().bytes, last.encoded_len() + 32);
        assert!(!received.has_more);
    }

    #[test]
    fn other_requests_get_headers() {
        let chain = TestChain::new();
        let blocks = chain.extend(4);
        let header_count = |request| match build(chain.reader(), &request) {
            Response::Headers(headers) => headers.len(),
            other => panic!("unexpected {other:?}"),
        };
        assert_eq!(header_count(request(&blocks[0], BlockHash::ZERO, false)), 3);
        assert_eq!(header_count(request(&blocks[0], blocks[2].hash(), true)), 2);
        assert_eq!(header_count(request(&blocks[3], BlockHash::ZERO, true)), 0);
    }

    #[test]
    fn range_without_proof_of_work_is_malformed() {
        let spec = ChainSpec::regtest();
        let mut block = spec.genesis_block();
        block.header.bits.0 = 0x1000_ffff;
        let blocks = [HintedBlock { block: block.to_bytes(), hints: Vec::new() }];
        let range = BlockRange::pack(blocks.into_iter(), 1).unwrap();
        let failure = decode(&spec, &range, &HintSource::default()).err();
        assert_eq!(failure, Some(RequestFailure::Malformed));
    }
}
