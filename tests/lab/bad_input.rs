//! Impossible flags and commands are rejected with their cause, and change nothing.

use std::fs;

use serde_json::json;
use test_support::cli::DataDir;

use super::support::Lab;

#[test]
fn impossible_network_is_rejected_before_anything_is_written() {
    let datadir = DataDir::new();
    for (flags, cause) in [
        ("--nodes 513", "add --simulate"),
        ("--hash-shares 50,30", "add up to 80, not 100"),
        ("--nodes 3 --hash-shares 50,50", "each of the 3 nodes, but got 2"),
        ("--hash-shares 150,-50", "percentage from 0 to 100"),
        ("--nodes 4 --topology random:1", "disconnected"),
        ("--nodes 4 --topology random:4", "needs more than 4 nodes"),
        ("--nodes 100 --topology mesh", "4950 links"),
        ("--topology tree", "mesh, ring, line, star"),
        ("--latency 100", "a number and a unit"),
        ("--block-time 1ms", "from 20ms"),
        ("--block-time 1s --chain regtest", "cannot be combined"),
        ("--latency 3s", "at most 2s"),
        ("--traffic 1001", "from 0 to 1000"),
        ("--traffic inf", "transactions per second"),
    ] {
        let words = Vec::from_iter(["network", "--fresh"].into_iter().chain(flags.split(' ')));
        datadir.run(&words).fails(2, &[cause]);
    }
    assert!(!datadir.file("network").exists());
}

#[test]
fn impossible_command_changes_nothing() {
    let lab = Lab::start("--topology line --no-mine --block-time 1s");
    let before = lab.ok("status");
    for (words, cause) in [
        ("cut 1,9", "unknown node '9'"),
        ("cut 1,2 2,3", "node 2 is listed twice"),
        ("cut 1-3", "needs two groups"),
        ("link 1 1 --down", "to itself"),
        ("link 1 3 --latency 1s", "no link between nodes 1 and 3"),
        ("link 1 2 --latency 2s --jitter 1s", "add up to at most 2s"),
        ("shares 50,30,30", "add up to 110"),
        ("mine nobody", "Granite, Marble, Slate"),
        ("mine 1 10001", "the limit is 10000"),
        ("pay 1 2 51", "has 0 coins and cannot pay 51"),
        ("pay 1 2 1 --double-spend nothing", "no payment"),
        ("stop 0", "unknown node '0'"),
        ("exec 4 -- status", "unknown node '4'"),
        ("next", "no lesson"),
        ("status --chain regtest", "is not 'regtest'"),
    ] {
        lab.run(words).fails(1, &[cause]);
    }
    assert_eq!(lab.ok("status"), before);
    assert_eq!(lab.column("peers"), json!([[2], [1, 3], [2]]));
}

#[test]
fn real_lab_rejects_requests_that_only_the_simulator_can_honour() {
    let lab = Lab::start("--nodes 2 --no-mine");
    let before = lab.ok("status");
    let bearer = format!("Bearer {}", lab.token);
    let token = [("Authorization", bearer.as_str())];
    for (request, limit) in [
        (json!({"action": "traffic", "rate": 1001}), "from 0 to 1000"),
        (json!({"action": "link", "a": 1, "b": 2, "latency": "1h"}), "at most 2s"),
        (json!({"action": "link", "a": 1, "b": 2, "bandwidth": "1kbit"}), "at least 10kbit"),
    ] {
        let (code, response) = lab.request("api/action", &token, Some(&request.to_string()));
        let message = response.to_string();
        assert_eq!(code, 400, "{message}");
        assert!(message.contains(limit) && message.contains("--simulate"), "{message}");
    }
    for words in ["traffic 1001", "link 1 2 --latency 3s"] {
        lab.run(words).fails(2, &["--simulate"]);
    }
    assert_eq!(lab.ok("status"), before);
}

#[test]
fn real_lab_cuts_off_a_group_but_does_not_let_it_mine() {
    let datadir = DataDir::new();
    let file = datadir.file("groups.toml");
    let text = "[network]\nmining = false\n[[node]]\n[[node]]\nname = 'pool'\ncount = 2\n\
                [[step]]\ntitle = 'Wait'";
    fs::write(&file, text).unwrap();
    let lab = Lab::start_in(datadir, &format!("--scenario {}", file.display()));
    lab.run("mine pool").fails(1, &["such as pool-1"]);
    assert_eq!(lab.ok("cut pool").trim(), "cut: nodes 2-3 | 1");
    assert_eq!(lab.column("peers"), json!([[], [3], [2]]));
}

#[test]
fn lab_with_too_few_file_descriptors_names_the_number_that_it_needs() {
    let line = "ulimit -n 256; exec \"$quarry\" network --nodes 100 --topology ring \
                --dashboard-listen 127.0.0.1:0";
    let run = DataDir::new().shell(line);
    run.fails(1, &["the limit is 256", "needs 348"]);
}
