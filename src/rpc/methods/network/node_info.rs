//! `getnodeinfo`: what a controller on another host needs to know about a node.

use std::time::{SystemTime, UNIX_EPOCH};

use quarry_chain::SettableClock;
use quarry_miner::{HashRate, MinerHandle};
use serde_json::json;

use super::controls::{allowed_list, describe};
use super::network;
use crate::results::{ConfiguredControls, GetNodeInfo};
use crate::schema::method::{Call, Method, RpcResult};

pub(super) const GET_NODE_INFO: Method = Method {
    name: "getnodeinfo",
    params: &[],
    description: "Quarry: returns the node's identity, listen addresses and system time, which `setmocktime` does not change, and its regtest settings. `configured` holds the arguments of `setallowedpeers`, `setlinks` and `sethashrate` that restore the node's own settings.",
    result: "{\"name\": \"str\"|null, \"peerid\": \"str\", \"chain\": \"str\", \"chainid\": \"hex\", \"networkkey\"?: true|false (present if the network is private), \"p2p\": \"str\"|null, \"explorer\": \"str\"|null, \
\"time\": n (Unix seconds), \"uptime\": n (seconds), \"mocktime\": n (0 for the system clock), \"automine\": true|false, \"blocktime\": n|null (seconds), \"configured\": {\"allowedpeers\": [\"str\", ...]|null, \"links\": [...], \"hashrate\": n|null}} (object)",
    run: getnodeinfo,
};

fn getnodeinfo(call: &Call<'_>) -> RpcResult {
    let (node, spec) = (call.context, call.context.spec());
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let miner = call.context.miner.as_ref();
    let auto = miner.map(MinerHandle::auto_mining).unwrap_or_default();
    let mock_time = call.context.mock_time.as_ref();
    Ok(json!(GetNodeInfo {
        name: node.name.clone(),
        peerid: network(call)?.local_peer_id().to_owned(),
        chain: spec.name.clone(),
        chainid: spec.chain_id(),
        networkkey: network(call)?.has_network_key,
        p2p: node.p2p,
        explorer: node.explorer,
        time: time.unwrap_or_default().as_secs_f64(),
        uptime: call.context.started.elapsed().as_secs_f64(),
        mocktime: mock_time.map_or(0, SettableClock::mock_time),
        automine: auto.automine,
        blocktime: auto.block_time.map(|time| time.as_secs_f64()),
        configured: ConfiguredControls {
            allowedpeers: allowed_list(node.controls.allowed.as_deref()),
            links: node.controls.links.iter().map(describe).collect(),
            hashrate: node.hash_rate.map(HashRate::get),
        },
    }))
}
