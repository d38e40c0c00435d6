//! `quarry network reorg`.

use serde_json::json;

use super::support::Lab;

#[test]
fn reorg_replaces_blocks_on_all_nodes_and_takes_a_payment_back() {
    let lab = Lab::start("--nodes 3 --no-mine --block-time 1s");
    for words in ["mine 2 2", "wait"] {
        lab.ok(words);
    }
    let payment = lab.ok("pay 2 3 10 --label shop");
    for words in ["mine 2 3", "wait"] {
        lab.ok(words);
    }

    // The payment is mined again at its height.
    let printed = lab.ok("reorg 3");
    assert!(
        printed.starts_with("node 1 replaced 3 blocks after block 2 with 4, tip "),
        "{printed}"
    );
    assert_eq!([1, 2, 3].map(|node| lab.rpc(node, "getblockcount")), [6, 6, 6]);
    assert_eq!(lab.rpc(3, "getbalance"), 10.0);
    assert_eq!(lab.rpc(1, "getbalance"), 200.0);

    for (words, cause) in [
        ("reorg 7", "height, which is 6"),
        ("reorg 1 --double-spend shop", "use a depth of at least 4"),
        ("reorg --double-spend shop --node 3", "node 3: cannot double-spend"),
        ("reorg --double-spend bakery", "or the label of a payment"),
    ] {
        lab.run(words).fails(1, &[cause]);
    }

    let printed = lab.ok(&format!("reorg --double-spend {payment}"));
    assert!(
        printed.starts_with("node 2 replaced 4 blocks after block 2 with 5, tip "),
        "{printed}"
    );
    assert!(printed.ends_with(&format!("; double-spent {payment}")), "{printed}");
    assert_eq!(lab.rpc(3, "getbalance"), 0.0);
}

#[test]
fn reorg_wins_against_a_block_that_is_still_on_its_way() {
    let lab = Lab::start("--nodes 2 --no-mine --block-time 1s");
    for words in ["mine 2 2", "wait", "link 1 2 --latency 500ms"] {
        lab.ok(words);
    }
    // Node 1 usually mines its branch before this block arrives, and the two branches are then tied.
    let rival = lab.owner("api/action", Some(json!({ "action": "mine", "node": 2 })));
    let outcome = lab.owner("api/action", Some(json!({ "action": "reorg", "depth": 2 })));
    let first = outcome["blocks"][0].as_str().unwrap();
    let confirmations =
        |hash: &str| lab.rpc(2, &format!("getblockheader {hash}"))["confirmations"].take();
    assert!(confirmations(first).as_i64() > Some(0), "{outcome}");
    assert_eq!(confirmations(rival["blocks"][0].as_str().unwrap()), -1);
}

#[test]
fn simulation_says_that_it_has_no_reorg_on_demand() {
    let lab = Lab::start("--simulate --nodes 2 --no-mine");
    lab.run("reorg 1").fails(1, &["only real nodes", "without --simulate"]);
}

#[test]
fn mine_says_how_much_it_has_raised_the_difficulty() {
    let lab = Lab::start("--nodes 1 --no-mine");
    // The first blocks follow an old genesis block, and stay at the lowest difficulty.
    lab.ok("mine 1 2");
    let difficulty = || lab.rpc(1, "getmininginfo")["next"]["difficulty"].as_f64().unwrap();
    let before = difficulty();
    let printed = lab.ok("mine 1 3");
    let percent = (100.0 * (difficulty() / before - 1.0)).round();
    assert!(printed.ends_with(&format!("; the difficulty rose by {percent} %")), "{printed}");
}
