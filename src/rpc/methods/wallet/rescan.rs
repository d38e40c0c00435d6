//! Starting and aborting a rescan.

use crate::error::{RpcError, code};
use crate::results::{AbortRescan, RescanBlockchain};
use crate::schema::method::{Call, DefaultValue, Kind, Method, RpcResult, optional};

pub(crate) const RESCANBLOCKCHAIN: Method<RescanBlockchain> = Method {
    name: "rescanblockchain",
    params: &[
        optional("start_height", Kind::Integer, "The first block to scan")
            .with_default(DefaultValue::Integer(0)),
        optional("stop_height", Kind::Integer, "The last block to scan (default: the tip)"),
    ],
    description: "Reads the blocks that involve the wallet's addresses again, and adds any missing \
        transactions. For the whole chain, it also searches past 50,000 unused addresses. This is \
        rarely needed, because loading a wallet or importing a descriptor scans the whole chain.",
    run: rescanblockchain,
};

pub(crate) const ABORTRESCAN: Method<AbortRescan> = Method {
    name: "abortrescan",
    params: &[],
    description: "Stops the wallet's rescanblockchain call.",
    run: abortrescan,
};

fn rescanblockchain(call: &Call<'_>) -> RpcResult<RescanBlockchain> {
    let tip = call.context.reader().tip().height;
    let check_height = |name: &str, given: i64| {
        let height = u32::try_from(given).ok().filter(|height| *height <= tip);
        height.ok_or_else(|| RpcError::invalid_parameter(format!("Invalid {name}")))
    };
    let start: i64 = call.args.integer_or_default("start_height")?;
    let start = check_height("start_height", start)?;
    let stop: i64 = call.args.integer("stop_height")?.unwrap_or(tip.into());
    let stop = check_height("stop_height", stop)?;
    if stop < start {
        return Err(RpcError::invalid_parameter("stop_height must be greater than start_height"));
    }

    let is_whole_chain = start == 0 && stop == tip;
    let heights = if is_whole_chain { None } else { Some(start..=stop) };
    let is_complete = call.wallet()?.loaded.rescan(&call.wallet_context(), heights)?;
    if !is_complete {
        return Err(RpcError::new(code::MISC_ERROR, "Rescan aborted."));
    }
    Ok(RescanBlockchain { start_height: start, stop_height: stop })
}

fn abortrescan(call: &Call<'_>) -> RpcResult<AbortRescan> {
    Ok(AbortRescan(call.wallet()?.loaded.abort_rescan()))
}
