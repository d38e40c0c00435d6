//! The `oracle` command: runs differential tests on random chains, or replays a recorded
//! divergence.

mod run;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use quarry_oracle::harness::Harness;
use quarry_oracle::record;

/// Compare Quarry's consensus with Bitcoin Core's kernel library and a reference model.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    run: run::Run,
}

#[derive(Subcommand)]
enum Command {
    /// Replay the steps of a saved divergence.
    Replay {
        /// The step file that a failed run saved.
        file: PathBuf,
    },
    /// Generate one job's share of the chains (started internally).
    #[command(hide = true)]
    Worker(run::Worker),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match arguments.command {
        None => run::run(&arguments.run),
        Some(Command::Worker(worker)) => run::work(&worker),
        Some(Command::Replay { file }) => replay(&file),
    }
}

fn replay(file: &std::path::Path) -> ExitCode {
    let (steps, signed) = match record::load(file) {
        Ok(loaded) => loaded,
        Err(error) => {
            eprintln!("{}: {error}", file.display());
            return ExitCode::FAILURE;
        }
    };
    let mut harness = Harness::regtest(true);
    let last = steps.len();
    for (number, step) in (1..).zip(steps) {
        match harness.step(step, &signed) {
            Err(divergence) => {
                println!("step {number} of {last}: {divergence}");
                return ExitCode::FAILURE;
            }
            Ok(outcome) if number == last => println!("step {number} of {last}: {outcome:?}"),
            Ok(_) => {}
        }
    }
    match harness.compare_all() {
        Ok(()) => {
            println!("{last} steps, no divergence");
            ExitCode::SUCCESS
        }
        Err(divergence) => {
            println!("after the last step: {divergence}");
            ExitCode::FAILURE
        }
    }
}
