//! Scenario H8: the wall clock jumps under a running node, by a day or a year in either direction,
//! and to before the genesis block. The monotonic clock is not changed.

use std::time::Duration;

use quarry_rpc::NodeFile;
use serde_json::json;
use test_support::harness::{TIMEOUT, holds_within};

use crate::fake_clock::FakeClock;
use crate::fixtures::wallet_template;
use crate::support::{DataDir, EXTERNAL_ADDRESS, Quarry, mine, tip};

const DAY: i64 = 86_400;
/// Timeout for a clock jump to be logged. The node checks the clock every five seconds.
const LOG_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the node has logged more than `logged` clock jumps, and returns the new count.
fn await_logged_jump(node: &mut Quarry, logged: usize, offset: i64) -> usize {
    let count = |node: &Quarry| node.log().matches("system clock jumped").count();
    let is_logged = holds_within(LOG_TIMEOUT, || {
        assert!(node.exit_status().is_none(), "the node exited");
        count(node) > logged
    });
    assert!(is_logged, "the clock jump to offset {offset} was not logged");
    count(node)
}

/// Covers scenario H8.
#[test]
fn clock_jumps_are_logged_and_survived() {
    let Some(clock) = FakeClock::settable("clock jumps") else {
        return;
    };
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let mut node = clock.up_wrapped(&datadir, &[], &[]);
    let client = node.client();
    // A peer whose clock stays correct.
    let file = NodeFile::read(&datadir.network()).expect("node.json");
    let address = file.expect("the node runs").p2p[0].clone();
    let peer_datadir = DataDir::new();
    let mut peer = peer_datadir.up(&["--peer", &address]);
    let peer_client = peer.client();
    // Mine a block at the current time, so that any backward jump puts the clock behind the tip.
    mine(&client, EXTERNAL_ADDRESS).expect("the clock is right");
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().expect("after 1970");
    let to_the_beginning = 1 - i64::try_from(now.as_secs()).expect("before 2106");
    let mut logged = 0;
    for offset in [DAY, -DAY, 365 * DAY, -365 * DAY, to_the_beginning, 3_600, -3_600] {
        clock.set(offset);
        logged = await_logged_jump(&mut node, logged, offset);
        // The RPC must keep working: mining either succeeds or returns an error.
        let before = tip(&client).height;
        let mined = mine(&client, EXTERNAL_ADDRESS);
        let ahead_of_tip = offset < -7_200;
        match mined {
            Ok(_) => assert_eq!(tip(&client).height, before + 1, "{offset}"),
            Err(error) => {
                assert!(ahead_of_tip, "{offset}: {error}");
                assert_eq!(tip(&client).height, before);
            }
        }
        for method in
            ["getpeerinfo", "getmempoolinfo", "getbalances", "getmininginfo", "listbanned"]
        {
            client.call_by_name(method, json!([])).expect("the RPC call succeeds");
        }
        // Remove blocks with far-future timestamps, which the peer would never accept.
        if tip(&client).height > before && offset > 7_200 {
            let hash = tip(&client).hash;
            client.call_by_name("invalidateblock", json!([hash])).expect("the RPC call succeeds");
        }
    }
    clock.set(0);
    await_logged_jump(&mut node, logged, 0);
    // With the clock restored, a new block is accepted by both the node and its peer.
    mine(&client, EXTERNAL_ADDRESS).expect("the clock is right");
    let known = tip(&client);
    let has_synced = holds_within(TIMEOUT, || tip(&peer_client) == known);
    assert!(has_synced, "{known:?} {:?}", tip(&peer_client));
    let output_text = node.log();
    assert!(!output_text.contains("panicked"), "{output_text}");
    assert!(output_text.contains("is behind the chain tip"), "{output_text}");
    drop((client, peer_client));
    peer.stop();
    node.stop();
    assert_eq!(datadir.assert_consistent("after a clock that jumped"), known);
}
