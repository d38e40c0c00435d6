//! Calls that answer when something has happened to the chain.

use std::time::Duration;

use serde_json::json;

use crate::chain::Tip;
use crate::primitives::BlockHash;
use crate::rpc::error::{RpcError, code};
use crate::rpc::method::{Call, Kind, Method, Param, RpcResult, optional, required};

const TIMEOUT: Param = optional(
    "timeout",
    Kind::Integer,
    "The time to wait in milliseconds, or 0 for no timeout",
)
.with_default("0");

const RESULT: &str = "{\"hash\": \"hex\", \"height\": n} (object) the current tip, also on timeout";

pub(super) static METHODS: &[Method] = &[
    Method {
        name: "waitforblock",
        params: &[required("blockhash", Kind::Text, "The block hash"), TIMEOUT],
        description: "Waits until the given block is the chain tip.",
        result: RESULT,
        run: waitforblock,
    },
    Method {
        name: "waitforblockheight",
        params: &[
            required("height", Kind::Integer, "The block height to wait for").with_example("0"),
            TIMEOUT,
        ],
        description: "Waits until the chain reaches at least the given height.",
        result: RESULT,
        run: waitforblockheight,
    },
    Method {
        name: "waitfornewblock",
        params: &[
            TIMEOUT.with_example("1000"),
            optional(
                "current_tip",
                Kind::Text,
                "Wait until the tip differs from this hash (default: the current tip)",
            ),
        ],
        description: "Waits until the chain tip changes.",
        result: RESULT,
        run: waitfornewblock,
    },
];

fn waitfornewblock(call: &Call<'_>) -> RpcResult {
    let given = call.args.block_hash("current_tip")?;
    let known: BlockHash = given.unwrap_or_else(|| call.context.reader().tip().hash);
    wait_for_tip(call, |tip| tip.hash != known)
}

fn waitforblock(call: &Call<'_>) -> RpcResult {
    let hash = call.args.required_block_hash("blockhash")?;
    wait_for_tip(call, |tip| tip.hash == hash)
}

fn waitforblockheight(call: &Call<'_>) -> RpcResult {
    let height: i64 = call.args.required_integer("height")?;
    wait_for_tip(call, |tip| i64::from(tip.height) >= height)
}

/// Returns the tip once it satisfies `is_wanted` or the timeout expires.
fn wait_for_tip(call: &Call<'_>, is_wanted: impl Fn(&Tip) -> bool) -> RpcResult {
    let milliseconds: i64 = call.args.integer("timeout")?.unwrap_or(0);
    let milliseconds = u64::try_from(milliseconds)
        .map_err(|_| RpcError::new(code::MISC_ERROR, "Negative timeout"))?;
    let limit = (milliseconds > 0).then(|| Duration::from_millis(milliseconds));
    let reader = call.context.reader();
    // Subscribe before the first check, so that no tip change is missed.
    let mut events = call.context.chain.subscribe();
    let changed = async {
        while !is_wanted(&reader.tip()) {
            // Missed events do not matter, as the tip is checked again.
            let _ = events.next().await;
        }
    };
    if !is_wanted(&reader.tip()) {
        call.wait(limit, changed);
    }
    let tip = reader.tip();
    Ok(json!({ "hash": tip.hash, "height": tip.height }))
}
