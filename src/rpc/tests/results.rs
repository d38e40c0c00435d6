//! Clients read the result structs without loss, and reject an incomplete result.

use std::collections::BTreeSet;

use quarry_chain::testing::{key_hash, pay};
use quarry_core::primitives::{BlockHash, COIN, Encode, OutPoint, Txid, UncheckedAmount};
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Node;
use crate::results::{
    AddedNodeEntry, BanEntry, DecodedTransaction, Faucet, GenerateBlock, GetAddressBalance,
    GetBalances, GetBlock, GetBlockHeader, GetBlockchainInfo, GetMempoolInfo, GetMiningInfo,
    GetMiningStatus, GetNetworkInfo, GetNodeInfo, GetRawTransaction, GetTxOut, GetWalletBalance,
    LinkEntry, ListPaymentChanges, ListPayments, MempoolAcceptEntry, MergeOutputs, OutputValue,
    PaymentEntry, PeerEntry, Reorg, ScanTxOutSet, SendFrom, SignRawTransaction, SpenderEntry,
    UnspentEntry,
};
use crate::schema::output::schema_of;
use crate::{Client, ClientError, requests};

/// One type that a method's result can have.
struct ResultType {
    /// The schema of what the node sends.
    schema: Value,
    can_read: fn(Value) -> bool,
}

fn of<T: JsonSchema + DeserializeOwned>() -> ResultType {
    ResultType {
        schema: schema_of::<T>(),
        can_read: |value| serde_json::from_value::<T>(value).is_ok(),
    }
}

/// Methods whose results Quarry reads, with all types that its result can have.
fn typed_methods() -> Vec<(&'static str, Vec<ResultType>)> {
    let blocks = vec![of::<String>(), of::<GetBlock>(), of::<GetBlock<GetRawTransaction>>()];
    vec![
        ("faucet", vec![of::<Faucet>()]),
        ("generateblock", vec![of::<GenerateBlock>()]),
        ("getaddednodeinfo", vec![of::<Vec<AddedNodeEntry>>()]),
        ("getaddressbalance", vec![of::<GetAddressBalance>()]),
        ("getbalances", vec![of::<GetBalances>()]),
        ("getblock", blocks),
        ("getblockchaininfo", vec![of::<GetBlockchainInfo>()]),
        ("getblockheader", vec![of::<String>(), of::<GetBlockHeader>()]),
        ("getlinks", vec![of::<Vec<LinkEntry>>()]),
        ("getmempoolinfo", vec![of::<GetMempoolInfo>()]),
        ("getmininginfo", vec![of::<GetMiningInfo>()]),
        ("getminingstatus", vec![of::<GetMiningStatus>()]),
        ("getnetworkinfo", vec![of::<GetNetworkInfo>()]),
        ("getnodeinfo", vec![of::<GetNodeInfo>()]),
        ("getpayment", vec![of::<PaymentEntry>()]),
        ("getpeerinfo", vec![of::<Vec<PeerEntry>>()]),
        ("getrawtransaction", vec![of::<String>(), of::<GetRawTransaction>()]),
        ("gettxout", vec![of::<GetTxOut>()]),
        ("gettxspendingprevout", vec![of::<Vec<SpenderEntry>>()]),
        ("getwalletbalance", vec![of::<GetWalletBalance>()]),
        ("listbanned", vec![of::<Vec<BanEntry>>()]),
        ("listpaymentchanges", vec![of::<ListPaymentChanges>()]),
        ("listpayments", vec![of::<ListPayments>()]),
        ("listunspent", vec![of::<Vec<UnspentEntry>>()]),
        ("mergeoutputs", vec![of::<MergeOutputs>()]),
        ("reorg", vec![of::<Reorg>()]),
        ("scantxoutset", vec![of::<bool>(), of::<ScanTxOutSet>()]),
        ("sendfrom", vec![of::<SendFrom>()]),
        ("signrawtransactionwithwallet", vec![of::<SignRawTransaction>()]),
        ("testmempoolaccept", vec![of::<Vec<MempoolAcceptEntry>>()]),
    ]
}

/// The JSON types of a schema, other than null.
fn types(schema: &Value) -> Vec<&str> {
    let one = std::slice::from_ref(&schema["type"]);
    let all = schema["type"].as_array().map_or(one, Vec::as_slice);
    let names = all.iter().filter_map(Value::as_str);
    names.filter(|name| *name != "null").collect()
}

fn is_required(schema: &Value, key: &str) -> bool {
    let mut required = schema["required"].as_array().into_iter().flatten();
    required.any(|name| name == key)
}

/// Builds a value with only the required keys of a derived schema. Adds the JSON pointer of each key
/// to `keys`.
fn sample(schema: &Value, pointer: &str, keys: &mut Vec<String>) -> Value {
    if let Some(first) = schema["anyOf"].get(0).or_else(|| schema["oneOf"].get(0)) {
        return sample(first, pointer, keys);
    }
    match types(schema)[0] {
        "object" => {
            let members = schema["properties"].as_object().into_iter().flatten();
            let members = members.filter(|(key, _)| is_required(schema, key));
            let member = |(key, member): (&String, &Value)| {
                let pointer = format!("{pointer}/{key}");
                keys.push(pointer.clone());
                (key.clone(), sample(member, &pointer, keys))
            };
            members.map(member).collect()
        }
        "array" => json!([sample(&schema["items"], &format!("{pointer}/0"), keys)]),
        "boolean" => json!(true),
        "integer" | "number" => json!(1),
        _ if schema.get("const").is_some() => schema["const"].clone(),
        _ if schema.get("enum").is_some() => schema["enum"][0].clone(),
        _ if schema.get("pattern").is_some() => json!(BlockHash::ZERO),
        _ if schema["format"] == "ip" => json!("127.0.0.1"),
        _ => json!("127.0.0.1:7667"),
    }
}

#[test]
fn result_without_a_required_key_is_rejected() {
    let mut may_be_missing = BTreeSet::new();
    for (method, types) in typed_methods() {
        for ResultType { schema, can_read } in types {
            let mut keys = Vec::new();
            let whole = sample(&schema, "", &mut keys);
            assert!(can_read(whole.clone()), "{method}: {whole}");
            for pointer in keys {
                let (parent, key) = pointer.rsplit_once('/').unwrap();
                let mut result = whole.clone();
                let object = result.pointer_mut(parent).and_then(Value::as_object_mut);
                object.unwrap().remove(key);
                if can_read(result) {
                    may_be_missing.insert(format!("{method}{pointer}"));
                }
            }
        }
    }
    assert_eq!(may_be_missing, BTreeSet::new());
}

#[test]
fn missing_key_is_an_error_that_names_the_method_and_the_key() {
    let node = Node::new();
    let client = Client::find(node.dir.path()).unwrap();
    let request = requests::getblockchaininfo();
    let mut result = client.get(&request.as_json()).unwrap();
    result.as_object_mut().unwrap().remove("difficulty");
    let read = client.parse(&request, &result);
    let Err(ClientError::InvalidResponse { reason, .. }) = read else {
        panic!("{read:?}");
    };
    assert_eq!(
        reason,
        "getblockchaininfo: missing field `difficulty`; if the node runs another release of Quarry, \
         restart it with this one"
    );
}

/// Calls a method, and asserts that its result survives deserialization into `T` byte for byte.
#[track_caller]
fn round_trip<T: Serialize + DeserializeOwned>(node: &Node, method: &str, params: Value) -> T {
    let result = node.wallet_call("", method, params);
    let text = result.to_string();
    let from_text: T = serde_json::from_str(&text).expect(method);
    let from_value = T::deserialize(&result).expect(method);
    for read in [&from_text, &from_value] {
        assert_eq!(serde_json::to_string(read).unwrap(), text, "{method}");
    }
    from_value
}

#[test]
fn status_results_round_trip() {
    for node in [Node::new(), Node::regtest()] {
        round_trip::<GetBlockchainInfo>(&node, "getblockchaininfo", json!([]));
        round_trip::<GetMempoolInfo>(&node, "getmempoolinfo", json!([]));
        round_trip::<GetMiningInfo>(&node, "getmininginfo", json!([]));
        round_trip::<GetMiningStatus>(&node, "getminingstatus", json!([]));
        round_trip::<GetNetworkInfo>(&node, "getnetworkinfo", json!([]));
    }
}

#[test]
fn results_of_a_payment_round_trip() {
    let node = &Node::regtest();
    let own = node.wallet_call("", "getnewaddress", json!([]));
    let other = node.context.address(key_hash(2));
    let funded: Faucet = round_trip(node, "faucet", json!([own, 2]));
    let coin = json!([{ "txid": funded.txid, "vout": 0 }]);
    round_trip::<GetTxOut>(node, "gettxout", json!([funded.txid, 0]));
    let descriptor = format!("addr({})", own.as_str().unwrap());
    let scan: ScanTxOutSet = round_trip(node, "scantxoutset", json!(["start", [descriptor]]));
    assert_eq!(scan.unspents[0].amount, funded.amount);

    let unsigned = node.call("createrawtransaction", json!([coin, { &other: 1.9999 }]));
    let signed: SignRawTransaction =
        round_trip(node, "signrawtransactionwithwallet", json!([unsigned]));
    let failed: SignRawTransaction =
        round_trip(node, "signrawtransactionwithkey", json!([unsigned, []]));
    assert_eq!((signed.errors.len(), failed.errors.len()), (0, 1));
    for (hex, allowed) in [(signed.hex, true), (failed.hex, false)] {
        let tested: Vec<MempoolAcceptEntry> = round_trip(node, "testmempoolaccept", json!([[hex]]));
        assert_eq!(tested[0].allowed, Some(allowed));
    }

    let sent: SendFrom = round_trip(node, "sendfrom", json!([own, other, 0.5]));
    let unspent: Vec<UnspentEntry> = round_trip(node, "listunspent", json!([0]));
    assert_eq!((unspent[0].amount, unspent[0].ancestorcount), (sent.change, Some(1)));
    let spenders: Vec<SpenderEntry> = round_trip(node, "gettxspendingprevout", json!([coin]));
    assert_eq!(spenders[0].spendingtxid, Some(sent.txid));
    round_trip::<GetBalances>(node, "getbalances", json!([]));
    round_trip::<GetAddressBalance>(node, "getaddressbalance", json!([own]));
    round_trip::<GetRawTransaction>(node, "getrawtransaction", json!([sent.txid, 1]));

    let GenerateBlock { hash, .. } = round_trip(node, "generateblock", json!([other, [sent.txid]]));
    round_trip::<Vec<UnspentEntry>>(node, "listunspent", json!([]));
    round_trip::<GetBlockHeader>(node, "getblockheader", json!([hash]));
    round_trip::<GetBlock>(node, "getblock", json!([hash]));
    round_trip::<GetBlock<GetRawTransaction>>(node, "getblock", json!([hash, 3]));
    let mined: GetRawTransaction =
        round_trip(node, "getrawtransaction", json!([sent.txid, 2, hash]));
    assert_eq!((mined.decoded.fee, mined.blockhash), (Some(sent.fee), Some(hash)));

    let reorg: Reorg = round_trip(node, "reorg", json!([1, [], [sent.txid]]));
    assert_eq!(reorg.double_spends[0].txid, sent.txid);
}

#[test]
fn output_above_the_maximum_supply_round_trips() {
    let coin = OutPoint { txid: Txid::from_bytes([1; 32]), vout: 0 };
    let mut tx = pay(1, &[coin], &[(2, COIN)]);
    tx.outputs[0].value = UncheckedAmount(1 << 60);
    let params = json!([hex::encode(tx.to_bytes())]);
    let decoded: DecodedTransaction = round_trip(&Node::new(), "decoderawtransaction", params);
    assert_eq!(decoded.vout[0].value, OutputValue::TooLarge((1_u64 << 60).to_string()));
}
