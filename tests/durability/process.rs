//! Process-level scenarios: signals at any time (S1), low resource limits and other users (S3), and
//! a second process on the same data directory (D8).

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_rpc::NodeFile;
use test_support::harness::{output_of, quarry_under, text_of};
use test_support::rng::Rng;

use crate::disk::{self, SmallDisk};
use crate::fixtures::{OLD_BLOCKS, old_chain, wallet_template};
use crate::support::{
    DataDir, EXTERNAL_ADDRESS, Quarry, copy_dir, has_program, is_root, mine, setting, skipped,
    system, tip, watch_for,
};
use crate::work::{Job, Workload};

/// Default number of signals; override with `QUARRY_TEST_SIGNALS`.
const SIGNALS: u64 = 16;
/// The documented limit on graceful shutdown time.
const LIMIT: Duration = Duration::from_secs(10);
/// The bits of SIGINT and SIGTERM in the signal masks of `/proc/PID/status`.
const HANDLED: u64 = 1 << 1 | 1 << 14;

/// Returns whether the process has installed its signal handlers. Until then, for a few
/// milliseconds, either signal terminates it immediately.
fn handles_signals(node: &Quarry) -> bool {
    let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & HANDLED == HANDLED)
}

/// Sends SIGINT or SIGTERM and asserts a timely, successful exit. Returns the shutdown time.
fn end(mut node: Quarry, random: &mut Rng) -> Duration {
    let start = Instant::now();
    node.signal(if random.one_in(2) { "-TERM" } else { "-INT" });
    let status = node.wait_for_exit(LIMIT);
    assert!(status.success(), "ended with {status}:\n{}", node.log());
    start.elapsed()
}

/// Covers scenario S1.
#[test]
fn signal_during_startup_shuts_down_gracefully() {
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0x51));
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let known = datadir.assert_consistent("before");
    let (mut early, mut late, mut longest) = (0, 0, Duration::ZERO);
    for _ in 0..setting("QUARRY_TEST_SIGNALS", SIGNALS) {
        let open_id = datadir.open_id();
        let node = datadir.up(&[]);
        assert!(watch_for(LIMIT, || handles_signals(&node)));
        if random.one_in(2) {
            watch_for(LIMIT, || datadir.open_id() != open_id);
        }
        sleep(random.moment(Duration::from_millis(60)));
        if node.is_up() {
            late += 1;
        } else {
            early += 1;
        }
        longest = longest.max(end(node, &mut random));
        assert_eq!(datadir.assert_consistent("after a signal"), known);
    }
    eprintln!("signals: {early} during startup, {late} after; slowest shutdown {longest:?}");
    assert!(early > 0, "no signal came during start-up");
}

/// Covers scenario S1.
#[test]
fn signal_during_first_startup_leaves_a_usable_datadir() {
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0x52));
    for _ in 0..setting("QUARRY_TEST_SIGNALS", SIGNALS) / 2 {
        let datadir = DataDir::new();
        let mut node = datadir.up(&[]);
        sleep(random.moment(Duration::from_millis(20)));
        node.signal("-TERM");
        let status = node.wait_for_exit(LIMIT);
        let unhandled = status.signal() == Some(15);
        assert!(status.success() || unhandled, "{status}:\n{}", node.log());
        let mut node = datadir.up(&[]);
        assert_eq!(tip(&node.client()).height, 0);
        node.stop();
    }
}

/// A node may exit while a thread is still opening or closing the database. That thread would abort
/// the process if RocksDB's globals were destroyed, so the node must skip global destructors. The
/// test preloads a library whose destructor always aborts.
///
/// Covers scenario S1.
#[test]
fn exit_skips_global_destructors() {
    const LIBRARY: &str = "#include <stdlib.h>
        __attribute__((destructor)) static void end(void) { abort(); }";
    let place = tempfile::tempdir().expect("a temporary directory can be created");
    let [source, library] =
        ["end.c", "end.so"].map(|name| place.path().join(name).display().to_string());
    fs::write(&source, LIBRARY).expect("the write succeeds");
    system("cc", &["-shared", "-fPIC", "-o", &library, &source]);
    let datadir = DataDir::new();
    let mut node = datadir.up_wrapped(&["env", &format!("LD_PRELOAD={library}")], &[]);
    assert_eq!(tip(&node.client()).height, 0);
    let loaded = fs::read_to_string(format!("/proc/{}/maps", node.pid()));
    assert!(loaded.expect("/proc is readable").contains("end.so"));
    node.stop();
}

/// Covers scenario S1.
#[test]
fn signal_under_load_loses_no_acknowledged_write() {
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0x53));
    let mut peer = old_chain().datadir.copy_started();
    let file = NodeFile::read(&peer.1.network()).expect("node.json");
    let address = file.expect("the peer runs").p2p[0].clone();
    let mut longest = Duration::ZERO;
    for round in 0..setting("QUARRY_TEST_SIGNALS", SIGNALS) / 2 {
        let from_wallet = round % 4 != 3;
        let datadir = match from_wallet {
            true => DataDir::copy_of(&wallet_template().datadir.path),
            false => DataDir::new(),
        };
        let flags: &[&str] = match round % 4 {
            2 => &["--mine", "--mining-address", EXTERNAL_ADDRESS],
            3 => &["--peer", &address],
            _ => &[],
        };
        let mut node = datadir.up(flags);
        let client = node.client();
        let work = match round % 4 {
            0 => Some(Workload::begin(client, &datadir, Job::Connect)),
            1 => Some(Workload::begin(client, &datadir, Job::Toggle(4))),
            _ => None,
        };
        sleep(random.moment(Duration::from_millis(300)));
        longest = longest.max(end(node, &mut random));
        let found = datadir.assert_consistent("after a signal under load");
        if let Some(work) = work {
            work.end().assert_allows(&found);
        } else if from_wallet {
            let before = u64::from(crate::fixtures::WALLET_BLOCKS);
            assert!(found.height >= before, "{found:?}");
        } else {
            assert!(found.height < u64::from(OLD_BLOCKS));
        }
    }
    eprintln!("signals under load: slowest shutdown {longest:?}");
    assert!(peer.0.exit_status().is_none(), "{}", peer.0.log());
}

/// Covers scenario D8.
#[test]
fn second_process_on_a_datadir_is_rejected() {
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let mut node = datadir.up(&[]);
    let client = node.client();
    let mut second = datadir.up(&[]);
    let status = second.wait_for_exit(LIMIT);
    assert_eq!(status.code(), Some(1));
    let output_text = second.log();
    let pid = format!("process {}", node.pid());
    assert!(output_text.contains("in use") && output_text.contains(&pid), "{output_text}");
    let output = datadir.run(&["verify-chain"]);
    assert!(!output.status.success(), "{}", text_of(&output));
    // The first node is unaffected.
    mine(&client, EXTERNAL_ADDRESS).expect("the RPC call succeeds");
    drop(client);
    node.stop();
    // Of two concurrent offline commands, one waits for the other or reports that the directory is
    // in use.
    let file = old_chain().file.display().to_string();
    let fresh = DataDir::new();
    let (one, other) = (["import-blocks", &file], ["import-blocks", &file]);
    let mut commands = [fresh.start(&[], &one), fresh.start(&[], &other)];
    for command in &mut commands {
        let status = command.wait_for_exit(Duration::from_secs(60));
        let output_text = command.log();
        assert!(status.success() || output_text.contains("in use"), "{output_text}");
    }
    let found = fresh.assert_consistent("after two imports at once");
    assert_eq!(found.height, u64::from(OLD_BLOCKS) - 1);
}

/// Starts a node under `wrapper`. Returns true if it works; otherwise it must fail with a message
/// that contains one of `words`.
fn works_or_reports(datadir: &DataDir, wrapper: &[&str], words: &[&str]) -> bool {
    let mut node = datadir.up_wrapped(wrapper, &[]);
    match node.try_client() {
        Ok(client) => {
            let mined = mine(&client, EXTERNAL_ADDRESS);
            drop(client);
            if mined.is_ok() {
                node.stop();
                return true;
            }
        }
        Err(why) => eprintln!("{}: {why}", wrapper.join(" ")),
    }
    let status = node.wait_for_exit(LIMIT * 2);
    let output_text = node.log();
    assert!(!status.success(), "{output_text}");
    assert!(
        words.iter().any(|word| output_text.contains(word)),
        "the error does not give the reason ({status}):\n{output_text}"
    );
    false
}

/// Covers scenario S3.
#[test]
fn low_resource_limits_work_or_are_reported() {
    if !has_program("prlimit") {
        return skipped("limits", "prlimit is not installed");
    }
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let mut worked = Vec::new();
    for files in [16, 32, 64, 256] {
        let limit = format!("--nofile={files}");
        if works_or_reports(&datadir, &["prlimit", &limit], &["too few open files are allowed"]) {
            worked.push(limit);
        }
        datadir.assert_consistent("after a low open file limit");
    }
    // The unoptimised program's code leaves no room for its stack in 128 MiB.
    let too_small = if cfg!(debug_assertions) { 2 } else { 0 };
    for mib in &[64_u64, 128, 256, 1024, 4096][too_small..] {
        let limit = format!("--as={}", mib << 20);
        let words = ["memory", "alloc", "mmap", "Resource temporarily unavailable"];
        if works_or_reports(&datadir, &["prlimit", &limit], &words) {
            worked.push(limit);
        }
        datadir.assert_consistent("after a low memory limit");
    }
    eprintln!("sufficient limits: {}", worked.join(" "));
    assert!(worked.iter().any(|limit| limit == "--nofile=256"), "{worked:?}");
}

/// Covers scenario S3.
#[test]
fn permission_and_read_only_errors_are_reported() {
    if let Some(why) = disk::unavailable() {
        return skipped("other users and read-only disks", &why);
    }
    let disk = SmallDisk::new(24 << 20);
    let theirs = DataDir::at(disk.path().join("theirs"));
    copy_dir(&wallet_template().datadir.path, &theirs.path);
    let nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"];
    if has_program("setpriv") && readable_by_all() {
        // A data directory owned by root gives a permission error; the user's own directory works.
        let rejected = works_or_reports(&theirs, &nobody, &["Permission denied"]);
        assert!(!rejected, "another user's data directory was opened");
        let mut doctor = theirs.start(&nobody, &["doctor"]);
        assert!(!doctor.wait_for_exit(LIMIT).success());
        assert!(doctor.log().contains("sudo chown"), "{}", doctor.log());
        let own = DataDir::at(disk.path().join("own"));
        assert!(works_or_reports(&own, &nobody, &[]));
    } else {
        skipped(
            "another user",
            "the user 'nobody' cannot execute the binary in the build directory",
        );
    }
    disk.set_read_only(true);
    assert!(!works_or_reports(&theirs, &[], &["Read-only file system"]));
    let output = theirs.run(&["create-wallet"]);
    assert!(text_of(&output).contains("Read-only file system"), "{}", text_of(&output));
    disk.set_read_only(false);
    theirs.assert_consistent("after a read-only disk");
    assert!(works_or_reports(&theirs, &[], &[]));
}

/// Returns whether other users may execute the built binary.
fn readable_by_all() -> bool {
    let as_nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"];
    let tried = output_of(quarry_under(&as_nobody).arg("--version"));
    tried.is_ok_and(|output| output.status.success())
}

/// A cgroup with a memory limit; removed on drop.
struct MemoryGroup(PathBuf);

impl MemoryGroup {
    fn new(bytes: u64) -> Option<Self> {
        if !is_root() {
            return None;
        }
        for (root, limit) in
            [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")]
        {
            let path = PathBuf::from(root).join(format!("quarry-test-{}", std::process::id()));
            if !PathBuf::from(root).join("cgroup.procs").exists() || fs::create_dir(&path).is_err()
            {
                continue;
            }
            let group = Self(path);
            let limited = fs::write(group.0.join(limit), bytes.to_string());
            let swap = group.0.join("memory.swap.max");
            if swap.exists() {
                let _ = fs::write(swap, "0");
            }
            if limited.is_ok() {
                return Some(group);
            }
        }
        None
    }
}

impl Drop for MemoryGroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

/// Covers scenario S3.
#[test]
fn recovers_from_an_oom_kill() {
    let file = old_chain().file.display().to_string();
    let datadir = DataDir::new();
    let mut killed = false;
    for mib in [10, 8, 6, 5, 4, 3] {
        let Some(group) = MemoryGroup::new(mib << 20) else {
            return skipped("OOM kills", "cannot create a memory cgroup");
        };
        let procs = group.0.join("cgroup.procs").display().to_string();
        let join = format!("echo $$ > {procs}; exec \"$0\" \"$@\"");
        let mut import = datadir.start(&["sh", "-c", &join], &["import-blocks", &file]);
        let status = import.wait_for_exit(Duration::from_secs(60));
        killed = status.signal() == Some(9);
        if killed {
            eprintln!("OOM-killed at a limit of {mib} MiB");
            break;
        }
        datadir.reset(None);
    }
    assert!(killed, "the import was never OOM-killed");
    datadir.ok(&["import-blocks", &file]);
    let found = datadir.assert_consistent("after an OOM kill");
    assert_eq!(found.height, u64::from(OLD_BLOCKS) - 1);
}
