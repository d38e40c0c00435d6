//! A simulated peer: its chain and its responses.

use std::collections::HashMap;

use quarry_core::consensus::{ChainSpec, HeaderChain};
use quarry_core::primitives::{BlockHash, BlockHeader, Work};

use super::node::{grow, work};
use crate::network::sync::PeerStatus;

/// The behavior of a simulated peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behavior {
    Honest,
    /// Serves headers, but lets block requests time out.
    WithholdsBlocks,
    /// Responds to block requests promptly with no blocks.
    SendsNoBlocks,
    /// Sends all requested blocks except the first.
    SkipsFirstBlock,
    /// Never responds.
    Silent,
    /// Claims the work of this many blocks, regardless of its chain.
    Claims(u64),
    /// Sends non-contiguous headers.
    Discontinuous,
    /// Adds an unrequested block to each response.
    Unsolicited,
    /// Sends blocks that do not match their headers.
    Mutates,
    /// Ignores the locator and sends its last 10 headers.
    IgnoresLocator,
    /// Rate-limits every second request.
    RateLimits,
    /// Claims far more work and height than it has.
    InflatesWork,
    /// Claims far more work, and responds to each request with a new branch from the genesis block.
    Branches,
    /// Claims its real chain, but sends a different chain of the same length on redownload.
    SwitchesChain,
}

pub(super) struct SimPeer {
    /// The peer's headers, excluding the genesis block.
    pub(super) chain: Vec<BlockHeader>,
    pub(super) behavior: Behavior,
    pub(super) delay: u64,
    /// Maximum blocks per response.
    pub(super) max: usize,
    pub(super) responses: u64,
    /// Total headers sent.
    pub(super) headers_sent: usize,
    /// Heights by hash, rebuilt when the chain's length changes.
    pub(super) heights: HashMap<BlockHash, usize>,
}

impl SimPeer {
    pub(super) fn status(&self, spec: &ChainSpec) -> PeerStatus {
        let genesis = spec.genesis_block().header;
        let chain = || std::iter::once(&genesis).chain(&self.chain);
        let shown = chain().fold(Work::ZERO, |sum, header| {
            sum.checked_add(header.bits.to_target().unwrap().work())
                .unwrap()
        });
        let height = self.chain.len() as u32;
        let (best_height, work) = match self.behavior {
            Behavior::Claims(blocks) => (height, work(blocks)),
            Behavior::InflatesWork | Behavior::Branches => (1_000_000, work(1 << 60)),
            _ => (height, shown),
        };
        let best_hash = match self.behavior {
            Behavior::Branches => BlockHash::from_bytes([0xbb; 32]),
            _ => chain().next_back().unwrap().hash(),
        };
        PeerStatus {
            best_hash,
            best_height,
            work,
        }
    }

    pub(super) fn headers_after(
        &mut self,
        spec: &ChainSpec,
        locator: &[BlockHash],
    ) -> Vec<BlockHeader> {
        let mut start = HeaderChain::from_genesis(spec);
        let genesis = start.hash();
        if self.behavior == Behavior::Branches {
            self.headers_sent += 2_000;
            return grow(spec, &mut start, self.responses, 10, 2_000);
        }
        if self.behavior == Behavior::SwitchesChain && self.responses > 2 {
            self.chain = grow(spec, &mut start, 99, 10, self.chain.len());
        }
        if self.heights.len() != self.chain.len() {
            let hashes = self.chain.iter().map(BlockHeader::hash);
            self.heights = hashes.zip(1..).collect();
        }
        let start = if self.behavior == Behavior::IgnoresLocator {
            self.chain.len().saturating_sub(10)
        } else {
            locator
                .iter()
                .find_map(|hash| {
                    if *hash == genesis {
                        return Some(0);
                    }
                    self.heights.get(hash).copied()
                })
                .unwrap_or(0)
        };
        let mut headers: Vec<_> = self.chain[start..].iter().take(2_000).copied().collect();
        if self.behavior == Behavior::Discontinuous && headers.len() > 2 {
            headers.swap(0, 1);
        }
        self.headers_sent += headers.len();
        headers
    }
}
