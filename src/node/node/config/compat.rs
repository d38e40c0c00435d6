//! The released configuration structs, which cannot gain fields, and their conversions to the
//! types that the node uses. A new setting needs no change here.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, ArgMatches, Args, Command, FromArgMatches};
use serde::Deserialize;

use super::ports::ListenAt;
use super::settings::{NodeSettings, SettingsError};
use super::{Config, StratumSettings, values};
use crate::miner::{CpuShare, Kernel, Niceness, ThreadCount};
use crate::node::datadir::DataDir;
use crate::node::telemetry::LogFormat;
use crate::rpc::RpcUser;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{PubkeyHash, Work};

/// The basic settings of `quarry up`, from one source. A field that is `None` falls through to the
/// next source.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Settings {
    /// `dev`, `regtest` or the path of a chain spec. It has no flag.
    pub chain: Option<String>,
    /// A log level, or filter directives. It has no flag.
    pub log_level: Option<String>,
    /// The log format. It has no flag.
    pub log_format: Option<LogFormat>,
    /// The value of `--mining-address`.
    pub mining_address: Option<String>,
    /// The value of `--no-mine`.
    pub no_mine: Option<bool>,
    /// The value of `--threads`.
    pub threads: Option<ThreadCount>,
    /// The value of `--cpu-share`.
    pub cpu_share: Option<CpuShare>,
    /// The value of `--miner-nice`.
    pub miner_nice: Option<Niceness>,
    /// The value of `--miner-kernel`.
    pub miner_kernel: Option<Kernel>,
    /// The value of `--stratum-listen`.
    pub stratum_listen: Option<ListenAt>,
    /// The value of `--peer`.
    #[serde(deserialize_with = "values::texts")]
    pub peer: Option<Vec<String>>,
    /// The value of `--bootnode`.
    #[serde(deserialize_with = "values::texts")]
    pub bootnode: Option<Vec<String>>,
    /// The value of `--no-mdns`.
    pub no_mdns: Option<bool>,
    /// The value of `--listen`.
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub listen: Option<Vec<ListenAt>>,
    /// The value of `--external-address`.
    #[serde(deserialize_with = "values::texts")]
    pub external_address: Option<Vec<String>>,
    /// The value of `--quic`.
    pub quic: Option<bool>,
    /// The value of `--kademlia`.
    pub kademlia: Option<bool>,
    /// The value of `--network-key-file`.
    pub network_key_file: Option<PathBuf>,
    /// The value of `--minimum-chain-work`.
    pub minimum_chain_work: Option<Work>,
    /// The value of `--rpc-listen`.
    pub rpc_listen: Option<ListenAt>,
    /// The value of `--rpc-auth`.
    #[serde(deserialize_with = "values::texts")]
    pub rpc_auth: Option<Vec<String>>,
    /// The value of `--explorer-listen`.
    pub explorer_listen: Option<ListenAt>,
    /// The value of `--allow-host`.
    #[serde(deserialize_with = "values::texts")]
    pub allow_host: Option<Vec<String>>,
    /// The value of `--port-offset`.
    pub port_offset: Option<u16>,
}

impl Settings {
    /// Reads a configuration file. Relative paths in it are resolved against the file's directory.
    ///
    /// # Errors
    /// [`SettingsError`] if the file is unreadable or invalid.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        NodeSettings::read(path).map(Self::from)
    }

    /// Fills the unset fields of `self` from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        NodeSettings::from(self).or(other.into()).into()
    }
}

/// Connects each field of [`Settings`] to the field and the flag of the same name in
/// [`NodeSettings`].
macro_rules! map_fields {
    (
        without_flag: [$($plain:ident),*],
        one_value: [$($one:ident),*],
        many_values: [$($many:ident),*],
    ) => {
        /// The clap IDs of the flags of [`Settings`].
        const FLAG_IDS: &[&str] = &[$(stringify!($one),)* $(stringify!($many),)*];

        impl From<Settings> for NodeSettings {
            fn from(settings: Settings) -> Self {
                Self {
                    $($plain: settings.$plain,)*
                    $($one: settings.$one,)*
                    $($many: settings.$many,)*
                    ..Self::default()
                }
            }
        }

        impl From<NodeSettings> for Settings {
            fn from(settings: NodeSettings) -> Self {
                Self {
                    $($plain: settings.$plain,)*
                    $($one: settings.$one,)*
                    $($many: settings.$many,)*
                }
            }
        }

        impl FromArgMatches for Settings {
            fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
                let mut settings = Self::default();
                settings.update_from_arg_matches(matches)?;
                Ok(settings)
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
                $(if matches.contains_id(stringify!($one)) {
                    self.$one = matches.get_one(stringify!($one)).cloned();
                })*
                $(if let Some(values) = matches.get_many(stringify!($many)) {
                    self.$many = Some(values.cloned().collect());
                })*
                Ok(())
            }
        }
    };
}

map_fields! {
    without_flag: [chain, log_level, log_format],
    one_value: [
        mining_address, no_mine, threads, cpu_share, miner_nice, miner_kernel, stratum_listen,
        no_mdns, quic, kademlia, network_key_file, minimum_chain_work, rpc_listen, explorer_listen,
        port_offset
    ],
    many_values: [peer, bootnode, listen, external_address, rpc_auth, allow_host],
}

/// The clap ID of the group of all flags, which an optional `#[command(flatten)]` field needs.
const GROUP_ID: &str = "Settings";

impl Args for Settings {
    fn group_id() -> Option<clap::Id> {
        Some(GROUP_ID.into())
    }

    fn augment_args(command: Command) -> Command {
        // Without an order of their own, the flags follow those that `command` already has.
        let all = NodeSettings::augment_args(Command::new("up").next_display_order(None));
        let flags = all.get_arguments();
        let released = flags.filter(|flag| FLAG_IDS.contains(&flag.get_id().as_str()));
        let group = ArgGroup::new(GROUP_ID).multiple(true).args(FLAG_IDS);
        command.args(released).group(group)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// The configuration for [`Node::start`](crate::node::Node::start).
#[derive(Debug, Clone)]
pub struct NodeConfig {
    /// The data directory.
    pub folder: DataDir,
    /// The chain spec of the network.
    pub spec: ChainSpec,
    /// P2P listen addresses. Later entries without a port use the port of the first. An empty list
    /// selects the default address.
    pub listen: Vec<ListenAt>,
    /// Listen address of the RPC server.
    pub rpc_listen: ListenAt,
    /// Listen address of the explorer.
    pub explorer_listen: ListenAt,
    /// Added to all default ports.
    pub port_offset: u16,
    /// `Host` header values that the RPC server and explorer accept, besides `localhost` and IP
    /// addresses.
    pub allowed_hosts: Vec<String>,
    /// RPC users, in addition to cookie authentication.
    pub rpc_users: Vec<RpcUser>,
    /// Enables QUIC in addition to TCP.
    pub quic: bool,
    /// Enables peer discovery on the LAN with mDNS.
    pub mdns: bool,
    /// Enables peer discovery with the Kademlia DHT.
    pub kademlia: bool,
    /// Addresses to advertise to peers, for example behind NAT.
    pub external_addresses: Vec<String>,
    /// Manual peers, to which the node stays connected.
    pub peers: Vec<String>,
    /// Nodes to dial for initial peer discovery.
    pub bootnodes: Vec<String>,
    /// File with the pre-shared key of a private network.
    pub network_key_file: Option<PathBuf>,
    /// Minimum total work of a chain accepted from peers (Bitcoin Core's `nMinimumChainWork`).
    pub minimum_work: Work,
    /// Payout address for CPU mining. `None` disables it.
    pub mine_to: Option<PubkeyHash>,
    /// Number of mining threads.
    pub threads: ThreadCount,
    /// The SHA-256d kernel for mining. `None` selects the fastest.
    pub miner_kernel: Option<Kernel>,
    /// Fraction of the time that each mining thread spends hashing.
    pub cpu_share: CpuShare,
    /// Scheduling niceness of the mining threads.
    pub miner_nice: Niceness,
    /// Settings of the Stratum server. `None` disables it.
    pub stratum: Option<StratumSettings>,
}

impl From<NodeConfig> for Config {
    fn from(config: NodeConfig) -> Self {
        Self {
            listen: config.listen,
            rpc_listen: config.rpc_listen,
            explorer_listen: config.explorer_listen,
            port_offset: config.port_offset,
            allowed_hosts: config.allowed_hosts,
            rpc_users: config.rpc_users,
            quic: config.quic,
            mdns: config.mdns,
            kademlia: config.kademlia,
            external_addresses: config.external_addresses,
            peers: config.peers,
            bootnodes: config.bootnodes,
            network_key_file: config.network_key_file,
            minimum_work: config.minimum_work,
            mine_to: config.mine_to,
            threads: config.threads,
            miner_kernel: config.miner_kernel,
            cpu_share: config.cpu_share,
            miner_nice: config.miner_nice,
            stratum: config.stratum,
            ..Self::new(config.folder, config.spec, NodeSettings::default())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;

    use super::*;

    /// A library user's program.
    #[derive(Parser)]
    struct Program {
        #[command(flatten)]
        settings: Option<Settings>,
        /// The user's own flag may have the name of a flag that `Settings` lacks.
        #[arg(long)]
        fund: bool,
    }

    /// A value for every flag of [`Settings`], as TOML.
    const VALUES: [(&str, &str); 21] = [
        ("mining-address", "'address'"),
        ("no-mine", "true"),
        ("threads", "2"),
        ("cpu-share", "0.5"),
        ("miner-nice", "3"),
        ("miner-kernel", "'sha2'"),
        ("stratum-listen", "'4'"),
        ("peer", "'a:1,b:2'"),
        ("bootnode", "'c:3'"),
        ("no-mdns", "false"),
        ("listen", "'5,6'"),
        ("external-address", "'203.0.113.5:7'"),
        ("quic", "true"),
        ("kademlia", "true"),
        ("network-key-file", "'/key'"),
        ("minimum-chain-work", "'ff'"),
        ("rpc-listen", "'8'"),
        ("rpc-auth", "'user:salt$hash'"),
        ("explorer-listen", "'9'"),
        ("allow-host", "'node.example'"),
        ("port-offset", "10"),
    ];

    #[test]
    fn flags_serde_and_the_file_give_the_same_settings() {
        assert_eq!(VALUES.len(), FLAG_IDS.len());
        let flags = VALUES.map(|(key, value)| format!("--{key}={}", value.trim_matches('\'')));
        let program = Program::parse_from(["program".to_owned()].into_iter().chain(flags));
        let text = VALUES.map(|(key, value)| format!("{key} = {value}\n"));
        let settings: Settings = toml::from_str(&text.concat()).unwrap();
        assert_eq!(program.settings.as_ref(), Some(&settings));

        let tmp = tempfile::tempdir().expect("create a directory");
        let path = tmp.path().join("quarry.toml");
        fs::write(&path, text.concat() + "hash-rate = 5").unwrap();
        assert_eq!(Settings::read(&path).unwrap(), settings);
        assert_eq!(Settings::default().or(settings.clone()), settings);
    }

    #[test]
    fn settings_claim_only_their_own_flags_and_keys() {
        let program = Program::parse_from(["program", "--fund"]);
        assert!(program.fund && program.settings.is_none());
        assert!(Program::try_parse_from(["program", "--hash-rate=5"]).is_err());
        assert!(toml::from_str::<Settings>("hash-rate = 5").is_err());
    }
}
