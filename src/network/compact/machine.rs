//! The state machine that tracks each compact block under reconstruction.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use crate::network::limits::{block_transactions_quota, max_streams};
use crate::network::sync::PeerKey;
use crate::primitives::{Block, BlockHash, BlockHeader, ShortId, ShortIdKey, Transaction};
use crate::util::TokenBucket;
use crate::wire::{BlockTransactionsRequest, CompactBlock, Protocol};

/// Maximum concurrent reconstructions; each may hold a maximum-size block. Further blocks are
/// downloaded in full.
const MAX_RECONSTRUCTIONS: usize = 8;
/// Maximum concurrent reconstructions of one block. More than one is needed because a forged
/// compact block with a copied header often arrives first.
const MAX_RECONSTRUCTIONS_PER_BLOCK: usize = 3;
/// Maximum concurrent requests to one peer: half of the streams, which both directions share.
pub(super) const MAX_REQUESTS_PER_PEER: usize = max_streams(Protocol::BlockTransactions) / 2;
/// Time for the announcing peer to send missing transactions. Also how long a failed reconstruction
/// defers to other reconstructions of the same block.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Identifies a reconstruction by block and announcing peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct ReconstructionId {
    pub(crate) block: BlockHash,
    pub(crate) peer: PeerKey,
}

/// An action that the caller must perform.
#[derive(Debug)]
pub(crate) enum Action {
    /// Look up short IDs in the mempool.
    Match {
        fill: ReconstructionId,
        /// The key from which the short IDs were derived.
        key: ShortIdKey,
        /// Contains no duplicates.
        ids: Vec<ShortId>,
    },
    /// Request missing transactions from the announcing peer.
    Request {
        fill: ReconstructionId,
        request: BlockTransactionsRequest,
    },
    /// Assemble the block and check its merkle root.
    Assemble {
        fill: ReconstructionId,
        header: BlockHeader,
        /// Candidate transactions, in block order.
        transactions: Vec<Arc<Transaction>>,
    },
    /// Submit the reconstructed block to the chain.
    Submit {
        /// The announcing peer.
        peer: PeerKey,
        /// The block, with a verified merkle root.
        block: Arc<Block>,
        /// Whether to announce the block ourselves: the compact block that we relayed came from
        /// another peer and may be forged.
        announce: bool,
    },
    /// Submit the header, so that sync downloads the full block.
    FetchFull {
        /// The announcing peer.
        peer: PeerKey,
        header: BlockHeader,
    },
}

/// Progress of one reconstruction.
#[derive(Debug)]
enum State {
    /// Waiting for the mempool lookup.
    Matching(CompactBlock),
    /// Waiting for the peer to send missing transactions.
    Requesting {
        header: BlockHeader,
        /// The block's transactions in order; `None` where missing.
        found: Vec<Option<Arc<Transaction>>>,
        /// Number of `None` entries in `found`.
        missing: usize,
        until: Duration,
    },
    /// Waiting for a background task to assemble the block.
    Assembling(BlockHeader),
    /// The chain is validating the block. Its transactions can already be served to peers.
    Validating(Arc<Block>),
}

#[derive(Debug)]
struct Reconstruction {
    state: State,
    /// Whether we relayed this peer's compact block.
    relayed: bool,
    /// When the earliest reconstruction of this block started.
    since: Duration,
}

/// Tracks all compact blocks under reconstruction.
#[derive(Debug, Default)]
pub(crate) struct CompactBlocks {
    entries: HashMap<ReconstructionId, Reconstruction>,
    /// Per-peer rate limit on reconstructions. Each one scans the mempool and may need a request,
    /// so the limit is 80% of the peer's quota for such requests.
    quotas: HashMap<PeerKey, TokenBucket>,
}

impl CompactBlocks {
    /// Handles a compact block with a valid header. `relayed` is whether we relayed this message.
    pub(crate) fn announced(
        &mut self,
        now: Duration,
        peer: PeerKey,
        compact: CompactBlock,
        relayed: bool,
    ) -> Option<Action> {
        let header = compact.header;
        let block = header.hash();
        let fill = ReconstructionId { block, peer };
        let (count, is_complete) = self.progress_of(&block);
        if is_complete || count >= MAX_RECONSTRUCTIONS_PER_BLOCK || self.entries.contains_key(&fill)
        {
            return None;
        }
        let different: HashSet<_> = compact.short_ids.iter().collect();
        let is_ambiguous = different.len() < compact.short_ids.len();
        if is_ambiguous || self.entries.len() >= MAX_RECONSTRUCTIONS || !self.may_begin(now, peer) {
            return (count == 0).then_some(Action::FetchFull { peer, header });
        }
        let (key, ids) = (compact.key(), compact.short_ids.clone());
        let entry = Reconstruction {
            state: State::Matching(compact),
            relayed,
            since: self.started_at(&block).unwrap_or(now),
        };
        self.entries.insert(fill, entry);
        Some(Action::Match { fill, key, ids })
    }

    /// Returns the number of reconstructions of a block, and whether one has completed.
    fn progress_of(&self, block: &BlockHash) -> (usize, bool) {
        let entries = self.entries.iter().filter(|(fill, _)| fill.block == *block);
        entries.fold((0, false), |(count, is_complete), (_, entry)| {
            let validating = matches!(entry.state, State::Validating(_));
            (count + 1, is_complete || validating)
        })
    }

    fn started_at(&self, block: &BlockHash) -> Option<Duration> {
        let entries = self.entries.iter().filter(|(fill, _)| fill.block == *block);
        entries.map(|(_, entry)| entry.since).min()
    }

    /// Handles the mempool lookup result. If `matches` is too short, the rest count as missing.
    pub(crate) fn matched(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        matches: Vec<Option<Arc<Transaction>>>,
    ) -> Option<Action> {
        let State::Matching(compact) = &self.entries.get(&fill)?.state else {
            return None;
        };
        let (header, count) = (compact.header, compact.short_ids.len());
        let coinbase = Some(Arc::new(compact.coinbase.clone()));
        let matches = matches.into_iter().chain(std::iter::repeat(None));
        let found: Vec<_> = std::iter::once(coinbase)
            .chain(matches.take(count))
            .collect();
        let missing = (0..).zip(&found).filter(|(_, tx)| tx.is_none());
        let indexes: Vec<u32> = missing.map(|(index, _)| index).collect();
        if indexes.is_empty() {
            return self.assemble(fill, header, found.into_iter().flatten().collect());
        }
        let missing = indexes.len();
        match BlockTransactionsRequest::new(fill.block, indexes) {
            Some(request) if self.may_request(fill.peer) => {
                self.entries.get_mut(&fill)?.state = State::Requesting {
                    header,
                    found,
                    missing,
                    until: now + RESPONSE_TIMEOUT,
                };
                Some(Action::Request { fill, request })
            }
            Some(_) | None => self.abandon(now, fill, header),
        }
    }

    /// Refills the quota of a peer that is exempt from rate limits.
    pub(crate) fn refill_quota(&mut self, peer: PeerKey) {
        self.quotas.remove(&peer);
    }

    fn may_begin(&mut self, now: Duration, peer: PeerKey) -> bool {
        let quota = self.quotas.entry(peer);
        quota
            .or_insert_with(|| block_transactions_quota().with_margin())
            .try_acquire(now, 1)
    }

    fn may_request(&self, peer: PeerKey) -> bool {
        let is_requested = |(fill, entry): &(&ReconstructionId, &Reconstruction)| {
            fill.peer == peer && matches!(entry.state, State::Requesting { .. })
        };
        self.entries.iter().filter(is_requested).count() < MAX_REQUESTS_PER_PEER
    }

    /// Handles the peer's response. An empty list means that the peer cannot supply the
    /// transactions.
    pub(crate) fn on_response(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        transactions: Vec<Transaction>,
    ) -> Option<Action> {
        let State::Requesting {
            header,
            found,
            missing,
            ..
        } = &mut self.entries.get_mut(&fill)?.state
        else {
            return None;
        };
        let header = *header;
        if transactions.len() != *missing {
            return self.abandon(now, fill, header);
        }
        let mut sent = transactions.into_iter().map(Arc::new);
        let found = std::mem::take(found).into_iter();
        let all = found.filter_map(|tx| tx.or_else(|| sent.next())).collect();
        self.assemble(fill, header, all)
    }

    /// Handles a failed request for missing transactions.
    pub(crate) fn on_request_failed(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
    ) -> Option<Action> {
        match &self.entries.get(&fill)?.state {
            State::Requesting { header, .. } => {
                let header = *header;
                self.abandon(now, fill, header)
            }
            State::Matching(_) | State::Assembling(_) | State::Validating(_) => None,
        }
    }

    fn assemble(
        &mut self,
        fill: ReconstructionId,
        header: BlockHeader,
        transactions: Vec<Arc<Transaction>>,
    ) -> Option<Action> {
        self.entries.get_mut(&fill)?.state = State::Assembling(header);
        Some(Action::Assemble {
            fill,
            header,
            transactions,
        })
    }

    /// Handles the assembly result; `None` means that the transactions do not match the header.
    pub(crate) fn assembled(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        block: Option<Arc<Block>>,
    ) -> Option<Action> {
        let entry = self.entries.get_mut(&fill)?;
        let State::Assembling(header) = entry.state else {
            return None;
        };
        let Some(block) = block else {
            return self.abandon(now, fill, header);
        };
        entry.state = State::Validating(Arc::clone(&block));
        let announce = !entry.relayed;
        self.entries
            .retain(|other, _| other.block != fill.block || *other == fill);
        Some(Action::Submit {
            peer: fill.peer,
            block,
            announce,
        })
    }

    /// Abandons a reconstruction and falls back to a full download, unless another reconstruction
    /// of the block is in progress. That exception ends [`RESPONSE_TIMEOUT`] after the first one
    /// started, or alternating attackers could delay the block forever.
    fn abandon(
        &mut self,
        now: Duration,
        fill: ReconstructionId,
        header: BlockHeader,
    ) -> Option<Action> {
        let since = self.entries.remove(&fill)?.since;
        let peer = fill.peer;
        let (others, _) = self.progress_of(&fill.block);
        let is_late = now >= since + RESPONSE_TIMEOUT;
        (others == 0 || is_late).then_some(Action::FetchFull { peer, header })
    }

    /// Drops all reconstructions of a block that the chain has accepted or rejected.
    pub(crate) fn forget(&mut self, hash: &BlockHash) {
        self.entries.retain(|fill, _| fill.block != *hash);
    }

    /// Abandons the reconstructions that are waiting for a disconnected peer.
    pub(crate) fn remove_peer(&mut self, now: Duration, peer: PeerKey) -> Vec<Action> {
        self.quotas.remove(&peer);
        self.abandon_requests(now, |fill, _| fill.peer == peer)
    }

    /// Abandons the reconstructions whose request has timed out.
    pub(crate) fn tick(&mut self, now: Duration) -> Vec<Action> {
        self.abandon_requests(now, |_, until| until <= now)
    }

    fn abandon_requests(
        &mut self,
        now: Duration,
        which: impl Fn(&ReconstructionId, Duration) -> bool,
    ) -> Vec<Action> {
        let requesting = self
            .entries
            .iter()
            .filter_map(|(fill, entry)| match entry.state {
                State::Requesting { header, until, .. } => {
                    which(fill, until).then_some((*fill, header))
                }
                State::Matching(_) | State::Assembling(_) | State::Validating(_) => None,
            });
        let given_up: Vec<_> = requesting.collect();
        let abandon = |(fill, header)| self.abandon(now, fill, header);
        given_up.into_iter().filter_map(abandon).collect()
    }

    /// Whether reconstruction of the block is in progress and has not completed.
    pub(crate) fn is_reconstructing(&self, hash: &BlockHash) -> bool {
        let (count, is_complete) = self.progress_of(hash);
        count > 0 && !is_complete
    }

    /// Returns the reconstructed block while the chain is validating it.
    pub(crate) fn validating(&self, hash: &BlockHash) -> Option<&Arc<Block>> {
        self.entries.iter().find_map(|(fill, entry)| {
            if let (State::Validating(block), true) = (&entry.state, fill.block == *hash) {
                return Some(block);
            }
            None
        })
    }
}
