//! Tests of the mining threads and their controller.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quarry_chain::testing::key_hash;
use quarry_core::consensus::{ChainSpec, ParentContext, Retarget};
use quarry_core::os::threads::BACKGROUND_NICENESS;
use quarry_core::primitives::{BlockHash, CompactTarget, PubkeyHash};

use super::shared_work::Pacing;
use crate::template::Template;
use crate::testing::{
    Node, config, join, mine, paid, sleep_briefly, unminable, unminable_with_tx, wait_until,
};
use crate::{
    CpuShare, GuestMining, MinerConfig, MinerError, MinerHandle, MinerTask, Niceness,
    build_template_blocking, guest_share,
};

#[test]
fn threads_mine_pause_and_stop() {
    let node = Node::new();
    let config = MinerConfig { enabled: false, ..paid(2) };
    let (miner, task) = mine(&node, config);
    assert!(!miner.status().enabled && miner.status().blocks_found == 0);
    miner.set_enabled(true);
    wait_until("five blocks", || miner.status().blocks_found >= 5);
    miner.set_enabled(false);
    miner.stop();
    join(task).unwrap();
    let tip = node.chain.reader().tip();
    assert!(u64::from(tip.height) >= miner.status().blocks_found);
    let block = node.chain.reader().block(&tip.hash).unwrap().unwrap();
    assert_eq!(block.transactions[0].outputs[0].script_pubkey.as_p2pkh(), Some(key_hash(9)));
    assert!(!miner.status().running);
}

// When the clock advances, the threads get a header with the new timestamp and so a fresh nonce
// space.
#[test]
fn template_follows_clock_and_status_reports_expected_time() {
    let node = unminable();
    let config = MinerConfig { share: CpuShare::new(0.5).unwrap(), ..paid(2) };
    let (miner, task) = mine(&node, config);
    let first = miner.shared.wait(None, Pacing::Unpaced).unwrap();
    let now = (node.clock)();
    assert_eq!(u64::from(first.template.time()), now);
    node.chain.clock.store(now + 7, Ordering::Relaxed);
    let latest = || miner.shared.wait(None, Pacing::Unpaced).unwrap().template;
    wait_until("the new time", || u64::from(latest().time()) == now + 7);
    assert_eq!(latest().parent(), first.template.parent());

    wait_until("a hash rate", || miner.status().hash_rate > 0.0);
    let status = miner.status();
    let work = first.template.target().work().to_f64();
    let expected = Duration::from_secs_f64(work / status.hash_rate);
    assert_eq!(status.expected_time, Some(expected));
    assert_eq!((status.blocks_found, status.stale_blocks), (0, 0));
    miner.set_enabled(false);
    wait_until("the threads to go idle", || miner.status().hash_rate == 0.0);
    assert_eq!(miner.status().expected_time, None);
    miner.stop();
    join(task).unwrap();
}

// A block that lost the race to another miner is still submitted, because the network may build on
// either.
#[test]
fn stale_block_is_stored_as_side_branch() {
    let node = Node::new();
    let (miner, task) = mine(&node, config(1));
    let reader = node.chain.reader();
    let stale = build_template_blocking(reader, None, key_hash(1), (node.clock)()).unwrap();
    node.generate(1);
    // Without a payout address the controller builds no templates, so the thread mines the one
    // published here.
    miner.shared.publish(Arc::new(stale));
    wait_until("a stale block", || miner.status().stale_blocks == 1);
    assert_eq!(miner.status().blocks_found, 0);
    assert_eq!(reader.tip().height, 1);
    assert_eq!(reader.header_count(), 3);
    miner.stop();
    join(task).unwrap();
}

// At a low difficulty all threads find a block at once. These siblings are not network forks, so
// only the first is submitted.
#[test]
fn sibling_of_own_block_is_not_submitted() {
    let node = Node::new();
    let (miner, task) = mine(&node, config(1));
    let reader = node.chain.reader();
    let work = |payee| {
        let template = build_template_blocking(reader, None, key_hash(payee), (node.clock)());
        Arc::new(template.unwrap())
    };
    let (first, second) = (work(1), work(2));
    miner.shared.publish(first);
    wait_until("a block", || miner.status().blocks_found == 1);
    miner.shared.publish(second);
    wait_until("a stale block", || miner.status().stale_blocks == 1);
    assert_eq!(reader.header_count(), 2);
    // Once the miner's block is invalidated, a new block on the same parent is submitted again.
    let own = reader.tip().hash;
    let chain = node.chain.handle();
    chain.invalidate_block_blocking(own).unwrap();
    miner.shared.publish(work(3));
    wait_until("another block", || miner.status().blocks_found == 2);
    miner.stop();
    join(task).unwrap();
}

// A stale block must not make the controller republish the template that is already current.
#[test]
fn stale_block_does_not_republish_current_template() {
    let node = unminable();
    let (miner, task) = mine(&node, paid(1));
    wait_until("work", || miner.template().is_some());
    let spec = ChainSpec::regtest();
    let parent = ParentContext {
        hash: BlockHash::from_bytes([9; 32]),
        height: 0,
        latest_time: spec.genesis.time,
        base: spec.genesis.bits,
        latest_time_before: None,
        median_time_past: spec.genesis.time,
    };
    let now = (node.clock)();
    let easy = Template::assemble(&spec, parent, Vec::new(), PubkeyHash::ZERO, now).unwrap();
    let easy = Arc::new(easy);
    let generation = || miner.shared.wait(None, Pacing::Unpaced).unwrap().generation;
    miner.shared.publish(Arc::clone(&easy));
    let first = generation();
    wait_until("a stale block", || miner.status().stale_blocks == 1);
    // Once the second stale block is counted, the controller has finished handling the first.
    miner.shared.publish(easy);
    wait_until("a second stale block", || miner.status().stale_blocks == 2);
    assert_eq!(generation(), first + 1);
    miner.stop();
    join(task).unwrap();
}

// The threads must not keep mining on the old tip while the mempool is busy.
#[test]
fn empty_template_is_mined_while_mempool_is_busy() {
    let (node, tx) = unminable_with_tx();
    node.submit_tx(&tx);
    let held = node.mempool().hold_blocking();
    let (miner, task) = mine(&node, paid(1));
    let count = || Some(miner.template()?.transactions().len());
    wait_until("an empty template", || count() == Some(0));
    wait_until("mining to start", || miner.status().running);
    drop(held);
    wait_until("a template with transactions", || count() == Some(1));
    miner.stop();
    join(task).unwrap();
}

// Starting with an empty template would leave most blocks empty on a network such as regtest.
#[test]
fn fast_blocks_wait_for_mempool_selection() {
    let node = Node::new();
    node.submit_tx(&node.spendable_tx());
    let held = node.mempool().hold_blocking();
    let (miner, task) = mine(&node, paid(1));
    sleep_briefly();
    assert!(miner.template().is_none());
    drop(held);
    wait_until("a block", || miner.status().blocks_found > 0);
    miner.stop();
    join(task).unwrap();
    let hash = node.chain.reader().hash_at(2).unwrap();
    let block = node.chain.reader().block(&hash).unwrap().unwrap();
    assert_eq!(block.transactions.len(), 2);
}

// If no template can be built, the threads must not keep mining the previous one.
#[test]
fn threads_idle_without_template() {
    let node = unminable();
    let (miner, task) = mine(&node, paid(1));
    wait_until("mining to start", || miner.status().running);
    // Header timestamps overflow in 2106.
    let now = node.chain.clock.swap(u64::from(u32::MAX) + 1, Ordering::Relaxed);
    wait_until("the threads to go idle", || !miner.status().running && miner.template().is_none());
    node.chain.clock.store(now, Ordering::Relaxed);
    wait_until("mining to resume", || miner.status().running);
    miner.stop();
    join(task).unwrap();
}

// The threads must not mine blocks that the chain would reject as too far in the future.
#[test]
fn threads_idle_at_future_time_limit() {
    let node = Node::with_spec(ChainSpec {
        name: "unit".into(),
        max_future_drift: 2,
        ..ChainSpec::regtest()
    });
    let (miner, task) = mine(&node, paid(1));
    let height = || node.chain.reader().tip().height;
    wait_until("the future time limit", || miner.template().is_none() && height() >= 5);
    let limit = height();
    node.chain.clock.fetch_add(5, Ordering::Relaxed);
    wait_until("more blocks", || height() >= limit + 10);
    miner.stop();
    join(task).unwrap();
    assert_eq!(miner.status().blocks_found, u64::from(height()));
}

/// Returns the name and nice value of each thread in this process.
#[cfg(target_os = "linux")]
fn niceness_of_threads() -> Vec<(String, i32)> {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let stats = tasks.filter_map(|task| {
        // The thread may have exited since the directory was listed.
        std::fs::read_to_string(task.ok()?.path().join("stat")).ok()
    });
    let fields = stats.map(|stat| {
        // The name is in parentheses, and the nice value is the 17th field after it (proc(5)).
        let (front, rest) = stat.rsplit_once(')').unwrap();
        let name = front.split_once('(').unwrap().1.to_owned();
        let niceness = rest.split_whitespace().nth(16).unwrap();
        (name, niceness.parse().unwrap())
    });
    fields.collect()
}

// The configured nice value must not apply to the controller or to any other thread.
#[cfg(target_os = "linux")]
#[test]
fn nice_value_applies_only_to_mining_threads() {
    // No thread gets a lower value than the one that the tests were started with.
    let inherited = rustix::process::getpriority_process(None).unwrap();
    let configured = (inherited + 1).clamp(13, 19);
    let node = unminable();
    let config =
        MinerConfig { niceness: Niceness::new(configured.try_into().unwrap()).unwrap(), ..paid(2) };
    let (miner, task) = mine(&node, config);
    let nice = || {
        let mut threads = niceness_of_threads();
        threads.retain(|(_, niceness)| *niceness == configured);
        // Under `nice -n 19`, every thread has that value.
        threads.retain(|(name, _)| inherited < configured || name.starts_with("miner-"));
        threads.sort();
        threads
    };
    let expected = ["miner-0", "miner-1"].map(|name| (name.to_owned(), configured));
    wait_until("two nice threads", || nice() == expected);
    miner.stop();
    join(task).unwrap();
}

// Block validation runs at a lower priority, so that it does not delay requests to the node.
#[cfg(target_os = "linux")]
#[test]
fn block_validation_threads_have_lower_priority() {
    let _node = Node::new();
    wait_until("the validation threads to start", || {
        let mut threads = niceness_of_threads();
        threads.retain(|(name, _)| name == "chain" || name.starts_with("scripts-"));
        let yields = |(_, niceness): &(String, i32)| *niceness >= i32::from(BACKGROUND_NICENESS);
        threads.len() >= 2 && threads.iter().all(yields)
    });
}

// Two miners on one chain hash different headers even if they pay the same key.
#[test]
fn competing_miners_both_find_blocks() {
    let node = Node::new();
    let miners = [mine(&node, paid(1)), mine(&node, paid(1))];
    wait_until("two blocks from each miner", || {
        let mut miners = miners.iter();
        miners.all(|(miner, _)| miner.status().blocks_found >= 2)
    });
    for (miner, task) in miners {
        miner.stop();
        join(task).unwrap();
    }
}

// S2: a panic in one mining thread stops the others and is returned by `MinerTask::join`.
/// Covers scenario S2.
#[test]
fn mining_thread_panic_is_returned_by_join() {
    let node = Node::new();
    let (miner, task) = mine(&node, config(2));
    let now = (node.clock)();
    let template = build_template_blocking(node.chain.reader(), None, key_hash(1), now).unwrap();
    miner.shared.publish(Arc::new(template.broken()));
    assert_eq!(join(task), Err(MinerError::WorkerPanicked));
}

fn paced(node: &Node, config: MinerConfig, rate: &str) -> (MinerHandle, MinerTask) {
    let (miner, task) = mine(node, MinerConfig { enabled: false, ..config });
    miner.set_hash_rate(Some(rate.parse().unwrap()));
    miner.set_enabled(true);
    (miner, task)
}

#[test]
fn guest_share_falls_with_the_difficulty_and_limits_the_requested_rate() {
    let mut spec = ChainSpec {
        name: "unit".into(),
        retarget: Retarget::Exponential { half_life: 6000, stall_after: 7200, stall_doubling: 600 },
        ..ChainSpec::regtest()
    };
    spec.genesis.bits = CompactTarget(0x2000_ffff);
    let node = Node::with_spec(spec);
    let chain = node.chain.reader();
    let share = || Some(guest_share(chain.spec(), &chain.parent_context()));
    let config = MinerConfig { guest: Some(GuestMining::Share), ..paid(1) };
    let (miner, task) = paced(&node, config, "1M");
    let first_share = share();
    assert_eq!(miner.target_hash_rate(), first_share);

    // These blocks come years after the genesis block.
    node.generate(2);
    assert!(share() < first_share);
    wait_until("the new share", || miner.target_hash_rate() == share());
    miner.set_hash_rate(None);
    assert_eq!(miner.target_hash_rate(), share());
    let paused = "0".parse().ok();
    miner.set_hash_rate(paused);
    assert_eq!(miner.target_hash_rate(), paused);
    miner.stop();
    join(task).unwrap();
}

// A loaded machine can only lower the number of hashes, so the bounds do not depend on timing.
#[test]
fn paced_miner_counts_every_hash_and_never_exceeds_its_rate() {
    let node = Node::new();
    let begin = Instant::now();
    let (miner, task) = paced(&node, paid(2), "400");
    wait_until("400 hashes", || miner.shared.total_hashes() >= 400);
    miner.stop();
    join(task).unwrap();
    let hashes = miner.shared.total_hashes() as f64;
    assert!(hashes <= 400.0 * begin.elapsed().as_secs_f64());
    // Every second hash solves a regtest block. The bound is six standard deviations.
    let status = miner.status();
    let blocks = (status.blocks_found + status.stale_blocks) as f64;
    assert!((blocks - hashes / 2.0).abs() < 3.0 * hashes.sqrt(), "{blocks} in {hashes}");
}

#[test]
fn rate_of_zero_pauses_and_no_rate_removes_pacing() {
    let node = Node::new();
    let (miner, task) = paced(&node, paid(2), "0");
    sleep_briefly();
    assert!(miner.template().is_none() && miner.keeps_rate());
    assert_eq!((miner.shared.total_hashes(), miner.status().threads), (0, 1));
    miner.set_hash_rate(Some("100".parse().unwrap()));
    wait_until("a paced block", || miner.status().blocks_found > 0);
    miner.set_hash_rate(Some("0".parse().unwrap()));
    wait_until("the pause", || {
        let status = miner.status();
        !status.running && status.hash_rate == 0.0 && miner.template().is_none()
    });
    assert_eq!(miner.shared.hashes.load(Ordering::Relaxed), 0);
    miner.set_hash_rate(None);
    wait_until("unpaced hashes", || miner.shared.hashes.load(Ordering::Relaxed) > 0);
    assert_eq!(miner.status().threads, 2);
    miner.stop();
    join(task).unwrap();
}

// At this rate a block is nearly always on its way to the chain.
#[test]
fn no_block_follows_a_pause() {
    let node = Node::new();
    let (miner, task) = paced(&node, paid(1), "0");
    let height = || node.chain.reader().tip().height;
    for _ in 0..5 {
        let before = height();
        miner.set_hash_rate(Some("1M".parse().unwrap()));
        wait_until("a block", || height() > before);
        miner.set_hash_rate(Some("0".parse().unwrap()));
        miner.wait_for_pause();
        let paused_at = height();
        sleep_briefly();
        assert_eq!(height(), paused_at);
    }
    miner.stop();
    join(task).unwrap();
}

#[test]
fn solution_that_is_not_due_is_discarded_when_the_tip_changes() {
    let node = Node::new();
    let (miner, task) = paced(&node, paid(1), "0.000001");
    for _ in 0..5 {
        let tip = node.generate(1)[0].hash();
        wait_until("work on the tip", || miner.template().is_some_and(|work| work.parent() == tip));
        sleep_briefly();
    }
    miner.stop();
    join(task).unwrap();
    let status = miner.status();
    assert_eq!((status.blocks_found, status.stale_blocks), (0, 0));
}

#[test]
fn unreachable_rate_is_reported() {
    let node = unminable();
    let share = CpuShare::new(0.01).unwrap();
    let (miner, task) = paced(&node, MinerConfig { share, ..paid(1) }, "10G");
    wait_until("the miner to fall behind", || !miner.keeps_rate());
    miner.set_hash_rate(Some("0".parse().unwrap()));
    assert!(miner.keeps_rate());
    miner.stop();
    join(task).unwrap();
}
