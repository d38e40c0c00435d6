//! `getblocktemplate` (BIP22, BIP23), following Bitcoin Core's `rpc/mining.cpp`.
//!
//! With emergency difficulty adjustment the target depends on the block's timestamp. Unlike in
//! Core, `mintime` and `maxtime` therefore bound the timestamps for which `bits` is valid, and
//! `expires` says when to request a new template.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use quarry_chain::ProposalError;
use quarry_core::consensus::{ChainSpec, RuleError};
use quarry_core::primitives::{Block, BlockHash, Encode, PubkeyHash, Txid};
use quarry_miner::{
    CoinbaseReserve, Template, build_template_with_reserve_blocking, external_fee_interval,
};
use serde_json::{Map, Value};
use tokio::time::sleep;

use super::{EMPTY_BLOCK, decode_prefix};
use crate::context::RpcContext;
use crate::error::{RpcError, code, db_read};
use crate::json::core_types::{self, WITNESS_SCALE_FACTOR};
use crate::results::{GetBlockTemplate, GetBlockTemplateResult, TemplateEntry};
use crate::schema::arguments::HASH_HEX_LEN;
use crate::schema::method::{Call, JsonText, RpcResult};

/// Maximum duration of a long poll, so that a vanished client cannot hold its permit forever.
const LONG_POLL_TIME: Duration = Duration::from_secs(10 * 60);
/// Template lifetime in seconds, unless the target changes sooner.
const EXPIRY_SECONDS: u64 = 120;
/// Buffer space in the response for the fields of a transaction besides its `data`.
const OTHER_FIELDS_BYTES: usize = 256;

/// Validates a proposed block, or returns a template. With a `longpollid`, it first waits until the
/// template that had this ID is outdated.
pub(crate) fn getblocktemplate(call: &Call<'_>) -> RpcResult<JsonText<GetBlockTemplateResult>> {
    let empty_request = Map::new();
    let request = call.args.object("template_request").unwrap_or(&empty_request);
    match request.get("mode") {
        None | Some(Value::Null) => {}
        Some(Value::String(mode)) if mode == "template" => {}
        Some(Value::String(mode)) if mode == "proposal" => {
            return JsonText::of(&proposal(call, request)?);
        }
        Some(_) => return Err(RpcError::invalid_parameter("Invalid mode")),
    }
    check_ready_to_mine(call.context)?;
    if let Some(Value::String(id)) = request.get("longpollid") {
        long_poll(call, id)?;
    }
    template(call)
}

/// Rejects template requests during IBD or without peers, as Bitcoin Core does outside test
/// networks. A private network may consist of one node, so having no peers only counts if peers are
/// configured. Regtest is exempt.
fn check_ready_to_mine(context: &RpcContext) -> Result<(), RpcError> {
    let Some(network) = &context.network else {
        return Ok(());
    };
    if context.spec().is_regtest() {
        return Ok(());
    }
    // A node whose configured peers have all turned out to be itself has nobody to wait for.
    let expects_peers = context.expects_peers && !network.diagnosis().has_only_itself;
    if expects_peers && network.status().borrow().peers == 0 {
        let message = "Quarry is not connected!";
        return Err(RpcError::new(code::CLIENT_NOT_CONNECTED, message));
    }
    if network.sync_progress(context.reader()).pauses_mining() {
        let message = "Quarry is in initial sync and waiting for blocks...";
        return Err(RpcError::new(code::CLIENT_IN_INITIAL_DOWNLOAD, message));
    }
    Ok(())
}

/// BIP23 block proposal: validates everything but the proof of work.
fn proposal(call: &Call<'_>, request: &Map<String, Value>) -> RpcResult<GetBlockTemplateResult> {
    let Some(Value::String(data)) = request.get("data") else {
        let message = "Missing data String key for proposal";
        return Err(RpcError::wrong_type(message));
    };
    let bytes = hex::decode(data.trim()).map_err(|error| {
        let message = format!("Block decode failed ({error})");
        RpcError::new(code::DESERIALIZATION_ERROR, message)
    })?;
    let block: Block = decode_prefix(&bytes, "Block decode failed")?;
    let is_empty = block.transactions.is_empty();
    let now = call.context.now();
    match call.context.reader().check_proposal(block, now) {
        Ok(()) => Ok(GetBlockTemplateResult::Valid(())),
        Err(ProposalError::Rule(RuleError::CoinbaseMissing)) if is_empty => {
            Ok(GetBlockTemplateResult::Rejected(EMPTY_BLOCK.to_owned()))
        }
        Err(ProposalError::Storage(error)) => db_read(Err(error)),
        Err(error) => Ok(GetBlockTemplateResult::Rejected(error.reject_reason().to_owned())),
    }
}

/// Builds a template on the current tip and serializes it.
fn template(call: &Call<'_>) -> RpcResult<JsonText<GetBlockTemplateResult>> {
    let context = call.context;
    let now = context.now();
    // Read the counter before building, so that a concurrent change ends a long poll on this ID.
    let changes = *context.mempool.changed().borrow();
    // The miner builds its own coinbase, so this payout address is never used.
    let template = build_template_with_reserve_blocking(
        context.reader(),
        Some(&context.mempool),
        PubkeyHash::ZERO,
        now,
        CoinbaseReserve::external(context.spec()),
    )
    .map_err(|error| RpcError::new(code::MISC_ERROR, error.to_string()))?;
    let result = describe_template(context.spec(), &template, changes, now);
    let bytes: usize =
        result.transactions.iter().map(|entry| entry.data.len() + OTHER_FIELDS_BYTES).sum();
    JsonText::of_view(&result, bytes + OTHER_FIELDS_BYTES)
}

/// Converts a template to its result. `changes` is the mempool's change counter from before the
/// template was built, and `now` is the Unix time.
fn describe_template(
    spec: &ChainSpec,
    template: &Template,
    changes: u64,
    now: u64,
) -> GetBlockTemplate {
    let (mintime, last_with_same_bits) = template.times(spec).into_inner();
    let future_limit = now.saturating_add(spec.max_future_drift.into());
    let maxtime = future_limit.min(last_with_same_bits.into());
    GetBlockTemplate {
        capabilities: vec!["proposal".to_owned()],
        version: template.version(),
        // BIP68, BIP112 and BIP113 are active from genesis on every network.
        rules: vec!["csv".to_owned()],
        vbavailable: BTreeMap::new(),
        vbrequired: 0,
        previousblockhash: template.parent(),
        transactions: transactions(template),
        coinbaseaux: BTreeMap::new(),
        coinbasevalue: template.reward().units(),
        longpollid: long_poll_id(&template.parent(), changes),
        target: core_types::target(template.bits()),
        mintime,
        maxtime,
        mutable: ["time", "transactions", "prevblock"].map(str::to_owned).into(),
        noncerange: "00000000ffffffff".to_owned(),
        sigoplimit: spec.max_block_sigops,
        sizelimit: spec.max_block_size,
        weightlimit: u64::from(spec.max_block_size) * WITNESS_SCALE_FACTOR as u64,
        curtime: template.time(),
        bits: template.bits().to_string(),
        height: template.height(),
        expires: EXPIRY_SECONDS.min(maxtime.saturating_sub(template.time().into())),
    }
}

fn transactions(template: &Template) -> Vec<TemplateEntry> {
    let count = template.transactions().len();
    let mut positions: HashMap<Txid, usize> = HashMap::with_capacity(count);
    let mut entries = Vec::with_capacity(count);
    for (position, entry) in (1..).zip(template.transactions()) {
        let mut depends: Vec<usize> = entry
            .tx
            .inputs
            .iter()
            .filter_map(|input| positions.get(&input.previous_output.txid).copied())
            .collect();
        depends.sort_unstable();
        depends.dedup();
        positions.insert(entry.txid, position);
        entries.push(TemplateEntry {
            data: HEXLOWER.encode(&entry.tx.to_bytes()),
            txid: entry.txid,
            hash: entry.txid,
            depends,
            fee: entry.fee.units(),
            sigops: entry.sigops,
            weight: entry.size * WITNESS_SCALE_FACTOR as u64,
        });
    }
    entries
}

/// The `longpollid`: the tip hash followed by the mempool's change counter.
fn long_poll_id(tip: &BlockHash, changes: u64) -> String {
    format!("{tip}{changes}")
}

/// The inverse of [`long_poll_id`].
fn read_long_poll_id(id: &str) -> Option<(BlockHash, u64)> {
    let (tip, changes) = id.split_at_checked(HASH_HEX_LEN)?;
    Some((tip.parse().ok()?, changes.parse().ok()?))
}

/// Waits until the template with this ID is outdated: immediately on a new tip, or after
/// [`external_fee_interval`] on a mempool change. Bitcoin Core waits a minute instead.
fn long_poll(call: &Call<'_>, id: &str) -> Result<(), RpcError> {
    let context = call.context;
    let Some((tip, changes)) = read_long_poll_id(id) else {
        return Err(RpcError::invalid_parameter(
            "Invalid longpollid: use the value from a previous template",
        ));
    };
    let is_outdated = async {
        tokio::select! {
            () = tip_changes(context, &tip) => {}
            () = transactions_change(context, changes) => {}
        }
    };
    call.long_poll(|| call.wait(Some(LONG_POLL_TIME), is_outdated))?;
    call.check_cancelled()
}

/// Completes once `tip` is no longer the chain's tip.
async fn tip_changes(context: &Arc<RpcContext>, tip: &BlockHash) {
    let mut events = context.chain.subscribe();
    while context.reader().tip().hash == *tip {
        // Any event, including a lag notification, is only a cue to check the tip again.
        let _ = events.next().await;
    }
}

/// Completes once the mempool's change counter differs from `changes`, but not before
/// `external_fee_interval` has passed. The delay keeps a busy mempool from ending every poll at
/// once.
async fn transactions_change(context: &Arc<RpcContext>, changes: u64) {
    sleep(external_fee_interval(context.spec())).await;
    let mut changed = context.mempool.changed();
    // The channel closes only at shutdown, which also ends the long poll.
    let _ = changed.wait_for(|count| *count != changes).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_poll_id_round_trips() {
        let tip = BlockHash::from_bytes([7; 32]);
        let id = long_poll_id(&tip, 42);
        assert_eq!(read_long_poll_id(&id), Some((tip, 42)));
        for bad in ["", "00", &id[..64], &id[2..], &"é".repeat(40)] {
            assert_eq!(read_long_poll_id(bad), None, "{bad}");
        }
    }
}
