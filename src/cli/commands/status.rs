//! The `status` command.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::miner::AutoMining;
use crate::node::{Endpoints, OfflineChain};
use crate::primitives::{BlockHash, BlockHeader, Decode, unix_now};
use crate::rpc::{Client, ClientError, code};
use crate::util::format;

/// The chain tip and, if a node is running, its status as JSON.
struct Status {
    node: Option<Value>,
    height: u32,
    tip: BlockHash,
    tip_time: u32,
}

/// Prints the node status, or the stored chain tip if no node is running.
pub(super) fn run(context: &Context) -> CliResult {
    let backend = Backend::find(context, IfMissing::Fail)?;
    let status = match &backend {
        Backend::Online(client) => online_status(client, &backend)?,
        Backend::Offline(chain) => offline_status(chain),
    };
    backend.close()?;
    if context.out.is_json() {
        return context.out.json(&json!({
            "network": context.spec.name,
            "chain_id": context.spec.chain_id().to_string(),
            "datadir": context.datadir.path(),
            "height": status.height,
            "tip": status.tip,
            "tip_time": status.tip_time,
            "node": status.node,
        }));
    }
    context.out.line(format_text(context, &status))
}

fn offline_status(chain: &OfflineChain) -> Status {
    let tip = chain.tip();
    Status {
        node: None,
        height: tip.height,
        tip: tip.hash,
        tip_time: tip.header.time,
    }
}

fn online_status(client: &Client, backend: &Backend) -> CliResult<Status> {
    let (height, tip) = backend.tip()?;
    let header: String = client
        .get("getblockheader", json!([tip, false]))
        .or_fail()?;
    let header = hex::decode(header).or_fail_to("decode the getblockheader response")?;
    let header =
        BlockHeader::from_bytes(&header).or_fail_to("decode the getblockheader response")?;
    let mempool = client.call("getmempoolinfo", json!([])).or_fail()?;
    let chain = client.call("getblockchaininfo", json!([])).or_fail()?;
    let network = client.call("getnetworkinfo", json!([])).or_fail()?;
    let info = if_supported(client, "getnodeinfo")?;
    let node = client.node();
    Ok(Status {
        node: Some(json!({
            "pid": node.pid,
            "rpc": node.rpc,
            "explorer": node.explorer,
            "uptime": client.call("uptime", json!([])).or_fail()?,
            "peers": network["connections"],
            "why_no_peers": network["why_no_peers"],
            "warnings": network["warnings"],
            "mempool": mempool["size"],
            "headers": chain["headers"],
            "mining": if_supported(client, "getmininginfo")?,
            "mocktime": info["mocktime"],
            "automine": info["automine"],
            "blocktime": info["blocktime"],
        })),
        height,
        tip,
        tip_time: header.time,
    })
}

/// Returns the result of `method`, or null if the node does not support it.
fn if_supported(client: &Client, method: &str) -> CliResult<Value> {
    match client.call(method, json!([])) {
        Err(ClientError::Rpc(error)) if error.code == code::METHOD_NOT_FOUND => Ok(Value::Null),
        other => other.or_fail(),
    }
}

fn format_text(context: &Context, status: &Status) -> String {
    let age = format::age(status.tip_time, unix_now());
    let mut rows = vec![
        (
            "Network",
            format!(
                "{} (chain id {})",
                context.spec.name,
                context.spec.chain_id().short()
            ),
        ),
        ("Data dir", context.datadir.path().display().to_string()),
    ];
    match &status.node {
        None => rows.push(("Node", "not running".to_owned())),
        Some(node) => {
            let up = format::duration(node["uptime"].as_u64().unwrap_or(0));
            rows.push((
                "Node",
                format!("running for {up} (process {})", node["pid"]),
            ));
            rows.push(("RPC", node["rpc"].as_str().unwrap_or("-").to_owned()));
            let explorer = node["explorer"].as_str();
            let explorer = explorer
                .and_then(|at| at.parse::<SocketAddr>().ok())
                .map_or_else(
                    || "-".to_owned(),
                    |at| format!("http://{}/", Endpoints::local(at)),
                );
            rows.push(("Explorer", explorer));
            rows.push(("Peers", peers(node)));
            rows.push(("Mining", mining(node)));
            if let Some(time @ 1..) = node["mocktime"].as_u64() {
                rows.push(("Mock time", time.to_string()));
            }
            let mempool_size = node["mempool"].as_u64().unwrap_or(0);
            rows.push(("Mempool", format::count(mempool_size, "transaction")));
        }
    }
    let headers = status
        .node
        .as_ref()
        .and_then(|node| node["headers"].as_u64());
    rows.push(("Height", progress(status.height, headers)));
    rows.push(("Tip", format!("{}, {age}", status.tip)));
    let warnings = status
        .node
        .as_ref()
        .and_then(|node| node["warnings"].as_array());
    let warnings = warnings.into_iter().flatten().filter_map(Value::as_str);
    rows.extend(warnings.map(|warning| ("Warning", warning.to_owned())));
    let lines: Vec<_> = rows
        .iter()
        .map(|(name, value)| format!("{name:<12} {value}"))
        .collect();
    lines.join("\n")
}

/// Formats the number of peers, with the reason for having none unless a warning gives it.
fn peers(node: &Value) -> String {
    match node["why_no_peers"].as_str() {
        Some(cause) if node["warnings"][0].is_null() => format!("0 ({cause})"),
        Some(_) | None => node["peers"].to_string(),
    }
}

/// Describes the CPU miner and the automatic blocks.
fn mining(node: &Value) -> String {
    let seconds = node["blocktime"].as_f64();
    let auto = AutoMining {
        block_time: seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        automine: node["automine"] == true,
        payout: None,
    };
    let cpu = &node["mining"]["miner"];
    match auto.describe() {
        Some(auto) if cpu["address"].is_null() => auto,
        Some(auto) => format!("{}; {auto}", miner(cpu)),
        None => miner(cpu),
    }
}

fn miner(miner: &Value) -> String {
    if miner["address"].is_null() {
        return "off".to_owned();
    }
    let rate = format::hash_rate(miner["hashrate"].as_f64().unwrap_or(0.0));
    let found = miner["blocks_found"].as_u64().unwrap_or(0);
    format!("{rate}, {} found", format::count(found, "block"))
}

/// Formats the block height, with the sync progress if the best header chain is longer.
fn progress(height: u32, headers: Option<u64>) -> String {
    let height = u64::from(height);
    match headers {
        Some(known) if known > height => {
            format!("{height} of {known} ({} %)", height * 100 / known)
        }
        Some(_) | None => height.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn height_shows_sync_progress_while_behind_the_headers() {
        assert_eq!(progress(5, None), "5");
        assert_eq!(progress(5, Some(5)), "5");
        assert_eq!(progress(0, Some(0)), "0");
        assert_eq!(progress(999, Some(1_000)), "999 of 1000 (99 %)");
    }

    #[test]
    fn a_miner_without_an_address_is_off() {
        assert_eq!(miner(&Value::Null), "off");
        let busy = json!({ "address": "1A", "hashrate": 1_500_000.0, "blocks_found": 3 });
        assert_eq!(miner(&busy), "1.50 MH/s, 3 blocks found");
        let lucky = json!({ "address": "1A", "hashrate": 1_500_000.0, "blocks_found": 1 });
        assert_eq!(miner(&lucky), "1.50 MH/s, 1 block found");
    }
}
