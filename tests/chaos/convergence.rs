//! Waits until the links, tips and mempools satisfy their invariants, and sets the deadline for it.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::layout::Layout;
use crate::mempools::{self, Exemptions};
use crate::observer::{Observer, Snapshot};
use crate::tips::{self, BlockTree};
use crate::topology::{Link, NodeId, Peering};

/// Time to converge over unshaped links. It must stay below the 30 s of the periodic poll, which
/// would hide a stall. A much lower value would fail on a busy machine.
const DEADLINE: Duration = Duration::from_secs(20);
/// One-way trips over each shaped link that connecting and syncing may take.
const TRIPS: u32 = 20;
/// How often the same bytes may cross a link: as transactions, in a block, and in a mempool page.
const COPIES: u64 = 3;
/// The pause between snapshots grows with the wait, so that polling does not starve the nodes.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);

pub struct Convergence {
    exempt: Exemptions,
    /// When the shaped links will have delivered everything. A slow link can still be sending after
    /// the nodes have converged over another path.
    links_idle_at: Instant,
}

impl Convergence {
    pub fn new() -> Self {
        Self { exempt: Exemptions::new(), links_idle_at: Instant::now() }
    }

    /// Records that `reorg --drop` keeps a transaction out of a node's mempool.
    pub fn on_dropped(&mut self, node: NodeId, txid: String) {
        self.exempt.insert((node, txid));
    }

    /// Returns the first snapshot that satisfies all invariants.
    pub fn wait(&mut self, layout: &Layout, observer: &mut Observer) -> Result<Snapshot, String> {
        let started = Instant::now();
        // An ordinary peer is redialed after up to 10 s, so sync gets its own time after that.
        let mut connected_at = None;
        loop {
            // A violation counts only in a snapshot that began after the deadline.
            let taken_at = Instant::now();
            let snapshot = observer.snapshot()?;
            let links = check_links(layout, &snapshot);
            if links.is_ok() {
                connected_at.get_or_insert(taken_at);
            }
            let since = connected_at.unwrap_or(started);
            let transfer = transfer_time(layout, &observer.tree, &snapshot);
            self.links_idle_at = self.links_idle_at.max(since + transfer);
            let chains = links.and_then(|()| tips::check(&observer.tree, &snapshot.chains));
            let result = chains.and_then(|()| self.check_mempools(observer, &snapshot));
            let waited = started.elapsed();
            match result {
                Ok(()) => return Ok(snapshot),
                Err(violation) if taken_at > self.links_idle_at + DEADLINE => {
                    return Err(format!("after {waited:.1?}, {violation}"));
                }
                Err(_) => sleep((waited / 5).clamp(MIN_PAUSE, MAX_PAUSE)),
            }
        }
    }

    fn check_mempools(&mut self, observer: &Observer, snapshot: &Snapshot) -> Result<(), String> {
        let tip = |node| &snapshot.chains[node].tip;
        let links = snapshot.links();
        let links = links.iter().filter(|(low, high)| tip(low) == tip(high));
        let explained = mempools::check(
            &snapshot.mempools,
            links.copied(),
            &self.exempt,
            |node, holder, txid| observer.reject_reason(node, holder, txid),
        )?;
        self.exempt.extend(explained);
        Ok(())
    }
}

/// Checks that both ends report each open link, and that no node reports a link that is closed.
fn check_links(layout: &Layout, snapshot: &Snapshot) -> Result<(), String> {
    let reports = |node, peer| snapshot.chains[&node].peers.contains(&peer);
    let is_up = |(low, high): &Link| reports(*low, *high) && reports(*high, *low);
    if let Some((low, high)) = layout.open_links().find(|link| !is_up(link)) {
        return Err(format!("nodes {low} and {high} are not connected"));
    }
    let reaches = |node, peer| layout.topology.reaches(node, peer);
    let is_expected = |link: &Link| match layout.topology.peering {
        Peering::Allowed => layout.open_links().any(|open| open == *link),
        Peering::Ordinary => {
            layout.is_open(*link) && (reaches(link.0, link.1) || reaches(link.1, link.0))
        }
    };
    match snapshot.links().iter().find(|link| !is_expected(link)) {
        Some((low, high)) => Err(format!("nodes {low} and {high} are still connected")),
        None => Ok(()),
    }
}

/// An upper bound on the time that the shaped links add, if the data crosses one after the other.
fn transfer_time(layout: &Layout, tree: &BlockTree, snapshot: &Snapshot) -> Duration {
    if layout.shapes.is_empty() {
        return Duration::ZERO;
    }
    let tips = || snapshot.chains.values().map(|view| view.tip.as_str());
    let downloads = tips().flat_map(|base| tips().map(move |tip| tree.bytes_between(base, tip)));
    let bits = 8 * COPIES * (downloads.max().unwrap_or(0) + snapshot.mempool_bytes);
    let shapes = layout.shapes.values();
    let mut times: Vec<Duration> = shapes
        .map(|shape| {
            let sending = Duration::from_millis(bits * 1_000 / shape.bits_per_second);
            (shape.latency + shape.jitter) * TRIPS + sending
        })
        .collect();
    // A path has fewer links than there are nodes.
    times.sort_unstable();
    times.iter().rev().take(layout.topology.size - 1).sum()
}
