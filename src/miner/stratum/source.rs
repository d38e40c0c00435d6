//! Builds the template shared by all Stratum connections, and updates it when the tip, the mempool
//! or the time changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::jobs::Work;
use super::workers::Workers;
use crate::chain::{ChainHandle, Clock, EventReader};
use crate::mempool::MempoolHandle;
use crate::miner::building::{Building, Reasons, adds_nothing, empty_template, is_slow};
use crate::miner::template::{Template, TemplateError};
use crate::primitives::{BlockHash, PubkeyHash};

/// Interval at which the mempool and the clock are polled.
const REFRESH: Duration = Duration::from_secs(1);
/// Minimum template age before a mempool change triggers a new job. Each job costs one message per
/// miner.
const FEES_WAIT: Duration = Duration::from_secs(10);
/// Template age at which a new job is sent only to update the timestamp.
const TIME_WAIT: Duration = Duration::from_secs(30);
/// Payout of the shared template. It is never used, because each connection builds its own
/// coinbase.
const NOBODY: PubkeyHash = PubkeyHash::ZERO;

/// Builds templates and publishes them to the connections until cancelled.
pub(super) struct Source {
    pub(super) chain: ChainHandle,
    pub(super) mempool: MempoolHandle,
    pub(super) clock: Clock,
    /// Whether to publish work; false during initial block download.
    pub(super) enabled: watch::Receiver<bool>,
    /// Tips on which a block with mempool transactions was rejected.
    pub(super) refused: mpsc::Receiver<BlockHash>,
    pub(super) work: watch::Sender<Option<Arc<Work>>>,
    /// Worker statistics, for the miners' total hash rate. Their times are relative to `started`.
    pub(super) workers: Arc<Workers>,
    pub(super) started: std::time::Instant,
}

/// The most recently published work.
struct Posted {
    work: Arc<Work>,
    at: Instant,
    /// Whether the template is empty only because the mempool's selection is still pending.
    is_stopgap: bool,
}

/// The job source's current and pending templates.
#[derive(Default)]
struct Desk {
    posted: Option<Posted>,
    /// The next template, while the mempool selects its transactions.
    building: Option<Building>,
    /// Tip on which a block with mempool transactions was rejected. That indicates a bug; mining
    /// continues on this tip with empty blocks.
    distrusted: Option<BlockHash>,
    reasons: Reasons,
}

impl Source {
    pub(super) async fn run(mut self, cancel: CancellationToken) {
        let mut events = self.chain.subscribe();
        let mut mempool_changed = self.mempool.changed();
        let mut ticks = interval(REFRESH);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut desk = Desk::default();
        loop {
            let mut is_tick = false;
            tokio::select! {
                () = cancel.cancelled() => return,
                () = next_event(&mut events) => {}
                template = Building::finish(&mut desk.building) => match template {
                    Ok(full) => self.fill(&mut desk, full),
                    Err(error) => {
                        self.fail(&mut desk, &error);
                        // Wait for the next tick or event before retrying: a stopped mempool would
                        // fail again immediately.
                        continue;
                    }
                },
                Some(tip) = self.refused.recv() => {
                    desk.distrusted = Some(tip);
                    self.pause(&mut desk);
                }
                changed = self.enabled.changed() => if changed.is_err() {
                    return;
                },
                _ = ticks.tick() => is_tick = true,
            }
            if !*self.enabled.borrow() {
                self.pause(&mut desk);
            } else if !desk.has_work_for(&self.chain.reader().tip().hash) {
                mempool_changed.mark_unchanged();
                self.begin(&mut desk);
            } else if is_tick && desk.building.is_none() {
                self.refresh(&mut desk, &mut mempool_changed);
            }
        }
    }

    /// Withdraws the current work, because mining on a tip that is about to change is wasted.
    fn pause(&self, desk: &mut Desk) {
        (desk.posted, desk.building) = (None, None);
        self.tell_no_work();
    }

    /// Publishes "no work" to current and future connections, without waking them if that is
    /// already the state.
    fn tell_no_work(&self) {
        self.work.send_if_modified(|work| work.take().is_some());
    }

    /// Requests a template for a new tip. If blocks are slow, publishes an empty one in the
    /// meantime.
    fn begin(&self, desk: &mut Desk) {
        let reader = self.chain.reader();
        let tip = reader.tip().hash;
        let now = (self.clock)();
        desk.building = (desk.distrusted != Some(tip))
            .then(|| Building::begin(reader, &self.mempool, NOBODY, now));
        match empty_template(reader, NOBODY, now) {
            Ok(empty) => {
                let rate = self.workers.hash_rate(self.started.elapsed());
                if desk.building.is_none() || is_slow(&empty, rate) {
                    let is_stopgap = desk.building.is_some();
                    self.post(desk, empty, true, is_stopgap);
                }
            }
            Err(error) => self.fail(desk, &error),
        }
    }

    /// Handles the mempool's transaction selection. Discards it if the tip has changed since the
    /// request.
    fn fill(&self, desk: &mut Desk, full: Template) {
        let tip = self.chain.reader().tip().hash;
        if full.parent() != tip {
            return;
        }
        let posted = desk.posted.as_mut();
        let posted = posted.filter(|posted| posted.work.template.parent() == tip);
        if adds_nothing(&full, posted.as_ref().map(|posted| &posted.work.template)) {
            // The mempool selected nothing, so the published empty template is final.
            if let Some(posted) = posted {
                posted.is_stopgap = false;
            }
            return;
        }
        let urgent = is_urgent(&full, posted.as_deref());
        self.post(desk, full, urgent, false);
    }

    /// Refreshes the template if the mempool or the time has changed.
    fn refresh(&self, desk: &mut Desk, mempool_changed: &mut watch::Receiver<u64>) {
        let Some(posted) = &desk.posted else { return };
        let reader = self.chain.reader();
        let template = &posted.work.template;
        let trusts_mempool = desk.distrusted != Some(template.parent());
        let now = (self.clock)();
        if trusts_mempool
            && posted.at.elapsed() >= FEES_WAIT
            && mempool_changed.has_changed().unwrap_or(false)
        {
            mempool_changed.mark_unchanged();
            desk.building = Some(Building::begin(reader, &self.mempool, NOBODY, now));
            return;
        }
        let is_easier = now > u64::from(*template.times(reader.spec()).end());
        let is_urgent = is_easier || template.is_ahead(reader.spec(), now);
        if !is_urgent && posted.at.elapsed() < TIME_WAIT {
            return;
        }
        match template.at_time(reader.spec(), now) {
            Ok(template) => self.post(desk, template, is_urgent, false),
            Err(error) => self.fail(desk, &error),
        }
    }

    fn post(&self, desk: &mut Desk, template: Template, urgent: bool, is_stopgap: bool) {
        let work = Arc::new(Work { template, urgent });
        desk.posted = Some(Posted {
            work: Arc::clone(&work),
            at: Instant::now(),
            is_stopgap,
        });
        self.work.send_replace(Some(work));
    }

    /// Logs a template error and withdraws the work. The next tick retries.
    fn fail(&self, desk: &mut Desk, error: &TemplateError) {
        desk.reasons.tell(error, "external miners");
        self.pause(desk);
    }
}

impl Desk {
    /// Returns whether a template for `tip` is published or pending.
    fn has_work_for(&self, tip: &BlockHash) -> bool {
        let posted = self.posted.as_ref();
        posted.is_some_and(|posted| posted.work.template.parent() == *tip)
            || self
                .building
                .as_ref()
                .is_some_and(|building| building.is_for(tip))
    }
}

/// Returns whether `full` needs `clean_jobs`: it is the tip's first template, replaces a
/// provisional one, or has an easier target. Without that flag some miners stay on the old job for
/// a minute.
fn is_urgent(full: &Template, posted: Option<&Posted>) -> bool {
    posted.is_none_or(|posted| posted.is_stopgap || full.target() > posted.work.template.target())
}

/// Waits for a node event and discards all queued ones. Events are only wakeups: the tip is read
/// from the chain, so missed events do not matter.
async fn next_event(events: &mut EventReader) {
    let _ = events.next().await;
    while events.try_next().is_some() {}
}

#[cfg(test)]
mod tests {
    use super::super::tests::rig::parent;
    use super::super::tests::source::source_of;
    use super::*;
    use crate::consensus::{ChainSpec, ParentContext};
    use crate::miner::tests::node::payable;
    use crate::primitives::CompactTarget;

    /// Waits for the pending template.
    fn chosen(desk: &mut Desk) -> Template {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let chosen = Building::finish(&mut desk.building);
        runtime.unwrap().block_on(chosen).unwrap()
    }

    // Once the mempool has returned an empty selection, later fees must not force `clean_jobs`.
    #[test]
    fn work_is_a_stopgap_until_the_mempool_has_answered() {
        let (node, payment) = payable();
        let (source, _enabled, work) = source_of(&node);
        let mut desk = Desk::default();
        let is_stopgap = |desk: &Desk| {
            let posted = desk.posted.as_ref();
            posted.is_some_and(|posted| posted.is_stopgap)
        };
        source.begin(&mut desk);
        assert!(is_stopgap(&desk));
        let nothing = chosen(&mut desk);
        source.fill(&mut desk, nothing);
        assert!(desk.posted.is_some() && !is_stopgap(&desk));

        node.take(&payment);
        let (reader, now) = (node.chain.reader(), (node.clock)());
        desk.building = Some(Building::begin(reader, node.mempool(), NOBODY, now));
        let full = chosen(&mut desk);
        assert_eq!(full.transactions().len(), 1);
        source.fill(&mut desk, full);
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
        let template = Template::assemble(&spec, hard, Vec::new(), NOBODY, now).unwrap();
        let easier = template.at_time(&spec, now + 150).unwrap();
        let posted = Posted {
            work: Arc::new(Work {
                template: template.clone(),
                urgent: true,
            }),
            at: Instant::now(),
            is_stopgap: false,
        };
        assert!(is_urgent(&easier, Some(&posted)));
        assert!(!is_urgent(&template, Some(&posted)));
        assert!(is_urgent(&template, None));
    }

    // If a block is rejected and no new template can be built, connections must not keep the old
    // work.
    #[test]
    fn no_work_is_told_whatever_was_posted() {
        let (node, _) = payable();
        let (source, _enabled, work) = source_of(&node);
        let mut desk = Desk::default();
        source.begin(&mut desk);
        assert!(work.borrow().is_some());
        desk.posted = None;
        source.fail(&mut desk, &TemplateError::MempoolStopped);
        assert!(work.borrow().is_none());
    }
}
