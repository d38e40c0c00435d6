//! The Esplora endpoints for the mempool and for fee estimates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use quarry_mempool::{FeeRate, MempoolInfo, MempoolStopped, Pool};
use serde_json::{Map, Value, json};

use super::ApiResult;
use super::json::json;
use crate::error::RequestError;
use crate::site::Site;

/// A bar of the fee histogram ends at the first change of fee rate after this many bytes.
const BAR_BYTES: u64 = 50_000;
/// The confirmation targets that Esplora estimates.
const TARGETS: [u32; 28] = [
    1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 144,
    504, 1008,
];

/// Returns the mempool's statistics. Fails while the node starts or stops, because transactions
/// would seem to be missing.
fn require_loaded(site: &Site) -> Result<MempoolInfo, RequestError> {
    match site.context.mempool.info_blocking() {
        Ok(info) if info.is_loaded => Ok(info),
        Ok(_) | Err(MempoolStopped) => {
            Err(RequestError::unavailable("The node is starting or stopping"))
        }
    }
}

/// Converts sat/kvB to sat/vB.
fn per_byte(rate: u64) -> f64 {
    rate as f64 / 1000.0
}

/// `GET /mempool`: the mempool's transaction count, size, total fee and fee histogram.
pub(super) async fn summary(State(site): State<Arc<Site>>) -> ApiResult {
    site.blocking(|site| {
        require_loaded(site)?;
        json(site.context.mempool.query_blocking(summarize)?)
    })
    .await
}

fn summarize(pool: &Pool) -> Value {
    let mut bytes = 0;
    let mut fees = 0;
    // The totals are added up in the histogram's pass, because this runs on the mempool thread.
    let rates = pool
        .ids()
        .filter_map(|txid| pool.entry(&txid))
        .inspect(|entry| {
            bytes += entry.size;
            fees += entry.fee.units();
        })
        .map(|entry| {
            let rate = FeeRate::new(entry.fee.units().into(), entry.size);
            (rate.per_kilobyte(), entry.size)
        });
    let bars = histogram(rates);
    json!({ "count": pool.len(), "vsize": bytes, "total_fee": fees, "fee_histogram": bars })
}

/// Groups `(sat/kvB, bytes)` pairs into bars of `(lowest sat/vB, bytes)`, highest rate first.
fn histogram(rates: impl Iterator<Item = (u64, u64)>) -> Vec<(f64, u64)> {
    let mut by_rate = BTreeMap::<_, u64>::new();
    for (rate, bytes) in rates {
        *by_rate.entry(Reverse(rate)).or_default() += bytes;
    }
    let mut bars: Vec<(f64, u64)> = Vec::new();
    for (Reverse(rate), bytes) in by_rate {
        match bars.last_mut() {
            Some((lowest_rate, bar_bytes)) if *bar_bytes < BAR_BYTES => {
                *lowest_rate = per_byte(rate);
                *bar_bytes += bytes;
            }
            Some(_) | None => bars.push((per_byte(rate), bytes)),
        }
    }
    bars
}

/// `GET /mempool/txids`: the IDs of all mempool transactions.
pub(super) async fn txids(State(site): State<Arc<Site>>) -> ApiResult {
    site.blocking(|site| {
        require_loaded(site)?;
        json(site.context.mempool.ids_blocking()?)
    })
    .await
}

/// `GET /mempool/recent`: the transactions that entered the mempool last.
pub(super) async fn recent(State(site): State<Arc<Site>>) -> ApiResult {
    site.blocking(|site| {
        require_loaded(site)?;
        json(site.mempool_log.current()?.recent())
    })
    .await
}

/// `GET /fee-estimates`: a fee rate in sat/vB for each confirmation target, in blocks.
pub(super) async fn fee_estimates(State(site): State<Arc<Site>>) -> ApiResult {
    site.blocking(|site| {
        let info = require_loaded(site)?;
        // Without an estimate there is no backlog, so the lowest estimate possible is enough.
        let lowest = info.min_fee_rate.max(info.incremental_fee);
        let block_size = site.reader().spec().max_block_size;
        let estimates = site.context.mempool.estimate_fees_blocking(TARGETS, block_size)?;
        let mut rates = Map::new();
        for (target, estimate) in TARGETS.iter().zip(estimates) {
            let rate = estimate.map_or(lowest, |estimate| estimate.rate);
            rates.insert(target.to_string(), json!(per_byte(rate)));
        }
        json(rates)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_bars_descend_and_never_split_a_fee_rate() {
        let rates = [(1_000, 7), (9_000, 30_000), (2_500, 30_000), (2_500, 5), (0, 3)];
        assert_eq!(histogram(rates.into_iter()), [(2.5, 60_005), (0.0, 10)]);
    }
}
