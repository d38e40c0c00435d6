//! Measures how the CPU cost of connecting a block grows with the size of the UTXO set.
//!
//! Each UTXO set size gets the same number of blocks, whose transactions spend coins from all over
//! the set. The sizes are imported alternately, each run into a fresh copy of that size's data
//! directory. The importer reads the blocks from a pipe and is timed over the second half only,
//! which excludes startup, shutdown and cache warm-up. The data directory is in the page cache,
//! like the files of the other benchmark parts; a run that reads its database from disk is
//! repeated.
//!
//! All sizes also have the same number of signatures. Quarry's costs are normalized by the CPU time
//! of its script verification threads, which cancels variations in machine speed. The costs of
//! `bitcoinkernel` are not normalized.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use test_support::bench::node;
use test_support::harness::{self, process_cpu};

use crate::files::Files;
use crate::median;
use crate::run::{Cost, Importer, TIME_LIMIT, disk_reads, peak_mib, thread_cpu};

/// UTXO set sizes, in coins.
const SIZES: [usize; 3] = [100_000, 1_000_000, 10_000_000];
/// Number of spending blocks; the first half warms the caches. With `TXS_PER_BLOCK` transactions
/// each, they spend as many coins as the smallest set has.
const BLOCKS: usize = 40;
const TXS_PER_BLOCK: usize = 2_000;
/// Interval at which a process's CPU time is polled. The process counts as idle after `IDLE_POLLS`
/// consecutive polls with almost no CPU use.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_POLLS: usize = 3;
/// Consecutive idle polls required after compaction, which also uses little CPU while it waits for
/// disk writes.
const COMPACTION_IDLE_POLLS: usize = 20;
/// Maximum bytes that an importer may read from disk during the timed half. A run that reads more
/// is repeated, up to `TRIES` attempts.
const MAX_DISK_READ: u64 = 1 << 20;
const TRIES: usize = 10;

/// A data directory with a UTXO set of one size, and its measurements.
struct Set {
    size: usize,
    importer: Importer,
    dir: TempDir,
    /// File with the blocks that spend from the set.
    tail: PathBuf,
    /// Cost per block in each run.
    each: Vec<BlockCost>,
    peak: f64,
}

/// CPU time per block in milliseconds, summed over all cores.
#[derive(Clone, Copy)]
struct BlockCost {
    /// Total, excluding compaction.
    all: f64,
    /// The part of `all` spent in Quarry's script verification threads.
    signatures: f64,
    /// RocksDB compaction, which runs occasionally and covers many blocks at once.
    compaction: f64,
}

impl BlockCost {
    /// Returns this cost scaled to the machine speed of run `other`, using signature verification
    /// time as the reference.
    fn at_speed_of(&self, other: &Self) -> f64 {
        if self.signatures > 0.0 { self.all * other.signatures / self.signatures } else { self.all }
    }
}

pub fn measure(files: &Files, importers: &[(&'static str, Importer)], runs: usize) {
    println!("\nblocks of {TXS_PER_BLOCK} transactions that spend random coins, by UTXO set size");
    for (name, importer) in importers {
        let mut sets = SIZES.map(|size| Set::make(name, importer, files, size));
        for _ in 0..runs {
            for set in &mut sets {
                set.spend();
            }
        }
        let smallest = sets[0].each.clone();
        for set in sets {
            let turns = set.each.iter().zip(&smallest);
            let ratios = turns.map(|(one, other)| one.at_speed_of(other) / other.all);
            let (ratio, ratios) = median(ratios.collect());
            let (cpu, _) = median(set.each.iter().map(|cost| cost.all).collect());
            let compaction: f64 = set.each.iter().map(|cost| cost.compaction).sum();
            let compaction = compaction / runs as f64;
            println!(
                "  {name:<8} {:>8} coins: {cpu:5.0} ms CPU per block, {ratio:.2} {ratios} relative to the smallest set, plus {compaction:.0} ms compaction; peak {:4.0} MiB",
                set.size, set.peak
            );
        }
    }
}

impl Set {
    /// Creates the UTXO set and waits for pending compactions, which RocksDB would otherwise resume
    /// during the measurement.
    fn make(name: &str, importer: &Importer, files: &Files, size: usize) -> Self {
        let (base, tail) = files.large_set(size, BLOCKS, TXS_PER_BLOCK);
        let dir = TempDir::new().expect("a temporary directory");
        let Cost { wall, peak, .. } = importer.run(dir.path(), &base);
        println!("  {name:<8} creates {size:>8} coins in {wall:6.2} s, peak {peak:4.0} MiB");
        if let Importer::Quarry(_) = importer {
            const CHAIN: &str = "regtest";
            let node = node::start(dir.path(), CHAIN, &["--no-mine"]);
            node::wait(|| node::height(dir.path(), CHAIN));
            wait_until_idle(node.pid(), COMPACTION_IDLE_POLLS);
        }
        Self { size, importer: importer.clone(), dir, tail, each: Vec::new(), peak: 0.0 }
    }

    /// Measures one run, repeating it until the database is served from the page cache.
    fn spend(&mut self) {
        for _ in 0..TRIES {
            let (cost, read) = self.spend_once();
            if read <= MAX_DISK_READ {
                return self.each.push(cost);
            }
            println!("  repeating run: {} MiB were read from disk", read >> 20);
        }
        panic!("a UTXO set of {} coins does not stay in the page cache", self.size);
    }

    /// Imports the blocks into a copy of the data directory. Returns the cost per block and the
    /// bytes read from disk.
    fn spend_once(&mut self) -> (BlockCost, u64) {
        let copy = TempDir::new().expect("a temporary directory");
        system("cp", &["--archive", "--no-target-directory"], &[self.dir.path(), copy.path()]);
        read_all(copy.path());
        let pipe = copy.path().join("pipe");
        system("mkfifo", &[], &[&pipe]);
        let blocks = fs::read(&self.tail).expect("the block file exists");
        let mut importer = self.importer.start(copy.path(), &pipe);
        let mut input = File::create(&pipe).expect("the importer opens the pipe");
        let mut half = |blocks: &[u8]| {
            input.write_all(blocks).expect("the importer keeps reading");
            wait_until_idle(importer.pid(), IDLE_POLLS);
            [
                process_cpu(importer.pid()),
                thread_cpu(importer.pid(), "scripts"),
                thread_cpu(importer.pid(), "rocksdb:low"),
            ]
        };
        // The blocks are about equal in size. A block split by the midpoint completes in the second
        // half.
        let (first, second) = blocks.split_at(blocks.len() / 2);
        let (before, read_before) = (half(first), disk_reads(importer.pid()));
        let (after, read_after) = (half(second), disk_reads(importer.pid()));
        self.peak = self.peak.max(peak_mib(&importer).unwrap_or_default());
        drop(input);
        assert!(importer.wait().success());
        let [all, signatures, compaction] =
            [0, 1, 2].map(|part| 1e3 * (after[part] - before[part]) / (BLOCKS / 2) as f64);
        let cost = BlockCost { all: all - compaction, signatures, compaction };
        (cost, read_after - read_before)
    }
}

/// Reads every file under `dir`, to load it into the page cache.
fn read_all(dir: &Path) {
    for entry in fs::read_dir(dir).expect("the directory is readable") {
        let path = entry.expect("the directory is readable").path();
        if path.is_dir() {
            read_all(&path)
        } else {
            drop(fs::read(&path).expect("the file is readable"))
        }
    }
}

fn system(program: &str, flags: &[&str], paths: &[&Path]) {
    harness::stdout_of(Command::new(program).args(flags).args(paths));
}

/// Waits until a process has been idle for `polls` consecutive polls.
fn wait_until_idle(pid: u32, polls: usize) {
    let (mut quiet, mut before) = (0, None);
    let idle = harness::poll(TIME_LIMIT, POLL_INTERVAL, || {
        let now = process_cpu(pid);
        let used = now - before.replace(now)?;
        let is_quiet = used < POLL_INTERVAL.as_secs_f64() / 10.0;
        quiet = if is_quiet { quiet + 1 } else { 0 };
        (quiet == polls).then_some(())
    });
    assert!(idle.is_some(), "process {pid} did not become idle");
}
