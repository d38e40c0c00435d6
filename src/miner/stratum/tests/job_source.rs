//! Tests of when the job source publishes and withdraws work.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::super::job_source::JobSource;
use super::super::jobs::Work;
use crate::testing::{Node, TEST_TIMEOUT, sleep_briefly, unminable, unminable_with_tx, wait_until};

/// Returns a job source for `node`, the sender that enables it, and the receiver of its work.
fn source_of(node: &Node) -> (JobSource, watch::Sender<bool>, watch::Receiver<Option<Arc<Work>>>) {
    let (enabled, is_enabled) = watch::channel(true);
    let (sender, work) = watch::channel(None);
    let source = JobSource {
        chain: node.chain.handle().clone(),
        mempool: node.mempool().clone(),
        clock: Arc::clone(&node.clock),
        enabled: is_enabled,
        work: sender,
        stats: Arc::default(),
        started: Instant::now(),
    };
    (source, enabled, work)
}

/// A running job source and its published work. Dropping it stops the source.
struct Running {
    runtime: Runtime,
    enabled: watch::Sender<bool>,
    work: watch::Receiver<Option<Arc<Work>>>,
    cancel: CancellationToken,
}

impl Running {
    fn start(node: &Node) -> Self {
        let runtime = Runtime::new().unwrap();
        let (source, enabled, work) = source_of(node);
        let cancel = CancellationToken::new();
        runtime.spawn(source.run(mpsc::channel(1).1, cancel.clone()));
        Self { runtime, enabled, work, cancel }
    }

    /// Waits for the next update: new work, or `None` if the work was withdrawn.
    fn next(&mut self) -> Option<Arc<Work>> {
        let changed = async { timeout(TEST_TIMEOUT, self.work.changed()).await };
        self.runtime.block_on(changed).unwrap().unwrap();
        self.work.borrow_and_update().clone()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

// Miners must not stay on the old tip while the mempool is busy.
#[test]
fn new_tip_gets_empty_template_while_mempool_is_busy() {
    let (node, tx) = unminable_with_tx();
    node.submit_tx(&tx);
    let held = node.mempool().hold_blocking();
    let mut running = Running::start(&node);
    let provisional = running.next().unwrap();
    assert!(provisional.urgent && provisional.template.transactions().is_empty());
    drop(held);
    let full = running.next().unwrap();
    assert_eq!(full.template.parent(), provisional.template.parent());
    assert_eq!(full.template.transactions()[0].txid, tx.txid());
    assert!(full.urgent, "miners must abandon the empty template");
}

// Starting with an empty template would leave most blocks empty on a network such as regtest.
#[test]
fn fast_blocks_wait_for_mempool_selection() {
    let node = Node::new();
    let tx = node.spendable_tx();
    node.submit_tx(&tx);
    let held = node.mempool().hold_blocking();
    let mut running = Running::start(&node);
    sleep_briefly();
    assert!(!running.work.has_changed().unwrap());
    drop(held);
    let full = running.next().unwrap();
    assert_eq!(full.template.transactions()[0].txid, tx.txid());
}

#[test]
fn transaction_reaches_a_job_after_a_second_if_blocks_take_ten() {
    let node = Node::with_spec(ChainSpec {
        name: "unit".into(),
        coinbase_maturity: 1,
        target_spacing: 10,
        ..ChainSpec::regtest()
    });
    let tx = node.spendable_tx();
    let started = Instant::now();
    let mut running = Running::start(&node);
    assert!(running.next().unwrap().template.transactions().is_empty());
    node.submit_tx(&tx);
    let work = running.next().unwrap();
    assert_eq!(work.template.transactions()[0].txid, tx.txid());
    // The upper bound allows for a slow machine.
    let expected = Duration::from_secs(1)..Duration::from_secs(10);
    assert!(expected.contains(&started.elapsed()));
}

// A miner that connects during initial block download must not get work on an outdated tip.
#[test]
fn work_is_withdrawn_during_ibd() {
    let node = Node::new();
    let mut running = Running::start(&node);
    assert!(running.next().is_some());
    running.enabled.send_replace(false);
    assert!(running.next().is_none());
    node.generate(1);
    sleep_briefly();
    assert!(!running.work.has_changed().unwrap(), "no work is published while paused");
    running.enabled.send_replace(true);
    let work = running.next().unwrap();
    assert_eq!(work.template.parent(), node.chain.reader().tip().hash);
}

// Retrying a stopped mempool must not become a busy loop.
#[test]
fn stopped_mempool_is_retried_once_per_tick() {
    let mut node = unminable();
    node.mempool().stop_blocking();
    wait_until("the mempool to stop", || node.mempool().info_blocking().is_err());
    let reads = node.count_clock_reads();
    let running = Running::start(&node);
    let reads = || reads.load(Ordering::Relaxed);
    wait_until("the first attempt", || reads() > 0);
    sleep_briefly();
    // There is one attempt per tick, which is each second.
    assert!(reads() < 100, "{} attempts", reads());
    drop(running);
}

#[test]
fn later_fees_are_not_urgent_and_an_error_withdraws_the_work() {
    let (node, tx) = unminable_with_tx();
    let (source, _enabled, work) = source_of(&node);
    let (runtime, mut templates) = (Runtime::new().unwrap(), source.into_updater());
    let mut update = || {
        templates.request();
        runtime.block_on(templates.complete_selection());
        let work = work.borrow().clone();
        work.map(|it| (it.template.transactions().len(), it.urgent))
    };
    assert_eq!(update(), Some((0, true)));
    node.submit_tx(&tx);
    assert_eq!(update(), Some((1, false)));
    node.mempool().stop_blocking();
    assert_eq!(update(), None);
}
