//! The command-line interface. This is the only crate that prints.
//!
//! | module | purpose |
//! |---|---|
//! | `args` | argument definitions, help and suggestions |
//! | `commands` | command implementations |
//! | `term` | output, progress bars, status line, keyboard and passphrase prompts |
//! | `context` | data directory, settings and chain spec of a command |
//! | `remote` | the node of `--connect`, which takes the place of the data directory |
//! | `foreground`, `detach` | runtime, signals and log of `up` and `network`; their `--detach` |
//! | `bounded_log` | the size limit of a detached node's log |
//! | `published` | URLs of a container whose port is published under another number |
//! | `occupant` | what runs in a data directory, and how to address it |
//! | `deletion` | ends a node or a lab whose directory is deleted |
//! | `backend` | chain queries, over RPC or on the database |
//! | `wallet_access` | opening, creating and unlocking the wallet file |
//! | `wallet_client` | the wallet's RPC methods, in a node or in this process |
//! | `mining_address` | the configured address for block rewards |
//! | `guest` | whether a node is a guest of a paced network, and its limit |
//! | `ownership` | rejects root's writes to another user's data directory |
//! | `interrupts` | signals that wait for a payment's receipt |
//! | `block_json` | JSON forms of a block |
//! | `error` | errors and exit codes |

mod args;
mod backend;
mod block_json;
mod bounded_log;
mod commands;
mod context;
mod deletion;
mod detach;
mod error;
mod foreground;
mod guest;
mod interrupts;
mod mining_address;
mod occupant;
mod ownership;
mod published;
mod remote;
mod term;
mod wallet_access;
mod wallet_client;

use std::ffi::OsString;

use args::{Args, LabNodeArgs};
use error::CliResult;
use term::output::Output;

/// Runs the program with `arguments`, which start with the program name. Returns the exit code: 0
/// for success, 1 for a failure and 2 for invalid arguments.
pub(crate) fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    // A build script cannot unset a variable that it has inherited.
    if let Some(commit) = option_env!("QUARRY_COMMIT").filter(|commit| !commit.is_empty()) {
        quarry_core::util::build::set_commit(commit);
    }
    let arguments: Vec<_> = arguments.into_iter().collect();
    if let Some(node) = LabNodeArgs::read(&arguments) {
        return finish(Output::new(node.global.json), commands::run_lab_node(node));
    }
    let args = match Args::read(arguments.iter().cloned()) {
        Ok(args) => args,
        Err(error) => {
            let status = u8::try_from(error.exit_code()).unwrap_or(error::USAGE);
            args::print_error(error, &arguments);
            return status;
        }
    };
    finish(Output::new(args.global.json), commands::run(args))
}

/// Reports a command's error, and returns its exit code.
fn finish(out: Output, result: CliResult) -> u8 {
    term::passphrase::discard_typed_secrets();
    let status = match result {
        Ok(()) => 0,
        Err(error) => {
            out.error(&error);
            error.exit_status()
        }
    };
    term::stream::finish();
    status
}
