//! The `status` command: shows the state of the local or remote node or, without one, the stored
//! chain tip.

use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools;
use quarry_core::primitives::{Amount, BlockHash, BlockHeader, Decode, unix_now};
use quarry_core::util::format;
use quarry_miner::{AutoMining, GuestMining};
use quarry_network::{Condition, SyncProgress};
use quarry_node::{Endpoints, OfflineChain};
use quarry_rpc::results::{GetMiningInfo, GetMiningStatus};
use quarry_rpc::{Client, FixedSettings, requests};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::default_network;
use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::cli::published;
use crate::cli::term::output::coins;

/// How long to wait for the balance of the mining address, before the status is shown without it.
/// The query can take long, for example while the node first loads the wallet.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(3);
/// Above this height, the balance of the mining address is shown only if it is the wallet's. A
/// wallet keeps totals, but for any other address the node reads every reward.
const MAX_SCANNED_HEIGHT: u32 = 20_000;
/// The mock time that stands for the system clock.
const NO_MOCK_TIME: u64 = 0;
/// The width of the column with the rows' labels.
const LABEL_WIDTH: usize = 12;

/// A label and its value.
type Row = (&'static str, String);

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
    /// `None` for a remote node.
    pid: Option<u32>,
    p2p: Option<SocketAddr>,
    rpc: SocketAddr,
    explorer: Option<SocketAddr>,
    settings: Option<FixedSettings>,
    /// In seconds.
    uptime: u64,
    peers: usize,
    why_no_peers: Option<String>,
    invitation: Option<String>,
    /// Whether the network is private, that is, protected by a pre-shared key.
    network_key: bool,
    /// Whether the node was started with a list of allowed peers.
    #[serde(skip)]
    is_restricted: bool,
    warnings: Vec<String>,
    /// The problems that the node has diagnosed.
    conditions: Vec<Condition>,
    /// The number of transactions in the mempool.
    mempool: usize,
    /// The height of the best header.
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
    /// The Unix time set by `setmocktime`, or 0 for the system clock.
    mocktime: u64,
    /// Whether the node mines a block for each transaction that enters its mempool.
    automine: bool,
    /// The interval in seconds at which the node mines timed blocks, if it does.
    blocktime: Option<f64>,
}

fn in_coins<S: Serializer>(amount: &Option<Amount>, serializer: S) -> Result<S::Ok, S::Error> {
    amount.map(coins).serialize(serializer)
}

/// Prints the node status, or the stored chain tip if no node is running.
pub(super) fn run(context: &Context) -> CliResult {
    let backend = Backend::find(context, IfMissing::Fail)?;
    let status = match &backend {
        Backend::Online(client) => online_status(context, client)?,
        Backend::Offline(chain) => offline_status(chain),
    };
    backend.close()?;
    if context.out.is_json() {
        return context.out.json(&json!({
            "network": context.spec.name,
            "chain_id": context.spec.chain_id().to_string(),
            "datadir": context.remote.is_none().then(|| context.datadir.path()),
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

/// Returns the balance of the mining address, or `None` if it is expensive to compute or a query
/// fails.
fn mining_balance(client: &Client, address: &str, height: u32) -> Option<Amount> {
    let default_wallet = client.clone().for_wallet("");
    let is_mine = || {
        let info = default_wallet.get_within(&requests::getaddressinfo(address), BALANCE_TIMEOUT);
        info.is_ok_and(|info| info.ismine)
    };
    if !is_balance_cheap(height, is_mine) {
        return None;
    }
    let funds = default_wallet.get_within(&requests::getaddressbalance(address), BALANCE_TIMEOUT);
    Some(funds.ok()?.balance.0)
}

/// Whether the node can quickly compute the balance of an address. `is_mine` asks whether the
/// address is the wallet's, and is called only on a long chain.
fn is_balance_cheap(height: u32, is_mine: impl FnOnce() -> bool) -> bool {
    height <= MAX_SCANNED_HEIGHT || is_mine()
}

fn block_header(client: &Client, hash: BlockHash) -> CliResult<BlockHeader> {
    let text = client.get(&requests::getblockheader_hex(hash)).or_fail()?;
    let bytes = hex::decode(text).or_fail_to("decode the getblockheader response")?;
    BlockHeader::from_bytes(&bytes).or_fail_to("decode the getblockheader response")
}

fn online_status(context: &Context, client: &Client) -> CliResult<Status> {
    let chain = client.get(&requests::getblockchaininfo()).or_fail()?;
    let height = chain.blocks;
    let tip = chain.bestblockhash;
    let header = block_header(client, tip)?;
    let mempool = client.get(&requests::getmempoolinfo()).or_fail()?;
    let network = client.get(&requests::getnetworkinfo()).or_fail()?;
    let mining_request = requests::getmininginfo();
    let mining = client.get(&mining_request.as_json()).or_fail()?;
    let GetMiningInfo { miner, .. } = client.parse(&mining_request, &mining).or_fail()?;
    let info = client.get(&requests::getnodeinfo()).or_fail()?;
    let mining_balance =
        miner.address.as_deref().and_then(|address| mining_balance(client, address, height));

    let node = client.node();
    Ok(Status {
        node: Some(NodeStatus {
            pid: context.remote.is_none().then_some(node.pid),
            p2p: info.p2p,
            rpc: node.rpc,
            explorer: info.explorer,
            settings: info.settings,
            uptime: client.get(&requests::uptime()).or_fail()?.0,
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
    let name = match context.remote {
        Some(_) => context.spec.name.clone(),
        None => default_network::local_name(context, &context.spec),
    };
    let mut rows =
        vec![("Network", format!("{name} (chain id {})", context.spec.chain_id().short()))];
    if context.remote.is_none() {
        rows.push(("Data dir", context.datadir.path().display().to_string()));
    }
    match &status.node {
        Some(node) => rows.extend(node_rows(context, node)),
        None => rows.push(("Node", "not running".to_owned())),
    }

    let height = match &status.node {
        Some(node) if node.sync.is_syncing() => format!("{}; {}", status.height, node.sync),
        _ => status.height.to_string(),
    };
    rows.push(("Height", height));
    rows.push(("Tip", format!("{}, {age}", status.tip)));
    if let Some(node) = &status.node {
        rows.extend(node.conditions.iter().map(condition_row));
    }
    rows.iter().map(|(label, value)| format!("{label:<LABEL_WIDTH$} {value}")).join("\n")
}

/// Describes the addresses at which the node serves peers and clients.
fn service_rows(context: &Context, node: &NodeStatus) -> Vec<Row> {
    let settings = node.settings.as_ref();
    let rpc = match &context.remote {
        Some(remote) => remote.login.host.clone(),
        None => format!("{} (cookie {})", node.rpc, context.network().cookie_file().display()),
    };
    let mut rows = vec![("RPC", rpc)];
    if let Some(address) = node.p2p {
        let has_mdns = settings.is_some_and(|settings| settings.mdns);
        let mdns = if has_mdns { " (mDNS is on)" } else { "" };
        rows.push(("P2P", format!("{}{mdns}", listen_address(context, address))));
    }
    if let Some(address) = settings.and_then(|settings| settings.stratum) {
        rows.push(("Stratum", listen_address(context, address)));
    }
    if let Some(address) = node.explorer {
        rows.extend(explorer_rows(context, address, settings));
    }
    rows
}

fn listen_address(context: &Context, address: SocketAddr) -> String {
    match context.remote {
        Some(_) => format!("{address} on the node's machine or container"),
        None => address.to_string(),
    }
}

/// Describes the explorer that listens at `address`, and its pages. A remote node gets no URLs,
/// because only its RPC address is known to be reachable from here.
fn explorer_rows(
    context: &Context,
    address: SocketAddr,
    settings: Option<&FixedSettings>,
) -> Vec<Row> {
    let is_local = context.remote.is_none();
    let page = |path: &str| {
        if is_local {
            published::url(&format!("http://{}/{path}", Endpoints::local(address)))
        } else {
            format!("/{path} of the explorer")
        }
    };
    let explorer = if is_local { page("") } else { listen_address(context, address) };
    let connect = published::connect_page().filter(|_| is_local);
    let mut rows = vec![
        ("Explorer", explorer),
        ("Connect", connect.unwrap_or_else(|| page("connect"))),
        ("Esplora API", page("api")),
    ];
    if let Some(source) = settings.and_then(faucet_source) {
        rows.push(("Faucet", format!("{} ({source})", page("faucet"))));
    }
    rows
}

/// Says how much the faucet pays, and from which wallet. Returns `None` if there is no faucet.
fn faucet_source(settings: &FixedSettings) -> Option<String> {
    let cap = settings.faucet?.0;
    Some(match settings.faucetwallet.as_deref() {
        None => "from regtest's own key".to_owned(),
        Some("") => format!("up to {cap} per request, from the default wallet"),
        Some(name) => format!("up to {cap} per request, from the wallet '{name}'"),
    })
}

fn node_rows(context: &Context, node: &NodeStatus) -> Vec<Row> {
    let uptime = format::duration(node.uptime);
    let process = node.pid.map(|pid| format!(" (process {pid})")).unwrap_or_default();
    let mut rows = vec![("Node", format!("running for {uptime}{process}"))];
    rows.extend(service_rows(context, node));
    if let Some(invitation) = &node.invitation {
        let limit = match context.remote {
            _ if node.is_restricted => " (only for the node's allowed peers)",
            Some(_) => " (with the node's own address; the page Connect has the published one)",
            None => published::invitation_limit(invitation),
        };
        rows.push(("Invitation", format!("{invitation}{limit}")));
    }
    if node.network_key {
        rows.push(("Network key", "in use; the network is private".to_owned()));
    }
    rows.push(("Peers", peers(node)));
    rows.push(("Mining", mining(node)));
    if let Some(address) = &node.mining_address {
        rows.push(("Threads", threads(node)));
        let balance = match node.mining_balance {
            Some(balance) => format!("balance {balance}"),
            None => {
                let command = context.command(&format!("get-balance --address {address}"));
                format!("`{command}` shows its balance")
            }
        };
        rows.push(("Rewards to", format!("{address} ({balance})")));
    }
    if node.mocktime != NO_MOCK_TIME {
        rows.push(("Mock time", node.mocktime.to_string()));
    }
    rows.push(("Mempool", format::count(node.mempool, "transaction")));
    rows
}

/// Formats the number of peers. If there is none, adds the cause, unless a condition gives it.
fn peers(node: &NodeStatus) -> String {
    let is_in_conditions =
        |cause: &str| node.conditions.iter().any(|condition| condition.to_string().contains(cause));
    match &node.why_no_peers {
        Some(cause) if !is_in_conditions(cause) => format!("0 ({cause})"),
        _ => node.peers.to_string(),
    }
}

/// Formats the number of mining threads, and their CPU share if it is limited.
fn threads(node: &NodeStatus) -> String {
    let threads = node.miner.threads;
    match &node.settings {
        Some(settings) if settings.cpushare < 1.0 => {
            format!("{threads}, with a CPU share of {} each", settings.cpushare)
        }
        Some(_) | None => threads.to_string(),
    }
}

fn condition_row(condition: &Condition) -> Row {
    let line_break = format!("\n{:LABEL_WIDTH$} ", "");
    ("Condition", condition.lines().replace('\n', &line_break))
}

/// Describes the CPU miner and the automatic blocks.
fn mining(node: &NodeStatus) -> String {
    let auto = AutoMining {
        block_time: node.blocktime.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
        automine: node.automine,
        payout: None,
    };
    let is_idle = node.miner.address.is_some() && !node.miner.running;
    match auto.describe() {
        None if is_idle && node.sync.pauses_mining() => "paused until the node has synced".into(),
        None if is_idle && node.sync.connecting => "waiting for the node's peers".into(),
        Some(auto) if node.miner.address.is_none() => auto,
        Some(auto) => format!("{}; {auto}", miner(&node.miner)),
        None => miner(&node.miner),
    }
}

fn miner(miner: &GetMiningStatus) -> String {
    let rate = format::hash_rate(miner.hashrate.as_f64().unwrap_or(0.0));
    let blocks = format::count(miner.blocks_found, "block");
    match (&miner.address, miner.guest) {
        (None, Some(limit @ GuestMining::Off)) => format!("off ({})", limit.describe()),
        (None, _) => "off".to_owned(),
        (Some(_), Some(limit)) => format!("{rate}, {blocks} found ({})", limit.describe()),
        (Some(_), None) => format!("{rate}, {blocks} found"),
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
            assert_eq!(is_balance_cheap(height, || is_mine), expected, "{height}, {is_mine}");
        }
    }
}
