//! Transfer of a 480 KB block over slow links: `make bench-slow-link`, about two minutes.
//!
//! The receivers lack the block's transactions. The block should cross each link within 1.3 times
//! its sending time plus three round trips, where a round trip is twice the configured latency. No
//! node should receive more than 1.2 times its size. A missed limit is reported, and is no error.
//!
//! - `QUARRY_BENCH`: the cases to run. A word selects the case of that name, or all cases with that
//!   part in their name, as in `QUARRY_BENCH="pair-1mbit-2s triangle 10mbit"`.
//! - `QUARRY_BEFORE`: an older `quarry` binary, which is measured first.

use std::env;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use quarry_rpc::Client;
use tempfile::TempDir;
use test_support::bench::node;
use test_support::harness;
use test_support::shaped_network::{FLAGS, Link, Network, Traffic};

const CHAIN: &str = "regtest";
const BLOCK_BYTES: u64 = 480_000;
/// The most that a node should receive, as a multiple of the block's size.
const MAX_COPIES: f64 = 1.2;
/// Timeout for the block to reach every node. The longest time limit is 76 s.
const TIMEOUT: Duration = Duration::from_secs(100);
/// A case with a shorter time limit runs alone, because the work of other nodes would distort it.
const FAST_CASE: Duration = Duration::from_secs(2);
/// Interval between the starts of concurrent cases, so that their blocks are not mined at once.
const STAGGER: Duration = Duration::from_millis(300);

/// Nodes and their links. Node 0 mines the block.
struct Topology {
    name: &'static str,
    nodes: usize,
    edges: &'static [(usize, usize)],
    /// Links between node 0 and the farthest node.
    hops: u32,
}

const PAIR: Topology = Topology { name: "pair", nodes: 2, edges: &[(0, 1)], hops: 1 };
const LINE: Topology =
    Topology { name: "line", nodes: 4, edges: &[(0, 1), (1, 2), (2, 3)], hops: 3 };
const TRIANGLE: Topology =
    Topology { name: "triangle", nodes: 3, edges: &[(0, 1), (0, 2), (1, 2)], hops: 1 };

struct Case {
    name: String,
    topology: &'static Topology,
    link: Link,
}

impl Case {
    fn new(topology: &'static Topology, bandwidth: Option<u64>, latency_ms: u64) -> Self {
        let latency = Duration::from_millis(latency_ms);
        let rate = match bandwidth {
            None => "unlimited".to_owned(),
            Some(bits @ ..1_000_000) => format!("{}kbit", bits / 1_000),
            Some(bits) => format!("{}mbit", bits / 1_000_000),
        };
        let delay = match latency_ms {
            ..1_000 => format!("{latency_ms}ms"),
            _ => format!("{}s", latency.as_secs_f64()),
        };
        Self {
            name: format!("{}-{rate}-{delay}", topology.name),
            topology,
            link: Link { bandwidth, latency },
        }
    }

    fn matches(&self, word: &str) -> bool {
        self.name == word || self.name.split('-').any(|part| part == word)
    }

    /// Returns the time limit for a block of `size` bytes. Each hop adds the limit of one link.
    fn limit(&self, size: u64) -> Duration {
        let per_hop = self.link.sending_time(size).mul_f64(1.3) + 3 * self.link.round_trip();
        self.topology.hops * per_hop
    }

    fn is_fast(&self) -> bool {
        self.limit(BLOCK_BYTES) < FAST_CASE
    }
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for bandwidth in [10_000_000, 1_000_000, 200_000] {
        cases.extend([0, 50, 2_000].map(|latency| Case::new(&PAIR, Some(bandwidth), latency)));
    }
    cases.push(Case::new(&PAIR, None, 2_000));
    for topology in [&LINE, &TRIANGLE] {
        cases.extend([1_000_000, 200_000].map(|bits| Case::new(topology, Some(bits), 50)));
    }
    cases
}

fn main() {
    let chosen = env::var("QUARRY_BENCH").unwrap_or_default();
    let words: Vec<&str> = chosen.split_whitespace().collect();
    let mut cases = cases();
    for word in &words {
        assert!(
            cases.iter().any(|case| case.matches(word)),
            "'{word}' in QUARRY_BENCH matches no case: expected a name or part of one from {:?}",
            Vec::from_iter(cases.iter().map(|case| &case.name))
        );
    }
    cases.retain(|case| words.is_empty() || words.iter().any(|word| case.matches(word)));

    let before = env::var_os("QUARRY_BEFORE").map(PathBuf::from);
    let programs = before.into_iter().map(|path| ("before", path));
    for (name, program) in programs.chain([("now", PathBuf::from(harness::binary()))]) {
        println!("{name}: {}\n", program.display());
        print_table(&cases, &program);
    }
}

fn print_table(cases: &[Case], program: &Path) {
    println!(
        "| Case | Sending time | Limit | Arrival | In time | Received | Sent | \
         Within {MAX_COPIES}× |"
    );
    println!("|---|--:|--:|--:|---|--:|--:|---|");
    let (fast, slow): (Vec<_>, Vec<_>) = cases.iter().partition(|case| case.is_fast());
    for case in fast {
        println!("{}", Setup::new(case, program).measure());
    }
    // Starting a node takes CPU time, so all nodes start before the first measurement.
    let setups = concurrently(slow, Duration::ZERO, |case| Setup::new(case, program));
    for row in concurrently(setups, STAGGER, Setup::measure) {
        println!("{row}");
    }
    println!(
        "\nThe sending time is for one link. A round trip is twice the latency, and the limit of \
         the line covers three links.\nReceived and Sent are the most traffic towards any node, \
         counted by that node and by its peers.\n"
    );
}

/// Runs `work` on each item in its own thread, starting one thread per `interval`.
fn concurrently<T: Send, R: Send>(
    items: Vec<T>,
    interval: Duration,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for item in items {
            threads.push(scope.spawn(|| work(item)));
            thread::sleep(interval);
        }
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.expect("the case runs")).collect()
    })
}

/// The connected nodes of one case.
struct Setup<'a> {
    case: &'a Case,
    network: Network,
    /// Each process is killed before its directory is removed.
    _nodes: Vec<(harness::Process, TempDir)>,
}

impl<'a> Setup<'a> {
    fn new(case: &'a Case, program: &Path) -> Self {
        let start = |_| {
            let dir = TempDir::new().expect("a temporary directory");
            (node::start_program(program, dir.path(), CHAIN, &FLAGS), dir)
        };
        let nodes: Vec<_> = (0..case.topology.nodes).map(start).collect();
        let clients =
            nodes.iter().map(|(_, dir)| node::wait(|| Client::find(&dir.path().join(CHAIN)).ok()));
        let network = Network::new(clients.collect(), case.link);
        network.connect(case.topology.edges);
        Self { case, network, _nodes: nodes }
    }

    /// Transfers a block and returns the case's row of the table.
    fn measure(self) -> String {
        let block = self.network.mine(BLOCK_BYTES);
        let transfer = self.network.measure(&block, TIMEOUT);
        let limit = self.case.limit(block.size);
        let copies = |count: fn(Traffic) -> u64| {
            let most = transfer.traffic.iter().copied().map(count).max();
            most.unwrap_or(0) as f64 / block.size as f64
        };
        let is_within_size = copies(Traffic::bytes) <= MAX_COPIES;
        let cells = [
            self.case.name.clone(),
            seconds(self.case.link.sending_time(block.size)),
            seconds(limit),
            transfer.arrival.map_or_else(|| format!("over {} s", TIMEOUT.as_secs()), seconds),
            yes_or_no(transfer.arrival.is_some_and(|arrival| arrival <= limit)),
            format!("{:.2}×", copies(|traffic| traffic.received)),
            format!("{:.2}×", copies(|traffic| traffic.sent)),
            yes_or_no(transfer.arrival.is_some() && is_within_size),
        ];
        format!("| {} |", cells.join(" | "))
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

fn yes_or_no(is_met: bool) -> String {
    if is_met { "yes" } else { "**no**" }.to_owned()
}
