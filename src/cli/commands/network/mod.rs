//! The `network` command: runs a lab, which is a network of real or simulated nodes with a web
//! dashboard, and controls a running one.

mod attach;
mod class;
mod control;
mod progress;
mod save;
mod scenario;
mod start;
mod table;
mod terminal;
mod view;

use quarry_sim::error::LabError;

use super::up;
use crate::cli::args::{NetworkArgs, NetworkCommand};
use crate::cli::context::{Context, datadir_command};
use crate::cli::detach::Caller;
use crate::cli::error::{CliError, CliResult};

/// Runs a `network` subcommand or, without one, runs the network until it is stopped.
pub(super) fn run(context: Context, args: &NetworkArgs, caller: Option<Caller>) -> CliResult {
    if args.lessons.is_some() && args.command.is_some() {
        return Err(CliError::usage(
            "`network --lessons` starts a lab, and takes no command; control it without the flag",
        ));
    }
    if args.simulate && args.command.is_some() {
        return Err(CliError::usage(
            "`network --simulate` starts a simulation, and takes no command; control it without the \
             flag, or write `network run SCENARIO --simulate`",
        ));
    }
    if args.class.class && args.command.is_some() {
        return Err(CliError::usage(
            "`network --class` starts a class on nodes of its own, and takes no command; control \
             it with `network class`",
        ));
    }

    match &args.command {
        None => start::run(&context, args, caller),
        Some(NetworkCommand::Attach(attach)) => attach::run(&context, attach, caller),
        Some(NetworkCommand::Node(_)) => up::run_as_child(context),
        Some(NetworkCommand::Run(run)) => scenario::run(context, run, args.lab.seed),
        Some(NetworkCommand::Scenarios { name }) => scenario::list(&context, name.as_deref()),
        Some(NetworkCommand::Class { name, command }) => {
            context.start_logs()?;
            class::run(&context, name.as_ref().or(args.class.class_name.as_ref()), command.as_ref())
        }
        Some(command) => {
            context.start_logs()?;
            class::require_running(&context, args.class.class_name.as_ref())?;
            control::run(&context, command)
        }
    }
}

/// Converts a lab error, and appends the command that starts or stops the lab where that helps. The
/// lab cannot format that command itself, because it does not know the user's flags.
fn explain(context: &Context, error: LabError) -> CliError {
    let advice = match &error {
        LabError::NotRunning(_) => format!("; start one with `{}`", context.command("network")),
        LabError::AlreadyRunning(_) => {
            format!(", or stop it with `{}`", datadir_command(&context.selected, "network down"))
        }
        _ => String::new(),
    };
    CliError::failure(error).map_message(|message| format!("{message}{advice}"))
}

impl From<LabError> for CliError {
    fn from(error: LabError) -> Self {
        Self::failure(error)
    }
}
