//! The command line: the only code that prints.
//!
//! | where | what |
//! |---|---|
//! | `args` | what can be said |
//! | `context`, `access`, `wallet_access` | what a command starts from: folder, settings, network; the chain through a node or in the database; the wallet |
//! | `commands` | one file a command |
//! | `up`, `network` | a running node, and several at once |
//! | `screen`, `keys` | the terminal that they have |
//! | `output`, `progress`, `text`, `block_json`, `error` | how it looks, and how it fails |
//! | `passphrase` | where secrets come from |

mod access;
mod args;
mod block_json;
mod commands;
mod context;
mod error;
mod funds;
mod keys;
mod network;
mod output;
mod passphrase;
mod progress;
mod screen;
mod text;
mod up;
mod wallet_access;

use std::ffi::OsString;

use args::Args;
use output::Output;

/// Runs the program with its arguments, the program's name first: parse, run, exit status (0 done, 1 failed, 2 called wrongly).
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let args = match Args::read(arguments) {
        Ok(args) => args,
        Err(error) => {
            // Help goes to standard output with status 0, mistakes to standard error with status 2.
            let _ = error.print();
            return u8::try_from(error.exit_code()).unwrap_or(error::USAGE);
        }
    };
    let out = Output::new(args.global.json);
    match commands::run(args) {
        Ok(()) => 0,
        Err(error) => {
            out.error(&error);
            error.exit_status()
        }
    }
}
