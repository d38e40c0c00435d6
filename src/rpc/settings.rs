//! The settings that the node hands to the server only so that `getnodeinfo` reports them.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::results::DecimalAmount;

/// The settings that stay fixed while the node runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FixedSettings {
    /// Whether the node looks for peers on the LAN with mDNS.
    pub mdns: bool,
    /// The fraction of its time that each mining thread hashes.
    pub cpushare: f64,
    /// The Stratum server's IP address and port, or null if the node does not serve it.
    pub stratum: Option<SocketAddr>,
    /// The most coins that the faucet pays per request, or null if the node has no faucet.
    pub faucet: Option<DecimalAmount>,
    /// The name of the wallet from which a faucet pays, which is empty for the default wallet. Null
    /// on regtest, whose faucet has a key of its own.
    pub faucetwallet: Option<String>,
}
