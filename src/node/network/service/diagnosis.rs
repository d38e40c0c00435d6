//! Explains why the node has no peers, or does not follow the peers that it has.

use std::time::Duration;

use libp2p::PeerId;
use libp2p::request_response::Message;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Work;
use quarry_core::util::log;
use tokio::sync::watch;

use super::clocks::{PeerClocks, future_tip_warning};
use super::context::Context;
use super::other_networks::OtherNetworks;
use super::port_mapping::PortMapping;
use super::sync::SyncDriver;
use crate::network::Diagnosis;
use crate::network::discovery::{MulticastCheck, OwnAddresses, ip_of, is_dialable};
use crate::network::peers::{Dialer, Peer};
use crate::network::req_resp::info::Info;
use crate::network::sync::{IBD_THRESHOLD, Obstacle, PeerChains};

/// How long the node is without peers before the cause is logged.
const ALONE_LOG_DELAY: Duration = Duration::from_secs(10);
/// Time for libp2p to report the listen addresses of all interfaces.
const LISTEN_DELAY: Duration = Duration::from_secs(2);

const SHARED_IDENTITY: &str = "two nodes connect to this one with the same peer ID and miss blocks: one data directory is a copy of the other; stop one of them, delete its node.key and restart it";

/// A fault, in words for the operator.
pub(super) struct Warning {
    /// Stays the same while details of the text change, so that the fault is logged once.
    pub(super) topic: String,
    pub(super) text: String,
}

impl From<&str> for Warning {
    fn from(text: &str) -> Self {
        Self {
            topic: text.into(),
            text: text.into(),
        }
    }
}

/// Owns the published [`Diagnosis`], and logs each cause when it appears.
pub(super) struct Diagnoser {
    pub(super) other_networks: OtherNetworks,
    pub(super) clocks: PeerClocks,
    pub(super) port_mapping: PortMapping,
    pub(super) multicast: MulticastCheck,
    published: watch::Sender<Diagnosis>,
    /// When to log why there are no peers; `None` once that is done.
    log_alone_at: Option<Duration>,
    /// The topics of the warnings at the previous update.
    logged: Vec<String>,
    /// The warning about the current download, if that replaces many of our blocks.
    replacement: Option<String>,
}

impl Diagnoser {
    pub(super) fn new(published: watch::Sender<Diagnosis>) -> Self {
        Self {
            other_networks: OtherNetworks::default(),
            clocks: PeerClocks::default(),
            port_mapping: PortMapping::default(),
            multicast: MulticastCheck::default(),
            published,
            log_alone_at: Some(ALONE_LOG_DELAY),
            logged: Vec::new(),
            replacement: None,
        }
    }

    /// Records the fork point of a download at its start, while the operator can still act.
    pub(super) fn on_chains(&mut self, ctx: &mut Context, chains: PeerChains) {
        let chain = chains.download.or(chains.claim);
        let Some(chain) =
            chain.filter(|it| it.replaced > IBD_THRESHOLD && self.replacement.is_none())
        else {
            return;
        };
        let peers = ctx.peers.iter().map(|(_, peer)| peer);
        let peers = peers.filter_map(|peer| Some((peer.best()?.work, peer)));
        let sources = peers.filter(|it| it.0 >= chain.end.work);
        self.replacement = sources.min_by_key(|it| it.0).map(|(_, peer)| {
            let (at, count, first) = (peer.location(), chain.replaced, chain.height + 1);
            format!(
                "a chain with more work from {at} is replacing {count} blocks of this node, with \
                 their rewards; to keep them, restart with a new --network-key-file, and if they \
                 are gone by then, call invalidateblock on the new block {first}"
            )
        });
        if let Some(text) = self.replacement.clone().filter(|_| ctx.may_log()) {
            log::warn!("{text}");
            self.logged.push(text);
        }
    }

    /// Handles a message of the `info` protocol.
    pub(super) fn on_info(&mut self, ctx: &mut Context, id: PeerId, message: Message<(), Info>) {
        match message {
            Message::Response { response, .. } => {
                self.clocks.on_time(ctx, &id, response.time);
                self.other_networks.on_spec(&id, response.spec);
            }
            Message::Request { channel, .. } => {
                let now = ctx.now();
                if let Some(peer) = ctx.peers.get_mut(&id)
                    && peer.quotas.info.try_acquire(now, 1)
                {
                    let info = Info {
                        time: ctx.chain.now(),
                        spec: ChainSpec::clone(ctx.chain.reader().spec()),
                    };
                    let sent = ctx.swarm.behaviour_mut().info.send_response(channel, info);
                    peer.has_our_spec = sent.is_ok();
                }
            }
        }
    }

    pub(super) fn update(
        &mut self,
        ctx: &mut Context,
        dialer: &Dialer,
        sync: &SyncDriver,
        addresses: &OwnAddresses,
    ) {
        let now = ctx.now();
        self.other_networks.maintain(ctx, now);
        self.clocks.request_due(ctx, now);
        let mut diagnosis = Diagnosis {
            has_only_itself: dialer.has_only_itself(),
            ..Diagnosis::default()
        };
        let is_alone = ctx.peers.counts().0 == 0;
        let mut warnings = self.other_networks.warnings(ctx, is_alone);
        warnings.extend(self.multicast.port_warning.as_deref().map(Warning::from));
        if is_alone {
            let fault = isolation_fault(ctx);
            let lan = ctx
                .lan_failure
                .as_ref()
                .filter(|it| ctx.swarm.behaviour().is_on_lan(&it.0));
            let cause = fault
                .clone()
                .or_else(|| lan.map(|it| format!("mDNS has found a node at {}", it.1)))
                .or_else(|| Some(warnings.first()?.text.clone()))
                .unwrap_or_else(|| why_none_yet(ctx, dialer).into());
            if self.log_alone_at.take_if(|at| now >= *at).is_some() {
                log::info!("no peers are connected: {cause}");
            }
            let warning = fault.map(|fault| format!("no peers are connected: {fault}"));
            diagnosis.warnings.extend(warning);
            diagnosis.alone = Some(cause);
        } else {
            self.log_alone_at = Some(now + ALONE_LOG_DELAY);
            let (obstacles, is_stuck) = obstacles(ctx, sync);
            let causes = obstacles.into_iter().map(describe);
            diagnosis.stuck = causes.clone().next().filter(|_| is_stuck);
            let is_shared = |(id, peer): (&PeerId, &Peer)| peer.has_twin && ctx.is_trusted(id);
            let shared = ctx.peers.iter().any(is_shared).then_some(SHARED_IDENTITY);
            warnings.extend(causes.chain(shared).map(Warning::from));
            warnings.extend(self.clocks.warning(ctx));
        }
        if let Some((_, at)) = ctx.startup.as_ref().and_then(|it| it.rejection.as_ref())
            && ctx.chain.reader().tip().height == 0
        {
            let text = format!(
                "the peer at {at} rejects this new node; mining waits for that peer's chain, unless the command `mine 1` starts another"
            );
            warnings.push(Warning {
                topic: "rejection".into(),
                text,
            });
        }
        warnings.splice(..0, self.replacement.as_deref().map(Warning::from));
        self.replacement
            .take_if(|_| !sync.progress(ctx).is_syncing());
        warnings.extend(future_tip_warning(ctx.chain.reader(), ctx.chain.now()));
        warnings.extend(self.port_mapping.warning(ctx, addresses, now));
        let logged = std::mem::take(&mut self.logged);
        for Warning { topic, text } in warnings {
            if !logged.contains(&topic) && ctx.may_log() {
                log::warn!("{text}");
            }
            self.logged.push(topic);
            diagnosis.warnings.push(text);
        }
        self.published.send_replace(diagnosis);
    }
}

/// Returns what keeps the node from following the peers that have more work, and whether that
/// applies to every peer. Untrusted peers must not be able to raise a warning alone.
fn obstacles(ctx: &Context, sync: &SyncDriver) -> (Vec<Obstacle>, bool) {
    let work = ctx.chain.reader().tip().chainwork;
    let peers = ctx.peers.iter().filter(|(_, peer)| peer.status.is_some());
    let found: Vec<_> = peers
        .map(|(id, peer)| (obstacle(ctx, sync, peer, work), ctx.is_trusted(id)))
        .collect();
    let is_stuck = found.iter().all(|(obstacle, _)| obstacle.is_some());
    let mut obstacles: Vec<_> = found
        .into_iter()
        .filter_map(|(obstacle, is_trusted)| obstacle.filter(|_| is_trusted || is_stuck))
        .collect();
    obstacles.sort_unstable();
    obstacles.dedup();
    (obstacles, is_stuck)
}

fn obstacle(ctx: &Context, sync: &SyncDriver, peer: &Peer, our_work: Work) -> Option<Obstacle> {
    let status = peer
        .status
        .as_ref()
        .filter(|status| status.total_work > our_work)?;
    match ctx.chain.reader().header_info(&status.best_hash) {
        Some(info) if info.is_invalid => Some(Obstacle::InvalidBlock),
        Some(_) | None => sync.machine.obstacle(peer.key),
    }
}

const fn describe(obstacle: Obstacle) -> &'static str {
    match obstacle {
        Obstacle::FutureBlock => {
            "a peer's chain has blocks dated too far in the future (time-too-new); check the clock of this machine and of the peer"
        }
        Obstacle::InvalidBlock => {
            "a peer's chain has more work, but contains a block that this node considers invalid; if invalidateblock was used, reconsiderblock undoes it"
        }
        Obstacle::LowWork => "a peer's chain has less work than --minimum-chain-work requires",
        Obstacle::Undelivered => {
            "a peer reports a chain with more work but does not deliver it; its link may be too slow"
        }
    }
}

/// The setting or failure that keeps the node without peers, if there is one.
fn isolation_fault(ctx: &Context) -> Option<String> {
    let gate = &ctx.swarm.behaviour().gate;
    if gate.is_closed() {
        Some("networking is disabled by setnetworkactive".into())
    } else if gate.allows_nobody() {
        Some("the list of allowed peers is empty".into())
    } else {
        ctx.last_failure.clone()
    }
}

/// Why a node that has met no failure has no peers.
fn why_none_yet(ctx: &Context, dialer: &Dialer) -> &'static str {
    let is_on_lan = |at| is_dialable(at) && ip_of(at).is_some_and(|ip| !ip.is_loopback());
    if ctx.is_restricted() {
        "no allowed peer has connected yet"
    } else if dialer.has_only_itself() {
        "the only configured peer is this node itself"
    } else if dialer.has_targets() {
        "no known peer has responded yet"
    } else if !ctx.swarm.behaviour().mdns.is_enabled() {
        "mDNS is off, and no --peer or --bootnode is given"
    } else if ctx.now() < LISTEN_DELAY || ctx.swarm.listeners().any(is_on_lan) {
        "mDNS has found no other node, and no --peer or --bootnode is given"
    } else {
        "the node listens only on loopback or link-local IPv6 addresses, where mDNS does not work, and no --peer or --bootnode is given; after a move to a LAN without IPv4, restart the node"
    }
}
