//! The handle through which the rest of the node controls the network task.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quarry_chain::ChainReader;
use quarry_core::primitives::{ChainId, Work};
use tokio::sync::{mpsc, oneshot, watch};

use super::condition::Condition;
use super::controls::{AllowedPeer, ControlError, Controls, LinkRule, check_length};
use super::discovery::{Invitation, Route};
use super::error::AddressError;
use super::info::{AddedPeer, BanInfo, Counters, Diagnosis, KnownPeer, NetworkStatus, PeerInfo};
use super::limits::UPNP_TIMEOUT;
use super::peers::BanTarget;
use super::sync::PeerChains;
use super::sync::progress::SyncProgress;
use super::transport::{Bandwidth, ByteCounts, Shaper};

/// A command from a [`NetworkHandle`] to the network task.
#[derive(Debug)]
pub(super) enum Command {
    /// List connected peers.
    Peers(oneshot::Sender<Vec<PeerInfo>>),
    /// Add a manual peer. Replies true if it was not one already.
    AddPeer(Route, oneshot::Sender<bool>),
    /// Remove a manual peer and disconnect it. Replies true if it was found.
    RemovePeer(RemoveTarget, oneshot::Sender<bool>),
    /// Dial an address once.
    TryPeer(Route, oneshot::Sender<()>),
    /// List manual peers.
    AddedPeers(oneshot::Sender<Vec<AddedPeer>>),
    /// List the address book.
    KnownPeers(oneshot::Sender<Vec<KnownPeer>>),
    /// Disconnect the matching peers. Replies true if there were any.
    Disconnect(PeerSelector, oneshot::Sender<bool>),
    /// Ban until a Unix time in seconds. Replies false for a manual peer, which cannot be banned.
    Ban(BanTarget, u64, oneshot::Sender<bool>),
    /// Lift a ban. Replies true if it was active.
    Unban(BanTarget, oneshot::Sender<bool>),
    /// List active bans.
    Bans(oneshot::Sender<Vec<BanInfo>>),
    /// Lift all bans.
    ClearBans(oneshot::Sender<()>),
    /// Enable or disable all connections.
    SetActive(bool, oneshot::Sender<()>),
    /// Replace the list of allowed peers.
    SetAllowed(Option<Vec<AllowedPeer>>, oneshot::Sender<()>),
    /// Make the list of allowed peers expire after this time. Replies false if it has expired
    /// already.
    LeaseAllowed(Duration, oneshot::Sender<bool>),
    /// Use up the quota for blocks outside the best chain, for which a test would otherwise need
    /// 8,192 blocks.
    #[cfg(test)]
    ExhaustSideBlocks,
    /// Panic, to test task supervision.
    Panic,
}

/// Selects a connected peer.
#[derive(Debug)]
pub(super) enum PeerSelector {
    /// By [`PeerInfo::number`].
    Number(u64),
    /// By peer ID, by [`PeerInfo::address`], or by `IP:port`.
    Text(String),
}

/// The parsed argument of `remove_peer`.
#[derive(Debug)]
pub(super) enum RemoveTarget {
    /// An address, as passed to `add_peer`.
    Route(Route),
    /// A peer ID.
    Peer(String),
}

/// A cheaply cloned handle to the network task. Queries return empty results once the task has
/// ended.
#[derive(Debug, Clone)]
pub struct NetworkHandle {
    pub(super) commands: mpsc::Sender<Command>,
    pub(super) status: watch::Receiver<NetworkStatus>,
    pub(super) diagnosis: watch::Receiver<Diagnosis>,
    pub(super) peer_chains: watch::Receiver<PeerChains>,
    pub(super) minimum_work: Work,
    pub(super) local_peer_id: String,
    pub(super) chain_id: ChainId,
    /// Whether only nodes with the network's key can connect.
    pub has_network_key: bool,
    pub(super) listen: Arc<[SocketAddr]>,
    pub(super) bandwidth: Bandwidth,
    pub(super) allowed: watch::Receiver<Option<Vec<AllowedPeer>>>,
    pub(super) shaper: Shaper,
    pub(super) counters: Arc<Counters>,
}

impl NetworkHandle {
    /// Creates a handle without a network task, which reports `status`. For tests of other crates.
    #[doc(hidden)]
    pub fn showing(status: watch::Receiver<NetworkStatus>) -> Self {
        let (commands, _) = mpsc::channel(1);
        let (_, diagnosis) = watch::channel(Diagnosis::default());
        let (_, peer_chains) = watch::channel(PeerChains::default());
        let (_, allowed) = watch::channel(None);
        Self {
            commands,
            status,
            diagnosis,
            peer_chains,
            minimum_work: Work::default(),
            local_peer_id: String::new(),
            chain_id: ChainId::ZERO,
            has_network_key: false,
            listen: Arc::default(),
            bandwidth: Bandwidth::default(),
            allowed,
            shaper: Shaper::default(),
            counters: Arc::default(),
        }
    }

    /// Sends a command and awaits the reply. Returns `None` if the task has ended.
    async fn request<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply_sender, reply_receiver) = oneshot::channel();
        self.commands.send(command(reply_sender)).await.ok()?;
        reply_receiver.await.ok()
    }

    /// Returns the peers that have completed the status handshake, in no particular order.
    pub async fn peers(&self) -> Vec<PeerInfo> {
        self.request(Command::Peers).await.unwrap_or_default()
    }

    /// Returns why the node has no peers or is behind them. It is updated twice per second.
    pub fn diagnosis(&self) -> Diagnosis {
        self.diagnosis.borrow().clone()
    }

    /// Returns everything that currently keeps this node from working as usual. `chain` is this
    /// node's chain.
    pub fn conditions(&self, chain: &ChainReader) -> Vec<Condition> {
        let progress = self.sync_progress(chain);
        let mut conditions = self.diagnosis().conditions;

        // The diagnosis is updated only periodically. Replace its conditions about sync, so that
        // they agree with the progress that is shown beside them.
        let sync_names = [Condition::BEHIND, Condition::UNDELIVERED];
        conditions.retain(|condition| {
            !condition.is_ordinary || !sync_names.contains(&condition.name.as_str())
        });
        if let Some(current) = Condition::behind(progress).or(Condition::undelivered(progress))
            && conditions.iter().all(|condition| condition.name != current.name)
        {
            conditions.push(current);
        }
        conditions
    }

    /// Returns the conditions that are not part of normal operation.
    pub fn warnings(&self) -> Vec<String> {
        self.diagnosis()
            .conditions
            .iter()
            .filter(|condition| !condition.is_ordinary)
            .map(Condition::to_string)
            .collect()
    }

    /// Returns how far this node's `chain` is behind the network.
    pub fn sync_progress(&self, chain: &ChainReader) -> SyncProgress {
        let peers = *self.peer_chains.borrow();
        SyncProgress::of(chain, peers, self.minimum_work)
    }

    /// Returns whether the node has yet to fetch the mempool of its first peers.
    pub fn lacks_mempool(&self) -> bool {
        self.peer_chains.borrow().lacks_mempool
    }

    /// The counts of events that do not occur in a healthy network.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Adds a manual peer, like `--peer`. Returns false if it was already added.
    ///
    /// # Errors
    /// [`AddressError`] if `address` is invalid.
    pub async fn add_peer(&self, address: &str) -> Result<bool, AddressError> {
        let route = Route::parse(address)?;
        let is_new = self.request(|reply| Command::AddPeer(route, reply)).await;
        // No reply means that the node is shutting down, which is not the caller's error.
        Ok(is_new.unwrap_or(true))
    }

    /// Dials a peer once, immediately, even if no outbound slot is free.
    ///
    /// # Errors
    /// [`AddressError`] if `address` is invalid.
    pub async fn try_peer(&self, address: &str) -> Result<(), AddressError> {
        let route = Route::parse(address)?;
        self.request(|reply| Command::TryPeer(route, reply)).await;
        Ok(())
    }

    /// Given an address, undoes [`Self::add_peer`]; given a peer ID, disconnects that peer. Returns
    /// whether the peer was found.
    pub async fn remove_peer(&self, address_or_id: &str) -> bool {
        let target = match Route::parse(address_or_id) {
            Ok(route) => RemoveTarget::Route(route),
            Err(_) => RemoveTarget::Peer(address_or_id.into()),
        };
        self.request(|reply| Command::RemovePeer(target, reply)).await.unwrap_or(false)
    }

    /// Returns the manual peers, added by `--peer` or [`Self::add_peer`].
    pub async fn added_peers(&self) -> Vec<AddedPeer> {
        self.request(Command::AddedPeers).await.unwrap_or_default()
    }

    /// Returns the address book in random order, interleaved by netgroup, so that any prefix is a
    /// fair sample.
    pub async fn known_peers(&self) -> Vec<KnownPeer> {
        self.request(Command::KnownPeers).await.unwrap_or_default()
    }

    /// Disconnects the peer with this [`PeerInfo::number`], and returns whether it was found. A
    /// manual peer is redialed.
    pub async fn disconnect_number(&self, number: u64) -> bool {
        let selector = PeerSelector::Number(number);
        self.request(|reply| Command::Disconnect(selector, reply)).await.unwrap_or(false)
    }

    /// Disconnects the peer with this ID or address, and returns whether it was found. A manual
    /// peer is redialed.
    pub async fn disconnect(&self, id_or_address: &str) -> bool {
        let selector = PeerSelector::Text(id_or_address.into());
        self.request(|reply| Command::Disconnect(selector, reply)).await.unwrap_or(false)
    }

    /// Bans `target` until a Unix time in seconds, and disconnects matching peers. Returns false if
    /// `target` is the ID of a manual peer. Manual peers are also exempt from subnet bans.
    pub async fn ban(&self, target: BanTarget, until: u64) -> bool {
        self.request(|reply| Command::Ban(target, until, reply)).await.unwrap_or(false)
    }

    /// Lifts a ban. Returns whether it was active.
    pub async fn unban(&self, target: BanTarget) -> bool {
        self.request(|reply| Command::Unban(target, reply)).await.unwrap_or(false)
    }

    /// Returns the active bans.
    pub async fn bans(&self) -> Vec<BanInfo> {
        self.request(Command::Bans).await.unwrap_or_default()
    }

    /// Lifts all bans.
    pub async fn clear_bans(&self) {
        self.request(Command::ClearBans).await;
    }

    /// Enables or disables networking. Disabling closes all connections and denies new ones while
    /// the node keeps running, which is a way to create a fork.
    pub async fn set_active(&self, active: bool) {
        self.request(|reply| Command::SetActive(active, reply)).await;
    }

    /// Replaces the list of the only peers that may connect, and disconnects all others. `None`
    /// allows all peers.
    pub async fn set_allowed_peers(
        &self,
        peers: Option<Vec<AllowedPeer>>,
    ) -> Result<(), ControlError> {
        check_length(peers.as_deref().unwrap_or_default())?;
        self.request(|reply| Command::SetAllowed(peers, reply)).await;
        Ok(())
    }

    /// Starts or renews a lease on the current list of allowed peers. Unless the lease is renewed
    /// within `time`, the node returns to the list from its configuration.
    ///
    /// Returns false if an earlier lease has already expired since the list was set.
    pub async fn lease_allowed_peers(&self, time: Duration) -> bool {
        self.request(|reply| Command::LeaseAllowed(time, reply)).await.unwrap_or(false)
    }

    /// Replaces all link rules, also for open connections. `seed` seeds the jitter's
    /// generator; the delays also depend on the peer ID and on the timing of the writes.
    pub fn set_links(&self, rules: Vec<LinkRule>, seed: Option<u64>) -> Result<(), ControlError> {
        self.shaper.set(rules, seed)
    }

    /// Returns the allowed peers and the link rules, also after the task has ended.
    pub fn controls(&self) -> Controls {
        Controls { allowed: self.allowed.borrow().clone(), links: self.shaper.rules() }
    }

    /// Makes the network task panic, to test task supervision.
    #[doc(hidden)]
    pub async fn panic_in_its_task(&self) {
        let _ = self.commands.send(Command::Panic).await;
    }

    /// Returns the bytes transferred over all connections since startup.
    pub fn traffic(&self) -> ByteCounts {
        self.bandwidth.total()
    }

    /// Returns our listen multiaddrs, including our peer ID.
    pub fn listen_addresses(&self) -> Vec<String> {
        self.status.borrow().listening.clone()
    }

    /// Returns the invitation with which other nodes can join this one.
    pub fn invitation(&self) -> Option<Invitation> {
        let external = self.status.borrow().external.clone();
        Invitation::to_this_node(self.chain_id, &external, &self.listen)
    }

    /// Waits until the node has an external address, for as long as UPnP may need to find one.
    pub async fn wait_for_external_address(&self) {
        let mut status = self.status();
        let has_address = status.wait_for(|status| !status.external.is_empty());
        // After a timeout, the diagnosis names the cause.
        let _ = tokio::time::timeout(UPNP_TIMEOUT, has_address).await;
    }

    /// Returns our peer ID.
    pub fn local_peer_id(&self) -> &str {
        &self.local_peer_id
    }

    /// Subscribes to the network status.
    pub fn status(&self) -> watch::Receiver<NetworkStatus> {
        self.status.clone()
    }
}

impl SyncProgress {
    /// The sync progress of a chain, whether or not its node has a network.
    pub fn with(network: Option<&NetworkHandle>, reader: &ChainReader) -> Self {
        match network {
            Some(network) => network.sync_progress(reader),
            None => Self::of(reader, PeerChains::default(), Work::ZERO),
        }
    }
}
