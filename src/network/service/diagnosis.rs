//! Explains why the node has no peers, or does not follow the peers that it has.

use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::watch;

use super::context::Context;
use super::sync::SyncDriver;
use crate::network::Diagnosis;
use crate::network::peers::{Dialer, Peer};
use crate::network::sync::Obstacle;
use crate::primitives::Work;

/// How long the node is without peers before the cause is logged.
const ALONE_LOG_DELAY: Duration = Duration::from_secs(10);

const SHARED_IDENTITY: &str = "two nodes connect to this one with the same peer ID and miss blocks: one data directory is a copy of the other; stop one of them, delete its node.key and restart it";

/// Owns the published [`Diagnosis`], and logs each cause when it appears.
pub(super) struct Diagnoser {
    published: watch::Sender<Diagnosis>,
    /// When to log why there are no peers; `None` once that is done.
    log_alone_at: Option<Duration>,
    /// The warnings about connected peers at the previous update.
    logged: Vec<&'static str>,
}

impl Diagnoser {
    pub(super) const fn new(published: watch::Sender<Diagnosis>) -> Self {
        Self {
            published,
            log_alone_at: Some(ALONE_LOG_DELAY),
            logged: Vec::new(),
        }
    }

    pub(super) fn update(&mut self, ctx: &mut Context, dialer: &Dialer, sync: &SyncDriver) {
        let now = ctx.now();
        let mut diagnosis = Diagnosis {
            has_only_itself: dialer.has_only_itself(),
            ..Diagnosis::default()
        };
        let mut warnings = Vec::new();
        if ctx.peers.counts().0 == 0 {
            let fault = isolation_fault(ctx);
            let cause = fault
                .clone()
                .unwrap_or_else(|| why_none_yet(ctx, dialer).into());
            if self.log_alone_at.take_if(|at| now >= *at).is_some() {
                tracing::info!("no peers are connected: {cause}");
            }
            let warning = fault.map(|fault| format!("no peers are connected: {fault}"));
            diagnosis.warnings.extend(warning);
            diagnosis.alone = Some(cause);
        } else {
            self.log_alone_at = Some(now + ALONE_LOG_DELAY);
            let (obstacles, is_stuck) = obstacles(ctx, sync);
            warnings.extend(obstacles.into_iter().map(describe));
            diagnosis.stuck = warnings.first().copied().filter(|_| is_stuck);
            let is_shared = |(id, peer): (&PeerId, &Peer)| peer.has_twin && ctx.is_trusted(id);
            warnings.extend(ctx.peers.iter().any(is_shared).then_some(SHARED_IDENTITY));
        }
        for warning in warnings.iter().filter(|new| !self.logged.contains(new)) {
            if ctx.may_log() {
                tracing::warn!("{warning}");
            }
        }
        diagnosis
            .warnings
            .extend(warnings.iter().map(|&warning| warning.to_owned()));
        self.logged = warnings;
        self.published.send_replace(diagnosis);
    }
}

/// Returns what keeps the node from following the peers that have more work, and whether that
/// applies to every peer. Untrusted peers must not be able to raise a warning alone.
fn obstacles(ctx: &Context, sync: &SyncDriver) -> (Vec<Obstacle>, bool) {
    let work = ctx.chain.reader().tip().chainwork;
    let peers = ctx.peers.iter().filter(|(_, peer)| peer.status.is_some());
    let found: Vec<_> = peers
        .map(|(id, peer)| (obstacle(ctx, sync, peer, work), ctx.is_trusted(id)))
        .collect();
    let is_stuck = found.iter().all(|(obstacle, _)| obstacle.is_some());
    let mut obstacles: Vec<_> = found
        .into_iter()
        .filter_map(|(obstacle, is_trusted)| obstacle.filter(|_| is_trusted || is_stuck))
        .collect();
    obstacles.sort_unstable();
    obstacles.dedup();
    (obstacles, is_stuck)
}

fn obstacle(ctx: &Context, sync: &SyncDriver, peer: &Peer, our_work: Work) -> Option<Obstacle> {
    let status = peer
        .status
        .as_ref()
        .filter(|status| status.total_work > our_work)?;
    match ctx.chain.reader().header_info(&status.best_hash) {
        Some(info) if info.is_invalid => Some(Obstacle::InvalidBlock),
        Some(_) | None => sync.machine.obstacle(peer.key),
    }
}

const fn describe(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::FutureBlock => {
            "a peer's chain has blocks dated too far in the future (time-too-new); check the clock of this machine and of the peer"
        }
        Obstacle::InvalidBlock => {
            "a peer's chain has more work, but contains a block that this node considers invalid; if invalidateblock was used, reconsiderblock undoes it"
        }
        Obstacle::LowWork => "a peer's chain has less work than --minimum-chain-work requires",
        Obstacle::Undelivered => {
            "a peer reports a chain with more work but does not deliver it; its link may be too slow"
        }
    }
}

/// The setting or failure that keeps the node without peers, if there is one.
fn isolation_fault(ctx: &Context) -> Option<String> {
    let gate = &ctx.swarm.behaviour().gate;
    if gate.is_closed() {
        Some("networking is disabled by setnetworkactive".into())
    } else if gate.allows_nobody() {
        Some("the list of allowed peers is empty".into())
    } else {
        ctx.last_failure.clone()
    }
}

/// Why a node that has met no failure has no peers.
fn why_none_yet(ctx: &Context, dialer: &Dialer) -> &'static str {
    if ctx.is_restricted() {
        "no allowed peer has connected yet"
    } else if dialer.has_only_itself() {
        "the only configured peer is this node itself"
    } else if dialer.has_targets() {
        "no known peer has responded yet"
    } else if ctx.swarm.behaviour().mdns.is_enabled() {
        "mDNS has found no other node, and no --peer or --bootnode is given"
    } else {
        "mDNS is off, and no --peer or --bootnode is given"
    }
}
