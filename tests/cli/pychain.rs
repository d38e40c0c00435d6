//! The walk-through of pychain, the teaching chain that Quarry re-creates, typed as in its README.

use serde_json::{Value, json};
use test_support::cli::{DataDir, wait_until};

fn keys(object: &Value) -> Vec<&String> {
    object.as_object().unwrap().keys().collect()
}

#[test]
fn pychain_walk_through_runs_as_typed() {
    let mut datadir = DataDir::new();
    for variable in ["QUARRY_LISTEN", "QUARRY_RPC_LISTEN", "QUARRY_EXPLORER_LISTEN"] {
        datadir.set(variable, "127.0.0.1:0");
    }
    datadir.set("QUARRY_NO_MDNS", "true");
    let run = |line: &str| datadir.run(&line.split(' ').collect::<Vec<_>>());
    let blocks = || serde_json::from_str::<Value>(&run("p --full y").ok()).unwrap();

    let [a, b] = [(); 2].map(|()| run("c").ok().replace("New address: ", ""));
    assert_eq!(run("l").ok(), format!("{a}\n{b}"));
    assert!(run(&format!("i --address {a}")).ok().ends_with("\nDone"));

    let genesis = &blocks()[0];
    let block_keys = ["hash", "prevHash", "timestamp", "height", "nonce", "merkleRoot", "txs"];
    assert_eq!(keys(genesis), block_keys);
    assert_eq!(genesis["prevHash"], "0".repeat(64));
    let coinbase = &genesis["txs"][0];
    assert_eq!(keys(coinbase), ["id", "inputs", "outputs"]);
    assert_eq!(genesis["merkleRoot"], coinbase["id"]);
    let (input, output) = (&coinbase["inputs"][0], &coinbase["outputs"][0]);
    assert_eq!(keys(input), ["refTxId", "refOutIdx", "signature", "pubKey"]);
    assert_eq!((&input["refTxId"], &input["refOutIdx"]), (&json!(""), &json!(-1)));
    assert_eq!(keys(output), ["idx", "value", "pubKeyHash"]);
    assert_eq!((&output["idx"], &output["value"]), (&json!(0), &json!(50)));
    assert_eq!(genesis["hash"], run("p --full n").ok());
    run("p --full maybe").fails(2, &["'maybe'", "expected y or n"]);

    assert_eq!(run(&format!("g --address {a}")).ok(), format!("Balance of '{a}': 50"));
    let send = |amount: u32| run(&format!("s --from {a} --to {b} --amount {amount}"));
    assert_eq!(send(51).stdout, "Not enough funds!\n");
    assert!(send(50).ok().starts_with("Success!\n"));
    assert_eq!([datadir.balance(&a), datadir.balance(&b)], ["50", "50"]);

    let tip = &blocks()[0];
    assert_eq!(tip["prevHash"], genesis["hash"]);
    let input = &tip["txs"][1]["inputs"][0];
    assert_eq!((&input["refTxId"], &input["refOutIdx"]), (&coinbase["id"], &json!(0)));
    assert!(input["signature"].as_str().unwrap().starts_with("30"), "a DER signature");

    // A is also the default mining address, so only mining to B shows that the flag is applied.
    for address in [&a, &b] {
        let before = datadir.balance(address);
        let mut terminal = datadir.on_terminal(&format!("exec \"$quarry\" up --address {address}"));
        wait_until("the node has started", || datadir.file("mine/node.json").exists());
        wait_until("a block pays the address", || datadir.balance(address) != before);
        terminal.type_in("q");
        assert_eq!(terminal.wait(), Some(0));
    }
}
