//! The work of the network task that time triggers.
//!
//! The task ticks every [`TICK`] only while a component waits for a short deadline. Otherwise it
//! wakes for peer maintenance alone, because the idle nodes of a lab share a few cores.

use std::pin::Pin;
use std::time::Duration;

use quarry_core::util::millis;
use tokio::time::{Instant, Sleep};

use super::Service;
use crate::context::Outgoing;
use crate::diagnosis::reporter;
use crate::discovery::driver::{self as discovery, dialing};
use crate::peers::driver::{bans, connections, inbound_slots, status_exchange};
use crate::relay::compact::CompactBlocks;
use crate::relay::driver::liveness;

/// Interval of the fast ticks.
const TICK: Duration = Duration::from_millis(100);
/// The longest time between two ticks. It is reached only on a node that is restricted to a list of
/// allowed peers, while those are all connected and have nothing new.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(2);
/// Interval between log lines about the progress of a sync.
pub(super) const SYNC_LOG_INTERVAL: Duration = Duration::from_secs(10);

impl Service {
    /// Reschedules `tick` to an earlier time if a component needs it before then.
    pub(super) fn advance_tick(&self, tick: Pin<&mut Sleep>) {
        let now = self.ctx.now();
        // Allow half a tick of slack. The two clocks are read one after the other, so the same
        // deadline can differ a little between them.
        let until_scheduled = tick.deadline().saturating_duration_since(Instant::now() + TICK / 2);
        // Fast ticks fall on multiples of `TICK`.
        let until_fast_tick = TICK - Duration::from_millis(millis(now) % millis(TICK));
        if until_scheduled <= until_fast_tick {
            return;
        }

        let pause = if self.has_short_deadline() {
            until_fast_tick
        } else if self.needs_maintenance() {
            self.maintenance_timer.remaining(now)
        } else {
            return;
        };
        if pause < until_scheduled {
            tick.reset(Instant::now() + pause);
        }
    }

    /// Whether peer maintenance must run on time. A node with a list of allowed peers discovers no
    /// others, so it usually has nothing to maintain.
    fn needs_maintenance(&self) -> bool {
        let ctx = &self.ctx;
        let has_work_for_peers = !self.sync.machine.is_idle()
            || self.mempool_sync.has_work(ctx)
            || self.status.has_work()
            || !self.compact.machine.is_empty();
        let has_peers = ctx.peers.iter().next().is_some();
        !ctx.is_restricted() || ctx.startup.is_some() || (has_work_for_peers && has_peers)
    }

    /// Whether a component waits for a deadline that needs the fast ticks.
    fn has_short_deadline(&self) -> bool {
        let ctx = &self.ctx;
        self.transactions.has_batch()
            || !self.inbox.is_empty()
            || self.blocks.has_orphans()
            || ctx.has_open_requests()
            || !self.server.requests.is_empty()
            || self.sync.machine.is_syncing()
            || ctx.peers.iter().any(|(_, peer)| peer.status_due.is_some())
            || (ctx.is_restricted()
                && self.dialing.dialer.has_idle_explicit_target(|id| ctx.peers.contains(id)))
    }

    /// Runs the timers of all components, and peer maintenance if it is due.
    pub(super) fn on_tick(&mut self) {
        let now = self.ctx.now();
        self.blocks.release_orphans(&mut self.ctx);
        self.report_progress(now);
        self.sync.tick(&mut self.ctx);
        self.drive_compact(CompactBlocks::tick);
        self.apply_effects();
        self.server.serve_next(&mut self.ctx, &self.compact.machine);

        let is_reconstructing = !self.compact.machine.is_empty();
        self.status.search_missing_block(&mut self.ctx, is_reconstructing);
        self.status.send_due(&mut self.ctx, &self.sync);

        if self.maintenance_timer.fire(now) {
            self.maintain_peers(now);
        } else if self.ctx.is_restricted() {
            self.dialing.dial_due(&mut self.ctx, &mut self.discovery);
        }
        self.discovery.is_save_due |= self.save_timer.fire(now);
        self.transactions.rebroadcast_if_due(&mut self.ctx, now);
    }

    /// Extends the stall timeouts of the requests whose responses are arriving.
    fn report_progress(&mut self, now: Duration) {
        let (arriving, arrivals) = self.ctx.measure_responses();
        self.sync.machine.on_traffic(now, self.reporter.received_bytes(), arrivals);
        for (purpose, progress) in arriving {
            match purpose {
                Outgoing::Sync(request) => self.sync.machine.on_progress(now, request, progress),
                Outgoing::BlockTransactions(id) => self.compact.machine.on_progress(id, progress),
                Outgoing::Mempool(key) | Outgoing::MempoolTransactions(key, _) => {
                    self.mempool_sync.schedule.on_progress(key, progress.until)
                }
                Outgoing::Status | Outgoing::Addresses => {}
            }
        }
    }

    /// Does the periodic work on peers (dials, bans, timeouts and discovery), and publishes the
    /// network's status.
    fn maintain_peers(&mut self, now: Duration) {
        let ctx = &mut self.ctx;
        self.reporter.sample_activity(ctx);
        self.allowed.check_lease(ctx, &mut self.dialing.dialer);
        dialing::check_mdns_flood(ctx);
        bans::expire(ctx, &mut self.discovery.store, &mut self.dialing.dialer);
        self.dialing.dial_due(ctx, &mut self.discovery);

        inbound_slots::check_waiting(ctx, now);
        status_exchange::check_handshakes(ctx, now);
        connections::check_restarted(ctx, now);
        connections::close_duplicates(ctx, now);
        liveness::check(ctx, now);
        status_exchange::count_poll_discoveries(ctx, &self.blocks, now);
        if !ctx.is_restricted() {
            discovery::request_addresses(ctx, now);
            self.discovery.kademlia_tick(ctx, now);
        }

        self.diagnoser.update(ctx, &self.dialing.dialer, &self.sync, &self.discovery);
        self.publish_status();
        if self.sync_log_timer.fire(now) {
            reporter::log_sync(self.sync.progress(&self.ctx));
        }
    }
}
