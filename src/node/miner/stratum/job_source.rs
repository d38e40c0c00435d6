//! Builds the template shared by all Stratum connections, and updates it when the tip, the mempool
//! or the time changes.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, PubkeyHash};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::jobs::Work;
use super::stats::Stats;
use crate::chain::{ChainHandle, Clock};
use crate::events::EventReader;
use crate::mempool::MempoolHandle;
use crate::miner::pending_template::{
    ErrorLog, PendingTemplate, empty_template, is_redundant, is_slow_block,
};
use crate::miner::template::{Template, TemplateError};

/// Interval at which the mempool and the clock are polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum template age before a mempool change triggers a new job. Each job costs one message per
/// miner.
const FEE_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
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
    /// Tips on which a block with mempool transactions was rejected.
    pub(super) rejected: mpsc::Receiver<BlockHash>,
    pub(super) work: watch::Sender<Option<Arc<Work>>>,
    /// Worker statistics, for the miners' total hash rate. Their times are relative to `started`.
    pub(super) stats: Arc<Stats>,
    pub(super) started: std::time::Instant,
}

/// The most recently published work.
struct CurrentTemplate {
    work: Arc<Work>,
    at: Instant,
    /// Whether the template is empty only because the mempool's selection is still pending.
    is_provisional: bool,
}

/// The job source's current and pending templates.
#[derive(Default)]
struct TemplateState {
    current: Option<CurrentTemplate>,
    /// The next template, while the mempool selects its transactions.
    pending: Option<PendingTemplate>,
    /// Tip on which a block with mempool transactions was rejected. That indicates a bug; mining
    /// continues on this tip with empty blocks.
    rejected_tip: Option<BlockHash>,
    error_log: ErrorLog,
}

impl JobSource {
    pub(super) async fn run(mut self, cancel: CancellationToken) {
        let mut events = self.chain.subscribe();
        let mut mempool_changed = self.mempool.changed();
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut state = TemplateState::default();
        loop {
            let mut is_tick = false;
            tokio::select! {
                () = cancel.cancelled() => return,
                () = next_event(&mut events) => {}
                template = PendingTemplate::finish(&mut state.pending) => match template {
                    Ok(full) => self.on_template(&mut state, full),
                    Err(error) => {
                        self.fail(&mut state, &error);
                        // Wait for the next tick or event before retrying: a stopped mempool would
                        // fail again immediately.
                        continue;
                    }
                },
                Some(tip) = self.rejected.recv() => {
                    state.rejected_tip = Some(tip);
                    self.pause(&mut state);
                }
                changed = self.enabled.changed() => if changed.is_err() {
                    return;
                },
                _ = ticks.tick() => is_tick = true,
            }
            if !*self.enabled.borrow() {
                self.pause(&mut state);
            } else if !state.has_work_for(&self.chain.reader().tip().hash) {
                mempool_changed.mark_unchanged();
                self.request_template(&mut state);
            } else if is_tick && state.pending.is_none() {
                self.refresh(&mut state, &mut mempool_changed);
            }
        }
    }

    /// Withdraws the current work, because mining on a tip that is about to change is wasted.
    fn pause(&self, state: &mut TemplateState) {
        (state.current, state.pending) = (None, None);
        self.publish_no_work();
    }

    /// Publishes "no work" to current and future connections, without waking them if that is
    /// already the state.
    fn publish_no_work(&self) {
        self.work.send_if_modified(|work| work.take().is_some());
    }

    /// Requests a template for a new tip. If blocks are slow, publishes an empty one in the
    /// meantime.
    fn request_template(&self, state: &mut TemplateState) {
        let reader = self.chain.reader();
        let tip = reader.tip().hash;
        let now = (self.clock)();
        state.pending = (state.rejected_tip != Some(tip))
            .then(|| PendingTemplate::request(reader, &self.mempool, UNUSED_PAYOUT, now));
        match empty_template(reader, UNUSED_PAYOUT, now) {
            Ok(empty) => {
                let rate = self.stats.hash_rate(self.started.elapsed());
                if state.pending.is_none() || is_slow_block(&empty, rate) {
                    let is_provisional = state.pending.is_some();
                    self.publish(state, empty, true, is_provisional);
                }
            }
            Err(error) => self.fail(state, &error),
        }
    }

    /// Handles the mempool's transaction selection. Discards it if the tip has changed since the
    /// request.
    fn on_template(&self, state: &mut TemplateState, full: Template) {
        let tip = self.chain.reader().tip().hash;
        if full.parent() != tip {
            return;
        }
        let current = state.current.as_mut();
        let current = current.filter(|current| current.work.template.parent() == tip);
        if is_redundant(
            &full,
            current.as_ref().map(|current| &current.work.template),
        ) {
            // The mempool selected nothing, so the published empty template is final.
            if let Some(current) = current {
                current.is_provisional = false;
            }
            return;
        }
        let urgent = is_urgent(&full, current.as_deref());
        self.publish(state, full, urgent, false);
    }

    /// Refreshes the template if the mempool or the time has changed.
    fn refresh(&self, state: &mut TemplateState, mempool_changed: &mut watch::Receiver<u64>) {
        let Some(current) = &state.current else {
            return;
        };
        let reader = self.chain.reader();
        let template = &current.work.template;
        let trusts_mempool = state.rejected_tip != Some(template.parent());
        let now = (self.clock)();
        if trusts_mempool
            && current.at.elapsed() >= FEE_REFRESH_INTERVAL
            && mempool_changed.has_changed().unwrap_or(false)
        {
            mempool_changed.mark_unchanged();
            state.pending = Some(PendingTemplate::request(
                reader,
                &self.mempool,
                UNUSED_PAYOUT,
                now,
            ));
            return;
        }
        let is_easier = now > u64::from(*template.times(reader.spec()).end());
        let is_urgent = is_easier || template.is_ahead(reader.spec(), now);
        if !is_urgent && current.at.elapsed() < TIME_REFRESH_INTERVAL {
            return;
        }
        match template.at_time(reader.spec(), now) {
            Ok(template) => self.publish(state, template, is_urgent, false),
            Err(error) => self.fail(state, &error),
        }
    }

    fn publish(
        &self,
        state: &mut TemplateState,
        template: Template,
        urgent: bool,
        is_provisional: bool,
    ) {
        let work = Arc::new(Work { template, urgent });
        state.current = Some(CurrentTemplate {
            work: Arc::clone(&work),
            at: Instant::now(),
            is_provisional,
        });
        self.work.send_replace(Some(work));
    }

    /// Logs a template error and withdraws the work. The next tick retries.
    fn fail(&self, state: &mut TemplateState, error: &TemplateError) {
        state.error_log.log_once(error, "external miners");
        self.pause(state);
    }
}

impl TemplateState {
    /// Returns whether a template for `tip` is published or pending.
    fn has_work_for(&self, tip: &BlockHash) -> bool {
        let current = self.current.as_ref();
        current.is_some_and(|current| current.work.template.parent() == *tip)
            || self
                .pending
                .as_ref()
                .is_some_and(|pending| pending.is_for(tip))
    }
}

/// Returns whether `full` needs `clean_jobs`: it is the tip's first template, replaces a
/// provisional one, or has an easier target. Without that flag some miners stay on the old job for
/// a minute.
fn is_urgent(full: &Template, current: Option<&CurrentTemplate>) -> bool {
    current.is_none_or(|current| {
        current.is_provisional || full.target() > current.work.template.target()
    })
}

/// Waits for a node event and discards all queued ones. Events are only wakeups: the tip is read
/// from the chain, so missed events do not matter.
async fn next_event(events: &mut EventReader) {
    let _ = events.next().await;
    while events.try_next().is_some() {}
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::{ChainSpec, ParentContext};
    use quarry_core::primitives::CompactTarget;

    use super::super::tests::job_source::source_of;
    use super::super::tests::rig::parent;
    use super::*;
    use crate::miner::testing::unminable_with_tx;

    /// Waits for the pending template.
    fn selection(state: &mut TemplateState) -> Template {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let selection = PendingTemplate::finish(&mut state.pending);
        runtime.unwrap().block_on(selection).unwrap()
    }

    // Once the mempool has returned an empty selection, later fees must not force `clean_jobs`.
    #[test]
    fn template_is_provisional_until_mempool_responds() {
        let (node, tx) = unminable_with_tx();
        let (source, _enabled, work) = source_of(&node);
        let mut state = TemplateState::default();
        let is_provisional = |state: &TemplateState| {
            let current = state.current.as_ref();
            current.is_some_and(|current| current.is_provisional)
        };
        source.request_template(&mut state);
        assert!(is_provisional(&state));
        let nothing = selection(&mut state);
        source.on_template(&mut state, nothing);
        assert!(state.current.is_some() && !is_provisional(&state));

        node.submit_tx(&tx);
        let (reader, now) = (node.chain.reader(), (node.clock)());
        state.pending = Some(PendingTemplate::request(
            reader,
            node.mempool(),
            UNUSED_PAYOUT,
            now,
        ));
        let full = selection(&mut state);
        assert_eq!(full.transactions().len(), 1);
        source.on_template(&mut state, full);
        assert!(!work.borrow().as_ref().unwrap().urgent);
    }

    #[test]
    fn an_easier_target_is_urgent_and_fees_are_not() {
        let spec = ChainSpec::dev();
        let hard = ParentContext {
            base: CompactTarget(0x1d00_ffff),
            ..parent(&spec)
        };
        let now = u64::from(spec.genesis.time);
        let template = Template::assemble(&spec, hard, Vec::new(), UNUSED_PAYOUT, now).unwrap();
        let easier = template.at_time(&spec, now + 150).unwrap();
        let current = CurrentTemplate {
            work: Arc::new(Work {
                template: template.clone(),
                urgent: true,
            }),
            at: Instant::now(),
            is_provisional: false,
        };
        assert!(is_urgent(&easier, Some(&current)));
        assert!(!is_urgent(&template, Some(&current)));
        assert!(is_urgent(&template, None));
    }

    // If a block is rejected and no new template can be built, connections must not keep the old
    // work.
    #[test]
    fn template_error_always_withdraws_work() {
        let (node, _) = unminable_with_tx();
        let (source, _enabled, work) = source_of(&node);
        let mut state = TemplateState::default();
        source.request_template(&mut state);
        assert!(work.borrow().is_some());
        state.current = None;
        source.fail(&mut state, &TemplateError::MempoolStopped);
        assert!(work.borrow().is_none());
    }
}
