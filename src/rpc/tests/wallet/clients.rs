//! Arguments that third-party clients send, and the result keys that they read.

use quarry_chain::testing::key;
use quarry_wallet::service::WalletService;
use quarry_wallet::with_checksum;
use serde_json::{Value, json};

use super::spending::text;
use crate::Client;
use crate::tests::Node;

const EXTERNAL: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// The descriptor of the default wallet's receiving addresses.
fn receiving_descriptor(node: &Node) -> Value {
    let listed = node.wallet_call("", "listdescriptors", json!([]));
    let mut listed = listed["descriptors"].as_array().expect("array").iter();
    let receiving = listed.find(|one| one["internal"] == false);
    receiving.expect("an account")["desc"].clone()
}

#[test]
fn wallet_name_with_a_slash_works_in_every_management_method() {
    let (node, name) = (Node::without_wallet(), "specter/my shop");
    let params = json!({ "wallet_name": name, "load_on_startup": true });
    assert_eq!(node.call("createwallet", params), json!({ "name": name }));
    let file = "specter%2Fmy shop.json";
    assert!(node.dir.path().join("wallets").join(file).is_file());
    for path in ["specter/my%20shop", "specter%2Fmy%20shop"] {
        let info = node.wallet_call(path, "getwalletinfo", json!([]));
        assert_eq!(info["walletname"], name);
    }
    let client = Client::find(node.dir.path()).expect("a running node");
    let address = client.for_wallet(name).call_by_name("getnewaddress", json!([]));
    let address = address.expect("the wallet is loaded");

    let restarted = WalletService::new(node.dir.path());
    restarted.load_startup_wallets();
    assert_eq!(restarted.names(), [name]);

    let backups = tempfile::tempdir().expect("temporary directory");
    node.call("backupwallet", json!([backups.path()]));
    node.call("unloadwallet", json!([name]));
    let backup = backups.path().join(file);
    node.call("restorewallet", json!(["a/b/c", backup]));
    let info = node.wallet_call("a/b/c", "getaddressinfo", json!([address]));
    assert_eq!(info["ismine"], true);
    node.call("loadwallet", json!([name]));
    assert_eq!(node.call("listwallets", json!([])), json!(["a/b/c", name]));
    let listed = ["a/b/c", name].map(|name| json!({ "name": name, "warnings": [] }));
    let on_disk = node.call("listwalletdir", json!([]));
    assert_eq!(on_disk["wallets"], json!(listed));

    let absolute = node.dir.path().join("outside");
    let absolute = absolute.to_str().expect("UTF-8");
    for wrong in [absolute, "a/../../outside", "a/", "a%2Fb%2Fc"] {
        assert_eq!(node.code("createwallet", json!([wrong])), -8, "{wrong}");
        assert_eq!(node.code("loadwallet", json!([wrong])), -8, "{wrong}");
        assert_eq!(node.code("restorewallet", json!([wrong, backup])), -8);
    }
}

#[test]
fn watch_only_wallet_accepts_the_arguments_of_specter() {
    let (node, name) = (Node::new(), "specter/watch");
    let address = node.mine_to_wallet("", 1);
    let made = node.call("createwallet", json!([name, true, true, "", false, true]));
    assert_eq!(made["name"], name);
    let request = json!({
        "desc": receiving_descriptor(&node), "internal": false, "timestamp": "now",
        "watchonly": true, "keypool": true, "active": true, "range": [0, 20],
    });
    let imported = node.wallet_call(name, "importdescriptors", json!([[request]]));
    assert_eq!(imported, json!([{ "success": true }]));
    let options = json!({
        "includeWatching": true, "replaceable": true, "changeAddress": address,
        "subtractFeeFromOutputs": [], "add_inputs": true, "feeRate": 0.000_01,
    });
    let params = json!([[], [{ EXTERNAL: 1 }], 1, options, true]);
    let funded = node.wallet_call(name, "walletcreatefundedpsbt", params);
    assert_eq!(funded["changepos"], 1);
}

#[test]
fn imports_without_a_rescan_still_find_the_history() {
    let node = Node::new();
    node.call("createwallet", json!(["by-address", true]));
    node.call("createwallet", json!(["by-key", true]));
    let (secret, public) = (key(5).to_wif(0xef), key(5).public_key());
    let address = node.context.address(public.pubkey_hash());
    node.call("generatetoaddress", json!([1, address]));
    for (wallet, method, imported) in [
        ("", "importprivkey", secret.to_string()),
        ("by-address", "importaddress", address.clone()),
        ("by-key", "importpubkey", hex::encode(public.to_bytes())),
    ] {
        node.wallet_call(wallet, method, json!([imported, "", false]));
        let balance = node.wallet_call(wallet, "getbalance", json!(["*", 1, false]));
        assert_eq!(text(&balance), "50.00000000", "{method}");
    }
}

#[test]
fn fundrawtransaction_accepts_a_boolean_for_its_options() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let raw = node.call("createrawtransaction", json!([[], { EXTERNAL: 1 }]));
    for flag in [false, true] {
        let funded = node.wallet_call("", "fundrawtransaction", json!([raw, flag]));
        assert_eq!(funded["changepos"], 1);
    }
    assert_eq!(node.code("fundrawtransaction", json!([raw, 0])), -3);
}

#[test]
fn option_that_differs_from_its_alias_is_rejected() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let raw = node.call("createrawtransaction", json!([[], { EXTERNAL: 1 }]));
    let params =
        |position: Value| json!([raw, { "change_position": position, "changePosition": 0 }]);
    for position in [json!(0), Value::Null] {
        let funded = node.wallet_call("", "fundrawtransaction", params(position));
        assert_eq!(funded["changepos"], 0);
    }
    node.assert_fails("fundrawtransaction", params(json!(1)), -8, "changePosition");
}

#[test]
fn blank_wallet_with_private_keys_gets_a_warning() {
    let node = Node::without_wallet();
    let made = node.call("createwallet", json!(["keys", false, true]));
    let warning = made["warnings"][0].as_str().expect("a warning");
    assert!(warning.contains("not blank"), "{warning}");
    let made = node.call("createwallet", json!(["watch", true, true]));
    assert_eq!(made, json!({ "name": "watch" }));
}

#[test]
fn next_index_that_cannot_be_applied_gets_a_warning() {
    let node = Node::new();
    node.wallet_call("", "getnewaddress", json!([]));
    let descriptor = receiving_descriptor(&node);
    node.call("createwallet", json!(["watch", true]));
    for (next, has_warning) in [(5, false), (5, false), (4, true), (6, false)] {
        let request = json!({ "desc": descriptor, "timestamp": 0, "range": 9, "next_index": next });
        let result = node.wallet_call("watch", "importdescriptors", json!([[request]]))[0].take();
        assert_eq!(result["success"], true);
        assert_eq!(result.get("warnings").is_some(), has_warning, "{next}");
    }
}

#[test]
fn wallet_flags_describe_the_wallet() {
    let node = Node::without_wallet();
    let flags = |name: &str| node.wallet_call(name, "getwalletinfo", json!([]))["flags"].take();
    let (cached, descriptors) = ("last_hardened_xpub_cached", "descriptor_wallet");
    node.call("createwallet", json!(["keys"]));
    assert_eq!(flags("keys"), json!([cached, descriptors]));
    let no_keys = "disable_private_keys";
    node.call("createwallet", json!(["empty", true]));
    assert_eq!(flags("empty"), json!([cached, no_keys, descriptors]));
    node.call("createwallet", json!(["watch", true, true]));
    assert_eq!(flags("watch"), json!([cached, no_keys, "blank", descriptors]));
    let request = json!({ "desc": with_checksum(format!("addr({EXTERNAL})")), "timestamp": 0 });
    node.wallet_call("watch", "importdescriptors", json!([[request]]));
    assert_eq!(flags("watch"), json!([cached, no_keys, descriptors]));
}

#[test]
fn only_change_outputs_are_decoded_with_ischange() {
    let node = Node::new();
    let own = node.mine_to_wallet("", 1);
    let outputs = json!([{ EXTERNAL: 1 }, { own.as_str().expect("an address"): 1 }]);
    let txid = node.wallet_call("", "send", json!([outputs]))["txid"].take();
    let known = node.wallet_call("", "gettransaction", json!([txid, null, true]));
    let found = [0, 1, 2].map(|at| known["decoded"]["vout"][at].get("ischange"));
    assert_eq!(found, [None, None, Some(&json!(true))]);
}

#[test]
fn trusted_and_nonmempool_add_up_to_the_spendable_balance() {
    let node = Node::new();
    node.mine_to_wallet("", 2);
    let assert_spendable = |expected: f64| {
        let mine = node.wallet_call("", "getbalances", json!([]))["mine"].take();
        let spendable = node.wallet_call("", "getbalance", json!([]));
        let found = [&mine["trusted"], &mine["nonmempool"], &spendable];
        assert_eq!(found.map(Value::as_f64), [expected, 0.0, expected].map(Some));
    };
    let send_later = |coins: u32| {
        let params = json!({ "outputs": { EXTERNAL: coins }, "options": { "locktime": 100 } });
        node.wallet_call("", "send", params)["txid"].take()
    };
    node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 10]));
    assert_spendable(90.0);
    let first = send_later(45);
    assert_spendable(40.0);
    // This one spends the change in the mempool.
    send_later(1);
    assert_spendable(0.0);
    node.wallet_call("", "abandontransaction", json!([first]));
    assert_spendable(50.0);
}

#[test]
fn outputs_of_a_fee_bump_and_of_its_original_are_unsafe_until_confirmed() {
    let node = Node::new();
    node.mine_to_wallet("", 1);
    let safe_coins = || node.wallet_call("", "listunspent", json!([0, null, null, false]));
    let assert_unsafe = |txid: &Value| {
        let coin = node.wallet_call("", "listunspent", json!([0]))[0].take();
        assert_eq!((&coin["txid"], &coin["safe"]), (txid, &json!(false)));
        assert_eq!(safe_coins(), json!([]));
    };
    let old = node.wallet_call("", "sendtoaddress", json!([EXTERNAL, 1]));
    assert_eq!(safe_coins()[0]["txid"], old);
    let raw = node.call("getrawtransaction", json!([old]));
    let new = node.wallet_call("", "bumpfee", json!([old]))["txid"].take();
    assert_unsafe(&new);
    // A wallet with one coin must still be able to pay after a fee bump.
    let params = json!([[], { EXTERNAL: 1 }]);
    node.wallet_call("", "walletcreatefundedpsbt", params);

    // The original confirms instead, and returns to the mempool in a reorg.
    let block = node.call("generateblock", json!([EXTERNAL, [raw]]));
    assert_eq!(safe_coins()[0]["txid"], old);
    node.call("invalidateblock", json!([block["hash"]]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([old]));
    assert_unsafe(&old);
}

#[test]
fn safe_coin_is_preferred_to_the_change_of_a_fee_bump() {
    // Coin selection alone would choose the same size in both cases.
    for (bumped, other) in [(1, 40), (40, 1)] {
        let node = Node::new();
        node.mine_to_wallet("", 2);
        let send = |coins: u32| node.wallet_call("", "sendtoaddress", json!([EXTERNAL, coins]));
        node.wallet_call("", "bumpfee", json!([send(bumped)]));
        let safe = send(other);
        let last = node.call("getrawtransaction", json!([send(5), true]));
        assert_eq!((&last["vin"][0]["txid"], last["vin"].get(1)), (&safe, None));
    }
}
