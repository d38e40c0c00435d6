//! Network hash rate estimation from recent blocks.

use itertools::Itertools;
use quarry_chain::ChainReader;
use serde_json::json;

use crate::error::RpcError;
use crate::schema::method::{Call, Kind, Method, RpcResult, optional};

/// Default window in blocks (Bitcoin Core, `getnetworkhashps`).
pub(crate) const HASH_RATE_BLOCKS: u32 = 120;
/// Bitcoin Core's retarget interval on regtest, used for `nblocks` = -1.
const PERIOD: u32 = 144;

pub(crate) static METHODS: &[Method] = &[Method {
    name: "getnetworkhashps",
    params: &[
        optional(
            "nblocks",
            Kind::Integer,
            "The number of blocks to average over, or -1 for the blocks since the last multiple \
             of 144",
        )
        .with_default("120"),
        optional("height", Kind::Integer, "The height at which to estimate, or -1 for the tip")
            .with_default("-1"),
    ],
    description: "Returns the estimated network hash rate: the work of the last blocks divided \
        by their time span.",
    result: "n (numeric) hashes per second",
    run: getnetworkhashps,
}];

fn getnetworkhashps(call: &Call<'_>) -> RpcResult {
    let blocks: i64 = call.args.integer("nblocks")?.unwrap_or(HASH_RATE_BLOCKS.into());
    let height: i64 = call.args.integer("height")?.unwrap_or(-1);
    let since_period = blocks == -1;
    let blocks = u32::try_from(if since_period { 1 } else { blocks }).ok();
    let blocks = blocks.filter(|blocks| *blocks > 0).ok_or_else(|| {
        RpcError::invalid_parameter("Invalid nblocks. Must be a positive number or -1.")
    })?;
    let reader = &call.context.view();
    let tip = &reader.tip();
    let last = match height {
        -1 => Some(tip.height),
        other => u32::try_from(other).ok(),
    };
    let last = last
        .filter(|last| *last <= tip.height)
        .ok_or_else(|| RpcError::invalid_parameter("Block does not exist at specified height"))?;
    let blocks = if since_period { last % PERIOD + 1 } else { blocks };
    Ok(json!(hash_rate(reader, last, blocks)))
}

/// The work of the `blocks` blocks ending at `height`, divided by the span of their timestamps.
pub(crate) fn hash_rate(reader: &ChainReader, height: u32, blocks: u32) -> f64 {
    let first = height.saturating_sub(blocks);
    let info = |height| reader.header_info(&reader.hash_at(height)?);
    let (Some(lowest), Some(highest)) = (info(first), info(height)) else {
        return 0.0;
    };
    let times = (first..=height).filter_map(info).map(|it| it.header.time);
    let span = times.minmax().into_option();
    let seconds = span.map_or(0, |(earliest, latest)| latest - earliest);
    let work = highest.chainwork.saturating_sub(lowest.chainwork).to_f64();
    match seconds {
        0 => 0.0,
        seconds => work / f64::from(seconds),
    }
}
