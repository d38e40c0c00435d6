//! Node settings. In decreasing priority, they come from flags, environment variables, the
//! configuration file and defaults.
//!
//! Each field of [`Settings`] defines a flag, its environment variable, its help text and its key
//! in the file. The key is the flag's name without the leading dashes.

use std::io;
use std::net::IpAddr;
use std::path::{self, Path, PathBuf};

use clap::builder::BoolishValueParser;
use serde::{Deserialize, Deserializer};
use toml::Spanned;
use toml::de::DeTable;

use super::extended::ExtendedSettings;
use super::ports::ListenAt;
use super::small_file::read_small_file;
use super::values;
use crate::miner::{CpuShare, Kernel, MinerConfigError, Niceness, ThreadCount};
use crate::network::{check_external_address, check_peer_address};
use crate::node::datadir::chain_choice;
use crate::node::telemetry::LogFormat;
use crate::primitives::Work;
use crate::util::input;

pub(super) const MINING: &str = "Mining";
pub(super) const PEERS: &str = "Peers";
pub(super) const INTERFACES: &str = "Interfaces";
pub(super) const WALLET: &str = "Wallet";

/// The settings from one source. A field that is `None` falls through to the next source.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, clap::Args)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct Settings {
    /// `dev`, `regtest` or the path of a chain spec. This flag and the two log flags are global, so
    /// the CLI defines them.
    #[arg(skip)]
    pub chain: Option<String>,
    /// A log level, or filter directives such as `info,quarry::network=debug`.
    #[arg(skip)]
    pub log_level: Option<String>,
    /// The log format.
    #[arg(skip)]
    pub log_format: Option<LogFormat>,

    /// Address that receives the block rewards [default: the wallet's first address; creates the
    /// wallet if necessary]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINING_ADDRESS", value_name = "ADDRESS",
        visible_alias = "address")]
    pub mining_address: Option<String>,
    /// Do not mine [default on regtest, unless --threads, --hash-rate or --mining-address is given]
    #[arg(long, help_heading = MINING, env = "QUARRY_NO_MINE", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub no_mine: Option<bool>,
    /// Number of mining threads [default: all cores but one]
    #[arg(long, help_heading = MINING, env = "QUARRY_THREADS", value_name = "N", value_parser = thread_count)]
    pub threads: Option<ThreadCount>,
    /// Fraction of the time that each mining thread spends hashing, such as 0.25 [default: 1]
    #[arg(long, help_heading = MINING, env = "QUARRY_CPU_SHARE", value_name = "SHARE")]
    pub cpu_share: Option<CpuShare>,
    /// Niceness of the mining threads on Linux, from 0 to 19 (lowest priority) [default: 19]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINER_NICE", value_name = "N")]
    pub miner_nice: Option<Niceness>,
    /// Mining kernel, as listed by `quarry bench-miner` [default: the fastest]
    #[arg(long, help_heading = MINING, env = "QUARRY_MINER_KERNEL", value_name = "KERNEL")]
    pub miner_kernel: Option<Kernel>,
    /// Run a Stratum server for external miners on IP, PORT or IP:PORT [default: off; without a
    /// value: 127.0.0.1:3333]
    #[arg(long, help_heading = MINING, env = "QUARRY_STRATUM_LISTEN", value_name = "IP:PORT", num_args = 0..=1,
        default_missing_value = "127.0.0.1")]
    pub stratum_listen: Option<ListenAt>,

    /// Manual peer to stay connected to, as host:port or a multiaddr; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_PEER", value_delimiter = ',', value_parser = peer_address,
        value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub peer: Option<Vec<String>>,
    /// Node to discover other peers from; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_BOOTNODE", value_delimiter = ',', value_parser = peer_address,
        value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub bootnode: Option<Vec<String>>,
    /// Disable mDNS peer discovery on the local network [default on regtest]
    #[arg(long, help_heading = PEERS, env = "QUARRY_NO_MDNS", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub no_mdns: Option<bool>,
    /// P2P listen address: IP, PORT or IP:PORT; may be repeated, for example for IPv4 and IPv6
    /// [default: 0.0.0.0:7667]
    #[arg(long, help_heading = PEERS, env = "QUARRY_LISTEN", value_delimiter = ',', value_name = "IP:PORT")]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub listen: Option<Vec<ListenAt>>,
    /// Address to advertise to peers, for example behind NAT: IP:PORT or a multiaddr; may be
    /// repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_EXTERNAL_ADDRESS", value_delimiter = ',',
        value_parser = external_address, value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub external_address: Option<Vec<String>>,
    /// Enable QUIC on the same UDP port number as TCP; not available with a pre-shared key
    #[arg(long, help_heading = PEERS, env = "QUARRY_QUIC", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub quic: Option<bool>,
    /// Enable Kademlia peer discovery; useful from about 50 nodes
    #[arg(long, help_heading = PEERS, env = "QUARRY_KADEMLIA", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub kademlia: Option<bool>,
    /// Pre-shared key of a private network, from `quarry network-key new`; only nodes with the same
    /// key can connect
    #[arg(long, help_heading = PEERS, env = "QUARRY_NETWORK_KEY_FILE", value_name = "FILE")]
    pub network_key_file: Option<PathBuf>,
    /// Minimum total work, in hex, of a chain accepted from peers, such as the chainwork in another
    /// node's getblockchaininfo; protects a new node from storing fake low-work chains [default: 0]
    #[arg(long, help_heading = PEERS, env = "QUARRY_MINIMUM_CHAIN_WORK", value_name = "HEX")]
    pub minimum_chain_work: Option<Work>,

    /// JSON-RPC listen address [default: 127.0.0.1:7668]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_LISTEN", value_name = "IP:PORT")]
    pub rpc_listen: Option<ListenAt>,
    /// RPC credentials from `quarry rpc-auth USER`, accepted in addition to the cookie; may be
    /// repeated
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_AUTH", value_delimiter = ',', value_name = "USER:SALT$HASH",
        hide_env_values = true, value_parser = values::cleaned::<String>)]
    #[serde(deserialize_with = "texts")]
    pub rpc_auth: Option<Vec<String>>,
    /// Explorer listen address [default: 127.0.0.1:7669]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_EXPLORER_LISTEN", value_name = "IP:PORT")]
    pub explorer_listen: Option<ListenAt>,
    /// Host name that the explorer (and, for browsers, the RPC server) accepts besides localhost
    /// and IP addresses; may be repeated
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ALLOW_HOST", value_delimiter = ',', value_parser = host_name,
        value_name = "NAME")]
    #[serde(deserialize_with = "texts")]
    pub allow_host: Option<Vec<String>>,
    /// Number to add to all default ports
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_PORT_OFFSET", value_name = "N")]
    pub port_offset: Option<u16>,
}

fn thread_count(text: &str) -> Result<ThreadCount, String> {
    text.parse()
        .map_err(|error: MinerConfigError| format!("{error}; --no-mine turns mining off"))
}

// The list parsers below accept empty entries, as `$ONE,$OTHER` can produce. `Settings::or` removes
// them.

fn peer_address(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    if !text.is_empty() {
        check_peer_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn external_address(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    if !text.is_empty() {
        check_external_address(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn host_name(text: &str) -> Result<String, String> {
    let text = input::clean(text);
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    if text.chars().all(allowed) || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("expected a plain host name, such as node.example".to_owned())
    }
}

/// A TOML value that is either one string or an array of strings.
#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected a string, or an array of strings such as [\"host:port\"]"
)]
enum Texts {
    One(String),
    Many(Vec<String>),
}

fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Vec<String>>, D::Error> {
    let texts = match Texts::deserialize(deserializer)? {
        Texts::One(text) => vec![text],
        Texts::Many(texts) => texts,
    };
    let entries = texts.iter().flat_map(|text| text.split(','));
    let entries = entries.map(input::clean).filter(|entry| !entry.is_empty());
    Ok(Some(entries.map(str::to_owned).collect()))
}

/// The configuration file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The file cannot be read.
    #[error("cannot read configuration file {}: {source}", .path.display())]
    Unreadable {
        /// The configuration file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is not valid TOML, or has an unknown key or an invalid value.
    #[error("invalid configuration file {}: {reason}", .path.display())]
    Wrong {
        /// The configuration file.
        path: PathBuf,
        /// The parser's message, with the line.
        reason: String,
    },
}

impl Settings {
    /// Reads a configuration file. Relative paths in it are resolved against the file's directory.
    ///
    /// # Errors
    /// [`SettingsError`] if the file is unreadable or invalid.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        Self::read_all(path).map(|(settings, _)| settings)
    }

    /// Like [`Self::read`], but also returns the file's other settings.
    pub(crate) fn read_all(path: &Path) -> Result<(Self, ExtendedSettings), SettingsError> {
        let text = read_small_file(path).map_err(|source| SettingsError::Unreadable {
            path: path.to_owned(),
            source,
        })?;
        let (mut settings, extended) = parse(&text).map_err(|reason| SettingsError::Wrong {
            path: path.to_owned(),
            reason,
        })?;
        let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
        settings
            .chain
            .take_if(|chain| input::clean(chain).is_empty());
        let base = path.with_file_name("");
        let beside = |file: &Path| base.join(input::expand_home(file, &base));
        settings.network_key_file = settings.network_key_file.as_deref().map(beside);
        settings.chain = settings
            .chain
            .map(|chain| match chain_choice(&chain, &base) {
                name if name == "dev" || name == "regtest" => name,
                file => base.join(file).to_string_lossy().into_owned(),
            });
        Ok((settings, extended))
    }

    /// Fills the unset fields of `self` from `other`.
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
            peer: non_empty(self.peer).or(other.peer),
            bootnode: non_empty(self.bootnode).or(other.bootnode),
            no_mdns: self.no_mdns.or(other.no_mdns),
            listen: self.listen.or(other.listen),
            external_address: non_empty(self.external_address).or(other.external_address),
            quic: self.quic.or(other.quic),
            kademlia: self.kademlia.or(other.kademlia),
            network_key_file: self.network_key_file.or(other.network_key_file),
            minimum_chain_work: self.minimum_chain_work.or(other.minimum_chain_work),
            rpc_listen: self.rpc_listen.or(other.rpc_listen),
            rpc_auth: non_empty(self.rpc_auth).or(other.rpc_auth),
            explorer_listen: self.explorer_listen.or(other.explorer_listen),
            allow_host: non_empty(self.allow_host).or(other.allow_host),
            port_offset: self.port_offset.or(other.port_offset),
        }
    }
}

/// Parses a configuration file, and gives each key to the struct that defines it.
fn parse(text: &str) -> Result<(Settings, ExtendedSettings), String> {
    let describe = |error| input::toml_error(text, &error);
    let document = DeTable::parse(text).map_err(describe)?;
    let span = document.span();
    let mut parts =
        [keys_of::<Settings>(), keys_of::<ExtendedSettings>()].map(|keys| (keys, DeTable::new()));
    parts[0]
        .0
        .extend(["chain", "log-level", "log-format"].map(str::to_owned));
    for (key, value) in document.into_inner() {
        let name: &str = key.get_ref();
        let Some((_, table)) = parts
            .iter_mut()
            .find(|(keys, _)| keys.iter().any(|key| key == name))
        else {
            return Err(format!(
                "{}: unknown key; keys are the flags of `quarry up` without the leading dashes, such as no-mine = true",
                input::position(text, key.span().start)
            ));
        };
        table.insert(key, value);
    }
    let [basic, extended] =
        parts.map(|(_, table)| toml::de::Deserializer::from(Spanned::new(span.clone(), table)));
    Ok((
        Settings::deserialize(basic).map_err(describe)?,
        ExtendedSettings::deserialize(extended).map_err(describe)?,
    ))
}

/// Returns the names of the flags that `A` defines.
fn keys_of<A: clap::Args>() -> Vec<String> {
    let command = A::augment_args(clap::Command::new("settings"));
    let flags = command.get_arguments().filter_map(clap::Arg::get_long);
    flags.map(str::to_owned).collect()
}

/// Removes the empty strings from a list. Returns `None` if no entry remains.
fn non_empty(list: Option<Vec<String>>) -> Option<Vec<String>> {
    let mut list = list?;
    list.retain(|text| !text.is_empty());
    (!list.is_empty()).then_some(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn higher_priority_source_wins() {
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
        for (text, addresses) in [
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
            assert_eq!(read, addresses);
        }
        for text in ["peer = \"a:1\"", "peer = [\"a:1\"]"] {
            let settings: Settings = toml::from_str(text).unwrap();
            assert_eq!(settings.peer.as_deref(), Some(&["a:1".to_owned()][..]));
        }
    }

    #[test]
    fn list_of_empty_strings_counts_as_unset() {
        let empty = Settings {
            peer: Some(vec![String::new()]),
            ..Settings::default()
        };
        let file: Settings = toml::from_str("peer = \"a:1\"").unwrap();
        assert_eq!(empty.clone().or(file.clone()), file);
        assert_eq!(empty.or(Settings::default()), Settings::default());
    }

    // The selected network must not depend on the working directory.
    #[test]
    fn relative_paths_resolve_against_the_config_file() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let path = tmp.path().join("quarry.toml");
        for (text, chain) in [
            ("chain = \"regtest\"", "regtest".into()),
            ("chain = \"own.toml\"", tmp.path().join("own.toml")),
            ("chain = \"/own.toml\"", "/own.toml".into()),
        ] {
            fs::write(&path, format!("{text}\nnetwork-key-file = \"key\"")).unwrap();
            let settings = Settings::read(&path).unwrap();
            assert_eq!(settings.chain.map(PathBuf::from), Some(chain));
            assert_eq!(settings.network_key_file, Some(tmp.path().join("key")));
        }
    }

    #[test]
    fn invalid_config_error_names_the_file_and_the_problem() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let path = tmp.path().join("quarry.toml");
        for (text, named) in [
            ("prot-offset = 5", "prot-offset"),
            ("threads = 0", "from 1 to 1024"),
            ("threads = 100000", "from 1 to 1024"),
            ("cpu-share = 25", "such as 0.25"),
            ("miner-nice = 20", "0 (normal priority) to 19"),
            ("minimum-chain-work = \"much\"", "hexadecimal"),
            ("miner-kernel = \"abacus\"", "expected one of sha2"),
            ("rpc-listen = \"here\"", "IP:PORT"),
            ("listen = [\"0.0.0.0\", \"here\"]", "IP:PORT"),
            ("peer = 5", "array of strings"),
            ("no-mine = ", "line 1"),
            ("quic = true\nhash-rate = 'fast'", "line 2"),
            ("allow-peer = ['anyone']", "anyone"),
        ] {
            fs::write(&path, text).unwrap();
            let error = Settings::read(&path).unwrap_err().to_string();
            assert!(
                error.contains("quarry.toml") && error.contains(named),
                "{error}"
            );
        }
    }

    #[test]
    fn ordinary_spellings_equal_the_clean_form() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let read = |text: &str| {
            let path = tmp.path().join("quarry.toml");
            fs::write(&path, text).unwrap();
            Settings::read(&path).unwrap()
        };
        let key = std::env::home_dir().expect("a home directory").join("key");
        for (written, clean) in [
            ("\u{feff}peer = 'a:1, b:2,'\r\n", "peer = ['a:1', 'b:2']"),
            ("chain = ''", ""),
            ("rpc-listen = 9000", "rpc-listen = '9000'"),
            (
                "listen = [9000, 'localhost, ::1']",
                "listen = ['9000', '127.0.0.1', '::1']",
            ),
            ("chain = 'Regtest '", "chain = 'regtest'"),
            (
                "network-key-file = '~/key'",
                &format!("network-key-file = {key:?}"),
            ),
        ] {
            assert_eq!(read(written), read(clean), "{written}");
        }
    }

    #[test]
    fn one_file_holds_basic_and_extended_settings() {
        let text = "port-offset = 5\nhash-rate = 1000\nallow-peer = 'none'\nmax-tx-fee = 0.5\n\
            link = '*,latency=200ms,jitter=10ms'";
        let (settings, extended) = parse(text).unwrap();
        assert_eq!(settings.port_offset, Some(5));
        assert_eq!(extended.hash_rate, Some("1000".parse().unwrap()));
        assert_eq!(extended.max_tx_fee().to_string(), "0.5");
        let controls = extended.controls();
        assert_eq!(
            (
                controls.allowed.map(|list| list.len()),
                controls.links.len()
            ),
            (Some(1), 1)
        );
        assert!(ExtendedSettings::default().controls().allowed.is_none());
    }
}
