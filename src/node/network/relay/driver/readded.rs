//! Announces the transactions that a reorg has returned to our mempool.
//!
//! A peer that never had the disconnected blocks may never have seen their transactions, and would
//! not mine them.

use std::collections::VecDeque;
use std::time::Duration;

use quarry_core::primitives::{Block, OutPoint};

use crate::mempool::MempoolHandle;
use crate::network::context::Context;
use crate::network::task_result::TaskResult;

/// Maximum transactions of the disconnected blocks that are looked up: about two full blocks.
const MAX_CANDIDATES: usize = 10_000;
/// Maximum transactions announced after a reorg. Every node that had the blocks announces them, so
/// more would hold up block announcements on slow links.
const MAX_ANNOUNCED: usize = 1_000;
/// Time for the mempool and for our peers to complete the reorg.
const DELAY: Duration = Duration::from_secs(1);

/// The transactions of recently disconnected blocks.
#[derive(Default)]
pub(crate) struct ReaddedTransactions {
    /// The first input of each transaction, parents first. Unlike a txid, it needs no hashing.
    inputs: VecDeque<OutPoint>,
    due: Option<Duration>,
}

impl ReaddedTransactions {
    /// Records a disconnected block. Its parent is disconnected after it.
    pub(crate) fn on_disconnected(&mut self, now: Duration, block: &Block) {
        for transaction in block.transactions.iter().skip(1).rev() {
            if let Some(input) = transaction.inputs.first() {
                self.inputs.push_front(input.previous_output);
                self.due.get_or_insert(now + DELAY);
            }
        }
        self.inputs.truncate(MAX_CANDIDATES);
    }

    pub(crate) const fn has_work(&self) -> bool {
        self.due.is_some()
    }

    /// Looks up the recorded transactions in the mempool, if that is due.
    pub(crate) fn look_up(&mut self, ctx: &mut Context, now: Duration) {
        if self.due.take_if(|due| *due <= now).is_some() {
            let inputs = std::mem::take(&mut self.inputs);
            ctx.tasks
                .spawn(spenders(ctx.mempool.clone(), inputs.into()));
        }
    }
}

async fn spenders(mempool: MempoolHandle, inputs: Vec<OutPoint>) -> TaskResult {
    let txids = mempool.spenders(inputs).await.into_iter().flatten();
    let mut transactions = Vec::new();
    for txid in txids.take(MAX_ANNOUNCED) {
        transactions.extend(mempool.get(txid).await);
    }
    TaskResult::Readded(transactions)
}
