//! Starting and aborting a rescan.

use serde_json::json;

use crate::error::{RpcError, code};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional};

pub(crate) const RESCANBLOCKCHAIN: Method = Method {
    name: "rescanblockchain",
    params: &[
        optional("start_height", Kind::Integer, "The first block to scan").with_default("0"),
        optional("stop_height", Kind::Integer, "The last block to scan (default: the tip)"),
    ],
    description: "Reads the blocks that involve the wallet's addresses again, and adds any missing \
        transactions. For the whole chain, it also searches past 50,000 unused addresses. This is \
        rarely needed, because loading a wallet or importing a descriptor scans the whole chain.",
    result: "{\"start_height\": n, \"stop_height\": n} (object)",
    run: rescanblockchain,
};

pub(crate) const ABORTRESCAN: Method = Method {
    name: "abortrescan",
    params: &[],
    description: "Stops the wallet's rescanblockchain call. Returns false if none is running.",
    result: "true|false (boolean)",
    run: abortrescan,
};

fn rescanblockchain(call: &Call<'_>) -> RpcResult {
    let tip = call.context.reader().tip().height;
    let height_argument = |name: &str, default: u32| {
        let given: i64 = call.args.integer(name)?.unwrap_or(default.into());
        let height = u32::try_from(given).ok().filter(|height| *height <= tip);
        height.ok_or_else(|| RpcError::invalid_parameter(format!("Invalid {name}")))
    };
    let start = height_argument("start_height", 0)?;
    let stop = height_argument("stop_height", tip)?;
    if stop < start {
        return Err(RpcError::invalid_parameter("stop_height must be greater than start_height"));
    }

    let is_whole_chain = start == 0 && stop == tip;
    let heights = if is_whole_chain { None } else { Some(start..=stop) };
    let is_complete = call.wallet()?.loaded.rescan(&call.wallet_context(), heights)?;
    if !is_complete {
        return Err(RpcError::new(code::MISC_ERROR, "Rescan aborted."));
    }
    Ok(json!({ "start_height": start, "stop_height": stop }))
}

fn abortrescan(call: &Call<'_>) -> RpcResult {
    Ok(json!(call.wallet()?.loaded.abort_rescan()))
}
