//! Keeps the template of the CPU miner or of Stratum up to date with the tip, the mempool and the time.
//!
//! After a tip change, slow miners get an empty template first, then one with transactions.
//! The mempool needs milliseconds to process the new block and select transactions. Hashing on the
//! old tip during that time is wasted, whereas an empty block on the new tip still earns the
//! subsidy.

use std::collections::HashSet;
use std::future::pending;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use quarry_chain::{ChainReader, Clock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_core::util::log;
use quarry_mempool::MempoolHandle;
use tokio::sync::watch;

use super::template::{Template, TemplateError, build_template};

/// Expected block time above which miners get an empty template first. With faster blocks they wait
/// for the mempool, because many blocks would otherwise be empty.
const SLOW_BLOCK_TIME: Duration = Duration::from_secs(1);
/// Hashes per second assumed until a rate has been measured; roughly a few CPU cores.
const ASSUMED_RATE: f64 = 1e8;

/// Minimum template age before a mempool change gives external miners new work, over Stratum or a
/// long poll: a tenth of the target spacing, in whole seconds from 1 to 10.
///
/// A longer interval makes more transactions miss the next block. A shorter one costs more
/// templates and messages, and pushes jobs that miners still use out of Stratum's `MAX_JOBS`.
pub fn external_fee_interval(spec: &ChainSpec) -> Duration {
    Duration::from_secs((spec.target_spacing / 10).clamp(1, 10).into())
}

/// The receivers of templates.
pub(super) trait Miners {
    /// Names the miners in the log.
    const NAME: &'static str;

    /// Returns the minimum template age before a mempool change causes a new template.
    fn fee_interval(spec: &ChainSpec) -> Duration;

    /// Returns the coinbase's recipient, or `None` while the miners want no work.
    fn payout(&self) -> Option<PubkeyHash>;

    /// Returns the miners' hashes per second, or 0 if the rate is unknown.
    fn hash_rate(&self) -> f64;

    /// Returns whether a template of this `age` is published again only to update its timestamp.
    fn wants_new_time(age: Duration, has_time_changed: bool) -> bool;

    /// Hands a template to the miners. If `is_urgent`, they should abandon their previous template at
    /// once.
    fn publish(&self, template: Arc<Template>, is_urgent: bool);

    /// Withdraws the published template.
    fn withdraw(&self);

    /// Returns whether the miners should stop mining on the old tip while they wait for the mempool.
    fn can_wait(&self) -> bool {
        false
    }
}

/// The template that the miners are working on.
#[derive(Clone)]
struct Published {
    template: Arc<Template>,
    published_at: Instant,
}

/// A template for which the mempool is selecting transactions.
struct PendingSelection {
    tip: BlockHash,
    template: BoxFuture<'static, Result<Template, TemplateError>>,
}

/// Holds the published template and builds the next one, without ever blocking on the mempool.
pub(super) struct TemplateUpdater<M> {
    miners: M,
    chain: ChainReader,
    mempool: MempoolHandle,
    mempool_changed: watch::Receiver<u64>,
    clock: Clock,
    current: Option<Published>,
    /// Whether the current template is empty only because the mempool's selection is still pending.
    is_provisional: bool,
    pending: Option<PendingSelection>,
    /// The last tip on which a mined block was invalid. Templates on this tip stay empty.
    rejected_tip: Option<BlockHash>,
    error_log: ErrorLog,
}

impl<M: Miners> TemplateUpdater<M> {
    pub(super) fn new(miners: M, chain: ChainReader, mempool: MempoolHandle, clock: Clock) -> Self {
        Self {
            miners,
            chain,
            mempool_changed: mempool.changed(),
            mempool,
            clock,
            current: None,
            is_provisional: false,
            pending: None,
            rejected_tip: None,
            error_log: ErrorLog::default(),
        }
    }

    /// Returns whether a template is published or pending.
    pub(super) const fn has_work(&self) -> bool {
        self.current.is_some() || self.pending.is_some()
    }

    /// Returns the published template if it builds on `tip`.
    fn current_on(&self, tip: BlockHash) -> Option<Published> {
        self.current.clone().filter(|current| current.template.parent() == tip)
    }

    /// Starts a template for the tip, unless one is already published or pending.
    pub(super) fn follow_tip(&mut self) {
        let tip = self.chain.tip().hash;
        let is_pending = self.pending.as_ref().is_some_and(|pending| pending.tip == tip);
        if !is_pending && self.current_on(tip).is_none() {
            self.request();
        }
    }

    /// Requests a new template from the mempool. If blocks are slow and the tip has no template
    /// yet, publishes an empty one in the meantime.
    pub(super) fn request(&mut self) {
        self.pending = None;
        let Some(payout) = self.miners.payout() else {
            return self.withdraw();
        };
        self.mempool_changed.mark_unchanged();
        let tip = self.chain.tip().hash;
        let now = (self.clock)();

        if self.rejected_tip != Some(tip) {
            self.start_selection(tip, payout, now);
            if self.current_on(tip).is_some() {
                return;
            }
        }

        self.is_provisional = self.pending.is_some();
        let parent = self.chain.parent_context();
        match Template::assemble(self.chain.spec(), parent, Vec::new(), payout, now) {
            // Publish the empty template if no selection will follow, or if a block is unlikely to
            // be found before the selection arrives.
            Ok(empty) if !self.is_provisional || is_slow_block(&empty, self.miners.hash_rate()) => {
                let is_urgent = true;
                self.publish(empty, is_urgent);
            }
            Ok(_) if self.miners.can_wait() => {
                self.current = None;
                self.miners.withdraw();
            }
            // Blocks are fast, so the miners keep their old template until the selection arrives.
            Ok(_) => {}
            Err(error) => self.fail(&error),
        }
    }

    /// Prepares the mempool's selection, which [`Self::complete_selection`] drives.
    fn start_selection(&mut self, tip: BlockHash, payout: PubkeyHash, now: u64) {
        let chain = self.chain.clone();
        let mempool = self.mempool.clone();
        let template = Box::pin(async move { build_template(&chain, &mempool, payout, now).await });
        self.pending = Some(PendingSelection { tip, template });
    }

    /// Awaits the mempool's selection and publishes it. Never resolves if none is pending. Cancel-safe.
    pub(super) async fn complete_selection(&mut self) {
        let Some(selection) = &mut self.pending else {
            return pending().await;
        };
        let result = selection.template.as_mut().await;
        self.pending = None;
        let full = match result {
            Ok(full) if full.parent() != self.chain.tip().hash => return self.follow_tip(),
            Ok(full) => full,
            Err(error) => return self.fail(&error),
        };

        let was_provisional = std::mem::take(&mut self.is_provisional);
        let old = self.current_on(full.parent()).map(|current| current.template);
        let is_empty = |template: &Template| template.transactions().is_empty();
        // Replacing one empty template with another would change only the timestamp.
        if is_empty(&full) && old.as_deref().is_some_and(is_empty) {
            return;
        }
        let is_urgent = was_provisional || is_urgent(&full, old.as_deref());
        self.publish(full, is_urgent);
    }

    /// Refreshes the template if the tip, the time or the mempool has changed. Call it on a timer.
    pub(super) fn refresh(&mut self) {
        self.follow_tip();
        let Some(Published { template: current, published_at }) =
            self.current_on(self.chain.tip().hash)
        else {
            return;
        };
        let spec = self.chain.spec();
        let now = (self.clock)();
        let age = published_at.elapsed();

        // Past the template's range of timestamps, the emergency difficulty adjustment allows an
        // easier target.
        let is_easier = now > u64::from(*current.times(spec).end());
        let is_urgent = is_easier || current.is_ahead(spec, now);
        if is_urgent || M::wants_new_time(age, current.needs_time_update(spec, now)) {
            match current.at_time(spec, now) {
                Ok(template) => self.publish(template, is_urgent),
                Err(error) => return self.fail(&error),
            }
        }

        if self.pending.is_none()
            && self.rejected_tip != Some(current.parent())
            && age >= M::fee_interval(self.chain.spec())
            && self.mempool_changed.has_changed().unwrap_or(false)
        {
            self.request();
        }
    }

    /// Records that a block on `tip` was rejected. That indicates a bug, so the next templates on
    /// this tip are empty.
    pub(super) fn on_rejected(&mut self, tip: BlockHash) {
        self.rejected_tip = Some(tip);
        self.withdraw();
    }

    /// Cancels any pending selection, and takes the published template away from the miners.
    pub(super) fn withdraw(&mut self) {
        self.pending = None;
        if self.current.take().is_some() {
            self.miners.withdraw();
        }
    }

    fn publish(&mut self, template: Template, is_urgent: bool) {
        let template = Arc::new(template);
        self.current =
            Some(Published { template: Arc::clone(&template), published_at: Instant::now() });
        self.miners.publish(template, is_urgent);
    }

    /// Logs a template error and withdraws the outdated work. The next refresh retries.
    fn fail(&mut self, error: &TemplateError) {
        self.error_log.log_once(error, M::NAME);
        self.withdraw();
    }
}

/// Logs template construction errors, once per error variant.
#[derive(Debug, Default)]
struct ErrorLog {
    logged: HashSet<Discriminant<TemplateError>>,
}

impl ErrorLog {
    /// Logs `error` unless its variant was logged before. Construction is retried continuously, and
    /// each failure may carry different values.
    fn log_once(&mut self, error: &TemplateError, miners: &'static str) {
        if !self.is_new(error) {
            return;
        }
        match error {
            TemplateError::MempoolStopped(_) => {
                log::debug!("cannot build a block template for {miners}: the mempool has stopped");
            }
            error => log::warn!(%error, "cannot build a block template for {miners}"),
        }
    }

    fn is_new(&mut self, error: &TemplateError) -> bool {
        self.logged.insert(discriminant(error))
    }
}

/// Returns whether `new` is the first template on its tip, or has an easier target than the `old` one.
fn is_urgent(new: &Template, old: Option<&Template>) -> bool {
    old.is_none_or(|old| new.target() > old.target())
}

/// Returns whether the expected block time at `rate` hashes per second (0 if unknown) is long
/// enough to start miners on an empty template.
fn is_slow_block(template: &Template, rate: f64) -> bool {
    let rate = if rate > 0.0 { rate } else { ASSUMED_RATE };
    template.target().work().to_f64() / rate > SLOW_BLOCK_TIME.as_secs_f64()
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::HeaderChain;
    use quarry_core::primitives::CompactTarget;

    use super::*;

    #[test]
    fn external_fee_interval_is_a_tenth_of_the_spacing_from_one_to_ten_seconds() {
        for (target_spacing, seconds) in [(1, 1), (10, 1), (19, 1), (60, 6), (100, 10), (600, 10)] {
            let spec = ChainSpec { target_spacing, ..ChainSpec::dev() };
            assert_eq!(external_fee_interval(&spec), Duration::from_secs(seconds));
        }
    }

    #[test]
    fn an_easier_target_is_urgent_and_fees_are_not() {
        let spec = ChainSpec::dev();
        let mut hard = *HeaderChain::from_genesis(&spec).tip_context();
        (hard.height, hard.base) = (10, CompactTarget(0x1d00_ffff));
        let now = u64::from(spec.genesis.time);
        let old = Template::assemble(&spec, hard, Vec::new(), PubkeyHash::ZERO, now).unwrap();
        let easier = old.at_time(&spec, now + 150).unwrap();
        assert!(is_urgent(&easier, Some(&old)) && is_urgent(&old, None));
        assert!(!is_urgent(&old, Some(&old)));
    }

    // A clock past 2106 must not log the same error twice a second, each time with a new timestamp.
    #[test]
    fn each_error_variant_is_logged_once() {
        let mut error_log = ErrorLog::default();
        let early = |ahead| TemplateError::Early { ahead, allowed: 60 };
        let time = TemplateError::Time(1 << 32);
        assert!(error_log.is_new(&time) && error_log.is_new(&early(61)));
        let later = TemplateError::Time((1 << 32) + 1);
        assert!(!error_log.is_new(&later) && !error_log.is_new(&early(62)));
    }
}
