//! Simulated links between hosts: latency, bandwidth, loss and connection state.

use quarry_core::primitives::{BlockHash, BlockHeader};

use crate::sync::{PeerKey, PeerStatus, RequestId};

/// A simulated P2P message.
#[derive(Debug, Clone)]
pub(crate) enum Message {
    /// The status handshake, and each later status poll.
    Status {
        status: PeerStatus,
        is_response: bool,
    },
    /// A gossiped block: in full, or only its header.
    Block {
        hash: BlockHash,
        is_full: bool,
    },
    GetHeaders {
        request: RequestId,
        locator: Vec<BlockHash>,
        with_blocks: bool,
    },
    Headers {
        request: RequestId,
        headers: Vec<BlockHeader>,
    },
    Range {
        request: RequestId,
        hashes: Vec<BlockHash>,
        has_more: bool,
        /// The bodies have duplicated transactions.
        mutated: bool,
    },
    GetBlocks {
        request: RequestId,
        hashes: Vec<BlockHash>,
    },
    Blocks {
        request: RequestId,
        hashes: Vec<BlockHash>,
        /// The bodies do not match their headers.
        mutated: bool,
    },
    RateLimited(RequestId),
}

/// A link between two hosts, which reconnect whenever possible.
#[derive(Default)]
pub(crate) struct Link {
    pub ends: [usize; 2],
    /// One-way latency in milliseconds.
    pub latency: u64,
    /// Bandwidth per direction, in bytes per millisecond.
    pub rate: u64,
    /// Messages that need retransmission, per thousand.
    pub loss: u64,
    /// The current connection, if any.
    pub session: Option<Session>,
    /// Per direction, the time at which all queued messages have been sent.
    pub(crate) busy_until: [u64; 2],
    /// Set while a dial is scheduled.
    pub dialling: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Session {
    pub number: u64,
    /// The key under which each end knows the other.
    pub keys: [PeerKey; 2],
}

impl Link {
    /// Returns which end of the link `host` is: 0 or 1.
    pub(crate) fn end(&self, host: usize) -> usize {
        usize::from(self.ends[1] == host)
    }

    pub(crate) fn other(&self, host: usize) -> usize {
        self.ends[1 - self.end(host)]
    }
}
