//! Scenario D4: on a full disk, Quarry exits with the cause and a remedy, and resumes once space is
//! available. The tests fill a small tmpfs at random moments, leaving a random amount free.

use std::thread::sleep;
use std::time::Duration;

use crate::disk::{self, SmallDisk};
use crate::fixtures::{OLD_BLOCKS, old_chain, wallet_template};
use crate::support::{
    Folder, PATIENCE, Random, SOMEBODY, copy_folder, mine, setting, skipped, text_of, tip,
    watch_for,
};
use crate::work::{Job, Work};

/// Default number of times the disk is filled; override with `QUARRY_TEST_FILLS`.
const FILLS: u64 = 6;
const DISK_BYTES: u64 = 24 << 20;
/// The operating system's message for `ENOSPC`.
const NO_SPACE: &str = "No space left on device";
/// The remedy that Quarry's error message must include.
const ADVICE: &str = "free some space";

#[test]
fn d04_a_full_disk_stops_it_and_costs_nothing() {
    if let Some(why) = disk::unavailable() {
        return skipped("full disks", &why);
    }
    let mut random = Random::new(setting("QUARRY_TEST_SEED", 0xf011));
    let (mut nodes, mut wallets, mut imports) = (0, 0, 0);
    let fills = setting("QUARRY_TEST_FILLS", FILLS);
    let mut round = 0;
    // Run extra rounds until each kind of workload has hit the full disk.
    while round < fills || (round < 4 * FILLS && (nodes == 0 || wallets == 0 || imports == 0)) {
        let disk = SmallDisk::new(DISK_BYTES);
        let folder = Folder::at(disk.path().join("data"));
        match round % 3 {
            0 => nodes += u64::from(fill_under_a_node(&disk, &folder, &mut random)),
            1 => wallets += fill_under_a_wallet(&disk, &folder, &mut random),
            _ => imports += u64::from(fill_under_an_import(&disk, &folder, &mut random)),
        }
        round += 1;
    }
    eprintln!("full disks: {nodes} nodes, {wallets} wallet writes, {imports} imports failed");
    assert!(
        nodes > 0 && wallets > 0 && imports > 0,
        "some workload never hit the full disk"
    );
}

/// If the log cannot be written, the node still accepts blocks and shuts down gracefully.
#[test]
fn d04_a_log_that_cannot_be_written_stops_nothing() {
    let folder = Folder::new();
    let silent = ["sh", "-c", "exec \"$0\" \"$@\" > /dev/full 2>&1"];
    let mut node = folder.up_behind(&silent, &[]);
    let client = node.client();
    for _ in 0..3 {
        mine(&client, SOMEBODY).expect("the node answers");
    }
    drop(client);
    node.stop();
    assert_eq!(folder.assert_sound("after").height, 3);
}

/// Commands that build a second database check for free space before they start.
#[test]
fn d04_a_second_database_is_not_begun_without_room_for_it() {
    if let Some(why) = disk::unavailable() {
        return skipped("room for a second database", &why);
    }
    let disk = SmallDisk::new(DISK_BYTES);
    let folder = Folder::at(disk.path().join("data"));
    let file = old_chain().file.display().to_string();
    folder.ok(&["import-blocks", &file]);
    let files = std::fs::read_dir(folder.database()).expect("it can be listed");
    let sizes = files.map(|file| file.expect("a file").metadata().expect("its length").len());
    disk.fill(sizes.sum::<u64>() / 2);
    for words in [&["verify-chain", "--full"][..], &["reindex"]] {
        let output = folder.run(words);
        let said = text_of(&output);
        assert!(!output.status.success(), "{words:?}: {said}");
        assert!(said.contains("make room first"), "{words:?}: {said}");
    }
    disk.free();
    folder.ok(&["verify-chain", "--full"]);
    folder.ok(&["reindex"]);
}

/// Fills the disk under a running node. Returns whether the node hit the full disk.
fn fill_under_a_node(disk: &SmallDisk, folder: &Folder, random: &mut Random) -> bool {
    copy_folder(&wallet_template().folder.path, &folder.path);
    let mut node = folder.up(&[]);
    let job = if random.one_in(2) {
        Job::Connect
    } else {
        Job::Toggle(4)
    };
    let work = Work::begin(node.client(), folder, job);
    sleep(random.moment(Duration::from_millis(100)));
    disk.fill(random.below(64 << 10));
    let status = node.end_within(PATIENCE);
    let said = node.said();
    assert!(!status.success(), "ended with {status}:\n{said}");
    assert!(said.contains(NO_SPACE), "{said}");
    assert!(said.contains(ADVICE), "{said}");
    drop(node);
    let progress = work.end();
    // While the disk is still full, a restart either works or reports `ENOSPC`, without corruption.
    let mut again = folder.up(&[]);
    if again.try_client().is_ok() {
        again.signal("TERM");
    }
    let status = again.end_within(PATIENCE);
    let said = again.said();
    assert!(
        status.success() || said.contains(NO_SPACE),
        "ended with {status}:\n{said}"
    );
    drop(again);
    disk.free();
    let found = folder.assert_sound("after a full disk");
    progress.assert_allows(&found);
    let listed = folder.ok(&["list-addresses"]);
    for address in &progress.addresses {
        assert!(listed.contains(address.as_str()), "{address} is gone");
    }
    let mut node = folder.up(&[]);
    assert_eq!(tip(&node.client()), found);
    node.stop();
    true
}

/// Runs wallet commands on a nearly full disk. Returns how many failed with `ENOSPC`.
fn fill_under_a_wallet(disk: &SmallDisk, folder: &Folder, random: &mut Random) -> u64 {
    copy_folder(&wallet_template().folder.path, &folder.path);
    let phrase = folder.ok(&["wallet", "phrase"]);
    let mut listed = folder.ok(&["list-addresses"]);
    let mut failed = 0;
    for _ in 0..6 {
        disk.fill(random.below(3) * 4096);
        let output = folder.run(&["create-wallet"]);
        let said = text_of(&output);
        if output.status.success() {
            let address = said
                .trim()
                .strip_prefix("New address: ")
                .expect("an address");
            listed = format!("{listed}\n{address}");
        } else {
            assert!(said.contains(NO_SPACE), "{said}");
            failed += 1;
        }
        // Reads need no free space.
        assert_eq!(folder.ok(&["list-addresses"]), listed);
        disk.free();
        assert_eq!(folder.ok(&["wallet", "phrase"]), phrase);
    }
    let said = folder.ok(&["create-wallet"]);
    assert!(said.starts_with("New address: "), "{said}");
    failed
}

/// Fills the disk during a block import. Returns whether the import failed.
fn fill_under_an_import(disk: &SmallDisk, folder: &Folder, random: &mut Random) -> bool {
    let file = old_chain().file.display().to_string();
    let mut import = folder.start(&[], &["import-blocks", &file]);
    // Wait for the first write, when hundreds of blocks remain to be imported.
    watch_for(PATIENCE, || {
        folder.log_bytes() > 0 || import.has_ended().is_some()
    });
    sleep(random.moment(Duration::from_millis(20)));
    disk.fill(random.below(64 << 10));
    let status = import.end_within(PATIENCE);
    let said = import.said();
    assert!(
        status.success() || said.contains(NO_SPACE),
        "ended with {status}:\n{said}"
    );
    disk.free();
    folder.ok(&["import-blocks", &file]);
    let found = folder.assert_sound("after an import onto a full disk");
    assert_eq!(found.height, u64::from(OLD_BLOCKS) - 1);
    !status.success()
}
