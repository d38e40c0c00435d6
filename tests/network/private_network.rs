//! Private networks: only nodes with the pre-shared key can connect.

use std::path::PathBuf;
use std::time::Duration;

use quarry_network::create_network_key;
use tempfile::TempDir;
use test_support::node::{Node, agree, spec, until};

use crate::isolated::isolated;

async fn node(key: Option<&PathBuf>, peers: &[&Node]) -> Node {
    let peers = peers.iter().map(|peer| peer.address()).collect();
    Node::start_with(spec(), None, |config| {
        config.network_key_file = key.cloned();
        config.peers = peers;
    })
    .await
}

/// ```text
/// keyless (no key) ──× a ── b     a and b share the key
/// other (wrong key) ──×
/// ```
#[test]
fn only_nodes_with_the_psk_connect_and_a_mismatch_is_logged_once() {
    isolated(|test_env| async move {
        let dir = TempDir::new().expect("a directory can be created");
        let [key, another] = ["network.key", "another.key"].map(|name| {
            let path = dir.path().join(name);
            create_network_key(&path).expect("a new file");
            path
        });
        let a = node(Some(&key), &[]).await;
        let keyless = node(None, &[&a]).await;
        let other = node(Some(&another), &[&a]).await;
        // Manual peers are redialled about once per second, but the hint must be logged only once.
        let hints = || test_env.lines_with("give it the same --network-key-file").len();
        until("the hint is logged", || hints() > 0).await;
        tokio::time::sleep(Duration::from_secs(7)).await;
        assert_eq!(hints(), 1);
        let b = node(Some(&key), &[&a]).await;
        until("nodes with the key connect", || (a.peers(), b.peers()) == (1, 1)).await;
        a.mine(0, 0).await;
        agree("the block propagates", &[&a, &b]).await;
        assert_eq!((a.peers(), keyless.peers(), other.peers()), (1, 0, 0));
        // Neither key appears in the log.
        for path in [&key, &another] {
            let text = std::fs::read_to_string(path).expect("the key file exists");
            let digits = text.lines().nth(2).expect("digits");
            assert_eq!(test_env.lines_with(digits), Vec::<String>::new());
        }
        for node in [a, b, keyless, other] {
            node.stop().await;
        }
    });
}
