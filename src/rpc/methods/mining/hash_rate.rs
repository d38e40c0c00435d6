//! Network hash rate estimation from recent blocks.

use itertools::Itertools;
use quarry_chain::ChainReader;

use crate::error::RpcError;
use crate::results::GetNetworkHashPs;
use crate::schema::method::{AnyMethod, Call, DefaultValue, Kind, Method, RpcResult, optional};

/// Default window in blocks (Bitcoin Core, `getnetworkhashps`).
pub(crate) const HASH_RATE_BLOCKS: u32 = 120;
/// Bitcoin Core's retarget interval on regtest.
const RETARGET_INTERVAL: u32 = 144;
/// The `nblocks` that selects the blocks since the last multiple of [`RETARGET_INTERVAL`].
const SINCE_RETARGET: i64 = -1;
/// The `height` that selects the tip.
const AT_TIP: i64 = -1;

pub(crate) static METHODS: &[&AnyMethod] = &[&GETNETWORKHASHPS];

pub(crate) const GETNETWORKHASHPS: Method<GetNetworkHashPs> = Method {
    name: "getnetworkhashps",
    params: &[
        optional(
            "nblocks",
            Kind::Integer,
            "The number of blocks to average over, or -1 for the blocks since the last multiple \
             of 144",
        )
        .with_default(DefaultValue::Integer(HASH_RATE_BLOCKS as i64)),
        optional("height", Kind::Integer, "The height at which to estimate, or -1 for the tip")
            .with_default(DefaultValue::Integer(AT_TIP)),
    ],
    description: "Returns the estimated network hash rate: the work of the last blocks divided \
        by their time span.",
    run: getnetworkhashps,
};

fn getnetworkhashps(call: &Call<'_>) -> RpcResult<GetNetworkHashPs> {
    let nblocks: i64 = call.args.integer_or_default("nblocks")?;
    let height: i64 = call.args.integer_or_default("height")?;
    let fixed_window = match u32::try_from(nblocks) {
        Ok(blocks) if blocks > 0 => Some(blocks),
        _ if nblocks == SINCE_RETARGET => None,
        _ => {
            let message = "Invalid nblocks. Must be a positive number or -1.";
            return Err(RpcError::invalid_parameter(message));
        }
    };

    let reader = &call.context.view();
    let tip_height = reader.tip().height;
    let last_height = match u32::try_from(height) {
        Ok(height) if height <= tip_height => height,
        _ if height == AT_TIP => tip_height,
        _ => return Err(RpcError::invalid_parameter("Block does not exist at specified height")),
    };
    let blocks = fixed_window.unwrap_or(last_height % RETARGET_INTERVAL + 1);
    Ok(GetNetworkHashPs(hash_rate(reader, last_height, blocks)))
}

/// The work of the `blocks` blocks ending at `height`, divided by the span of their timestamps, in
/// hashes per second. It is 0 if the span is 0 or the chain lacks the blocks.
pub(crate) fn hash_rate(reader: &ChainReader, height: u32, blocks: u32) -> f64 {
    let first = height.saturating_sub(blocks);
    let header_at = |height| reader.header_info(&reader.hash_at(height)?);
    let (Some(lowest), Some(highest)) = (header_at(first), header_at(height)) else {
        return 0.0;
    };
    let times = (first..=height).filter_map(header_at).map(|info| info.header.time);
    let seconds = times.minmax().into_option().map_or(0, |(earliest, latest)| latest - earliest);
    let work = highest.chainwork.saturating_sub(lowest.chainwork).to_f64();
    match seconds {
        0 => 0.0,
        seconds => work / f64::from(seconds),
    }
}
