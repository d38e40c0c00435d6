//! Cancellation when the client disconnects, and limits on expensive calls.

use std::time::Duration;

use quarry_chain::testing::key;
use quarry_http::PermitPool;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::methods;
use crate::schema::arguments::Arguments;
use crate::schema::method::Call;

const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// Asserts that a call that normally succeeds aborts if its client has disconnected.
fn assert_cancelled(node: &Node, name: &str, params: &Value) {
    node.call(name, params.clone());
    let permits = PermitPool::new(1, Duration::from_secs(20));
    let permit = node.runtime.block_on(permits.acquire()).expect("free permit");
    let gone = CancellationToken::new();
    gone.cancel();
    let method = methods::find(name).expect("known method");
    let args =
        Arguments::bind(method.params, params.clone(), || method.help()).expect("valid arguments");
    let call = Call {
        context: &node.context,
        args: &args,
        cancelled: &gone,
        runtime: node.runtime.handle(),
        wallet: None,
        permit: &permit,
    };
    let response = method.run.respond(&call).map_err(|error| error.message);
    assert_eq!(response, Err("Shutting down".to_owned()), "{name}");
}

/// Without cancellation, four abandoned PSBTs of 13,000 signed inputs block the server for over a
/// minute.
#[test]
fn psbt_processing_stops_on_client_disconnect() {
    let node = Node::new();
    let inputs = json!([{ "txid": "11".repeat(32), "vout": 0 }]);
    let psbt = node.call("createpsbt", json!([inputs, { EXTERNAL_ADDRESS: 1 }]));
    for name in ["analyzepsbt", "finalizepsbt"] {
        assert_cancelled(&node, name, &json!([psbt]));
    }
}

/// Signature hashing is quadratic, so the 120,000 inputs that fit in a request would take minutes.
#[test]
fn signing_stops_on_disconnect_and_rejects_oversized_transactions() {
    let node = Node::new();
    let coin = json!({
        "txid": "11".repeat(32),
        "vout": 0,
        "scriptPubKey": node.call("validateaddress", json!([EXTERNAL_ADDRESS]))["scriptPubKey"],
    });
    let made = |count: usize| {
        let inputs = vec![coin.clone(); count];
        node.call("createrawtransaction", json!([inputs, { EXTERNAL_ADDRESS: 1 }]))
    };
    let keys = json!([key(1).to_wif(0xef).as_str()]);
    let name = "signrawtransactionwithkey";
    assert_cancelled(&node, name, &json!([made(2), keys, [coin]]));

    // This many inputs fit in a 1,000,000-byte block only while unsigned.
    let many = made(24_000);
    assert_eq!(node.code(name, json!([many, keys, [coin]])), -26);
    assert_eq!(node.code("combinerawtransaction", json!([[many]])), -26);
    let inputs: Vec<Value> =
        (0..10_000).map(|vout| json!({ "txid": "11".repeat(32), "vout": vout })).collect();
    let psbt = node.call("createpsbt", json!([inputs, { EXTERNAL_ADDRESS: 1 }]));
    assert_eq!(node.code("finalizepsbt", json!([psbt])), -26);
}
