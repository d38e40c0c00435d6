//! Benchmark of the commands with which tests drive a regtest chain: `make bench-dev-chain`.
//!
//! Measures each command from its start to its exit, and prints the median, minimum and maximum of
//! several runs.

use std::process::Command;
use std::time::Instant;

use tempfile::TempDir;
use test_support::harness;

/// Number of measured runs of each command.
const RUNS: usize = 9;
/// Height of the chain in the snapshot.
const SNAPSHOT_HEIGHT: u32 = 10_000;

const UP: &str = "up --detach --ephemeral --fund 10 --listen 127.0.0.1:0";

/// A data directory whose node is stopped even if the benchmark fails.
struct Chain(TempDir);

impl Chain {
    fn command(&self, line: &str) -> Command {
        let mut command = harness::quarry();
        command.args(["--chain", "regtest", "--datadir"]);
        command.arg(self.0.path()).args(line.split(' '));
        command
    }

    /// Runs a command and returns its output.
    fn run(&self, line: &str) -> String {
        harness::stdout_of(&mut self.command(line))
    }

    /// Times `line`, and calls `after` following each run.
    fn measure(&self, what: &str, line: &str, after: impl Fn()) {
        let mut seconds = [0.0; RUNS].map(|_: f64| {
            let start = Instant::now();
            self.run(line);
            let elapsed = start.elapsed();
            after();
            elapsed.as_secs_f64()
        });
        seconds.sort_by(f64::total_cmp);
        let (least, median, most) = (seconds[0], seconds[RUNS / 2], seconds[RUNS - 1]);
        println!("{what}: {median:.3} s (from {least:.3} to {most:.3})");
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        let _ = harness::output_of(&mut self.command("stop"));
    }
}

fn main() {
    let chain = Chain(TempDir::new().expect("a temporary directory"));
    let height = || chain.run("rpc getblockcount").parse::<u32>().expect("a height");
    chain.measure("up --detach --ephemeral --fund 10", UP, || drop(chain.run("stop")));

    chain.run(UP);
    let address = chain.run("rpc getnewaddress");
    let fill_six_blocks = || (0..6).for_each(|_| drop(chain.run(&format!("faucet {address}"))));
    fill_six_blocks();
    chain.measure("reorg 6, one payment per block", "reorg 6", fill_six_blocks);

    chain.run(&format!("mine {}", SNAPSHOT_HEIGHT - height()));
    chain.run("snapshot save base");
    chain.run("mine 100");
    let what = format!("snapshot restore, {SNAPSHOT_HEIGHT} blocks, running node");
    chain.measure(&what, "snapshot restore base", || {
        assert_eq!(height(), SNAPSHOT_HEIGHT);
        chain.run("mine 100");
    });
}
