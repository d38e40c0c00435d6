//! The first contact with a node that the lab has not started, and the last.

use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use super::Attachment;
use super::clock::Clock;
use crate::consensus::ChainSpec;
use crate::lab::lock;
use crate::lab::log::unix_time;
use crate::rpc::{Client, ClientError, code};

/// A node that does not answer within this time counts as down.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of each call that restores a node. A container has 30 s to stop.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of round trips from which the clock offset is first estimated.
const CLOCK_SAMPLES: usize = 4;

/// The result of `getnodeinfo`.
#[derive(Deserialize)]
struct Info {
    name: Option<String>,
    peerid: String,
    chain: String,
    chainid: String,
    p2p: SocketAddr,
    explorer: SocketAddr,
    time: f64,
    uptime: f64,
    configured: Value,
}

/// Why there is no usable node at an address.
pub(super) enum Fault {
    /// The node may be starting, stopping or gone.
    Absent(String),
    /// The user must change the settings of the node or of the lab.
    Unusable(String),
}

/// One run of a node, which has accepted the credentials and is on the lab's chain.
pub(in crate::lab) struct Contact {
    pub(in crate::lab) client: Client,
    pub(in crate::lab) peer_id: String,
    pub(in crate::lab) name: Option<String>,
    /// The multiaddr at which other nodes dial it, with its peer ID.
    pub(in crate::lab) address: String,
    pub(in crate::lab) explorer: SocketAddr,
    /// The payout address of its miner, if the lab paces that.
    pub(in crate::lab) payout: Option<String>,
    /// The peers that it had when the lab found it.
    pub(in crate::lab) earlier_peers: Vec<String>,
    pub(in crate::lab) clock: Mutex<Clock>,
    uptime: Mutex<f64>,
    configured: Value,
}

/// Calls `getnodeinfo`, and adds the round trip to `clock`.
fn ask(client: &Client, clock: &Mutex<Clock>) -> Result<Info, ClientError> {
    let sent = unix_time();
    let result = client.call_within("getnodeinfo", json!([]), TIMEOUT)?;
    let answered = unix_time();
    let info: Info = serde_json::from_value(result).map_err(|error| ClientError::BadAnswer {
        address: client.node().rpc,
        reason: format!("getnodeinfo: {error}"),
    })?;
    lock(clock).add(sent, info.time, answered);
    Ok(info)
}

/// Returns the address of a service that listens on `listen`, on the host whose RPC is at `rpc`.
fn locate(rpc: SocketAddr, listen: SocketAddr, flag: &str) -> Result<SocketAddr, Fault> {
    match listen.ip() {
        ip if ip.is_unspecified() => Ok(SocketAddr::new(rpc.ip(), listen.port())),
        ip if ip.is_loopback() && !rpc.ip().is_loopback() => Err(Fault::Unusable(format!(
            "the node at {rpc} listens on {listen}, which other hosts cannot reach; start it with {flag} 0.0.0.0"
        ))),
        _ => Ok(listen),
    }
}

impl Contact {
    /// Contacts the node at `rpc`, without changing anything.
    pub(super) fn open(
        rpc: SocketAddr,
        attachment: &Attachment,
        chain: &ChainSpec,
    ) -> Result<Self, Fault> {
        let fault = |error: ClientError| match error {
            ClientError::UnknownUser(_) => Fault::Unusable(error.to_string()),
            _ if error.code() == Some(code::METHOD_NOT_FOUND) => Fault::Unusable(format!(
                "the node at {rpc} has no getnodeinfo method; upgrade it to the lab's version"
            )),
            _ => Fault::Absent(error.to_string()),
        };
        let client = Client::remote(&rpc.to_string(), &attachment.user, &attachment.password);
        let client = client.map_err(fault)?.for_wallet("");
        let clock = Mutex::default();
        let mut info = ask(&client, &clock).map_err(fault)?;
        if info.chainid != chain.chain_id().to_string() {
            let (theirs, ours) = (&info.chain, &chain.name);
            let other = if theirs == ours { "another" } else { "the" };
            return Err(Fault::Unusable(format!(
                "the node at {rpc} is on {other} chain '{theirs}', but the lab is on '{ours}'; give the lab and all nodes the same --chain"
            )));
        }
        for _ in 1..CLOCK_SAMPLES {
            info = ask(&client, &clock).map_err(fault)?;
        }
        let p2p = locate(rpc, info.p2p, "--listen")?;
        let family = match p2p.ip() {
            IpAddr::V4(_) => "ip4",
            IpAddr::V6(_) => "ip6",
        };
        let call = |method| {
            client
                .call_within(method, json!([]), TIMEOUT)
                .map_err(fault)
        };
        let (miner, peers) = (call("getminingstatus")?, call("getpeerinfo")?);
        let payout = miner["address"]
            .as_str()
            .filter(|_| attachment.paces_miners);
        let peers = peers.as_array().into_iter().flatten();
        Ok(Self {
            address: format!(
                "/{family}/{}/tcp/{}/p2p/{}",
                p2p.ip(),
                p2p.port(),
                info.peerid
            ),
            explorer: locate(rpc, info.explorer, "--explorer-listen")?,
            payout: payout.map(str::to_owned),
            earlier_peers: peers
                .filter(|_| !attachment.is_scenario)
                .filter_map(|peer| peer["peerid"].as_str().map(str::to_owned))
                .collect(),
            peer_id: info.peerid,
            name: info.name,
            uptime: Mutex::new(info.uptime),
            configured: info.configured,
            clock,
            client,
        })
    }

    pub(super) fn rpc(&self) -> SocketAddr {
        self.client.node().rpc
    }

    /// Returns true if the same run of the node still answers. Also measures its clock.
    pub(in crate::lab) fn is_alive(&self) -> bool {
        ask(&self.client, &self.clock).is_ok_and(|info| {
            let mut uptime = lock(&self.uptime);
            let is_same_run = info.peerid == self.peer_id && info.uptime >= *uptime;
            *uptime = info.uptime;
            is_same_run
        })
    }

    /// Pauses the node's miner, if it has one.
    pub(super) fn pause(&self) -> Result<(), ClientError> {
        if self.payout.is_some() {
            self.client
                .call_within("sethashrate", json!([0]), TIMEOUT)?;
        }
        Ok(())
    }

    /// Restores the allowed peers, link shapes and hash rate with which the node was started.
    pub(super) fn release(&self) -> Result<(), ClientError> {
        let controls = [("setallowedpeers", "allowedpeers"), ("setlinks", "links")];
        let rate = self.payout.is_some().then_some(("sethashrate", "hashrate"));
        for (method, key) in controls.into_iter().chain(rate) {
            let params = json!([self.configured[key]]);
            self.client.call_within(method, params, RELEASE_TIMEOUT)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_reached_on_the_host_of_the_rpc() {
        let at = |rpc: &str, listen: &str| match locate(
            rpc.parse().unwrap(),
            listen.parse().unwrap(),
            "--listen",
        ) {
            Ok(address) => address.to_string(),
            Err(Fault::Absent(reason) | Fault::Unusable(reason)) => reason,
        };
        assert_eq!(at("192.0.2.7:1", "0.0.0.0:2"), "192.0.2.7:2");
        assert_eq!(at("192.0.2.7:1", "192.0.2.8:2"), "192.0.2.8:2");
        assert_eq!(at("127.0.0.1:1", "127.0.0.1:2"), "127.0.0.1:2");
        assert!(at("192.0.2.7:1", "127.0.0.1:2").ends_with("--listen 0.0.0.0"));
    }
}
