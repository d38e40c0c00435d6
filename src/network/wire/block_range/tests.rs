use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Encode;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::*;
use crate::wire::{Protocol, Response};

/// A chain whose coinbase scripts have `random` random bytes and then `zeros` zeros. Its
/// timestamps go back and forth.
fn chain(length: usize, random: usize, zeros: usize) -> Vec<HintedBlock> {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut block = ChainSpec::regtest().genesis_block();
    let mut blocks = Vec::new();
    for _ in 0..length {
        let mut script = vec![0; random + zeros];
        rng.fill_bytes(&mut script[..random]);
        block.header.prev_block = block.hash();
        block.header.time = block.header.time + rng.next_u32() % 40 - 10;
        block.header.nonce = rng.next_u32();
        block.transactions[0].inputs[0].script_sig = script.into();
        block.header.merkle_root = block.compute_merkle_root().0;
        blocks.push(HintedBlock { block: block.to_bytes(), hints: Vec::new() });
    }
    blocks
}

fn pack(blocks: &[HintedBlock]) -> Option<BlockRange> {
    BlockRange::pack(blocks.iter().cloned(), blocks.len())
}

/// Returns the blocks that a receiver gets.
fn transmit(range: BlockRange) -> Result<Vec<HintedBlock>, WireError> {
    let bytes = Response::BlockRange(range).encode(Protocol::Headers);
    match Response::decode(Protocol::Headers, &bytes)? {
        Response::BlockRange(range) => range.unpack(),
        other => panic!("decoded as {other:?}"),
    }
}

fn deflate(inflated: &[u8]) -> BlockRange {
    let mut encoder = DeflateEncoder::new(Vec::new(), COMPRESSION);
    encoder.write_all(inflated).unwrap();
    BlockRange {
        parent: BlockHash::ZERO,
        deflated: encoder.finish().unwrap(),
        inflated_size: inflated.len(),
        has_more: false,
    }
}

#[test]
fn blocks_and_hints_arrive_unchanged() {
    let mut blocks = chain(3, 8, 0);
    blocks[1].hints = vec![9; 32];
    let range = pack(&blocks).unwrap();
    assert!(!range.has_more());
    assert_eq!(transmit(range).unwrap(), blocks);
    assert_eq!(pack(&[]), None);
}

#[test]
fn empty_block_takes_under_25_bytes() {
    let range = pack(&chain(5_000, 8, 0)).unwrap();
    assert!(!range.has_more() && range.size() < 25 * 5_000, "{}", range.size());
}

#[test]
fn range_ends_at_each_limit_and_says_that_more_follows() {
    let pack_prefix = |blocks: Vec<HintedBlock>| {
        let range = pack(&blocks).unwrap();
        let received = transmit(range.clone()).unwrap();
        assert!(range.has_more() && blocks.starts_with(&received));
        (range, received.len())
    };
    let (range, _) = pack_prefix(chain(3_000, 100, 0));
    assert!(range.size() > MAX_RANGE_BYTES - 2 * DEFLATE_OVERHEAD);
    let (range, _) = pack_prefix(chain(3_000, 0, 700));
    assert!(range.inflated_size() > MAX_RANGE_INFLATED_BYTES - 1_000);

    let mut shortest = chain(1, 0, 0).remove(0);
    shortest.block.truncate(HEADER_BYTES);
    shortest.block.push(0);
    let range = pack(&vec![shortest; MAX_RANGE_BLOCKS + 1]).unwrap();
    assert!(range.has_more());
    assert_eq!(transmit(range).unwrap().len(), MAX_RANGE_BLOCKS);
}

#[test]
fn largest_incompressible_block_stays_within_the_limit() {
    let range = pack(&chain(1, MAX_RANGE_BYTES - DEFLATE_OVERHEAD - 200, 0)).unwrap();
    assert_eq!(transmit(range).unwrap().len(), 1);
    assert_eq!(pack(&chain(1, MAX_RANGE_BYTES, 0)), None);
}

#[test]
fn larger_blocks_are_packed_only_if_they_reach_the_tip() {
    let blocks = chain(MAX_HEADERS, 200, 0);
    assert_eq!(pack(&blocks), None);
    assert!(pack(&blocks[..1_000]).is_some());
}

#[test]
fn malformed_ranges_are_rejected() {
    let range = pack(&chain(3, 8, 0)).unwrap();
    let error = |range| transmit(range).unwrap_err().to_string();

    let short = BlockRange { has_more: true, ..range.clone() };
    assert_eq!(error(short), "a block of the range is missing");
    assert_eq!(error(deflate(&[])), "a block of the range is missing");
    let truncated = BlockRange { deflated: range.deflated[..20].to_vec(), ..range.clone() };
    assert!(error(truncated).starts_with("malformed deflate stream"));
    let long = BlockRange { deflated: vec![0; MAX_RANGE_BYTES + 1], ..range };
    assert!(error(long).starts_with("deflated: "));
    assert!(error(deflate(&vec![0; MAX_RANGE_INFLATED_BYTES + 1])).starts_with("inflated_size: "));
    assert!(error(deflate(&[0x0a, 0].repeat(MAX_RANGE_BLOCKS + 1))).starts_with("blocks: "));
    assert!(error(deflate(&[0x0a, 0])).starts_with("block: "));
}

#[test]
fn nothing_beyond_the_stated_size_is_inflated() {
    let blocks = chain(1, 8, 0);
    let range = pack(&blocks).unwrap();
    let mut inflated = Vec::new();
    DeflateDecoder::new(&range.deflated[..]).read_to_end(&mut inflated).unwrap();
    inflated.resize(2 * MAX_RANGE_INFLATED_BYTES, 0);
    let padded = BlockRange { deflated: deflate(&inflated).deflated, ..range };
    assert_eq!(transmit(padded).unwrap(), blocks);
}
