//! One run of a node that the lab has not started: checks that the lab can use it, and restores its
//! settings when the lab detaches.
//!
//! A *run* lasts from a start of the node's process to its exit. The lab sets a node's allowed
//! peers under a *lease*, so that the restriction expires if the lab disappears.

use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::util::sync::lock;
use quarry_rpc::results::{ConfiguredControls, GetNodeInfo, LeaseAllowedPeers, PeerEntry};
use quarry_rpc::{Client, ClientError, requests};
use quarry_sim::model::log::unix_time;

use super::attachment::Attachment;
use super::clock::Clock;

/// A node that does not respond within this time counts as down.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a node keeps the lab's list of allowed peers after the last heartbeat. With less than
/// [`TIMEOUT`], a slow machine would end a partition.
const LEASE: Duration = Duration::from_secs(20);
/// Timeout of each call that restores a node's settings. It is short, because the lab's own
/// container is killed 30 s after it is told to stop.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of round trips from which the clock offset is first estimated.
const CLOCK_SAMPLES: usize = 4;

/// Why there is no usable node at an address.
pub(crate) enum ConnectError {
    /// The node may be starting, stopping or gone.
    Absent(String),
    /// The user must change the settings of the node or of the lab.
    Unusable(String),
}

/// One run of a node, which has accepted the credentials and is on the lab's chain.
pub(crate) struct RunningNode {
    pub(crate) rpc: Client,
    pub(crate) peer_id: String,
    pub(crate) name: Option<String>,
    /// The multiaddr at which other nodes dial the node, with its peer ID.
    pub(crate) address: String,
    pub(crate) explorer: SocketAddr,
    /// The payout address of the node's miner, if the lab sets that miner's hash rate.
    pub(crate) payout: Option<String>,
    clock: Mutex<Clock>,
    /// The last reported uptime in seconds. A lower one means that the node has restarted.
    uptime: Mutex<f64>,
    /// The settings with which the node was started.
    configured: ConfiguredControls,
}

/// Calls `getnodeinfo`, and adds the round trip to `clock`.
fn node_info(client: &Client, clock: &Mutex<Clock>) -> Result<GetNodeInfo, ClientError> {
    let sent = unix_time();
    let info = client.get_within(&requests::getnodeinfo(), TIMEOUT)?;
    lock(clock).add(sent, info.time, unix_time());
    Ok(info)
}

/// Returns the address of a service that listens on `listen`, on the host whose RPC is at `rpc`.
/// `flag` is the node's option that sets `listen`.
fn locate(rpc: SocketAddr, listen: SocketAddr, flag: &str) -> Result<SocketAddr, ConnectError> {
    match listen.ip() {
        ip if ip.is_unspecified() => Ok(SocketAddr::new(rpc.ip(), listen.port())),
        ip if ip.is_loopback() && !rpc.ip().is_loopback() => Err(ConnectError::Unusable(format!(
            "the node at {rpc} listens on {listen}, which other hosts cannot reach; \
             start it with {flag} 0.0.0.0"
        ))),
        _ => Ok(listen),
    }
}

/// Fails if the node at `rpc` is on another chain than the lab.
fn check_chain(rpc: SocketAddr, info: &GetNodeInfo, chain: &ChainSpec) -> Result<(), ConnectError> {
    if info.chainid == chain.chain_id() {
        return Ok(());
    }
    let node_chain = &info.chain;
    let lab_chain = &chain.name;
    let article = if node_chain == lab_chain { "another" } else { "the" };
    Err(ConnectError::Unusable(format!(
        "the node at {rpc} is on {article} chain '{node_chain}', but the lab is on \
         '{lab_chain}'; give the lab and all nodes the same --chain"
    )))
}

impl RunningNode {
    /// Connects to the node at `rpc`, without changing anything.
    pub(crate) fn open(
        rpc: SocketAddr,
        attachment: &Attachment,
        chain: &ChainSpec,
    ) -> Result<Self, ConnectError> {
        let classify = |error: ClientError| match error {
            ClientError::UnknownUser(_) => ConnectError::Unusable(error.to_string()),
            _ => ConnectError::Absent(error.to_string()),
        };
        let client = Client::remote(&rpc.to_string(), &attachment.user, &attachment.password)
            .map_err(classify)?
            .for_wallet("");

        let clock = Mutex::default();
        let mut info = node_info(&client, &clock).map_err(classify)?;
        check_chain(rpc, &info, chain)?;
        for _ in 1..CLOCK_SAMPLES {
            info = node_info(&client, &clock).map_err(classify)?;
        }

        let (Some(p2p), Some(explorer)) = (info.p2p, info.explorer) else {
            let reason =
                format!("the node at {rpc} does not listen for peers and its explorer yet");
            return Err(ConnectError::Absent(reason));
        };
        let p2p = locate(rpc, p2p, "--listen")?;
        let family = match p2p.ip() {
            IpAddr::V4(_) => "ip4",
            IpAddr::V6(_) => "ip6",
        };
        let miner = client.get_within(&requests::getminingstatus(), TIMEOUT).map_err(classify)?;
        Ok(Self {
            address: format!("/{family}/{}/tcp/{}/p2p/{}", p2p.ip(), p2p.port(), info.peerid),
            explorer: locate(rpc, explorer, "--explorer-listen")?,
            payout: if attachment.paces_miners { miner.address } else { None },
            peer_id: info.peerid,
            name: info.name,
            uptime: Mutex::new(info.uptime),
            configured: info.configured,
            clock,
            rpc: client,
        })
    }

    pub(crate) fn rpc_address(&self) -> SocketAddr {
        self.rpc.node().rpc
    }

    /// Returns the seconds by which the node's clock is ahead of the lab's.
    pub(crate) fn clock_offset(&self) -> f64 {
        lock(&self.clock).offset()
    }

    /// Whether the node was started with a list of allowed peers.
    pub(crate) const fn is_restricted(&self) -> bool {
        self.configured.allowedpeers.is_some()
    }

    /// Returns the hash rate with which the node was started.
    pub(crate) const fn configured_hash_rate(&self) -> Option<f64> {
        self.configured.hashrate
    }

    /// Returns the node's peers, or none if it does not respond.
    pub(crate) fn peers(&self) -> Vec<PeerEntry> {
        self.rpc.get_within(&requests::getpeerinfo(), TIMEOUT).unwrap_or_default()
    }

    /// Keeps the list of allowed peers in force for another [`LEASE`]. Returns true if the list has
    /// expired.
    pub(crate) fn renew_lease(&self) -> bool {
        let response = self.rpc.get_within(&requests::leaseallowedpeers(LEASE), TIMEOUT);
        matches!(response, Ok(LeaseAllowedPeers(false)))
    }

    /// Returns true if the same run of the node still responds. Also measures its clock.
    pub(crate) fn is_alive(&self) -> bool {
        let Ok(info) = node_info(&self.rpc, &self.clock) else {
            return false;
        };
        let mut uptime = lock(&self.uptime);
        let is_same_run = info.peerid == self.peer_id && info.uptime >= *uptime;
        *uptime = info.uptime;
        is_same_run
    }

    /// Pauses the node's miner, if it has one.
    pub(crate) fn pause(&self) -> Result<(), ClientError> {
        if self.payout.is_some() {
            self.rpc.get_within(&requests::sethashrate_zero(), TIMEOUT)?;
        }
        Ok(())
    }

    /// Restores the allowed peers, link shapes and hash rate with which the node was started.
    pub(crate) fn restore_settings(&self) -> Result<(), ClientError> {
        let configured = &self.configured;
        let allowed_peers = configured.allowedpeers.as_deref();
        self.rpc.get_within(&requests::setallowedpeers(allowed_peers), RESTORE_TIMEOUT)?;
        self.rpc.get_within(&requests::setlinks(&configured.links, None), RESTORE_TIMEOUT)?;
        if self.payout.is_some() {
            self.rpc.get_within(&requests::sethashrate(configured.hashrate), RESTORE_TIMEOUT)?;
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
            Err(ConnectError::Absent(reason) | ConnectError::Unusable(reason)) => reason,
        };
        assert_eq!(at("192.0.2.7:1", "0.0.0.0:2"), "192.0.2.7:2");
        assert_eq!(at("192.0.2.7:1", "192.0.2.8:2"), "192.0.2.8:2");
        assert_eq!(at("127.0.0.1:1", "127.0.0.1:2"), "127.0.0.1:2");
        assert!(at("192.0.2.7:1", "127.0.0.1:2").ends_with("--listen 0.0.0.0"));
    }
}
