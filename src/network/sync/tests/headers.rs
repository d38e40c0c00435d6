//! Generators of valid headers.

use quarry_core::consensus::{BLOCK_VERSION, ChainSpec, HeaderChain, Retarget, required_bits};
use quarry_core::primitives::{BlockHeader, MerkleRoot, Work};

/// The Unix time on all nodes, later than every header's timestamp.
pub(super) const NOW: u64 = 4_000_000_000;

/// Regtest: every header has the same work.
pub(super) fn flat() -> ChainSpec {
    ChainSpec::regtest()
}

/// Regtest with difficulty adjustment.
pub(super) fn steep() -> ChainSpec {
    ChainSpec {
        target_spacing: 10,
        retarget: Retarget::Exponential { half_life: 60, stall_after: 120, stall_doubling: 10 },
        ..flat()
    }
}

/// The regtest chain work at height `blocks`.
pub(super) fn work(blocks: u64) -> Work {
    let mut bytes = [0; 32];
    bytes[24..].copy_from_slice(&(2 * (blocks + 1)).to_be_bytes());
    Work::from_be_bytes(bytes)
}

/// Mines `length` headers after `start`, `spacing` seconds apart. `tag` distinguishes branches.
pub(super) fn grow(
    spec: &ChainSpec,
    start: &mut HeaderChain,
    tag: u64,
    spacing: u32,
    length: usize,
) -> Vec<BlockHeader> {
    let mut root = [0; 32];
    root[..8].copy_from_slice(&tag.to_le_bytes());
    (0..length)
        .map(|_| {
            let time = start.tip_context().latest_time + spacing;
            let mut header = BlockHeader {
                version: BLOCK_VERSION,
                prev_block: start.hash(),
                merkle_root: MerkleRoot::from_bytes(root),
                time,
                bits: required_bits(spec, start.tip_context(), time).bits,
                nonce: 0,
            };
            let target = header.bits.to_target().unwrap();
            while !target.is_met_by(&header.hash()) {
                header.nonce += 1;
            }
            start.extend(spec, &header, &header.hash(), NOW).unwrap();
            header
        })
        .collect()
}

/// Mines `length` regtest headers on top of the genesis block and the headers in `after`.
pub(super) fn branch(after: &[BlockHeader], tag: u64, length: usize) -> Vec<BlockHeader> {
    let spec = flat();
    let mut start = HeaderChain::from_genesis(&spec);
    for header in after {
        start.extend(&spec, header, &header.hash(), NOW).unwrap();
    }
    grow(&spec, &mut start, tag, 1, length)
}
