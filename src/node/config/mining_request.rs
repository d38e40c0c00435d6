//! What the command line itself says about mining, apart from the other sources of settings.
//!
//! A paced network is one whose miners keep to set hash rates, and a guest is a node that joins it
//! from outside. A guest mines only if a flag requests it. The configuration file and the
//! environment do not count, because they apply to all networks and may have been set long before
//! the node joined this one.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

/// The IDs of the flags that configure the CPU miner without setting its rate.
const MINER_FLAGS: [&str; 5] =
    ["mining_address", "threads", "cpu_share", "miner_nice", "miner_kernel"];

/// The strongest request for mining among the flags of [`NodeSettings`](super::settings::NodeSettings).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MiningRequest {
    /// No flag asks for mining.
    #[default]
    None,
    /// A flag configures the miner, but gives no rate.
    Plain,
    /// `--hash-rate`.
    Rate,
    /// `--no-mine=false`.
    Unlimited,
}

impl FromArgMatches for MiningRequest {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_flag = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let request = if is_flag("no_mine") && matches.get_one("no_mine") == Some(&false) {
            Self::Unlimited
        } else if is_flag("hash_rate") {
            Self::Rate
        } else if MINER_FLAGS.into_iter().any(is_flag) {
            Self::Plain
        } else {
            Self::None
        };
        Ok(request)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Adds no arguments, because the request is derived from the flags of `NodeSettings`.
impl Args for MiningRequest {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
