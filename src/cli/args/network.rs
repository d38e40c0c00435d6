//! Command-line syntax of `network`.

use clap::Subcommand;
use clap::builder::RangedU64ValueParser;

use super::UpArgs;
use crate::lab::NODES;

/// Arguments of `network`. Without a subcommand, it starts the nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct NetworkArgs {
    /// Number of nodes, at most 50
    #[arg(long, visible_alias = "num-nodes", value_name = "N", default_value = "3",
        value_parser = RangedU64ValueParser::<usize>::new().range(NODES))]
    pub(crate) nodes: usize,
    /// Do not mine continuously; use `mine` with a node's data directory instead [default on
    /// regtest]
    #[arg(long)]
    pub(crate) no_mine: bool,
    #[command(subcommand)]
    pub(crate) command: Option<NetworkCommand>,
}

/// Subcommands of `network`.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Partition the running network into two halves, so that the chain forks
    Cut,
    /// Reconnect all nodes of the running network
    Heal,
    /// Run one supervised node: like `up`, but stops when standard input closes
    #[command(hide = true)]
    Node(Box<UpArgs>),
}
