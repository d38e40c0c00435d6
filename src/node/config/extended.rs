//! Node settings outside the library's API.
//!
//! [`Settings`](super::settings::Settings) and [`NodeConfig`](super::NodeConfig) can be built with
//! struct literals, so a new field would break their users. These settings follow the same rules:
//! each is a flag, an environment variable and a key of the configuration file.

use std::io;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use serde::Deserialize;

use super::settings::{INTERFACES, MINING, PEERS, WALLET};
use super::values::{self, cleaned};
use crate::explorer::{BroadcastPolicy, CorsOrigin};
use crate::miner::{AutoMining, HashRate};
use crate::network::{AllowedPeer, Controls, LinkRule};
use crate::primitives::Amount;
use crate::rpc::RpcUser;
use crate::util::input::seconds;
use crate::util::units::format_duration;
use crate::wallet::{ABSURD_FEE, MAX_TEST_ACCOUNTS};

const REGTEST: &str = "Regtest";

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

    /// Give spendable coins to N accounts of a public test phrase, and print their addresses and
    /// keys; with --ephemeral they are also the default wallet
    #[arg(long, help_heading = REGTEST, env = "QUARRY_FUND", value_name = "N",
        value_parser = cleaned::<AccountCount>)]
    #[serde(deserialize_with = "values::some")]
    fund: Option<AccountCount>,
    /// Mine a block at this interval, such as 1s or 200ms; 0 turns it off
    #[arg(long, help_heading = REGTEST, env = "QUARRY_BLOCK_TIME", value_name = "TIME",
        value_parser = cleaned::<BlockTime>)]
    #[serde(deserialize_with = "values::some")]
    block_time: Option<BlockTime>,
    /// Mine a block whenever a transaction enters the mempool
    #[arg(long, help_heading = REGTEST, env = "QUARRY_AUTOMINE", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    automine: Option<bool>,
    /// Also accept this RPC user, with --rpc-password; other networks use --rpc-auth
    #[arg(long, help_heading = REGTEST, env = "QUARRY_REGTEST_RPC_USER", value_name = "USER")]
    rpc_user: Option<String>,
    /// Password of --rpc-user; other users of this machine can read it in the process list
    #[arg(long, help_heading = REGTEST, env = "QUARRY_REGTEST_RPC_PASSWORD", value_name = "PASSWORD",
        hide_env_values = true, allow_hyphen_values = true)]
    rpc_password: Option<String>,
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
            fund: self.fund.or(other.fund),
            block_time: self.block_time.or(other.block_time),
            automine: self.automine.or(other.automine),
            rpc_user: self.rpc_user.or(other.rpc_user),
            rpc_password: self.rpc_password.or(other.rpc_password),
        }
    }

    /// Returns the allowed peers and link shapes with which the network starts.
    pub(crate) fn controls(&self) -> Controls {
        Controls {
            allowed: self.allow_peer.clone(),
            links: self.link.clone().unwrap_or_default(),
        }
    }

    /// Returns the number of test accounts to fund.
    pub(crate) fn test_accounts(&self) -> u32 {
        self.fund.map_or(0, |count| count.0)
    }

    /// Returns when the node mines blocks by itself, apart from the CPU miner.
    pub(crate) fn auto_mining(&self) -> AutoMining {
        AutoMining {
            block_time: self.block_time.and_then(|time| time.0),
            automine: self.automine.unwrap_or(false),
            payout: None,
        }
    }

    /// Returns the user of `--rpc-user` and `--rpc-password`, if any.
    pub(crate) fn rpc_user(&self) -> io::Result<Option<RpcUser>> {
        match (&self.rpc_user, self.rpc_password.as_deref()) {
            (None, None) => Ok(None),
            (Some(name), Some(password)) if !password.is_empty() => {
                let user = RpcUser::with_password(name, password);
                user.map(Some)
                    .map_err(|error| io::Error::other(format!("--rpc-user: {error}")))
            }
            _ => Err(io::Error::other(
                "give both --rpc-user and a non-empty --rpc-password, or neither",
            )),
        }
    }

    /// Returns a flag in use that works only on regtest.
    pub(crate) fn regtest_flag(&self) -> Option<&'static str> {
        let auto = self.auto_mining();
        let flags = [
            ("--fund", self.test_accounts() > 0),
            ("--block-time", auto.block_time.is_some()),
            ("--automine", auto.automine),
            ("--rpc-user", self.rpc_user.is_some()),
            ("--rpc-password", self.rpc_password.is_some()),
        ];
        flags
            .into_iter()
            .find_map(|(flag, is_used)| is_used.then_some(flag))
    }

    /// Returns the highest fee that a wallet transaction may pay.
    pub(crate) fn max_tx_fee(&self) -> Amount {
        let default = || Amount::from_units(ABSURD_FEE).expect("the default is below the supply");
        self.max_tx_fee.unwrap_or_else(default)
    }
}

/// A value of `--fund`.
#[derive(Debug, Clone, Copy)]
struct AccountCount(u32);

impl FromStr for AccountCount {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let count = text
            .parse()
            .ok()
            .filter(|count| *count <= MAX_TEST_ACCOUNTS);
        count
            .map(Self)
            .ok_or_else(|| format!("expected a number of accounts from 0 to {MAX_TEST_ACCOUNTS}"))
    }
}

/// A value of `--block-time`; `None` is off.
#[derive(Debug, Clone, Copy)]
struct BlockTime(Option<Duration>);

impl FromStr for BlockTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match seconds(text)? {
            Duration::ZERO => Ok(Self(None)),
            time if AutoMining::BLOCK_TIMES.contains(&time) => Ok(Self(Some(time))),
            _ => {
                let (least, most) = AutoMining::BLOCK_TIMES.into_inner();
                Err(format!(
                    "expected 0, or {} to {}",
                    format_duration(least),
                    format_duration(most)
                ))
            }
        }
    }
}
