//! Decides the node's conditions, and logs the start and the end of each.
//!
//! `clocks`, `clock_watch` and `other_networks` collect evidence. `reporter` publishes the status.

mod clock_watch;
mod clocks;
mod other_networks;
pub(super) mod reporter;

use std::time::Duration;

use itertools::Itertools;
use libp2p::PeerId;
use libp2p::request_response::Message;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Work;
use quarry_core::util::log;
use tokio::sync::watch;

use crate::condition::UNDELIVERED_REMEDY;
use crate::context::Context;
use crate::discovery::driver::Discovery;
use crate::discovery::driver::PortMapping;
use crate::discovery::{MulticastCheck, ip_of, is_dialable};
use crate::limits::{CONDITION_LOG, MAX_INBOUND};
use crate::peers::{Dialer, Peer};
use crate::req_resp::info::Info;
use crate::sync::driver::SyncDriver;
use crate::sync::{IBD_THRESHOLD, Obstacle, PeerChains};
use crate::task_result::TaskResult;
use crate::timer::Timer;
use crate::{Condition, Diagnosis};
use clock_watch::ClockWatch;
use clocks::{PeerClocks, future_tip};
use other_networks::OtherNetworks;

/// Interval between checks of this machine's clock and disks.
const MACHINE_INTERVAL: Duration = Duration::from_secs(5);
/// Time for libp2p to report the listen addresses of all interfaces.
const LISTEN_DELAY: Duration = Duration::from_secs(2);
/// How long after its start a node that has never had a peer logs why.
const FIRST_PEER_DELAY: Duration = Duration::from_secs(10);

/// Owns the published [`Diagnosis`].
pub(crate) struct Diagnoser {
    pub(crate) other_networks: OtherNetworks,
    pub(crate) clocks: PeerClocks,
    pub(crate) port_mapping: PortMapping,
    pub(crate) multicast: MulticastCheck,
    pub(crate) low_disk_space: Option<Condition>,
    clock_watch: ClockWatch,
    machine_timer: Timer,
    awaits_first_peer: bool,
    /// The current download, if that replaces many of our blocks.
    deep_reorg: Option<Condition>,
    published: watch::Sender<Diagnosis>,
}

impl Diagnoser {
    pub(crate) fn new(published: watch::Sender<Diagnosis>) -> Self {
        Self {
            other_networks: OtherNetworks::default(),
            clocks: PeerClocks::default(),
            port_mapping: PortMapping::default(),
            multicast: MulticastCheck::default(),
            low_disk_space: None,
            clock_watch: ClockWatch::start(),
            machine_timer: Timer::new(MACHINE_INTERVAL),
            awaits_first_peer: true,
            deep_reorg: None,
            published,
        }
    }

    /// Records the fork point of a download at its start, while the operator can still act.
    pub(crate) fn on_chains(&mut self, ctx: &Context, chains: PeerChains) {
        let chain = chains.download.or(chains.claim);
        let Some(chain) =
            chain.filter(|it| it.replaced > IBD_THRESHOLD && self.deep_reorg.is_none())
        else {
            return;
        };
        let peers = ctx.peers.iter().map(|(_, peer)| peer);
        let peers = peers.filter_map(|peer| Some((peer.best()?.work, peer)));
        let sources = peers.filter(|it| it.0 >= chain.end.work);
        self.deep_reorg = sources.min_by_key(|it| it.0).map(|(_, peer)| {
            let (at, count, fork) = (peer.location(), chain.replaced, chain.height);
            let cause = format!(
                "a chain with more work from {at} is replacing {count} blocks of this node, with \
                 their rewards; the chains differ after block {fork}"
            );
            let remedy = "the node follows the chain with the most work";
            Condition::new("deep_reorg", cause, remedy)
        });
    }

    /// Handles a message of the `info` protocol.
    pub(crate) fn on_info(&mut self, ctx: &mut Context, id: PeerId, message: Message<(), Info>) {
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
                        is_paced: ctx.config.installation.is_paced,
                    };
                    let sent = ctx.swarm.behaviour_mut().info.send_response(channel, info);
                    peer.has_our_spec = sent.is_ok();
                }
            }
        }
    }

    pub(crate) fn update(
        &mut self,
        ctx: &mut Context,
        dialer: &Dialer,
        sync: &SyncDriver,
        discovery: &Discovery,
    ) {
        let (now, progress) = (ctx.now(), sync.progress(ctx));
        self.other_networks.maintain(ctx, now);
        self.clocks.request_due(ctx, now);
        if self.machine_timer.fire(now) {
            self.clock_watch.check();
            let dirs = ctx.config.installation.directories.clone();
            let measure = move || TaskResult::DiskChecked(Condition::of_disks(&dirs));
            ctx.tasks.spawn_blocking(measure);
        }
        let is_alone = ctx.peers.counts().0 == 0;
        let mut found = Diagnosis {
            conditions: self.other_networks.conditions(ctx, is_alone),
            has_only_itself: dialer.has_only_itself(),
            ..Diagnosis::default()
        };
        found.conditions.extend(self.multicast.busy_port.clone());
        if is_alone {
            explain_isolation(ctx, dialer, discovery.store.has_had_peers, &mut found);
        } else {
            explain_peers(ctx, sync, &mut found);
        }
        if now >= FIRST_PEER_DELAY
            && std::mem::take(&mut self.awaits_first_peer)
            && let Some(cause) = found.alone.as_ref().filter(|_| found.conditions.is_empty())
        {
            log::info!("no peers are connected: {cause}");
        }
        let (chain, time) = (ctx.chain.reader(), ctx.chain.now());
        let (upnp, addresses) = (&self.port_mapping, &discovery.own_addresses);
        let slow = || Condition::slow_blocks(chain, time, now.as_secs());
        let is_new = |new: &Condition| found.conditions.iter().all(|it| it.name != new.name);
        let others = [
            self.deep_reorg.clone(),
            self.clocks.condition(ctx),
            future_tip(chain, time, &ctx.config.installation.flags),
            rejection(ctx, dialer),
            full(ctx),
            upnp.condition(ctx, addresses, now),
            self.low_disk_space.clone(),
            Condition::undelivered(progress).filter(is_new),
            Condition::behind(progress).or_else(slow),
        ];
        found.conditions.extend(others.into_iter().flatten());
        self.deep_reorg.take_if(|_| !progress.is_syncing());
        log_changes(ctx, &self.published.borrow().conditions, &found.conditions);
        self.published.send_replace(found);
    }
}

fn log_changes(ctx: &mut Context, old: &[Condition], new: &[Condition]) {
    // Each name has its own quota, so that a peer which comes and goes hides no other condition.
    for started in new.iter().filter(|it| !it.is_in(old)) {
        match &*started.name {
            condition if !ctx.may_log_about(condition, CONDITION_LOG) => {}
            // Nodes often start before their peers. A message that ends in a command must be last.
            condition if started.is_ordinary || condition == Condition::ALONE => {
                log::info!(condition, message = %started)
            }
            condition => log::warn!(condition, message = %started),
        }
    }
    for condition in old.iter().map(|it| &it.name).unique() {
        if !new.iter().any(|it| it.name == *condition)
            && ctx.may_log_about(condition, CONDITION_LOG)
        {
            log::info!(condition, "the condition has ended");
        }
    }
}

/// Adds what keeps the node from following the peers that have more work. Untrusted peers must not
/// be able to raise a condition, unless every peer is affected.
fn explain_peers(ctx: &Context, sync: &SyncDriver, found: &mut Diagnosis) {
    let work = ctx.chain.reader().tip().chainwork;
    let peers = ctx.peers.iter().filter(|(_, peer)| peer.status.is_some());
    let each = peers.map(|(id, peer)| (obstacle(ctx, sync, peer, work), ctx.is_trusted(id)));
    let each = each.collect_vec();
    let is_stuck = each.iter().all(|(obstacle, _)| obstacle.is_some());
    let counted = each.iter().filter(|(_, trusted)| *trusted || is_stuck);
    let obstacles = counted.filter_map(|it| it.0).sorted().dedup();
    let conditions = obstacles.map(describe).collect_vec();
    let first = conditions.first().filter(|_| is_stuck);
    found.stuck = first.map(Condition::to_string);
    found.conditions.extend(conditions);
    let is_shared = |(id, peer): (&PeerId, &Peer)| peer.has_twin && ctx.is_trusted(id);
    if ctx.peers.iter().any(is_shared) {
        let cause = "two nodes connect to this one with the same peer ID and miss blocks";
        let remedy = "stop one of them, delete its node.key and restart it";
        let shared = Condition::new("duplicate_peer_id", cause, remedy);
        found.conditions.push(shared);
    }
}

fn obstacle(ctx: &Context, sync: &SyncDriver, peer: &Peer, our_work: Work) -> Option<Obstacle> {
    let status = peer.status.as_ref().filter(|it| it.total_work > our_work)?;
    match ctx.chain.reader().header_info(&status.best_hash) {
        Some(info) if info.is_invalid => Some(Obstacle::InvalidBlock),
        Some(_) | None => sync.machine.obstacle(peer.key),
    }
}

fn describe(obstacle: Obstacle) -> Condition {
    let (name, cause, remedy) = match obstacle {
        Obstacle::FutureBlock => (
            Condition::WRONG_CLOCK,
            "a peer's chain has blocks dated too far in the future (time-too-new)",
            "check the clock of this machine and of the peer",
        ),
        Obstacle::InvalidBlock => (
            Condition::INVALID_CHAIN,
            "a peer's chain has more work, but contains a block that this node considers invalid",
            "if invalidateblock was used, reconsiderblock undoes it",
        ),
        Obstacle::LowWork => (
            Condition::LOW_WORK_CHAIN,
            "a peer's chain has less work than --minimum-chain-work requires",
            "wait for a peer with that much work",
        ),
        Obstacle::Undelivered => (
            Condition::UNDELIVERED,
            "a peer reports a chain with more work but does not deliver it",
            UNDELIVERED_REMEDY,
        ),
    };
    Condition::new(name, cause, remedy)
}

/// A node that has never had a peer, and has met no failure, is a whole network. It is not `alone`.
fn explain_isolation(ctx: &Context, dialer: &Dialer, has_had_peers: bool, found: &mut Diagnosis) {
    let (swarm, installation) = (ctx.swarm.behaviour(), &ctx.config.installation);
    let flags = &installation.flags;
    let run = |call| format!("to accept peers, run: quarry{flags} rpc {call}");
    let risk = "a chain with more work can replace any blocks that this node mines alone";
    let lan = ctx.lan_failure.as_ref().filter(|it| swarm.is_on_lan(&it.0));
    let lan = lan.map(|it| it.1.clone());
    // A setting is the user's choice, and a rejection has a warning of its own.
    let (failure, remedy, is_ordinary) = if swarm.gate.is_closed() {
        let cause = "networking is disabled by setnetworkactive";
        (Some(cause.into()), run("setnetworkactive true"), true)
    } else if swarm.gate.allows_nobody() {
        let cause = "the list of allowed peers is empty";
        (Some(cause.into()), run("setallowedpeers null"), true)
    } else {
        let is_ordinary = ctx.last_failure.is_none() || dialer.rejection(|_| false).is_some();
        (ctx.last_failure.clone().or(lan), risk.into(), is_ordinary)
    };
    let (usual, has_waited) = (why_none_yet(ctx, dialer), ctx.startup.is_none());
    let other = found.conditions.first().map(Condition::to_string);
    found.alone = failure.clone().or(other).or(Some(usual.into()));
    let lacks_peers = has_waited && (has_had_peers || ctx.is_restricted());
    if let Some(cause) = failure.or(lacks_peers.then(|| usual.into())) {
        let cause = format!("no peers are connected: {cause}");
        let mut alone = Condition::new(Condition::ALONE, cause, remedy);
        alone.is_ordinary = is_ordinary;
        found.conditions.insert(0, alone);
    }
    let remembered = installation.remembered.clone().filter(|_| has_waited);
    found.conditions.extend(remembered.map(Condition::ordinary));
}

/// The condition of a node that a configured peer rejects, whether or not it has other peers.
fn rejection(ctx: &Context, dialer: &Dialer) -> Option<Condition> {
    let flags = &ctx.config.installation.flags;
    let has_accepted = |id: &PeerId| ctx.peers.get(id).is_some_and(|it| it.status.is_some());
    let remedy = "wait, or replace that peer with another node of its network";
    let at_start = ctx.startup.as_ref().and_then(|it| it.rejection.as_ref());
    let (cause, remedy) = match at_start.filter(|_| ctx.chain.reader().tip().height == 0) {
        Some((_, it)) => (
            format!("{}, so mining waits for its chain", it.describe("new node")),
            format!("{remedy}; to start another chain, run: quarry{flags} mine 1"),
        ),
        None => (
            dialer.rejection(has_accepted)?.describe("node") + ", so their chains can differ",
            remedy.into(),
        ),
    };
    Some(Condition::new("rejected", cause, remedy))
}

fn full(ctx: &Context) -> Option<Condition> {
    let (slots, flags) = (ctx.config.inbound_slots, &ctx.config.installation.flags);
    (!ctx.is_restricted() && ctx.peers.used_inbound_slots() >= slots).then(|| {
        let mut cause =
            format!("this node is full: all {slots} slots for inbound peers are in use");
        if slots < MAX_INBOUND {
            cause += &format!(", and a limit of 1,024 open files would allow {MAX_INBOUND}");
        }
        let remedy = format!(
            "let further nodes join a second reachable node; to connect the two, run: \
             quarry{flags} peers add HOST:PORT"
        );
        Condition::new("full", cause, remedy)
    })
}

/// Why a node that has met no failure has no peers.
fn why_none_yet(ctx: &Context, dialer: &Dialer) -> &'static str {
    let is_on_lan = |at| is_dialable(at) && ip_of(at).is_some_and(|ip| !ip.is_loopback());
    if ctx.is_restricted() {
        "no allowed peer has connected yet"
    } else if dialer.has_only_itself() {
        "the only configured peer is this node itself"
    } else if dialer.has_targets() {
        "no known peer is responding"
    } else if !ctx.swarm.behaviour().mdns.is_enabled() {
        "mDNS is off, and no --peer or --bootnode is given"
    } else if ctx.now() < LISTEN_DELAY || ctx.swarm.listeners().any(is_on_lan) {
        "mDNS has found no other node, and no --peer or --bootnode is given"
    } else {
        "the node listens only on loopback or link-local IPv6 addresses, where mDNS does not work, and no --peer or --bootnode is given; after a move to a LAN without IPv4, restart the node"
    }
}
