//! A network of mining nodes, one per network namespace, goes through late joins, restarts,
//! partitions and frozen processes. It must converge after each.

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::cable::LinkConditions;
use crate::group::{
    Spec, agree, assert_links_live, assert_memory, assert_transaction_propagates, connected,
    connections, end, highest, number,
};
use crate::lan::Lan;
use crate::support::{Node, eventually};

/// Default number of nodes; `make real-network` uses more.
const NODES: usize = 6;
/// Default number of partitions.
const ROUNDS: usize = 1;

/// Timing of a run. All values are in seconds, except `late`, the height at which the last node
/// joins.
struct Times {
    spacing: u32,
    late: u64,
    cuts: &'static [u64],
    freeze: u64,
}

const SHORT: Times = Times { spacing: 2, late: 8, cuts: &[15], freeze: 12 };

/// Timing of long runs. The freeze and some partitions outlast the connections, which time out
/// after 20 to 40 s of silence.
const LONG: Times = Times { spacing: 5, late: 40, cuts: &[20, 60, 120], freeze: 75 };

/// ```text
/// 0 … n/2 ══ cable ══ n/2+1 … n      every node mines; the last one joins late
/// ```
///
/// Covers scenario P17.
#[test]
fn network_converges_after_joins_restarts_partitions_and_freezes() {
    let (count, rounds) =
        (number("QUARRY_TEST_NODES", NODES), number("QUARRY_TEST_ROUNDS", ROUNDS));
    let times = if rounds > ROUNDS { LONG } else { SHORT };
    let Some(lan) = Lan::in_halves(count) else {
        return;
    };
    let spec = Spec::with_spacing("dev", times.spacing);
    // All miners together use about half a core.
    let share = format!("{:.3}", 0.5 / count as f64);
    // At the default niceness, other processes could starve the miners, and difficulty would lag
    // behind the lost hash rate.
    let flags = ["--threads", "1", "--cpu-share", &share, "--miner-nice", "0"];
    let node = |host| lan.node(host, &spec.path(), &flags);
    let mut nodes: Vec<Node> = (0..count - 1).map(node).collect();
    // Networks of up to 10 nodes are fully connected.
    let least = u64::try_from(count - 1).expect("the value is small").min(8);
    let report = |what: String| println!("{count} nodes: {what}");

    let start = Instant::now();
    nodes.iter_mut().for_each(|node| node.spawn(&[]));
    nodes.iter().for_each(Node::await_ready);
    connected(120, "they find each other", &nodes, least.min(least - 1));
    let elapsed_seconds = start.elapsed().as_secs_f64();
    report(format!("connected {elapsed_seconds:.1} s after the start"));
    eventually(300, "blocks for the late joiner", || nodes[0].height() >= times.late);
    agree(60, "one tip at first", &nodes);

    // --- A late joiner.
    let mut late = node(count - 1);
    let height = highest(&nodes);
    let start = Instant::now();
    late.up(&[]);
    eventually(60, "the late joiner has the chain", || late.height() >= height);
    let elapsed_seconds = start.elapsed().as_secs_f64();
    report(format!("a late joiner had {height} blocks {elapsed_seconds:.1} s after its start"));
    nodes.push(late);
    agree(60, "one tip with the late joiner", &nodes);

    restart_all(&mut nodes, least, &report);
    for round in 0..rounds {
        let lasts = times.cuts[round % times.cuts.len()];
        cut(&lan, &nodes, lasts, &report);
        connected(60, "connected again after a cut", &nodes, least);
    }
    freeze(&nodes, times.freeze, least, &report);

    // --- Final checks.
    let took = agree(60, "one tip at the end", &nodes);
    let height = highest(&nodes);
    report(format!("one tip at height {height} ({took:.1} s)"));
    let polls = Duration::from_secs(u64::from(times.spacing.max(5)) * 2 + 2);
    let links = assert_links_live(&nodes, polls);
    report(format!("all {links} links live"));
    assert_transaction_propagates(&nodes);
    report(format!("memory: {}", assert_memory(&nodes)));
    end(&mut nodes);
}

/// Restarts each node in turn, alternating between graceful shutdown and SIGKILL.
fn restart_all(nodes: &mut [Node], least: u64, report: &impl Fn(String)) {
    let mut slowest: f64 = 0.0;
    for host in 0..nodes.len() {
        if host % 2 == 0 {
            nodes[host].stop();
        } else {
            nodes[host].kill();
        }
        let height = nodes[(host + 1) % nodes.len()].height();
        let start = Instant::now();
        nodes[host].up(&[]);
        let node = &nodes[host];
        eventually(60, "a restarted node is back", || {
            node.height() >= height && connections(node) >= least
        });
        slowest = slowest.max(start.elapsed().as_secs_f64());
    }
    let took = agree(60, "one tip after the restarts", nodes);
    report(format!(
        "all restarted, each back after {slowest:.1} s at most; one tip {took:.1} s later"
    ));
}

/// Silently drops all traffic between the two halves for `lasts` seconds.
///
/// ```text
/// ── a1 … am      the near half
///  └ b1 … bn      the far half; the one with the most work stays
/// ```
fn cut(lan: &Lan, nodes: &[Node], lasts: u64, report: &impl Fn(String)) {
    let (near, far) = (&nodes[0], &nodes[nodes.len() - 1]);
    agree(60, "one tip before a cut", nodes);
    let start = Instant::now();
    lan.cable().set(LinkConditions { cut: true, ..LinkConditions::default() });
    let before = near.height().max(far.height());
    eventually(180, "both halves mine on", || {
        near.height() >= before + 2 && far.height() >= before + 2
    });
    sleep(Duration::from_secs(lasts).saturating_sub(start.elapsed()));
    let (near_tip, far_tip) = (near.tip(), far.tip());
    for (node, tip) in [(near, &far_tip), (far, &near_tip)] {
        assert!(node.rpc("getblockheader", &[tip]).is_err(), "a block crossed the partition");
    }
    let lasted = start.elapsed().as_secs_f64();
    lan.cable().set(LinkConditions::default());
    let took = agree(120, "one tip after a cut", nodes);
    report(format!("partitioned for {lasted:.0} s; converged {took:.1} s after the heal"));
}

/// Suspends one node with SIGSTOP for `lasts` seconds, leaving its connections open.
fn freeze(nodes: &[Node], lasts: u64, least: u64, report: &impl Fn(String)) {
    let frozen = &nodes[1];
    let before = nodes[0].height();
    let start = Instant::now();
    frozen.process().signal("-STOP");
    sleep(Duration::from_secs(lasts));
    eventually(120, "the others mine on", || nodes[0].height() >= before + 2);
    let (lasted, height) = (start.elapsed().as_secs_f64(), nodes[0].height());
    frozen.process().signal("-CONT");
    let thawed = Instant::now();
    eventually(60, "the thawed node has the chain", || {
        frozen.rpc("getblockcount", &[]).is_ok_and(|own| own.as_u64() >= Some(height))
    });
    let took = thawed.elapsed().as_secs_f64();
    connected(60, "all are connected after the freeze", nodes, least);
    report(format!("frozen for {lasted:.0} s; had the chain {took:.1} s after it was thawed"));
}
