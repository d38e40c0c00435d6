//! Chain state methods: the tip, forks, deployments, manual invalidation, and waiting for blocks.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quarry_chain::{Tip, TipStatus};
use quarry_core::primitives::BlockHash;
use quarry_network::SyncProgress;

use super::blocks::known_header;
use crate::error::{RpcError, code};
use crate::json::core_types;
use crate::json::core_types::difficulty;
use crate::methods::network::warnings;
use crate::results::{
    BlockId, ChainTipEntry, ChainTipStatus, Deployment, GetBlockCount, GetBlockHash,
    GetBlockchainInfo, GetDeploymentInfo, GetDifficulty, OrderedMap, TipAfterWait,
};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, SAMPLE_BLOCK, optional, required,
};

const TIMEOUT: Param =
    optional("timeout", Kind::Integer, "The time to wait in milliseconds, or 0 for no timeout")
        .with_default(DefaultValue::Integer(0));

pub(crate) static METHODS: &[&AnyMethod] = &[
    &GETBESTBLOCKHASH,
    &GETBLOCKCHAININFO,
    &GETBLOCKCOUNT,
    &GETBLOCKHASH,
    &GETDEPLOYMENTINFO,
    &GETDIFFICULTY,
    &GETCHAINTIPS,
    &INVALIDATEBLOCK,
    &PRECIOUSBLOCK,
    &RECONSIDERBLOCK,
    &WAITFORBLOCK,
    &WAITFORBLOCKHEIGHT,
    &WAITFORNEWBLOCK,
];

pub(crate) const GETBESTBLOCKHASH: Method<GetBlockHash> = Method {
    name: "getbestblockhash",
    params: &[],
    description: "Returns the hash of the tip of the active chain.",
    run: getbestblockhash,
};

pub(crate) const GETBLOCKCHAININFO: Method<GetBlockchainInfo> = Method {
    name: "getblockchaininfo",
    params: &[],
    description: "Returns the state of the block chain.",
    run: getblockchaininfo,
};

pub(crate) const GETBLOCKCOUNT: Method<GetBlockCount> = Method {
    name: "getblockcount",
    params: &[],
    description: "Returns the height of the active chain. The genesis block has height 0.",
    run: getblockcount,
};

pub(crate) const GETBLOCKHASH: Method<GetBlockHash> = Method {
    name: "getblockhash",
    params: &[required("height", Kind::Integer, "The block height")],
    description: "Returns the hash of the active-chain block at the given height.",
    run: getblockhash,
};

pub(crate) const GETDEPLOYMENTINFO: Method<GetDeploymentInfo> = Method {
    name: "getdeploymentinfo",
    params: &[optional(
        "blockhash",
        Kind::Text,
        "The block at which to report the deployments (default: the tip)",
    )
    .with_example(SAMPLE_BLOCK)],
    description: "Returns the state of Bitcoin's soft forks. Segwit and taproot are never \
        active; the others are active from genesis.",
    run: getdeploymentinfo,
};

pub(crate) const GETDIFFICULTY: Method<GetDifficulty> = Method {
    name: "getdifficulty",
    params: &[],
    description: "Returns the proof-of-work difficulty of the tip as a multiple of Bitcoin's \
        minimum difficulty.",
    run: getdifficulty,
};

pub(crate) const GETCHAINTIPS: Method<Vec<ChainTipEntry>> = Method {
    name: "getchaintips",
    params: &[],
    description: "Returns all known chain tips.",
    run: getchaintips,
};

pub(crate) const INVALIDATEBLOCK: Method<()> = Method {
    name: "invalidateblock",
    params: &[required("blockhash", Kind::Text, "The block hash")],
    description: "Permanently marks a block as invalid, as if it violated a consensus rule.",
    run: invalidateblock,
};

pub(crate) const PRECIOUSBLOCK: Method<()> = Method {
    name: "preciousblock",
    params: &[required("blockhash", Kind::Text, "The block hash")],
    description: "Treats a block as if it had been received before all others with the same \
        work. Quarry: the effect persists across restarts.",
    run: preciousblock,
};

pub(crate) const RECONSIDERBLOCK: Method<()> = Method {
    name: "reconsiderblock",
    params: &[required("blockhash", Kind::Text, "The block hash")],
    description: "Clears the invalid status of a block, its ancestors and its descendants. \
        Reverses invalidateblock.",
    run: reconsiderblock,
};

pub(crate) const WAITFORBLOCK: Method<TipAfterWait> = Method {
    name: "waitforblock",
    params: &[required("blockhash", Kind::Text, "The block hash"), TIMEOUT],
    description: "Waits until the given block is the chain tip.",
    run: waitforblock,
};

pub(crate) const WAITFORBLOCKHEIGHT: Method<TipAfterWait> = Method {
    name: "waitforblockheight",
    params: &[
        required("height", Kind::Integer, "The block height to wait for").with_example("0"),
        TIMEOUT,
    ],
    description: "Waits until the chain reaches at least the given height.",
    run: waitforblockheight,
};

pub(crate) const WAITFORNEWBLOCK: Method<TipAfterWait> = Method {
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
    run: waitfornewblock,
};

fn getbestblockhash(call: &Call<'_>) -> RpcResult<GetBlockHash> {
    Ok(GetBlockHash(call.context.view().tip().hash))
}

fn getblockcount(call: &Call<'_>) -> RpcResult<GetBlockCount> {
    Ok(GetBlockCount(call.context.view().tip().height))
}

fn getblockhash(call: &Call<'_>) -> RpcResult<GetBlockHash> {
    let height: i64 = call.args.required_integer("height")?;
    let hash = u32::try_from(height).ok().and_then(|height| call.context.view().hash_at(height));
    let hash = hash.ok_or_else(|| RpcError::invalid_parameter("Block height out of range"))?;
    Ok(GetBlockHash(hash))
}

fn getblockchaininfo(call: &Call<'_>) -> RpcResult<GetBlockchainInfo> {
    let reader = &call.context.view();
    let tip = reader.tip();
    let best_header = reader.best_header();
    let network = call.context.network.as_ref();
    let sync = SyncProgress::with(network, reader);
    // The fraction of known headers whose blocks are connected. A height plus 1 counts genesis too.
    let share_of_headers = f64::from(tip.height + 1) / f64::from(best_header.height + 1);
    Ok(GetBlockchainInfo {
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
    })
}

fn getdifficulty(call: &Call<'_>) -> RpcResult<GetDifficulty> {
    Ok(GetDifficulty(difficulty(call.context.view().tip().header.bits)))
}

/// Reports the same deployments for every block: BIP34, BIP66, BIP65 and CSV (BIP68, BIP113) are
/// active from genesis, and segwit and taproot never are.
fn getdeploymentinfo(call: &Call<'_>) -> RpcResult<GetDeploymentInfo> {
    let tip = call.context.view().tip();
    let (hash, height) = match call.args.block_hash("blockhash")? {
        None => (tip.hash, tip.height),
        Some(_) => {
            let info = known_header(call, "blockhash")?;
            (info.hash, info.height)
        }
    };
    let always = || Deployment { kind: "buried", active: true, height: Some(0) };
    let never = || Deployment { kind: "buried", active: false, height: None };
    let deployments = OrderedMap(vec![
        ("bip34", always()),
        ("bip66", always()),
        ("bip65", always()),
        ("csv", always()),
        ("segwit", never()),
        ("taproot", never()),
    ]);
    let script_flags = vec!["CHECKLOCKTIMEVERIFY", "CHECKSEQUENCEVERIFY", "DERSIG"];
    Ok(GetDeploymentInfo { hash, height, script_flags, deployments })
}

fn getchaintips(call: &Call<'_>) -> RpcResult<Vec<ChainTipEntry>> {
    let tips = call.context.reader().tips();
    let entries = tips.into_iter().map(|tip| ChainTipEntry {
        height: tip.height,
        hash: tip.hash,
        branchlen: tip.branch_len,
        status: tip_status(tip.status),
    });
    Ok(entries.collect())
}

const fn tip_status(status: TipStatus) -> ChainTipStatus {
    match status {
        TipStatus::Active => ChainTipStatus::Active,
        TipStatus::ValidFork => ChainTipStatus::ValidFork,
        TipStatus::ValidHeaders => ChainTipStatus::ValidHeaders,
        TipStatus::HeadersOnly => ChainTipStatus::HeadersOnly,
        TipStatus::Invalid => ChainTipStatus::Invalid,
    }
}

fn invalidateblock(call: &Call<'_>) -> RpcResult<()> {
    let info = known_header(call, "blockhash")?;
    if info.height == 0 {
        return Err(RpcError::invalid_parameter("The genesis block cannot be invalidated"));
    }
    call.context.chain.invalidate_block_blocking(info.hash)?;
    Ok(())
}

fn preciousblock(call: &Call<'_>) -> RpcResult<()> {
    let hash = known_header(call, "blockhash")?.hash;
    call.context.chain.prefer_block_blocking(hash)?;
    Ok(())
}

fn reconsiderblock(call: &Call<'_>) -> RpcResult<()> {
    let hash = known_header(call, "blockhash")?.hash;
    call.context.chain.reconsider_block_blocking(hash)?;
    Ok(())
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

fn waitfornewblock(call: &Call<'_>) -> RpcResult<TipAfterWait> {
    let given = call.args.block_hash("current_tip")?;
    let current_tip: BlockHash = given.unwrap_or_else(|| call.context.view().tip().hash);
    wait_for_tip(call, |tip| tip.hash != current_tip)
}

fn waitforblock(call: &Call<'_>) -> RpcResult<TipAfterWait> {
    let hash = call.args.required_block_hash("blockhash")?;
    wait_for_tip(call, |tip| tip.hash == hash)
}

fn waitforblockheight(call: &Call<'_>) -> RpcResult<TipAfterWait> {
    let height: i64 = call.args.required_integer("height")?;
    wait_for_tip(call, |tip| i64::from(tip.height) >= height)
}

/// Returns the tip once it satisfies `is_wanted` or the timeout expires.
fn wait_for_tip(call: &Call<'_>, is_wanted: impl Fn(&Tip) -> bool) -> RpcResult<TipAfterWait> {
    let milliseconds: i64 = call.args.integer_or_default("timeout")?;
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
    Ok(TipAfterWait(BlockId { hash: tip.hash, height: tip.height }))
}
