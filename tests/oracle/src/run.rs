//! Generates numbered chains until enough blocks have been compared. Each job is a separate
//! process, because `bitcoinkernel` has a global lock and aborts on a failed assertion.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use clap::Args;
use quarry_oracle::coverage::Coverage;
use quarry_oracle::generator::{Generator, Shape};
use quarry_oracle::record;
use serde::{Deserialize, Serialize};

/// Options of a differential test run.
#[derive(Args)]
pub struct Run {
    /// Minimum number of blocks to compare.
    #[arg(long, default_value_t = 10_000)]
    blocks: u64,
    /// Minimum number of transactions to compare.
    #[arg(long, default_value_t = 0)]
    transactions: u64,
    /// Random seed; the same seed generates the same chains.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of worker processes.
    #[arg(long, default_value_t = 2)]
    jobs: u64,
    /// Number of the first chain; use it to reproduce one chain of a run.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Directory in which to save a divergence.
    #[arg(long, default_value = ".")]
    save: PathBuf,
}

/// Options of one worker process.
#[derive(Args)]
pub struct Worker {
    #[arg(long)]
    seed: u64,
    #[arg(long)]
    first: u64,
    #[arg(long)]
    step: u64,
    #[arg(long)]
    save: PathBuf,
}

/// A worker's report after each chain.
#[derive(Serialize, Deserialize)]
struct Report {
    number: u64,
    coverage: Coverage,
    divergence: Option<String>,
    saved: Option<PathBuf>,
}

/// Generates chains until the worker is killed or finds a divergence.
pub fn work(worker: &Worker) -> ExitCode {
    for number in (worker.first..).step_by(usize::try_from(worker.step).unwrap_or(1)) {
        let mut generator = Generator::new(worker.seed, number, Shape::DEFAULT);
        let outcome = generator.run();
        let mut report = Report {
            number,
            coverage: generator.harness.coverage.clone(),
            divergence: None,
            saved: None,
        };
        if let Err(divergence) = &outcome {
            let path = worker.save.join(format!("divergence-{}-{number}.steps", worker.seed));
            let saved = record::save(&path, &generator.harness.steps, &generator.factory.signed);
            report.divergence = Some(divergence.to_string());
            report.saved = saved.is_ok().then_some(path);
        }
        let line = serde_json::to_string(&report).expect("counts are JSON");
        let mut out = std::io::stdout().lock();
        // A closed pipe means that the parent has compared enough.
        if writeln!(out, "{line}").and_then(|()| out.flush()).is_err() {
            return ExitCode::SUCCESS;
        }
        if outcome.is_err() {
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

/// Starts the workers and aggregates their reports.
pub fn run(run: &Run) -> ExitCode {
    let scratch = quarry_oracle::scratch();
    let start = Instant::now();
    let (sender, report) = mpsc::channel();
    let mut jobs: Vec<Child> = Vec::new();
    for job in 0..run.jobs.max(1) {
        let mut child = start_job(run, job, scratch.path());
        let out = BufReader::new(child.stdout.take().expect("the pipe was asked for"));
        let sender = sender.clone();
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let report = serde_json::from_str::<Report>(&line)
                    .map_err(|error| format!("{error}: {line}"));
                let _ = sender.send(report);
            }
            let _ = sender.send(Err(format!("job {job} ended")));
        });
        jobs.push(child);
    }
    let mut coverage = Coverage::default();
    let mut failure = None;
    let mut shown = Instant::now();
    let mut last_of_job = vec![None; jobs.len()];
    while failure.is_none()
        && (coverage.blocks < run.blocks || coverage.transactions < run.transactions)
    {
        match report.recv() {
            Ok(Ok(report)) => {
                coverage.add(&report.coverage);
                let job = (report.number - run.first) % run.jobs.max(1);
                last_of_job[usize::try_from(job).unwrap_or(0)] = Some(report.number);
                if let Some(divergence) = report.divergence {
                    failure =
                        Some(describe(run, report.number, &divergence, report.saved.as_deref()));
                }
            }
            Ok(Err(text)) => {
                failure = Some(format!("{text}; last completed chain per job: {last_of_job:?}"));
            }
            Err(_) => failure = Some("no job is left".into()),
        }
        if shown.elapsed() > Duration::from_secs(10) {
            shown = Instant::now();
            let seconds = start.elapsed().as_secs();
            println!(
                "{seconds:>6} s  {} chains  {} blocks  {} transactions",
                coverage.chains, coverage.blocks, coverage.transactions
            );
        }
    }
    for mut job in jobs {
        let _ = job.kill();
        let _ = job.wait();
    }
    println!("{}", coverage.table());
    println!("divergences           {:>12}", u8::from(failure.is_some()));
    println!("seed {}, {} jobs, {:.1} s", run.seed, run.jobs, start.elapsed().as_secs_f64());
    match failure {
        None => ExitCode::SUCCESS,
        Some(text) => {
            println!("{text}");
            ExitCode::FAILURE
        }
    }
}

fn start_job(run: &Run, job: u64, scratch: &Path) -> Child {
    let program = std::env::current_exe().expect("a running program has a path");
    Command::new(program)
        .args(["worker", "--seed", &run.seed.to_string()])
        .args(["--first", &(run.first + job).to_string()])
        .args(["--step", &run.jobs.max(1).to_string()])
        .arg("--save")
        .arg(&run.save)
        .env("ORACLE_SCRATCH", scratch)
        .stdout(Stdio::piped())
        .spawn()
        .expect("the program can be started again")
}

fn describe(run: &Run, number: u64, divergence: &str, saved: Option<&Path>) -> String {
    let replay = saved.map_or_else(
        || format!("it could not be saved in {}", run.save.display()),
        |path| format!("oracle replay {}", path.display()),
    );
    format!(
        "divergence in chain {number} of seed {}: {divergence}\nreproduce: oracle --seed {} --first {number} --jobs 1\nreplay:    {replay}",
        run.seed, run.seed
    )
}
