//! Automatic blocks: one on each tick of a timer, and one for each mempool transaction.
//!
//! Both kinds leave out the transactions that a reorg returned to the mempool, so that a test can
//! observe them unconfirmed. Such a transaction is mined only as the parent of a later one.
//!
//! The mode that mines a block for each transaction is called automine. A transaction that is left
//! out is called held, and one that is to be mined is called due.

use std::collections::HashSet;
use std::convert::Infallible;
use std::future::pending;
use std::ops::RangeInclusive;
use std::panic::resume_unwind;
use std::time::Duration;

use quarry_chain::SubmitError;
use quarry_core::primitives::{PubkeyHash, Txid};
use quarry_core::util::log;
use quarry_core::util::units::format_duration;
use quarry_mempool::TemplateTx;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};

use super::{MAX_RACES, Regtest, RegtestError, faucet_payout, lock};
use crate::template::{Template, TemplateError, build_template_blocking};

/// Delay before automine tries again after a failure. No event announces that its cause is gone.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// When a regtest node mines blocks without being asked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AutoMining {
    /// Mine a block at this interval, which must be within `Self::BLOCK_TIMES`.
    pub block_time: Option<Duration>,
    /// Mine a block for each transaction that enters the mempool.
    pub automine: bool,
    /// Recipient of the rewards; the faucet if `None`.
    pub payout: Option<PubkeyHash>,
}

impl AutoMining {
    /// The supported intervals: from 10 ms to a year.
    pub const BLOCK_TIMES: RangeInclusive<Duration> =
        Duration::from_millis(10)..=Duration::from_secs(365 * 24 * 3600);

    /// Describes when blocks are mined, or returns `None` if no block is mined automatically.
    pub fn describe(self) -> Option<String> {
        let mut triggers = Vec::new();
        if let Some(block_time) = self.block_time {
            triggers.push(format!("every {}", format_duration(block_time)));
        }
        if self.automine {
            triggers.push("for each transaction".to_owned());
        }
        if triggers.is_empty() {
            return None;
        }
        Some(format!("a block {}", triggers.join(" and ")))
    }
}

impl Regtest {
    /// Mines the automatic blocks until the future is dropped.
    pub(crate) async fn run(self) -> Infallible {
        let mut settings = self.state.settings.subscribe();
        let mut mempool_changed = self.mempool.changed();
        // Automine may have been turned on before this task started.
        mempool_changed.mark_changed();
        let mut timer: Option<Interval> = None;
        // Whether the last attempt failed. Only the first failure of a series is logged.
        let mut has_failed = false;
        loop {
            let current = *settings.borrow_and_update();
            if timer.as_ref().map(Interval::period) != current.block_time {
                timer = current.block_time.map(start_timer);
            }

            let mine = tokio::select! {
                _ = settings.changed() => Self::mine_each_transaction,
                Ok(()) = mempool_changed.changed(), if current.automine => Self::mine_each_transaction,
                () = sleep(RETRY_DELAY), if has_failed && current.automine => Self::mine_each_transaction,
                () = tick(&mut timer) => Self::mine_timed_block,
            };
            let tools = self.clone();
            match spawn_blocking(move || mine(&tools)).await {
                Ok(Ok(())) => has_failed = false,
                Ok(Err(error)) => {
                    if !has_failed && !is_shutdown(&error) {
                        log::warn!(%error, "cannot mine an automatic block; trying again");
                    }
                    has_failed = true;
                }
                Err(error) => resume_unwind(error.into_panic()),
            }
        }
    }

    fn payout(&self) -> PubkeyHash {
        let payout = self.state.settings.borrow().payout;
        payout.unwrap_or_else(faucet_payout)
    }

    /// Returns whether automatic blocks leave out a transaction that a reorg returned.
    pub fn is_held(&self, txid: &Txid) -> bool {
        lock(&self.state.held).contains(txid)
    }

    /// Forgets the held transactions that have left the mempool, and returns the mempool's size.
    pub(super) fn refresh_held(&self) -> Result<usize, RegtestError> {
        // The query also brings the cached view up to date.
        let info = self.mempool.info_blocking()?;
        lock(&self.state.held).retain(|txid| self.mempool.get_cached(txid).is_some());
        Ok(info.count)
    }

    /// Returns a template on the tip, and those of its transactions that are due, parents first. A
    /// held transaction is due only if another due transaction spends from it.
    fn select(&self) -> Result<(Template, Vec<TemplateTx>), RegtestError> {
        let template = build_template_blocking(
            self.chain.reader(),
            Some(&self.mempool),
            self.payout(),
            self.chain.now(),
        )?;
        let mut parents = HashSet::new();
        let mut due = Vec::new();
        for entry in template.transactions().iter().rev() {
            if !self.is_held(&entry.txid) || parents.contains(&entry.txid) {
                parents.extend(entry.tx.inputs.iter().map(|input| input.previous_output.txid));
                due.push(entry.clone());
            }
        }
        due.reverse();
        Ok((template, due))
    }

    /// Mines one block with all due transactions, unless the timer has been turned off meanwhile.
    fn mine_timed_block(&self) -> Result<(), RegtestError> {
        let _operation = self.lock_operation();
        if self.state.settings.borrow().block_time.is_none() {
            return Ok(());
        }
        self.refresh_held()?;
        for _ in 0..MAX_RACES {
            let (template, due) = self.select()?;
            let block = self.mine_on(template.parent(), due, self.payout(), self.chain.now())?;
            if block.is_tip {
                return Ok(self.chain.sync_blocking()?);
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Mines a block for each mempool transaction, if automine is on.
    pub fn mine_each_transaction(&self) -> Result<(), RegtestError> {
        let _operation = self.lock_operation();
        if !self.state.settings.borrow().automine {
            return Ok(());
        }

        let reader = self.chain.reader();
        let payout = self.payout();
        'select: for _ in 0..MAX_RACES {
            let unconfirmed = self.refresh_held()?;
            if unconfirmed == 0 {
                return Ok(self.chain.sync_blocking()?);
            }
            let (template, due) = self.select()?;
            // A template may lack transactions: it is limited to one block, and is empty if the tip
            // kept changing.
            let selected = template.transactions().len();
            let has_whole_mempool = selected >= unconfirmed;
            let has_only_held = selected > 0 && due.is_empty();
            let is_last_round = has_whole_mempool || has_only_held;

            let mut parent = template.parent();
            for tx in due {
                if reader.tip().hash != parent {
                    continue 'select;
                }
                let block = self.mine_on(parent, vec![tx], payout, self.chain.now())?;
                parent = block.id.hash;
            }
            if is_last_round && reader.tip().hash == parent {
                return Ok(self.chain.sync_blocking()?);
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Completes a client's submission of the transactions `sent`: if automine is on, returns when
    /// the mempool is mined. Does nothing otherwise, so it may be called on any network.
    ///
    /// Fails only if one of `sent` stays unconfirmed. [`Self::run`] logs the cause and tries again.
    pub fn confirm(&self, sent: &[Txid]) -> Result<(), RegtestError> {
        // Without automine, a client must not wait for another tool to finish.
        if !self.state.settings.borrow().automine {
            return Ok(());
        }
        let Err(cause) = self.mine_each_transaction() else {
            return Ok(());
        };
        for &txid in sent {
            let is_in_mempool = self.mempool.get_cached(&txid).is_some();
            // If the lookup fails, the transaction counts as unconfirmed and `cause` is reported.
            if is_in_mempool && !self.is_confirmed(&txid).unwrap_or(false) {
                return Err(RegtestError::NotMined { txid, cause: Box::new(cause) });
            }
        }
        Ok(())
    }

    /// Blocks until the running regtest operation (automatic block, faucet payment or reorg), if
    /// any, has finished.
    pub fn wait_for_turn(&self) {
        drop(self.lock_operation());
    }
}

/// Starts a timer whose first tick is one `period` from now.
fn start_timer(period: Duration) -> Interval {
    let mut timer = interval_at(Instant::now() + period, period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
    timer
}

/// Waits for the timer's next tick, or forever if there is no timer.
async fn tick(timer: &mut Option<Interval>) {
    match timer {
        Some(timer) => {
            timer.tick().await;
        }
        None => pending().await,
    }
}

const fn is_shutdown(error: &RegtestError) -> bool {
    matches!(
        error,
        RegtestError::Submit(SubmitError::Stopped)
            | RegtestError::Template(TemplateError::MempoolStopped(_))
    )
}
