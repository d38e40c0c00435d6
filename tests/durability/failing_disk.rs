//! Failing reads, writes and fsyncs (scenario D5), and kills at chosen system calls (D1, D2). Both
//! use `strace` fault injection on the unmodified binary.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use quarry_core::consensus::ChainSpec;
use quarry_core::os::files::temp_path;
use quarry_core::primitives::Encode;
use quarry_node::write_record;
use quarry_wallet::GAP_LIMIT;
use test_support::harness::{sized, text_of};

use crate::fixtures::{old_chain, wallet_template};
use crate::strace::{CHANGING, Injection, unavailable, wal_files};
use crate::support::{DataDir, EXTERNAL_ADDRESS, mine, setting, skipped, tip};

/// The operating system's message for `EIO`, as both RocksDB and Rust print it.
const IO_ERROR: &str = "Input/output error";
/// Height of the branch that the import reorgs to. It exceeds every other fixture chain here.
const LONGER: u64 = crashed_height() + 30;
/// Timeout for the process to exit after a failed write.
const END: Duration = Duration::from_secs(12);

/// Returns whether a trace line is a write or sync of a WAL file.
fn touches_wal(line: &str) -> bool {
    line.contains(".log>") && (line.contains("write(") || line.contains("sync"))
}

/// Covers scenario D5.
#[test]
fn failed_write_or_fsync_stops_the_node_without_retry() {
    if let Some(why) = unavailable() {
        return skipped("failing writes and syncs", &why);
    }
    for (call, error) in [("write", "EIO"), ("fdatasync", "EIO"), ("write", "ENOSPC")] {
        let datadir = DataDir::copy_of(&wallet_template().datadir.path);
        let logs = wal_files(&datadir);
        let injection = Injection::new(call, &format!("error={error}"), "3+", &logs);
        let mut node = datadir.up_wrapped(&injection.wrapper(), &[]);
        let client = node.client();
        let mut acknowledged = tip(&client);
        let rejected = loop {
            match mine(&client, EXTERNAL_ADDRESS) {
                Ok(hash) => {
                    acknowledged.hash = hash;
                    acknowledged.height += 1;
                }
                Err(error) => break error.to_string(),
            }
            assert!(acknowledged.height < 200, "the injected fault never fired");
        };
        let start = Instant::now();
        let status = node.wait_for_exit(END);
        let output_text = node.log();
        eprintln!("{call} {error}: exited {:?} after the error", start.elapsed());
        assert!(!status.success(), "{call}: ended with {status}:\n{output_text}");
        let name = if error == "EIO" { IO_ERROR } else { "No space left" };
        assert!(output_text.contains(name), "{call}: {rejected}\n{output_text}");
        assert!(!output_text.contains("panicked"), "{output_text}");
        drop(node);
        let record = injection.record();
        assert!(injection.happened(), "the fault never fired:\n{record}");
        if error == "EIO" {
            let after = record.split("(INJECTED)").skip(1).flat_map(str::lines);
            let again: Vec<_> = after.filter(|line| touches_wal(line)).collect();
            assert!(again.is_empty(), "the WAL was written after {call} failed: {again:?}");
        }
        let found = datadir.assert_consistent(call);
        // A block whose fsync failed was still written, so it may be present.
        let further = found.height == acknowledged.height + 1;
        assert!(found == acknowledged || further, "{acknowledged:?} {found:?}");
    }
}

/// Covers scenario D5.
#[test]
fn failed_read_never_yields_a_wrong_result() {
    if let Some(why) = unavailable() {
        return skipped("failing reads", &why);
    }
    let datadir = DataDir::copy_of(&old_chain().datadir.path);
    let expected = datadir.assert_consistent("before");
    let (mut failed, mut nth) = (0, 1);
    let step = setting("QUARRY_TEST_STEP", sized(24, 6));
    loop {
        let injection = Injection::new("pread64", "error=EIO", &nth.to_string(), &[]);
        let output = injection.run(&datadir, &["verify-chain", "--json"]);
        let output_text = text_of(&output);
        assert!(!output_text.contains("panicked"), "read {nth}: {output_text}");
        if !injection.happened() {
            break;
        }
        if output.status.success() {
            // The failed read was a readahead, or had a fallback.
            assert!(output_text.contains(&expected.hash), "read {nth}: {output_text}");
        } else {
            assert!(output_text.contains(IO_ERROR), "read {nth}: {output_text}");
            failed += 1;
        }
        nth += step;
    }
    assert!(failed > 0, "no read failed");
    assert_eq!(datadir.assert_consistent("after"), expected);
}

/// Covers scenario D5.
#[test]
fn failed_write_leaves_the_wallet_intact() {
    if let Some(why) = unavailable() {
        return skipped("failing writes of the wallet", &why);
    }
    let template = &wallet_template().datadir;
    // Fill the journal to its address limit, so that the next address rewrites the wallet file.
    let full = DataDir::copy_of(&template.path);
    for _ in 0..GAP_LIMIT {
        full.ok(&["create-wallet"]);
    }
    let file = [("fsync", 1), ("fsync", 2), ("rename", 1), ("write", 1)];
    let log = [&file[..], &[("fdatasync", 1)]].concat();
    for (before, name, calls) in
        [(template, "wallet.json.sent", &log[..]), (&full, "wallet.json", &file)]
    {
        for (call, nth) in calls {
            let datadir = DataDir::copy_of(&before.path);
            let (phrase, known) = (datadir.ok(&["wallet", "phrase"]), addresses(&datadir));
            let file = datadir.path.join(name);
            let paths = [&file, &temp_path(&file), &datadir.path];
            let paths = paths.map(|path| path.display().to_string());
            let injection = Injection::new(call, "error=EIO", &nth.to_string(), &paths);
            let output = injection.run(&datadir, &["create-wallet"]);
            let output_text = text_of(&output);
            assert!(
                injection.happened(),
                "{name}: {call} {nth} was never called:\n{}",
                injection.record()
            );
            assert!(!output.status.success() && output_text.contains(IO_ERROR), "{output_text}");
            let now = addresses(&datadir);
            assert!(now.starts_with(&known), "{name}, {call} {nth}: {known:?} {now:?}");
            assert_eq!(datadir.ok(&["wallet", "phrase"]), phrase);
        }
    }
}

fn addresses(datadir: &DataDir) -> Vec<String> {
    let listed = datadir.ok(&["list-addresses"]);
    listed.lines().map(str::to_owned).collect()
}

/// Kills Quarry at each disk-modifying system call of: crash recovery, a startup that compacts, an
/// offline `send`, address creation, and an import that reorgs. By default only a sample of calls
/// is tested; `QUARRY_TEST_POINTS` selects all.
///
/// Covers scenario D1.
#[test]
fn recovers_from_a_kill_at_each_writing_syscall() {
    if let Some(why) = unavailable() {
        return skipped("kills at named system calls", &why);
    }
    let all = setting("QUARRY_TEST_POINTS", 0) > 0;
    let (crashed, compacting) = (crashed_datadir(), datadir_needing_compaction());
    let from = &wallet_template().address;
    let send = ["send", "--from", from, "--to", EXTERNAL_ADDRESS, "--amount", "1"];
    let longer = compacting.path.join("longer.dat");
    write_longer_branch(&longer);
    let import = ["import-blocks", longer.to_str().expect("a path")];
    let cases: [(&DataDir, &[&str]); 5] = [
        (&crashed, &["verify-chain"]),
        (&compacting, &["verify-chain"]),
        (&crashed, &send),
        (&crashed, &["create-wallet"]),
        (&crashed, &import),
    ];
    for &(template, words) in sized(&cases[2..3], &cases) {
        // The height that the killed nodes had acknowledged.
        let last = DataDir::copy_of(&template.path).assert_consistent("before").height;
        let mut points = 0;
        for call in CHANGING {
            let mut nth = 1;
            loop {
                let datadir = DataDir::copy_of(&template.path);
                let injection = Injection::new(call, "signal=KILL", &nth.to_string(), &[]);
                let output = injection.run(&datadir, words);
                if output.status.success() {
                    break;
                }
                assert!(injection.happened(), "{words:?}: {}", text_of(&output));
                points += 1;
                let found = datadir.assert_consistent(&format!("{words:?} killed at {call} {nth}"));
                // All acknowledged blocks must be present. The killed command's own blocks are
                // optional.
                let most = if *words == import { LONGER } else { last + 1 };
                assert!((last..=most).contains(&found.height), "{found:?}");
                assert!(addresses(&datadir).contains(from));
                nth = if all { nth + 1 } else { nth * 4 };
            }
        }
        eprintln!("{}: killed at {points} system calls", words[0]);
        assert!(points > 1);
    }
}

/// D2: kills successive recoveries of one data directory, each at a different disk-modifying system
/// call, so that each starts from the remains of the last. The final recovery completes.
///
/// Covers scenario D2.
#[test]
fn recovers_from_kills_at_successive_recovery_syscalls() {
    if let Some(why) = unavailable() {
        return skipped("kills at named system calls of recoveries", &why);
    }
    let datadir = crashed_datadir();
    let (mut killed, mut height) = (0, crashed_height());
    for nth in [1, 2, 4, 8, 16] {
        for call in CHANGING {
            let injection = Injection::new(call, "signal=KILL", &nth.to_string(), &[]);
            let output = injection.run(&datadir, &["verify-chain"]);
            if output.status.success() {
                // This recovery completed without reaching the call. Crash again to force another
                // recovery.
                crash(&datadir);
                height += 1;
                continue;
            }
            assert!(injection.happened(), "{call} {nth}: {}", text_of(&output));
            killed += 1;
        }
    }
    let found = datadir.assert_consistent("after recoveries that were killed");
    assert_eq!(found.height, height);
    eprintln!("killed {killed} recoveries");
    assert!(killed > 10, "only {killed} recoveries were killed");
}

/// Kills the very first startup at each system call. The next startup must create the database from
/// whatever is left.
///
/// Covers scenario D1.
#[test]
fn recovers_from_a_kill_during_database_creation() {
    if let Some(why) = unavailable() {
        return skipped("kills at named system calls", &why);
    }
    let all = setting("QUARRY_TEST_POINTS", 0) > 0;
    let first = ["import-blocks", "/dev/null"];
    let mut points = 0;
    for call in ["openat", "mkdir"].iter().chain(&CHANGING) {
        let mut nth = 1;
        loop {
            let datadir = DataDir::new();
            let injection = Injection::new(call, "signal=KILL", &nth.to_string(), &[]);
            if injection.run(&datadir, &first).status.success() {
                break;
            }
            assert!(injection.happened(), "{call} {nth}");
            points += 1;
            datadir.ok(&first);
            let found =
                datadir.assert_consistent(&format!("the first start was killed at {call} {nth}"));
            assert_eq!(found.height, 0);
            nth = if all { nth + 1 } else { nth * 2 };
        }
    }
    eprintln!("killed at {points} system calls of the first start");
    assert!(points > 10);
}

/// Returns the wallet fixture plus three blocks, each mined by a node that was then killed.
fn crashed_datadir() -> DataDir {
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    for _ in 0..3 {
        crash(&datadir);
    }
    datadir
}

/// Returns a data directory in which crashes left enough small SST files that the next startup
/// compacts them.
fn datadir_needing_compaction() -> DataDir {
    let datadir = crashed_datadir();
    for _ in 0..20 {
        let next = DataDir::copy_of(&datadir.path);
        next.ok(&["verify-chain"]);
        if next.sst_files() < datadir.sst_files() {
            return datadir;
        }
        crash(&datadir);
    }
    panic!("no startup triggered a compaction");
}

/// Writes a block file of [`LONGER`] blocks that forks from the wallet fixture at genesis.
fn write_longer_branch(path: &Path) {
    let mut file = fs::File::create(path).expect("the file is accessible");
    let length = usize::try_from(LONGER).expect("a few blocks");
    for block in &old_chain().blocks[..=length] {
        let magic = ChainSpec::regtest().magic();
        write_record(&mut file, magic, &block.to_bytes()).expect("the write succeeds");
    }
}

/// Kills a node that has just acknowledged a block.
fn crash(datadir: &DataDir) {
    let mut node = datadir.up(&[]);
    mine(&node.client(), EXTERNAL_ADDRESS).expect("the RPC call succeeds");
    node.kill();
    remove_node_files(&datadir.network());
}

/// Returns the chain height of [`crashed_datadir`].
const fn crashed_height() -> u64 {
    crate::fixtures::WALLET_BLOCKS as u64 + 3
}

/// Removes the runtime files, so that a copy of the data directory does not refer to the killed
/// node.
fn remove_node_files(network: &Path) {
    for name in ["node.json", ".cookie"] {
        crate::support::remove(&network.join(name));
    }
}
