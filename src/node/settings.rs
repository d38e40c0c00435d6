//! Settings of a node and where they come from: flag, environment, file, default, in this order.
//!
//! [`Settings`] is one such source: everything optional. A setting is one field, which says its flag and variable, what `--help`
//! tells of it, and its key in the file, which is the flag's name without the dashes.

use std::io;
use std::net::IpAddr;
use std::path::{self, Path, PathBuf};

use clap::builder::BoolishValueParser;
use serde::{Deserialize, Deserializer};

use super::ports::ListenAt;
use super::small_file::read_small_file;
use super::telemetry::LogFormat;
use crate::miner::{CpuShare, Kernel, MinerConfigError, Niceness, ThreadCount};
use crate::network::{check_external_address, check_peer_address};
use crate::primitives::Work;

const MINING: &str = "Mining";
const PEERS: &str = "Peers";
const INTERFACES: &str = "Interfaces";

/// One source of settings; what it does not say is left to the next.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, clap::Args)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Settings {
    /// `dev`, `regtest` or the path of a spec file. Every command has this flag, and the next two.
    #[arg(skip)]
    pub chain: Option<String>,
    /// What is logged: a level, or directives such as `info,quarry::network=debug`.
    #[arg(skip)]
    pub log_level: Option<String>,
    /// How it is logged.
    #[arg(skip)]
    pub log_format: Option<LogFormat>,

    /// Who is paid for mined blocks [default: the wallet's first address; the wallet is made if there is none]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINING_ADDRESS", value_name = "ADDRESS",
        visible_alias = "address")]
    pub mining_address: Option<String>,
    /// Do not mine [default on regtest, unless --threads or --mining-address is given]
    #[arg(long, help_heading = MINING, env = "QUARRY_NO_MINE", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub no_mine: Option<bool>,
    /// Threads that mine [default: all cores but one]
    #[arg(long, help_heading = MINING, env = "QUARRY_THREADS", value_name = "N", value_parser = thread_count)]
    pub threads: Option<ThreadCount>,
    /// Fraction of its time that each mining thread works, such as 0.25 [default: 1]
    #[arg(long, help_heading = MINING, env = "QUARRY_CPU_SHARE", value_name = "SHARE")]
    pub cpu_share: Option<CpuShare>,
    /// Niceness of the mining threads, 0 to 19: how much they yield to other programs; on Linux [default: 19]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINER_NICE", value_name = "N")]
    pub miner_nice: Option<Niceness>,
    /// Mining kernel: one that `quarry bench-miner` lists [default: the fastest]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINER_KERNEL", value_name = "KERNEL")]
    pub miner_kernel: Option<Kernel>,
    /// Serve external miners by Stratum, on IP, PORT or IP:PORT [default: off; without a value: 127.0.0.1:3333]
    #[arg(long, help_heading = MINING, env = "QUARRY_STRATUM_LISTEN", value_name = "IP:PORT", num_args = 0..=1,
        default_missing_value = "127.0.0.1")]
    pub stratum_listen: Option<ListenAt>,

    /// Peer to stay connected to: host:port or a multiaddress; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_PEER", value_delimiter = ',', value_parser = peer_address,
        value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub peer: Option<Vec<String>>,
    /// Node to discover other peers from; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_BOOTNODE", value_delimiter = ',', value_parser = peer_address,
        value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub bootnode: Option<Vec<String>>,
    /// Do not look for peers on the local network [default on regtest]
    #[arg(long, help_heading = PEERS, env = "QUARRY_NO_MDNS", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub no_mdns: Option<bool>,
    /// Address to accept peers on: IP, PORT or IP:PORT; may be repeated, as for IPv4 and IPv6 [default: 0.0.0.0:7667]
    #[arg(long, help_heading = PEERS, env = "QUARRY_LISTEN", value_delimiter = ',', value_name = "IP:PORT")]
    #[serde(deserialize_with = "one_or_many")]
    pub listen: Option<Vec<ListenAt>>,
    /// Address to tell peers, where they cannot see how to reach this node: IP:PORT or a multiaddress; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_EXTERNAL_ADDRESS", value_delimiter = ',',
        value_parser = external_address, value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub external_address: Option<Vec<String>>,
    /// Speak QUIC beside TCP, on the same port of UDP; not in a closed network
    #[arg(long, help_heading = PEERS, env = "QUARRY_QUIC", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub quic: Option<bool>,
    /// Look for peers by Kademlia: for networks of some fifty nodes and more
    #[arg(long, help_heading = PEERS, env = "QUARRY_KADEMLIA", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub kademlia: Option<bool>,
    /// Key of a closed network, which nodes with another key or none cannot join; `quarry network-key new` makes one
    #[arg(long, help_heading = PEERS, env = "QUARRY_NETWORK_KEY_FILE", value_name = "FILE")]
    pub network_key_file: Option<PathBuf>,
    /// Accept no chain with less work than this, in hexadecimal, such as the chainwork in another node's
    /// getblockchaininfo: it keeps a new node from storing made-up chains [default: 0]
    #[arg(long, help_heading = PEERS, env = "QUARRY_MINIMUM_CHAIN_WORK", value_name = "HEX")]
    pub minimum_chain_work: Option<Work>,

    /// Address of the JSON-RPC [default: 127.0.0.1:7668]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_LISTEN", value_name = "IP:PORT")]
    pub rpc_listen: Option<ListenAt>,
    /// User of the RPC, besides the cookie's: USER:SALT$HASH, as `quarry rpc-auth USER` makes it; may be repeated
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_AUTH", value_delimiter = ',', value_name = "USER:SALT$HASH",
        hide_env_values = true)]
    #[serde(deserialize_with = "texts")]
    pub rpc_auth: Option<Vec<String>>,
    /// Address of the explorer [default: 127.0.0.1:7669]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_EXPLORER_LISTEN", value_name = "IP:PORT")]
    pub explorer_listen: Option<ListenAt>,
    /// Host name under which the explorer and, in browsers, the RPC answer, besides localhost and IP addresses; may be repeated
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ALLOW_HOST", value_delimiter = ',', value_parser = host_name,
        value_name = "NAME")]
    #[serde(deserialize_with = "texts")]
    pub allow_host: Option<Vec<String>>,
    /// Number that is added to all default ports
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_PORT_OFFSET", value_name = "N")]
    pub port_offset: Option<u16>,
}

fn thread_count(text: &str) -> Result<ThreadCount, String> {
    text.parse()
        .map_err(|error: MinerConfigError| format!("{error}; --no-mine turns mining off"))
}

// A list may have empty entries, as in `$ONE,$OTHER`; `or` leaves them out.

fn peer_address(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        check_peer_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn external_address(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        check_external_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn host_name(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    match text.chars().all(allowed) || text.parse::<IpAddr>().is_ok() {
        true => Ok(text.to_owned()),
        false => Err("expected the name of a host alone, such as node.example".to_owned()),
    }
}

/// A list, or its only entry.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected a text, or a list of texts such as [\"host:port\"]"
)]
enum Texts {
    One(String),
    Many(Vec<String>),
}

fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    Ok(Some(match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![text],
        Texts::Many(texts) => texts,
    }))
}

fn one_or_many<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<ListenAt>>, D::Error> {
    let texts = texts(deserializer)?.unwrap_or_default();
    let places = texts.iter().map(|text| text.parse());
    let places: Result<_, _> = places.collect();
    places.map(Some).map_err(serde::de::Error::custom)
}

/// Why a settings file is not used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// It cannot be read.
    #[error("cannot read the settings {}: {source}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// It is not TOML, or has an unknown key or a wrong value.
    #[error("the settings {} are wrong: {reason}", .path.display())]
    Wrong {
        /// The file.
        path: PathBuf,
        /// Where and what.
        reason: String,
    },
}

impl Settings {
    /// Reads a file. Other files that it names are searched from its folder.
    ///
    /// # Errors
    /// [`SettingsError`], which names the file and the place in it.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        let text = read_small_file(path).map_err(|source| SettingsError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        let read = toml::from_str::<Self>(&text);
        let mut settings = read.map_err(|error| SettingsError::Wrong {
            path: path.to_owned(),
            reason: error.to_string().trim_end().to_owned(),
        })?;
        let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let beside = |file: &Path| path.with_file_name("").join(file);
        settings.network_key_file = settings.network_key_file.as_deref().map(beside);
        settings.chain = settings.chain.map(|chain| match chain.as_str() {
            "dev" | "regtest" => chain,
            file => beside(Path::new(file)).to_string_lossy().into_owned(),
        });
        Ok(settings)
    }

    /// These settings, completed from `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            chain: self.chain.or(other.chain),
            log_level: self.log_level.or(other.log_level),
            log_format: self.log_format.or(other.log_format),
            mining_address: self.mining_address.or(other.mining_address),
            no_mine: self.no_mine.or(other.no_mine),
            threads: self.threads.or(other.threads),
            cpu_share: self.cpu_share.or(other.cpu_share),
            miner_nice: self.miner_nice.or(other.miner_nice),
            miner_kernel: self.miner_kernel.or(other.miner_kernel),
            stratum_listen: self.stratum_listen.or(other.stratum_listen),
            peer: said(self.peer).or(other.peer),
            bootnode: said(self.bootnode).or(other.bootnode),
            no_mdns: self.no_mdns.or(other.no_mdns),
            listen: self.listen.or(other.listen),
            external_address: said(self.external_address).or(other.external_address),
            quic: self.quic.or(other.quic),
            kademlia: self.kademlia.or(other.kademlia),
            network_key_file: self.network_key_file.or(other.network_key_file),
            minimum_chain_work: self.minimum_chain_work.or(other.minimum_chain_work),
            rpc_listen: self.rpc_listen.or(other.rpc_listen),
            rpc_auth: said(self.rpc_auth).or(other.rpc_auth),
            explorer_listen: self.explorer_listen.or(other.explorer_listen),
            allow_host: said(self.allow_host).or(other.allow_host),
            port_offset: self.port_offset.or(other.port_offset),
        }
    }
}

/// The texts of a list that are not empty, if there are any.
fn said(list: Option<Vec<String>>) -> Option<Vec<String>> {
    let mut list = list?;
    list.retain(|text| !text.is_empty());
    (!list.is_empty()).then_some(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn the_first_source_that_says_something_wins() {
        let flags = Settings {
            port_offset: Some(10),
            ..Settings::default()
        };
        let file: Settings =
            toml::from_str("port-offset = 5\nno-mine = true\nrpc-listen = \"0.0.0.0\"").unwrap();
        let both = flags.or(file);
        assert_eq!((both.port_offset, both.no_mine), (Some(10), Some(true)));
        assert_eq!(both.rpc_listen.unwrap().to_string(), "0.0.0.0");
        assert_eq!(both.threads, None);
        for (text, places) in [
            ("listen = \"[::1]:5\"", vec!["[::1]:5"]),
            ("listen = [\"0.0.0.0:5\", \"::\"]", vec!["0.0.0.0:5", "::"]),
        ] {
            let settings: Settings = toml::from_str(text).unwrap();
            let read: Vec<_> = settings
                .listen
                .unwrap()
                .iter()
                .map(ToString::to_string)
                .collect();
            assert_eq!(read, places);
        }
        for text in ["peer = \"a:1\"", "peer = [\"a:1\"]"] {
            let settings: Settings = toml::from_str(text).unwrap();
            assert_eq!(settings.peer.as_deref(), Some(&["a:1".to_owned()][..]));
        }
    }

    #[test]
    fn a_list_of_nothing_says_nothing() {
        let empty = Settings {
            peer: Some(vec![String::new()]),
            ..Settings::default()
        };
        let file: Settings = toml::from_str("peer = \"a:1\"").unwrap();
        assert_eq!(empty.clone().or(file.clone()), file);
        assert_eq!(empty.or(Settings::default()), Settings::default());
    }

    // They were searched where the command was called, so that it depended on the folder which network was meant.
    #[test]
    fn files_are_searched_beside_the_settings() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("quarry.toml");
        for (text, chain) in [
            ("chain = \"regtest\"", "regtest".into()),
            ("chain = \"own.toml\"", dir.path().join("own.toml")),
            ("chain = \"/own.toml\"", "/own.toml".into()),
        ] {
            fs::write(&path, format!("{text}\nnetwork-key-file = \"key\"")).unwrap();
            let settings = Settings::read(&path).unwrap();
            assert_eq!(settings.chain.map(PathBuf::from), Some(chain));
            assert_eq!(settings.network_key_file, Some(dir.path().join("key")));
        }
    }

    #[test]
    fn a_wrong_file_is_named_with_the_place_in_it() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("quarry.toml");
        for (text, named) in [
            ("prot-offset = 5", "prot-offset"),
            ("threads = 0", "from 1 to 1024"),
            ("threads = 100000", "from 1 to 1024"),
            ("cpu-share = 25", "such as 0.25"),
            ("miner-nice = 20", "0 (like any program) to 19"),
            ("minimum-chain-work = \"much\"", "hexadecimal"),
            ("miner-kernel = \"abacus\"", "expected one of sha2"),
            ("rpc-listen = \"here\"", "IP:PORT"),
            ("listen = [\"0.0.0.0\", \"here\"]", "IP:PORT"),
            ("peer = 5", "list of texts"),
            ("no-mine = ", "line 1"),
        ] {
            fs::write(&path, text).unwrap();
            let error = Settings::read(&path).unwrap_err().to_string();
            assert!(
                error.contains("quarry.toml") && error.contains(named),
                "{error}"
            );
        }
    }
}
