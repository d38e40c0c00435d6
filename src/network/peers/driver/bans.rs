//! Misbehavior scoring and bans, applied consistently to the gate, the dialer and the peers file.

use std::sync::atomic::Ordering;
use std::time::Duration;

use libp2p::PeerId;
use quarry_core::util::{log, millis};

use crate::BanInfo;
use crate::context::Context;
use crate::discovery::{PeerStore, ip_of};
use crate::limits::{INCOMPATIBLE_LOG, INCOMPATIBLE_PEER_TIMEOUT, MANUAL_PEER_LOG};
use crate::peers::{BanAction, BanTarget, Dialer, Misbehavior, Peer, Scores, Source};

/// An IPv4 address or IPv6 /64 is banned once this many of its peers have been banned.
const BANS_PER_IP: usize = 5;

const SECONDS_PER_HOUR: u64 = 3_600;

/// Owns the misbehavior scores, and decides which peers to ban or avoid.
#[derive(Default)]
pub(crate) struct BanManager {
    scores: Scores,
}

impl BanManager {
    /// The current misbehavior score of a peer.
    pub(crate) fn score(&self, now: Duration, peer: &PeerId) -> f64 {
        self.scores.get(millis(now), peer)
    }

    /// Adds to a peer's misbehavior score and bans it at the threshold, even if it has
    /// disconnected. Manual, local and allowed peers are only logged, since they are the operator's
    /// own machines.
    pub(crate) fn penalize(
        &mut self,
        ctx: &mut Context,
        store: &mut PeerStore,
        dialer: &mut Dialer,
        id: PeerId,
        misbehavior: Misbehavior,
    ) {
        // Messages sent before a ban may finish validation later and must not extend the ban.
        if ctx.swarm.behaviour().gate.is_blocked(&id) {
            return;
        }
        let now = ctx.now();
        ctx.counters.penalties.fetch_add(1, Ordering::Relaxed);
        let action = self.scores.punish(millis(now), id, misbehavior);
        log::debug!(
            peer = %id,
            fault = ?misbehavior,
            score = self.score(now, &id),
            "peer misbehaved"
        );
        if action == BanAction::Tolerate {
            return;
        }

        let Some(offender) = ctx.peers.offender(&id) else {
            return;
        };
        if offender.is_ban_exempt || ctx.is_allowed(&id) {
            warn_about_exempt_peer(ctx, id, misbehavior);
            return;
        }

        let unix_time = ctx.chain.now();
        let ban = store.punish(id, unix_time);
        let time = Duration::from_secs(ban.until.saturating_sub(unix_time));
        if ctx.may_log_misbehavior() {
            log::warn!(
                peer = %id,
                fault = ?misbehavior,
                hours = time.as_secs() / SECONDS_PER_HOUR,
                "peer banned"
            );
        }
        let gate = &mut ctx.swarm.behaviour_mut().gate;
        gate.block_peer(id, time);
        if let Some(ip) = offender.ip {
            let (host, banned_peers) = gate.count_ban(ip);
            if banned_peers >= BANS_PER_IP {
                let target = BanTarget::Subnet(host);
                gate.block(target, time);
                store.ban(&target, unix_time, ban.until);
            }
        }
        dialer.suspend(now, &id, time);
        ctx.disconnect(id);
    }

    /// Disconnects a peer that serves no status or a wrong one, and avoids it for an hour
    /// unless it is a manual peer.
    pub(crate) fn drop_incompatible(
        &mut self,
        ctx: &mut Context,
        dialer: &mut Dialer,
        id: PeerId,
        reason: &str,
    ) {
        let now = ctx.now();
        let is_manual = ctx.peers.get(&id).is_some_and(|peer| peer.is_manual);
        let address = ctx.peers.get(&id).and_then(|peer| peer.address().cloned());
        if is_manual || ctx.is_allowed(&id) {
            ctx.last_failure = Some(format!("peer {id} is incompatible ({reason})"));
            if ctx.may_log(MANUAL_PEER_LOG) {
                log::warn!(peer = %id, ?address, reason, "manual peer is incompatible");
            }
        } else {
            if ctx.may_log(INCOMPATIBLE_LOG) {
                log::info!(
                    peer = %id,
                    ?address,
                    reason,
                    "incompatible peer; ignoring it for an hour"
                );
            }
            let gate = &mut ctx.swarm.behaviour_mut().gate;
            gate.block_peer(id, INCOMPATIBLE_PEER_TIMEOUT);
        }
        dialer.suspend(now, &id, INCOMPATIBLE_PEER_TIMEOUT);
        ctx.disconnect(id);
    }
}

/// Logs, once per connection, that a peer misbehaves but is exempt from bans.
fn warn_about_exempt_peer(ctx: &mut Context, id: PeerId, misbehavior: Misbehavior) {
    let Some(peer) = ctx.peers.get_mut(&id).filter(|peer| !peer.is_misbehavior_logged) else {
        return;
    };
    peer.is_misbehavior_logged = true;
    if ctx.may_log_misbehavior() {
        log::warn!(
            peer = %id,
            fault = ?misbehavior,
            "local or manual peer is misbehaving; not banning it (logged once per connection)"
        );
    }
}

/// Applies a manual ban. Returns false for a manual or allowed peer, which must be removed first.
pub(crate) fn ban(
    ctx: &mut Context,
    store: &mut PeerStore,
    dialer: &mut Dialer,
    target: BanTarget,
    until: u64,
) -> bool {
    if let BanTarget::Peer(peer) = &target
        && (dialer.leads_to(Source::Manual, peer) || ctx.is_allowed(peer))
    {
        return false;
    }
    let unix_time = ctx.chain.now();
    store.ban(&target, unix_time, until);
    let time = Duration::from_secs(until.saturating_sub(unix_time));
    ctx.swarm.behaviour_mut().gate.block(target, time);
    if let BanTarget::Peer(peer) = &target {
        dialer.suspend(ctx.now(), peer, time);
    }

    let banned: Vec<PeerId> = ctx
        .peers
        .iter()
        .filter(|(id, peer)| {
            !peer.is_manual && !ctx.is_allowed(id) && applies_to(&target, id, peer)
        })
        .map(|(id, _)| *id)
        .collect();
    log::info!(%target, until, disconnected = banned.len(), "manual ban added");
    for peer in banned {
        ctx.disconnect(peer);
    }
    true
}

fn applies_to(target: &BanTarget, id: &PeerId, peer: &Peer) -> bool {
    match target {
        BanTarget::Peer(banned) => id == banned,
        BanTarget::Subnet(subnet) => peer
            .connections
            .iter()
            .filter_map(|connection| ip_of(&connection.address))
            .any(|ip| subnet.contains(ip)),
    }
}

/// Lifts a ban. Returns whether it was active.
pub(crate) fn unban(
    ctx: &mut Context,
    store: &mut PeerStore,
    dialer: &mut Dialer,
    target: &BanTarget,
) -> bool {
    let was_active = store.unban(target, ctx.chain.now());
    unblock(ctx, dialer, target);
    was_active
}

/// Lifts all bans.
pub(crate) fn clear(ctx: &mut Context, store: &mut PeerStore, dialer: &mut Dialer) {
    for (target, _) in store.bans(ctx.chain.now()) {
        unblock(ctx, dialer, &target);
    }
    store.clear_bans();
}

/// Ends the bans that have expired. The dialer needs this too, because its monotonic clock follows
/// neither `setmocktime` nor a system suspend.
pub(crate) fn expire(ctx: &mut Context, store: &mut PeerStore, dialer: &mut Dialer) {
    let unix_time = ctx.chain.now();
    store.expire_bans(unix_time);
    for peer in ctx.swarm.behaviour_mut().gate.take_expired(unix_time) {
        dialer.resume(&peer);
    }
}

/// Lists the active bans.
pub(crate) fn list(ctx: &Context, store: &PeerStore) -> Vec<BanInfo> {
    store
        .bans(ctx.chain.now())
        .into_iter()
        .map(|(target, ban)| BanInfo {
            target: target.to_string(),
            created: ban.created,
            until: ban.until,
        })
        .collect()
}

fn unblock(ctx: &mut Context, dialer: &mut Dialer, target: &BanTarget) {
    ctx.swarm.behaviour_mut().gate.unblock(target);
    if let BanTarget::Peer(peer) = target {
        dialer.resume(peer);
    }
}
