//! What the clock starts.

use std::time::Duration;

use libp2p::PeerId;

use super::{Service, task_result::TaskResult, tx_validation};
use crate::{
    network::{gossip::Publication, peers::Peer},
    os::files::{Readers, write_whole},
    primitives::unix_now,
};

/// How often the task looks at the clock. A batch of transactions waits about as long.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// Polls of a peer's status come at most and at least this often.
const POLL: (u64, u64) = (5_000, 30_000);
/// Gossip may bring a block this much later than a status tells of it.
const GOSSIP_GRACE: Duration = Duration::from_secs(3);
/// Tips that a mesh peer told of by status only, before its gossip counts as dead.
const MAX_MISSED: u32 = 3;

impl Service {
    pub(super) fn on_tick(&mut self) {
        let now = self.now();
        for publication in self.gossip.outbox.take_ready(now) {
            self.publish(publication);
        }
        self.sync_tick();
        self.compact_tick(now);
        self.serve_next();
        if self.clock.is_time_to_tell(now) {
            self.poll_everybody(now);
        }
        if self.clock.is_slow_tick(now) {
            self.check_neighbours();
            self.dial_due();
            self.check_handshakes(now);
            self.check_returned(now);
            self.close_doubles(now);
            self.poll_peers(now);
            self.ask_for_addresses(now);
            self.ask_mempools(now);
            self.kademlia_tick(now);
            self.check_gossip(now);
            self.publish_status();
        }
        if self.clock.is_time_to_save(now) {
            self.save_book();
        }
        if self.clock.is_time_to_repeat(now) {
            let mempool = self.mempool.clone();
            self.tasks.spawn(tx_validation::own_transactions(mempool));
        }
    }

    /// Interval between status polls of a peer: the target spacing, clamped.
    pub(super) fn poll_interval(&self) -> u64 {
        let spacing = u64::from(self.chain.reader().spec().target_spacing);
        (spacing * 1_000).clamp(POLL.0, POLL.1)
    }

    /// Brings a peer's next status poll forward, within the minimum interval, so that it learns our
    /// tip.
    pub(super) fn poll_soon(&mut self, id: PeerId) {
        let soon = self.now() + POLL.0;
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.next_poll = peer.next_poll.min(soon);
        }
    }

    /// Disconnects peers that have not completed the status handshake in time.
    fn check_handshakes(&mut self, now: Duration) {
        let late = |peer: &Peer| peer.status.is_none() && now >= peer.handshake_until;
        let late: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, peer)| late(peer))
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            tracing::debug!(peer = %id, "status handshake timed out");
            self.disconnect(id);
        }
    }

    /// Polls all peers now, which also sends them our status.
    fn poll_everybody(&mut self, now: Duration) {
        for (_, peer) in self.peers.iter_mut() {
            peer.next_poll = now;
            // A poll already in flight may carry an older tip.
            peer.polling = false;
        }
        self.poll_peers(now);
    }

    fn poll_peers(&mut self, now: Duration) {
        let due: Vec<_> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.status.is_some() && !peer.polling && now >= peer.next_poll)
            .map(|(id, _)| *id)
            .collect();
        let interval = self.poll_interval();
        for id in due {
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.next_poll = now + interval;
            }
            self.send_status(id);
        }
    }

    /// Disconnects mesh peers whose gossip stream has silently broken, so that they reconnect.
    ///
    /// The symptom is a peer that repeatedly reports new tips by status but delivers no block
    /// gossip. A peer that is merely slower, or gets its blocks from us, reports only tips that
    /// gossip has already delivered.
    fn check_gossip(&mut self, now: Duration) {
        let spacing = u64::from(self.chain.reader().spec().target_spacing);
        let silence = self.config.link_times.gossip_silence;
        let patience = silence.max(Duration::from_secs(spacing * 10));
        let mut dead = Vec::new();
        for (id, peer) in self.peers.iter_mut() {
            let Some((told, _)) = peer.ungossiped_tip else {
                continue;
            };
            if now < told + GOSSIP_GRACE {
                continue;
            }
            peer.ungossiped_tip = None;
            if peer.delivered_at >= told {
                peer.missed = 0;
                continue;
            }
            peer.missed += 1;
            let silence = Duration::from_millis(now.saturating_sub(peer.delivered_at));
            if peer.missed >= MAX_MISSED && silence >= patience {
                dead.push(*id);
            }
        }
        let topic = self.gossip.topics.blocks.hash();
        for id in dead {
            let gossip = &self.swarm.behaviour().gossip;
            if gossip.mesh_peers(&topic).any(|peer| *peer == id) {
                // Rate-limited, because a peer can trigger this repeatedly by withholding gossip.
                if self.log_limiter.allows(now) {
                    tracing::warn!(peer = %id, "peer delivers no block gossip; reconnecting");
                }
                self.gossip.silent_links += 1;
                self.disconnect(id);
            }
        }
    }

    fn save_book(&mut self) {
        self.book.renew(&self.peers, unix_now());
        self.book.address_book_mut().expire(unix_now());
        // Manual peers are dialed anyway and need not be anchors.
        let chosen = |peer: &Peer| !peer.inbound() && !peer.manual && peer.status.is_some();
        let mut outbound: Vec<_> = self.peers.iter().filter(|(_, p)| chosen(p)).collect();
        outbound.sort_by_key(|(_, peer)| peer.key);
        self.book
            .set_anchors(outbound.into_iter().map(|(id, _)| *id));
        if let Some((path, content)) = self.book.take_changes() {
            let write = move || write_whole(&path, &content, Readers::AsUsual);
            self.tasks
                .spawn_blocking(move || TaskResult::PeersFileSaved(write()));
        }
    }

    /// Flushes pending gossip and saves the peers file. Connections close when the swarm is
    /// dropped.
    pub(super) async fn shut_down(mut self) {
        let last: Vec<Publication> = self.gossip.outbox.take_ready(u64::MAX).into();
        for publication in last {
            self.publish(publication);
        }
        self.tasks.abort_all();
        // A write of the peers file cannot be aborted, and two concurrent writers would corrupt it.
        self.end_tasks().await;
        self.save_book();
        self.end_tasks().await;
        tracing::debug!("network stopped");
    }

    async fn end_tasks(&mut self) {
        while let Some(done) = self.tasks.join_next().await {
            if let Ok(TaskResult::PeersFileSaved(Err(error))) = done {
                tracing::warn!(%error, "cannot write the peers file");
            }
        }
    }
}
