//! Recovery from database corruption with `doctor`, `verify-chain` and `reindex` (rows D6 to D10 of
//! `tests/faults.md`).
//!
//! Each test corrupts a copy of a real data directory, then runs the commands that quarry suggests,
//! as a user would.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;
use test_support::cli::{DataDir, Run};
use test_support::harness::{self, Process};

use super::doctor::{advice, follow_advice, run_suggested, text};

/// Approximate length of the test chain.
const BLOCKS: u32 = 40;

/// SST files are numerous and similar, so only every Nth corruption of one is tested, unless
/// `QUARRY_TEST_EVERY_DAMAGE` is set. N is coprime to the number of corruption kinds, so every kind
/// is applied to some file.
const SST_SAMPLE_STEP: usize = 7;

/// An intact chain with transactions, its exported block file, and a copy of its database at an
/// earlier height.
struct Original {
    datadir: DataDir,
    blocks: PathBuf,
    older: PathBuf,
    addresses: [String; 2],
    height: u64,
    digest: String,
}

impl Original {
    fn new() -> Self {
        Self::with_blocks(BLOCKS)
    }

    fn with_blocks(count: u32) -> Self {
        let datadir = DataDir::new();
        let spec = datadir.run(&["--chain", "regtest", "chain", "show"]).ok();
        // Start from regtest, whose blocks need almost no work. Use a coinbase maturity of 1 and
        // the address version of `dev`.
        let spec = spec
            .replace("\"regtest\"", "\"mine\"")
            .replace("coinbase_maturity = 100", "coinbase_maturity = 1")
            .replace("address_version = 111", "address_version = 0");
        fs::write(datadir.file("network.toml"), spec).expect("write the file");
        let [a, b] = [(); 2].map(|()| datadir.new_address());
        let node = datadir.up(&["--no-mine"]);
        let generate = |count: u32| {
            datadir.run(&["rpc", "generatetoaddress", &count.to_string(), &a]).ok();
        };
        generate(count / 2);
        for amount in ["7", "0.5"] {
            datadir.run(&["send", "--from", &a, "--to", &b, "--amount", amount]).ok();
        }
        generate(1);
        datadir.run(&["rpc", "stop"]).ok();
        let mut node = node;
        node.wait();
        let older = datadir.file("older");
        copy_files(&datadir.file("mine/db"), &older);
        let node = datadir.up(&["--no-mine"]);
        datadir.run(&["rpc", "generatetoaddress", &(count / 2).to_string(), &a]).ok();
        datadir.run(&["rpc", "stop"]).ok();
        let mut node = node;
        node.wait();
        let blocks = datadir.file("blocks.dat");
        datadir.run(&["export-blocks", blocks.to_str().expect("UTF-8 path")]).ok();
        let audit = datadir.json(&["verify-chain"]);
        assert_eq!(audit["sound"], true);
        Self {
            older,
            blocks,
            addresses: [a, b],
            height: audit["height"].as_u64().expect("a height"),
            digest: text(&audit["recorded"]["digest"]),
            datadir,
        }
    }

    /// Returns a new data directory with a copy of the wallet and the chain spec.
    fn without_blocks(&self) -> DataDir {
        let copy = DataDir::new();
        for name in ["wallet.json", "wallet.json.sent", "network.toml"] {
            fs::copy(self.datadir.file(name), copy.file(name)).expect("copy the file");
        }
        copy
    }

    /// Returns a new data directory with a copy of the wallet, the chain spec and the database.
    fn copy(&self) -> DataDir {
        let copy = self.without_blocks();
        copy_files(&self.datadir.file("mine/db"), &copy.file("mine/db"));
        copy
    }

    /// Returns the `get-balance` output for both addresses on the chain truncated at `height`.
    fn balances_at(&self, height: u64) -> Vec<String> {
        let datadir = self.without_blocks();
        let file = fs::read(&self.blocks).expect("read the block file");
        let mut end = 0;
        // The file starts with the genesis block. Each record has a 4-byte magic and a 4-byte
        // length.
        for _ in 0..=height {
            let length = file[end + 4..end + 8].try_into().expect("four bytes");
            end += 8 + u32::from_le_bytes(length) as usize;
        }
        let first = datadir.file("first.dat");
        fs::write(&first, &file[..end]).expect("write the file");
        datadir.run(&["import-blocks", first.to_str().expect("UTF-8 path")]).ok();
        assert_eq!(datadir.json(&["status"])["height"], height);
        self.balances(&datadir).into_iter().map(Run::ok).collect()
    }

    fn balances(&self, datadir: &DataDir) -> Vec<Run> {
        let balance = |address: &String| datadir.run(&["get-balance", "--address", address]);
        self.addresses.iter().map(balance).collect()
    }
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create a directory");
    for file in fs::read_dir(from).expect("list the directory") {
        let path = file.expect("list the directory").path();
        let name = path.file_name().expect("valid name");
        fs::copy(&path, to.join(name)).expect("copy the file");
    }
}

fn files_of(datadir: &Path) -> Vec<String> {
    let files = fs::read_dir(datadir).expect("list the directory");
    let mut names: Vec<_> = files
        .map(|file| file.expect("list the directory").file_name())
        .map(|name| name.into_string().expect("UTF-8 file name"))
        .collect();
    names.sort();
    names
}

/// Returns corrupted versions of a database file, each with a description. `None` means that the
/// file is deleted.
fn corruptions(
    original: &Original,
    name: &str,
    bytes: &[u8],
) -> Vec<(&'static str, Option<Vec<u8>>)> {
    let mut flipped = bytes.to_vec();
    if let Some(byte) = flipped.get_mut(bytes.len() / 2) {
        *byte ^= 0x40;
    }
    let mut corruptions = vec![
        ("deleted", None),
        ("emptied", Some(Vec::new())),
        ("cut in half", Some(bytes[..bytes.len() / 2].to_vec())),
        ("flipped", Some(flipped)),
        ("filled with zeros", Some(vec![0; bytes.len()])),
    ];
    if let Ok(older) = fs::read(original.older.join(name)) {
        corruptions.push(("older", Some(older)));
    }
    corruptions
}

/// Covers scenario D6.
#[test]
fn corruption_of_any_database_file_is_reported_and_repaired() {
    let original = Original::new();
    let mut balances = HashMap::new();
    let names = files_of(&original.datadir.file("mine/db"));
    let every = std::env::var_os("QUARRY_TEST_EVERY_DAMAGE").map_or(SST_SAMPLE_STEP, |_| 1);
    let (mut reported, mut tried, mut made) = (0, 0, 0_usize);
    for name in &names {
        let bytes = fs::read(original.datadir.file("mine/db").join(name)).expect("the path exists");
        for (corruption, content) in corruptions(&original, name, &bytes) {
            made += 1;
            let is_left_out = name.ends_with(".sst") && !made.is_multiple_of(every);
            if is_left_out {
                continue;
            }
            tried += 1;
            let what = format!("{name} {corruption}");
            let datadir = original.copy();
            let file = datadir.file("mine/db").join(name);
            match content {
                None => fs::remove_file(&file).expect("remove the file"),
                Some(content) => fs::write(&file, content).expect("write the file"),
            }
            reported += u32::from(!advice(&datadir).is_empty());
            // Before the repair, a balance must be correct for the current or an earlier tip, or
            // the command must fail and suggest `doctor`.
            let tip = datadir.run(&["status", "--json"]);
            let height = match tip.status {
                0 => {
                    let status: Value = serde_json::from_str(&tip.stdout).expect("JSON");
                    status["height"].as_u64().expect("a height")
                }
                _ => original.height,
            };
            let expected = balances.entry(height).or_insert_with(|| original.balances_at(height));
            for (run, expected) in original.balances(&datadir).into_iter().zip(expected) {
                if run.status == 0 {
                    assert_eq!(run.stdout.trim_end(), expected, "{what}");
                } else {
                    assert!(run.stderr.contains("doctor"), "{what}: {run:?}");
                }
            }
            follow_advice(&datadir, &what);
            let audit = datadir.run(&["verify-chain", "--json"]);
            assert_eq!(audit.status, 0, "{what}: {audit:?}");
            // Importing the block file stands in for downloading lost blocks from peers.
            let blocks = original.blocks.to_str().expect("UTF-8 path");
            datadir.run(&["import-blocks", blocks]).ok();
            let audit = datadir.json(&["verify-chain"]);
            assert_eq!(text(&audit["recorded"]["digest"]), original.digest, "{what}");
            assert_eq!(datadir.run(&["list-addresses"]).ok().lines().count(), 2, "{what}");
        }
    }
    let files = names.len();
    eprintln!("tested {tried} corruptions of {files} files; doctor reported {reported}");
    assert!(files > 10 && reported > 10, "{reported} corruptions reported in {names:?}");
}

/// Opens the database directly with RocksDB and lets `change` modify it.
fn with_database(datadir: &DataDir, change: impl FnOnce(&rocksdb::DB)) {
    let columns = [
        "meta",
        "headers",
        "bodies",
        "undo",
        "heights",
        "coins",
        "address_coins",
        "address_history",
        "transactions",
        "default",
    ];
    let options = rocksdb::Options::default();
    let db = rocksdb::DB::open_cf(&options, datadir.file("mine/db"), columns)
        .expect("open the database");
    change(&db);
}

fn first_entry(db: &rocksdb::DB, column: &str) -> (Vec<u8>, Vec<u8>) {
    let rows = db.cf_handle(column).expect("the column family exists");
    let row = db.iterator_cf(rows, rocksdb::IteratorMode::Start).next();
    let (key, value) = row.expect("the column family is not empty").expect("the read succeeds");
    (key.into_vec(), value.into_vec())
}

/// Covers scenario D7.
#[test]
fn edited_and_deleted_entries_are_detected_and_repaired() {
    let original = Original::new();
    for column in ["undo", "heights", "coins", "address_coins", "address_history", "transactions"] {
        for edit in [true, false].into_iter().take(harness::sized(1, 2)) {
            let what = format!("{column} edited: {edit}");
            let datadir = original.copy();
            with_database(&datadir, |db| {
                let rows = db.cf_handle(column).expect("the column family exists");
                let (key, mut value) = first_entry(db, column);
                value[0] ^= 1;
                if edit {
                    db.put_cf(rows, key, value).expect("write the file")
                } else {
                    db.delete_cf(rows, key).expect("write the file")
                }
            });
            let found = datadir.run(&["verify-chain", "--full"]);
            assert_eq!(found.status, 1, "{what}: {found:?}");
            // If the database does not even open, the error suggests `doctor`, which suggests the
            // fix.
            match found.stderr.lines().last().expect("a command").trim() {
                command if command.ends_with("doctor") => follow_advice(&datadir, &what),
                command => {
                    assert!(command.ends_with("reindex"), "{what}: {found:?}");
                    run_suggested(command);
                }
            }
            let audit = datadir.json(&["verify-chain", "--full"]);
            assert_eq!((&audit["sound"], &audit["full"]["sound"]), (&true.into(), &true.into()));
            assert_eq!(text(&audit["recorded"]["digest"]), original.digest, "{what}");
        }
    }
}

/// Opening the chain reads every header, and a reorg reads side-branch bodies. So `doctor` must
/// verify the per-value checksums of both column families.
///
/// Covers scenario D7.
#[test]
fn edited_headers_and_bodies_are_found_by_the_doctor() {
    let original = Original::new();
    for column in ["headers", "bodies"] {
        let datadir = original.copy();
        with_database(&datadir, |db| {
            let rows = db.cf_handle(column).expect("the column family exists");
            let (key, mut value) = first_entry(db, column);
            value[0] ^= 1;
            db.put_cf(rows, key, value).expect("write the file");
        });
        assert!(!advice(&datadir).is_empty(), "{column}");
        follow_advice(&datadir, column);
        datadir.run(&["verify-chain"]).ok();
    }
}

/// Covers scenario D7.
#[test]
fn edited_utxo_statistics_are_detected_at_startup() {
    let original = Original::new();
    let datadir = original.copy();
    with_database(&datadir, |db| {
        let meta = db.cf_handle("meta").expect("the column family exists");
        let mut row =
            db.get_cf(meta, "coin-stats").expect("the read succeeds").expect("the path exists");
        row[3] ^= 1;
        db.put_cf(meta, "coin-stats", row).expect("write the file");
    });
    let key = hex::encode("coin-stats");
    for words in [&["status"][..], &["up", "--no-mine"]] {
        datadir.run(words).fails(1, &[&key, "doctor"]);
    }
    follow_advice(&datadir, "the UTXO statistics entry");
    assert_eq!(text(&datadir.json(&["verify-chain"])["recorded"]["digest"]), original.digest);
}

/// Covers scenario D9.
#[test]
fn schema_mismatch_is_reported_with_a_remedy() {
    let original = Original::new();
    for (schema, part) in [(99_u32, "use a newer quarry"), (1, "reindex")] {
        let datadir = original.copy();
        with_database(&datadir, |db| {
            let meta = db.cf_handle("meta").expect("the column family exists");
            db.put_cf(meta, "schema", schema.to_be_bytes()).expect("write the file");
        });
        let run = datadir.run(&["doctor"]);
        assert!(run.status == 1 && run.stdout.contains(part), "{run:?}");
        datadir.run(&["status"]).fails(1, &["schema version"]);
    }
    // Replace the database with one from another network.
    let (other, ..) = DataDir::with_network();
    let datadir = original.copy();
    fs::remove_dir_all(datadir.file("mine/db")).expect("the path exists");
    copy_files(&other.file("mine/db"), &datadir.file("mine/db"));
    let run = datadir.run(&["doctor"]);
    assert!(run.status == 1 && run.stdout.contains("belongs to another network"), "{run:?}");
    datadir.run(&["reindex"]).fails(1, &["belongs to another network"]);
    assert!(!datadir.file("mine/db.rebuild").exists());
}

/// Starts a reindex and kills it once it logs `percent` progress. Returns false if it finished
/// first.
fn reindex_killed_at(datadir: &DataDir, percent: u32) -> bool {
    let mut command = harness::quarry();
    command.args(["--log-level", "info", "--log-format", "json", "reindex"]);
    command.env("QUARRY_DATADIR", datadir.path());
    let mut reindex = Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
    let reached = reindex.stderr_lines().any(|line| {
        let line: Value = serde_json::from_str(&line).unwrap_or_default();
        line["percent"].as_u64() >= Some(percent.into())
    });
    let status = reindex.kill();
    reached && !status.success()
}

/// Asserts that commands refuse to open the chain while a reindex is unfinished.
#[track_caller]
fn assert_chain_is_unavailable(datadir: &DataDir) {
    for words in [&["status"][..], &["up", "--no-mine"]] {
        datadir.run(words).fails(1, &["--datadir", " reindex`"]);
    }
}

/// Covers scenario D10.
#[test]
fn killed_reindex_resumes_and_gives_the_same_digest() {
    // The chain must be long enough to kill the reindex before it finishes.
    let original = Original::with_blocks(1_500);
    let datadir = original.copy();
    let mut kills = 0;
    for percent in (10..100).step_by(10) {
        // On a busy machine a kill may come too late.
        if !(0..3).any(|_| reindex_killed_at(&datadir, percent)) {
            continue;
        }
        kills += 1;
        assert_chain_is_unavailable(&datadir);
        let advised = advice(&datadir);
        assert!(advised.len() == 1 && advised[0].ends_with(" reindex"), "{advised:?}");
    }
    assert!(kills >= 5, "only {kills} of 9 kills came in time");
    let done = datadir.json(&["reindex"]);
    assert_eq!(text(&done["reindexed"]["digest"]), original.digest);
    assert_eq!(done["kept"], Value::Null);
    let audit = datadir.json(&["verify-chain", "--full"]);
    assert_eq!(text(&audit["recorded"]["digest"]), original.digest);
    assert_eq!(files_of(&datadir.file("mine")), ["db"]);
}

/// The final swap consists of two renames. A kill between them leaves `db.rebuild` but no `db`.
///
/// Covers scenario D10.
#[test]
fn a_reindex_killed_in_its_last_step_is_finished_by_the_next() {
    let original = Original::new();
    let datadir = original.copy();
    fs::rename(datadir.file("mine/db"), datadir.file("mine/db.rebuild"))
        .expect("rename the database");
    assert_chain_is_unavailable(&datadir);
    follow_advice(&datadir, "an interrupted swap");
    assert_eq!(text(&datadir.json(&["verify-chain"])["recorded"]["digest"]), original.digest);
}

/// After an interrupted swap, it is unknown whether all blocks were recovered, so the old database
/// is kept and reported.
///
/// Covers scenario D10.
#[test]
fn old_database_of_an_interrupted_swap_is_kept_and_reported() {
    let original = Original::new();
    let datadir = original.copy();
    fs::rename(datadir.file("mine/db"), datadir.file("mine/db.rebuild"))
        .expect("rename the database");
    for number in [1, 2, 10] {
        let aside = datadir.file(&format!("mine/db.damaged-{number}"));
        fs::create_dir(aside).expect("create a directory");
    }
    let done = datadir.json(&["reindex"]);
    assert_eq!(done["reindexed"], Value::Null);
    assert!(text(&done["kept"]).ends_with("db.damaged-10"), "{done}");
    let output = datadir.run(&["doctor"]).stdout;
    assert!(output.contains("db.damaged-10"), "{output}");
    // The next reindex uses a new backup name and leaves the existing backups alone.
    let done = datadir.json(&["reindex"]);
    assert_eq!(done["kept"], Value::Null, "every block was recovered");
    assert!(datadir.file("mine/db.damaged-10").exists());
}

/// Covers scenario D8.
#[test]
fn database_in_use_is_neither_reindexed_nor_verified() {
    let original = Original::new();
    let datadir = original.copy();
    let mut node = datadir.up(&["--no-mine"]);
    for words in [["reindex"], ["verify-chain"]] {
        datadir.run(&words).fails(1, &["process", " stop`"]);
    }
    let run = datadir.run(&["doctor"]);
    assert!(run.status == 0 && run.stdout.contains("running (process"), "{run:?}");
    node.signal("-KILL");
    node.wait();
    // The stale files of a killed node produce a note but block nothing.
    let run = datadir.run(&["doctor"]);
    assert!(
        run.status == 0 && run.stdout.contains("left over from a node that was killed"),
        "{run:?}"
    );
    datadir.run(&["verify-chain"]).ok();
}
