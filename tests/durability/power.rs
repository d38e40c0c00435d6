//! Power loss (scenario D3) on an ext4 image. The tests alternate between two methods:
//!
//! - Snapshot: stop the process mid-write with SIGSTOP, copy the image, and resume. Unsynced data
//!   is only in the page cache, so the copy lacks it.
//! - Shutdown: shut the file system down immediately, even during an fsync.
//!
//! Both model a disk that keeps exactly the data that was synced. Disks that falsely report an
//! fsync as complete are out of scope.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::primitives::Encode;
use quarry_rpc::NodeFile;
use serde_json::{Value, json};
use test_support::rng::Rng;

use crate::disk::{self, Disk};
use crate::fixtures::{OLD_BLOCKS, old_chain, wallet_template};
use crate::support::{
    DataDir, Quarry, Tip, copy_dir, remove, setting, skipped, system, tip, watch_for,
};
use crate::work::{Job, Progress, Workload};

/// Default number of snapshots; override with `QUARRY_TEST_CUTS`.
const CUTS: u64 = 7;
/// Rounds needed to combine every workload with both methods.
const MIN_ROUNDS: u64 = 6;
/// Maximum time that the workload runs before a power loss.
const WORK: Duration = Duration::from_millis(400);
/// Approximate duration of an fsync.
const SYNC_TIME: Duration = Duration::from_millis(3);

/// Counters of the simulated power losses.
#[derive(Debug, Default)]
struct PowerLosses {
    /// Snapshots taken while the process was stopped under load.
    copied: u64,
    shut_down: u64,
    /// Power losses with a request in flight.
    in_flight: u64,
    /// Power losses that dropped written but unsynced bytes of the write-ahead log.
    lost_bytes: u64,
    /// Power losses during an import that left a partial chain.
    parts_of_imports: u64,
    finished_imports: u64,
}

/// Validates the test method: both kinds of power loss must drop unsynced data and keep synced
/// data.
///
/// Covers scenario D3.
#[test]
fn simulated_power_loss_drops_only_unsynced_data() {
    if let Some(why) = disk::unavailable() {
        return skipped("power loss", &why);
    }
    let mut disk = Disk::new();
    let write = |disk: &Disk, name: &str| {
        let mut file = fs::File::create(disk.path().join(name)).expect("the file is accessible");
        file.write_all(name.as_bytes()).expect("the write succeeds");
        file
    };
    let length =
        |disk: &Disk, name: &str| fs::metadata(disk.path().join(name)).map_or(0, |it| it.len());
    for name in ["one", "two"] {
        let synced = format!("{name}-synced");
        write(&disk, &synced).sync_all().expect("synced");
        let lost = format!("{name}-lost");
        drop(write(&disk, &lost));
        let expected = (u64::try_from(synced.len()).expect("short"), 0);
        if name == "one" {
            let copy = disk.copy().expect("the disk is idle");
            assert_eq!((length(&copy, &synced), length(&copy, &lost)), expected);
        } else {
            disk.cut();
            disk.repower();
            assert_eq!((length(&disk, &synced), length(&disk, &lost)), expected);
        }
    }
}

/// Covers scenario D3.
#[test]
fn power_loss_loses_no_acknowledged_write() {
    if let Some(why) = disk::unavailable() {
        return skipped("power loss", &why);
    }
    let wanted = setting("QUARRY_TEST_CUTS", CUTS);
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0xc0de));
    let mut cuts = PowerLosses::default();
    let mut disk = Disk::new();
    let mut imports = Disk::new();
    let mut round = 0;
    // Run extra rounds until every case has occurred.
    while round < MIN_ROUNDS
        || cuts.copied < wanted
        || (round < 4 * MIN_ROUNDS && (cuts.in_flight == 0 || cuts.parts_of_imports == 0))
    {
        if round % 10 == 0 {
            disk = Disk::new();
            copy_dir(&wallet_template().datadir.path, &disk.path().join("data"));
            sync(&disk);
        }
        let copied = round % 2 == 0;
        let job = match round / 2 % 3 {
            0 => Some(Job::Connect),
            1 => Some(Job::Toggle(3 + random.below(6))),
            _ => None,
        };
        match (job, copied) {
            (Some(job), true) => power_loss_by_snapshot(&disk, job, &mut random, &mut cuts),
            (Some(job), false) => power_loss_by_shutdown(&mut disk, job, &mut random, &mut cuts),
            (None, copied) => {
                power_loss_during_import(&mut imports, copied, &mut random, &mut cuts)
            }
        }
        round += 1;
    }
    eprintln!("power losses: {cuts:?}");
    assert!(cuts.copied > 0 && cuts.shut_down > 0 && cuts.in_flight > 0);
    assert!(cuts.parts_of_imports > 0, "no power loss interrupted an import");
}

/// During initial block download, blocks are not fsynced individually. The last ones must be
/// fsynced once no more arrive.
///
/// Covers scenario D3.
#[test]
fn ibd_blocks_are_fsynced_when_idle() {
    if let Some(why) = disk::unavailable() {
        return skipped("power loss", &why);
    }
    const BLOCKS: usize = 60;
    let disk = Disk::new();
    let datadir = data(&disk);
    let mut node = datadir.up(&[]);
    let client = node.client();
    for block in &old_chain().blocks[1..=BLOCKS] {
        let response = client.call_by_name("submitblock", json!([hex::encode(block.to_bytes())]));
        assert_eq!(response.expect("the RPC call succeeds"), Value::Null);
    }
    // The idle fsync follows after 0.2 s on an unloaded machine.
    let synced = (0..20).any(|_| {
        sleep(Duration::from_millis(500));
        stop(&node);
        let copy = disk.copy();
        node.signal("-CONT");
        copy.is_some_and(|copy| {
            let found = data(&copy);
            forget_the_stopped_node(&found);
            found.assert_consistent("after a power loss").height == BLOCKS as u64
        })
    });
    assert!(synced, "the last blocks were never fsynced");
    node.kill();
}

/// Syncs the file system, so that the test's own setup survives a power loss.
fn sync(disk: &Disk) {
    system("sync", &["--file-system", &disk.path().display().to_string()]);
}

fn data(disk: &Disk) -> DataDir {
    DataDir::at(disk.path().join("data"))
}

/// Takes three snapshots of a node under load, stopping it mid-write each time.
fn power_loss_by_snapshot(disk: &Disk, job: Job, random: &mut Rng, cuts: &mut PowerLosses) {
    let datadir = data(disk);
    let mut node = datadir.up(&[]);
    let work = Workload::begin(node.client(), &datadir, job);
    for _ in 0..3 {
        sleep(random.moment(WORK / 4));
        watch_for(WORK, || work.is_writing());
        if random.one_in(2) {
            sleep(random.moment(SYNC_TIME));
        }
        stop(&node);
        let copy = disk.copy();
        let written = datadir.wal_bytes();
        if let Some(copy) = copy {
            cuts.copied += 1;
            let found = data(&copy);
            cuts.lost_bytes += u64::from(found.wal_bytes() < written);
            forget_the_stopped_node(&found);
            let progress = work.progress();
            let certain = Acknowledged::of(&progress);
            assert_recovers(&found, &progress, &certain, cuts);
        }
        node.signal("-CONT");
    }
    node.kill();
    work.end();
}

/// Shuts the file system down under a node under load. The node must exit by itself.
fn power_loss_by_shutdown(disk: &mut Disk, job: Job, random: &mut Rng, cuts: &mut PowerLosses) {
    let datadir = data(disk);
    let mut node = datadir.up(&[]);
    let work = Workload::begin(node.client(), &datadir, job);
    sleep(random.moment(WORK));
    if random.one_in(2) {
        watch_for(WORK, || work.is_writing());
    }
    let certain = Acknowledged::of(&work.progress());
    disk.cut();
    let status = node.wait_for_exit(Duration::from_secs(12));
    let output_text = node.log();
    assert!(
        !status.success(),
        "the node must exit with an error after losing its disk:\n{output_text}"
    );
    assert!(output_text.contains("nput/output error"), "{output_text}");
    drop(node);
    let progress = work.end();
    disk.repower();
    cuts.shut_down += 1;
    assert_recovers(&data(disk), &progress, &certain, cuts);
}

/// The numbers of tips and addresses acknowledged before a shutdown began.
///
/// An fsync in flight during an ext4 shutdown may falsely report success; a minimal write-and-fsync
/// program shows the same on Linux 6.18. This affects only calls that return after the shutdown
/// began. In a real power loss those would never return, so their acknowledgements are ignored.
struct Acknowledged {
    tips: usize,
    addresses: usize,
}

impl Acknowledged {
    const fn of(progress: &Progress) -> Self {
        Self { tips: progress.acknowledged_tips.len(), addresses: progress.addresses.len() }
    }
}

/// Asserts that CLI commands and a node find a consistent state with all acknowledged writes.
fn assert_recovers(
    datadir: &DataDir,
    progress: &Progress,
    certain: &Acknowledged,
    cuts: &mut PowerLosses,
) {
    cuts.in_flight += u64::from(progress.in_flight.is_some());
    let found = datadir.assert_consistent("after a power loss");
    if !progress.acknowledged_tips[certain.tips - 1..].contains(&found) {
        progress.assert_allows(&found);
    }
    let listed = datadir.ok(&["list-addresses"]);
    for address in &progress.addresses[..certain.addresses] {
        assert!(listed.contains(address.as_str()), "the address {address} was lost");
    }
    assert_starts(datadir, &found);
}

/// Removes `node.json` from a snapshot. Unlike after a real power loss, the node that it names is
/// still alive, and CLI commands would contact it.
fn forget_the_stopped_node(datadir: &DataDir) {
    NodeFile::read(&datadir.network()).expect("node.json is complete or absent");
    remove(&datadir.network().join("node.json"));
}

fn assert_starts(datadir: &DataDir, expected: &Tip) {
    let mut node = datadir.up(&[]);
    let client = node.client();
    assert_eq!(tip(&client), *expected);
    node.kill();
}

/// A power loss during an import may drop blocks, but must leave a prefix of the chain. Once the
/// import has reported success, no block may be lost.
fn power_loss_during_import(
    disk: &mut Disk,
    copied: bool,
    random: &mut Rng,
    cuts: &mut PowerLosses,
) {
    let file = old_chain().file.display().to_string();
    let datadir = data(disk);
    let mut import = datadir.start(&[], &["import-blocks", &file]);
    // Wait for the first write, when hundreds of blocks remain to be imported.
    watch_for(Duration::from_secs(10), || {
        datadir.wal_bytes() > 0 || import.exit_status().is_some()
    });
    sleep(random.moment(Duration::from_millis(60)));
    let copied = copied && import.exit_status().is_none();
    let found = if copied {
        stop(&import);
        let written = datadir.wal_bytes();
        let copy = disk.copy();
        import.signal("-CONT");
        let status = import.wait_for_exit(Duration::from_secs(60));
        assert!(status.success(), "{}", import.log());
        cuts.finished_imports += 1;
        // The import reported success, so all of it must be durable.
        let done = disk.copy().expect("the disk is idle");
        assert_is_prefix(&data(&done), u64::from(OLD_BLOCKS) - 1);
        copy.inspect(|copy| {
            cuts.lost_bytes += u64::from(data(copy).wal_bytes() < written);
        })
    } else {
        disk.cut();
        import.wait_for_exit(Duration::from_secs(12));
        disk.repower();
        None
    };
    if copied {
        cuts.copied += u64::from(found.is_some());
    } else {
        cuts.shut_down += 1;
    }
    let height = found
        .as_ref()
        .map_or_else(|| assert_is_prefix(&datadir, 0), |copy| assert_is_prefix(&data(copy), 0));
    cuts.parts_of_imports += u64::from(height < u64::from(OLD_BLOCKS) - 1);
    if datadir.path.exists() {
        datadir.reset(None);
        sync(disk);
    }
}

/// Asserts that the stored chain is a prefix of the old chain of height `least` or more, and that a
/// second import completes it. Returns the prefix's height.
fn assert_is_prefix(datadir: &DataDir, least: u64) -> u64 {
    if !datadir.database().join("CURRENT").exists() {
        assert_eq!(least, 0, "the database is gone");
        return 0;
    }
    let found = datadir.assert_consistent("after a power loss during IBD");
    assert!(found.height >= least, "{found:?}");
    let expected = &old_chain().hashes[usize::try_from(found.height).expect("the value is small")];
    assert_eq!(&found.hash, expected, "not a prefix: {found:?}");
    let file = old_chain().file.display().to_string();
    datadir.ok(&["import-blocks", &file]);
    let done = datadir.assert_consistent("after the second import");
    assert_eq!(done.height, u64::from(OLD_BLOCKS) - 1);
    found.height
}

/// Sends SIGSTOP and waits until every thread has stopped.
fn stop(process: &Quarry) {
    process.signal("-STOP");
    let tasks = format!("/proc/{}/task", process.pid());
    watch_for(Duration::from_secs(5), || all_stopped(Path::new(&tasks)));
}

fn all_stopped(tasks: &Path) -> bool {
    let threads = fs::read_dir(tasks).into_iter().flatten().flatten();
    threads.into_iter().all(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state field follows the parenthesized thread name.
        let state = stat.rsplit(") ").next().unwrap_or_default();
        state.starts_with('T') || state.is_empty()
    })
}
