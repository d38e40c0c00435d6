//! End-to-end Stratum tests: external miners find blocks, and a second node accepts them.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::stratum_client::Miner;
use crate::support::{Node, eventually};

/// Payout addresses for `regtest` and `dev`.
const ON_REGTEST: &str = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8";
const ON_DEV: &str = "1111111111111111111114oLvT2";

/// Starts a node with a Stratum server, and returns the server's address.
fn serving(chain: &'static str, flags: &[&str]) -> (Node, SocketAddr) {
    let mut node = Node::on_loopback(chain, &["--no-mine", "--stratum-listen", "127.0.0.1:0"]);
    node.up(flags);
    let info = node.call("getstratuminfo", &[]);
    let address = info["listening"].as_str().expect("an address");
    (node, address.parse().expect("an address"))
}

fn follower(of: &Node, chain: &'static str) -> Node {
    let mut node = Node::on_loopback(chain, &["--no-mine"]);
    node.up(&["--peer", &of.peer_address()]);
    node
}

fn coinbase_address(node: &Node) -> String {
    let block = node.call("getblock", &[&node.tip(), "2"]);
    let address = &block["tx"][0]["vout"][0]["scriptPubKey"]["address"];
    address.as_str().expect("an address").to_owned()
}

#[test]
fn stratum_blocks_are_accepted_by_another_node() {
    let (node, address) = serving("regtest", &["--mining-address", ON_REGTEST]);
    let other = follower(&node, "regtest");
    let payee = node.ok(&["create-wallet"]);
    let payee = payee.strip_prefix("New address: ").expect("the address");
    let name = format!("{payee}.rig 1").replace(' ', "-");
    let mut miner = Miner::start(address, &name, "x");
    for height in 1..=20 {
        let job = miner.job.clone().expect("a job");
        let share = miner.solve_block(&job, 0);
        assert_eq!(miner.submit(&job, share)["result"], true);
        assert_eq!(node.height(), height);
        assert!(miner.job_after(&job).clean, "a new tip");
    }
    assert_eq!(coinbase_address(&node), payee);
    eventually(60, "the other node has the blocks", || other.tip() == node.tip());
    // A worker whose name is not an address mines to the node's mining address.
    let mut nameless = Miner::start(address, "bitaxe", "x");
    let job = nameless.job.clone().expect("a job");
    let share = nameless.solve_block(&job, 0);
    assert_eq!(nameless.submit(&job, share)["result"], true);
    assert_eq!(coinbase_address(&node), ON_REGTEST);
    miner.job_after(&miner.job.clone().expect("a job"));
    let info = node.call("getstratuminfo", &[]);
    assert_eq!((&info["blocks_found"], &info["accepted"]), (&json!(21), &json!(21)));
    assert_eq!((&info["connections"], &info["active_workers"]), (&json!(2), &json!(2)));
    let workers = info["workers"].as_array().expect("a list");
    let own = workers.iter().find(|worker| worker["name"] == json!(name));
    let own = own.expect("the worker is listed");
    assert_eq!((&own["address"], &own["blocks_found"]), (&json!(payee), &json!(20)));
    assert_eq!(own["agent"], "test miner/1");
    assert!(own["hashrate"].as_f64() > Some(0.0) && own["last_share"].is_u64());
    drop(miner);
    drop(nameless);
    eventually(60, "the connections are gone", || {
        node.call("getstratuminfo", &[])["connections"] == 0
    });
}

/// On `dev` the target changes with every block, and the share difficulty is below 1.
#[test]
fn mines_on_a_chain_that_retargets_every_block() {
    let (node, address) = serving("dev", &[]);
    let other = follower(&node, "dev");
    let mut miner = Miner::start(address, ON_DEV, "x");
    for height in 1..=3 {
        let job = miner.job.clone().expect("a job");
        assert!(job.difficulty > 0.0 && job.difficulty < 1.0, "{job:?}");
        let share = miner.solve_block(&job, 0);
        assert_eq!(miner.submit(&job, share)["error"], Value::Null);
        assert_eq!(node.height(), height);
        miner.job_after(&job);
    }
    eventually(60, "the other node has the blocks", || other.tip() == node.tip());
    // A block from another node also triggers a new job.
    let job = miner.job.clone().expect("a job");
    other.generate(1, ON_DEV);
    assert!(miner.job_after(&job).clean);
    assert_eq!(node.tip(), other.tip());
}

#[test]
fn rejected_shares_get_standard_error_codes() {
    // Request a low share difficulty. At the default, every share on `dev` would be a block.
    let (node, address) = serving("dev", &[]);
    let mut miner = Miner::start(address, ON_DEV, "d=0.00001");
    let job = miner.job.clone().expect("a job");
    assert_eq!(job.difficulty, 0.00001);
    let code = |response: &Value| response["error"][0].as_u64();
    let share = miner.solve(&job);
    assert_eq!(miner.submit(&job, share)["result"], true);
    assert_eq!(code(&miner.submit(&job, share)), Some(22));
    let low = miner.search(&job, 0, |hash| hash[31] > 0);
    assert_eq!(code(&miner.submit(&job, low)), Some(23));
    let mut early = share;
    early.time = 1_000_000;
    assert_eq!(code(&miner.submit(&job, early)), Some(20));
    let mut rolled = share;
    rolled.version_bits = 0x2000;
    assert_eq!(code(&miner.submit(&job, rolled)), Some(20));
    node.generate(1, ON_DEV);
    miner.job_after(&job);
    assert_eq!(code(&miner.submit(&job, share)), Some(21));
    let info = node.call("getstratuminfo", &[]);
    let figures = [&info["accepted"], &info["stale"], &info["rejected"]];
    assert_eq!(figures, [&json!(1), &json!(1), &json!(4)]);

    let mut outsider = Miner::connect(address);
    let nothing = crate::stratum_client::Share::default();
    assert_eq!(code(&outsider.submit(&job, nothing)), Some(25));
    outsider.subscribe();
    assert_eq!(code(&outsider.submit(&job, nothing)), Some(24));
    let foreign = outsider.authorize(ON_REGTEST, "x");
    assert_eq!(code(&foreign), Some(24));
    assert!(foreign["error"][1].to_string().contains("another network"));
    let nobody = outsider.authorize("bitaxe", "x");
    assert!(nobody["error"][1].to_string().contains("use your payout address as the worker name"));
}

#[test]
fn rolled_version_bits_reach_the_block() {
    let (node, address) = serving("regtest", &[]);
    let mut miner = Miner::connect(address);
    let asked = json!([["version-rolling"], { "version-rolling.mask": "ffffffff" }]);
    let agreed = miner.request("mining.configure", asked);
    assert_eq!(agreed["result"]["version-rolling.mask"], "1fffe000");
    miner.subscribe();
    miner.authorize(ON_REGTEST, "x");
    let job = miner.next_job();
    let share = miner.solve_block(&job, 0x0bcd_e000);
    assert_eq!(miner.submit(&job, share)["result"], true);
    let header = node.call("getblockheader", &[&node.tip()]);
    assert_eq!(header["versionHex"], "2bcde000");
}

#[test]
fn hundreds_of_miners_get_distinct_extranonces() {
    let (node, address) = serving("regtest", &[]);
    let mut miners: Vec<Miner> = (0..300)
        .map(|number| Miner::start(address, &format!("{ON_REGTEST}.{number}"), "x"))
        .collect();
    let mut nonces: Vec<_> = miners.iter().map(|miner| miner.extra_nonce1().to_owned()).collect();
    nonces.sort();
    nonces.dedup();
    assert_eq!(nonces.len(), 300);
    let info = node.call("getstratuminfo", &[]);
    assert_eq!(info["active_workers"], 300);
    // Three miners each find a block, and all miners receive a new job each time.
    for turn in [0, 150, 299] {
        let job = miners[turn].job.clone().expect("a job");
        let share = miners[turn].solve_block(&job, 0);
        assert_eq!(miners[turn].submit(&job, share)["result"], true);
        for miner in &mut miners {
            assert!(miner.job_after(&job).clean);
        }
    }
    assert_eq!(node.height(), 3);
    drop(miners);
    eventually(60, "all have gone", || node.call("getstratuminfo", &[])["connections"] == 0);
}

#[test]
fn floods_and_malformed_input_do_not_block_other_miners() {
    let (node, address) = serving("regtest", &[]);
    let mut honest = Miner::start(address, ON_REGTEST, "x");
    // An unterminated line.
    let mut endless = Miner::connect(address);
    endless.send_raw(&[b'x'; 100_000]);
    assert_eq!(endless.line(), None);
    // Malformed lines get error responses until the server's limit closes the connection.
    let mut nonsense = Miner::connect(address);
    nonsense.send_raw("GET / HTTP/1.1\n".repeat(64).as_bytes());
    let mut errors = 0;
    while let Some(line) = nonsense.line() {
        assert_eq!(line["error"][0], 20);
        errors += 1;
    }
    assert_eq!(errors, 64);
    // A client that floods requests without reading responses gets backpressure, and does not block
    // other clients.
    let mut flood = Miner::connect(address);
    flood.set_nonblocking();
    let pings = "{\"id\":1,\"method\":\"mining.ping\",\"params\":[]}\n".repeat(50_000);
    eventually(30, "the server applies backpressure", || !flood.send_raw(pings.as_bytes()));
    let job = honest.job.clone().expect("a job");
    let share = honest.solve_block(&job, 0);
    assert_eq!(honest.submit(&job, share)["result"], true);
    assert_eq!(node.height(), 1);
}

#[test]
fn stratum_is_off_by_default_and_a_port_in_use_is_an_error() {
    let mut plain = Node::on_loopback("regtest", &["--no-mine"]);
    plain.up(&[]);
    let info = plain.call("getstratuminfo", &[]);
    assert_eq!(info, json!({ "enabled": false, "workers": [] }));
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let listen = taken.local_addr().expect("it is bound").to_string();
    let busy = Node::on_loopback("regtest", &[]);
    let ended = busy.run_up(&["--no-mine", "--stratum-listen", &listen]);
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(
        !ended.status.success() && errors.contains(&listen) && errors.contains("--stratum-listen"),
        "{errors}"
    );
}

#[test]
fn a_node_stops_with_miners_connected() {
    let (mut node, address) = serving("regtest", &[]);
    let mut miner = Miner::start(address, ON_REGTEST, "x");
    node.stop();
    while miner.line().is_some() {}
}
