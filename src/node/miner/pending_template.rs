//! Template construction after a tip change: an empty template first, then one with transactions.
//!
//! The mempool needs milliseconds to process the new block and select transactions. Hashing on the
//! old tip during that time is wasted, whereas an empty block on the new tip still earns the
//! subsidy.

use std::collections::HashSet;
use std::fmt;
use std::future::pending;
use std::mem::{Discriminant, discriminant};
use std::pin::Pin;
use std::time::Duration;

use quarry_core::primitives::{BlockHash, PubkeyHash};
use quarry_core::util::log;

use super::template::{Template, TemplateError, build_template};
use crate::chain::ChainReader;
use crate::mempool::MempoolHandle;

/// Expected block time above which miners get an empty template first. With faster blocks they wait
/// for the mempool, because many blocks would otherwise be empty.
const SLOW_BLOCK: Duration = Duration::from_secs(1);
/// Hashes per second assumed until a rate has been measured; roughly a few CPU cores.
const ASSUMED_RATE: f64 = 1e8;

/// A template that is waiting for the mempool's transaction selection. Safe to drop at any time.
pub(super) struct PendingTemplate {
    tip: BlockHash,
    template: Pin<Box<dyn Future<Output = Result<Template, TemplateError>> + Send>>,
}

impl PendingTemplate {
    /// Requests the next block's transactions from the mempool. `now` is Unix time in seconds.
    pub(super) fn request(
        chain: &ChainReader,
        mempool: &MempoolHandle,
        payout: PubkeyHash,
        now: u64,
    ) -> Self {
        let (chain, mempool) = (chain.clone(), mempool.clone());
        Self {
            tip: chain.tip().hash,
            template: Box::pin(
                async move { build_template(&chain, Some(&mempool), payout, now).await },
            ),
        }
    }

    /// Returns whether `tip` was the chain tip when the request was made.
    pub(super) fn is_for(&self, tip: &BlockHash) -> bool {
        self.tip == *tip
    }

    /// Awaits the template in `slot`, then empties the slot. Never resolves if the slot is empty.
    /// Cancel-safe.
    pub(super) async fn finish(slot: &mut Option<Self>) -> Result<Template, TemplateError> {
        let Some(request) = slot else {
            return pending().await;
        };
        let template = request.template.as_mut().await;
        *slot = None;
        template
    }
}

impl fmt::Debug for PendingTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingTemplate")
            .field("tip", &self.tip)
            .finish()
    }
}

/// Logs template construction errors, once per error variant.
#[derive(Debug, Default)]
pub(super) struct ErrorLog {
    logged: HashSet<Discriminant<TemplateError>>,
}

impl ErrorLog {
    /// Logs `error` unless its variant was logged before. Construction is retried continuously, and
    /// each failure may carry different values.
    pub(super) fn log_once(&mut self, error: &TemplateError, miners: &'static str) {
        if !self.is_new(error) {
            return;
        }
        match error {
            TemplateError::MempoolStopped => {
                log::debug!("cannot build a block template for {miners}: the mempool has stopped");
            }
            error => log::warn!(%error, "cannot build a block template for {miners}"),
        }
    }

    fn is_new(&mut self, error: &TemplateError) -> bool {
        self.logged.insert(discriminant(error))
    }
}

/// Builds a template on the tip that contains only the coinbase.
///
/// # Errors
/// See [`TemplateError`].
pub(super) fn empty_template(
    chain: &ChainReader,
    payout: PubkeyHash,
    now: u64,
) -> Result<Template, TemplateError> {
    let parent = chain.parent_context();
    Template::assemble(chain.spec(), parent, Vec::new(), payout, now)
}

/// Returns whether the expected block time at `rate` hashes per second (0 if unknown) is long
/// enough to start miners on an empty template.
pub(super) fn is_slow_block(template: &Template, rate: f64) -> bool {
    let rate = if rate > 0.0 { rate } else { ASSUMED_RATE };
    template.target().work().to_f64() / rate > SLOW_BLOCK.as_secs_f64()
}

/// Returns whether `full` and `current` are both empty templates on the same parent, so that
/// switching would change only the timestamp.
pub(super) fn is_redundant(full: &Template, current: Option<&Template>) -> bool {
    full.transactions().is_empty()
        && current.is_some_and(|current| {
            current.transactions().is_empty() && current.parent() == full.parent()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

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
