//! Block import benchmarks: `make bench-import`.
//!
//! Each block file is imported by Quarry and by the optional programs below. All of them verify
//! every signature and write to disk. Runs alternate between the programs. Each run is a separate
//! process with a new data directory, timed from start to exit, with the block file in the page
//! cache.
//!
//! Environment variables:
//!
//! - `QUARRY_BENCH`: the parts to run, from `payments large empty reorg deep coins height disk
//!   sync long-sync`.
//! - `QUARRY_BENCH_RUNS`: the number of runs.
//! - `QUARRY_BEFORE`: an older `quarry` binary to compare with.
//! - `QUARRY_KERNEL_IMPORT`: the `bitcoinkernel` importer (`tests/oracle`) to compare with.
//! - `QUARRY_BITCOIND`: Bitcoin Core's `bitcoind`, to compare imports and syncs with.

mod bitcoind;
mod coins;
mod disk;
mod files;
mod height;
mod run;
mod sync;

use std::env;
use std::path::{Path, PathBuf};

use files::Files;
use run::{Cost, Importer};
use sync::{Hints, Source};
use tempfile::TempDir;
use test_support::harness;

/// Default number of runs per importer and file.
const RUNS: usize = 5;
/// Total transactions and transactions per block in the `payments` and `sync` parts.
const TX_COUNT: (usize, usize) = (100_000, 2_000);
/// The `large` part has this many times the transactions of `payments`.
const LARGE: usize = 10;
/// Number of blocks in the `empty` part.
const EMPTY: u32 = 300;
/// Number of empty blocks in the `long-sync` part: one week of the `dev` network.
const LONG: u32 = 60_000;
/// Depth and transactions per block in the `reorg` part.
const REORG: (u32, usize) = (100, 20);
/// Depth and transactions per block in the `deep` part, which models a partition under full load.
const DEEP: (u32, usize) = (100, 2_000);

fn main() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("block-files");
    let files = Files::new(&dir);
    let runs = env::var("QUARRY_BENCH_RUNS")
        .map_or(RUNS, |text| text.parse().expect("QUARRY_BENCH_RUNS is a number"));
    let chosen = env::var("QUARRY_BENCH").unwrap_or_default();
    let wants =
        |part: &str| chosen.is_empty() || chosen.split_whitespace().any(|name| name == part);
    let importers = importers();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    println!("{cores} cores, {runs} alternating runs each; median (min to max)");
    if bitcoind().is_none() {
        println!("skipping bitcoind: QUARRY_BITCOIND is not set");
    }
    let mut times = Vec::new();
    for (part, factor) in [("payments", 1), ("large", LARGE)] {
        if wants(part) {
            let (count, txs_per_block) = (factor * TX_COUNT.0, TX_COUNT.1);
            let file = files.transactions(count, txs_per_block);
            let what = format!("{count} transactions, {txs_per_block} per block");
            times.push(compare(&what, &file, &importers, runs));
        }
    }
    if let [small, large] = times[..] {
        let ratio = large / small;
        println!("  {LARGE} times the transactions take quarry {ratio:.2} times the time");
    }
    if wants("empty") {
        compare(&format!("{EMPTY} empty blocks"), &files.empty(EMPTY), &importers, runs);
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
        let variants = [("no hints", Hints::Missing), ("wrong", Hints::Wrong)];
        if let [_, missing, wrong, ..] = compare_syncs(&what, &file, &variants, runs)[..] {
            let ratio = wrong / missing;
            println!("  wrong hints take {ratio:.2} times the time without hints");
        }
    }
    if wants("long-sync") {
        let what = format!("{LONG} empty blocks");
        compare_syncs(&what, &files.empty(LONG), &[], runs);
    }
}

/// Compares syncs from Quarry, its `variants`, and the optional programs. Returns the median times
/// in that order.
fn compare_syncs(what: &str, file: &Path, variants: &[(&str, Hints)], runs: usize) -> Vec<f64> {
    println!("\nsync of {what}, from one local peer; CPU time of both nodes");
    let quarry = Path::new(harness::binary());
    let mut sources = vec![("quarry", Source::quarry(quarry, file, Hints::Stored))];
    for (name, hints) in variants {
        sources.push((name, Source::quarry(quarry, file, *hints)));
    }
    if let Some(program) = env::var_os("QUARRY_BEFORE") {
        let source = Source::quarry(program.as_ref(), file, Hints::Stored);
        sources.push(("before", source));
    }
    if let Some(program) = bitcoind() {
        sources.push(("bitcoind", Source::core(&program, file)));
    }
    let names: Vec<&str> = sources.iter().map(|(name, _)| *name).collect();
    alternate(&names, runs, |index| sources[index].1.sync())
}

fn bitcoind() -> Option<PathBuf> {
    env::var_os("QUARRY_BITCOIND").map(PathBuf::from)
}

/// Returns the importers to compare. The first, the current Quarry, is the numerator of the printed
/// ratios.
fn importers() -> Vec<(&'static str, Importer)> {
    let quarry = PathBuf::from(harness::binary());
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

/// Compares imports of one file, and returns Quarry's median time.
fn compare(what: &str, file: &Path, importers: &[(&'static str, Importer)], runs: usize) -> f64 {
    println!("\n{what}");
    let bitcoind = bitcoind();
    let mut names: Vec<&str> = importers.iter().map(|(name, _)| *name).collect();
    names.extend(bitcoind.as_ref().map(|_| "bitcoind"));
    let times = alternate(&names, runs, |index| match importers.get(index) {
        Some((_, importer)) => {
            let datadir = TempDir::new().expect("a temporary directory");
            importer.run(datadir.path(), file)
        }
        None => bitcoind::import(bitcoind.as_ref().expect("the last name"), file),
    });
    times[0]
}

/// Runs each of `names` in turn, `runs` times, by its index. Prints the costs, and returns the
/// median times.
fn alternate(names: &[&str], runs: usize, run: impl Fn(usize) -> Cost) -> Vec<f64> {
    let mut costs: Vec<Vec<Cost>> = vec![Vec::new(); names.len()];
    for _ in 0..runs {
        for (index, costs) in costs.iter_mut().enumerate() {
            costs.push(run(index));
        }
    }
    let median_time = |costs: &Vec<Cost>| summary(costs, |cost| cost.wall).0;
    let times: Vec<f64> = costs.iter().map(median_time).collect();
    for ((name, costs), time) in names.iter().zip(&costs).zip(&times) {
        let speed = time / times[0];
        print_cost(name, costs, &format!("quarry's speed {speed:.3}x"));
    }
    times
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
