//! Scenario D4: on a full disk, Quarry exits with the cause and a remedy, and resumes once space is
//! available. The tests fill a small tmpfs at random moments, leaving a random amount free.

use std::thread::sleep;
use std::time::Duration;

use test_support::harness::{TIMEOUT, text_of};
use test_support::rng::Rng;

use crate::disk::{self, SmallDisk};
use crate::fixtures::{OLD_BLOCKS, old_chain, wallet_template};
use crate::support::{DataDir, EXTERNAL_ADDRESS, copy_dir, mine, setting, skipped, tip, watch_for};
use crate::work::{Job, Workload};

/// Default number of times the disk is filled; override with `QUARRY_TEST_FILLS`.
const FILLS: u64 = 6;
const DISK_BYTES: u64 = 24 << 20;
/// The operating system's message for `ENOSPC`.
const NO_SPACE: &str = "No space left on device";
/// The remedy that Quarry's error message must include.
const ADVICE: &str = "free some space";

/// Covers scenario D4.
#[test]
fn full_disk_exits_without_data_loss() {
    if let Some(why) = disk::unavailable() {
        return skipped("full disks", &why);
    }
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0xf011));
    let (mut nodes, mut wallets, mut imports) = (0, 0, 0);
    let fills = setting("QUARRY_TEST_FILLS", FILLS);
    let mut round = 0;
    // Run extra rounds until each kind of workload has hit the full disk.
    while round < fills || (round < 4 * FILLS && (nodes == 0 || wallets == 0 || imports == 0)) {
        let disk = SmallDisk::new(DISK_BYTES);
        let datadir = DataDir::at(disk.path().join("data"));
        match round % 3 {
            0 => nodes += u64::from(fill_during_node_run(&disk, &datadir, &mut random)),
            1 => wallets += fill_during_wallet_updates(&disk, &datadir, &mut random),
            _ => imports += u64::from(fill_during_import(&disk, &datadir, &mut random)),
        }
        round += 1;
    }
    eprintln!("full disks: {nodes} nodes, {wallets} wallet writes, {imports} imports failed");
    assert!(nodes > 0 && wallets > 0 && imports > 0, "some workload never hit the full disk");
}

/// If the log cannot be written, the node still accepts blocks and shuts down gracefully.
///
/// Covers scenario D4.
#[test]
fn unwritable_log_does_not_stop_the_node() {
    let datadir = DataDir::new();
    let silent = ["sh", "-c", "exec \"$0\" \"$@\" > /dev/full 2>&1"];
    let mut node = datadir.up_wrapped(&silent, &[]);
    let client = node.client();
    for _ in 0..3 {
        mine(&client, EXTERNAL_ADDRESS).expect("the RPC call succeeds");
    }
    drop(client);
    node.stop();
    assert_eq!(datadir.assert_consistent("after").height, 3);
}

/// Commands that build a second database check for free space before they start.
///
/// Covers scenario D4.
#[test]
fn reindex_and_full_verify_check_free_space_first() {
    if let Some(why) = disk::unavailable() {
        return skipped("the free space check", &why);
    }
    let disk = SmallDisk::new(DISK_BYTES);
    let datadir = DataDir::at(disk.path().join("data"));
    let file = old_chain().file.display().to_string();
    datadir.ok(&["import-blocks", &file]);
    let files = std::fs::read_dir(datadir.database()).expect("the directory is readable");
    let sizes = files.map(|file| {
        file.expect("the file is accessible").metadata().expect("the file has metadata").len()
    });
    disk.fill(sizes.sum::<u64>() / 2);
    for words in [&["verify-chain", "--full"][..], &["reindex"]] {
        let output = datadir.run(words);
        let output_text = text_of(&output);
        assert!(!output.status.success(), "{words:?}: {output_text}");
        assert!(output_text.contains("not enough disk space"), "{words:?}: {output_text}");
    }
    disk.free();
    datadir.ok(&["verify-chain", "--full"]);
    datadir.ok(&["reindex"]);
}

/// Fills the disk under a running node. Returns whether the node hit the full disk.
fn fill_during_node_run(disk: &SmallDisk, datadir: &DataDir, random: &mut Rng) -> bool {
    copy_dir(&wallet_template().datadir.path, &datadir.path);
    let mut node = datadir.up(&[]);
    let job = if random.one_in(2) { Job::Connect } else { Job::Toggle(4) };
    let work = Workload::begin(node.client(), datadir, job);
    sleep(random.moment(Duration::from_millis(100)));
    disk.fill(random.below(64 << 10));
    let status = node.wait_for_exit(TIMEOUT);
    let output_text = node.log();
    assert!(!status.success(), "ended with {status}:\n{output_text}");
    assert!(output_text.contains(NO_SPACE), "{output_text}");
    assert!(output_text.contains(ADVICE), "{output_text}");
    drop(node);
    let progress = work.end();
    // While the disk is still full, a restart either works or reports `ENOSPC`, without corruption.
    let mut again = datadir.up(&[]);
    if again.try_client().is_ok() {
        again.signal("-TERM");
    }
    let status = again.wait_for_exit(TIMEOUT);
    let output_text = again.log();
    assert!(
        status.success() || output_text.contains(NO_SPACE),
        "ended with {status}:\n{output_text}"
    );
    drop(again);
    disk.free();
    let found = datadir.assert_consistent("after a full disk");
    progress.assert_allows(&found);
    let listed = datadir.ok(&["list-addresses"]);
    for address in &progress.addresses {
        assert!(listed.contains(address.as_str()), "the address {address} was lost");
    }
    let mut node = datadir.up(&[]);
    assert_eq!(tip(&node.client()), found);
    node.stop();
    true
}

/// Runs wallet commands on a nearly full disk. Returns how many failed with `ENOSPC`.
fn fill_during_wallet_updates(disk: &SmallDisk, datadir: &DataDir, random: &mut Rng) -> u64 {
    copy_dir(&wallet_template().datadir.path, &datadir.path);
    let phrase = datadir.ok(&["wallet", "phrase"]);
    let mut listed = datadir.ok(&["list-addresses"]);
    let mut failed = 0;
    for _ in 0..6 {
        disk.fill(random.below(3) * 4096);
        let output = datadir.run(&["create-wallet"]);
        let output_text = text_of(&output);
        if output.status.success() {
            let address = output_text.trim().strip_prefix("New address: ").expect("an address");
            listed = format!("{listed}\n{address}");
        } else {
            assert!(output_text.contains(NO_SPACE), "{output_text}");
            failed += 1;
        }
        // Reads need no free space.
        assert_eq!(datadir.ok(&["list-addresses"]), listed);
        disk.free();
        assert_eq!(datadir.ok(&["wallet", "phrase"]), phrase);
    }
    let output_text = datadir.ok(&["create-wallet"]);
    assert!(output_text.starts_with("New address: "), "{output_text}");
    failed
}

/// Fills the disk during a block import. Returns whether the import failed.
fn fill_during_import(disk: &SmallDisk, datadir: &DataDir, random: &mut Rng) -> bool {
    let file = old_chain().file.display().to_string();
    let mut import = datadir.start(&[], &["import-blocks", &file]);
    // Wait for the first write, when hundreds of blocks remain to be imported.
    watch_for(TIMEOUT, || datadir.wal_bytes() > 0 || import.exit_status().is_some());
    sleep(random.moment(Duration::from_millis(20)));
    disk.fill(random.below(64 << 10));
    let status = import.wait_for_exit(TIMEOUT);
    let output_text = import.log();
    assert!(
        status.success() || output_text.contains(NO_SPACE),
        "ended with {status}:\n{output_text}"
    );
    disk.free();
    datadir.ok(&["import-blocks", &file]);
    let found = datadir.assert_consistent("after an import onto a full disk");
    assert_eq!(found.height, u64::from(OLD_BLOCKS) - 1);
    !status.success()
}
