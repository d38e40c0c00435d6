//! Each condition appears in the same words wherever the list is shown, and ends.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use quarry_core::consensus::{ChainSpec, Retarget};
use serde_json::{Value, json};
use test_support::cli::{DataDir, Node, wait_until};
use test_support::harness::skipped;

const PORTS: &str = "--listen 127.0.0.1:0 --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0";
const NOBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// A node on a terminal, with its log in a file.
struct Watched {
    datadir: DataDir,
    /// A `send --wait` that never ends.
    send: Option<Node>,
    _terminal: Node,
}

fn run(datadir: &DataDir, line: &str) -> String {
    datadir.run(&line.split(' ').collect::<Vec<_>>()).ok()
}

fn regtest(blocks: u32) -> DataDir {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    if blocks > 0 {
        run(&datadir, &format!("mine {blocks}"));
    }
    datadir
}

fn address(node: &Node) -> &str {
    node.summary["p2p"].as_str().unwrap()
}

/// Joins words that a terminal has put on separate lines, and undoes the escapes of HTML.
fn words(text: &str) -> String {
    let text = text.replace("&lt;", "<").replace("&amp;", "&");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

impl Watched {
    fn start(datadir: DataDir, flags: &str) -> Self {
        let terminal = datadir.on_terminal(&format!(
            "stty cols 400; exec \"$quarry\" up --no-mine {PORTS} {flags} \
             2> \"$QUARRY_DATADIR/log\""
        ));
        run(&datadir, "rpc --wait=60 uptime");
        Self { datadir, send: None, _terminal: terminal }
    }

    fn with_send(mut self) -> Self {
        self.send = Some(self.datadir.spawn_shell(&format!(
            "exec \"$quarry\" send --to {NOBODY} --amount 1 --wait 9999 2> \"$QUARRY_DATADIR/send\""
        )));
        self
    }

    fn run(&self, line: &str) -> String {
        run(&self.datadir, line)
    }

    fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.datadir.file(file)).unwrap_or_default()).into()
    }

    fn node(&self) -> Value {
        self.datadir.json(&["status"])["node"].take()
    }

    fn find(&self, name: &str) -> Option<Value> {
        let node = self.node();
        let mut list = node["conditions"].as_array().unwrap().iter();
        list.find(|it| it["name"] == name).cloned()
    }

    fn page(&self) -> String {
        let url = format!("http://{}/", self.node()["explorer"].as_str().unwrap());
        let page = ureq::get(url).config().proxy(None).build().call();
        page.unwrap().body_mut().read_to_string().unwrap()
    }

    /// Waits until every place shows the condition, and returns its remedy.
    fn shows(&self, name: &str, cause: &str) -> String {
        let mut remedy = String::new();
        wait_until(name, || {
            let found = self.find(name).unwrap_or_default();
            remedy = found["remedy"].as_str().unwrap_or_default().to_owned();
            found["cause"].as_str().is_some_and(|it| it.contains(cause))
        });
        let has = |text: &str| [name, cause, &remedy].iter().all(|it| words(text).contains(it));
        for text in [self.run("status"), self.datadir.run(&["doctor"]).stdout, self.page()] {
            assert!(has(&text), "{name}: {text}");
        }
        let send = self.send.as_ref().map(|_| "send");
        // The status line has every cause, but the terminal omits a remedy that says nothing new.
        let is_evident = name == "behind" || name == "alone" && !remedy.contains("run: ");
        wait_until(&format!("{name} is on the terminal"), || {
            let text = self.read("terminal.log");
            has(&text) || is_evident && words(&text).contains(cause)
        });
        for file in ["log"].into_iter().chain(send) {
            wait_until(&format!("{name} is in {file}"), || has(&self.read(file)));
        }
        remedy
    }

    fn ends(&self, name: &str) {
        let end = format!("the condition has ended condition=\"{name}\"");
        wait_until(&end, || self.find(name).is_none() && self.read("log").contains(&end));
        assert!(!self.page().contains(&format!("{name}:")));
    }

    /// Runs the command of a remedy as it is, without the variables that select the node.
    fn follow(&self, remedy: &str) {
        let (_, words) = remedy.split_once("run: quarry ").expect("a command");
        let line = format!("unset QUARRY_DATADIR; \"$quarry\" {words}");
        self.datadir.shell(&line).ok();
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.datadir.run(&["down"]);
    }
}

#[test]
fn healthy_node_on_dev_has_no_condition_alone_or_with_a_peer() {
    let (datadir, other) = (DataDir::new(), DataDir::new());
    run(&datadir, "mine 1");
    let node = Watched::start(datadir, "--no-mdns");
    wait_until("the node has looked for peers", || node.node()["why_no_peers"].is_string());
    assert_eq!(node.node()["conditions"], json!([]));
    let peer = other.up(&["--no-mine"]);
    node.run(&format!("peers add {}", address(&peer)));
    run(&other, "rpc waitforblockheight 1");
    assert_eq!(node.node()["conditions"], json!([]));
    assert!(!node.read("log").contains("condition"));
}

#[test]
fn alone_wrong_clock_and_invalid_chain() {
    let other = regtest(0);
    let peer = other.up(&[]);
    let node = Watched::start(regtest(110), &format!("--peer {}", address(&peer))).with_send();
    run(&other, "rpc waitforblockheight 110");
    wait_until("the payment is made", || node.read("send").contains("Waiting"));

    node.run("rpc setnetworkactive false");
    let remedy = node.shows("alone", "networking is disabled");
    assert_eq!(node.node()["warnings"], json!([]), "the user has chosen this");
    node.follow(&remedy);
    node.ends("alone");

    node.run("rpc setmocktime 1700000000");
    node.shows("wrong_clock", "the clock is behind the chain tip");
    node.run("rpc setmocktime 0");
    node.ends("wrong_clock");

    let tip = node.run("rpc getbestblockhash");
    node.run(&format!("rpc invalidateblock {tip}"));
    node.shows("invalid_chain", "considers invalid");
    node.run(&format!("rpc reconsiderblock {tip}"));
    node.ends("invalid_chain");

    // A peer that leaves is no warning, unless the node was told to stay connected to it.
    node.run(&format!("peers remove {}", address(&peer)));
    drop(peer);
    let remedy = node.shows("alone", "no peers are connected");
    assert!(!words(&node.read("terminal.log")).contains(&remedy));
    assert_eq!(node.node()["warnings"], json!([]));
}

#[test]
fn behind_deep_reorg_and_undelivered_chain() {
    let other = regtest(0);
    let peer = other.up(&[]);
    let node = Watched::start(regtest(110), &format!("--peer {}", address(&peer))).with_send();
    run(&other, "rpc waitforblockheight 110");
    node.run("rpc setnetworkactive false");
    node.run("mine 8");
    run(&other, "mine 1000");
    run(&other, "rpc setlinks [{\"peer\":\"*\",\"bandwidth\":200000}]");
    node.run("rpc setnetworkactive true");
    node.shows("behind", "the chain is downloaded only up to block");
    let chain = node.datadir.json(&["rpc", "getblockchaininfo"]);
    assert!(chain["verificationprogress"].as_f64() < Some(1.0));
    let remedy = node.shows("deep_reorg", "is replacing 8 blocks");
    assert!(!remedy.contains("key"), "{remedy}");
    assert!(!node.read("terminal.log").contains("resume when the download ends"));
    run(&other, "rpc setlinks []");
    node.ends("behind");
    node.ends("deep_reorg");

    // The headers of a longer fork arrive, but its blocks do not.
    node.run("rpc setnetworkactive false");
    node.run("mine 1");
    for hash in run(&other, "mine 9").lines() {
        let header = run(&other, &format!("rpc getblockheader {hash} false"));
        node.run(&format!("rpc submitheader {header}"));
    }
    node.shows("undelivered_chain", "no peer delivers");
    let chain = node.datadir.json(&["rpc", "getblockchaininfo"]);
    assert!(chain["verificationprogress"].as_f64() < Some(1.0));
    node.run("rpc setnetworkactive true");
    node.ends("undelivered_chain");
}

#[test]
fn slow_blocks() {
    let datadir = DataDir::new();
    let spec = ChainSpec {
        name: "quick".into(),
        target_spacing: 1,
        coinbase_maturity: 1,
        max_future_drift: 60,
        retarget: Retarget::Exponential { half_life: 120, stall_after: 120, stall_doubling: 10 },
        ..ChainSpec::regtest()
    };
    fs::write(datadir.file("network.toml"), spec.to_toml()).unwrap();
    run(&datadir, "mine 3");
    let node = Watched::start(datadir, "--no-mdns").with_send();
    node.shows("slow_blocks", "blocks are slow");
    assert_eq!(node.node()["warnings"], json!([]));
    node.run("mine 1");
    node.ends("slow_blocks");
}

#[test]
fn remembered_setting_and_other_network() {
    let (datadir, other, foreign) = (regtest(110), regtest(0), DataDir::new());
    let joined = "no-mdns = true\n";
    fs::write(datadir.file("regtest/joined.toml"), joined).unwrap();
    let node = Watched::start(datadir, "").with_send();
    let remedy = node.shows("remembered_setting", "mDNS is off");
    assert!(remedy.contains("joined.toml"), "{remedy}");

    let on_dev = foreign.up(&["--no-mine"]);
    let at = address(&on_dev).to_owned();
    node.run(&format!("rpc addnode {at} onetry"));
    node.shows("other_network", "'dev'");
    assert!(node.read("terminal.log").contains("run:\r\r\n    quarry "));

    drop(on_dev);
    let _peer = other.up_at(&[&["--listen", &at], &test_support::cli::FREE_PORTS[2..]].concat());
    node.run(&format!("peers add {at}"));
    node.ends("remembered_setting");
    node.ends("other_network");
}

#[test]
fn returning_nodes_of_another_network_start_no_condition_again() {
    let others = [DataDir::new(), DataDir::new()];
    let nodes = others.each_ref().map(|it| it.up(&["--no-mine"]));
    let [first, second] = nodes.each_ref().map(address);
    let log = "info,quarry::network::peers::driver::connections=debug";
    let flags = format!("--peer 127.0.0.1:1 --peer {first} --peer {second} --log-level {log}");
    let node = Watched::start(regtest(1), &flags);
    node.shows("other_network", "'dev'");
    node.shows("alone", "cannot be reached");
    let count = |text: &str| node.read("log").matches(text).count();
    let dials = || count(" connected peer=");
    wait_until("both are known", || dials() >= 4);
    let (before, known) = (count("condition="), dials());
    wait_until("both are dialed again", || dials() >= known + 3);
    assert_eq!(count("condition="), before, "{}", node.read("log"));
}

#[test]
fn rejected_and_low_work_chain() {
    let other = regtest(5);
    let peer = other.up(&["--allow-peer", "none"]);
    let flags = format!("--peer {} --minimum-chain-work 40", address(&peer));
    let node = Watched::start(regtest(0), &flags);
    node.shows("rejected", "rejects this new node");
    run(&other, "rpc setallowedpeers null");
    node.ends("rejected");
    node.shows("low_work_chain", "less work than --minimum-chain-work");
    run(&other, "mine 40");
    node.ends("low_work_chain");
}

#[test]
fn duplicate_peer_id() {
    let node = Watched::start(regtest(110), "").with_send();
    let info = node.datadir.json(&["rpc", "getnodeinfo"]);
    let (original, flags) = (regtest(0), ["--peer", info["p2p"].as_str().unwrap()]);
    let first = original.up(&flags);
    run(&original, "rpc waitforblockheight 110");
    let copy = regtest(1);
    let key = "regtest/node.key";
    fs::copy(original.file(key), copy.file(key)).unwrap();
    let second = copy.up(&flags);
    node.shows("duplicate_peer_id", "the same peer ID");
    drop((first, second));
    node.ends("duplicate_peer_id");
}

#[test]
fn private_node_states_that_it_has_a_key_and_gives_no_advice_about_it() {
    let datadir = regtest(1);
    let key_rows = |datadir: &DataDir| {
        let status = run(datadir, "status");
        let rows = status.lines().filter(|row| row.contains(" key"));
        (
            rows.map(words).collect::<Vec<_>>(),
            datadir.json(&["status"])["node"]["network_key"].take(),
        )
    };
    let open = datadir.up(&[]);
    assert_eq!(key_rows(&datadir), (vec![], json!(false)));
    run(&datadir, "stop");
    drop(open);
    let key = run(&datadir, "network-key new");
    let key = key.lines().next().unwrap();
    let node = datadir.up(&["--network-key-file", key]);
    run(&datadir, "stop");
    drop(node);
    let node = Watched::start(datadir, "");
    wait_until("the node has looked for peers", || {
        let sync = node.datadir.json(&["rpc", "getblockchaininfo"])["sync"].take();
        sync["connecting"] == false && node.node()["why_no_peers"].is_string()
    });
    assert_eq!(node.node()["conditions"], json!([]));
    let row = "Network key in use; the network is private".to_owned();
    assert_eq!(key_rows(&node.datadir), (vec![row], json!(true)));
}

#[test]
#[ignore = "waits for 60 changes of a condition"]
fn frequent_condition_hides_no_other_in_the_log_long_variant() {
    let node = Watched::start(regtest(1), "");
    for _ in 0..31 {
        for active in [false, true] {
            node.run(&format!("rpc setnetworkactive {active}"));
            wait_until("it has changed", || node.find("alone").is_none() == active);
        }
    }
    node.run("rpc setmocktime 1700000000");
    node.shows("wrong_clock", "the clock is behind the chain tip");
    let log = node.read("log");
    assert!(log.contains("about one condition") && !log.contains("misbehaving"), "{log}");
}

#[test]
fn link_to_an_absent_disk_is_named_and_blocks_only_its_chain() {
    let datadir = regtest(0);
    std::os::unix::fs::symlink("/absent/disk", datadir.file("regtest")).unwrap();
    for line in ["up", "up --detach", "status", "mine 1", "reset --yes", "reindex"] {
        let words: Vec<_> = line.split(' ').collect();
        datadir.run(&words).fails(1, &["is a broken link to /absent/disk"]);
    }
    run(&datadir, "create-wallet");
    run(&datadir, "down");
    let behind = format!("--datadir={}", datadir.file("regtest/data").display());
    datadir.run(&[&behind, "create-wallet"]).fails(1, &["is a broken link"]);
    let doctor = datadir.run(&["doctor"]);
    assert!(
        doctor.status == 1 && doctor.stdout.contains("is a broken link to /absent/disk"),
        "{doctor:?}"
    );
}

#[test]
fn log_has_rejected_miners_the_steps_of_sync_and_the_end_of_regtest_rewards() {
    let other = regtest(3);
    let peer = other.up(&[]);
    let flags = "--stratum-listen 127.0.0.1:0 --log-level info,quarry::network::sync=debug";
    let node = Watched::start(regtest(0), &format!("--peer {} {flags}", address(&peer)));
    let info = node.datadir.json(&["rpc", "getstratuminfo"]);
    let login =
        json!({"id": 1, "method": "mining.authorize", "params": [format!("{NOBODY}x"), ""]});
    let send = |line: &str| {
        let mut miner = TcpStream::connect(info["listening"].as_str().unwrap()).unwrap();
        writeln!(miner, "{line}").unwrap();
        miner.read_exact(&mut [0]).unwrap();
    };
    let login = login.to_string();
    (0..70).for_each(|_| send(&login));
    let lines = || node.read("log").matches("rejected a Stratum miner").count();
    wait_until("a repeated reason is logged once", || lines() == 1);
    for _ in 0..35 {
        send("POST / HTTP/1.1");
        send(&login);
    }
    for text in
        ["requesting headers", "requesting blocks", "blocks received", "about rejected miners"]
    {
        wait_until(text, || node.read("log").contains(text));
    }
    assert_eq!(lines(), 60);

    let miner = regtest(0);
    let started = run(&miner, &format!("up --detach {PORTS} --mining-address {NOBODY}"));
    run(&miner, "stop");
    assert!(started.contains("reward can fall to 0"), "{started}");
}

#[test]
fn low_disk_space_on_the_disk_of_the_chain() {
    struct Mount(DataDir);
    impl Drop for Mount {
        fn drop(&mut self) {
            self.0.shell("umount --lazy \"$QUARRY_DATADIR\"");
        }
    }
    let mount = |disk: &DataDir, options: &str| {
        disk.shell(&format!("mount -t tmpfs -o {options} none \"$QUARRY_DATADIR\""))
    };
    let (disk, datadir) = (Mount(DataDir::new()), regtest(0));
    if mount(&disk.0, "size=200m,mode=700").status != 0 {
        return skipped("a small disk", "mount needs root");
    }
    std::os::unix::fs::symlink(disk.0.path(), datadir.file("regtest")).unwrap();
    run(&datadir, "mine 110");
    let node = Watched::start(datadir, "").with_send();
    node.shows("low_disk_space", "of disk space is free");
    assert_eq!(node.datadir.run(&["doctor"]).status, 1);
    mount(&disk.0, "remount,size=1g").ok();
    node.ends("low_disk_space");
}
