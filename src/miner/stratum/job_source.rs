//! Builds the template shared by all Stratum connections, and updates it when the tip, the mempool
//! or the time changes.

use std::sync::Arc;
use std::time::Duration;

use quarry_chain::{ChainHandle, Clock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_mempool::MempoolHandle;
use tokio::sync::{mpsc, watch};
use tokio::time::interval;
use tokio_util::sync::CancellationToken;

use super::jobs::Work;
use super::stats::Stats;
use crate::template::Template;
use crate::template_updater::{Miners, TemplateUpdater, external_fee_interval};

/// Interval at which the mempool and the clock are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Template age at which a new job is sent only to update the timestamp.
const TIME_REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Payout of the shared template. It is never used, because each connection builds its own
/// coinbase.
const UNUSED_PAYOUT: PubkeyHash = PubkeyHash::ZERO;

/// Builds templates and publishes them to the connections until cancelled.
pub(super) struct JobSource {
    pub(super) chain: ChainHandle,
    pub(super) mempool: MempoolHandle,
    pub(super) clock: Clock,
    /// Whether to publish work; false during initial block download.
    pub(super) enabled: watch::Receiver<bool>,
    pub(super) work: watch::Sender<Option<Arc<Work>>>,
    /// Worker statistics, for the miners' total hash rate. Their times are relative to `started`.
    pub(super) stats: Arc<Stats>,
    pub(super) started: std::time::Instant,
}

impl Miners for JobSource {
    const NAME: &'static str = "external miners";

    fn fee_interval(spec: &ChainSpec) -> Duration {
        external_fee_interval(spec)
    }

    fn payout(&self) -> Option<PubkeyHash> {
        self.enabled.borrow().then_some(UNUSED_PAYOUT)
    }

    fn hash_rate(&self) -> f64 {
        self.stats.hash_rate(self.started.elapsed())
    }

    fn wants_new_time(age: Duration, _has_time_changed: bool) -> bool {
        age >= TIME_REFRESH_INTERVAL
    }

    /// Urgent work sets `clean_jobs`. Without that flag, some miners stay on the old job for a minute.
    fn publish(&self, template: Arc<Template>, urgent: bool) {
        let template = Arc::unwrap_or_clone(template);
        self.work.send_replace(Some(Arc::new(Work { template, urgent })));
    }

    fn withdraw(&self) {
        self.work.send_replace(None);
    }
}

impl JobSource {
    pub(super) fn into_updater(self) -> TemplateUpdater<Self> {
        let chain = self.chain.reader().clone();
        let mempool = self.mempool.clone();
        let clock = Arc::clone(&self.clock);
        TemplateUpdater::new(self, chain, mempool, clock)
    }

    /// Publishes work until cancelled. `rejected` receives the parent of each mined block that the
    /// chain rejected as invalid.
    pub(super) async fn run(
        self,
        mut rejected: mpsc::Receiver<BlockHash>,
        cancel: CancellationToken,
    ) {
        let mut tip_changes = self.chain.events().tip_changes();
        let mut enabled = self.enabled.clone();
        let mut templates = self.into_updater();
        // The ticks restart after each step that can publish a job. On a fixed schedule, a job would
        // be just short of the fee interval at its tick, and transactions would wait for the next.
        let mut ticks = interval(POLL_INTERVAL);
        loop {
            tokio::select! {
                () = cancel.cancelled() => return,
                Ok(()) = tip_changes.changed() => templates.follow_tip(),
                () = templates.complete_selection() => ticks.reset(),
                Some(tip) = rejected.recv() => {
                    templates.on_rejected(tip);
                    templates.request();
                }
                changed = enabled.changed() => match changed {
                    Ok(()) if *enabled.borrow() => templates.follow_tip(),
                    Ok(()) => templates.withdraw(),
                    Err(_) => return,
                },
                _ = ticks.tick() => {
                    templates.refresh();
                    ticks.reset();
                }
            }
        }
    }
}
