//! `getblocktemplate`: template contents, proposals and long polls.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use quarry_chain::testing::{coinbase_coin, pay, solve};
use quarry_core::consensus::height_push;
use quarry_core::primitives::{
    Amount, Block, BlockHash, BlockHeader, COIN, CompactTarget, Decode, Encode, MerkleRoot,
    OutPoint, PubkeyHash, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, UncheckedAmount,
};
use quarry_http::testing::exchange;
use serde_json::{Value, json};

use crate::tests::Node;

/// Builds a block from a template as a miner would, without the proof of work.
fn assemble(template: &Value) -> Block {
    let number = |name: &str| template[name].as_u64().expect("a number");
    let height = u32::try_from(number("height")).expect("height fits in u32");
    let reward = Amount::from_units(number("coinbasevalue")).expect("valid amount");
    let coinbase = Transaction {
        version: 1,
        inputs: vec![TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from([height_push(height), b"\x04mine".to_vec()].concat()),
            sequence: SEQUENCE_FINAL,
        }],
        outputs: vec![TxOut {
            value: reward.into(),
            script_pubkey: Script::p2pkh(&PubkeyHash::ZERO),
        }],
        lock_time: 0,
    };
    let mut transactions = vec![coinbase];
    for entry in template["transactions"].as_array().expect("array") {
        let bytes = hex::decode(entry["data"].as_str().expect("hex")).expect("hex");
        let tx = Transaction::from_bytes(&bytes).expect("a transaction");
        assert_eq!(json!(tx.txid()), entry["txid"]);
        transactions.push(tx);
    }
    let text = |name: &str| template[name].as_str().expect("string");
    let bits = u32::from_str_radix(text("bits"), 16).expect("hex");
    with_merkle_root(Block {
        header: BlockHeader {
            version: i32::try_from(number("version")).expect("value in range"),
            prev_block: text("previousblockhash").parse().expect("a hash"),
            merkle_root: MerkleRoot::ZERO,
            time: u32::try_from(number("curtime")).expect("value in range"),
            bits: CompactTarget(bits),
            nonce: 0,
        },
        transactions,
    })
}

/// Recomputes the block's Merkle root.
fn with_merkle_root(mut block: Block) -> Block {
    block.header.merkle_root = block.compute_merkle_root().0;
    block
}

fn propose(node: &Node, block: &Block) -> Value {
    let data = hex::encode(block.to_bytes());
    let request = json!([{ "mode": "proposal", "data": data, "rules": ["segwit"] }]);
    node.call("getblocktemplate", request)
}

/// A node with a parent and a child transaction in its mempool.
fn node_with_transactions() -> Node {
    let node = Node::new();
    let blocks = node.chain.extend(1);
    let first = pay(1, &[coinbase_coin(&blocks[0])], &[(1, 49 * COIN)]);
    let coin = OutPoint { txid: first.txid(), vout: 0 };
    let second = pay(1, &[coin], &[(2, 48 * COIN)]);
    for tx in [first, second] {
        node.call("sendrawtransaction", json!([hex::encode(tx.to_bytes()), 0]));
    }
    node
}

#[test]
fn block_built_from_a_template_is_accepted() {
    let node = node_with_transactions();
    let template = node.call("getblocktemplate", json!([{ "rules": ["segwit"] }]));
    let mut plain = node.call("getblocktemplate", json!([]));
    // The mempool increments its change counter after responding, so the IDs may differ.
    plain["longpollid"] = template["longpollid"].clone();
    assert_eq!(template, plain);
    let first = node.call("getblockhash", json!([1]));
    assert_eq!((&template["height"], &template["previousblockhash"]), (&json!(2), &first));
    let transactions = template["transactions"].as_array().expect("array");
    let depends: Vec<_> = transactions.iter().map(|tx| &tx["depends"]).collect();
    assert_eq!(depends, [&json!([]), &json!([1])]);
    assert_eq!((&transactions[0]["fee"], &transactions[0]["sigops"]), (&json!(COIN), &json!(1)));
    assert_eq!(template["coinbasevalue"], json!(52 * COIN));
    assert_eq!(
        (&template["sizelimit"], &template["sigoplimit"]),
        (&json!(1_000_000), &json!(20_000))
    );
    for (name, value) in [
        ("capabilities", json!(["proposal"])),
        ("mutable", json!(["time", "transactions", "prevblock"])),
        ("noncerange", json!("00000000ffffffff")),
        ("coinbaseaux", json!({})),
        ("target", json!("7fffff".to_owned() + &"00".repeat(29))),
    ] {
        assert_eq!(template[name], value, "{name}");
    }
    let mut block = assemble(&template);
    assert_eq!(propose(&node, &block), Value::Null);
    solve(&mut block.header);
    let data = json!([hex::encode(block.to_bytes())]);
    assert_eq!(node.call("submitblock", data.clone()), Value::Null);
    assert_eq!(node.call("submitblock", data), "duplicate");
    assert_eq!(node.call("getblockcount", json!([])), 2);
    assert_eq!(node.call("getrawmempool", json!([])), json!([]));
    assert_eq!(propose(&node, &block), "duplicate");
}

#[test]
fn proposals_are_validated_except_for_proof_of_work() {
    let node = node_with_transactions();
    let good = assemble(&node.call("getblocktemplate", json!([])));
    let reason = |change: &dyn Fn(&mut Block)| {
        let mut block = good.clone();
        change(&mut block);
        propose(&node, &block)
    };
    let with_new_root = |change: &dyn Fn(&mut Block)| {
        reason(&|block| {
            change(block);
            *block = with_merkle_root(block.clone());
        })
    };
    assert_eq!(reason(&|_| {}), Value::Null);
    let other = BlockHash::from_bytes([7; 32]);
    for (found, expected) in [
        (reason(&|block| block.header.prev_block = other), "inconclusive-not-best-prevblk"),
        (reason(&|block| block.header.bits = CompactTarget(0x1d00_ffff)), "bad-diffbits"),
        (reason(&|block| block.header.version = 1), "bad-version"),
        (reason(&|block| block.header.time = 1), "time-too-old"),
        (reason(&|block| block.header.time = u32::MAX), "time-too-new"),
        (reason(&|block| block.transactions[0].lock_time = 1), "bad-txnmrklroot"),
        (
            with_new_root(&|block| {
                block.transactions[0].inputs[0].script_sig = Script::from(vec![0x53, 0])
            }),
            "bad-cb-height",
        ),
        (
            with_new_root(&|block| {
                block.transactions.remove(1);
            }),
            "bad-txns-inputs-missingorspent",
        ),
        (
            with_new_root(&|block| {
                block.transactions[2].outputs[0].value = UncheckedAmount(48 * COIN - 1)
            }),
            "mandatory-script-verify-flag-failed",
        ),
        (
            with_new_root(&|block| {
                block.transactions[0].outputs[0].value = UncheckedAmount(52 * COIN + 1)
            }),
            "bad-cb-amount",
        ),
    ] {
        assert_eq!(found, expected);
    }
    // Rejected proposals mark nothing as invalid.
    assert_eq!(propose(&node, &good), Value::Null);
    assert_eq!(node.code("getblocktemplate", json!([{ "mode": "proposal" }])), -3);
    let nonsense = json!([{ "mode": "proposal", "data": "00" }]);
    assert_eq!(node.code("getblocktemplate", nonsense), -22);
    assert_eq!(node.code("getblocktemplate", json!([{ "mode": "solo" }])), -8);
    assert_eq!(node.code("getblocktemplate", json!([7])), -3);
}

#[test]
fn long_poll_ends_on_new_tip_or_shutdown() {
    let node = Node::new();
    let poll = |id: &Value| json!([{ "longpollid": id }]);
    let id = node.call("getblocktemplate", json!([]))["longpollid"].clone();
    assert_eq!(node.code("getblocktemplate", poll(&json!("nonsense"))), -8);
    thread::scope(|scope| {
        let unconfirmed = scope.spawn(|| node.call("getblocktemplate", poll(&id)));
        let block = node.chain.extend(1).remove(0);
        let template = unconfirmed.join().expect("request completes");
        assert_eq!(template["previousblockhash"], json!(block.hash()));
        assert_ne!(template["longpollid"], id);
        // The ID of an older tip returns immediately.
        assert_eq!(node.call("getblocktemplate", poll(&id))["height"], 2);
    });
    let id = node.call("getblocktemplate", json!([]))["longpollid"].clone();
    thread::scope(|scope| {
        let polls: Vec<_> =
            (0..97).map(|_| scope.spawn(|| node.request("getblocktemplate", poll(&id)))).collect();
        // The last long poll exceeds the limit, and other calls keep working.
        while !polls.iter().any(thread::ScopedJoinHandle::is_finished) {
            node.call("getblockcount", json!([]));
        }
        // A chunked body needs more request permits than would remain if the long polls held
        // theirs.
        let body = r#"{"method":"getblockcount","id":1}"#;
        let request = format!(
            "POST / HTTP/1.1\r\n{}Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n",
            node.authorization(),
            body.len()
        );
        assert_eq!(exchange(node.address, request.as_bytes()).status, 200);
        node.stop.cancel();
        let responses = polls.into_iter().map(|poll| poll.join().expect("no panic"));
        let codes: Vec<_> = responses.map(|response| response["error"]["code"].clone()).collect();
        assert_eq!(codes, vec![json!(-1); 97]);
    });
}

#[test]
fn long_poll_ends_a_second_after_its_start_on_a_transaction_if_blocks_are_fast() {
    let node = Node::like_dev();
    let blocks = node.chain.extend(1);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(1, 49 * COIN)]);
    let id = node.call("getblocktemplate", json!([]))["longpollid"].clone();
    node.call("sendrawtransaction", json!([hex::encode(tx.to_bytes()), 0]));
    let started = Instant::now();
    let template = node.call("getblocktemplate", json!([{ "longpollid": id }]));
    assert_eq!(template["transactions"][0]["txid"], json!(tx.txid()));
    // The upper bound allows for a slow machine.
    let expected = Duration::from_secs(1)..Duration::from_secs(10);
    assert!(expected.contains(&started.elapsed()));
}

// `mintime` and `maxtime` must be exactly the limits that validation enforces.
#[test]
fn template_time_bounds_match_validation() {
    let node = Node::new();
    node.chain.extend(3);
    let template = node.call("getblocktemplate", json!([]));
    let time = |name: &str| template[name].as_u64().expect("a time");
    let now = node.chain.clock.load(Ordering::Relaxed);
    let median = node.chain.handle().reader().tip().median_time_past;
    assert_eq!(time("mintime"), u64::from(median) + 1);
    assert!(time("curtime") >= now);
    let block = assemble(&template);
    for (name, beyond) in [("mintime", -1), ("maxtime", 1)] {
        let mut block = block.clone();
        block.header.time = u32::try_from(time(name)).expect("value in range");
        assert_eq!(propose(&node, &block), Value::Null, "{name}");
        block.header.time = block.header.time.checked_add_signed(beyond).expect("value in range");
        assert_ne!(propose(&node, &block), Value::Null, "{name}");
    }
}
