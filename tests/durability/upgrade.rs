//! The first start on a data directory of version 0.2.0, which upgrades the database
//! and builds the wallet index, is killed or meets a full disk.

use std::fs;
use std::thread::sleep;
use std::time::Instant;

use rocksdb::{DB, Options};
use serde_json::{Value, json};
use test_support::rng::Rng;

use crate::disk::{self, SmallDisk};
use crate::support::{DataDir, copy_dir, setting, skipped};

const BLOCKS: usize = 400;

/// Starts a node, and returns its chain and wallet state, or the error.
fn state(datadir: &DataDir) -> Result<Vec<Value>, String> {
    let mut node = datadir.up(&[]);
    let client = node.try_client().map_err(|_| node.log())?;
    let calls = [
        ("getchaintips", json!([])),
        ("getchaintxstats", json!([BLOCKS / 2])),
        ("getbalances", json!([])),
        ("listtransactions", json!(["*", 2 * BLOCKS])),
    ];
    let results = calls.into_iter().map(|(method, params)| client.call_by_name(method, params));
    results.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// A directory in the old formats, whose wallet has an orphaned reward and many others.
fn old_datadir() -> (DataDir, Vec<Value>) {
    let datadir = DataDir::new();
    datadir.ok(&["mine", "2"]);
    let mut node = datadir.up(&[]);
    let client = node.client();
    let call = |method, params| client.call_by_name(method, params).expect(method);
    call("getbalance", json!([]));
    call("invalidateblock", json!([call("getbestblockhash", json!([]))]));
    call("generatetoaddress", json!([BLOCKS, call("getnewaddress", json!([]))]));
    node.stop();
    let expected = state(&datadir).unwrap();
    fs::remove_dir_all(datadir.network().join("wallet-index")).unwrap();
    let (options, path) = (Options::default(), datadir.database());
    let db = DB::open_cf(&options, &path, DB::list_cf(&options, &path).unwrap()).unwrap();
    let meta = db.cf_handle("meta").unwrap();
    // The lists, and the keys that start with `archived`.
    db.delete_range_cf(meta, "A", "b").unwrap();
    db.put_cf(meta, "schema", 3_u32.to_be_bytes()).unwrap();
    (datadir, expected)
}

#[test]
fn upgrade_survives_kills_and_a_full_disk() {
    let (old, expected) = old_datadir();
    let (datadir, start) = (DataDir::copy_of(&old.path), Instant::now());
    assert_eq!(state(&datadir).as_ref(), Ok(&expected));
    let duration = start.elapsed();
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0x54));
    for _ in 0..setting("QUARRY_TEST_KILLS", 20).div_ceil(20) {
        datadir.reset(Some(&old.path));
        for _ in 0..2 {
            let node = datadir.up(&[]);
            sleep(random.moment(duration));
            assert!(node.kill(), "the node was running");
        }
        assert_eq!(state(&datadir).as_ref(), Ok(&expected));
        datadir.assert_consistent("after the kills");
    }
    if let Some(why) = disk::unavailable() {
        return skipped("an upgrade on a full disk", &why);
    }
    let (mut failures, fills) = (0, setting("QUARRY_TEST_FILLS", 2));
    for round in 0..fills {
        let disk = SmallDisk::new(24 << 20);
        let datadir = DataDir::at(disk.path().join("data"));
        copy_dir(&old.path, &datadir.path);
        // The whole start needs less than a megabyte.
        disk.fill((round << 20) / fills);
        match state(&datadir) {
            Ok(found) => assert_eq!(found, expected),
            Err(reason) => {
                assert!(reason.contains("No space left on device"), "{reason}");
                failures += 1;
            }
        }
        disk.free();
        assert_eq!(state(&datadir).as_ref(), Ok(&expected));
        datadir.assert_consistent("after the full disk");
    }
    assert!(failures > 0, "the disk was never full");
}
