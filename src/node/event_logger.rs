//! Logs chain, mempool and peer events, and forwards reorgs to the terminal UI.
//!
//! The task only reads the event log. If it lags, log lines are lost but the node is unaffected.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use quarry_chain::events::{ChainEvent, Event, EventReader, MempoolEvent, PeerEvent};
use quarry_core::primitives::BlockHash;
use quarry_core::util::{LogLimiter, TokenBucket, log, millis};
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

/// Capacity of the notice channel. A slower receiver loses the oldest notices.
pub(super) const NOTICE_CAPACITY: usize = 64;

/// Maximum log lines per hour for peer connections, and separately for rejected blocks. Remote
/// peers control the rate of both.
const LINES_PER_HOUR: u32 = 600;

/// Maximum number of connected and disconnected blocks logged in a burst. A download or a deep reorg
/// has more, and logs its progress or result instead.
const BLOCK_LINES: u64 = 1_000;
/// The time in which the allowance of [`BLOCK_LINES`] refills.
const BLOCK_LINES_PERIOD: Duration = Duration::from_secs(100);

/// Notifies the terminal UI of a reorg. The UI could subscribe to the node's events instead, but
/// unread events would keep their blocks in memory.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReorgNotice {
    /// Height of the last common block.
    pub(super) fork_height: u32,
    pub(super) old_tip: BlockHash,
}

/// Logs events, and sends each reorg to `notices`, until `cancel` is cancelled.
pub(super) async fn report(
    mut events: EventReader,
    notices: broadcast::Sender<ReorgNotice>,
    cancel: CancellationToken,
) -> Result<(), Infallible> {
    let started = Instant::now();
    let mut budgets = Budgets::new();
    let mut last_mined = None;
    loop {
        let published = tokio::select! {
            () = cancel.cancelled() => return Ok(()),
            published = events.next() => published,
        };
        match published.as_ref().map(|published| &*published.event) {
            Ok(Event::BlockSeen(seen)) if seen.mined => last_mined = Some(seen.hash),
            Ok(event) => {
                let now = millis(started.elapsed());
                if budgets.allow(event, now) {
                    log_event(event, last_mined, &notices);
                }
            }
            Err(_) => log::debug!("the event logger lagged and skipped events"),
        }
    }
}

/// Rate limits for the log lines that remote peers can trigger.
struct Budgets {
    peers: LogLimiter,
    rejected: LogLimiter,
    blocks: TokenBucket,
}

impl Budgets {
    fn new() -> Self {
        Self {
            peers: LogLimiter::new("peer connections", LINES_PER_HOUR),
            rejected: LogLimiter::new("rejected blocks", LINES_PER_HOUR),
            blocks: TokenBucket::new(BLOCK_LINES, BLOCK_LINES_PERIOD),
        }
    }

    /// Returns whether `event` may be logged at the time `now`, in milliseconds.
    fn allow(&mut self, event: &Event, now: u64) -> bool {
        match event {
            Event::Peer(_) => self.peers.allows(now),
            Event::Chain(ChainEvent::Rejected { .. }) => self.rejected.allows(now),
            Event::Chain(ChainEvent::Connected { .. } | ChainEvent::Disconnected { .. }) => {
                self.blocks.try_acquire(Duration::from_millis(now), 1)
            }
            _ => true,
        }
    }
}

fn log_event(
    event: &Event,
    last_mined: Option<BlockHash>,
    notices: &broadcast::Sender<ReorgNotice>,
) {
    match event {
        Event::Chain(event) => log_chain_event(event, last_mined, notices),
        Event::Mempool(MempoolEvent::Added { txid, fee, local, .. }) => {
            log::debug!(%txid, %fee, local, "transaction added");
        }
        Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
            log::debug!(%txid, ?reason, "transaction removed");
        }
        Event::Peer(PeerEvent::Connected { peer, address, inbound }) => {
            log::info!(peer, address, inbound, "peer connected");
        }
        Event::Peer(PeerEvent::Disconnected { peer, reason }) => {
            log::info!(peer, reason, "peer disconnected");
        }
        Event::BlockSeen(_) | Event::Released(_) => {}
    }
}

fn log_chain_event(
    event: &ChainEvent,
    last_mined: Option<BlockHash>,
    notices: &broadcast::Sender<ReorgNotice>,
) {
    match event {
        ChainEvent::Connected { height, block } => {
            let hash = block.hash();
            let transactions = block.txids().len();
            // `None` omits the field from the line.
            let mined = (last_mined == Some(hash)).then_some(true);
            log::info!(height, %hash, transactions, mined, "block connected");
        }
        ChainEvent::Disconnected { hash, height, .. } => {
            log::info!(height, %hash, "block disconnected");
        }
        ChainEvent::Reorg { fork_height, old_tip, new_tip, disconnected, connected, .. } => {
            tracing::warn!(target: "reorg", fork_height, %old_tip, %new_tip, disconnected, connected, "REORG");
            // Sending fails if no terminal UI has subscribed, which is fine.
            let _ = notices.send(ReorgNotice { fork_height: *fork_height, old_tip: *old_tip });
        }
        ChainEvent::TipChanged { hash, height } => log::debug!(height, %hash, "tip changed"),
        ChainEvent::HeadersAdvanced { height } => log::debug!(height, "headers advanced"),
        ChainEvent::Rejected { hash, reason } => log::warn!(%hash, reason, "block rejected"),
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::CheckedBlock;

    use super::*;

    /// P19: a peer cannot fill the disk with log lines by reconnecting or by sending invalid
    /// blocks. Nor does a download fill it.
    ///
    /// Covers scenario P19.
    #[test]
    fn peer_triggered_log_lines_are_rate_limited() {
        let mut budgets = Budgets::new();
        let gone =
            Event::Peer(PeerEvent::Disconnected { peer: String::new(), reason: String::new() });
        let rejected = Event::Chain(ChainEvent::Rejected {
            hash: BlockHash::default(),
            reason: String::new(),
        });
        let advanced = Event::Chain(ChainEvent::HeadersAdvanced { height: 1 });
        let block = quarry_core::consensus::ChainSpec::regtest().genesis_block();
        let connected = Event::Chain(ChainEvent::Connected {
            height: 0,
            block: CheckedBlock::trusted(block.into(), BlockHash::ZERO).into(),
        });
        let mut logged = |event| (0..100_000).filter(|_| budgets.allow(event, 7)).count();
        assert_eq!([logged(&gone), logged(&rejected)], [600, 600]);
        assert_eq!(logged(&advanced), 100_000);
        assert_eq!(logged(&connected), 1_000);
        assert!(budgets.allow(&connected, 107));
    }
}
