//! Tests of when the job source publishes and withdraws work.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::super::jobs::Work;
use super::super::source::Source;
use crate::miner::tests::node::{Node, PATIENCE, a_while, hopeless, payable, wait_until};

/// Returns a job source for `node`, the sender that enables it, and the receiver of its work.
pub(in super::super) fn source_of(
    node: &Node,
) -> (
    Source,
    watch::Sender<bool>,
    watch::Receiver<Option<Arc<Work>>>,
) {
    let (enabled, is_enabled) = watch::channel(true);
    let (_, refused) = mpsc::channel(1);
    let (sender, work) = watch::channel(None);
    let source = Source {
        chain: node.chain.handle().clone(),
        mempool: node.mempool().clone(),
        clock: Arc::clone(&node.clock),
        enabled: is_enabled,
        refused,
        work: sender,
        workers: Arc::default(),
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
        runtime.spawn(source.run(cancel.clone()));
        Self {
            runtime,
            enabled,
            work,
            cancel,
        }
    }

    /// Waits for the next update: new work, or `None` if the work was withdrawn.
    fn next(&mut self) -> Option<Arc<Work>> {
        let changed = async { timeout(PATIENCE, self.work.changed()).await };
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
fn a_new_tip_has_work_before_the_mempool_has_chosen() {
    let (node, payment) = payable();
    node.take(&payment);
    let held = node.mempool().hold_blocking();
    let mut running = Running::start(&node);
    let stopgap = running.next().unwrap();
    assert!(stopgap.urgent && stopgap.template.transactions().is_empty());
    drop(held);
    let full = running.next().unwrap();
    assert_eq!(full.template.parent(), stopgap.template.parent());
    assert_eq!(full.template.transactions()[0].txid, payment.txid());
    assert!(full.urgent, "miners must abandon the empty template");
}

// Starting with an empty template would leave most blocks empty on a network such as regtest.
#[test]
fn the_first_work_has_the_fees_where_blocks_are_fast() {
    let node = Node::new();
    let payment = node.payment();
    node.take(&payment);
    let held = node.mempool().hold_blocking();
    let mut running = Running::start(&node);
    a_while();
    assert!(!running.work.has_changed().unwrap());
    drop(held);
    let full = running.next().unwrap();
    assert_eq!(full.template.transactions()[0].txid, payment.txid());
}

// A miner that connects during initial block download must not get work on an outdated tip.
#[test]
fn work_is_taken_back_while_the_node_catches_up() {
    let node = Node::new();
    let mut running = Running::start(&node);
    assert!(running.next().is_some());
    running.enabled.send_replace(false);
    assert!(running.next().is_none());
    node.generate(1);
    a_while();
    assert!(
        !running.work.has_changed().unwrap(),
        "no work is published while paused"
    );
    running.enabled.send_replace(true);
    let work = running.next().unwrap();
    assert_eq!(work.template.parent(), node.chain.reader().tip().hash);
}

// Retrying a stopped mempool must not become a busy loop.
#[test]
fn a_mempool_that_has_stopped_is_asked_once_a_tick() {
    let mut node = hopeless();
    node.mempool().stop_blocking();
    wait_until("the mempool to stop", || {
        node.mempool().info_blocking().is_none()
    });
    let looks = node.count_looks_at_the_clock();
    let running = Running::start(&node);
    let looks = || looks.load(Ordering::Relaxed);
    wait_until("the first attempt", || looks() > 0);
    a_while();
    // There is one attempt per tick (each second) and per node event (none here).
    assert!(looks() < 100, "{} attempts", looks());
    drop(running);
}
