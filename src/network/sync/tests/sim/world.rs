//! The simulation's virtual clock, event queue and links.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{BlockHash, Work};

use super::chain::{BlockStore, Chain};
use super::driver::Task;
use super::host::Host;
use super::links::{Link, Message, Session};
use super::plan::{FAILURES_END, LAST_BLOCKS, Plan, SECOND, ScheduledChange, SimRng, TIE_BREAKER};
use crate::sync::{PeerKey, RequestFailure, RequestId, SyncEvent, SyncMisbehavior};

/// Interval of a host's timer tick, in milliseconds.
const TICK: u64 = 500;
const SCRIPTED_TICK: u64 = 100;
/// Interval of a host's status polls.
const POLL: u64 = 10 * SECOND;

/// A scheduled simulation event.
pub(crate) enum SimEvent {
    Deliver {
        link: usize,
        session: u64,
        to: usize,
        message: Message,
    },
    Dial(usize),
    Disconnected {
        host: usize,
        key: PeerKey,
    },
    /// A connection times out, if its link is still down.
    LinkTimeout {
        link: usize,
        session: u64,
    },
    Tick(usize, u64),
    Poll(usize, u64),
    Snapshot(usize, u64),
    /// A host's background validation task completes.
    TaskDone(usize, u64, Task),
    RequestTimeout {
        host: usize,
        incarnation: u64,
        request: RequestId,
    },
    BlockFound,
    TieBreaker,
    Scheduled(ScheduledChange),
}

/// The state of a running simulation.
pub(crate) struct World {
    pub now: u64,
    pub(crate) block_store: BlockStore,
    pub hosts: Vec<Host>,
    pub links: Vec<Link>,
    pub rng: SimRng,
    queue: BTreeMap<(u64, u64), SimEvent>,
    sequence: u64,
    sides: Option<Vec<bool>>,
    spacing: u64,
    last_peer_key: u64,
    pub trace: u64,
    /// Time since which all honest hosts have had the same tip, after the failures ended.
    pub(crate) converged_at: Option<u64>,
    pub report: Report,
    /// Minimum chain work.
    pub minimum: Work,
    /// Whether only host 0 runs sync. The remaining fields then record what it does.
    pub(crate) is_scripted: bool,
    pub(crate) misbehaviors: Vec<(PeerKey, SyncMisbehavior)>,
    /// Number of blocks requested, per peer.
    pub requested: BTreeMap<PeerKey, usize>,
    pub in_flight: BTreeMap<RequestId, PeerKey>,
}

/// Statistics of a run.
#[derive(Debug, Default, Clone)]
pub(crate) struct Report {
    pub messages: u64,
    pub blocks: u64,
    pub reorgs: u64,
    pub deepest_reorg: u32,
    pub(crate) presyncs: u64,
    pub bans: u64,
    /// Blocks that have arrived in ranges.
    pub(crate) range_blocks: usize,
    pub(crate) max_range_bytes: usize,
    /// Ticks at which a response was still arriving.
    pub(crate) slow_responses: u64,
    pub(crate) max_requests: usize,
    pub(crate) max_validating: usize,
    pub(crate) max_held_bytes: usize,
    pub(crate) max_presync_bytes: usize,
}

impl Report {
    /// Merges another report: adds the counters and keeps the maximums.
    pub(crate) fn add(&mut self, other: &Self) {
        self.messages += other.messages;
        self.blocks += other.blocks;
        self.reorgs += other.reorgs;
        self.deepest_reorg = self.deepest_reorg.max(other.deepest_reorg);
        self.presyncs += other.presyncs;
        self.bans += other.bans;
        self.range_blocks += other.range_blocks;
        self.max_range_bytes = self.max_range_bytes.max(other.max_range_bytes);
        self.slow_responses += other.slow_responses;
        self.max_requests = self.max_requests.max(other.max_requests);
        self.max_validating = self.max_validating.max(other.max_validating);
        self.max_held_bytes = self.max_held_bytes.max(other.max_held_bytes);
        self.max_presync_bytes = self.max_presync_bytes.max(other.max_presync_bytes);
    }
}

impl World {
    pub(crate) fn new(seed: u64, hosts: Option<usize>) -> Self {
        let mut rng = SimRng::new(seed);
        let plan = Plan::new(&mut rng, hosts);
        let mut block_store = BlockStore::new(ChainSpec::regtest());
        let mut full = Chain::new(block_store.genesis);
        for height in 0..plan.history {
            let tip = full.tip();
            let bytes = match plan.has_large_blocks {
                true => 100_000 + height * 7_919_000 % 900_000,
                false => 300,
            };
            let hash = block_store.mine(&tip, 1_600_000_000 + height, 0, bytes);
            full.accept_body(&block_store, &hash, u64::MAX / 2);
        }
        let hosts: Vec<_> = (plan.behaviours.iter().zip(&plan.shares))
            .enumerate()
            .map(|(number, (behaviour, share))| {
                // Some hosts start with only the genesis block.
                let is_late = number > 0 && rng.one_in(5);
                let chain = if is_late { Chain::new(block_store.genesis) } else { full.clone() };
                Host::new(number, *behaviour, *share, &block_store, chain)
            })
            .collect();
        let links = plan
            .links
            .iter()
            .map(|(ends, latency, rate, loss)| Link {
                ends: *ends,
                latency: *latency,
                rate: *rate,
                loss: *loss,
                ..Link::default()
            })
            .collect();
        let mut world = Self { links, rng, spacing: plan.spacing, ..Self::of(block_store, hosts) };
        for link in 0..world.links.len() {
            world.dial_soon(link);
        }
        for host in 0..world.hosts.len() {
            world.start_timers(host);
        }
        for (time, change) in plan.schedule {
            world.at(time, SimEvent::Scheduled(change));
        }
        world.at(0, SimEvent::BlockFound);
        world.at(TIE_BREAKER, SimEvent::TieBreaker);
        world
    }

    /// A world without links or events.
    pub(crate) fn of(block_store: BlockStore, hosts: Vec<Host>) -> Self {
        Self {
            now: 0,
            block_store,
            hosts,
            links: Vec::new(),
            rng: SimRng::new(0),
            queue: BTreeMap::new(),
            sequence: 0,
            sides: None,
            spacing: 0,
            last_peer_key: 0,
            trace: 0xcbf2_9ce4_8422_2325,
            converged_at: None,
            report: Report::default(),
            minimum: Work::ZERO,
            is_scripted: false,
            misbehaviors: Vec::new(),
            requested: BTreeMap::new(),
            in_flight: BTreeMap::new(),
        }
    }

    /// Processes the events up to the time `until`.
    pub(crate) fn run(&mut self, until: u64) {
        while let Some(next) = self.queue.first_entry().filter(|it| it.key().0 <= until) {
            self.now = next.key().0;
            let sim_event = next.remove();
            self.dispatch(sim_event);
        }
        self.now = until;
    }

    pub(crate) fn at(&mut self, time: u64, sim_event: SimEvent) {
        self.sequence += 1;
        self.queue.insert((time, self.sequence), sim_event);
    }

    pub(crate) fn after(&mut self, delay: u64, sim_event: SimEvent) {
        self.at(self.now + delay, sim_event);
    }

    /// Mixes values into the FNV-1a trace hash, which shows whether two runs behaved identically.
    pub(crate) fn record_trace(&mut self, what: &[u64]) {
        for number in what {
            self.trace = (self.trace ^ number).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Mixes a value into the trace.
    pub(crate) fn record_value(&mut self, value: impl Hash) {
        let mut hasher = DefaultHasher::new();
        (self.now, value).hash(&mut hasher);
        self.record_trace(&[hasher.finish()]);
    }

    pub(crate) fn dispatch(&mut self, sim_event: SimEvent) {
        match sim_event {
            SimEvent::Deliver { link, session, to, message } => {
                self.deliver(link, session, to, message)
            }
            SimEvent::Dial(link) => self.dial(link),
            SimEvent::Disconnected { host, key } => {
                if self.hosts[host].peers.remove(&key).is_some() {
                    self.record_trace(&[self.now, 1, host as u64]);
                    self.sync_event(host, SyncEvent::PeerGone { peer: key });
                }
            }
            SimEvent::LinkTimeout { link, session } => {
                let is_same = self.session(link) == Some(session);
                if is_same && self.is_cut(link) {
                    self.close(link);
                }
            }
            SimEvent::Tick(host, incarnation) => {
                if self.hosts[host].incarnation == incarnation {
                    self.tick(host);
                    let pause = if self.is_scripted { SCRIPTED_TICK } else { TICK };
                    self.after(pause, SimEvent::Tick(host, incarnation));
                }
            }
            SimEvent::Poll(host, incarnation) => {
                if self.hosts[host].incarnation == incarnation {
                    self.broadcast_status(host);
                    self.after(POLL, SimEvent::Poll(host, incarnation));
                }
            }
            SimEvent::Snapshot(host, incarnation) => {
                if self.hosts[host].incarnation == incarnation {
                    self.hosts[host].snapshot_due = false;
                    let event = self.hosts[host].snapshot_event(&self.block_store);
                    self.sync_event(host, event);
                }
            }
            SimEvent::TaskDone(host, incarnation, task) => {
                if self.hosts[host].incarnation == incarnation {
                    self.complete_task(host, task);
                }
            }
            SimEvent::RequestTimeout { host, incarnation, request } => {
                if self.hosts[host].incarnation != incarnation {
                    return;
                }
                if self.is_arriving(host, request) {
                    let again = SimEvent::RequestTimeout { host, incarnation, request };
                    self.after(5 * SECOND, again);
                } else {
                    let failure = RequestFailure::Timeout;
                    self.sync_event(host, SyncEvent::RequestFailed { request, failure });
                }
            }
            SimEvent::BlockFound => {
                self.find_block();
                let delay = self.rng.exponential_delay(self.spacing);
                if self.now + delay < LAST_BLOCKS {
                    self.after(delay, SimEvent::BlockFound);
                }
            }
            SimEvent::TieBreaker => self.break_tie(),
            SimEvent::Scheduled(change) => self.apply_change(change),
        }
    }

    /// Starts a host's tick and poll timers.
    fn start_timers(&mut self, host: usize) {
        let incarnation = self.hosts[host].incarnation;
        let (tick, poll) = (self.rng.below(TICK), self.rng.below(POLL));
        self.after(tick, SimEvent::Tick(host, incarnation));
        self.after(poll, SimEvent::Poll(host, incarnation));
    }

    fn apply_change(&mut self, change: ScheduledChange) {
        self.record_trace(&[self.now, 2]);
        match change {
            ScheduledChange::Partition(sides) => {
                self.sides = Some(sides);
                for link in 0..self.links.len() {
                    if let (true, Some(session)) = (self.is_cut(link), self.session(link)) {
                        let delay = self.rng.between(20 * SECOND, 40 * SECOND);
                        self.after(delay, SimEvent::LinkTimeout { link, session });
                    }
                }
            }
            ScheduledChange::Heal => self.sides = None,
            ScheduledChange::Crash { host, keeps_disk } => {
                self.hosts[host].crash(&self.block_store, keeps_disk);
                for link in 0..self.links.len() {
                    if self.links[link].ends.contains(&host) {
                        self.close(link);
                    }
                }
            }
            ScheduledChange::Start(host) => {
                self.hosts[host].start(&self.block_store, self.now);
                self.start_timers(host);
            }
            ScheduledChange::Clock { host, error } => self.hosts[host].clock_error = error,
        }
    }

    fn session(&self, link: usize) -> Option<u64> {
        self.links[link].session.map(|session| session.number)
    }

    /// Returns whether a partition or a crashed host blocks the link.
    pub(crate) fn is_cut(&self, link: usize) -> bool {
        let [a, b] = self.links[link].ends;
        let is_partitioned = self.sides.as_ref().is_some_and(|sides| sides[a] != sides[b]);
        is_partitioned || !self.hosts[a].up || !self.hosts[b].up
    }

    fn dial_soon(&mut self, link: usize) {
        if !self.links[link].dialling {
            self.links[link].dialling = true;
            let delay = self.rng.between(100, 10 * SECOND);
            self.after(delay, SimEvent::Dial(link));
        }
    }

    fn dial(&mut self, link: usize) {
        self.links[link].dialling = false;
        let [a, b] = self.links[link].ends;
        if self.hosts[a].banned.contains(&b) || self.hosts[b].banned.contains(&a) {
            return;
        }
        if self.is_cut(link) {
            self.dial_soon(link);
            return;
        }
        self.record_trace(&[self.now, 3, link as u64]);
        let keys = [PeerKey(self.last_peer_key + 1), PeerKey(self.last_peer_key + 2)];
        self.last_peer_key += 2;
        self.links[link].session = Some(Session { number: self.last_peer_key, keys });
        for (host, key) in [(a, keys[0]), (b, keys[1])] {
            self.hosts[host].peers.insert(key, link);
            let status = self.hosts[host].advertised_status(&self.block_store);
            let message = Message::Status { status, is_response: false };
            self.send(host, link, message);
        }
    }

    /// Closes a connection, notifies both ends and schedules a redial.
    pub(crate) fn close(&mut self, link: usize) {
        let Some(session) = self.links[link].session.take() else {
            return;
        };
        let latency = self.links[link].latency;
        for (host, key) in self.links[link].ends.into_iter().zip(session.keys) {
            self.after(latency, SimEvent::Disconnected { host, key });
        }
        self.links[link].busy_until = [self.now; 2];
        self.dial_soon(link);
    }

    /// Sends a message in order, like TCP. A lost message is retransmitted with exponential
    /// backoff, and too many losses break the connection.
    pub(crate) fn send(&mut self, from: usize, at: usize, message: Message) {
        let link = &mut self.links[at];
        let Some(session) = link.session.filter(|_| !self.is_scripted) else {
            return;
        };
        let bytes = size_of(&self.block_store, &message);
        let end = link.end(from);
        let mut sent = link.busy_until[end].max(self.now) + bytes / link.rate;
        let mut backoff = 200;
        while self.rng.below(1_000) < link.loss {
            sent += backoff;
            backoff *= 2;
        }
        link.busy_until[end] = sent;
        let (to, latency) = (link.other(from), link.latency);
        if backoff > 200 << 6 {
            self.close(at);
            return;
        }
        self.report.messages += 1;
        self.start_transit(to, &message, self.now + latency..sent + latency, bytes);
        self.at(
            sent + latency,
            SimEvent::Deliver { link: at, session: session.number, to, message },
        );
    }

    fn deliver(&mut self, link: usize, session: u64, to: usize, message: Message) {
        if self.session(link) != Some(session) || self.is_cut(link) {
            return;
        }
        let end = self.links[link].end(to);
        let Some(session) = self.links[link].session else {
            return;
        };
        self.record_trace(&[self.now, 4, link as u64, to as u64]);
        self.hosts[to].received += size_of(&self.block_store, &message);
        self.receive(to, session.keys[end], link, message);
    }

    fn find_block(&mut self) {
        let sum: u64 = self.hosts.iter().map(|host| host.share).sum();
        let mut pick = self.rng.below(sum);
        for host in 0..self.hosts.len() {
            let share = self.hosts[host].share;
            if pick < share {
                self.mine(host);
                return;
            }
            pick -= share;
        }
    }

    fn break_tie(&mut self) {
        let tip = |host: &Host| self.block_store.work(&host.chain.tip());
        let honest = self.hosts.iter().filter(|host| host.is_honest());
        let best = honest.max_by_key(|host| tip(host)).map(|host| host.number);
        if !best.is_some_and(|host| self.mine(host)) {
            self.after(SECOND, SimEvent::TieBreaker);
        }
    }

    /// Returns the tips of the honest hosts.
    pub(crate) fn tips(&self) -> Vec<BlockHash> {
        let honest = self.hosts.iter().filter(|host| host.is_honest());
        honest.map(|host| host.chain.tip()).collect()
    }

    /// Describes every host and its links, for debugging a failed invariant.
    pub(crate) fn describe(&self) -> String {
        let mut lines = Vec::new();
        for host in &self.hosts {
            let tip = host.chain.tip();
            let (height, work) = (self.block_store.height(&tip), self.block_store.work(&tip));
            lines.push(format!(
                "host {} {:?}: height {height}, work {work:?}, {:?}, {:?}, bans {:?}",
                host.number,
                host.behaviour,
                host.sync.peer_chains(|_| true),
                host.sync.sizes(),
                host.banned,
            ));
            for (key, link) in &host.peers {
                let at = &self.links[*link];
                lines.push(format!(
                    "    {key:?} host {}: {} ms, {} B/ms, loss {} ‰, busy for {} ms",
                    at.other(host.number),
                    at.latency,
                    at.rate,
                    at.loss,
                    at.busy_until[at.end(host.number)].saturating_sub(self.now),
                ));
            }
        }
        lines.join("\n")
    }

    /// Records the time at which the honest hosts converge.
    pub(crate) fn check_convergence(&mut self) {
        if self.now >= FAILURES_END {
            let tips = self.tips();
            let agree = tips.iter().all(|tip| *tip == tips[0]);
            match (agree, self.converged_at) {
                (true, None) => self.converged_at = Some(self.now),
                (false, Some(_)) => self.converged_at = None,
                _ => {}
            }
        }
    }
}

fn size_of(block_store: &BlockStore, message: &Message) -> u64 {
    match message {
        Message::Status { .. } | Message::RateLimited(_) => 200,
        Message::Block { hash, is_full: true } => 100 + block_store.get(hash).bytes,
        Message::Block { is_full: false, .. } => 150,
        Message::GetHeaders { locator, .. } => 50 + 32 * locator.len() as u64,
        Message::Headers { headers, .. } => 50 + 80 * headers.len() as u64,
        Message::Range { hashes, .. } => {
            50 + hashes.iter().map(|hash| block_store.deflated_size(hash)).sum::<u64>()
        }
        Message::GetBlocks { hashes, .. } => 50 + 32 * hashes.len() as u64,
        Message::Blocks { hashes, .. } => {
            let bodies = hashes.iter().map(|hash| block_store.get(hash).bytes);
            50 + bodies.sum::<u64>()
        }
    }
}
