//! Decides the node's conditions, and logs the start and the end of each. A condition is a state
//! that keeps the node from working as usual, with its cause and its remedy.
//!
//! `clocks`, `clock_watch` and `other_networks` collect evidence. `isolation` explains a lack of
//! peers. `reporter` publishes the status.

mod clock_watch;
mod clocks;
mod isolation;
mod other_networks;
pub(super) mod reporter;

use std::time::Duration;

use itertools::Itertools;
use libp2p::PeerId;
use libp2p::request_response::{Message, ResponseChannel};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::Work;
use quarry_core::util::log;
use tokio::sync::watch;

use crate::condition::UNDELIVERED_REMEDY;
use crate::context::{Context, StartupRejection};
use crate::discovery::MulticastCheck;
use crate::discovery::driver::{Discovery, PortMapping};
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
use isolation::explain_isolation;
use other_networks::OtherNetworks;

/// Interval between checks of this machine's clock and disks.
const MACHINE_INTERVAL: Duration = Duration::from_secs(5);
/// Time after the start at which a node without peers logs the reason, if no condition gives it.
const FIRST_PEER_DELAY: Duration = Duration::from_secs(10);

/// Owns the published [`Diagnosis`].
pub(crate) struct Diagnoser {
    pub(crate) other_networks: OtherNetworks,
    pub(crate) clocks: PeerClocks,
    pub(crate) port_mapping: PortMapping,
    pub(crate) multicast: MulticastCheck,
    /// The result of the latest disk check.
    pub(crate) low_disk_space: Option<Condition>,
    clock_watch: ClockWatch,
    machine_timer: Timer,
    /// Whether the one check for a first peer, after `FIRST_PEER_DELAY`, is still to come.
    awaits_first_peer: bool,
    /// Set while the current download replaces many of our blocks.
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

    /// Raises a condition at the start of a deep reorg's download, while the operator can still
    /// act.
    pub(crate) fn on_chains(&mut self, ctx: &Context, chains: PeerChains) {
        if self.deep_reorg.is_none() {
            self.deep_reorg = deep_reorg(ctx, chains);
        }
    }

    /// Handles a message of the `info` protocol.
    pub(crate) fn on_info(&mut self, ctx: &mut Context, id: PeerId, message: Message<(), Info>) {
        match message {
            Message::Response { response, .. } => {
                self.clocks.on_time(ctx, &id, response.time);
                self.other_networks.on_spec(&id, response.spec);
            }
            Message::Request { channel, .. } => serve_info(ctx, id, channel),
        }
    }

    /// Decides the current conditions, logs the changes, and publishes the result.
    pub(crate) fn update(
        &mut self,
        ctx: &mut Context,
        dialer: &Dialer,
        sync: &SyncDriver,
        discovery: &Discovery,
    ) {
        let now = ctx.now();
        let progress = sync.progress(ctx);
        self.other_networks.maintain(ctx, now);
        self.clocks.request_due(ctx, now);
        if self.machine_timer.fire(now) {
            self.clock_watch.check();
            start_disk_check(ctx);
        }

        let mut diagnosis = self.diagnose_connections(ctx, dialer, sync, discovery);
        self.log_missing_first_peer(now, &diagnosis);

        let chain = ctx.chain.reader();
        let unix_time = ctx.chain.now();
        let is_unlisted =
            |new: &Condition| diagnosis.conditions.iter().all(|listed| listed.name != new.name);
        let other_conditions = [
            self.deep_reorg.clone(),
            self.clocks.condition(ctx),
            future_tip(chain, unix_time, &ctx.config.installation.flags),
            rejected_by_peer(ctx, dialer),
            full_inbound_slots(ctx),
            self.port_mapping.condition(ctx, &discovery.own_addresses, now),
            self.low_disk_space.clone(),
            Condition::undelivered(progress).filter(is_unlisted),
            Condition::behind(progress)
                .or_else(|| Condition::slow_blocks(chain, unix_time, now.as_secs())),
        ];
        diagnosis.conditions.extend(other_conditions.into_iter().flatten());
        if !progress.is_syncing() {
            self.deep_reorg = None;
        }

        log_changes(ctx, &self.published.borrow().conditions, &diagnosis.conditions);
        self.published.send_replace(diagnosis);
    }

    /// Finds out why the node has no peers, or why it does not follow those that it has.
    fn diagnose_connections(
        &self,
        ctx: &Context,
        dialer: &Dialer,
        sync: &SyncDriver,
        discovery: &Discovery,
    ) -> Diagnosis {
        let is_alone = !ctx.peers.has_ready_peers();
        let mut diagnosis = Diagnosis {
            conditions: self.other_networks.conditions(ctx, is_alone),
            has_only_itself: dialer.has_only_itself(),
            ..Diagnosis::default()
        };
        diagnosis.conditions.extend(self.multicast.busy_port.clone());
        if is_alone {
            explain_isolation(ctx, dialer, discovery.store.has_had_peers, &mut diagnosis);
        } else {
            explain_obstacles(ctx, sync, &mut diagnosis);
            diagnosis.conditions.extend(duplicate_peer_id(ctx));
        }
        diagnosis
    }

    /// Logs once, [`FIRST_PEER_DELAY`] after the start, why the node has no peer yet.
    fn log_missing_first_peer(&mut self, now: Duration, diagnosis: &Diagnosis) {
        if !self.awaits_first_peer || now < FIRST_PEER_DELAY {
            return;
        }
        self.awaits_first_peer = false;
        if let Some(cause) = &diagnosis.alone
            && diagnosis.conditions.is_empty()
        {
            log::info!("no peers are connected: {cause}");
        }
    }
}

/// Responds to an `info` request, if the peer's quota allows it.
fn serve_info(ctx: &mut Context, id: PeerId, channel: ResponseChannel<Info>) {
    let now = ctx.now();
    if let Some(peer) = ctx.peers.get_mut(&id)
        && peer.quotas.info.try_acquire(now, 1)
    {
        let info = Info {
            time: ctx.chain.now(),
            spec: ChainSpec::clone(ctx.chain.reader().spec()),
            is_paced: ctx.config.installation.is_paced,
        };
        peer.has_our_spec = ctx.swarm.behaviour_mut().info.send_response(channel, info).is_ok();
    }
}

/// Measures the free disk space in a background task.
fn start_disk_check(ctx: &mut Context) {
    let directories = ctx.config.installation.directories.clone();
    ctx.tasks.spawn_blocking(move || {
        let low_disk_space = Condition::of_disks(&directories).and_then(|(_, condition)| condition);
        TaskResult::DiskChecked(low_disk_space)
    });
}

/// Logs the conditions that have started or ended. Each name has its own log quota, so that a peer
/// that keeps reconnecting cannot hide other conditions.
fn log_changes(ctx: &mut Context, old: &[Condition], new: &[Condition]) {
    for started in new.iter().filter(|condition| !condition.is_in(old)) {
        let name = started.name.as_str();
        if !ctx.may_log_about(name, CONDITION_LOG) {
            continue;
        }
        // Being alone is no warning, because nodes often start before their peers. The message is
        // the last field, because it may end in a command.
        if started.is_ordinary || name == Condition::ALONE {
            log::info!(condition = name, message = %started);
        } else {
            log::warn!(condition = name, message = %started);
        }
    }
    for name in old.iter().map(|condition| &condition.name).unique() {
        let has_ended = new.iter().all(|condition| condition.name != *name);
        if has_ended && ctx.may_log_about(name, CONDITION_LOG) {
            log::info!(condition = name, "the condition has ended");
        }
    }
}

/// The condition of a node whose download replaces many of its blocks.
fn deep_reorg(ctx: &Context, chains: PeerChains) -> Option<Condition> {
    let fork = chains.download.or(chains.claim)?;
    if fork.replaced <= IBD_THRESHOLD {
        return None;
    }
    // Name the peer whose tip is closest to the end of the new chain, among those that have its
    // work.
    let (_, source) = ctx
        .peers
        .iter()
        .filter_map(|(_, peer)| Some((peer.best()?.work, peer)))
        .filter(|(work, _)| *work >= fork.end.work)
        .min_by_key(|(work, _)| *work)?;
    let cause = format!(
        "a chain with more work from {} is replacing {} blocks of this node, with \
         their rewards; the chains differ after block {}",
        source.location(),
        fork.replaced,
        fork.height,
    );
    let remedy = "the node follows the chain with the most work";
    Some(Condition::new("deep_reorg", cause, remedy))
}

/// Adds what keeps the node from following the peers that have more work. Untrusted peers must not
/// be able to raise a condition, unless every peer is affected.
fn explain_obstacles(ctx: &Context, sync: &SyncDriver, diagnosis: &mut Diagnosis) {
    let our_work = ctx.chain.reader().tip().chainwork;
    let obstacles: Vec<_> = ctx
        .peers
        .iter()
        .filter(|(_, peer)| peer.status.is_some())
        .map(|(id, peer)| (id, obstacle(ctx, sync, peer, our_work)))
        .collect();
    let is_stuck = obstacles.iter().all(|(_, obstacle)| obstacle.is_some());
    let conditions: Vec<_> = obstacles
        .into_iter()
        .filter(|(id, _)| is_stuck || ctx.is_trusted(id))
        .filter_map(|(_, obstacle)| obstacle)
        .sorted()
        .dedup()
        .map(describe)
        .collect();
    if is_stuck {
        diagnosis.stuck = conditions.first().map(Condition::to_string);
    }
    diagnosis.conditions.extend(conditions);
}

/// The condition of a node to which two trusted nodes connect with the same identity key.
fn duplicate_peer_id(ctx: &Context) -> Option<Condition> {
    if !ctx.peers.iter().any(|(id, peer)| peer.has_duplicate_id && ctx.is_trusted(id)) {
        return None;
    }
    let cause = "two nodes connect to this one with the same peer ID and miss blocks";
    let remedy = "stop one of them, delete its node.key and restart it";
    Some(Condition::new("duplicate_peer_id", cause, remedy))
}

/// What keeps the node from following `peer`, if that peer has more work.
fn obstacle(ctx: &Context, sync: &SyncDriver, peer: &Peer, our_work: Work) -> Option<Obstacle> {
    let status = peer.status.as_ref().filter(|status| status.total_work > our_work)?;
    match ctx.chain.reader().header_info(&status.best_hash) {
        Some(info) if info.is_invalid => Some(Obstacle::InvalidBlock),
        Some(_) | None => sync.machine.obstacle(peer.key),
    }
}

/// The condition that explains `obstacle` to the user.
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

/// The condition of a node that a configured peer rejects, whether or not it has other peers.
fn rejected_by_peer(ctx: &Context, dialer: &Dialer) -> Option<Condition> {
    let remedy = "wait, or replace that peer with another node of its network";
    if let Some(startup) = &ctx.startup
        && let Some(StartupRejection { rejection, .. }) = &startup.last_rejection
        && ctx.chain.reader().tip().height == 0
    {
        let flags = &ctx.config.installation.flags;
        let cause = format!("{}, so mining waits for its chain", rejection.describe("new node"));
        let remedy = format!("{remedy}; to start another chain, run: quarry{flags} mine 1");
        return Some(Condition::new("rejected", cause, remedy));
    }

    let has_accepted = |id: &PeerId| ctx.peers.get(id).is_some_and(|peer| peer.status.is_some());
    let cause = dialer.rejection(has_accepted)?.describe("node") + ", so their chains can differ";
    Some(Condition::new("rejected", cause, remedy))
}

/// The condition of a node that has no free slot for another inbound peer.
fn full_inbound_slots(ctx: &Context) -> Option<Condition> {
    let slots = ctx.config.inbound_slots;
    if ctx.is_restricted() || ctx.peers.used_inbound_slots() < slots {
        return None;
    }
    let mut cause = format!("this node is full: all {slots} slots for inbound peers are in use");
    if slots < MAX_INBOUND {
        cause += &format!(", and a limit of 1,024 open files would allow {MAX_INBOUND}");
    }
    let flags = &ctx.config.installation.flags;
    let remedy = format!(
        "let further nodes join a second reachable node; to connect the two, run: \
         quarry{flags} peers add HOST:PORT"
    );
    Some(Condition::new("full", cause, remedy))
}
