//! A parser for `network node` alone, the hidden command that runs one node of a lab (the local
//! network that `quarry network` starts).
//!
//! A lab may run hundreds of these processes. clap's description of all commands takes 2 MiB, which
//! each node's idle main thread would never return to the OS.

use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches, Parser};

use super::{GlobalArgs, UpArgs, normalise};

#[derive(Debug, Parser)]
pub(crate) struct LabNodeArgs {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(flatten)]
    pub(crate) up: UpArgs,
    /// For a student's node.
    #[arg(long)]
    pub(crate) small_caches: bool,
}

impl LabNodeArgs {
    /// Parses `arguments`, which start with the program name. Returns `None` for another command, a
    /// usage error or a request for help. The caller then runs the full parser, which reports it.
    pub(crate) fn read(arguments: &[OsString]) -> Option<Self> {
        if arguments.get(1..3)? != ["network", "node"] {
            return None;
        }
        // clap treats `node` as the program name.
        let mut matches =
            normalise::values(Self::command()).try_get_matches_from(&arguments[2..]).ok()?;
        Self::from_arg_matches_mut(&mut matches).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Args, Command, NetworkCommand};

    fn words(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn result_equals_that_of_the_full_parser() {
        let line = words("quarry network node --allow-peer none --datadir ~/n --hash-rate=0");
        let short = LabNodeArgs::read(&line).unwrap();
        let Args { global, command, .. } = Args::read(line).unwrap();
        let Command::Network(network) = command else {
            panic!("{command:?}");
        };
        let Some(NetworkCommand::Node(up)) = network.command else {
            panic!("{network:?}");
        };
        let full = LabNodeArgs { global, up: *up, small_caches: false };
        assert_eq!(format!("{short:?}"), format!("{full:?}"));
    }

    #[test]
    fn everything_else_is_left_to_the_full_parser() {
        for rest in ["up", "network status", "network node --help", "network node --bogus"] {
            assert!(LabNodeArgs::read(&words(&format!("quarry {rest}"))).is_none());
        }
    }
}
