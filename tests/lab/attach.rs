//! `quarry network attach`, on plain `quarry up` nodes.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::{fs, io, thread};

use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, wait_until};

use super::support::{Lab, send};

/// A chain with a fixed difficulty, named `lab`.
const CHAIN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/lab.toml");
const TOKEN: &str = "a-token-of-this-installation";

/// A place for a node. Like a DNS name, `address` leads to the node's RPC, whose port changes with
/// each start, as its other ports do.
struct Host {
    node: Option<Node>,
    datadir: DataDir,
    address: SocketAddr,
    rpc: Arc<Mutex<Option<SocketAddr>>>,
}

impl Host {
    fn new(name: &str, rpc_auth: &str) -> Self {
        let mut datadir = DataDir::new();
        datadir.set("QUARRY_CHAIN", CHAIN);
        datadir.set("QUARRY_NODE_NAME", name);
        datadir.set("QUARRY_RPC_AUTH", rpc_auth);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let host = Self {
            node: None,
            datadir,
            address: listener.local_addr().unwrap(),
            rpc: Arc::default(),
        };
        let rpc = Arc::clone(&host.rpc);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let rpc = *rpc.lock().unwrap();
                if let Some(server) = rpc.and_then(|rpc| TcpStream::connect(rpc).ok()) {
                    forward(client.try_clone().unwrap(), server.try_clone().unwrap());
                    forward(server, client);
                }
            }
        });
        host
    }

    fn start(&mut self, flags: &[&str]) {
        let flags = [&["--threads", "1", "--hash-rate", "0"], flags].concat();
        self.node = Some(self.datadir.up(&flags));
        let file = fs::read(self.datadir.file("lab/node.json")).unwrap();
        let file: Value = serde_json::from_slice(&file).unwrap();
        *self.rpc.lock().unwrap() = Some(file["rpc"].as_str().unwrap().parse().unwrap());
    }

    fn kill(&mut self) {
        *self.rpc.lock().unwrap() = None;
        self.node = None;
    }

    #[track_caller]
    fn rpc(&self, method: &str) -> Value {
        let text = self.datadir.run(&["rpc", method]).ok();
        match text.as_str() {
            "" => Value::Null,
            text => serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
        }
    }

    fn hash_rate(&self) -> f64 {
        self.rpc("getminingstatus")["target_hashrate"].as_f64().unwrap()
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        let _ = to.set_nodelay(true);
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Returns hosts whose nodes are not running, and the data directory of a lab that can reach them.
fn hosts<const N: usize>() -> ([Host; N], DataDir) {
    let mut datadir = DataDir::new();
    let credentials = datadir.json(&["rpc-auth", "lab"]);
    let rpc_auth = credentials["rpc-auth"].as_str().unwrap();
    let hosts: [Host; N] =
        std::array::from_fn(|index| Host::new(&format!("pod-{index}"), rpc_auth));
    let addresses = Vec::from_iter(hosts.iter().map(|host| host.address.to_string()));
    datadir.set("QUARRY_ATTACH", addresses.join(","));
    datadir.set("QUARRY_CHAIN", CHAIN);
    datadir.set("QUARRY_RPC_USER", "lab");
    datadir.set("QUARRY_RPC_PASSWORD", credentials["password"].as_str().unwrap());
    datadir.set("QUARRY_DASHBOARD_LISTEN", "127.0.0.1:0");
    datadir.set("QUARRY_DASHBOARD_TOKEN", TOKEN);
    (hosts, datadir)
}

fn running<const N: usize>() -> ([Host; N], DataDir) {
    let (mut hosts, datadir) = hosts();
    hosts.iter_mut().for_each(|host| host.start(&[]));
    (hosts, datadir)
}

fn attach(datadir: DataDir, flags: &str) -> Lab {
    Lab::start_in(datadir, &format!("attach {flags}"))
}

#[track_caller]
fn wait_for(lab: &Lab, key: &str, expected: Value) {
    wait_until(&format!("{key} is {expected}"), || lab.column(key) == expected);
}

#[test]
fn cut_forks_attached_nodes_and_heal_reorganises_them() {
    let (hosts, datadir) = running::<3>();
    let lab = attach(datadir, "--no-mine");
    assert_eq!(lab.column("name"), json!(["pod-0", "pod-1", "pod-2"]));
    assert_eq!(lab.column("peers"), json!([[2, 3], [1, 3], [1, 2]]));
    assert_eq!(lab.column("clock_offset"), json!([0.0, 0.0, 0.0]));
    assert_eq!(hosts[0].rpc("getallowedpeers"), Value::Null);
    assert_eq!(lab.ok("cut 1,pod-1"), "cut: nodes 1-2 | 3");
    lab.ok("mine 1");
    lab.ok("mine 3 2");
    lab.ok("wait");
    assert_eq!(hosts.each_ref().map(|host| host.rpc("getblockcount")), [1, 1, 2]);
    let winner = hosts[2].rpc("getbestblockhash");
    lab.ok("heal");
    wait_for(&lab, "tip", json!([winner, winner, winner]));
    let mut reorgs = Vec::from_iter(lab.events("reorg").iter().map(|event| event["node"].as_u64()));
    reorgs.sort_unstable();
    assert_eq!(reorgs, [Some(1), Some(2)]);
    assert_eq!(hosts[0].rpc("getallowedpeers"), Value::Null);

    hosts[1].datadir.run(&["rpc", "invalidateblock", winner.as_str().unwrap()]).ok();
    lab.run("wait --timeout 100ms").fails(1, &["node 2 has tip", "at height 1, but node 1"]);
    wait_until("the lab shows why node 2 stays behind", || {
        lab.column("conditions")[1][0]["name"] == "invalid_chain"
    });
    assert_eq!(lab.column("version")[1], env!("CARGO_PKG_VERSION"));

    for action in ["add", "stop 1", "kill 1", "start 1", "exec 1 -- status"] {
        lab.run(action).fails(1, &["is unavailable", "did not start"]);
    }
    assert_eq!(lab.run("exec 2 -- rpc getblockcount").ok(), "1");
    assert_eq!(lab.token, TOKEN);
    assert_eq!(lab.request("healthy", &[("Host", "localhost:9")], None).0, 200);
    assert_eq!(lab.request("healthy", &[("Host", "lab.example")], None).0, 403);
}

#[test]
fn guest_node_and_its_block_are_logged_and_it_follows_a_reorg() {
    let (hosts, mut datadir) = running::<2>();
    datadir.set("QUARRY_PUBLISHED_EXPLORER", "192.0.2.7:7659");
    let lab = attach(datadir, "--no-mine");
    assert_eq!(lab.owner("api/status", None)["connect_url"], "http://192.0.2.7:7659/connect");

    let mut guest = DataDir::new();
    guest.set("QUARRY_CHAIN", CHAIN);
    let p2p = hosts[0].rpc("getnodeinfo")["p2p"].take();
    let guest_node = guest.up(&["--no-mine", "--peer", p2p.as_str().unwrap()]);
    let peer = guest.json(&["rpc", "getnodeinfo"])["peerid"].take();
    let guests = || lab.events("guests").pop().map(|mut record| record["guests"].take());
    wait_until("the lab shows the guest", || {
        guests().is_some_and(|guests| guests[0]["peer"] == peer)
    });
    assert_eq!(guests().unwrap().as_array().unwrap().len(), 1);

    guest.run(&["mine", "1"]).ok();
    let guest_tip = || guest.run(&["rpc", "getbestblockhash"]).ok();
    let guest_block = guest_tip();
    wait_for(&lab, "tip", json!([guest_block, guest_block]));
    assert!(lab.ok("reorg").starts_with("node 1 replaced 1 block after block 0 with 2, tip "));
    wait_until("the guest follows", || hosts[1].rpc("getbestblockhash") == guest_tip());
    let blocks = lab.events("guest_block");
    assert_eq!(
        blocks.iter().map(|block| &block["hash"]).collect::<Vec<_>>(),
        [&json!(guest_block)]
    );

    drop(guest_node);
    wait_until("the guest has left", || guests() == Some(json!([])));
}

#[test]
fn nodes_join_late_and_return_to_their_places_and_get_their_settings_back() {
    let (mut hosts, datadir) = hosts::<3>();
    hosts[0].start(&["--link", "*,latency=5ms"]);
    hosts[1].start(&[]);
    let own_links = hosts[0].rpc("getlinks");
    let lab = attach(datadir, "--nodes 2 --block-time 1h --allow-host lab.example");
    assert_eq!(lab.request("healthy", &[("Host", "lab.example")], None).0, 200);
    hosts[2].start(&[]);
    wait_for(&lab, "peers", json!([[2, 3], [1, 3], [1, 2]]));

    lab.ok("shares 20,30,50");
    lab.ok("link 2 3 --latency 20ms");
    lab.ok("cut 1");
    let (rate, links) = (hosts[2].hash_rate(), hosts[2].rpc("getlinks"));
    assert!(rate > 0.0 && links[0]["latency"] == 20, "{rate} {links}");
    for keeps_its_key in [true, false] {
        hosts[2].kill();
        wait_for(&lab, "up", json!([true, true, false]));
        lab.run("wait --nodes 3 --timeout 1ms").fails(1, &["node 3 is not running"]);
        wait_until("the others have taken over its half", || {
            (hosts[0].hash_rate() + hosts[1].hash_rate() - 2.0 * rate).abs() < 1e-6
        });
        wait_for(&lab, "hash_share", json!([0.4, 0.6, 0.0]));
        if !keeps_its_key {
            fs::remove_file(hosts[2].datadir.file("lab/node.key")).unwrap();
        }
        hosts[2].start(&[]);
        wait_for(&lab, "peers", json!([[], [3], [2]]));
        wait_until("node 3 has its share", || hosts[2].hash_rate() == rate);
        assert_eq!(hosts[2].rpc("getlinks"), links);
    }

    lab.down();
    for host in &hosts {
        assert_eq!(host.rpc("getallowedpeers"), Value::Null);
        assert_eq!(host.hash_rate(), 0.0);
    }
    assert_eq!(hosts[0].rpc("getlinks"), own_links);
    assert_eq!(hosts[2].rpc("getlinks"), json!([]));
}

#[test]
fn replicas_get_the_numbers_in_their_names_in_any_order_of_arrival() {
    let (mut hosts, datadir) = hosts::<4>();
    for (number, host) in (1..).zip(&mut hosts) {
        host.datadir.set("QUARRY_NODE_NAME", format!("node-{number}"));
    }
    hosts[1].start(&[]);
    let lab = attach(datadir, "--nodes 1 --no-mine");
    hosts[3].start(&[]);
    wait_for(&lab, "up", json!([false, true, false, true]));
    // Its address is still a target, so it is down rather than removed.
    let mut response = send(&format!("{}metrics", lab.url), &[], None);
    let metrics = response.body_mut().read_to_string().unwrap();
    assert!(metrics.contains("quarry_lab_node_up{number=\"3\",name=\"node-3\"} 0"));
    hosts[2].start(&[]);
    hosts[0].start(&[]);
    wait_for(&lab, "up", json!([true, true, true, true]));
    let names = json!(["node-1", "node-2", "node-3", "node-4"]);
    assert_eq!(lab.column("name"), names);
}

#[test]
fn lab_starts_before_its_nodes_and_keeps_a_given_token_out_of_its_output() {
    let ([mut host], datadir) = hosts();
    let mut lab = datadir.spawn(&["network", "attach", "--no-mine", "--topology", "line"]);
    let mut lines = lab.lines();
    let log = || fs::read_to_string(datadir.file("test.log")).unwrap();
    wait_until("the lab waits", || log().contains("waiting for nodes: found 0 of 1"));
    datadir.run(&["network", "cut"]).fails(1, &["still waiting"]);
    host.start(&[]);
    let banner = lines.find(|line| line.starts_with("Dashboard: ")).unwrap();
    assert!(!banner.contains(TOKEN) && !log().contains(TOKEN));
    assert_eq!(host.rpc("getallowedpeers"), json!([]));
    lab.signal("-TERM");
    assert_eq!(lab.wait(), Some(0));
    assert_eq!(host.rpc("getallowedpeers"), Value::Null);
}

#[test]
fn wrong_settings_are_reported_before_any_node_changes() {
    let ([host], mut datadir) = running();
    let attach = ["network", "attach"];
    datadir
        .run(&["--chain", "dev", "network", "attach"])
        .fails(1, &["is on the chain 'lab'", "the lab is on 'dev'"]);
    datadir.run(&["network", "--no-mine", "attach"]).fails(2, &["after the word"]);
    datadir.set("QUARRY_RPC_PASSWORD", "guessed");
    let refused = datadir.run(&attach);
    assert!(!refused.stderr.contains("guessed"), "{refused:?}");
    refused.fails(1, &["rejected the user name or password"]);
    assert_eq!(host.rpc("getallowedpeers"), Value::Null);

    for (variable, value, cause) in [
        ("QUARRY_RPC_USER", "", "--user"),
        ("QUARRY_DASHBOARD_TOKEN", "short", "16 to 128"),
        ("QUARRY_ATTACH", "http://node", "HOST:PORT"),
        ("QUARRY_ATTACH", "", "no nodes are given"),
    ] {
        datadir.set(variable, value);
        datadir.run(&attach).fails(2, &[cause]);
    }
}

#[test]
fn scenario_borrows_the_nodes_of_the_running_lab() {
    const SCENARIO: &str = r#"
        network = { nodes = 2, mining = false }
        step = [
            { action = "cut" },
            { action = "mine", node = 1 },
            { action = "mine", node = 2, count = 2 },
            { action = "heal" },
        ]
        assert = [{ metric = "deepest_reorg", equals = 1 }, { metric = "height", equals = 2 }]
    "#;
    let (hosts, datadir) = running::<3>();
    let lab = attach(datadir, "--no-mine --topology line");
    lab.ok("mine 1 3");
    wait_for(&lab, "height", json!([3, 3, 3]));
    let (file, out) = (lab.datadir.file("fork.toml"), lab.datadir.file("out"));
    let run = |text: &str| {
        fs::write(&file, text).unwrap();
        let (file, out) = (file.to_str().unwrap(), out.to_str().unwrap());
        lab.datadir.run(&["network", "run", file, "--out", out])
    };
    run(&SCENARIO.replace(r#""heal""#, r#""kill", node = 1"#)).fails(2, &["step 4 is 'kill'"]);
    run(&format!("{SCENARIO}\nchain = {{ maturity = 5 }}"))
        .fails(2, &["new chain with maturity = 5"]);
    assert!(!out.exists());

    run(SCENARIO).ok();
    let report = fs::read_to_string(out.join("report.html")).unwrap();
    assert!(report.contains("clock offset"));
    wait_until("the lab has its nodes again", || {
        hosts[0].rpc("getallowedpeers").as_array().map(Vec::len) == Some(1)
    });
    wait_for(&lab, "peers", json!([[2], [1, 3], [2]]));
    wait_for(&lab, "height", json!([5, 5, 5]));
}
