//! Node settings outside the library's API.
//!
//! [`Settings`](super::settings::Settings) and [`NodeConfig`](super::NodeConfig) can be built with
//! struct literals, so a new field would break their users. These settings follow the same rules:
//! each is a flag, an environment variable and a key of the configuration file.

use serde::Deserialize;

use super::settings::{INTERFACES, MINING, PEERS, WALLET};
use super::values::{self, cleaned};
use crate::explorer::{BroadcastPolicy, CorsOrigin};
use crate::miner::HashRate;
use crate::network::{AllowedPeer, Controls, LinkRule};
use crate::primitives::Amount;
use crate::wallet::ABSURD_FEE;

/// The settings from one source. A field that is `None` falls through to the next source.
#[derive(Debug, Clone, Default, Deserialize, clap::Args)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct ExtendedSettings {
    /// Mine at this many hashes per second, also on regtest; 0 starts the miner paused [default: as
    /// fast as possible]
    #[arg(long, help_heading = MINING, env = "QUARRY_HASH_RATE", value_name = "RATE",
        value_parser = cleaned::<HashRate>, allow_negative_numbers = true)]
    #[serde(deserialize_with = "values::some")]
    pub(crate) hash_rate: Option<HashRate>,

    /// Connect only with these peers: a peer ID, or a multiaddr ending in /p2p/ID to also dial it;
    /// `none` isolates the node; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_ALLOW_PEER", value_name = "ID|MULTIADDR|none",
        value_delimiter = ',', value_parser = cleaned::<AllowedPeer>)]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    allow_peer: Option<Vec<AllowedPeer>>,
    /// Delay or throttle what this node sends to a peer ID or to all (*), as in
    /// '*,latency=200ms,jitter=10ms,bandwidth=1mbit'; may be repeated, or separated by ';'
    #[arg(long, help_heading = PEERS, env = "QUARRY_LINK", value_name = "RULE",
        value_delimiter = ';', value_parser = cleaned::<LinkRule>)]
    #[serde(deserialize_with = "values::list::<';', _, _>")]
    link: Option<Vec<LinkRule>>,

    /// Name that the explorer shows for this node [default: the end of its peer ID]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_NODE_NAME", value_name = "NAME")]
    pub(crate) node_name: Option<String>,
    /// Web origin, such as http://localhost:5173, whose pages may use the Esplora API; '*' lets
    /// every page read it; may be repeated
    #[allow(rustdoc::bare_urls, reason = "the comment is help text")]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ESPLORA_CORS", value_name = "ORIGIN",
        value_delimiter = ',', value_parser = cleaned::<CorsOrigin>)]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub(crate) esplora_cors: Option<Vec<CorsOrigin>>,
    /// Clients that may broadcast through the Esplora API: loopback, all or none [default:
    /// loopback]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ESPLORA_BROADCAST", value_name = "WHO",
        value_parser = cleaned::<BroadcastPolicy>)]
    #[serde(deserialize_with = "values::some")]
    pub(crate) esplora_broadcast: Option<BroadcastPolicy>,

    /// Highest fee that a wallet transaction may pay [default: 0.1]
    #[arg(long, help_heading = WALLET, env = "QUARRY_MAX_TX_FEE", value_name = "COINS",
        value_parser = cleaned::<Amount>)]
    #[serde(deserialize_with = "values::some")]
    max_tx_fee: Option<Amount>,
}

impl ExtendedSettings {
    /// Fills the unset fields of `self` from `other`.
    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            hash_rate: self.hash_rate.or(other.hash_rate),
            allow_peer: self.allow_peer.or(other.allow_peer),
            link: self.link.or(other.link),
            node_name: self.node_name.or(other.node_name),
            esplora_cors: self.esplora_cors.or(other.esplora_cors),
            esplora_broadcast: self.esplora_broadcast.or(other.esplora_broadcast),
            max_tx_fee: self.max_tx_fee.or(other.max_tx_fee),
        }
    }

    /// Returns the allowed peers and link shapes with which the network starts.
    pub(crate) fn controls(&self) -> Controls {
        Controls {
            allowed: self.allow_peer.clone(),
            links: self.link.clone().unwrap_or_default(),
        }
    }

    /// Returns the highest fee that a wallet transaction may pay.
    pub(crate) fn max_tx_fee(&self) -> Amount {
        let default = || Amount::from_units(ABSURD_FEE).expect("the default is below the supply");
        self.max_tx_fee.unwrap_or_else(default)
    }
}
