//! The `status` command.

use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::{Amount, BlockHash, BlockHeader, Decode, unix_now};
use quarry_core::util::format;
use quarry_miner::{AutoMining, GuestMining};
use quarry_network::{Condition, SyncProgress};
use quarry_node::{Endpoints, OfflineChain};
use quarry_rpc::Client;
use quarry_rpc::results::{
    GetAddressBalance, GetBlockchainInfo, GetMempoolInfo, GetMiningInfo, GetMiningStatus,
    GetNetworkInfo, GetNodeInfo,
};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::default_network;
use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::cli::published;
use crate::cli::term::output::coins;

/// The balance of an address can take long, as while its wallet is loaded for the first time.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Only a wallet keeps totals. For another address, the node reads every reward.
const MAX_SCANNED_HEIGHT: u32 = 20_000;

/// The chain tip and, if a node is running, its status.
struct Status {
    node: Option<NodeStatus>,
    height: u32,
    tip: BlockHash,
    tip_time: u32,
}

/// The status of a running node: the `node` object of the `--json` output.
#[derive(Serialize)]
struct NodeStatus {
    pid: u32,
    rpc: SocketAddr,
    explorer: Option<SocketAddr>,
    uptime: u64,
    peers: usize,
    why_no_peers: Option<String>,
    invitation: Option<String>,
    network_key: bool,
    /// Whether the node was started with a list of allowed peers, as those of a lab are.
    #[serde(skip)]
    is_restricted: bool,
    warnings: Vec<String>,
    conditions: Vec<Condition>,
    mempool: usize,
    headers: u32,
    sync: SyncProgress,
    /// The result of `getmininginfo`, exactly as the node sent it.
    mining: Value,
    /// The `miner` object of `mining`.
    #[serde(skip)]
    miner: GetMiningStatus,
    mining_address: Option<String>,
    #[serde(serialize_with = "in_coins")]
    mining_balance: Option<Amount>,
    mocktime: u64,
    automine: bool,
    blocktime: Option<f64>,
}

fn in_coins<S: Serializer>(amount: &Option<Amount>, serializer: S) -> Result<S::Ok, S::Error> {
    amount.map(coins).serialize(serializer)
}

/// Prints the node status, or the stored chain tip if no node is running.
pub(super) fn run(context: &Context) -> CliResult {
    let backend = Backend::find(context, IfMissing::Fail)?;
    let status = match &backend {
        Backend::Online(client) => online_status(client)?,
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
    Status { node: None, height: tip.height, tip: tip.hash, tip_time: tip.header.time }
}

/// The balance of the mining address, if that is cheap. `ask` calls a method with that address.
fn mining_balance(height: u32, ask: impl Fn(&str) -> Option<Value>) -> Option<Amount> {
    if height > MAX_SCANNED_HEIGHT && ask("getaddressinfo")?["ismine"] != true {
        return None;
    }
    let funds: GetAddressBalance = serde_json::from_value(ask("getaddressbalance")?).ok()?;
    Some(funds.balance.0)
}

fn online_status(client: &Client) -> CliResult<Status> {
    let chain: GetBlockchainInfo = client.get("getblockchaininfo", json!([])).or_fail()?;
    let (height, tip) = (chain.blocks, chain.bestblockhash);
    let header: String = client.get("getblockheader", json!([tip, false])).or_fail()?;
    let header = hex::decode(header).or_fail_to("decode the getblockheader response")?;
    let header =
        BlockHeader::from_bytes(&header).or_fail_to("decode the getblockheader response")?;
    let mempool: GetMempoolInfo = client.get("getmempoolinfo", json!([])).or_fail()?;
    let network: GetNetworkInfo = client.get("getnetworkinfo", json!([])).or_fail()?;
    let mining = client.call("getmininginfo", json!([])).or_fail()?;
    let GetMiningInfo { miner, .. } = client.parse("getmininginfo", &mining).or_fail()?;
    let info: GetNodeInfo = client.get("getnodeinfo", json!([])).or_fail()?;
    let ask = |method: &str| {
        let (wallet, params) = (client.clone().for_wallet(""), json!([miner.address.as_ref()?]));
        wallet.call_within(method, params, BALANCE_TIMEOUT).ok()
    };
    let mining_balance = mining_balance(height, ask);
    let node = client.node();
    Ok(Status {
        node: Some(NodeStatus {
            pid: node.pid,
            rpc: node.rpc,
            explorer: node.explorer,
            uptime: client.get("uptime", json!([])).or_fail()?,
            peers: network.connections,
            why_no_peers: network.why_no_peers,
            invitation: network.invitation,
            network_key: info.networkkey,
            warnings: network.warnings,
            conditions: chain.conditions,
            mempool: mempool.size,
            headers: chain.headers,
            sync: chain.sync,
            mining,
            mining_address: miner.address.clone(),
            mining_balance,
            is_restricted: info.configured.allowedpeers.is_some(),
            miner,
            mocktime: info.mocktime,
            automine: info.automine,
            blocktime: info.blocktime,
        }),
        height,
        tip,
        tip_time: header.time,
    })
}

fn format_text(context: &Context, status: &Status) -> String {
    let age = format::age(status.tip_time, unix_now());
    let mut rows = vec![
        (
            "Network",
            format!(
                "{} (chain id {})",
                default_network::local_name(context, &context.spec),
                context.spec.chain_id().short()
            ),
        ),
        ("Data dir", context.datadir.path().display().to_string()),
    ];
    match &status.node {
        None => rows.push(("Node", "not running".to_owned())),
        Some(node) => {
            let up = format::duration(node.uptime);
            rows.push(("Node", format!("running for {up} (process {})", node.pid)));
            rows.push(("RPC", node.rpc.to_string()));
            let explorer = node.explorer.map_or_else(
                || "-".to_owned(),
                |at| published::url(&format!("http://{}/", Endpoints::local(at))),
            );
            rows.push(("Explorer", explorer));
            let limit =
                if node.is_restricted { " (only for the node's allowed peers)" } else { "" };
            rows.extend(node.invitation.clone().map(|text| ("Invitation", text + limit)));
            if node.network_key {
                rows.push(("Network key", "in use; the network is private".to_owned()));
            }
            let mut shown = node.conditions.iter().map(Condition::to_string);
            let cause = node.why_no_peers.as_ref();
            let cause = cause.filter(|cause| !shown.any(|it| it.contains(cause.as_str())));
            rows.push((
                "Peers",
                cause.map_or_else(|| node.peers.to_string(), |it| format!("0 ({it})")),
            ));
            rows.push(("Mining", mining(node)));
            if let Some(address) = &node.mining_address {
                let balance = node.mining_balance.map_or(
                    format!(
                        "`{}` shows its balance",
                        context.command(&format!("get-balance --address {address}"))
                    ),
                    |it| format!("balance {it}"),
                );
                rows.push(("Rewards to", format!("{address} ({balance})")));
            }
            if node.mocktime != 0 {
                rows.push(("Mock time", node.mocktime.to_string()));
            }
            rows.push(("Mempool", format::count(node.mempool, "transaction")));
        }
    }
    let sync = status.node.as_ref().map(|node| node.sync);
    let syncing = sync.filter(|it| it.is_syncing());
    let progress = syncing.map_or(String::new(), |it| format!("; {it}"));
    rows.push(("Height", format!("{}{progress}", status.height)));
    rows.push(("Tip", format!("{}, {age}", status.tip)));
    if let Some(node) = &status.node {
        rows.extend(node.conditions.iter().map(condition_row));
    }
    rows.iter().map(|(name, value)| format!("{name:<12} {value}")).join("\n")
}

fn condition_row(condition: &Condition) -> (&'static str, String) {
    let indent = format!("\n{:13}", "");
    ("Condition", condition.lines().replace('\n', &indent))
}

/// Describes the CPU miner and the automatic blocks.
fn mining(node: &NodeStatus) -> String {
    let auto = AutoMining {
        block_time: node.blocktime.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        automine: node.automine,
        payout: None,
    };
    let pause = Some(node.sync).filter(|_| node.miner.address.is_some() && !node.miner.running);
    match auto.describe() {
        None if pause.is_some_and(SyncProgress::pauses_mining) => {
            "paused until the node has synced".into()
        }
        None if pause.is_some_and(|it| it.connecting) => "waiting for the node's peers".into(),
        Some(auto) if node.miner.address.is_none() => auto,
        Some(auto) => format!("{}; {auto}", miner(&node.miner)),
        None => miner(&node.miner),
    }
}

fn miner(miner: &GetMiningStatus) -> String {
    let rate = format::hash_rate(miner.hashrate.as_f64().unwrap_or(0.0));
    let found = format::count(miner.blocks_found, "block");
    match (&miner.address, miner.guest) {
        (None, Some(limit @ GuestMining::Off)) => format!("off ({})", limit.describe()),
        (None, _) => "off".to_owned(),
        (Some(_), Some(limit)) => format!("{rate}, {found} found ({})", limit.describe()),
        (Some(_), None) => format!("{rate}, {found} found"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_miner_without_an_address_is_off() {
        let describe = |address: Option<&str>, blocks_found| {
            miner(&GetMiningStatus {
                running: true,
                threads: 1,
                hashrate: 1_500_000.into(),
                blocks_found,
                stale_blocks: 0,
                expected_seconds: None,
                address: address.map(str::to_owned),
                target_hashrate: None,
                keeps_rate: true,
                guest: None,
            })
        };
        assert_eq!(describe(None, 0), "off");
        assert_eq!(describe(Some("1A"), 3), "1.50 MH/s, 3 blocks found");
        assert_eq!(describe(Some("1A"), 1), "1.50 MH/s, 1 block found");
    }

    #[test]
    fn rewards_outside_the_wallet_are_read_only_on_a_short_chain() {
        for (height, is_mine, expected) in
            [(9, false, true), (300_000, true, true), (300_000, false, false)]
        {
            let is_read = std::cell::Cell::new(false);
            mining_balance(height, |method| {
                is_read.set(method == "getaddressbalance");
                Some(json!({ "ismine": is_mine }))
            });
            assert_eq!(is_read.get(), expected, "{height}, {is_mine}");
        }
    }
}
