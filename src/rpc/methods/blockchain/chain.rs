//! Chain state methods: the tip, forks, deployments, manual invalidation, and waiting for blocks.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quarry_chain::{Tip, TipStatus};
use quarry_core::primitives::BlockHash;
use quarry_network::SyncProgress;
use serde_json::{Value, json};

use super::blocks::known_header;
use crate::error::{RpcError, code};
use crate::json::core_types;
use crate::json::core_types::difficulty;
use crate::methods::network::warnings;
use crate::results::GetBlockchainInfo;
use crate::schema::method::{
    Call, Kind, Method, Param, RpcResult, SAMPLE_BLOCK, join_with_commas, optional, required,
    wrap_in_place,
};

const TIMEOUT: Param =
    optional("timeout", Kind::Integer, "The time to wait in milliseconds, or 0 for no timeout")
        .with_default("0");

const WAIT_RESULT: &str =
    "{\"hash\": \"hex\", \"height\": n} (object) the current tip, also on timeout";

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "getbestblockhash",
        params: &[],
        description: "Returns the hash of the tip of the active chain.",
        result: "\"hex\" (string) the block hash",
        run: getbestblockhash,
    },
    Method {
        name: "getblockchaininfo",
        params: &[],
        description: "Returns the state of the block chain. Quarry: `chainid` identifies the \
            network, `sync` says why and how far the node is behind, and `conditions` lists what \
            keeps it from working as usual.",
        result: "{\"chain\": \"str\", \"chainid\": \"hex\", \"blocks\": n, \"headers\": n, \
            \"bestblockhash\": \"hex\", \"bits\": \"hex\", \"target\": \"hex\", \"difficulty\": n, \
            \"time\": n, \"mediantime\": n, \"verificationprogress\": n, \
            \"initialblockdownload\": true|false, \"sync\": {\"state\": \"str\", \"height\": n, \
            \"target\": n, \"connecting\": true|false, \"undelivered\": true|false}, \
            \"chainwork\": \"hex\", \"size_on_disk\": n, \"pruned\": false, \
            \"warnings\": [\"str\", ...], \"conditions\": [{\"name\": \"str\", \"cause\": \"str\", \
            \"remedy\": \"str\"}, ...]} (object)",
        run: getblockchaininfo,
    },
    Method {
        name: "getblockcount",
        params: &[],
        description: "Returns the height of the active chain. The genesis block has height 0.",
        result: "n (numeric) the height",
        run: getblockcount,
    },
    Method {
        name: "getblockhash",
        params: &[required("height", Kind::Integer, "The block height")],
        description: "Returns the hash of the active-chain block at the given height.",
        result: "\"hex\" (string) the block hash",
        run: getblockhash,
    },
    Method {
        name: "getdeploymentinfo",
        params: &[optional(
            "blockhash",
            Kind::Text,
            "The block at which to report the deployments (default: the tip)",
        )
        .with_example(SAMPLE_BLOCK)],
        description: "Returns the state of Bitcoin's soft forks. Segwit and taproot are never \
            active; the others are active from genesis.",
        result: "{\"hash\": \"hex\", \"height\": n, \
            \"deployments\": {\"<name>\": {\"type\": \"buried\", \"active\": true|false, \
            \"height\"?: n}, ...}} (object)",
        run: getdeploymentinfo,
    },
    Method {
        name: "getdifficulty",
        params: &[],
        description: "Returns the proof-of-work difficulty of the tip as a multiple of Bitcoin's \
            minimum difficulty.",
        result: "n (numeric) the difficulty",
        run: getdifficulty,
    },
    Method {
        name: "getchaintips",
        params: &[],
        description: "Returns all known chain tips. The status is active, valid-fork, \
            valid-headers (never fully validated, or not since reconsiderblock), headers-only or \
            invalid.",
        result: "[{\"height\": n, \"hash\": \"hex\", \"branchlen\": n, \"status\": \"str\"}, ...] \
            (array)",
        run: getchaintips,
    },
    Method {
        name: "invalidateblock",
        params: &[required("blockhash", Kind::Text, "The block hash")],
        description: "Permanently marks a block as invalid, as if it violated a consensus rule.",
        result: "null",
        run: invalidateblock,
    },
    Method {
        name: "preciousblock",
        params: &[required("blockhash", Kind::Text, "The block hash")],
        description: "Treats a block as if it had been received before all others with the same \
            work. Quarry: the effect persists across restarts.",
        result: "null",
        run: preciousblock,
    },
    Method {
        name: "reconsiderblock",
        params: &[required("blockhash", Kind::Text, "The block hash")],
        description: "Clears the invalid status of a block, its ancestors and its descendants. \
            Reverses invalidateblock.",
        result: "null",
        run: reconsiderblock,
    },
    Method {
        name: "waitforblock",
        params: &[required("blockhash", Kind::Text, "The block hash"), TIMEOUT],
        description: "Waits until the given block is the chain tip.",
        result: WAIT_RESULT,
        run: waitforblock,
    },
    Method {
        name: "waitforblockheight",
        params: &[
            required("height", Kind::Integer, "The block height to wait for").with_example("0"),
            TIMEOUT,
        ],
        description: "Waits until the chain reaches at least the given height.",
        result: WAIT_RESULT,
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
        result: WAIT_RESULT,
        run: waitfornewblock,
    },
];

fn getbestblockhash(call: &Call<'_>) -> RpcResult {
    Ok(json!(call.context.view().tip().hash))
}

fn getblockcount(call: &Call<'_>) -> RpcResult {
    Ok(json!(call.context.view().tip().height))
}

fn getblockhash(call: &Call<'_>) -> RpcResult {
    let height: i64 = call.args.required_integer("height")?;
    let hash = u32::try_from(height).ok().and_then(|height| call.context.view().hash_at(height));
    let hash = hash.ok_or_else(|| RpcError::invalid_parameter("Block height out of range"))?;
    Ok(json!(hash))
}

fn getblockchaininfo(call: &Call<'_>) -> RpcResult {
    let reader = &call.context.view();
    let tip = reader.tip();
    let best_header = reader.best_header();
    let network = call.context.network.as_ref();
    let sync = SyncProgress::with(network, reader);
    // The fraction of known headers whose blocks are connected. A height plus 1 counts genesis too.
    let share_of_headers = f64::from(tip.height + 1) / f64::from(best_header.height + 1);
    Ok(json!(GetBlockchainInfo {
        chain: reader.spec().name.clone(),
        chainid: reader.spec().chain_id(),
        blocks: tip.height,
        headers: best_header.height,
        bestblockhash: tip.hash,
        bits: tip.header.bits.to_string(),
        target: core_types::target(tip.header.bits),
        difficulty: difficulty(tip.header.bits),
        time: tip.header.time,
        mediantime: tip.median_time_past,
        verificationprogress: sync.fraction().min(share_of_headers),
        initialblockdownload: sync.is_behind(),
        sync,
        chainwork: tip.chainwork,
        size_on_disk: size_on_disk(&call.context.database),
        pruned: false,
        warnings: warnings(call.context),
        conditions: network.map_or_else(Vec::new, |network| network.conditions(reader)),
    }))
}

fn getdifficulty(call: &Call<'_>) -> RpcResult {
    Ok(json!(difficulty(call.context.view().tip().header.bits)))
}

/// Reports the same deployments for every block: BIP34, BIP66, BIP65 and CSV (BIP68, BIP113) are
/// active from genesis, and segwit and taproot never are.
fn getdeploymentinfo(call: &Call<'_>) -> RpcResult {
    let tip = call.context.view().tip();
    let (hash, height) = match call.args.block_hash("blockhash")? {
        None => (tip.hash, tip.height),
        Some(_) => {
            let info = known_header(call, "blockhash")?;
            (info.hash, info.height)
        }
    };
    let buried = json!({ "type": "buried", "active": true, "height": 0 });
    let never = json!({ "type": "buried", "active": false });
    let deployments = json!({
        "bip34": buried, "bip66": buried, "bip65": buried, "csv": buried,
        "segwit": never, "taproot": never,
    });
    Ok(json!({ "hash": hash, "height": height, "deployments": deployments }))
}

fn getchaintips(call: &Call<'_>) -> RpcResult {
    let tips = call.context.reader().tips();
    // A chain with frequent forks has thousands of tips, so serialize them directly.
    let rendered = join_with_commas(tips.into_iter().map(|tip| {
        let height = tip.height;
        let hash = tip.hash;
        let length = tip.branch_len;
        let status = status_name(tip.status);
        format!(r#"{{"height":{height},"hash":"{hash}","branchlen":{length},"status":"{status}"}}"#)
    }));
    call.raw_result(wrap_in_place("[", rendered, "]"))
}

const fn status_name(status: TipStatus) -> &'static str {
    match status {
        TipStatus::Active => "active",
        TipStatus::ValidFork => "valid-fork",
        TipStatus::ValidHeaders => "valid-headers",
        TipStatus::HeadersOnly => "headers-only",
        TipStatus::Invalid => "invalid",
    }
}

fn invalidateblock(call: &Call<'_>) -> RpcResult {
    let info = known_header(call, "blockhash")?;
    if info.height == 0 {
        return Err(RpcError::invalid_parameter("The genesis block cannot be invalidated"));
    }
    call.context.chain.invalidate_block_blocking(info.hash)?;
    Ok(Value::Null)
}

fn preciousblock(call: &Call<'_>) -> RpcResult {
    let hash = known_header(call, "blockhash")?.hash;
    call.context.chain.prefer_block_blocking(hash)?;
    Ok(Value::Null)
}

fn reconsiderblock(call: &Call<'_>) -> RpcResult {
    let hash = known_header(call, "blockhash")?.hash;
    call.context.chain.reconsider_block_blocking(hash)?;
    Ok(Value::Null)
}

/// Total size of the database files in bytes. The figure is only informative, so a file that is
/// deleted during the listing or a directory that cannot be read counts as 0.
pub(crate) fn size_on_disk(dir: &Path) -> u64 {
    let Ok(files) = fs::read_dir(dir) else {
        return 0;
    };
    files
        .filter_map(|file| file.ok()?.metadata().ok())
        .filter(fs::Metadata::is_file)
        .map(|metadata| metadata.len())
        .sum()
}

fn waitfornewblock(call: &Call<'_>) -> RpcResult {
    let given = call.args.block_hash("current_tip")?;
    let current_tip: BlockHash = given.unwrap_or_else(|| call.context.view().tip().hash);
    wait_for_tip(call, |tip| tip.hash != current_tip)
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
    let timeout = (milliseconds > 0).then(|| Duration::from_millis(milliseconds));

    let reader = call.context.reader();
    // Subscribe before the first check, so that no tip change is missed.
    let mut events = call.context.chain.subscribe();
    let tip_is_wanted = async {
        while !is_wanted(&reader.view().tip()) {
            // Missed events do not matter, as the tip is checked again.
            let _ = events.next().await;
        }
    };
    if !is_wanted(&reader.view().tip()) {
        call.long_poll(|| call.wait(timeout, tip_is_wanted))?;
    }
    let tip = reader.view().tip();
    Ok(json!({ "hash": tip.hash, "height": tip.height }))
}
