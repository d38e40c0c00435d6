//! What can be said after `network`.

use std::ops::RangeInclusive;

use clap::Subcommand;
use clap::builder::RangedU64ValueParser;

use crate::node::Settings;

/// How many nodes a network of this machine may have.
pub(in crate::cli) const NODES: RangeInclusive<u64> = 1..=50;

/// `network`, alone or with what to do with the one that runs.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct NetworkArgs {
    /// How many nodes, 50 at most
    #[arg(long, visible_alias = "num-nodes", value_name = "N", default_value = "3",
        value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    pub(in crate::cli) nodes: usize,
    /// Mine only when told to, by `mine` with the folder of a node [default on regtest]
    #[arg(long)]
    pub(in crate::cli) no_mine: bool,
    #[command(subcommand)]
    pub(in crate::cli) command: Option<NetworkCommand>,
}

/// What can be done with a running network, and what it is made of.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum NetworkCommand {
    /// Cut it into two halves that do not hear of each other, so that the chain forks
    Cut,
    /// Connect all its nodes again
    Heal,
    /// One node of it: `up` for as long as standard input is open
    #[command(hide = true)]
    Node(Box<Settings>),
}
