//! The state machine that tracks each compact block under reconstruction.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use crate::{
    network::{
        limits::{block_transactions_quota, max_streams},
        quota::Quota,
        sync::PeerKey,
    },
    primitives::{Block, BlockHash, BlockHeader, ShortId, ShortIdKey, Transaction},
    wire::{BlockTransactionsRequest, CompactBlock, Protocol},
};

/// Maximum concurrent reconstructions; each may hold a maximum-size block. Further blocks are
/// downloaded in full.
const MAX_FILLED: usize = 8;
/// Maximum concurrent reconstructions of one block. More than one is needed because a forged
/// compact block with a copied header often arrives first.
const MAX_FILLED_OF_BLOCK: usize = 3;
/// Maximum concurrent requests to one peer: half of the streams, which both directions share.
pub(super) const MAX_ASKED_PER_PEER: usize = max_streams(Protocol::BlockTransactions) / 2;
/// Time for the announcing peer to send missing transactions. Also how long a failed reconstruction
/// defers to other reconstructions of the same block.
const PATIENCE: u64 = 2_000;

/// Identifies a reconstruction by block and announcing peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::network) struct Fill {
    pub(in crate::network) block: BlockHash,
    pub(in crate::network) peer: PeerKey,
}

/// An action that the caller must perform.
#[derive(Debug)]
pub(in crate::network) enum Action {
    /// Look up short IDs in the mempool.
    Match {
        fill: Fill,
        /// The key from which the short IDs were derived.
        key: ShortIdKey,
        /// Contains no duplicates.
        ids: Vec<ShortId>,
    },
    /// Request missing transactions from the announcing peer.
    Ask {
        fill: Fill,
        request: BlockTransactionsRequest,
    },
    /// Assemble the block and check its merkle root.
    Assemble {
        fill: Fill,
        header: BlockHeader,
        /// Candidate transactions, in block order.
        transactions: Vec<Arc<Transaction>>,
    },
    /// Submit the reconstructed block to the chain.
    Take {
        /// The announcing peer.
        peer: PeerKey,
        /// The block, with a verified merkle root.
        block: Arc<Block>,
        /// Whether to announce the block ourselves: the compact block that we relayed came from
        /// another peer and may be forged.
        announce: bool,
    },
    /// Submit the header, so that sync downloads the full block.
    FetchWhole {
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
    Asking {
        header: BlockHeader,
        /// The block's transactions in order; `None` where missing.
        found: Vec<Option<Arc<Transaction>>>,
        /// Number of `None` entries in `found`.
        missing: usize,
        until: u64,
    },
    /// Waiting for a background task to assemble the block.
    Assembling(BlockHeader),
    /// The chain is validating the block. Its transactions can already be served to peers.
    Judged(Arc<Block>),
}

#[derive(Debug)]
struct Filled {
    state: State,
    /// Whether we relayed this peer's compact block.
    relayed: bool,
    /// When the earliest reconstruction of this block started.
    since: u64,
}

/// Tracks all compact blocks under reconstruction.
#[derive(Debug, Default)]
pub(in crate::network) struct Compact {
    fills: HashMap<Fill, Filled>,
    /// Per-peer rate limit on reconstructions. Each one scans the mempool and may need a request,
    /// so the limit is 80% of the peer's quota for such requests.
    begun: HashMap<PeerKey, Quota>,
}

impl Compact {
    /// Handles a compact block with a valid header. `relayed` is whether we relayed this message.
    pub(in crate::network) fn announced(
        &mut self,
        now: u64,
        peer: PeerKey,
        compact: CompactBlock,
        relayed: bool,
    ) -> Option<Action> {
        let header = compact.header;
        let block = header.hash();
        let fill = Fill { block, peer };
        let (count, is_whole) = self.fills_of(&block);
        if is_whole || count >= MAX_FILLED_OF_BLOCK || self.fills.contains_key(&fill) {
            return None;
        }
        let different: HashSet<_> = compact.short_ids.iter().collect();
        let is_ambiguous = different.len() < compact.short_ids.len();
        if is_ambiguous || self.fills.len() >= MAX_FILLED || !self.may_begin(now, peer) {
            return (count == 0).then_some(Action::FetchWhole { peer, header });
        }
        let (key, ids) = (compact.key(), compact.short_ids.clone());
        let filled = Filled {
            state: State::Matching(compact),
            relayed,
            since: self.filled_since(&block).unwrap_or(now),
        };
        self.fills.insert(fill, filled);
        Some(Action::Match { fill, key, ids })
    }

    /// Returns the number of reconstructions of a block, and whether one has completed.
    fn fills_of(&self, block: &BlockHash) -> (usize, bool) {
        let fills = self.fills.iter().filter(|(fill, _)| fill.block == *block);
        fills.fold((0, false), |(count, is_whole), (_, filled)| {
            let judged = matches!(filled.state, State::Judged(_));
            (count + 1, is_whole || judged)
        })
    }

    fn filled_since(&self, block: &BlockHash) -> Option<u64> {
        let fills = self.fills.iter().filter(|(fill, _)| fill.block == *block);
        fills.map(|(_, filled)| filled.since).min()
    }

    /// Handles the mempool lookup result. If `matches` is too short, the rest count as missing.
    pub(in crate::network) fn matched(
        &mut self,
        now: u64,
        fill: Fill,
        matches: Vec<Option<Arc<Transaction>>>,
    ) -> Option<Action> {
        let State::Matching(compact) = &self.fills.get(&fill)?.state else {
            return None;
        };
        let (header, count) = (compact.header, compact.short_ids.len());
        let coinbase = Some(Arc::new(compact.coinbase.clone()));
        let matches = matches.into_iter().chain(std::iter::repeat(None));
        let found: Vec<_> = std::iter::once(coinbase)
            .chain(matches.take(count))
            .collect();
        let missing = (0..).zip(&found).filter(|(_, tx)| tx.is_none());
        let places: Vec<u32> = missing.map(|(place, _)| place).collect();
        if places.is_empty() {
            return self.assemble(fill, header, found.into_iter().flatten().collect());
        }
        let missing = places.len();
        match BlockTransactionsRequest::new(fill.block, places) {
            Some(request) if self.may_ask(fill.peer) => {
                self.fills.get_mut(&fill)?.state = State::Asking {
                    header,
                    found,
                    missing,
                    until: now + PATIENCE,
                };
                Some(Action::Ask { fill, request })
            }
            Some(_) | None => self.give_up(now, fill, header),
        }
    }

    fn may_begin(&mut self, now: u64, peer: PeerKey) -> bool {
        let quota = self.begun.entry(peer);
        quota
            .or_insert_with(|| block_transactions_quota().own_share())
            .take(now, 1)
    }

    fn may_ask(&self, peer: PeerKey) -> bool {
        let is_asked = |(fill, filled): &(&Fill, &Filled)| {
            fill.peer == peer && matches!(filled.state, State::Asking { .. })
        };
        self.fills.iter().filter(is_asked).count() < MAX_ASKED_PER_PEER
    }

    /// Handles the peer's response. An empty list means that the peer cannot supply the
    /// transactions.
    pub(in crate::network) fn answered(
        &mut self,
        now: u64,
        fill: Fill,
        transactions: Vec<Transaction>,
    ) -> Option<Action> {
        let State::Asking {
            header,
            found,
            missing,
            ..
        } = &mut self.fills.get_mut(&fill)?.state
        else {
            return None;
        };
        let header = *header;
        if transactions.len() != *missing {
            return self.give_up(now, fill, header);
        }
        let mut sent = transactions.into_iter().map(Arc::new);
        let found = std::mem::take(found).into_iter();
        let all = found.filter_map(|tx| tx.or_else(|| sent.next())).collect();
        self.assemble(fill, header, all)
    }

    /// Handles a failed request for missing transactions.
    pub(in crate::network) fn unanswered(&mut self, now: u64, fill: Fill) -> Option<Action> {
        match &self.fills.get(&fill)?.state {
            State::Asking { header, .. } => {
                let header = *header;
                self.give_up(now, fill, header)
            }
            State::Matching(_) | State::Assembling(_) | State::Judged(_) => None,
        }
    }

    fn assemble(
        &mut self,
        fill: Fill,
        header: BlockHeader,
        transactions: Vec<Arc<Transaction>>,
    ) -> Option<Action> {
        self.fills.get_mut(&fill)?.state = State::Assembling(header);
        Some(Action::Assemble {
            fill,
            header,
            transactions,
        })
    }

    /// Handles the assembly result; `None` means that the transactions do not match the header.
    pub(in crate::network) fn assembled(
        &mut self,
        now: u64,
        fill: Fill,
        block: Option<Arc<Block>>,
    ) -> Option<Action> {
        let filled = self.fills.get_mut(&fill)?;
        let State::Assembling(header) = filled.state else {
            return None;
        };
        let Some(block) = block else {
            return self.give_up(now, fill, header);
        };
        filled.state = State::Judged(Arc::clone(&block));
        let announce = !filled.relayed;
        self.fills
            .retain(|other, _| other.block != fill.block || *other == fill);
        Some(Action::Take {
            peer: fill.peer,
            block,
            announce,
        })
    }

    /// Abandons a reconstruction and falls back to a full download, unless another reconstruction
    /// of the block is in progress. That exception ends [`RESPONSE_TIMEOUT`] after the first one
    /// started, or alternating attackers could delay the block forever.
    fn give_up(&mut self, now: u64, fill: Fill, header: BlockHeader) -> Option<Action> {
        let since = self.fills.remove(&fill)?.since;
        let peer = fill.peer;
        let (others, _) = self.fills_of(&fill.block);
        let is_late = now >= since + PATIENCE;
        (others == 0 || is_late).then_some(Action::FetchWhole { peer, header })
    }

    /// Drops all reconstructions of a block that the chain has accepted or rejected.
    pub(in crate::network) fn forget(&mut self, hash: &BlockHash) {
        self.fills.retain(|fill, _| fill.block != *hash);
    }

    /// Abandons the reconstructions that are waiting for a disconnected peer.
    pub(in crate::network) fn gone(&mut self, now: u64, peer: PeerKey) -> Vec<Action> {
        self.begun.remove(&peer);
        self.give_up_asking(now, |fill, _| fill.peer == peer)
    }

    /// Abandons the reconstructions whose request has timed out.
    pub(in crate::network) fn tick(&mut self, now: u64) -> Vec<Action> {
        self.give_up_asking(now, |_, until| until <= now)
    }

    fn give_up_asking(&mut self, now: u64, which: impl Fn(&Fill, u64) -> bool) -> Vec<Action> {
        let asking = self
            .fills
            .iter()
            .filter_map(|(fill, filled)| match filled.state {
                State::Asking { header, until, .. } => {
                    which(fill, until).then_some((*fill, header))
                }
                State::Matching(_) | State::Assembling(_) | State::Judged(_) => None,
            });
        let given_up: Vec<_> = asking.collect();
        let give_up = |(fill, header)| self.give_up(now, fill, header);
        given_up.into_iter().filter_map(give_up).collect()
    }

    /// Whether reconstruction of the block is in progress and has not completed.
    pub(in crate::network) fn is_filling(&self, hash: &BlockHash) -> bool {
        let (count, is_whole) = self.fills_of(hash);
        count > 0 && !is_whole
    }

    /// Returns the reconstructed block while the chain is validating it.
    pub(in crate::network) fn judged(&self, hash: &BlockHash) -> Option<&Arc<Block>> {
        self.fills.iter().find_map(|(fill, filled)| {
            if let (State::Judged(block), true) = (&filled.state, fill.block == *hash) {
                return Some(block);
            }
            None
        })
    }
}
