//! Eviction at the memory limit, and the rolling minimum fee that it raises.

use quarry_core::primitives::Txid;

use super::graph::TxGraph;
use super::policy::Policy;

/// Half-life of the rolling minimum fee in seconds (Bitcoin Core, `ROLLING_FEE_HALFLIFE`).
const ROLLING_FEE_HALF_LIFE: u64 = 12 * 3600;

/// The rolling minimum fee rate, which keeps evicted transactions from re-entering at once.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RollingMinFee {
    /// The rate set by the last eviction, in sat/kvB.
    rate: u64,
    /// Time of the last eviction, in Unix seconds.
    since: u64,
}

impl RollingMinFee {
    /// Returns the current rate in sat/kvB. It halves every twelve hours, and is zero once below
    /// half the incremental relay fee or while the mempool is less than half full.
    pub(super) fn rate_at(&self, graph: &TxGraph, policy: &Policy, now: u64) -> u64 {
        if graph.usage() < policy.max_usage / 2 {
            return 0;
        }
        let halvings = now.saturating_sub(self.since) / ROLLING_FEE_HALF_LIFE;
        let halvings = u32::try_from(halvings).unwrap_or(u32::MAX);
        let rate = self.rate.checked_shr(halvings).unwrap_or(0);
        if rate < policy.incremental_fee / 2 { 0 } else { rate }
    }

    /// Evicts the lowest-scoring packages until memory use is within the limit, and returns the
    /// evicted txids. Raises the minimum to each package's fee rate plus the incremental relay fee.
    pub(super) fn trim_to_size(
        &mut self,
        graph: &mut TxGraph,
        policy: &Policy,
        now: u64,
    ) -> Vec<Txid> {
        let mut evicted = Vec::new();
        while graph.usage() > policy.max_usage {
            let Some(worst) = graph.by_descendant_score().first().copied() else {
                break;
            };
            let evicted_rate =
                graph.get(&worst.txid).map_or(0, |entry| entry.descendants().rate().per_kilobyte());
            let outbidding_rate = evicted_rate.saturating_add(policy.incremental_fee);
            self.rate = outbidding_rate.max(self.rate_at(graph, policy, now));
            self.since = now;
            evicted.extend(graph.unlink_with_descendants(&worst.txid));
        }
        evicted
    }
}
