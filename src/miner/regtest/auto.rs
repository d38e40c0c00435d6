//! Automatic blocks: one on each tick of a timer, and one for each mempool transaction.

use std::convert::Infallible;
use std::future::pending;
use std::ops::RangeInclusive;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::{MAX_RACES, Regtest, RegtestError, faucet_payout};
use crate::chain::{Clock, SubmitError};
use crate::miner::generate::{GenerateError, generate_blocking};
use crate::miner::template::{TemplateError, build_template_blocking};
use crate::primitives::PubkeyHash;

/// When a regtest node mines blocks without being asked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct AutoMining {
    /// Mine a block at this interval, which must be within [`Self::BLOCK_TIMES`].
    pub(crate) block_time: Option<Duration>,
    /// Mine a block for each transaction that enters the mempool.
    pub(crate) automine: bool,
    /// Recipient of the rewards; the faucet if `None`.
    pub(crate) payout: Option<PubkeyHash>,
}

impl AutoMining {
    /// The supported intervals: from 10 ms to a year.
    pub(crate) const BLOCK_TIMES: RangeInclusive<Duration> =
        Duration::from_millis(10)..=Duration::from_secs(365 * 24 * 3600);
}

impl Regtest {
    /// Mines the automatic blocks until the future is dropped.
    pub(in crate::miner) async fn run(self) -> Infallible {
        let mut settings = self.state.settings.subscribe();
        let mut mempool_changed = self.mempool.changed();
        // Automine may have been turned on before this task started.
        mempool_changed.mark_changed();
        let mut timer: Option<Interval> = None;
        let mut has_failed = false;
        loop {
            let current = *settings.borrow_and_update();
            if timer.as_ref().map(Interval::period) != current.block_time {
                timer = current.block_time.map(|period| {
                    let mut timer = interval_at(Instant::now() + period, period);
                    timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
                    timer
                });
            }
            let mine = tokio::select! {
                _ = settings.changed() => Self::mine_each_transaction,
                Ok(()) = mempool_changed.changed(), if current.automine => Self::mine_each_transaction,
                () = tick(&mut timer) => Self::mine_timed_block,
            };
            let tools = self.clone();
            match spawn_blocking(move || mine(&tools)).await {
                Ok(Ok(())) => has_failed = false,
                Ok(Err(error)) => {
                    if !std::mem::replace(&mut has_failed, true) && !is_shutdown(&error) {
                        tracing::warn!(%error, "cannot mine an automatic block");
                    }
                }
                Err(error) => resume_unwind(error.into_panic()),
            }
        }
    }

    fn payout(&self) -> PubkeyHash {
        let payout = self.state.settings.borrow().payout;
        payout.unwrap_or_else(faucet_payout)
    }

    fn mine_timed_block(&self) -> Result<(), RegtestError> {
        let _turn = self.take_turn();
        if self.state.settings.borrow().block_time.is_some() {
            let chain = self.chain.clone();
            let clock: Clock = Arc::new(move || chain.now());
            let (mempool, never) = (Some(&self.mempool), AtomicBool::new(false));
            generate_blocking(&self.chain, mempool, self.payout(), 1, &clock, &never)?;
        }
        Ok(())
    }

    /// Mines a block for each mempool transaction, if automine is on.
    pub(crate) fn mine_each_transaction(&self) -> Result<(), RegtestError> {
        let _turn = self.take_turn();
        if !self.state.settings.borrow().automine {
            return Ok(());
        }
        let (reader, payout) = (self.chain.reader(), self.payout());
        'select: for _ in 0..MAX_RACES {
            let template =
                build_template_blocking(reader, Some(&self.mempool), payout, self.chain.now())?;
            let mut parent = template.parent();
            for tx in template.transactions() {
                if reader.tip().hash != parent {
                    continue 'select;
                }
                parent = self
                    .mine_on(parent, vec![tx.clone()], payout, self.chain.now())?
                    .0
                    .hash;
            }
            if reader.tip().hash == parent {
                return Ok(self.chain.sync_blocking()?);
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Waits for the block that a tool is mining, if any.
    pub(crate) fn wait_for_turn(&self) {
        drop(self.take_turn());
    }
}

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
            | RegtestError::Template(TemplateError::MempoolStopped)
            | RegtestError::Generate(
                GenerateError::Submit(SubmitError::Stopped)
                    | GenerateError::Template(TemplateError::MempoolStopped)
            )
    )
}
