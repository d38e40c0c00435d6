//! The README's walk-through, with and without a running node, and related everyday use.

use super::support::Folder;
use serde_json::json;

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|c| c.is_ascii_hexdigit())
}

/// Checks that sending 51 coins fails, then sends the sender's whole balance of 50 and returns the
/// txid.
fn pay_50_of_50(folder: &Folder, from: &str, to: &str) -> String {
    let send = |amount| folder.run(&["send", "--from", from, "--to", to, "--amount", amount]);
    let too_much = send("51");
    assert_eq!(
        (
            too_much.status,
            too_much.stdout.as_str(),
            too_much.stderr.as_str()
        ),
        (1, "Not enough funds!\n", "")
    );
    let sent = send("50").ok();
    let (first, txid) = sent.split_once('\n').expect("two lines");
    assert!(first == "Success!" && is_hash(txid), "{sent}");
    txid.to_owned()
}

#[test]
fn offline_line_for_line() {
    let folder = Folder::new();
    let (a, b) = (folder.new_address(), folder.new_address());
    assert_eq!(folder.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));

    let made = folder.run(&["init-blockchain", "--address", &a]).ok();
    let lines: Vec<_> = made.lines().collect();
    assert_eq!(lines.len(), 3, "{made}");
    let genesis = lines[0].strip_prefix("Genesis block: ").expect("the hash");
    assert_eq!(
        lines[1],
        format!("Spec: {}", folder.file("network.toml").display())
    );
    assert_eq!(lines[2], "Done");
    assert_eq!(folder.run(&["print-blockchain"]).ok(), genesis);

    let blocks: serde_json::Value =
        serde_json::from_str(&folder.run(&["print-blockchain", "--full"]).ok()).expect("JSON");
    assert_eq!(blocks[0]["hash"], genesis);
    assert_eq!(blocks[0]["height"], 0);
    assert_eq!(blocks[0]["prev_block_hash"], "0".repeat(64));
    assert_eq!(blocks[0]["transactions"][0]["vin"][0]["vout"], -1);
    assert_eq!(blocks[0]["transactions"][0]["vout"][0]["value"], json!(50));

    assert_eq!(folder.balance(&a), "50");
    assert_eq!(folder.balance(&b), "0");
    let txid = pay_50_of_50(&folder, &a, &b);
    // The sender received the reward of the block that contains the transaction.
    assert_eq!(
        (folder.balance(&a), folder.balance(&b)),
        ("50".into(), "50".into())
    );
    let whole = folder.run(&["get-balance"]).ok();
    assert!(whole.starts_with("Balance of the wallet: 100"), "{whole}");

    let blocks = folder.run(&["print-blockchain", "--full"]).ok();
    let blocks: serde_json::Value = serde_json::from_str(&blocks).expect("JSON");
    assert_eq!(blocks[1]["hash"], genesis, "the newest block comes first");
    assert_eq!(blocks[0]["transactions"][1]["id"], txid);
    assert_eq!(
        blocks[0]["transactions"][1]["vin"][0]["txid"],
        blocks[1]["transactions"][0]["id"]
    );
    assert!(folder.json(&["verify-chain"])["sound"] == true);
}

#[test]
fn online_line_for_line() {
    let (folder, a, b) = Folder::with_network();
    let node = folder.up(&["--no-mine"]);
    assert_eq!(folder.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    let c = folder.new_address();
    let hashes = folder.run(&["print-blockchain"]).ok();
    assert!(is_hash(&hashes), "{hashes}");
    let full = folder.run(&["print-blockchain", "--full"]).ok();
    assert!(full.contains(&hashes), "{full}");

    assert_eq!(folder.balance(&a), "50");
    let txid = pay_50_of_50(&folder, &a, &b);
    // The transaction is in the mempool, and its inputs cannot be spent again.
    assert_eq!(folder.json(&["rpc", "getrawmempool"]), json!([txid]));
    assert_eq!(folder.balance(&b), "0");
    assert_eq!(
        folder
            .run(&["send", "--from", &a, "--to", &b, "--amount", "50"])
            .status,
        1
    );

    folder.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    assert_eq!(
        (folder.balance(&a), folder.balance(&b)),
        ("50".into(), "50".into())
    );
    // Change returns to the sender.
    folder
        .run(&[
            "send",
            "--from",
            &b,
            "--to",
            &c,
            "--amount",
            "0.00000001",
            "--fee-rate",
            "2",
        ])
        .ok();
    folder.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    assert_eq!(folder.balance(&c), "0.00000001");
    assert_eq!(folder.run(&["rpc", "getblockcount"]).ok(), "2");
    drop(node);
    // The node was killed. The next command finds a stale node.json and an intact chain.
    assert_eq!(folder.balance(&c), "0.00000001");
    assert!(folder.json(&["verify-chain"])["sound"] == true);
}

/// The rewards go to `--address` or else to the wallet's first address. Hashes are printed oldest
/// first.
#[test]
fn blocks_are_mined_on_demand_with_a_node_and_without_one() {
    let folder = Folder::new();
    let regtest = |words: &[&str]| folder.run(&[&["--chain", "regtest"], words].concat());
    let mined = regtest(&["mine", "3"]).ok();
    let mut hashes: Vec<_> = mined.lines().map(str::to_owned).collect();
    assert!(hashes.len() == 3 && hashes.iter().all(|hash| is_hash(hash)));
    let first = regtest(&["list-addresses"]).ok();
    let other = regtest(&["create-wallet"]).ok();
    let other = other
        .strip_prefix("New address: ")
        .expect("the address line");
    let balance = |address: &str| regtest(&["get-balance", "--address", address]).ok();
    // Both the balance and the failed payment explain that the coinbase outputs are immature.
    let immature = "0 can be spent now, 150 immature (spendable at 101 confirmations)";
    assert_eq!(
        balance(&first),
        format!("Balance of '{first}': 150\n{immature}")
    );
    let refused = regtest(&["send", "--from", &first, "--to", &first, "--amount", "1"]);
    assert_eq!(
        (
            refused.status,
            refused.stdout.as_str(),
            refused.stderr.as_str()
        ),
        (
            1,
            "Not enough funds!\n",
            format!("Balance of '{first}': {immature}.\n").as_str()
        )
    );

    let node = folder.up(&["--chain", "regtest", "--no-mine"]);
    let more = folder.json(&["--chain", "regtest", "mine", "20", "--address", other]);
    assert_eq!(more["address"], other);
    let blocks = more["blocks"].as_array().expect("a list");
    assert_eq!(blocks.len(), 20);
    hashes.extend(
        blocks
            .iter()
            .map(|hash| hash.as_str().expect("valid UTF-8").to_owned()),
    );
    let start = format!("Balance of '{other}': 1000\n0 can be spent now, 1000 immature");
    assert!(balance(other).starts_with(&start));
    regtest(&[
        "mine",
        "1",
        "--address",
        "1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN2",
    ])
    .fails(2, &["--address"]);
    drop(node);

    let last = regtest(&["m", "1", "--address", other]).ok();
    hashes.push(last);
    let printed = regtest(&["print-blockchain"]).ok();
    let mut printed: Vec<_> = printed.lines().collect();
    printed.reverse();
    assert_eq!(printed[1..], hashes);
    let verified = folder.json(&["--chain", "regtest", "verify-chain"]);
    assert_eq!(verified["sound"], true);
}

/// `quarry mine 101 | head -n 1` must still mine all blocks.
#[test]
fn all_blocks_are_mined_whoever_reads_their_hashes() {
    let folder = Folder::new();
    folder
        .shell("\"$quarry\" --chain regtest mine 500 | true")
        .ok();
    let status = folder.json(&["--chain", "regtest", "status"]);
    assert_eq!(status["height"], 500);
}

/// Block timestamps may be at most `max_future_drift` ahead of the clock, which limits how many
/// blocks can be mined at once. The error must give the number mined and the command for the rest.
#[test]
fn blocks_are_counted_and_the_rest_explained_where_there_is_no_room_for_all() {
    let folder = Folder::new();
    let regtest = folder.run(&["--chain", "regtest", "chain", "show"]).ok();
    let short_drift = regtest
        .replacen("name = \"regtest\"", "name = \"short-drift\"", 1)
        .replacen("max_future_drift = 7200", "max_future_drift = 20", 1);
    std::fs::write(folder.file("network.toml"), short_drift).expect("write the file");
    folder.run(&["mine", "500"]).ok();

    let run = folder.run(&["mine", "500", "--json"]);
    let told: serde_json::Value = serde_json::from_str(&run.stdout).expect("JSON");
    let mined = told["blocks"].as_array().expect("a list").len();
    assert!((90..500).contains(&mined), "{mined}");
    assert_eq!(run.status, 1);
    for part in [
        format!("only {mined} of 500 blocks"),
        "20 s; each second of waiting makes room for six blocks".to_owned(),
        format!("mine {}", 500 - mined),
    ] {
        assert!(run.stderr.contains(&part), "'{part}' is not in {run:?}");
    }
}

#[test]
fn verbs_go_by_letter_and_every_answer_has_a_json_form() {
    let (folder, a, b) = Folder::with_network();
    assert_eq!(folder.run(&["l"]).ok(), format!("{a}\n{b}"));
    assert!(is_hash(&folder.run(&["p"]).ok()));
    assert_eq!(
        folder.run(&["g", "--address", &a]).ok(),
        format!("Balance of '{a}': 50")
    );
    assert_eq!(folder.json(&["list-addresses"])[0]["address"], a.as_str());
    assert_eq!(
        folder.json(&["get-balance", "--address", &a])["balance"],
        json!(50)
    );
    assert_eq!(
        folder
            .json(&["print-blockchain"])
            .as_array()
            .expect("a list")
            .len(),
        1
    );
    assert_eq!(folder.json(&["status"])["height"], 0);
    assert_eq!(folder.json(&["chain", "show"])["name"], "mine");
    let sent = folder.json(&["s", "--from", &a, "--to", &b, "--amount", "20"]);
    assert_eq!(sent["success"], true);
    assert!(is_hash(
        sent["block"].as_str().expect("the block that was mined")
    ));
    assert_eq!(folder.balance(&a), "80");
    let refused = folder.run(&["send", "--from", &b, "--to", &a, "--amount", "21", "--json"]);
    assert_eq!(refused.status, 1);
    assert!(refused.stdout.contains("Not enough funds!"));
}

/// Bitcoin Core stores blocks in download order. A block that precedes its parent is reread after
/// the parent is imported.
#[test]
fn a_file_may_hold_its_blocks_in_any_order() {
    let (folder, a, b) = Folder::with_network();
    for amount in ["1", "2", "3", "4"] {
        folder
            .run(&["send", "--from", &a, "--to", &b, "--amount", amount])
            .ok();
    }
    let path = folder.file("blocks.dat");
    let file = path.to_str().expect("valid UTF-8");
    folder.run(&["export-blocks", file]).ok();
    let bytes = std::fs::read(&path).expect("the path exists");
    let (mut rest, mut records) = (&bytes[..], Vec::new());
    while let Some(length) = rest.get(4..8) {
        let length = u32::from_le_bytes(length.try_into().expect("4 bytes"));
        let (record, after) = rest.split_at(8 + length as usize);
        records.push(record);
        rest = after;
    }
    assert_eq!(records.len(), 5);
    let spec = folder.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    let orders = [[4, 3, 2, 1, 0], [2, 4, 1, 3, 0], [0, 3, 2, 4, 1]];
    for (with_node, order) in [false, true, false].into_iter().zip(orders) {
        let file = folder.file("shuffled.dat");
        std::fs::write(&file, order.map(|index| records[index]).concat()).expect("write the file");
        let other = Folder::new();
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
fn blocks_go_into_a_file_and_into_another_folder() {
    let (folder, a, b) = Folder::with_network();
    folder
        .run(&["send", "--from", &a, "--to", &b, "--amount", "7"])
        .ok();
    let file = folder.file("blocks.dat");
    let file = file.to_str().expect("valid UTF-8");
    assert!(
        folder
            .run(&["export-blocks", file])
            .ok()
            .starts_with("Exported 2 blocks")
    );
    folder
        .run(&["export-blocks", file])
        .fails(1, &["blocks.dat already exists", "--force"]);

    let other = Folder::new();
    let spec = folder.file("network.toml");
    let spec = spec.to_str().expect("valid UTF-8");
    let imported = other.json(&["--chain", spec, "import-blocks", file]);
    assert_eq!(
        (&imported["new"], &imported["known"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(
        other.json(&["--chain", spec, "status"])["tip"],
        folder.json(&["status"])["tip"]
    );
    // The import also works through a running node.
    let third = Folder::new();
    let node = third.up(&["--chain", spec, "--no-mine"]);
    let imported = third.json(&["--chain", spec, "import-blocks", file]);
    assert_eq!(
        (&imported["new"], &imported["height"]),
        (&json!(1), &json!(1))
    );
    assert_eq!(
        third.json(&["--chain", spec, "import-blocks", file])["known"],
        2
    );
    let exported = third.file("again.dat");
    third
        .run(&[
            "--chain",
            spec,
            "export-blocks",
            exported.to_str().expect("valid UTF-8"),
        ])
        .ok();
    drop(node);
    assert_eq!(
        std::fs::read(exported).expect("the path exists"),
        std::fs::read(file).expect("the path exists")
    );
}

#[test]
fn a_wallet_is_restored_from_its_phrase() {
    let (folder, a, b) = Folder::with_network();
    folder
        .run(&["send", "--from", &a, "--to", &b, "--amount", "1"])
        .ok();
    let phrase = folder.run(&["wallet", "phrase"]).ok();
    assert_eq!(phrase.split(' ').count(), 12);
    std::fs::rename(folder.file("wallet.json"), folder.file("old.json")).expect("rename the file");
    folder
        .run_with_input(&["restore-wallet"], &phrase.replacen(' ', " x", 1))
        .fails(1, &["word 2"]);
    assert!(!folder.file("wallet.json").exists());
    let restored = folder.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(restored.contains("2 used addresses"), "{restored}");
    assert_eq!(folder.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
    folder
        .run_with_input(&["restore-wallet"], &phrase)
        .fails(1, &["already"]);
}

/// The newest addresses are recorded only in the journal. Without it, `get-balance` must rediscover
/// them from the chain.
#[test]
fn a_wallet_without_its_log_has_the_same_balance() {
    let (folder, a, b) = Folder::with_network();
    folder
        .run(&["send", "--from", &a, "--to", &b, "--amount", "1"])
        .ok();
    let whole = folder.run(&["get-balance"]).ok();
    std::fs::remove_file(folder.file("wallet.json.sent")).expect("the test owns the file");
    assert_eq!(folder.run(&["list-addresses"]).ok(), a);
    assert_eq!(folder.run(&["get-balance"]).ok(), whole);
}

#[test]
fn a_wallet_is_restored_before_there_is_a_chain() {
    let folder = Folder::new();
    folder.new_address();
    let phrase = folder.run(&["wallet", "phrase"]).ok();
    std::fs::remove_file(folder.file("wallet.json")).expect("the test owns the file");
    let restored = folder.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(
        restored.contains("There is no local chain yet"),
        "{restored}"
    );
}

/// The error must say that the restore succeeded, and the wallet must have an address from which a
/// node can continue the scan.
#[test]
fn a_wallet_is_restored_beside_a_damaged_chain() {
    let (folder, a, b) = Folder::with_network();
    let phrase = folder.run(&["wallet", "phrase"]).ok();
    std::fs::remove_file(folder.file("wallet.json")).expect("the test owns the file");
    std::fs::write(folder.file("mine/db/CURRENT"), "").expect("write the file");
    folder
        .run_with_input(&["restore-wallet"], &phrase)
        .fails(1, &["the wallet is restored"]);
    // The journal was not deleted, and it records the second address.
    let listed = folder.run(&["list-addresses"]).ok();
    assert_eq!(listed, format!("{a}\n{b}"));
}

/// An address whose coins are all spent still counts as used.
#[test]
fn a_wallet_is_restored_beside_a_running_node() {
    let (folder, a, b) = Folder::with_network();
    let _node = folder.up(&["--no-mine"]);
    for (from, to, amount) in [(&a, &b, "1"), (&b, &a, "1")] {
        folder
            .run(&["send", "--from", from, "--to", to, "--amount", amount])
            .ok();
        folder.run(&["rpc", "generatetoaddress", "1", &a]).ok();
    }
    assert_eq!(folder.balance(&b), "0");
    let phrase = folder.run(&["wallet", "phrase"]).ok();
    std::fs::rename(folder.file("wallet.json"), folder.file("old.json")).expect("rename the file");
    let restored = folder.run_with_input(&["restore-wallet"], &phrase).ok();
    assert!(restored.contains("2 used addresses"), "{restored}");
    assert_eq!(folder.run(&["list-addresses"]).ok(), format!("{a}\n{b}"));
}

/// Each `send` relocks the wallet when it finishes, possibly before the other has paid.
#[test]
fn w04_two_payments_from_a_locked_wallet_at_a_time_both_succeed() {
    let mut folder = Folder::new();
    folder.set("QUARRY_PASSPHRASE", "right");
    let [a, b] = [(); 2].map(|()| folder.new_address());
    folder.run(&["init-blockchain", "--address", &a]).ok();
    let _node = folder.up(&["--no-mine"]);
    let send = || folder.run(&["send", "--from", &a, "--to", &b, "--amount", "1"]);
    std::thread::scope(|scope| {
        let other = scope.spawn(send);
        send().ok();
        other.join().expect("the thread does not panic").ok();
    });
}
