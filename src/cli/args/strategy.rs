//! The flags that let an external program play the mining strategy of a node in a scenario, such as
//! selfish mining. The program is a shell command that the user supplies.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::util::units::parse_duration;
use quarry_sim::model::values::NodeRef;
use quarry_sim::program::ShellCommand;
use quarry_sim::scenario::GivenProgram;
use quarry_sim::scenario::strategy::Program;

/// How long the program may take for one response, without `--strategy-timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct StrategyArgs {
    /// Let a program choose the moves of a scenario's node, such as 'selfish=python3 mine.py'. Repeatable
    #[arg(long, value_name = "NODE=COMMAND", requires = "scenario", value_parser = parse_program)]
    strategy: Vec<(NodeRef, String)>,
    /// How long that program may take for one answer [default: 10s]
    #[arg(long, value_name = "DURATION", requires = "strategy", value_parser = parse_timeout)]
    strategy_timeout: Option<Duration>,
}

impl StrategyArgs {
    /// Returns the node and the program of each `--strategy` flag. No program is started yet.
    pub(crate) fn programs(&self) -> Vec<GivenProgram> {
        let to_program = |(node, command): &(NodeRef, String)| {
            let program: Arc<dyn Program> = Arc::new(ShellCommand {
                command: command.clone(),
                timeout: self.strategy_timeout.unwrap_or(DEFAULT_TIMEOUT),
            });
            (node.clone(), program)
        };
        self.strategy.iter().map(to_program).collect()
    }
}

fn parse_program(text: &str) -> Result<(NodeRef, String), String> {
    match text.split_once('=') {
        Some((node, command)) if !command.trim().is_empty() => {
            Ok((node.parse()?, command.trim().to_owned()))
        }
        _ => Err("expected NODE=COMMAND, such as 'selfish=python3 mine.py'".to_owned()),
    }
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("the timeout must be longer than 0".to_owned()),
        timeout => Ok(timeout),
    }
}
