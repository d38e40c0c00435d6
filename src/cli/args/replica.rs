//! The arguments of `replica`, the entry point of each node's container in the Docker Compose
//! network. The entrance is the Compose service that forwards the published ports to the first
//! node.

use std::path::PathBuf;

use super::value_parsers::whole_seconds;

#[derive(Debug, clap::Args)]
pub(crate) struct ReplicaArgs {
    /// Directory that all replicas share [default: /data]
    #[arg(long, value_name = "DIR", default_value = "/data", hide_default_value = true)]
    pub(crate) volume: PathBuf,
    /// Name of this container, which ends in its number, or else its IP address [default: localhost]
    #[arg(long, value_name = "NAME", default_value = "localhost", hide_default_value = true)]
    pub(crate) host: String,
    /// Target time between blocks of the network that a new volume gets, in whole seconds [default: 10s]
    #[arg(long, env = "QUARRY_REPLICA_BLOCK_TIME", value_name = "TIME", value_parser = whole_seconds)]
    pub(crate) block_time: Option<u32>,
    /// IPv4 address at which colleagues reach the entrance
    #[arg(long, env = "QUARRY_LAN_ADDRESS", value_name = "IP")]
    pub(crate) lan_address: Option<String>,
    /// The entrance's ports without their last digit [default: 765]
    #[arg(
        long,
        env = "QUARRY_PORT_PREFIX",
        value_name = "N",
        default_value = "765",
        hide_default_value = true
    )]
    pub(crate) port_prefix: u16,
    /// Only check that the first node would accept the settings; the network may be running
    #[arg(long, env = "QUARRY_REPLICA_CHECK")]
    pub(crate) check: bool,
    /// The command to run; any other than `up` uses the first node's data directory
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) words: Vec<String>,
}
