//! Sends background payments at the rate that the user has set.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quarry_core::primitives::BlockHash;
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use quarry_sim::error::LabError;
use quarry_sim::model::config::LabConfig;
use quarry_sim::model::event::{Event, Level};
use quarry_sim::model::observed::ObservedState;

use super::wallets::{Choices, TrafficWallets};
use crate::nodes::cluster::Cluster;
use crate::nodes::reconciler::{Reconciler, SETTLE_TIMEOUT};

/// Number of payments over which a shortfall of traffic is measured.
const WINDOW: u32 = 200;
/// The lab warns if more payments of a window are missed.
const MAX_MISSED: u32 = WINDOW / 5;
/// A payment that is this late is skipped, so that a stall is not followed by a burst.
const MAX_LATENESS: Duration = Duration::from_secs(1);

/// The background traffic of a lab: random payments between the nodes, which fill the blocks.
pub(crate) struct Traffic {
    wallets: Mutex<TrafficWallets>,
    /// The number of payments that nodes have accepted.
    sent: AtomicU64,
}

impl Traffic {
    pub(crate) fn new(config: &LabConfig) -> Self {
        Self {
            wallets: Mutex::new(TrafficWallets::new(config.chain.clone(), config.seed)),
            sent: AtomicU64::new(0),
        }
    }

    /// Returns the number of payments that nodes have accepted, without waiting for one that is in
    /// progress.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Locks the wallets, and first adds one for each new node.
    fn wallets(&self, cluster: &Cluster) -> MutexGuard<'_, TrafficWallets> {
        let mut wallets = lock(&self.wallets);
        wallets.grow_to(cluster.count());
        wallets
    }

    /// Sets the payments per second, and first funds the wallets if they need coins.
    pub(crate) fn set_rate(&self, reconciler: &Reconciler, rate: f64) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        if rate > 0.0 {
            let clients = cluster.clients();
            let funder = clients.first().ok_or(LabError::NodeDown(1))?;
            self.wallets(cluster).fund(funder)?;
            reconciler.wait_for_convergence(SETTLE_TIMEOUT)?;
        }
        cluster.log.push(Event::Traffic { rate });
        Ok(())
    }

    /// Sends payments until the lab stops.
    pub(crate) fn run(&self, reconciler: &Reconciler) {
        while self.send_at_one_rate(reconciler).is_ok() {}
    }

    /// Sends payments until the rate changes, and warns once if it falls short.
    fn send_at_one_rate(&self, reconciler: &Reconciler) -> Result<(), LabError> {
        let cluster = &reconciler.cluster;
        let rate = cluster.log.observed(|observed| observed.traffic);
        let has_changed = |observed: &ObservedState| observed.traffic != rate;
        if rate == 0.0 {
            return cluster.wait_until(Duration::MAX, has_changed).map(drop);
        }

        let mut due = Instant::now();
        let mut tried = 0;
        let mut missed = 0;
        let mut has_warned = false;
        loop {
            let choices = self.wallets(cluster).draw(rate);
            due += choices.interval;
            if cluster.wait_until(due.saturating_duration_since(Instant::now()), has_changed)? {
                return Ok(());
            }

            let is_sent = due.elapsed() < MAX_LATENESS && self.send(reconciler, &choices);
            tried += 1;
            if !is_sent {
                missed += 1;
            }
            if tried == WINDOW {
                if missed > MAX_MISSED && !has_warned {
                    has_warned = true;
                    let text = format!(
                        "traffic is below {rate} per second: {missed} of {tried} payments lacked \
                         a running node, confirmed coins or CPU time"
                    );
                    cluster.log.note(Level::Warning, text);
                }
                tried = 0;
                missed = 0;
            }
        }
    }

    /// Sends one payment. Returns false if it counts as missed.
    fn send(&self, reconciler: &Reconciler, choices: &Choices) -> bool {
        // A scenario in another process has the nodes. The payment is skipped on purpose.
        if reconciler.is_scenario_running() {
            return true;
        }
        let cluster = &reconciler.cluster;
        let sender = choices.sender;
        let mut wallets = self.wallets(cluster);
        let tip = cluster.log.observed(|observed| observed.node(sender).map(|node| node.tip));
        let tip = tip.unwrap_or(BlockHash::ZERO);
        let result =
            cluster.client(&sender.into()).and_then(|client| wallets.pay(&client, tip, choices));
        let is_sent = result.unwrap_or_else(|error| {
            log::debug!(%error, "a background payment failed");
            false
        });
        self.sent.fetch_add(is_sent.into(), Ordering::Relaxed);
        is_sent
    }
}
