//! JSON-RPC framing, argument binding and help.

use serde_json::{Value, json};

use crate::methods::by_category;
use crate::schema::method::{Kind, Param};
use crate::server::protocol::MAX_BATCH;

use super::Node;

pub(crate) fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON response")
}

#[test]
fn version_one_responses_match_bitcoin_core() {
    let node = Node::new();
    let response = node.post(r#"{"method":"getblockcount","id":"a"}"#);
    assert_eq!(response.status, 200);
    assert_eq!(parsed(&response.body), json!({ "result": 0, "error": null, "id": "a" }));
    for (body, status, code) in [
        (r#"{"method":"nonsense","id":1}"#, 404, -32601),
        (r#"{"method":5,"id":1}"#, 400, -32600),
        (r#"{"id":1}"#, 400, -32600),
        (r#"{"jsonrpc":"3.0","method":"uptime","id":1}"#, 400, -32600),
        (r#"{"jsonrpc":2,"method":"uptime","id":1}"#, 400, -32600),
        ("5", 400, -32600),
        (r#"{"method":"getblockhash","params":"x","id":1}"#, 400, -32600),
        (r#"{"method":"getblockhash","params":[99],"id":1}"#, 500, -8),
        (r#"{"method":"sendmany","params":["",{"A":1,"A":2}],"id":1}"#, 500, -8),
        ("", 500, -32700),
        ("{", 500, -32700),
        (r#"{"method":NaN}"#, 500, -32700),
    ] {
        let response = node.post(body);
        assert_eq!(
            (response.status, &parsed(&response.body)["error"]["code"]),
            (status, &json!(code)),
            "{body}"
        );
    }
    assert_eq!(node.post(b"\"\xff\"").status, 500);
    assert_eq!(parsed(&node.post("[".repeat(100_000)).body)["error"]["code"], json!(-32700));
}

#[test]
fn version_two_errors_use_status_200_and_notifications_get_no_body() {
    let node = Node::new();
    let response = node.post(r#"{"jsonrpc":"2.0","method":"nonsense","id":null}"#);
    assert_eq!(response.status, 200);
    let body = parsed(&response.body);
    assert_eq!((body.get("result"), &body["error"]["code"]), (None, &json!(-32601)));
    let response = node.post(r#"{"jsonrpc":"2.0","method":"getblockcount"}"#);
    assert_eq!((response.status, response.body.as_str()), (204, ""));
}

/// Covers scenario R5.
#[test]
fn batches_run_in_order_and_within_limits() {
    let node = Node::new();
    let mixed = json!([
        { "jsonrpc": "2.0", "method": "getblockcount", "id": 1 },
        { "jsonrpc": "2.0", "method": "getblockcount" },
        { "method": "nonsense", "id": 2 },
        [1],
        7,
    ]);
    let response = node.post(mixed.to_string());
    assert_eq!(response.status, 200);
    let responses = parsed(&response.body);
    let responses = responses.as_array().expect("array");
    assert_eq!(responses.len(), 4);
    assert_eq!(responses[0], json!({ "jsonrpc": "2.0", "result": 0, "id": 1 }));
    assert_eq!(responses[1]["error"]["code"], json!(-32601));
    assert_eq!(responses[2]["error"]["code"], json!(-32600));

    let notifications = json!([{ "jsonrpc": "2.0", "method": "uptime" }]);
    assert_eq!(node.post(notifications.to_string()).status, 204);
    // Clients that send an empty batch expect an empty array, as from Bitcoin Core.
    let empty = node.post("[]");
    assert_eq!((empty.status, empty.body.trim_end()), (200, "[]"));
    let too_long = node.post(Value::Array(vec![json!(1); MAX_BATCH + 1]).to_string());
    assert_eq!((too_long.status, &parsed(&too_long.body)["error"]["code"]), (400, &json!(-32600)));
}

/// Indexers request block hashes in batches of 50,000.
///
/// Covers scenario R5.
#[test]
fn indexer_sized_batch_is_accepted() {
    let node = Node::new();
    let genesis = node.call("getblockhash", json!([0]));
    let request = r#"{"method":"getblockhash","params":[0],"id":7}"#;
    let response = node.post(format!("[{}]", vec![request; 50_000].join(",")));
    assert_eq!(response.status, 200);
    let responses = parsed(&response.body);
    let responses = responses.as_array().expect("array");
    assert_eq!(responses.len(), 50_000);
    assert!(responses.iter().all(|response| response["result"] == genesis));
}

/// Elements beyond the limit are parsed and counted, but not stored.
///
/// Covers scenario R5.
#[test]
fn oversized_batch_is_counted_but_not_stored() {
    let node = Node::new();
    let count = 4_000_000;
    let long = format!("[{}1]", "1,".repeat(count - 1));
    let response = node.post(&long);
    assert_eq!(response.status, 400);
    assert!(response.body.contains(&format!("{count} requests")), "{response:?}");
    let broken = node.post(format!("{long}]"));
    assert_eq!((broken.status, &parsed(&broken.body)["error"]["code"]), (500, &json!(-32700)));
}

/// The rest of a batch is skipped on shutdown. A client disconnect cancels the same token.
#[test]
fn shutdown_skips_the_rest_of_a_batch() {
    let node = Node::new();
    let requests: Vec<Value> = ["getblockcount", "stop", "getnewaddress"]
        .iter()
        .map(|method| json!({ "jsonrpc": "2.0", "id": 1, "method": method }))
        .collect();
    let responses = parsed(&node.post(json!(requests).to_string()).body);
    assert_eq!(responses[0]["result"], json!(0));
    assert!(responses[1]["result"].is_string());
    assert_eq!(responses[2]["error"]["code"], json!(-1), "{responses}");
}

#[test]
fn named_and_positional_parameters_are_bound_and_checked() {
    let node = Node::new();
    let genesis = node.call("getblockhash", json!([0]));
    assert_eq!(node.call("getblockhash", json!({ "height": 0 })), genesis);
    assert_eq!(
        node.call("getblock", json!({ "args": [genesis], "verbosity": 1 }))["hash"],
        genesis
    );
    assert_eq!(node.call("getblock", json!([genesis, null]))["hash"], genesis);
    for (method, params, code) in [
        ("getblockhash", json!({ "hight": 0 }), -8),
        ("getblockhash", json!({ "args": [0], "height": 0 }), -8),
        ("getblockhash", json!({ "args": 0 }), -8),
        ("getblockhash", json!([]), -1),
        ("getblockhash", json!([null]), -1),
        ("getblockhash", json!([0, 0]), -1),
        ("getblockhash", json!(["0"]), -3),
        ("getblockhash", json!([0.5]), -3),
        ("getblockhash", json!([-1]), -8),
        ("getblockhash", json!([u64::MAX]), -8),
        ("getblock", json!(["00"]), -8),
        ("getblock", json!(["x".repeat(64)]), -8),
    ] {
        assert_eq!(node.code(method, params.clone()), code, "{method} {params}");
    }
}

/// Passes junk for every parameter and option of every method, which must never cause an internal
/// error. Unknown and wrongly typed options must be rejected.
///
/// Covers scenario R4.
#[test]
fn junk_arguments_never_cause_an_internal_error() {
    let node = Node::new();
    let address = node.call("getnewaddress", json!([]));
    let junk = [
        "null",
        "true",
        "-1",
        "1.5",
        "1e400",
        "-0",
        "99999999999999999999999",
        "\"\"",
        "\"zz\"",
        "\"\\u202e\\u0000\"",
        "[]",
        "{}",
        "\"-1\"",
        "\"ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff\"",
    ];
    let mut bodies = Vec::new();
    for (_, methods) in by_category() {
        for method in methods {
            // Any valid argument would stop the node.
            if method.name == "stop" {
                continue;
            }
            for position in 0..method.params.len().max(1) {
                let options = method.params.get(position).map(|param| junk_options(param, &junk));
                let whole = junk.iter().map(|value| ((*value).to_owned(), false));
                for (value, is_wrong) in whole.chain(options.into_iter().flatten()) {
                    // The other arguments are well-typed, with a real address and a short timeout.
                    let valid = |param: &Param| match param.name {
                        "address" | "from" | "to" => address.to_string(),
                        "timeout" => "1".to_owned(),
                        _ => sample(param.kind).to_owned(),
                    };
                    let waits = method.params.iter().position(|param| param.name == "timeout");
                    if waits == Some(position) && ["null", "-0"].contains(&value.as_str()) {
                        continue;
                    }
                    let length = waits.map_or(position + 1, |waits| (position + 1).max(waits + 1));
                    let mut params: Vec<String> =
                        method.params.iter().take(length).map(valid).collect();
                    match params.get_mut(position) {
                        Some(at) => *at = value,
                        None => params.push(value),
                    }
                    let body = format!(
                        r#"{{"jsonrpc":"2.0","id":1,"method":"{}","params":[{}]}}"#,
                        method.name,
                        params.join(",")
                    );
                    bodies.push((body, is_wrong));
                }
            }
        }
    }
    for batch in bodies.chunks(1000) {
        let texts: Vec<&str> = batch.iter().map(|(body, _)| body.as_str()).collect();
        let response = node.post(format!("[{}]", texts.join(",")));
        assert_eq!(response.status, 200, "{response:?}");
        let responses = parsed(&response.body);
        let responses = responses.as_array().expect("array");
        assert_eq!(responses.len(), batch.len());
        for ((body, is_wrong), response) in batch.iter().zip(responses) {
            let code = &response["error"]["code"];
            assert_ne!(*code, json!(-32603), "{body}: {response}");
            assert!(!is_wrong || *code == json!(-3), "{body}: {response}");
        }
    }
}

/// Options objects with junk for each declared option, plus one with an unknown key. The flag says
/// whether a type error is expected.
fn junk_options(param: &Param, junk: &[&str]) -> Vec<(String, bool)> {
    let mut objects = Vec::new();
    for option in param.all_options() {
        for value in junk {
            let is_wrong = match serde_json::from_str(value).expect("JSON") {
                Value::Null => false,
                value => !option.kind.accepts(&value),
            };
            for name in [Some(option.name), option.alias].into_iter().flatten() {
                objects.push((format!(r#"{{"{name}":{value}}}"#), is_wrong));
            }
        }
    }
    if !objects.is_empty() {
        objects.push((r#"{"no such option":null}"#.to_owned(), true));
    }
    objects
}

/// Only objects with caller-defined keys, or that miners may extend (BIP22), have undeclared
/// members.
///
/// Covers scenario R4.
#[test]
fn options_objects_declare_their_members() {
    let methods = by_category().into_iter().flat_map(|(_, methods)| methods);
    let params = methods.flat_map(|method| method.params);
    let objects = params.filter(|param| param.kind == Kind::Object);
    let mut without: Vec<&str> =
        objects.filter(|param| param.options.is_empty()).map(|param| param.name).collect();
    without.sort_unstable();
    assert_eq!(without, ["amounts", "template_request"]);
}

fn sample(kind: Kind) -> &'static str {
    match kind {
        Kind::Text => "\"x\"",
        Kind::Integer | Kind::Verbosity | Kind::IntegerOrText | Kind::IntegerOrList | Kind::Any => {
            "0"
        }
        Kind::Boolean => "false",
        Kind::Amount => "0.1",
        Kind::List => "[]",
        Kind::Object | Kind::ListOrObject => "{}",
    }
}

#[test]
fn every_method_has_a_help() {
    let node = Node::new();
    let overview = node.call("help", json!([]));
    let overview = overview.as_str().expect("string");
    let mut names = Vec::new();
    for (category, methods) in by_category() {
        assert_eq!(overview.matches(&format!("== {category} ==")).count(), 1);
        for method in methods {
            names.push(method.name);
            assert!(method.params.is_sorted_by_key(|param| !param.required), "{}", method.name);
            let help = node.call("help", json!([method.name]));
            let help = help.as_str().expect("string");
            assert!(help.starts_with(method.name) && help.contains("Result:"), "{help}");
            for text in method.sample_params() {
                let value: Value = serde_json::from_str(text).expect("samples are JSON");
                assert!(!value.is_null(), "{}", method.name);
            }
        }
    }
    for name in [
        "getblockchaininfo",
        "getblockcount",
        "getbestblockhash",
        "getblockhash",
        "getblock",
        "getblockheader",
        "getrawtransaction",
        "sendrawtransaction",
        "getrawmempool",
        "getmempoolinfo",
        "getpeerinfo",
        "getconnectioncount",
        "addnode",
        "getnewaddress",
        "getbalance",
        "sendtoaddress",
        "generatetoaddress",
        "submitblock",
        "getchaintips",
        "invalidateblock",
        "reconsiderblock",
        "stop",
        "help",
        "uptime",
        "getaddressbalance",
        "listaddresses",
        "sendfrom",
        "getmininginfo",
        "getminingstatus",
        "walletpassphrase",
    ] {
        assert_eq!(names.iter().filter(|found| **found == name).count(), 1, "{name}");
    }
}
