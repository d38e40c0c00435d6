//! `quarry network`: the nodes converge on one tip, can be partitioned and reconnected, and exit
//! with their supervisor.

use std::path::PathBuf;

use serde_json::Value;
use test_support::cli::{DataDir, Node, wait_until};

struct Network {
    datadir: DataDir,
    program: Node,
}

impl Network {
    fn start(more: &[&str]) -> Self {
        Self::start_in(DataDir::new(), more)
    }

    fn start_in(datadir: DataDir, more: &[&str]) -> Self {
        let program = datadir
            .spawn(&[&["network", "--json", "--dashboard-listen", "127.0.0.1:0"], more].concat());
        Self { datadir, program }
    }

    fn node_dir(&self, node: usize) -> PathBuf {
        self.datadir.file(&format!("network/node-{node}"))
    }

    /// Runs a command with a node's data directory and returns its standard output, which is empty
    /// if the node is not up yet.
    fn ask(&self, node: usize, words: &[&str]) -> String {
        let datadir = self.node_dir(node);
        let datadir = ["--datadir", datadir.to_str().expect("valid UTF-8")];
        let run = self.datadir.run(&[&datadir, words].concat());
        run.stdout.trim_end().to_owned()
    }

    fn wait_for_peers(&self, nodes: usize) {
        wait_until("every node is connected to every other", || {
            let peers = (nodes - 1).to_string();
            (1..=nodes).all(|node| self.ask(node, &["rpc", "getconnectioncount"]) == peers)
        });
    }

    fn tip(&self, node: usize) -> String {
        self.ask(node, &["rpc", "getbestblockhash"])
    }

    fn wait_for_tip(&self, nodes: &[usize], tip: &str) {
        wait_until("the nodes have one tip", || nodes.iter().all(|node| self.tip(*node) == tip));
    }

    /// Waits until all nodes have shut down gracefully, and checks that `verify-chain` can open
    /// each database.
    fn assert_stopped(&self, nodes: usize, chain: &str) {
        for node in 1..=nodes {
            let file = self.node_dir(node).join(format!("{chain}/node.json"));
            wait_until("the nodes have stopped", || !file.exists());
            let verify = ["network", "exec", &node.to_string(), "--", "verify-chain"];
            wait_until("the database is closed and intact", || {
                self.datadir.run(&verify).status == 0
            });
        }
    }
}

/// ```text
/// 0 - 1 - 2 - 3          nodes 1 and 2
///           \ 3' - 4'    nodes 3 and 4; all nodes after healing
/// ```
#[test]
fn partition_forks_the_chain_and_healing_reorgs_it() {
    let mut network = Network::start(&["--num-nodes", "4", "--no-mine"]);
    network.wait_for_peers(4);
    // The parent data directory has no chain or node itself.
    for command in ["status", "peers", "mine 1", "--chain dev mine 1"] {
        let words: Vec<_> = command.split(' ').collect();
        let alone = network.datadir.run(&words);
        alone.fails(
            1,
            &["`quarry network` is running", "network exec 1 -- status`", "network down`"],
        );
    }
    let wallet = network.datadir.file("wallet.json");
    assert!(!wallet.exists(), "a failed `mine` created a wallet");
    let regtest = ["--chain", "regtest", "mine", "1"];
    network.datadir.run(&regtest).ok();
    network.ask(2, &["mine", "2"]);
    network.wait_for_tip(&[1, 2, 3, 4], &network.tip(2));

    let cut = network.datadir.run(&["network", "cut"]).ok();
    assert_eq!(cut, "cut: nodes 1-2 | 3-4");
    network.datadir.run(&["network", "cut"]).ok();
    network.ask(1, &["mine", "1"]);
    network.ask(4, &["mine", "2"]);
    let (loses, wins) = (network.tip(1), network.tip(4));
    network.wait_for_tip(&[1, 2], &loses);
    network.wait_for_tip(&[3, 4], &wins);
    assert_ne!(loses, wins);

    // The supervisor prints each change.
    let mut reported = network.program.lines().map(|line| {
        let change: Value = serde_json::from_str(&line).expect("JSON on each line");
        change
    });
    assert!(reported.any(|change| change["tip"] == loses.as_str()));
    let healed = network.datadir.run(&["network", "heal"]).ok();
    assert!(healed.starts_with("healed"), "{healed}");
    let again = network.datadir.run(&["network", "heal"]).ok();
    assert!(again.starts_with("not cut"), "{again}");
    network.wait_for_tip(&[1, 2, 3, 4], &wins);
    network.wait_for_peers(4);
    let reorg = reported.find(|change| change["replaced"] == 1);
    assert_eq!(reorg.expect("the reorg is reported")["tip"], wins.as_str());

    network.program.signal("-TERM");
    assert_eq!(network.program.wait(), Some(0));
    network.assert_stopped(4, "dev");
    let gone = network.datadir.run(&["network", "heal"]);
    gone.fails(1, &["no network is running", "start one with"]);
    let alone = network.datadir.run(&["peers"]);
    alone.fails(1, &["start one with", " up`"]);
}

/// A double spend with the nodes' own commands: one coin pays a shop in one partition and another
/// recipient in the partition that wins.
#[test]
fn double_spend_across_a_partition_reverses_the_losing_payment() {
    let network = Network::start(&["--nodes", "2", "--no-mine"]);
    network.wait_for_peers(2);
    network.ask(1, &["mine", "1"]);
    network.wait_for_tip(&[1, 2], &network.tip(1));
    let buyer = network.ask(1, &["list-addresses"]);
    let [one, two] = [1, 2].map(|node| network.node_dir(node).join("wallet.json"));
    std::fs::copy(one, two).expect("copy the wallet");
    let [shop, other] = [(); 2].map(|()| network.datadir.new_address());

    network.datadir.run(&["network", "cut"]).ok();
    for (node, payee, blocks) in [(1, &shop, "1"), (2, &other, "2")] {
        let pay = ["send", "--from", &buyer, "--to", payee, "--amount", "50"];
        let paid = network.ask(node, &pay);
        assert!(paid.starts_with("Success!"), "{paid}");
        network.ask(node, &["mine", blocks]);
    }
    let owns = |payee: &str, amount: &str| {
        let output = network.ask(1, &["get-balance", "--address", payee]);
        output.lines().next() == Some(&format!("Balance of '{payee}': {amount}"))
    };
    assert!(owns(&shop, "50") && owns(&other, "0"));

    let wins = network.tip(2);
    // `network heal` returns only after the nodes converge, so the next query sees the reorg.
    network.datadir.run(&["network", "heal"]).ok();
    assert!(owns(&shop, "0") && owns(&other, "50"));
    assert_eq!(network.tip(1), wins);

    network.ask(2, &["rpc", "stop"]);
    let alone = network.datadir.run(&["network", "cut"]);
    alone.fails(1, &["only one running node", "node 2 is stopped"]);
}

#[test]
fn regtest_network_does_not_mine_and_cut_needs_no_chain_flag() {
    let datadir = DataDir::new();
    datadir.run(&["--chain", "regtest", "mine", "1"]).ok();
    let network = Network::start_in(datadir, &["--chain", "regtest", "--nodes", "2"]);
    network.wait_for_peers(2);
    // The chain in the parent data directory does not belong to any of the nodes.
    let beside = network.datadir.run(&["--chain", "regtest", "status"]);
    assert!(beside.stderr.contains("the data directory's own chain"), "{beside:?}");
    // Continuous mining is off by default on regtest.
    let status = network.ask(1, &["status"]);
    assert!(status.contains("Mining       off"), "{status}");
    // `network cut` finds the nodes without --chain.
    let cut = network.datadir.run(&["network", "cut"]).ok();
    assert_eq!(cut, "cut: nodes 1 | 2");
}

#[test]
fn mining_nodes_converge_and_exit_when_the_supervisor_is_killed() {
    let mut network = Network::start(&["--nodes", "2", "--block-time", "1s"]);
    // Compare a fixed height, because the newest blocks may still be reorganised.
    wait_until("both nodes have the same blocks", || {
        let [one, other] = [1, 2].map(|node| network.ask(node, &["rpc", "getblockhash", "3"]));
        !one.is_empty() && one == other
    });
    let again = network.datadir.run(&["network", "--nodes", "2"]);
    again.fails(1, &["is running in", "already"]);
    network.program.signal("-KILL");
    assert_eq!(network.program.wait(), None);
    network.assert_stopped(2, "lab-1s");
}
