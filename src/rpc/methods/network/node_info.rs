//! `getnodeinfo`: what a command or a controller on another host needs to know about a node.
//!
//! A controller is a program, such as Quarry's lab, that runs experiments on nodes over RPC. It
//! changes a node's allowed peers, link delays and hash rate. The result includes the values with
//! which the node was started, so that the controller can restore them.

use std::time::{SystemTime, UNIX_EPOCH};

use quarry_chain::SettableClock;
use quarry_miner::{HashRate, MinerHandle};

use super::controls::{allowed_list, describe};
use super::network;
use crate::results::{ConfiguredControls, GetNodeInfo};
use crate::schema::method::{Call, Method, RpcResult};

pub(crate) const GETNODEINFO: Method<GetNodeInfo> = Method {
    name: "getnodeinfo",
    params: &[],
    description: "Quarry: returns the node's identity, chain spec, listen addresses, system time \
        and settings.",
    run: getnodeinfo,
};

fn getnodeinfo(call: &Call<'_>) -> RpcResult<GetNodeInfo> {
    let context = call.context;
    let network = network(call)?;
    let spec = context.spec();
    // This deliberately bypasses the mock time. A system clock set before 1970 is reported as 0.
    let system_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    // A node without a miner mines no blocks automatically, which is what the default says.
    let auto_mining = context.miner.as_ref().map(MinerHandle::auto_mining).unwrap_or_default();
    Ok(GetNodeInfo {
        name: context.name.clone(),
        peerid: network.local_peer_id().to_owned(),
        chain: spec.name.clone(),
        chainid: spec.chain_id(),
        chainspec: Some(spec.to_toml()),
        cutoff: context.wallet_context().peers.is_cut_off(),
        networkkey: network.has_network_key,
        p2p: context.p2p,
        explorer: context.explorer,
        time: system_time.as_secs_f64(),
        uptime: context.started.elapsed().as_secs_f64(),
        mocktime: context.mock_time.as_ref().map_or(0, SettableClock::mock_time),
        automine: auto_mining.automine,
        blocktime: auto_mining.block_time.map(|time| time.as_secs_f64()),
        configured: ConfiguredControls {
            allowedpeers: allowed_list(context.controls.allowed.as_deref()),
            links: context.controls.links.iter().map(describe).collect(),
            hashrate: context.hash_rate.map(HashRate::get),
        },
        settings: context.settings.clone(),
    })
}
