//! What can be said after `network`.

use std::ops::RangeInclusive;

use clap::Subcommand;
use clap::builder::RangedU64ValueParser;

use crate::node::Settings;

/// The allowed node counts of `quarry network`, which are also the possible node numbers.
pub(in crate::cli) const NODES: RangeInclusive<u64> = 1..=50;

/// Arguments of `network`. Without a subcommand, it starts the nodes.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct NetworkArgs {
    /// Number of nodes, at most 50
    #[arg(long, visible_alias = "num-nodes", value_name = "N", default_value = "3",
        value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    pub(in crate::cli) nodes: usize,
    /// Do not mine continuously; use `mine` with a node's data directory instead [default on
    /// regtest]
    #[arg(long)]
    pub(in crate::cli) no_mine: bool,
    #[command(subcommand)]
    pub(in crate::cli) command: Option<NetworkCommand>,
}

/// Subcommands of `network`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum NetworkCommand {
    /// Partition the running network into two halves, so that the chain forks
    Cut,
    /// Reconnect all nodes of the running network
    Heal,
    /// Run one supervised node: like `up`, but stops when standard input closes
    #[command(hide = true)]
    Node(Box<Settings>),
}
