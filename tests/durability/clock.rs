//! Scenario H8: the wall clock jumps under a running node, by a day or a year in either direction,
//! and to before the genesis block. The monotonic clock is not changed.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry::rpc::NodeFile;
use serde_json::json;

use crate::fake_clock::FakeClock;
use crate::fixtures::wallet_template;
use crate::support::{Folder, Process, SOMEBODY, mine, tip};

const DAY: i64 = 86_400;
/// Timeout for a clock jump to be logged. The node checks the clock every five seconds.
const TOLD_WITHIN: Duration = Duration::from_secs(30);

/// Waits until the node has logged more than `logged` clock jumps, and returns the new count.
fn await_told(node: &mut Process, told: usize, offset: i64) -> usize {
    let start = Instant::now();
    loop {
        let said = node.said();
        let count = said.matches("clock was set").count();
        if count > told {
            return count;
        }
        assert!(node.has_ended().is_none(), "{said}");
        assert!(
            start.elapsed() < TOLD_WITHIN,
            "the clock jump to offset {offset} was not logged:\n{said}"
        );
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn h08_a_clock_that_is_set_stops_nothing_and_is_told() {
    let Some(clock) = FakeClock::settable("clocks that are set") else {
        return;
    };
    let folder = Folder::copy_of(&wallet_template().folder.path);
    let mut node = clock.up_behind(&folder, &[], &[]);
    let client = node.client();
    // A peer whose clock stays correct.
    let file = NodeFile::read(&folder.network()).expect("node.json");
    let address = file.expect("the node runs").p2p[0].clone();
    let peer_folder = Folder::new();
    let mut peer = peer_folder.up(&["--peer", &address]);
    let judge = peer.client();
    // Mine a block at the current time, so that any backward jump puts the clock behind the tip.
    mine(&client, SOMEBODY).expect("the clock is right");
    let now = std::time::SystemTime::UNIX_EPOCH
        .elapsed()
        .expect("after 1970");
    let to_the_beginning = 1 - i64::try_from(now.as_secs()).expect("before 2106");
    let mut told = 0;
    for offset in [
        DAY,
        -DAY,
        365 * DAY,
        -365 * DAY,
        to_the_beginning,
        3_600,
        -3_600,
    ] {
        clock.set(offset);
        told = await_told(&mut node, told, offset);
        // The RPC must keep working: mining either succeeds or returns an error.
        let before = tip(&client).height;
        let mined = mine(&client, SOMEBODY);
        let ahead_of_tip = offset < -7_200;
        match mined {
            Ok(_) => assert_eq!(tip(&client).height, before + 1, "{offset}"),
            Err(error) => {
                assert!(ahead_of_tip, "{offset}: {error}");
                assert_eq!(tip(&client).height, before);
            }
        }
        for method in [
            "getpeerinfo",
            "getmempoolinfo",
            "getbalances",
            "getmininginfo",
            "listbanned",
        ] {
            client.call(method, json!([])).expect("the node answers");
        }
        // Remove blocks with far-future timestamps, which the peer would never accept.
        if tip(&client).height > before && offset > 7_200 {
            let hash = tip(&client).hash;
            client
                .call("invalidateblock", json!([hash]))
                .expect("the node answers");
        }
    }
    clock.set(0);
    await_told(&mut node, told, 0);
    // With the clock restored, a new block is accepted by both the node and its peer.
    mine(&client, SOMEBODY).expect("the clock is right");
    let known = tip(&client);
    let start = Instant::now();
    while tip(&judge) != known {
        assert!(
            start.elapsed() < Duration::from_secs(60),
            "{known:?} {:?}",
            tip(&judge)
        );
        sleep(Duration::from_millis(50));
    }
    let said = node.said();
    assert!(!said.contains("panicked"), "{said}");
    assert!(said.contains("is behind the best chain"), "{said}");
    drop((client, judge));
    peer.stop();
    node.stop();
    assert_eq!(folder.assert_sound("after a clock that jumped"), known);
}
