//! `joinpsbts`.

use quarry_chain::testing::{coinbase_coin, key};
use serde_json::{Value, json};

use crate::tests::Node;

#[test]
fn joined_psbt_drops_signatures_and_can_be_signed_again() {
    let node = Node::without_wallet();
    let blocks = node.chain.extend(3);
    let wif = key(1).to_wif(0xef);
    let private = format!("pkh({})", wif.as_str());
    let part = |at: usize, to: &str, lock_time: u32| {
        let inputs = json!([{ "txid": coinbase_coin(&blocks[at]).txid, "vout": 0 }]);
        let made = node.call("createpsbt", json!([inputs, { to: "49.9999" }, lock_time]));
        let signed = node.call("descriptorprocesspsbt", json!([made, [private]]));
        assert_eq!(signed["complete"], json!(true));
        signed["psbt"].clone()
    };
    let one = part(0, "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn", 2);
    let two = part(1, "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8", 1);
    let joined = node.wallet_call("", "joinpsbts", json!([[one, two]]));
    let rendered = node.wallet_call("", "decodepsbt", json!([joined]));
    assert_eq!(rendered["tx"]["locktime"], json!(1));
    assert_eq!(rendered["fee"].to_string(), "0.00020000");
    for list in [&rendered["tx"]["vin"], &rendered["tx"]["vout"], &rendered["inputs"]] {
        assert_eq!(list.as_array().map(Vec::len), Some(2));
    }
    for at in 0..2 {
        let input = &rendered["inputs"][at];
        assert_eq!(
            input["non_witness_utxo"]["txid"], rendered["tx"]["vin"][at]["txid"],
            "each input keeps its previous transaction"
        );
        assert_eq!(input.get("final_scriptSig"), None);
    }
    assert_eq!(node.wallet_call("", "analyzepsbt", json!([joined]))["next"], json!("signer"));
    let done = node.wallet_call("", "descriptorprocesspsbt", json!([joined, [private]]));
    let txid = node.call("sendrawtransaction", json!([done["hex"]]));
    assert_eq!(node.call("getrawmempool", json!([])), json!([txid]));

    for (params, code) in [
        (json!([[]]), -8),
        (json!([[one]]), -8),
        (json!([[one, two, one]]), -8),
        (json!([[one, "junk"]]), -22),
        (json!([[one, 1]]), -3),
    ] {
        let response = node.request("joinpsbts", params);
        assert_eq!(response["error"]["code"], json!(code), "{response}");
    }
    let twice: Value = node.request("joinpsbts", json!([[one, one]]));
    let message = twice["error"]["message"].as_str().expect("a message");
    assert!(message.ends_with(":0 exists in multiple PSBTs"), "{message}");
}
