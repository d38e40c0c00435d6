//! The states of transactions that leave the chain or the mempool, also across restarts.

use std::fs;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::{Value, json};

use crate::tests::Node;

use super::spending::text;

pub(super) const EXTERNAL: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

impl Node {
    /// Closes and opens a wallet, which then has only what it saved.
    pub(super) fn reload(&self, wallet: &str) {
        self.call("unloadwallet", json!([wallet]));
        self.call("loadwallet", json!([wallet]));
    }

    pub(super) fn get_transaction(&self, wallet: &str, txid: &Value) -> Value {
        self.wallet_call(wallet, "gettransaction", json!([txid]))
    }

    pub(super) fn balance_text(&self, wallet: &str) -> String {
        text(&self.wallet_call(wallet, "getbalance", json!([])))
    }

    /// Signs a spend of the default wallet's `coins`, as listed by `listunspent`.
    pub(super) fn signed_spend(&self, coins: &[Value], outputs: Value, lock_time: u32) -> Value {
        let inputs = coins.iter().map(|it| json!({ "txid": it["txid"], "vout": it["vout"] }));
        let params = json!([Vec::from_iter(inputs), outputs, lock_time]);
        let raw = self.call("createrawtransaction", params);
        self.wallet_call("", "signrawtransactionwithwallet", json!([raw]))["hex"].take()
    }

    pub(super) fn default_coins(&self) -> Vec<Value> {
        let coins = self.wallet_call("", "listunspent", json!([]));
        coins.as_array().expect("array").clone()
    }

    pub(super) fn mine_elsewhere(&self, count: u32) -> Value {
        self.call("generatetoaddress", json!([count, EXTERNAL]))
    }

    /// Creates the wallet `shop` and returns an address of it.
    pub(super) fn open_shop(&self) -> String {
        self.call("createwallet", json!(["shop"]));
        let address = self.wallet_call("shop", "getnewaddress", json!([]));
        address.as_str().expect("an address").to_owned()
    }
}

fn field<'a>(entries: &'a Value, name: &str) -> Vec<&'a Value> {
    let entries = entries.as_array().expect("array").iter();
    entries.map(|entry| &entry[name]).collect()
}

/// Confirms a payment to `address` six times, and lets a longer branch double-spend it. Returns the
/// payment, its rival and the old tip. `before_reorg` runs while the payment is confirmed.
fn double_spend(node: &Node, address: &str, before_reorg: impl FnOnce()) -> [Value; 3] {
    let coin = &node.default_coins()[..1];
    let [payment, rival] =
        [address, EXTERNAL].map(|to| node.signed_spend(coin, json!({ to: 50 }), 0));
    let payment = node.call("sendrawtransaction", json!([payment]));
    let blocks = node.mine_elsewhere(6);
    before_reorg();
    node.call("invalidateblock", json!([blocks[0]]));
    node.call("generateblock", json!([EXTERNAL, [rival]]));
    node.mine_elsewhere(7);
    let rival = node.call("decoderawtransaction", json!([rival]))["txid"].take();
    [payment, rival, blocks[5].clone()]
}

#[test]
fn double_spent_receipt_has_negative_confirmations() {
    for is_closed in [false, true] {
        let node = Node::new();
        node.mine_to_wallet("", 1);
        let [payment, _, old_tip] = double_spend(&node, &node.open_shop(), || {
            assert_eq!(node.balance_text("shop"), "50.00000000");
            if is_closed {
                node.call("unloadwallet", json!(["shop"]));
            }
        });
        if is_closed {
            node.call("loadwallet", json!(["shop"]));
        }
        for _ in 0..2 {
            let known = node.get_transaction("shop", &payment);
            assert_eq!(known["confirmations"], -8);
            assert!(known["hex"].is_string());
            let since = node.wallet_call("shop", "listsinceblock", json!([old_tip]));
            assert_eq!(field(&since["removed"], "confirmations"), [-8]);
            assert_eq!(node.balance_text("shop"), "0.00000000");
            let received = node.wallet_call("shop", "listreceivedbyaddress", json!([0]));
            assert_eq!(received, json!([]));
            node.reload("shop");
        }
    }
}

#[test]
fn double_spent_self_payment_is_removed_with_all_its_entries() {
    let node = Node::new();
    let address = node.mine_to_wallet("", 1);
    let [payment, rival, old_tip] = double_spend(&node, address.as_str().expect("string"), || {
        node.balance_text("");
    });
    let since = node.wallet_call("", "listsinceblock", json!([old_tip]));
    assert_eq!(field(&since["removed"], "category"), ["send", "receive"]);
    assert_eq!(node.get_transaction("", &payment)["walletconflicts"], json!([rival]));
}

#[test]
fn replaced_receipt_is_kept_with_its_conflicts() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let old = node.wallet_call("", "sendtoaddress", json!([node.open_shop(), 1]));
    let new = node.wallet_call("", "bumpfee", json!([old]))["txid"].take();
    for _ in 0..2 {
        let known = node.get_transaction("shop", &old);
        assert_eq!(known["confirmations"], 0);
        assert_eq!(known["mempoolconflicts"], json!([new]));
        assert_eq!(known["walletconflicts"], json!([new]));
        let balances = node.wallet_call("shop", "getbalances", json!([]));
        assert_eq!(text(&balances["mine"]["untrusted_pending"]), "1.00000000");
        node.reload("shop");
    }
    node.mine_elsewhere(1);
    for _ in 0..2 {
        let known = node.get_transaction("shop", &old);
        assert_eq!(known["confirmations"], -1);
        assert_eq!(known["mempoolconflicts"], json!([]));
        assert_eq!(node.get_transaction("shop", &new)["walletconflicts"], json!([old]));
        node.reload("shop");
    }
}

#[test]
fn replacement_releases_the_inputs_that_it_does_not_spend() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    let coins = node.default_coins();
    let both = node.signed_spend(&coins, json!({ EXTERNAL: 100 }), 0);
    node.call("sendrawtransaction", json!([both]));
    assert_eq!(node.balance_text(""), "0.00000000");
    let second = node.signed_spend(&coins[1..], json!({ EXTERNAL: 49.999 }), 0);
    node.call("sendrawtransaction", json!([second, 0]));
    assert_eq!(node.default_coins(), coins[..1]);
    node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 49]));
}

#[test]
fn spend_of_an_orphaned_coinbase_is_abandoned_for_good() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    let coinbase = node.default_coins()[1]["txid"].take();
    let txid = node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 75]));
    let tip = node.call("getbestblockhash", json!([]));
    node.call("invalidateblock", json!([tip]));
    assert_eq!(node.balance_text(""), "50.00000000");
    let orphan = node.get_transaction("", &coinbase);
    assert_eq!(field(&orphan["details"], "category"), ["orphan"]);
    assert_eq!(text(&orphan["amount"]), "0.00000000");
    // Abandoning it again is not an error.
    node.wallet_call("", "abandontransaction", json!([txid]));

    node.call("reconsiderblock", json!([tip]));
    for _ in 0..2 {
        assert_eq!(field(&node.get_transaction("", &txid)["details"], "abandoned"), [true]);
        assert_eq!(node.balance_text(""), "100.00000000");
        assert_eq!(node.call("getrawmempool", json!([])), json!([]));
        node.reload("");
    }
}

/// The wallet is encrypted and locked throughout, and moves to the new chain as a backup.
#[test]
fn history_survives_a_chain_reset_and_nothing_stays_pending() {
    let node = Node::new();
    let address = node.mine_to_wallet("", 1);
    let txid = node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 5]));
    node.mine_elsewhere(1);
    node.call("encryptwallet", json!(["pw"]));
    let seen = node.get_transaction("", &txid)["timereceived"].take();
    let backup = node.dir.path().join("backup.json");
    node.call("backupwallet", json!([backup]));
    fs::remove_file(node.dir.path().join("backup.json.sent")).expect("the file exists");

    let reset = Node::without_wallet();
    reset.call("restorewallet", json!(["old", backup]));
    let listed = reset.wallet_call("old", "listtransactions", json!([]));
    assert_eq!(field(&listed, "category"), ["orphan", "send"]);
    assert_eq!(field(&listed, "abandoned"), [true, true]);
    assert_eq!((&listed[0]["address"], &listed[1]["timereceived"]), (&address, &seen));
    assert_eq!(reset.balance_text("old"), "0.00000000");
}

#[test]
fn time_locked_transaction_is_broadcast_once_final() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let params = json!({ "outputs": { EXTERNAL: 1 }, "options": { "locktime": 3 } });
    let txid = node.wallet_call("", "send", params)["txid"].take();
    for _ in 0..2 {
        assert_eq!(node.balance_text(""), "0.00000000", "its input is reserved");
        assert_eq!(node.call("getrawmempool", json!([])), json!([]));
        node.reload("");
        assert_eq!(node.get_transaction("", &txid)["trusted"], false);
        node.mine_elsewhere(1);
    }
    assert_eq!(node.get_transaction("", &txid)["trusted"], true);
    assert_eq!(node.call("getrawmempool", json!([])), json!([txid]));
}

#[test]
fn replaceability_follows_the_sequence_numbers() {
    let node = Node::new();
    let mine = node.mine_to_wallet("", 2);
    let mine = mine.as_str().expect("an address");
    let send = |parent: &Value, sequence: u32| {
        let inputs = json!([{ "txid": parent, "vout": 0, "sequence": sequence }]);
        let raw = node.call("createrawtransaction", json!([inputs, { mine: 50 }]));
        let signed = node.call("signrawtransactionwithwallet", json!([raw]));
        node.call("sendrawtransaction", json!([signed["hex"]]))
    };
    let report = |txid: &Value| node.get_transaction("", txid)["bip125-replaceable"].take();
    let coins = node.default_coins();
    let plain = send(&coins[0]["txid"], u32::MAX - 1);
    let signalling = send(&coins[1]["txid"], u32::MAX - 2);
    let child = send(&signalling, u32::MAX);
    assert_eq!([&plain, &signalling, &child].map(report), ["no", "yes", "yes"]);
    node.mine_elsewhere(1);
    assert_eq!(report(&signalling), "no");
}

#[test]
fn unconfirmed_coins_list_their_ancestors_and_receipts_their_descriptor() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    assert_eq!(node.default_coins()[0].get("ancestorcount"), None);
    let payment = json!({ "address": EXTERNAL, "amount": 1, "fee_rate": 2 });
    let sent = [0, 1].map(|_| node.call("sendtoaddress", payment.clone()));
    let entry = node.call("getmempoolentry", json!([sent[1]]));
    let coin = node.wallet_call("", "listunspent", json!([0]))[0].take();
    assert_eq!(coin["ancestorcount"], 2);
    assert_eq!(coin["ancestorsize"], entry["ancestorsize"]);
    let fees = entry["fees"]["ancestor"].as_f64().expect("number");
    assert_eq!(coin["ancestorfees"].as_f64(), Some((fees * 1e8).round()));

    node.call("createwallet", json!(["watch", true]));
    node.wallet_call("watch", "importaddress", json!([EXTERNAL]));
    let descriptor = node.call("getdescriptorinfo", json!([format!("addr({EXTERNAL})")]));
    let parents = json!([descriptor["descriptor"]]);
    for (method, params) in [("listunspent", json!([0])), ("listtransactions", json!([]))] {
        let listed = node.wallet_call("watch", method, params);
        assert_eq!(field(&listed, "parent_descs"), [&parents; 2], "{method}");
    }
}

#[test]
fn rescan_takes_a_range_and_can_be_aborted() {
    let node = Node::new();
    node.mine_to_wallet("", 3);
    let range = node.wallet_call("", "rescanblockchain", json!([1, 2]));
    assert_eq!(range, json!({ "start_height": 1, "stop_height": 2 }));
    for params in [json!([-1]), json!([4]), json!([1, 4])] {
        assert_eq!(node.wallet_error_code("", "rescanblockchain", params), -8);
    }
    assert_eq!(node.wallet_call("", "abortrescan", json!([])), false);
    let wallet = node.context.wallet.select(None).expect("one wallet");
    for params in [json!([]), json!([1, 2])] {
        std::thread::scope(|scope| {
            // Holding the wallet keeps the rescan from finishing first.
            let rescan = wallet.with_keys(|_| {
                let rescan = scope.spawn(|| node.request("rescanblockchain", params));
                while !rescan.is_finished() && node.call("abortrescan", json!([])) == false {
                    std::thread::sleep(Duration::from_millis(5));
                }
                rescan
            });
            let response = rescan.expect("valid wallet").join().expect("no panic");
            assert_eq!(response["error"]["message"], "Rescan aborted.");
        });
        assert_eq!(node.balance_text(""), "150.00000000");
    }
}

#[test]
fn birth_and_unlock_times_follow_the_node_clock() {
    let node = Node::without_wallet();
    let now = node.chain.clock.load(Ordering::Relaxed);
    node.call("createwallet", json!({ "wallet_name": "shop", "passphrase": "pw" }));
    node.call("walletpassphrase", json!(["pw", 100_000]));
    let info = |name: &str| node.call("getwalletinfo", json!([]))[name].take();
    assert_eq!((info("birthtime"), info("unlocked_until")), (json!(now), json!(now + 100_000)));
    for until in [now + 100_000, 0] {
        let (context, elapsed) = (&node.context, Duration::from_secs(50_000));
        context.wallet.advance_timers(&context.wallet_context(), elapsed);
        assert_eq!(info("unlocked_until"), until);
    }
    node.call("walletpassphrase", json!(["pw", 100_000]));
    node.chain.clock.fetch_add(100_001, Ordering::Relaxed);
    assert_eq!(info("unlocked_until"), 0);
}
