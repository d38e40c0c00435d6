//! Mining methods: templates, block and header submission, and miner status.
//!
//! A miner is *paced* if it runs at a set hash rate instead of at full speed. A *guest* is a node
//! that has joined a network of paced miners from outside. Its hash rate is limited, by default to
//! a small *share* of the network's rate.

pub(crate) mod block_template;
pub(crate) mod hash_rate;

use block_template::getblocktemplate;
use hash_rate::{HASH_RATE_BLOCKS, hash_rate};
use quarry_chain::{BlockAccepted, PreparedBlock, SubmitError};
use quarry_core::consensus::{RuleError, required_bits};
use quarry_core::primitives::{Amount, Block, BlockHeader, Decode, Reader};
use quarry_core::util::format;
use quarry_miner::{CoinbaseReserve, GuestMining, HashRate, MinerHandle, WorkerInfo, guest_share};
use serde::Deserialize;
use serde_json::Number;

use super::network::warnings;
use crate::error::{RpcError, code};
use crate::json::core_types;
use crate::json::core_types::difficulty;
use crate::results::{
    DecimalAmount, GetBlockTemplateResult, GetMiningInfo, GetMiningStatus, GetStratumInfo,
    NextBlock, StratumWorker, SubmitBlock,
};
use crate::schema::method::{
    AnyMethod, Call, JsonText, Kind, Method, RpcResult, optional, required,
};

/// Bitcoin Core's reject reason for a block without transactions.
const EMPTY_BLOCK: &str = "bad-blk-length";

pub(crate) static METHODS: &[&AnyMethod] = &[
    &GETBLOCKTEMPLATE,
    &GETMININGINFO,
    &GETMININGSTATUS,
    &GETSTRATUMINFO,
    &SETHASHRATE,
    &SUBMITBLOCK,
    &SUBMITHEADER,
];

pub(crate) const GETBLOCKTEMPLATE: Method<JsonText<GetBlockTemplateResult>> = Method {
    name: "getblocktemplate",
    params: &[optional(
        "template_request",
        Kind::Object,
        "{\"mode\": \"template\" or \"proposal\", \"longpollid\": \"str\", \"data\": \"hex \
         of a proposed block\", \"rules\": [...], \"capabilities\": [...]}",
    )],
    description: "Returns the data needed to build a block (BIP22, BIP23). With a \
        longpollid, waits until the template is outdated. In proposal mode, validates a \
        block except for its proof of work. Quarry: `rules` is not required.",
    run: getblocktemplate,
};

pub(crate) const GETMININGINFO: Method<GetMiningInfo> = Method {
    name: "getmininginfo",
    params: &[],
    description: "Returns the current and next difficulty and the estimated network hash \
        rate.",
    run: getmininginfo,
};

pub(crate) const GETMININGSTATUS: Method<GetMiningStatus> = Method {
    name: "getminingstatus",
    params: &[],
    description: "Quarry: returns the status of the built-in CPU miner.",
    run: getminingstatus,
};

pub(crate) const GETSTRATUMINFO: Method<GetStratumInfo> = Method {
    name: "getstratuminfo",
    params: &[],
    description: "Quarry: returns Stratum server statistics, in total and per worker.",
    run: getstratuminfo,
};

pub(crate) const SETHASHRATE: Method<()> = Method {
    name: "sethashrate",
    params: &[optional(
        "rate",
        Kind::Amount,
        "Hashes per second, such as 5000 or \"1.5M\". 0 pauses the miner, and null removes \
         pacing",
    )
    .with_example("250000")],
    description: "Quarry: paces the CPU miner, so that the mean time to a block is the \
        block's work divided by the rate. A pause returns once the miner's last block has \
        been submitted. A guest that keeps to its share of a paced network rejects a higher \
        rate, and null returns it to that share.",
    run: sethashrate,
};

pub(crate) const SUBMITBLOCK: Method<Option<SubmitBlock>> = Method {
    name: "submitblock",
    params: &[
        required("hexdata", Kind::Text, "The hex-encoded block"),
        optional(
            "dummy",
            Kind::Any,
            "Quarry: \"batch\" returns before the block is synced to disk. Other values, such \
             as BIP22's object, are ignored",
        ),
    ],
    description: "Submits a new block.",
    run: submitblock,
};

pub(crate) const SUBMITHEADER: Method<()> = Method {
    name: "submitheader",
    params: &[required("hexdata", Kind::Text, "The hex-encoded 80-byte block header")
        .with_example("\"00\"")],
    description: "Submits a block header whose parent is known. The block is then \
        downloaded from peers that have it.",
    run: submitheader,
};

fn getmininginfo(call: &Call<'_>) -> RpcResult<GetMiningInfo> {
    let mempool_count = call.context.mempool.info_blocking()?.count;
    let mut info = mining_info(call, mempool_count);
    if let Some((count, bytes)) = call.context.mempool.last_template_blocking()? {
        // Bitcoin Core counts the space reserved for the coinbase, not the coinbase itself.
        let bytes = bytes + CoinbaseReserve::external(call.context.spec()).bytes();
        let bytes = bytes.min(call.context.spec().max_block_size.into());
        info.currentblockweight = Some(bytes * core_types::WITNESS_SCALE_FACTOR as u64);
        info.currentblocktx = Some(count);
    }
    Ok(info)
}

/// The result of `getmininginfo`, without the fields that describe the last block template.
fn mining_info(call: &Call<'_>, mempool_count: usize) -> GetMiningInfo {
    let reader = &call.context.view();
    let tip = reader.tip();
    let parent = reader.parent_context();
    let now = u32::try_from(call.context.now()).unwrap_or(u32::MAX);
    // The next block's target can depend on its timestamp, which must exceed the median time past.
    let next_time = now.max(parent.median_time_past.saturating_add(1));
    let next_bits = required_bits(reader.spec(), &parent, next_time).bits;
    GetMiningInfo {
        blocks: tip.height,
        bestblockhash: tip.hash,
        bits: tip.header.bits.to_string(),
        difficulty: difficulty(tip.header.bits),
        target: core_types::target(tip.header.bits),
        networkhashps: hash_rate(reader, tip.height, HASH_RATE_BLOCKS),
        miner: miner_status(call),
        pooledtx: mempool_count,
        blockmintxfee: DecimalAmount(Amount::ZERO),
        chain: reader.spec().name.clone(),
        next: NextBlock {
            height: tip.height.saturating_add(1),
            bits: next_bits.to_string(),
            difficulty: difficulty(next_bits),
            target: core_types::target(next_bits),
        },
        warnings: warnings(call.context),
        currentblockweight: None,
        currentblocktx: None,
    }
}

fn getminingstatus(call: &Call<'_>) -> RpcResult<GetMiningStatus> {
    Ok(miner_status(call))
}

fn sethashrate(call: &Call<'_>) -> RpcResult<()> {
    // Forgetting the argument must not start mining at full speed.
    if !call.args.contains("rate") {
        let message = "rate is required: hashes per second, or null to remove pacing";
        return Err(RpcError::invalid_parameter(message));
    }
    let rate = call
        .args
        .any("rate")
        .map(HashRate::deserialize)
        .transpose()
        .map_err(|error| RpcError::invalid_parameter(format!("rate: {error}")))?;
    check_guest_limit(call, rate)?;
    // A miner without a payout address cannot mine, so it counts as off.
    let Some(miner) = call.context.miner.as_ref().filter(|miner| miner.status().payout.is_some())
    else {
        let message = "The CPU miner is off; restart the node with --hash-rate 0";
        return Err(RpcError::new(code::MISC_ERROR, message));
    };
    miner.set_hash_rate(rate);
    miner.wait_for_pause();
    Ok(())
}

/// Fails if this node is a guest of a paced network that may not mine at `rate`.
fn check_guest_limit(call: &Call<'_>, rate: Option<HashRate>) -> Result<(), RpcError> {
    let share = guest_share(call.context.spec(), &call.context.reader().parent_context());
    let message = match call.context.miner.as_ref().and_then(MinerHandle::guest) {
        Some(GuestMining::Off) => GuestMining::Off.describe().to_owned(),
        Some(GuestMining::Share) if rate.is_some_and(|rate| rate > share) => format!(
            "{}, which is now {}; for a higher rate, restart the node with --hash-rate",
            GuestMining::Share.describe(),
            format::hash_rate(share.get())
        ),
        Some(GuestMining::Share | GuestMining::Rate) | None => return Ok(()),
    };
    Err(RpcError::new(code::MISC_ERROR, message))
}

/// The result of `getminingstatus`. A node without a CPU miner reports an idle one.
fn miner_status(call: &Call<'_>) -> GetMiningStatus {
    let Some(miner) = &call.context.miner else {
        return GetMiningStatus {
            running: false,
            threads: 0,
            hashrate: 0.into(),
            blocks_found: 0,
            stale_blocks: 0,
            expected_seconds: None,
            address: None,
            target_hashrate: None,
            keeps_rate: true,
            guest: None,
        };
    };
    let status = miner.status();
    GetMiningStatus {
        running: status.running,
        threads: status.threads,
        hashrate: Number::from_f64(status.hash_rate).unwrap_or_else(|| 0.into()),
        blocks_found: status.blocks_found,
        stale_blocks: status.stale_blocks,
        expected_seconds: status.expected_time.map(|time| time.as_secs_f64()),
        address: status.payout.map(|payout| call.context.address(payout)),
        target_hashrate: miner.target_hash_rate().map(HashRate::get),
        keeps_rate: miner.keeps_rate(),
        guest: miner.guest(),
    }
}

fn getstratuminfo(call: &Call<'_>) -> RpcResult<GetStratumInfo> {
    let Some(stratum) = &call.context.stratum else {
        return Ok(GetStratumInfo { enabled: false, ..GetStratumInfo::default() });
    };
    let info = stratum.info();
    let describe_worker = |worker: WorkerInfo| StratumWorker {
        name: worker.name,
        address: call.context.address(worker.payout),
        agent: worker.agent,
        connections: worker.connections,
        difficulty: worker.difficulty,
        hashrate: worker.hash_rate,
        accepted: worker.accepted,
        stale: worker.stale,
        rejected: worker.rejected,
        blocks_found: worker.blocks_found,
        stale_blocks: worker.stale_blocks,
        best_share: worker.best_share,
        last_share: worker.last_share,
    };
    Ok(GetStratumInfo {
        enabled: true,
        listening: Some(info.listening),
        connections: Some(info.connections),
        active_workers: Some(info.active_workers),
        hashrate: Some(info.hash_rate),
        accepted: Some(info.accepted),
        stale: Some(info.stale),
        rejected: Some(info.rejected),
        blocks_found: Some(info.blocks_found),
        stale_blocks: Some(info.stale_blocks),
        workers: stratum.workers().into_iter().map(describe_worker).collect(),
    })
}

/// Submits a block, and reports the outcome like Bitcoin Core's `BIP22ValidationResult`. An invalid
/// block is not an RPC error: its reject reason is the result.
fn submitblock(call: &Call<'_>) -> RpcResult<Option<SubmitBlock>> {
    const FAILED: &str = "Block decode failed";
    let block: Block = decode_prefix(&call.args.required_hex("hexdata", FAILED)?, FAILED)?;
    let is_empty = block.transactions.is_empty();
    let mut block = PreparedBlock::received(block.into());
    // Quarry gives BIP22's unused parameter a meaning: "batch" skips the wait for the disk sync.
    if call.args.text("dummy") == Some("batch") {
        block = block.defer_sync();
    }
    let reason = match call.context.chain.submit_prepared_blocking(block) {
        Err(SubmitError::Invalid(RuleError::CoinbaseMissing)) if is_empty => EMPTY_BLOCK,
        Ok(BlockAccepted::NewTip { .. }) => return Ok(None),
        Ok(BlockAccepted::SideBranch { .. }) => "inconclusive",
        Ok(BlockAccepted::AlreadyKnown) => "duplicate",
        Err(error @ (SubmitError::Stopped | SubmitError::Storage(_))) => return Err(error.into()),
        Err(error) => error.reject_reason(),
    };
    Ok(Some(SubmitBlock(reason.to_owned())))
}

fn submitheader(call: &Call<'_>) -> RpcResult<()> {
    const FAILED: &str = "Block header decode failed";
    let header: BlockHeader = decode_prefix(&call.args.required_hex("hexdata", FAILED)?, FAILED)?;
    match call.context.chain.submit_headers_blocking(vec![header]) {
        Ok(_) => Ok(()),
        Err(SubmitError::UnknownParent(parent)) => Err(RpcError::new(
            code::VERIFY_ERROR,
            format!("Must submit previous header ({parent}) first"),
        )),
        Err(error @ (SubmitError::Stopped | SubmitError::Storage(_))) => Err(error.into()),
        Err(error) => {
            Err(RpcError::new(code::VERIFY_ERROR, format!("{}, {error}", error.reject_reason())))
        }
    }
}

/// Decodes a block or a header and ignores any bytes after it, as Bitcoin Core does. `failure`
/// prefixes the error message.
fn decode_prefix<T: Decode>(bytes: &[u8], failure: &str) -> Result<T, RpcError> {
    T::decode(&mut Reader::new(bytes))
        .map_err(|error| RpcError::new(code::DESERIALIZATION_ERROR, format!("{failure} ({error})")))
}
