//! Block import benchmarks: `make bench-import`.
//!
//! Each block file is imported by Quarry and by the optional programs below. All of them verify
//! every signature and write to disk. Runs alternate between the programs. Each run is a separate
//! process with a new data directory, timed from start to exit, with the block file in the page
//! cache.
//!
//! Environment variables:
//!
//! - `QUARRY_BENCH`: the parts to run, from `payments empty reorg deep coins height disk sync
//!   long-sync`.
//! - `QUARRY_BENCH_RUNS`: the number of runs.
//! - `QUARRY_BEFORE`: an older `quarry` binary to compare with.
//! - `QUARRY_KERNEL_IMPORT`: the `bitcoinkernel` importer (`tests/oracle`) to compare with.

mod block;
mod coins;
mod disk;
mod files;
mod height;
#[path = "../shared/node.rs"]
mod node;
mod run;
mod sync;

use std::env;
use std::path::{Path, PathBuf};

use files::Files;
use run::{Cost, Importer};
use tempfile::TempDir;

/// Default number of runs per importer and file.
const RUNS: usize = 5;
/// Total transactions and transactions per block in the `payments` and `sync` parts.
const TX_COUNT: (usize, usize) = (100_000, 2_000);
/// Number of blocks in the `empty` part.
const EMPTY: u32 = 300;
/// Number of empty blocks in the `long-sync` part: one month of the `dev` network.
const LONG: u32 = 260_000;
/// Depth and transactions per block in the `reorg` part.
const REORG: (u32, usize) = (100, 20);
/// Depth and transactions per block in the `deep` part, which models a partition under full load.
const DEEP: (u32, usize) = (100, 2_000);

fn main() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("block-files");
    let files = Files::new(&dir);
    let runs = env::var("QUARRY_BENCH_RUNS").map_or(RUNS, |text| {
        text.parse().expect("QUARRY_BENCH_RUNS is a number")
    });
    let chosen = env::var("QUARRY_BENCH").unwrap_or_default();
    let wants =
        |part: &str| chosen.is_empty() || chosen.split_whitespace().any(|name| name == part);
    let importers = importers();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    println!("{cores} cores, {runs} alternating runs each; median (min to max)");
    if wants("payments") {
        let (count, txs_per_block) = TX_COUNT;
        let file = files.transactions(count, txs_per_block);
        compare(
            &format!("{count} transactions, {txs_per_block} per block"),
            &file,
            &importers,
            runs,
        );
    }
    if wants("empty") {
        compare(
            &format!("{EMPTY} empty blocks"),
            &files.empty(EMPTY),
            &importers,
            runs,
        );
    }
    for (part, (depth, txs_per_block)) in [("reorg", REORG), ("deep", DEEP)] {
        if !wants(part) {
            continue;
        }
        let file = files.reorg(depth, txs_per_block);
        compare(
            &format!("reorg of {depth} blocks, {txs_per_block} transactions each"),
            &file,
            &importers,
            runs,
        );
    }
    if wants("coins") {
        coins::measure(&files, &importers, runs);
    }
    if wants("height") {
        height::measure();
    }
    if wants("disk") {
        disk::measure();
    }
    if wants("sync") {
        let (count, txs_per_block) = TX_COUNT;
        let file = files.transactions(count, txs_per_block);
        let what = format!("{count} transactions, {txs_per_block} per block");
        compare_syncs(&what, &file, &importers, runs);
    }
    if wants("long-sync") {
        let what = format!("{LONG} empty blocks");
        compare_syncs(&what, &files.empty(LONG), &importers, runs);
    }
}

/// Compares initial block download with importing the same file, for each Quarry binary.
fn compare_syncs(what: &str, file: &Path, importers: &[(&'static str, Importer)], runs: usize) {
    println!("\nsync of {what}, from two local peers");
    let (names, programs): (Vec<&str>, Vec<&Path>) = importers
        .iter()
        .filter_map(|(name, importer)| match importer {
            Importer::Quarry(program) => Some((*name, program.as_path())),
            Importer::Kernel(_) => None,
        })
        .unzip();
    for (name, costs) in names.iter().zip(sync::measure(&programs, file, runs)) {
        println!(" {name}");
        let wall = |costs| summary(costs, |cost| cost.wall).0;
        print_cost("import", &costs.imports, "");
        let ratio = wall(&costs.syncs) / wall(&costs.imports);
        print_cost("sync", &costs.syncs, &format!("sync/import {ratio:.2}"));
        let (cpu, range) = median(costs.serving);
        println!("  the two peers use {cpu:.2} s CPU {range} per sync");
    }
}

/// Returns the importers to compare. The first, the current Quarry, is the numerator of the printed
/// ratios.
fn importers() -> Vec<(&'static str, Importer)> {
    let quarry = PathBuf::from(env!("CARGO_BIN_EXE_quarry"));
    let mut importers = vec![("quarry", Importer::Quarry(quarry))];
    match env::var_os("QUARRY_KERNEL_IMPORT") {
        Some(program) => importers.push(("kernel", Importer::Kernel(program.into()))),
        None => println!("skipping bitcoinkernel: QUARRY_KERNEL_IMPORT is not set"),
    }
    if let Some(program) = env::var_os("QUARRY_BEFORE") {
        importers.push(("before", Importer::Quarry(program.into())));
    }
    importers
}

fn compare(what: &str, file: &Path, importers: &[(&'static str, Importer)], runs: usize) {
    println!("\n{what}");
    let mut costs: Vec<Vec<Cost>> = vec![Vec::new(); importers.len()];
    for _ in 0..runs {
        for ((_, importer), costs) in importers.iter().zip(&mut costs) {
            let datadir = TempDir::new().expect("a temporary directory");
            costs.push(importer.run(datadir.path(), file));
        }
    }
    let (ours, _) = summary(&costs[0], |cost| cost.wall);
    for ((name, _), costs) in importers.iter().zip(&costs) {
        let theirs = summary(costs, |cost| cost.wall).0;
        print_cost(name, costs, &format!("quarry/{name} {:.2}", ours / theirs));
    }
}

fn print_cost(name: &str, costs: &[Cost], ratio: &str) {
    let (wall, wall_range) = summary(costs, |cost| cost.wall);
    let (cpu, cpu_range) = summary(costs, |cost| cost.cpu);
    let (peak, _) = summary(costs, |cost| cost.peak);
    println!(
        "  {name:<8} {wall:8.3} s {wall_range:<18} cpu {cpu:7.2} s {cpu_range:<16} peak {peak:6.0} MiB   {ratio}"
    );
}

/// Returns the median of one cost field, and its range as text.
fn summary(costs: &[Cost], of: impl Fn(&Cost) -> f64) -> (f64, String) {
    median(costs.iter().map(of).collect())
}

fn median(mut values: Vec<f64>) -> (f64, String) {
    values.sort_by(f64::total_cmp);
    let range = format!("({:.3} to {:.3})", values[0], values[values.len() - 1]);
    (values[values.len() / 2], range)
}
