//! What can be said after `peers`.

use std::num::NonZeroU64;

use clap::Subcommand;

use super::one_or_more;

/// Arguments of `peers`. Without a subcommand, it lists the connected peers.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct PeersArgs {
    #[command(subcommand)]
    pub(in crate::cli) command: Option<PeersCommand>,
}

/// Subcommands of `peers`. A connected peer is identified by its number or its peer ID.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum PeersCommand {
    /// Add a manual peer until the node stops (use `up --peer` to add it at every start)
    Add {
        /// host:port, or a multiaddr such as /ip4/10.0.0.7/tcp/7667
        address: String,
    },
    /// Remove a manual peer and disconnect from it
    Remove {
        /// The address with which the peer was added
        address: String,
    },
    /// Dial a peer once
    Try {
        /// host:port, or a multiaddr
        address: String,
    },
    /// List the manual peers
    ListAdded,
    /// Disconnect from a peer
    Disconnect {
        /// Peer number, peer ID or address
        peer: String,
    },
    /// Ban a peer, an IP address or a subnet
    Ban {
        /// Peer number, peer ID, IP address (10.0.0.7) or subnet (10.0.0.0/8)
        target: String,
        /// Ban duration in hours
        #[arg(long, value_name = "N", default_value = "24", value_parser = one_or_more::<NonZeroU64>)]
        hours: NonZeroU64,
    },
    /// Remove a ban
    Unban {
        /// Peer ID, IP address or subnet, as shown by `list-banned`
        target: String,
    },
    /// List the bans
    ListBanned,
    /// Remove all bans
    ClearBanned,
}
