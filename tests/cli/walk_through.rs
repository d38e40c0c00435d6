//! The README's walk-through, with and without a running node, and related everyday use.

use serde_json::json;
use test_support::cli::DataDir;

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|c| c.is_ascii_hexdigit())
}

/// Checks that sending 51 coins fails, then sends the sender's whole balance of 50 and returns the
/// txid.
fn pay_50_of_50(datadir: &DataDir, from: &str, to: &str) -> String {
    let send = |amount| datadir.run(&["send", "--from", from, "--to", to, "--amount", amount]);
    let too_much = send("51");
    let reason = format!("The payment needs 51, but '{from}' can send 50.");
    let first_note = too_much.stderr.lines().next();
    assert_eq!(
        (too_much.status, too_much.stdout.as_str(), first_note),
        (1, "Not enough funds!\n", Some(reason.as_str()))
    );
    let sent = send("50").ok();
    let (first, txid) = sent.split_once('\n').expect("two lines");
    assert!(first == "Success!" && is_hash(txid), "{sent}");
    txid.to_owned()
}

#[test]
fn readme_walk_through_works_without_a_node() {
    let datadir = DataDir::new().with_shipped_limits();
    let (a, b) = (datadir.new_address(), datadir.new_address());
    assert_eq!(datadir.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));

    let made = datadir.run(&["init-blockchain", "--address", &a]).ok();
    let lines: Vec<_> = made.lines().collect();
    assert_eq!(lines.len(), 3, "{made}");
    let genesis = lines[0].strip_prefix("Genesis block: ").expect("the hash");
    assert_eq!(lines[1], format!("Spec: {}", datadir.file("network.toml").display()));
    assert_eq!(lines[2], "Done");
    assert_eq!(datadir.run(&["print-blockchain"]).ok(), genesis);

    let blocks: serde_json::Value =
        serde_json::from_str(&datadir.run(&["print-blockchain", "--full"]).ok()).expect("JSON");
    assert_eq!(blocks[0]["hash"], genesis);
    assert_eq!(blocks[0]["height"], 0);
    assert_eq!(blocks[0]["prev_block_hash"], "0".repeat(64));
    assert_eq!(blocks[0]["transactions"][0]["vin"][0]["vout"], -1);
    assert_eq!(blocks[0]["transactions"][0]["vout"][0]["value"], json!(50));

    assert_eq!(datadir.balance(&a), "50");
    assert_eq!(datadir.balance(&b), "0");
    let txid = pay_50_of_50(&datadir, &a, &b);
    // The sender received the reward of the block that contains the transaction.
    assert_eq!((datadir.balance(&a), datadir.balance(&b)), ("50".into(), "50".into()));
    let whole = datadir.run(&["get-balance"]).ok();
    assert!(whole.starts_with("Balance of the wallet: 100"), "{whole}");

    let blocks = datadir.run(&["print-blockchain", "--full"]).ok();
    let blocks: serde_json::Value = serde_json::from_str(&blocks).expect("JSON");
    assert_eq!(blocks[1]["hash"], genesis, "the newest block comes first");
    assert_eq!(blocks[0]["transactions"][1]["id"], txid);
    assert_eq!(blocks[0]["transactions"][1]["vin"][0]["txid"], blocks[1]["transactions"][0]["id"]);
    assert!(datadir.json(&["verify-chain"])["sound"] == true);
}

#[test]
fn readme_walk_through_works_with_a_node() {
    let (datadir, a, b) = DataDir::with_network();
    let datadir = datadir.with_shipped_limits();
    let node = datadir.up(&["--no-mine"]);
    assert_eq!(datadir.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    let c = datadir.new_address();
    let hashes = datadir.run(&["print-blockchain"]).ok();
    assert!(is_hash(&hashes), "{hashes}");
    let full = datadir.run(&["print-blockchain", "--full"]).ok();
    assert!(full.contains(&hashes), "{full}");

    assert_eq!(datadir.balance(&a), "50");
    let txid = pay_50_of_50(&datadir, &a, &b);
    // The transaction is in the mempool, and its inputs cannot be spent again.
    assert_eq!(datadir.json(&["rpc", "getrawmempool"]), json!([txid]));
    assert_eq!(datadir.balance(&b), "0");
    assert_eq!(datadir.run(&["send", "--from", &a, "--to", &b, "--amount", "50"]).status, 1);

    datadir.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    assert_eq!((datadir.balance(&a), datadir.balance(&b)), ("50".into(), "50".into()));
    // Change returns to the sender.
    datadir
        .run(&["send", "--from", &b, "--to", &c, "--amount", "0.00000001", "--fee-rate", "2"])
        .ok();
    datadir.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    assert_eq!(datadir.balance(&c), "0.00000001");
    assert_eq!(datadir.run(&["rpc", "getblockcount"]).ok(), "2");
    drop(node);
    // The node was killed. The next command finds a stale node.json and an intact chain.
    assert_eq!(datadir.balance(&c), "0.00000001");
    assert!(datadir.json(&["verify-chain"])["sound"] == true);
}

/// The rewards go to `--address` or else to the wallet's first address. Hashes are printed oldest
/// first.
#[test]
fn blocks_are_mined_on_demand_with_a_node_and_without_one() {
    let datadir = DataDir::new();
    let regtest = |words: &[&str]| datadir.run(&[&["--chain", "regtest"], words].concat());
    let mined = regtest(&["mine", "3"]).ok();
    let mut hashes: Vec<_> = mined.lines().map(str::to_owned).collect();
    assert!(hashes.len() == 3 && hashes.iter().all(|hash| is_hash(hash)));
    let first = regtest(&["list-addresses"]).ok();
    let other = regtest(&["create-wallet"]).ok();
    let other = other.strip_prefix("New address: ").expect("the address line");
    let balance = |address: &str| regtest(&["get-balance", "--address", address]).ok();
    // Both the balance and the failed payment explain that the coinbase outputs are immature.
    let immature = "0 can be spent now, 150 immature (spendable at 101 confirmations)";
    assert_eq!(balance(&first), format!("Balance of '{first}': 150\n{immature}"));
    let refused = regtest(&["send", "--from", &first, "--to", &first, "--amount", "1"]);
    let needs = format!("The payment needs 1, but '{first}' can send 0.");
    assert_eq!(
        (refused.status, refused.stdout.as_str(), refused.stderr.as_str()),
        (
            1,
            "Not enough funds!\n",
            format!("{needs}\nBalance of '{first}': {immature}.\n").as_str()
        )
    );

    let node = datadir.up(&["--chain", "regtest", "--no-mine"]);
    let more = datadir.json(&["--chain", "regtest", "mine", "20", "--address", other]);
    assert_eq!(more["address"], other);
    let blocks = more["blocks"].as_array().expect("a list");
    assert_eq!(blocks.len(), 20);
    hashes.extend(blocks.iter().map(|hash| hash.as_str().expect("valid UTF-8").to_owned()));
    let start = format!("Balance of '{other}': 1000\n0 can be spent now, 1000 immature");
    assert!(balance(other).starts_with(&start));
    regtest(&["mine", "1", "--address", "1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN2"])
        .fails(2, &["--address"]);
    drop(node);

    let last = regtest(&["mi", "1", "--address", other]).ok();
    hashes.push(last);
    let printed = regtest(&["print-blockchain"]).ok();
    let mut printed: Vec<_> = printed.lines().collect();
    printed.reverse();
    assert_eq!(printed[1..], hashes);
    let verified = datadir.json(&["--chain", "regtest", "verify-chain"]);
    assert_eq!(verified["sound"], true);
}

/// `quarry mine 101 | head -n 1` must still mine all blocks.
#[test]
fn mining_continues_after_stdout_closes() {
    let datadir = DataDir::new();
    datadir.shell("\"$quarry\" --chain regtest mine 500 | true").ok();
    let status = datadir.json(&["--chain", "regtest", "status"]);
    assert_eq!(status["height"], 500);
}

/// Block timestamps may be at most `max_future_drift` ahead of the clock, which limits how many
/// blocks can be mined at once. The error must give the number mined and the command for the rest.
#[test]
fn future_drift_limit_reports_the_mined_and_remaining_blocks() {
    let datadir = DataDir::new();
    let regtest = datadir.run(&["--chain", "regtest", "chain", "show"]).ok();
    let short_drift = regtest.replacen("name = \"regtest\"", "name = \"short-drift\"", 1).replacen(
        "max_future_drift = 7200",
        "max_future_drift = 20",
        1,
    );
    std::fs::write(datadir.file("network.toml"), short_drift).expect("write the file");
    datadir.run(&["mine", "500"]).ok();

    let run = datadir.run(&["mine", "500", "--json"]);
    let reported: serde_json::Value = serde_json::from_str(&run.stdout).expect("JSON");
    let mined = reported["blocks"].as_array().expect("a list").len();
    assert!((90..500).contains(&mined), "{mined}");
    assert_eq!(run.status, 1);
    for part in [
        format!("only {mined} of 500 blocks"),
        "(limit 20 s); wait and retry: each second allows six more blocks".to_owned(),
        format!("mine {}", 500 - mined),
    ] {
        assert!(run.stderr.contains(&part), "'{part}' is not in {run:?}");
    }
}

#[test]
fn node_prints_a_chain_that_takes_several_requests() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_CHAIN", "regtest");
    let _node = datadir.up(&["--no-mine"]);
    let mined = datadir.run(&["mine", "1002"]).ok();
    let printed = datadir.run(&["print-blockchain"]).ok();
    assert!(printed.lines().rev().skip(1).eq(mined.lines()));
}

#[test]
fn commands_have_letter_aliases_and_json_output() {
    let (datadir, a, b) = DataDir::with_network();
    assert_eq!(datadir.run(&["l"]).ok(), format!("{a}\n{b}"));
    assert!(is_hash(&datadir.run(&["p"]).ok()));
    assert_eq!(datadir.run(&["g", "--address", &a]).ok(), format!("Balance of '{a}': 50"));
    assert_eq!(datadir.json(&["list-addresses"])[0]["address"], a.as_str());
    assert_eq!(datadir.json(&["get-balance", "--address", &a])["balance"], json!(50));
    assert_eq!(datadir.json(&["print-blockchain"]).as_array().expect("a list").len(), 1);
    assert_eq!(datadir.json(&["status"])["height"], 0);
    assert_eq!(datadir.json(&["chain", "show"])["name"], "mine");
    let sent = datadir.json(&["s", "--from", &a, "--to", &b, "--amount", "20"]);
    assert_eq!(sent["success"], true);
    assert!(is_hash(sent["block"].as_str().expect("the block that was mined")));
    assert_eq!(datadir.balance(&a), "80");
    let refused = datadir.run(&["send", "--from", &b, "--to", &a, "--amount", "21", "--json"]);
    assert_eq!(refused.status, 1);
    assert!(refused.stdout.contains("Not enough funds!"));
}

/// Bitcoin Core stores blocks in download order. A block that precedes its parent is reread after
/// the parent is imported.
#[test]
fn import_accepts_blocks_in_any_order() {
    let (datadir, a, b) = DataDir::with_network();
    for amount in ["1", "2", "3", "4"] {
        datadir.run(&["send", "--from", &a, "--to", &b, "--amount", amount]).ok();
    }
    let path = datadir.file("blocks.dat");
    let file = path.to_str().expect("valid UTF-8");
    datadir.run(&["export-blocks", file]).ok();
    let bytes = std::fs::read(&path).expect("the path exists");
    let (mut rest, mut records) = (&bytes[..], Vec::new());
    while let Some(length) = rest.get(4..8) {
        let length = u32::from_le_bytes(length.try_into().expect("4 bytes"));
        let (record, after) = rest.split_at(8 + length as usize);
        records.push(record);
        rest = after;
    }
    assert_eq!(records.len(), 5);
    let spec = datadir.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    let orders = [[4, 3, 2, 1, 0], [2, 4, 1, 3, 0], [0, 3, 2, 4, 1]];
    for (with_node, order) in [false, true, false].into_iter().zip(orders) {
        let file = datadir.file("shuffled.dat");
        std::fs::write(&file, order.map(|index| records[index]).concat()).expect("write the file");
        let other = DataDir::new();
        let node = with_node.then(|| other.up(&["--chain", spec, "--no-mine"]));
        let file = file.to_str().expect("valid UTF-8");
        let imported = other.json(&["--chain", spec, "import-blocks", file]);
        assert_eq!(
            (&imported["new"], &imported["known"], &imported["height"]),
            (&json!(4), &json!(1), &json!(4)),
            "{order:?}"
        );
        drop(node);
    }
}

#[test]
fn exported_blocks_import_into_another_datadir() {
    let (datadir, a, b) = DataDir::with_network();
    datadir.run(&["send", "--from", &a, "--to", &b, "--amount", "7"]).ok();
    let file = datadir.file("blocks.dat");
    let file = file.to_str().expect("valid UTF-8");
    assert!(datadir.run(&["export-blocks", file]).ok().starts_with("Exported 2 blocks"));
    datadir.run(&["export-blocks", file]).fails(1, &["blocks.dat already exists", "--force"]);

    let other = DataDir::new();
    let spec = datadir.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    let imported = other.json(&["--chain", spec, "import-blocks", file]);
    assert_eq!((&imported["new"], &imported["known"]), (&json!(1), &json!(1)));
    assert_eq!(other.json(&["--chain", spec, "status"])["tip"], datadir.json(&["status"])["tip"]);
    // The import also works through a running node.
    let third = DataDir::new();
    let node = third.up(&["--chain", spec, "--no-mine"]);
    let imported = third.json(&["--chain", spec, "import-blocks", file]);
    assert_eq!((&imported["new"], &imported["height"]), (&json!(1), &json!(1)));
    assert_eq!(third.json(&["--chain", spec, "import-blocks", file])["known"], 2);
    let exported = third.file("again.dat");
    third.run(&["--chain", spec, "export-blocks", exported.to_str().expect("valid UTF-8")]).ok();
    drop(node);
    assert_eq!(
        std::fs::read(exported).expect("the path exists"),
        std::fs::read(file).expect("the path exists")
    );
}

#[test]
fn a_wallet_is_restored_from_its_phrase() {
    let (datadir, a, b) = DataDir::with_network();
    datadir.run(&["send", "--from", &a, "--to", &b, "--amount", "1"]).ok();
    let phrase = datadir.run(&["wallet", "phrase"]).ok();
    assert_eq!(phrase.split(' ').count(), 12);
    std::fs::rename(datadir.file("wallet.json"), datadir.file("old.json"))
        .expect("rename the file");
    datadir
        .run_with_input(&["restore-wallet"], &phrase.replacen(' ', " x", 1))
        .fails(1, &["word 2"]);
    assert!(!datadir.file("wallet.json").exists());
    let restored = datadir.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(restored.contains("2 used addresses"), "{restored}");
    assert_eq!(datadir.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    datadir.run_with_input(&["restore-wallet"], &phrase).fails(1, &["already"]);
}

/// The newest addresses are recorded only in the journal. Without it, `get-balance` must rediscover
/// them from the chain.
#[test]
fn wallet_without_its_journal_has_the_same_balance() {
    let (datadir, a, b) = DataDir::with_network();
    datadir.run(&["send", "--from", &a, "--to", &b, "--amount", "1"]).ok();
    let whole = datadir.run(&["get-balance"]).ok();
    std::fs::remove_file(datadir.file("wallet.json.sent")).expect("the test owns the file");
    assert_eq!(datadir.run(&["list-addresses"]).ok(), a);
    assert_eq!(datadir.run(&["get-balance"]).ok(), whole);
}

#[test]
fn a_wallet_is_restored_before_there_is_a_chain() {
    let datadir = DataDir::new();
    datadir.new_address();
    let phrase = datadir.run(&["wallet", "phrase"]).ok();
    std::fs::remove_file(datadir.file("wallet.json")).expect("the test owns the file");
    let restored = datadir.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(restored.contains("There is no local chain yet"), "{restored}");
}

/// The error must say that the restore succeeded, and the wallet must have an address from which a
/// node can continue the scan.
#[test]
fn wallet_is_restored_despite_a_corrupt_database() {
    let (datadir, a, b) = DataDir::with_network();
    let phrase = datadir.run(&["wallet", "phrase"]).ok();
    std::fs::remove_file(datadir.file("wallet.json")).expect("the test owns the file");
    std::fs::write(datadir.file("mine/db/CURRENT"), "").expect("write the file");
    datadir.run_with_input(&["restore-wallet"], &phrase).fails(1, &["the wallet is restored"]);
    // The journal was not deleted, and it records the second address.
    let listed = datadir.run(&["list-addresses"]).ok();
    assert_eq!(listed, format!("{a}\n{b}"));
}

/// An address whose coins are all spent still counts as used.
#[test]
fn wallet_is_restored_while_a_node_runs() {
    let (datadir, a, b) = DataDir::with_network();
    let _node = datadir.up(&["--no-mine"]);
    for (from, to, amount) in [(&a, &b, "1"), (&b, &a, "1")] {
        datadir.run(&["send", "--from", from, "--to", to, "--amount", amount]).ok();
        datadir.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    }
    assert_eq!(datadir.balance(&b), "0");
    let phrase = datadir.run(&["wallet", "phrase"]).ok();
    std::fs::rename(datadir.file("wallet.json"), datadir.file("old.json"))
        .expect("rename the file");
    let restored = datadir.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(restored.contains("2 used addresses"), "{restored}");
    assert_eq!(datadir.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
}

/// Each `send` relocks the wallet when it finishes, possibly before the other has paid.
///
/// Covers scenario W4.
#[test]
fn concurrent_payments_from_a_locked_wallet_both_succeed() {
    let mut datadir = DataDir::new();
    datadir.set("QUARRY_PASSPHRASE", "right");
    let [a, b] = [(); 2].map(|()| datadir.new_address());
    datadir.run(&["init-blockchain", "--address", &a]).ok();
    let _node = datadir.up(&["--no-mine"]);
    let send = || datadir.run(&["send", "--from", &a, "--to", &b, "--amount", "1"]);
    std::thread::scope(|scope| {
        let other = scope.spawn(send);
        send().ok();
        other.join().expect("the thread does not panic").ok();
    });
}
