//! Two halves of a network joined by a poor link: 500 ms round trips, packet loss, duplication,
//! reordering and half-open connections. Sync and relay must still complete.

use std::time::{Duration, Instant};

use crate::cable::LinkConditions;
use crate::group::{
    Spec, agree, assert_links_live, assert_memory, assert_transaction_propagates, connected,
    connections, end, number,
};
use crate::lan::Lan;
use crate::support::{Node, eventually};

/// 500 ms round-trip time, 1 % loss, 1 % duplication and 2 % reordering.
const BAD: LinkConditions = LinkConditions {
    cut: false,
    delay: Duration::from_millis(250),
    lost: 10,
    duplicated: 10,
    late: 20,
};

/// Length of the chain that the far half must download.
const BLOCKS: u32 = 1_500;
/// Blocks relayed across the link per round; `make real-network` runs several rounds.
const RELAYED_BLOCKS: usize = 10;

/// ```text
/// 0  1 ══ lossy link ══ 2  3
/// ```
///
/// Covers scenario P18.
#[test]
fn sync_and_relay_work_over_a_slow_lossy_link() {
    let Some(lan) = Lan::in_halves(4) else {
        return;
    };
    lan.cable().set(BAD);
    let spec = Spec::with_spacing("regtest", 5);
    let node = |host| lan.node(host, &spec.path(), &["--no-mine"]);
    let mut nodes: Vec<Node> = vec![node(0), node(1)];
    nodes.iter_mut().for_each(|node| node.up(&[]));
    let payee = nodes[0].ok(&["create-wallet"]);
    let payee = payee.strip_prefix("New address: ").expect("the address");
    nodes[0].generate(BLOCKS, payee);

    // --- Initial block download. The first far node can sync only over the lossy link.
    let start = Instant::now();
    for host in [2, 3] {
        let mut far = node(host);
        far.up(&[]);
        nodes.push(far);
        agree(120, "the chain crosses the link", &nodes);
        if host == 2 {
            let took = start.elapsed().as_secs_f64();
            println!("lossy link: {BLOCKS} blocks crossed it in {took:.1} s");
        }
    }
    connected(60, "all are connected", &nodes, 3);

    // --- Block relay in both directions.
    let mut delays = Vec::new();
    for number in 0..RELAYED_BLOCKS * number("QUARRY_TEST_ROUNDS", 1) {
        nodes[number * 2 % 4].generate(1, payee);
        delays.push(agree(60, "a block crosses the link", &nodes));
    }
    delays.sort_by(f64::total_cmp);
    println!(
        "lossy link: {} blocks, on all nodes after {:.1} s (median), {:.1} s (the slowest)",
        delays.len(),
        delays[delays.len() / 2],
        delays[delays.len() - 1]
    );
    assert_transaction_propagates(&nodes);

    // --- Both halves find blocks at once.
    nodes[0].generate(2, payee);
    nodes[3].generate(3, payee);
    agree(60, "the longer branch has won", &nodes);

    half_open(&lan, &mut nodes, payee);

    let carried = lan.cable().carried();
    println!("lossy link: {} of {} frames were lost", carried.lost, carried.frames);
    assert!(carried.lost > 0, "the link dropped no frames");
    let links = assert_links_live(&nodes, Duration::from_secs(15));
    assert_eq!(links, 6, "the network is fully connected");
    println!("lossy link: memory: {}", assert_memory(&nodes));
    end(&mut nodes);
}

/// Kills a node during a partition and restarts it right after the heal, so that its peers still
/// hold half-open connections to the old process.
fn half_open(lan: &Lan, nodes: &mut [Node], payee: &str) {
    lan.cable().set(LinkConditions { cut: true, ..BAD });
    nodes[2].kill();
    nodes[0].generate(5, payee);
    lan.cable().set(BAD);
    let start = Instant::now();
    nodes[2].up(&[]);
    agree(60, "the restarted node has what it missed", nodes);
    let took = start.elapsed().as_secs_f64();
    let restarted = &nodes[2];
    eventually(60, "it is connected to all again", || connections(restarted) == 3);
    println!("lossy link: a node killed during a partition synced {took:.1} s after its restart");
    restarted.generate(1, payee);
    agree(60, "the restarted node's block propagates", nodes);
}
