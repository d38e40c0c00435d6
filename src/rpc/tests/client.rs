//! The client against a running node, a stopped node, and a different node on the same port.

use std::fs;

use serde_json::json;

use crate::{Client, ClientError, Cookie, NodeFile, requests};

use super::Node;

#[test]
fn a_running_node_is_found_and_called() {
    let node = Node::new();
    let client = Client::find(node.dir.path()).expect("running node");
    assert_eq!(client.get(&requests::getblockcount()).expect("a number").0, 0);
    let error = client.call_by_name("getblockhash", json!([5])).expect_err("there is no block 5");
    assert_eq!((error.code(), error.to_string().contains("out of range")), (Some(-8), true));
    let hash = client.get(&requests::getbestblockhash().as_json()).expect("a hash");
    assert!(matches!(
        client.parse(&requests::getblockcount(), &hash),
        Err(ClientError::InvalidResponse { .. })
    ));
}

#[test]
fn client_distinguishes_missing_stale_and_foreign_nodes() {
    let node = Node::new();
    let empty = tempfile::tempdir().expect("temporary directory");
    let missing = Client::find(empty.path());
    assert!(matches!(&missing, Err(error @ ClientError::NotRunning(_)) if error.is_offline()));

    // A copy of the data directory.
    for name in ["node.json", ".cookie"] {
        let copy = empty.path().join(name);
        fs::copy(node.dir.path().join(name), &copy).expect("writable directory");
    }
    let copied = Client::find(empty.path());
    assert!(matches!(copied, Err(ClientError::NotRunning(_))));
    fs::remove_file(empty.path().join(".cookie")).expect("writable directory");

    // A different cookie, as if another node were listening at the address.
    let theirs = NodeFile::read(node.dir.path()).expect("readable").expect("written at startup");
    theirs.write(empty.path()).expect("writable directory");
    assert!(matches!(Client::find(empty.path()), Err(ClientError::Stale { .. })), "no cookie");
    let _cookie = Cookie::create(empty.path()).expect("no existing cookie");
    assert!(matches!(Client::find(empty.path()), Err(ClientError::Unauthorized(_))));

    // The `node.json` of a killed node whose port another node now uses.
    let dead = NodeFile { pid: u32::MAX, ..theirs.clone() };
    dead.write(empty.path()).expect("writable directory");
    assert!(matches!(Client::find(empty.path()), Err(error) if error.is_offline()));

    let dir = node.dir.path().to_owned();
    let text = Cookie::read(&dir).expect("file exists").to_string();
    let free = std::net::TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .expect("a free port");
    NodeFile { rpc: free, ..theirs }.write(&dir).expect("writable directory");
    assert!(
        matches!(Client::find(&dir), Err(ClientError::Stale { address, .. }) if address == free)
    );
    assert!(
        !format!("{:?}", Client::find(&dir).err()).contains(&text[11..]),
        "no secret in errors"
    );
    for damage in ["", "{", "garbage", "{}"] {
        fs::write(dir.join("node.json"), damage).expect("writable directory");
        match Client::find(&dir) {
            Err(error @ ClientError::File { .. }) if error.is_offline() => {
                let text = error.to_string();
                assert!(text.contains("node.json") && text.contains("recreates"), "{text}");
            }
            other => panic!("{damage}: {:?}", other.err()),
        }
    }
}
