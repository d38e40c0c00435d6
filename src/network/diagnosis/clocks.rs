//! Detects a wrong clock, which makes nodes reject each other's blocks.
//!
//! We request a peer's time only while its tip differs from ours, or while its clock is known to
//! differ. The times serve only for a warning, and never adjust our clock.

use std::collections::HashMap;
use std::time::Duration;

use libp2p::{PeerId, identify};
use quarry_chain::ChainReader;
use quarry_core::util::format;

use crate::Condition;
use crate::context::Context;
use crate::req_resp::info;

/// How long the tips differ before the first request, and the pause between requests. A block
/// normally propagates much faster.
const REQUEST_DELAY: Duration = Duration::from_secs(5);
/// The number of blocks in the median time past.
const MEDIAN_SPAN: u32 = 11;

/// What we know of one peer's clock.
struct PeerClock {
    /// The earliest time at which we request the peer's time.
    next_request: Duration,
    /// Seconds by which our clock is ahead of the peer's; negative if it is behind. `None` if the
    /// difference is unknown, or too small to make blocks invalid.
    offset: Option<i64>,
}

/// The clocks of the connected peers that can report theirs.
#[derive(Default)]
pub(crate) struct PeerClocks {
    clocks: HashMap<PeerId, PeerClock>,
}

impl PeerClocks {
    /// Starts tracking a peer, if it supports the `info` protocol, which reports its time.
    pub(crate) fn on_identify(&mut self, now: Duration, id: PeerId, message: &identify::Info) {
        if message.protocols.contains(&info::PROTOCOL) {
            self.clocks
                .entry(id)
                .or_insert(PeerClock { next_request: now + REQUEST_DELAY, offset: None });
        }
    }

    /// Requests the time from the peers whose tip or clock has differed from ours for long enough.
    pub(crate) fn request_due(&mut self, ctx: &mut Context, now: Duration) {
        self.clocks.retain(|id, _| ctx.peers.contains(id));
        let tip = ctx.chain.reader().tip().hash;
        for (id, clock) in &mut self.clocks {
            let best = ctx.peers.get(id).and_then(|peer| peer.best());
            let has_other_tip = best.is_some_and(|best| best.best_hash != tip);
            if clock.offset.is_some() || has_other_tip {
                if now < clock.next_request {
                    continue;
                }
                ctx.swarm.behaviour_mut().info.send_request(id, ());
            }
            clock.next_request = now + REQUEST_DELAY;
        }
    }

    /// Records the Unix `time` that a peer has reported.
    pub(crate) fn on_time(&mut self, ctx: &Context, id: &PeerId, time: u64) {
        // A smaller difference could be the response's time in transit.
        let drift = u64::from(ctx.chain.reader().spec().max_future_drift);
        let limit = drift.max(info::TIMEOUT.as_secs());
        if let Some(clock) = self.clocks.get_mut(id) {
            let offset = ctx.chain.now().checked_signed_diff(time);
            clock.offset = offset.filter(|offset| offset.unsigned_abs() > limit);
        }
    }

    /// The condition of a clock that differs from a peer's. Untrusted peers raise it only if every
    /// peer's clock differs.
    pub(crate) fn condition(&self, ctx: &Context) -> Option<Condition> {
        let offsets = self.clocks.iter().filter_map(|(id, clock)| Some((id, clock.offset?)));
        let all_differ = offsets.clone().count() >= ctx.peers.ready_counts().total;
        let (id, offset) = offsets.filter(|(id, _)| all_differ || ctx.is_trusted(id)).min()?;
        let ip = ctx.peers.get(id)?.ip()?;

        let (direction, effect) = if offset >= 0 {
            ("ahead of", "that peer rejects this node's new blocks")
        } else {
            ("behind", "this node rejects that peer's new blocks")
        };
        let offset = format::duration(offset.unsigned_abs());
        let cause = format!(
            "this node's clock is {offset} {direction} that of the peer at {ip}, so {effect}"
        );
        let remedy = "check the clocks of both machines";
        Some(Condition::new(Condition::WRONG_CLOCK, cause, remedy))
    }
}

/// Returns a condition if our own chain is dated in the future, as after mining with a clock that
/// was ahead. `now` is the Unix time, and `flags` select this node in the suggested command.
pub(crate) fn future_tip(reader: &ChainReader, now: u64, flags: &str) -> Option<Condition> {
    let limit = now.saturating_add(reader.spec().max_future_drift.into());
    let is_future = |time: u32| u64::from(time) > limit;
    let tip = reader.tip();
    if !is_future(tip.header.time) {
        return None;
    }
    // Unlike the timestamps, their medians never decrease, which allows a binary search.
    let first_future_median =
        first_height(tip.height, |height| is_future(reader.median_time_at(height)));
    // A block with a future timestamp precedes the first future median by at most the median's
    // span. The genesis block cannot be invalidated, so the search starts at height 1 or later.
    let search_start = first_future_median.saturating_sub(MEDIAN_SPAN).max(1);
    let first_future_block = (search_start..=tip.height)
        .filter_map(|height| reader.header_info(&reader.hash_at(height)?))
        .find(|block| is_future(block.header.time))?;

    let ahead = format::duration(u64::from(tip.header.time) - now);
    let blocks = format::count(tip.height - first_future_block.height + 1, "block");
    let hash = first_future_block.hash;
    let cause =
        format!("the clock is behind the chain tip by {ahead}, which can stop mining and sync");
    let remedy = format!(
        "correct the clock if it is wrong; if it is right, wait that long, or, to give up the \
         last {blocks}, run: quarry{flags} rpc invalidateblock {hash}"
    );
    Some(Condition {
        topic: Some("future tip"),
        ..Condition::new(Condition::WRONG_CLOCK, cause, remedy)
    })
}

/// The first height from which `predicate` holds, or `max_height` if it holds for none below that.
fn first_height(max_height: u32, predicate: impl Fn(u32) -> bool) -> u32 {
    let mut low = 0;
    let mut high = max_height;
    while low < high {
        let middle = u32::midpoint(low, high);
        if predicate(middle) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    high
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use quarry_chain::testing::TestChain;

    use super::*;

    #[test]
    fn invalidating_the_named_block_removes_exactly_the_future_blocks() {
        const MONTH: u32 = 30 * 86_400;
        for count in [1, 40] {
            let chain = TestChain::new();
            chain.extend(20);
            let last_valid = chain.reader().tip();
            let now = chain.clock.fetch_add(MONTH.into(), Ordering::Relaxed);
            for number in 0..count {
                let block = chain.block_with(chain.reader().tip().hash, Vec::new(), 0, |block| {
                    block.header.time = last_valid.header.time + MONTH + number
                });
                chain.submit(&block).unwrap();
            }
            let text = future_tip(chain.reader(), now, "").unwrap().remedy;
            assert!(text.contains(&format!("the last {count} block")), "{text}");
            let hash = text.rsplit(' ').next().unwrap().parse().unwrap();
            chain.handle().invalidate_block_blocking(hash).unwrap();
            assert_eq!(chain.reader().tip().hash, last_valid.hash);
            assert!(future_tip(chain.reader(), now, "").is_none());
        }
    }
}
