//! Blocks, reorgs and restarts, tested through the mempool thread on a real chain.

use std::path::Path;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::executor::block_on;
use quarry_chain::events::MempoolEvent;
use quarry_chain::events::{ChainEvent, Event, Published};
use quarry_chain::testing::{TestChain, coinbase_coin, pay};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, COIN, OutPoint, Transaction};

use crate::service::command::Command;
use crate::testing::Running;
use crate::{
    MempoolHandle, MempoolStopped, Policy, RejectError, RemovalReason, TxSource, persist, spawn,
    spawn_with_file,
};

/// A test chain with a mempool. Both shut down on drop.
pub(super) struct Node {
    mempool: Option<Running>,
    pub chain: TestChain,
}

impl Node {
    pub(super) fn new() -> Self {
        Self::with(Policy::default())
    }

    pub(super) fn with(policy: Policy) -> Self {
        Self::over(TestChain::new(), policy)
    }

    fn over(chain: TestChain, policy: Policy) -> Self {
        Self { mempool: Some(Running::with_policy(&chain, policy)), chain }
    }

    pub(crate) fn mempool(&self) -> &MempoolHandle {
        self.mempool.as_ref().unwrap().handle()
    }

    pub(super) fn submit(&self, tx: &Transaction) {
        let accepted = self.mempool().submit_blocking(tx.clone(), TxSource::Local).unwrap();
        assert!(accepted.is_new);
    }

    /// Stops the mempool, restarts it from `file`, and waits until the file is loaded.
    fn restart(&mut self, file: &Path) {
        self.mempool = None;
        let (chain, clock) = (self.chain.handle().clone(), self.chain.as_clock());
        let started = spawn_with_file(chain, Policy::default(), clock, file.to_owned()).unwrap();
        let end = Instant::now() + Duration::from_secs(60);
        while !started.0.info_blocking().unwrap().is_loaded {
            assert!(Instant::now() < end, "timed out loading the mempool file");
            std::thread::yield_now();
        }
        self.mempool = Some(started.into());
    }

    pub(crate) fn assert_mempool(&self, transactions: &[&Transaction]) {
        let mut found = self.mempool().ids_blocking().unwrap();
        let mut expected: Vec<_> = transactions.iter().map(|tx| tx.txid()).collect();
        found.sort();
        expected.sort();
        assert_eq!(found, expected);
    }

    pub(super) fn block(&self, parent: &Block, transactions: &[&Transaction], salt: u32) -> Block {
        let transactions = transactions.iter().map(|tx| (*tx).clone()).collect();
        let block = self.chain.block_on(parent.hash(), transactions, salt);
        self.chain.submit(&block).unwrap();
        block
    }
}

#[test]
fn query_runs_on_its_own_thread_only_if_the_mempool_is_current() {
    let mut node = Node::new();
    let blocks = node.chain.extend(3);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let mempool = node.mempool().clone();
    let query = || mempool.query_blocking(|pool| (pool.len(), std::thread::current().id()));
    for salt in 0..20 {
        let block = node.block(&blocks[2], &[&tx], salt);
        assert_eq!(query().unwrap().0, 0);
        let chain = node.chain.handle();
        chain.invalidate_block_blocking(block.hash()).unwrap();
        assert_eq!(query().unwrap().0, 1);
    }
    let end = Instant::now() + Duration::from_secs(60);
    while query() != Ok((1, std::thread::current().id())) {
        assert!(Instant::now() < end, "the idle mempool runs every query");
        std::thread::sleep(Duration::from_millis(1));
    }
    node.mempool = None;
    assert_eq!(query(), Err(MempoolStopped));
}

/// A restart restores the mempool, except for transactions that were confirmed in the meantime.
///
/// Covers scenario T13.
#[test]
fn mempool_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mempool.dat");
    let mut node = Node::new();
    let blocks = node.chain.extend(4);
    node.restart(&file);
    let parent = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let made = OutPoint { txid: parent.txid(), vout: 0 };
    let child = pay(2, &[made], &[(3, 48 * COIN)]);
    let other = pay(1, &[coinbase_coin(&blocks[1])], &[(2, 49 * COIN)]);
    for tx in [&parent, &child, &other] {
        node.submit(tx);
    }
    let before = node.mempool().entries_blocking().unwrap();
    node.restart(&file);
    assert_eq!(node.mempool().entries_blocking().unwrap(), before);

    node.mempool = None;
    let again = spawn(node.chain.handle().clone(), Policy::default(), quarry_chain::system_clock());
    node.mempool = Some(again.unwrap().into());
    node.block(&blocks[3], &[&parent], 7);
    node.restart(&file);
    node.assert_mempool(&[&child, &other]);
    assert!(node.mempool().save_blocking().unwrap().0 == file);

    // A reorg re-adds the parent just before shutdown.
    let held = node.mempool().hold_blocking();
    let fifth = node.block(&blocks[3], &[], 8);
    node.block(&fifth, &[], 8);
    node.mempool().stop_blocking();
    drop(held);
    node.restart(&file);
    node.assert_mempool(&[&parent, &child, &other]);
}

#[test]
fn fee_deltas_survive_restarts_with_or_without_their_transactions() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mempool.dat");
    let mut node = Node::new();
    let blocks = node.chain.extend(4);
    node.restart(&file);
    let [present, absent, lowest] =
        [0, 1, 2].map(|index| pay(1, &[coinbase_coin(&blocks[index])], &[(2, 49 * COIN)]));
    node.submit(&present);
    node.submit(&lowest);
    for (tx, delta) in [(&present, -300), (&absent, 700), (&lowest, i64::MIN)] {
        node.mempool().prioritise_blocking(tx.txid(), delta).unwrap();
    }
    let deltas = |node: &Node| -> Vec<_> {
        let priorities = node.mempool().priorities_blocking().unwrap();
        priorities.iter().map(|it| (it.txid, it.delta)).collect()
    };
    let before = deltas(&node);
    assert_eq!(before.len(), 3);
    for _ in 0..2 {
        node.restart(&file);
        assert_eq!(deltas(&node), before);
        assert!(node.mempool().dropped_blocking().unwrap().is_empty());
        assert!(node.mempool().contains_blocking(present.txid()).unwrap());
    }
    node.submit(&absent);
    let entry = node.mempool().entry_blocking(absent.txid()).unwrap().unwrap();
    assert_eq!(entry.priority, 700);
}

/// The thread chooses at random between a command and chain events, so the test repeats.
#[test]
fn saved_file_includes_the_transactions_of_a_reorg_that_preceded_the_request() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mempool.dat");
    let mut node = Node::new();
    let blocks = node.chain.extend(3);
    node.restart(&file);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    for salt in 0..12 {
        let block = node.block(&blocks[2], &[&tx], salt);
        node.assert_mempool(&[]);
        let held = node.mempool().hold_blocking();
        let chain = node.chain.handle();
        chain.invalidate_block_blocking(block.hash()).unwrap();
        let (reply, response) = tokio::sync::oneshot::channel();
        let commands = &node.mempool().commands;
        assert!(commands.blocking_send(Command::Save(reply)).is_ok());
        drop(held);
        response.blocking_recv().unwrap().unwrap();
        let (saved, _) = persist::load(&file).unwrap();
        assert!(saved.iter().any(|saved| *saved.tx == tx), "round {salt}");
    }
}

/// A chain re-added by a reorg may exceed the normal ancestor limit. A restart must keep all of it.
///
/// Covers scenario T13.
#[test]
fn long_chain_from_a_reorg_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("mempool.dat");
    let mut node = Node::new();
    let blocks = node.chain.extend(3);
    node.restart(&file);
    let mut chain_txs = vec![pay(1, &[coinbase_coin(&blocks[0])], &[(2, COIN)])];
    while chain_txs.len() < 30 {
        let coin = OutPoint { txid: chain_txs[chain_txs.len() - 1].txid(), vout: 0 };
        chain_txs.push(pay(2, &[coin], &[(2, COIN)]));
    }
    let chain_txs: Vec<_> = chain_txs.iter().collect();
    node.block(&blocks[2], &chain_txs, 1);
    let fourth = node.block(&blocks[2], &[], 2);
    node.block(&fourth, &[], 2);
    node.assert_mempool(&chain_txs);
    node.restart(&file);
    node.assert_mempool(&chain_txs);
}

/// Without `fees.dat`, every restart would need ten more blocks before the first estimate.
///
/// Covers scenario T13.
#[test]
fn fee_estimates_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let chain = TestChain::new();
    let start = || -> Running {
        let file = dir.path().join("mempool.dat");
        let (handle, clock) = (chain.handle().clone(), chain.as_clock());
        let started = spawn_with_file(handle, Policy::default(), clock, file);
        started.unwrap().into()
    };
    let estimate = |running: &Running| {
        let found = running.handle().estimate_fee_blocking(2, 1_000_000).unwrap();
        found.map(|found| found.rate)
    };
    let running = start();
    assert_eq!(estimate(&running), None);
    chain.extend(12);
    let minimum = Some(Policy::default().incremental_fee);
    assert_eq!(estimate(&running), minimum);
    drop(running);
    assert_eq!(estimate(&start()), minimum);
}

#[test]
fn failure_to_save_the_fee_estimates_is_reported_to_the_caller() {
    let dir = tempfile::tempdir().unwrap();
    let (file, fees) = (dir.path().join("mempool.dat"), dir.path().join("fees.dat"));
    let mut node = Node::new();
    node.restart(&file);
    std::fs::create_dir(&fees).unwrap();
    let (_, warning) = node.mempool().save_blocking().unwrap();
    assert!(warning.unwrap().contains(&fees.display().to_string()));
    std::fs::remove_dir(&fees).unwrap();
    assert_eq!(node.mempool().save_blocking(), Ok((file, None)));
}

#[test]
fn transaction_is_accepted_confirmed_and_then_already_known() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let mut events = node.chain.handle().subscribe();
    let parent = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    let child = pay(2, &[OutPoint { txid: parent.txid(), vout: 0 }], &[(3, 49 * COIN)]);
    // The child comes first: order within a batch does not matter.
    let results = node
        .mempool()
        .submit_many_blocking(vec![child.clone(), parent.clone()], TxSource::Peer("a peer".into()));
    assert!(results.iter().all(|result| result.as_ref().is_ok_and(|accepted| accepted.is_new)));
    assert_eq!(results[1].as_ref().unwrap().fee.units(), COIN);
    let again = node.mempool().submit_blocking(parent.clone(), TxSource::Local).unwrap();
    assert!(!again.is_new);
    node.assert_mempool(&[&parent, &child]);
    assert_eq!(
        node.mempool().spenders_blocking(vec![coinbase_coin(&blocks[0])]).unwrap(),
        [Some(parent.txid())]
    );
    node.block(&blocks[2], &[&parent, &child], 0);
    node.assert_mempool(&[]);
    let error = node.mempool().submit_blocking(child.clone(), TxSource::Local).unwrap_err();
    assert_eq!(error, RejectError::AlreadyKnown);
    let mut seen = Vec::new();
    while let Some(Ok(Published { event, .. })) = events.try_next() {
        match &*event {
            Event::Mempool(MempoolEvent::Added { txid, local, .. }) => {
                seen.push((*txid, Some(*local), None))
            }
            Event::Mempool(MempoolEvent::Removed { txid, reason }) => {
                seen.push((*txid, None, Some(*reason)))
            }
            _ => {}
        }
    }
    let gone = Some(RemovalReason::Confirmed);
    assert_eq!(
        seen,
        [
            (parent.txid(), Some(false), None),
            (child.txid(), Some(false), None),
            (parent.txid(), None, gone),
            (child.txid(), None, gone),
        ]
    );
}

/// A reorg re-adds a disconnected transaction, evicts entries whose inputs are gone, and does not
/// re-add transactions that the new branch confirms or double-spends.
///
/// ```text
/// 1 ── 2 ── 3a {back, lost, both}          (mempool: follows, a child of lost)
///       └── 3b {both, other} ── 4b         (other conflicts with lost)
/// ```
///
/// Covers scenario T10.
#[test]
fn reorg_returns_valid_transactions_to_the_mempool() {
    let node = Node::new();
    let blocks = node.chain.extend(4);
    let coin = |index: usize| coinbase_coin(&blocks[index]);
    let back = pay(1, &[coin(0)], &[(2, 50 * COIN)]);
    let lost = pay(1, &[coin(1)], &[(2, 50 * COIN)]);
    let other = pay(1, &[coin(1)], &[(3, 50 * COIN)]);
    let both = pay(1, &[coin(2)], &[(2, 50 * COIN)]);
    let follows = pay(2, &[OutPoint { txid: lost.txid(), vout: 0 }], &[(3, COIN)]);
    let first = node.block(&blocks[3], &[&back, &lost, &both], 1);
    // Spends the coinbase of the block that will be disconnected.
    let on_first = pay(1, &[coinbase_coin(&first)], &[(3, COIN)]);
    node.submit(&follows);
    node.submit(&on_first);
    let second = node.block(&blocks[3], &[&both, &other], 2);
    node.assert_mempool(&[&follows, &on_first]);
    node.block(&second, &[], 3);
    node.assert_mempool(&[&back]);
    let error = node.mempool().submit_blocking(lost, TxSource::Peer("a peer".into())).unwrap_err();
    assert_eq!(error.reject_reason(), "missing-inputs");
}

/// A local transaction must keep its flag through confirmation and a reorg, or it would no longer
/// be rebroadcast.
///
/// Covers scenario T10.
#[test]
fn reorg_preserves_the_local_flag() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let [ours, theirs] = [0, 1].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, COIN)]));
    node.submit(&ours);
    let peer = TxSource::Peer("a peer".into());
    let accepted = node.mempool().submit_blocking(theirs.clone(), peer);
    accepted.unwrap();
    node.block(&blocks[2], &[&ours, &theirs], 1);
    node.assert_mempool(&[]);
    let fourth = node.block(&blocks[2], &[], 2);
    node.block(&fourth, &[], 2);
    node.assert_mempool(&[&ours, &theirs]);
    for entry in node.mempool().entries_blocking().unwrap() {
        assert_eq!(entry.local, entry.txid == ours.txid());
    }
}

/// Returns transactions that spend the first two coinbases, and a child of both.
fn two_parents_and_child(blocks: &[Block]) -> [Transaction; 3] {
    let [one, other] = [0, 1].map(|at| pay(1, &[coinbase_coin(&blocks[at])], &[(2, 50 * COIN)]));
    let coins = [&one, &other].map(|tx| OutPoint { txid: tx.txid(), vout: 0 });
    let both = pay(2, &coins, &[(3, 100 * COIN)]);
    [one, other, both]
}

/// A second reorg happens before the mempool has processed the first. Revalidating at the
/// intermediate tip would drop `both`, because `other` has not yet been re-added.
///
/// ```text
/// 1 ── 2 ── 3 ── 4a {one}                 (mempool: other; both, a child of one and other)
///           ├─── 4b {other} ── 5b
///           └─── 4c ── 5c ── 6c
/// ```
///
/// Covers scenario T10.
#[test]
fn consecutive_reorgs_lose_no_transactions() {
    let node = Node::new();
    let blocks = node.chain.extend(3);
    let [one, other, both] = two_parents_and_child(&blocks);
    node.block(&blocks[2], &[&one], 1);
    node.submit(&other);
    node.submit(&both);
    let held = node.mempool().hold_blocking();
    let fourth = node.block(&blocks[2], &[&other], 2);
    node.block(&fourth, &[], 2);
    let mut tip = blocks[2].clone();
    for _ in 4..=6 {
        tip = node.block(&tip, &[], 3);
    }
    assert_eq!(node.chain.reader().tip().hash, tip.hash());
    drop(held);
    node.assert_mempool(&[&one, &other, &both]);
}

/// A second reorg happens while the mempool processes the first, between its reads of the tip and
/// of the UTXO set.
///
/// ```text
/// 1 ── 2 ── 3 ── 4a {one}                 (mempool: other; both, a child of one and other)
///           ├─── 4b {other} ── 5b
///           └─── 4c ── 5c ── 6c           (submitted when the mempool reads the clock)
/// ```
///
/// Covers scenario T10.
#[test]
fn reorg_during_revalidation_loses_no_transactions() {
    let chain = TestChain::new();
    let (handle, time) = (chain.handle().clone(), chain.as_clock());
    let coming: Arc<Mutex<Vec<Block>>> = Arc::default();
    let next = Arc::clone(&coming);
    let clock = Arc::new(move || {
        let blocks = std::mem::take(&mut *next.lock().unwrap());
        // Blocking calls panic inside the mempool thread's runtime, so use another thread.
        std::thread::scope(|scope| {
            for block in blocks {
                let submitted = scope.spawn(|| handle.submit_block_blocking(block));
                submitted.join().unwrap().unwrap();
            }
        });
        time()
    });
    let started = spawn(chain.handle().clone(), Policy::default(), clock);
    let node = Node { mempool: Some(started.unwrap().into()), chain };
    let blocks = node.chain.extend(3);
    let [one, other, both] = two_parents_and_child(&blocks);
    node.block(&blocks[2], &[&one], 1);
    node.submit(&other);
    node.submit(&both);
    let fourth = node.block(&blocks[2], &[&other], 2);
    let mut parent = blocks[2].hash();
    let mut last = Vec::new();
    for _ in 4..=6 {
        let block = node.chain.block_on(parent, Vec::new(), 3);
        let header = vec![block.header];
        node.chain.handle().submit_headers_blocking(header).unwrap();
        parent = block.hash();
        last.push(block);
    }
    *coming.lock().unwrap() = last;
    node.block(&fourth, &[], 2);
    node.assert_mempool(&[&one, &other, &both]);
    assert_eq!(node.chain.reader().tip().hash, parent);
}

/// Mempool acceptance caches only script validity. A block that includes the transaction at a lower
/// height must still fail the contextual checks (CVE-2026-40880).
///
/// ```text
/// 1 ── 2 ── 3 ── 4           (mempool: spend, of coinbase 2, which matures at 5)
///           └── 4b {spend} ── 5b
/// ```
///
/// Covers scenario T12.
#[test]
fn mempool_acceptance_does_not_skip_contextual_block_checks() {
    let spec = ChainSpec { name: "unit".into(), coinbase_maturity: 3, ..ChainSpec::regtest() };
    let node = Node::over(TestChain::with_spec(spec), Policy::default());
    let blocks = node.chain.extend(4);
    let spend = pay(1, &[coinbase_coin(&blocks[1])], &[(2, COIN)]);
    node.submit(&spend);
    let verified = node.chain.handle().signature_cache();
    assert!(verified.contains(&spend.txid()));
    let early = node.block(&blocks[2], &[&spend], 1);
    let on_early = node.chain.block_on(early.hash(), Vec::new(), 1);
    assert!(node.chain.submit(&on_early).is_err());
    assert_eq!(node.chain.reader().tip().hash, blocks[3].hash());
    let info = node.chain.reader().header_info(&early.hash()).unwrap();
    assert!(info.is_invalid);
    node.assert_mempool(&[&spend]);
    node.block(&blocks[3], &[&spend], 2);
    node.assert_mempool(&[]);
}

#[test]
fn invalid_signature_is_misbehavior() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let stolen = pay(2, &[coinbase_coin(&blocks[0])], &[(2, COIN)]);
    let error =
        node.mempool().submit_blocking(stolen, TxSource::Peer("a peer".into())).unwrap_err();
    assert_eq!(error.reject_reason(), "mandatory-script-verify-flag-failed");
    assert!(error.is_misbehavior());
    node.assert_mempool(&[]);
}

#[test]
fn stopped_mempool_rejects_submissions() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let handle = node.mempool().clone();
    drop(node);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, COIN)]);
    assert_eq!(handle.submit_blocking(tx, TxSource::Local), Err(RejectError::Stopped));
}

#[test]
fn queries_of_a_stopped_mempool_fail() {
    let node = Node::new();
    let blocks = node.chain.extend(2);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 49 * COIN)]);
    node.submit(&tx);
    let handle = node.mempool().clone();
    drop(node);

    assert_eq!(handle.ids_blocking(), Err(MempoolStopped));
    assert_eq!(handle.contains_blocking(tx.txid()), Err(MempoolStopped));
    assert_eq!(block_on(handle.contains(tx.txid())), Err(MempoolStopped));
    assert_eq!(handle.dropped_blocking(), Err(MempoolStopped));
    assert!(handle.info_blocking().is_err());
    assert!(handle.orphans_blocking().is_err());
    assert!(handle.estimate_fee_blocking(2, 1_000_000).is_err());
    assert!(handle.query_with_view_blocking(|_| ()).is_err());
    assert!(block_on(handle.query_with_view(|_| ())).is_err());
}

// S2: a panic stops the mempool thread and propagates to the caller of `join`.
/// Covers scenario S2.
#[test]
fn thread_panic_propagates_to_join() {
    let mut node = Node::new();
    let (handle, task) = node.mempool.take().unwrap().into_parts();
    let query = Command::Query(Box::new(|_| panic!("injected")));
    handle.commands.blocking_send(query).ok().unwrap();
    let joined = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| task.join()));
    let panic = joined.expect_err("join resumes the panic");
    assert_eq!(panic.downcast_ref::<&str>(), Some(&"injected"));
    assert_eq!(handle.ids_blocking(), Err(MempoolStopped));
}

/// The thread is blocked until the event log overflows, so it must revalidate the whole mempool.
///
/// ```text
/// mempool: confirmed   conflicted   unaffected
/// missed block: confirmed, other (conflicts with conflicted)
/// ```
#[test]
fn missed_events_trigger_full_revalidation() {
    let node = Node::new();
    let blocks = node.chain.extend(4);
    let paying = |index: usize, to| pay(1, &[coinbase_coin(&blocks[index])], &[(to, COIN)]);
    let (confirmed, conflicted, unaffected, other) =
        (paying(0, 2), paying(1, 2), paying(2, 2), paying(1, 3));
    for tx in [&confirmed, &conflicted, &unaffected] {
        node.submit(tx);
    }
    let (entered, has_entered) = std::sync::mpsc::channel();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let query = Command::Query(Box::new(move |_| {
        entered.send(()).unwrap();
        released.recv().unwrap();
    }));
    node.mempool().commands.blocking_send(query).ok().unwrap();
    has_entered.recv().unwrap();
    node.block(&blocks[3], &[&confirmed, &other], 0);
    for height in 0..10_000 {
        let event = Event::Chain(ChainEvent::HeadersAdvanced { height });
        node.chain.handle().events().publish(event);
    }
    release.send(()).unwrap();
    node.assert_mempool(&[&unaffected]);
}

/// A node whose mempool has seen a block being disconnected, and no end of that reorg.
fn node_in_reorg() -> Node {
    let node = Node::new();
    let block = Arc::new(node.chain.extend(1).remove(0));
    let event = ChainEvent::Disconnected { hash: block.hash(), height: 1, block };
    node.chain.handle().events().publish(Event::Chain(event));
    node
}

#[test]
fn query_that_awaits_a_reorg_lets_other_commands_pass() {
    let node = node_in_reorg();
    let mut query = pin!(node.mempool().query_with_view(|_| ()));
    assert!(query.as_mut().now_or_never().is_none());
    assert!(node.mempool().ids_blocking().unwrap().is_empty());
    assert!(query.as_mut().now_or_never().is_none());
    node.chain.extend(1);
    assert_eq!(block_on(query).unwrap().1.tip().height, 2);
}

#[test]
#[ignore = "`make test-long` runs it"]
fn query_stops_waiting_for_a_reorg_that_does_not_end_long_variant() {
    let node = node_in_reorg();
    let query = node.mempool().query_with_view(|pool| pool.needs_revalidation());
    assert!(block_on(query).unwrap().0);
}
