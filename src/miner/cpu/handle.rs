//! The handle for controlling the CPU miner and reading its status.
//!
//! A paced miner hashes at a fixed rate rather than at full speed. A guest is a node that was
//! invited to a network of paced miners; its share is the highest rate at which it may mine.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_chain::{ChainHandle, ChainReader};
use quarry_core::primitives::PubkeyHash;
use quarry_mempool::MempoolHandle;
use tokio::sync::Notify;

use super::config::{HashRate, MinerConfig};
use super::guest::{GuestDoesNotMine, GuestMining};
use super::shared_work::SharedWork;
use super::throttle::Throttle;
use crate::regtest::{AutoMining, Regtest, RegtestState};
use crate::template::{Template, build_template_blocking};

/// How long a pause waits for the chain to accept the miner's last block.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which a pause checks whether the miner is idle.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A snapshot of the CPU miner's state.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct MinerStatus {
    /// Number of mining threads.
    pub threads: usize,
    /// Moving average of hashes per second; 0 while idle.
    pub hash_rate: f64,
    /// Blocks mined since startup that became the tip.
    pub blocks_found: u64,
    /// Blocks mined since startup whose parent was no longer the tip.
    pub stale_blocks: u64,
    /// Expected time to find a block at the current hash rate and target; `None` while idle.
    pub expected_time: Option<Duration>,
    /// Whether any thread is currently mining.
    pub running: bool,
    /// Whether mining is enabled.
    pub enabled: bool,
    /// Recipient of the block reward.
    pub payout: Option<PubkeyHash>,
}

/// A cloneable handle to the CPU miner.
#[derive(Debug, Clone)]
pub struct MinerHandle {
    pub(super) config: MinerConfig,
    pub(super) shared: Arc<SharedWork>,
    /// Wakes the controller thread after a change to `shared`.
    pub(super) wake: Arc<Notify>,
    pub(super) regtest: Arc<RegtestState>,
}

impl MinerHandle {
    /// Returns the miner's status.
    pub fn status(&self) -> MinerStatus {
        let hash_rate = self.shared.measured_rate();
        let expected_time = if hash_rate > 0.0 {
            // A time that overflows a `Duration` is reported as `None` too.
            Duration::try_from_secs_f64(self.shared.hashes_per_block() / hash_rate).ok()
        } else {
            None
        };
        let is_paced = self.target_hash_rate().is_some();
        MinerStatus {
            threads: if is_paced { 1 } else { self.config.threads.get().get() },
            hash_rate,
            blocks_found: self.shared.blocks_found.load(Ordering::Relaxed),
            stale_blocks: self.shared.stale_blocks.load(Ordering::Relaxed),
            expected_time,
            running: self.shared.active_threads.load(Ordering::Relaxed) > 0,
            enabled: self.shared.is_enabled(),
            payout: self.config.payout,
        }
    }

    /// Returns the template being mined, if any.
    pub fn template(&self) -> Option<Arc<Template>> {
        self.shared.template()
    }

    /// Enables or disables mining, for example during initial block download. Disabling takes
    /// effect within milliseconds.
    pub fn set_enabled(&self, enabled: bool) {
        self.shared.set_enabled(enabled);
        self.wake.notify_one();
    }

    /// Paces the miner at `rate` on one thread; a rate of 0 pauses it. `None` removes pacing.
    /// In either case, a guest stays within its share.
    pub fn set_hash_rate(&self, rate: Option<HashRate>) {
        self.shared.request_rate(rate);
        self.wake.notify_one();
    }

    /// If the miner is paused, blocks until the blocks that it found before the pause have been
    /// submitted, so that none follows later. Gives up after [`PAUSE_TIMEOUT`].
    pub fn wait_for_pause(&self) {
        let begin = Instant::now();
        while !self.shared.wants_work()
            && self.shared.in_flight.load(Ordering::SeqCst) > 0
            && !self.shared.is_stopped()
            && begin.elapsed() < PAUSE_TIMEOUT
        {
            sleep(PAUSE_POLL_INTERVAL);
        }
    }

    /// Returns the rate at which the miner is paced, if it is.
    pub fn target_hash_rate(&self) -> Option<HashRate> {
        self.shared.pace()
    }

    /// Returns the rate of [`Self::set_hash_rate`]. A guest may be paced at a lower one.
    pub fn requested_hash_rate(&self) -> Option<HashRate> {
        self.shared.requested_rate()
    }

    /// Returns the limit on this node as a guest of a paced network.
    pub const fn guest(&self) -> Option<GuestMining> {
        self.config.guest
    }

    /// Returns the hash rate limit for one call that generates blocks, or `None` if this node is
    /// not a guest. The CPU miner pauses until the returned `Throttle` is dropped.
    pub fn throttle(&self) -> Result<Option<Throttle<'_>>, GuestDoesNotMine> {
        match self.guest() {
            None => Ok(None),
            Some(GuestMining::Off) => Err(GuestDoesNotMine),
            Some(limit) => Ok(Some(Throttle::new(limit, &self.shared, &self.wake))),
        }
    }

    /// Returns false while a paced miner falls clearly behind its rate.
    pub fn keeps_rate(&self) -> bool {
        self.shared.keeps_rate()
    }

    /// Returns when blocks are mined automatically.
    pub fn auto_mining(&self) -> AutoMining {
        *self.regtest.settings.borrow()
    }

    /// Sets when blocks are mined automatically. Must be called on regtest only.
    pub fn set_auto_mining(&self, settings: AutoMining) {
        self.regtest.set_auto_mining(settings);
    }

    /// Returns the regtest tools. The handle holds no chain, which would keep the database open.
    pub fn regtest(&self, chain: &ChainHandle, mempool: &MempoolHandle) -> Regtest {
        Regtest { chain: chain.clone(), mempool: mempool.clone(), state: Arc::clone(&self.regtest) }
    }

    /// Publishes a template that makes the mining threads panic, to test panic handling.
    #[doc(hidden)]
    pub fn panic_on_its_threads(&self, chain: &ChainReader) {
        let now = chain.parent_context().latest_time.into();
        let mempool = None;
        let template = build_template_blocking(chain, mempool, PubkeyHash::ZERO, now)
            .expect("an empty template can be built on the tip");
        let template = Arc::new(template.broken());
        self.set_enabled(true);
        // Publish repeatedly, because a miner without a payout address may withdraw the template.
        for _ in 0..100 {
            self.shared.publish(Arc::clone(&template));
            sleep(Duration::from_millis(10));
        }
    }

    /// Signals all miner threads to exit, which takes milliseconds. Does not wait for them.
    pub fn stop(&self) {
        self.shared.stop();
        self.wake.notify_one();
    }
}
