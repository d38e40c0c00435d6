//! A payment's ID outlasts resets, restores and copies, unless a command says `--forget-ids`.

use std::fs;

use serde_json::json;
use test_support::cli::DataDir;

use crate::life_cycle::{NOBODY, regtest, run};
use crate::payment_fate::easy_network;

#[test]
fn reset_that_forgets_ids_starts_over() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    run(&datadir, "--chain dev mine 1").ok();
    let script = || {
        run(&datadir, "mine 101").ok();
        let sent = datadir.json(&order.split(' ').collect::<Vec<_>>());
        let history = datadir.json(&["wallet", "history"]);
        let payments = history["payments"].as_array().unwrap().len();
        let result =
            json!([sent["warnings"], payments, history["rewards"], datadir.balance(NOBODY)]);
        assert!(
            run(&datadir, "reset --yes --forget-ids").ok().contains("A repeated order pays again")
        );
        result
    };
    let first = script();
    assert_eq!(first[3], "7");
    assert_eq!([script(), script()], [first.clone(), first]);
    assert_eq!(datadir.json(&["--chain", "dev", "wallet", "history"])["rewards"]["count"], 1);
}

#[test]
fn retry_pays_nothing_after_an_import_has_undone_a_reset() {
    let datadir = regtest();
    let order = |id| format!("send --to {NOBODY} --amount 7 --id {id}");
    run(&datadir, "mine 102").ok();
    run(&datadir, "snapshot save clean").ok();
    let receipt = run(&datadir, &order("plain")).ok();
    let node = datadir.up(&[]);
    let sent = run(&datadir, &order("bumped")).ok();
    let bump = datadir.json(&["rpc", "bumpfee", sent.lines().last().unwrap()]);
    run(&datadir, "mine 1").ok();
    run(&datadir, "stop").ok();
    drop(node);
    let file = datadir.file("blocks.dat");
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    for rollback in ["reset --yes", "reset --yes", "snapshot restore clean"] {
        run(&datadir, rollback).ok();
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
        assert_eq!(run(&datadir, &order("plain")).ok(), receipt);
        let repeated = run(&datadir, &order("bumped --wait")).ok();
        assert_eq!(repeated.lines().last(), bump["txid"].as_str());
        assert_eq!(datadir.balance(NOBODY), "14");
    }
    run(&datadir, "reset --yes").ok();
    for id in ["plain", "bumped"] {
        run(&datadir, &order(id)).fails(1, &["may still arrive", "--forget-ids"]);
    }
}

/// Without change, an equal payment on regtest would be the same transaction in each run.
#[test]
fn equal_payment_after_a_reset_is_not_taken_for_a_forgotten_id() {
    let datadir = regtest();
    let file = datadir.file("blocks.dat");
    run(&datadir, "mine 100").ok();
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    let script = |ids: &[&str]| {
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
        let node = datadir.up(&[]);
        let txids: Vec<_> = ids
            .iter()
            .map(|id| {
                run(&datadir, &format!("rpc generatetoaddress 1 {NOBODY}")).ok();
                let order =
                    format!("address={NOBODY} amount=50 subtractfeefromamount=true id={id}");
                run(&datadir, &format!("rpc --named sendtoaddress {order}")).ok()
            })
            .collect();
        run(&datadir, "stop").ok();
        drop(node);
        run(&datadir, "reset --yes --forget-ids").ok();
        txids
    };
    assert_eq!(script(&["a"]), script(&["a"]));
    let txids = script(&["b", "a"]);
    assert_ne!(txids[0], txids[1]);
}

#[test]
fn fee_bump_of_an_equal_payment_is_not_taken_for_a_forgotten_id() {
    let datadir = regtest();
    let file = datadir.file("blocks.dat");
    let payment = format!("send --to {NOBODY} --amount 7");
    run(&datadir, "mine 101").ok();
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    run(&datadir, &format!("{payment} --id 1")).ok();
    run(&datadir, "reset --yes --forget-ids").ok();
    datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    let _node = datadir.up(&[]);
    let sent = run(&datadir, &payment).ok();
    datadir.json(&["rpc", "bumpfee", sent.lines().last().unwrap()]);
    for line in ["mine 1", &format!("{payment} --id 1"), "mine 1"] {
        run(&datadir, line).ok();
    }
    assert_eq!(datadir.balance(NOBODY), "14");
}

#[test]
fn fee_bump_that_the_wallet_had_forgotten_before_a_reset_keeps_the_id() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    let file = datadir.file("blocks.dat");
    run(&datadir, "mine 101").ok();
    let node = datadir.up(&[]);
    let receipt = run(&datadir, &order).ok();
    run(&datadir, "snapshot save pending").ok();
    datadir.json(&["rpc", "bumpfee", receipt.lines().last().unwrap()]);
    for line in ["mine 1", "stop"] {
        run(&datadir, line).ok();
    }
    drop(node);
    datadir.run(&["export-blocks", file.to_str().unwrap()]).ok();
    for line in ["snapshot restore pending", "reset --yes"] {
        run(&datadir, line).ok();
    }
    datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    for line in [&order, "mine 1"] {
        run(&datadir, line).ok();
    }
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn fee_bump_between_two_resets_keeps_the_id() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    let file = datadir.file("blocks.dat");
    let undone_reset = || {
        run(&datadir, "stop").ok();
        datadir.run(&["export-blocks", "--force", file.to_str().unwrap()]).ok();
        run(&datadir, "reset --yes").ok();
        datadir.run(&["import-blocks", file.to_str().unwrap()]).ok();
    };
    run(&datadir, "mine 101").ok();
    let node = datadir.up(&[]);
    let receipt = run(&datadir, &order).ok();
    let txid = receipt.lines().last().unwrap();
    run(&datadir, "mine 1").ok();
    let tip = run(&datadir, "rpc getbestblockhash").ok();
    undone_reset();
    drop(node);
    let _node = datadir.up(&[]);
    run(&datadir, &format!("rpc invalidateblock {}", tip.trim())).ok();
    let bump = datadir.json(&["rpc", "bumpfee", txid]);
    run(&datadir, "mine 1").ok();
    undone_reset();
    let repeated = run(&datadir, &format!("{order} --wait")).ok();
    assert_eq!(repeated.lines().last(), bump["txid"].as_str());
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn restore_keeps_later_ids_for_a_peer_to_bring_their_payments_back() {
    let (datadir, other, moved) = (easy_network(), easy_network(), easy_network());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 101", "snapshot save clean"] {
        run(&datadir, line).ok();
    }
    let restore = || run(&datadir, "snapshot restore clean").stderr;

    let peer = other.up(&[]);
    let join = || datadir.up(&["--peer", peer.summary["p2p"].as_str().unwrap()]);
    let node = join();
    run(&other, "rpc waitforblockheight 101").ok();
    let receipt = run(&datadir, &order).ok();
    run(&datadir, "mine 1").ok();
    run(&other, "rpc waitforblockheight 102").ok();
    run(&datadir, "stop").ok();
    drop(node);
    assert!(restore().contains("keeps 1 payment ID"));
    run(&datadir, &order).fails(1, &["may still arrive"]);
    // This conflict is deep, but the peer has the payment.
    let funds = datadir.json(&["get-balance"])["balance"].take();
    run(&datadir, &format!("send --to {NOBODY} --amount {funds}")).ok();
    run(&datadir, "mine 7").ok();
    run(&datadir, &order).fails(1, &["is lost", "may still arrive"]);
    restore();
    let _node = join();
    assert_eq!(run(&datadir, &order).ok(), receipt);

    for line in ["mine 1", "snapshot save clean"] {
        run(&moved, line).ok();
    }
    let files = format!("'{}'/wallet.json*", datadir.path().display());
    moved.shell(&format!("cp {files} \"$QUARRY_DATADIR\"")).ok();
    assert_eq!(moved.json(&["reset", "--yes"])["ids_kept"], true);
    let restored = run(&moved, "snapshot restore clean");
    assert!(restored.stderr.contains("keeps 1 payment"), "{restored:?}");
}

#[test]
fn restore_on_regtest_forgets_ids_only_with_the_option() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 101", "snapshot save clean", &order] {
        run(&datadir, line).ok();
    }
    let check = |restore: &str, and_forget: &str| {
        run(&datadir, restore).ok();
        run(&datadir, &order).fails(1, &["may still arrive", "--forget-ids"]);
        for line in [&format!("{restore} {and_forget}"), &order] {
            run(&datadir, line).ok();
        }
    };
    check("snapshot restore clean", "--forget-ids");
    assert_eq!(datadir.balance(NOBODY), "7");
    let _node = datadir.up(&[]);
    check("snapshot restore clean", "--forget-ids");
    check("rpc --named restoresnapshot name=clean", "forget_ids=true");
    run(&datadir, "mine 1").ok();
    assert_eq!(datadir.balance(NOBODY), "7");
}

#[test]
fn interrupted_restore_forgets_ids_only_with_the_option() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 101", "snapshot save clean", &order] {
        run(&datadir, line).ok();
    }
    for (marker, status) in [("clean", 1), ("clean forget-ids", 0)] {
        fs::write(datadir.file("regtest/snapshots/.restoring"), marker).unwrap();
        assert_eq!(datadir.balance(NOBODY), "0");
        assert_eq!(run(&datadir, &order).status, status);
    }
}

#[test]
fn copy_of_a_fixture_uses_its_ids_again() {
    let (first, copy) = (easy_network(), DataDir::new());
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    for line in ["mine 3", "snapshot save clean", &order] {
        run(&first, line).ok();
    }
    let line = format!("cp -a '{}'/. \"$QUARRY_DATADIR\"", first.path().display());
    copy.shell(&line).ok();
    let restored = run(&copy, "snapshot restore clean --forget-ids");
    assert!(restored.stderr.contains("drops 1 payment"), "{restored:?}");
    run(&copy, &order).ok();
    assert_eq!(copy.balance(NOBODY), "7");
    let reset = copy.json(&["reset", "--yes", "--forget-ids"]);
    assert_eq!(reset["ids_kept"], false);
}

#[test]
fn files_that_are_copied_over_an_open_wallet_bring_their_ids() {
    let (datadir, other) = (regtest(), regtest());
    let order = |id| format!("send --to {NOBODY} --amount 7 --id {id}");
    run(&datadir, "mine 110").ok();
    other.shell(&format!("cp -a '{}'/. \"$QUARRY_DATADIR\"", datadir.path().display())).ok();
    let _node = datadir.up(&[]);
    run(&datadir, &order(1)).ok();
    for id in [2, 3] {
        run(&other, &order(id)).ok();
    }
    let files = format!("'{}'/wallet.json*", other.path().display());
    datadir.shell(&format!("cp {files} \"$QUARRY_DATADIR\"")).ok();
    let other_amount = format!("send --to {NOBODY} --amount 8 --id 2");
    run(&datadir, &other_amount).fails(1, &["another recipient or amount"]);
}

#[test]
fn wallet_under_two_names_pays_an_id_once() {
    let (datadir, elsewhere) = (regtest(), DataDir::new());
    run(&datadir, "mine 110").ok();
    let _node = datadir.up(&[]);
    let copy = elsewhere.file("copy.json");
    run(&datadir, &format!("rpc backupwallet {}", copy.display())).ok();
    run(&datadir, &format!("rpc restorewallet twin {}", copy.display())).ok();
    for id in 1..=5 {
        let order = |name| format!("--wallet={name} send --to {NOBODY} --amount {id} --id {id}");
        let receipts = std::thread::scope(|scope| {
            let start = |name| {
                scope.spawn({
                    let (datadir, order) = (&datadir, order(name));
                    move || run(datadir, &order).ok()
                })
            };
            ["", "twin"].map(start).map(|it| it.join().unwrap())
        });
        assert_eq!(receipts[0], receipts[1]);
        run(&datadir, "--wallet= mine 1").ok();
        assert_eq!(run(&datadir, &order("twin")).ok(), receipts[0]);
    }
    let order = format!("send --to {NOBODY} --amount 6 --id 6");
    let receipt = run(&datadir, &format!("--wallet=twin {order}")).ok();
    run(&datadir, "--wallet=twin rpc unloadwallet").ok();
    datadir.shell(r#"rm "$QUARRY_DATADIR"/wallets/twin.*"#).ok();
    assert_eq!(run(&datadir, &order).ok(), receipt);
    run(&datadir, "mine 1").ok();
    assert_eq!(datadir.balance(NOBODY), "21");
}

#[test]
fn restored_phrase_finds_the_fee_bump_of_an_id() {
    let datadir = regtest();
    let order = format!("send --to {NOBODY} --amount 7 --id 1");
    run(&datadir, "mine 101").ok();
    let _node = datadir.up(&[]);
    let receipt = run(&datadir, &order).ok();
    let bump = datadir.json(&["rpc", "bumpfee", receipt.lines().last().unwrap()]);
    run(&datadir, "mine 7").ok();
    let (restore, phrase) =
        (["--wallet=twin", "restore-wallet"], run(&datadir, "wallet phrase").ok());
    datadir.run_with_input(&restore, &phrase).ok();
    let repeated = run(&datadir, &format!("--wallet=twin {order} --wait")).ok();
    assert_eq!(repeated.lines().last(), bump["txid"].as_str());
}

/// The new node has just started, so it must first get its peers' blocks and mempools. Its quicker peer
/// has an empty mempool.
#[test]
fn phrase_on_a_new_node_pays_no_id_again_also_at_once_over_a_slow_link() {
    let (datadir, moved) = (easy_network(), easy_network());
    let pay = |datadir, id| {
        let id = format!("id={id}");
        let address = format!("address={NOBODY}");
        let line = format!("rpc --named sendtoaddress {address} amount=7 {id}");
        run(datadir, &line).ok()
    };
    run(&datadir, "mine 1").ok();
    let node = datadir.up(&["--no-mine", "--link", "*,latency=100ms"]);
    let confirmed = pay(&datadir, "confirmed");
    run(&datadir, "mine 2").ok();
    let pending = pay(&datadir, "pending");
    let phrase = run(&datadir, "wallet phrase").ok();
    moved.run_with_input(&["restore-wallet"], &phrase).ok();
    let empty = easy_network();
    let quick = empty.up(&["--no-mine"]);
    let [slow, quick] = [&node, &quick].map(|peer| peer.summary["p2p"].as_str().unwrap());
    let _moved = moved.up(&["--no-mine", "--peer", slow, "--peer", quick]);
    assert_eq!(pay(&moved, "pending"), pending);
    assert_eq!(pay(&moved, "confirmed"), confirmed);
    assert!(![confirmed, pending].contains(&pay(&moved, "new")));
}
