//! Cancellation when the client disconnects, and limits on expensive calls.

use std::cell::Cell;
use std::time::Duration;

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::chain::testing::key;
use crate::http::Places;
use crate::rpc::arguments::Arguments;
use crate::rpc::method::Call;
use crate::rpc::methods;

const SOMEBODY: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

/// Asserts that a call that normally succeeds aborts if its client has disconnected.
fn assert_left(node: &Node, name: &str, params: &Value) {
    node.call(name, params.clone());
    let places = Places::new(1, Duration::from_secs(20));
    let place = node.runtime.block_on(places.take()).expect("it is free");
    let gone = CancellationToken::new();
    gone.cancel();
    let method = methods::find(name).expect("it is in the table");
    let args = Arguments::bind(method.params, params.clone(), || method.help()).expect("as above");
    let call = Call {
        context: &node.context,
        args: &args,
        cancelled: &gone,
        runtime: node.runtime.handle(),
        wallet: None,
        place: &place,
        written: Cell::new(None),
    };
    let answer = (method.run)(&call).map_err(|error| error.message);
    assert_eq!(answer, Err("Shutting down".to_owned()), "{name}");
}

/// Without cancellation, four abandoned PSBTs of 13,000 signed inputs block the server for over a
/// minute.
#[test]
fn psbts_that_nobody_waits_for_are_left() {
    let node = Node::new();
    let inputs = json!([{ "txid": "11".repeat(32), "vout": 0 }]);
    let psbt = node.call("createpsbt", json!([inputs, { SOMEBODY: 1 }]));
    for name in ["analyzepsbt", "finalizepsbt"] {
        assert_left(&node, name, &json!([psbt]));
    }
}

/// Signature hashing is quadratic, so the 120,000 inputs that fit in a request would take minutes.
#[test]
fn inputs_are_signed_for_those_who_wait_and_for_blocks_that_take_them() {
    let node = Node::new();
    let coin = json!({
        "txid": "11".repeat(32),
        "vout": 0,
        "scriptPubKey": node.call("validateaddress", json!([SOMEBODY]))["scriptPubKey"],
    });
    let made = |count: usize| {
        let inputs = vec![coin.clone(); count];
        node.call("createrawtransaction", json!([inputs, { SOMEBODY: 1 }]))
    };
    let keys = json!([key(1).to_wif(0xef).as_str()]);
    let name = "signrawtransactionwithkey";
    assert_left(&node, name, &json!([made(2), keys, [coin]]));

    // This many inputs fit in a 1,000,000-byte block only while unsigned.
    let many = made(24_000);
    assert_eq!(node.code(name, json!([many, keys, [coin]])), -26);
    assert_eq!(node.code("combinerawtransaction", json!([[many]])), -26);
    let inputs: Vec<Value> = (0..10_000)
        .map(|vout| json!({ "txid": "11".repeat(32), "vout": vout }))
        .collect();
    let psbt = node.call("createpsbt", json!([inputs, { SOMEBODY: 1 }]));
    assert_eq!(node.code("finalizepsbt", json!([psbt])), -26);
}
