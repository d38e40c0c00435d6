//! Node settings. In decreasing priority, they come from flags, environment variables, the
//! configuration file and defaults.
//!
//! Each field of [`NodeSettings`] defines a flag, its environment variable, its help text and its
//! key in the file. The key is the flag's name without the leading dashes. `quarry up --help` lists
//! the flags in the order of the fields.

use std::io;
use std::path::{self, Path, PathBuf};

use clap::Args;
use clap::builder::BoolishValueParser;
use quarry_core::primitives::{Amount, Work};
use quarry_core::util::input;
use quarry_explorer::{BroadcastPolicy, CorsOrigin};
use quarry_miner::{AutoMining, CpuShare, HashRate, Kernel, Niceness, ThreadCount};
use quarry_network::{AllowedPeer, Controls, LinkRule};
use quarry_wallet::default_max_fee;
use serde::Deserialize;
use toml::de::DeTable;

use super::mining_request::MiningRequest;
use super::ports::ListenAt;
use super::small_file::read_small_file;
use super::values::{
    self, AccountCount, BlockTime, cleaned, external_address, host_name, peer_address, texts,
    thread_count,
};
use crate::datadir::chain_choice;
use crate::telemetry::LogFormat;

const MINING: &str = "Mining";
const PEERS: &str = "Peers";
const INTERFACES: &str = "Interfaces";
const WALLET: &str = "Wallet";
const REGTEST: &str = "Regtest";

/// The keys of the configuration file whose flags are global, and so are defined by the CLI.
const GLOBAL_KEYS: [&str; 3] = ["chain", "log-level", "log-format"];

/// The settings from one source. A field that is `None` falls through to the next source.
#[derive(Debug, Clone, Default, Deserialize, Args)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct NodeSettings {
    /// What the mining flags ask for. This field comes first, because clap removes each flag from
    /// its matches when it fills that flag's field.
    #[command(flatten)]
    #[serde(skip)]
    pub mining_request: MiningRequest,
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
    /// Do not mine [default on regtest, unless --threads, --hash-rate or --mining-address is given,
    /// and for a guest of a paced network, unless the command line has a mining flag]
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
    /// Mine at this many hashes per second, also on regtest; 0 starts the miner paused [default: as
    /// fast as possible]
    #[arg(long, help_heading = MINING, env = "QUARRY_HASH_RATE", value_name = "RATE",
        value_parser = cleaned::<HashRate>, allow_negative_numbers = true)]
    #[serde(deserialize_with = "values::some")]
    pub hash_rate: Option<HashRate>,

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
    /// [default: 0.0.0.0:7667, and IPv6 too on a network without IPv4]
    #[arg(long, help_heading = PEERS, env = "QUARRY_LISTEN", value_delimiter = ',', value_name = "IP:PORT")]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub listen: Option<Vec<ListenAt>>,
    /// Address for peers and for the invitation, for example behind NAT: HOST:PORT or a multiaddr;
    /// may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_EXTERNAL_ADDRESS", value_delimiter = ',',
        value_parser = external_address, value_name = "ADDRESS")]
    #[serde(deserialize_with = "texts")]
    pub external_address: Option<Vec<String>>,
    /// Make the router forward the P2P port to this node with UPnP, so that anyone on the Internet
    /// can connect
    #[arg(long, help_heading = PEERS, env = "QUARRY_UPNP", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub upnp: Option<bool>,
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
    /// Connect only with these peers: a peer ID, or a multiaddr ending in /p2p/ID to also dial it;
    /// `none` isolates the node; may be repeated
    #[arg(long, help_heading = PEERS, env = "QUARRY_ALLOW_PEER", value_name = "ID|MULTIADDR|none",
        value_delimiter = ',', value_parser = cleaned::<AllowedPeer>)]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub allow_peer: Option<Vec<AllowedPeer>>,
    /// Delay or throttle what this node sends to a peer ID or to all (*), as in
    /// '*,latency=200ms,jitter=10ms,bandwidth=1mbit'; may be repeated, or separated by ';'
    #[arg(long, help_heading = PEERS, env = "QUARRY_LINK", value_name = "RULE",
        value_delimiter = ';', value_parser = cleaned::<LinkRule>)]
    #[serde(deserialize_with = "values::list::<';', _, _>")]
    pub link: Option<Vec<LinkRule>>,

    /// JSON-RPC listen address [default: 127.0.0.1:7668]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_LISTEN", value_name = "IP:PORT")]
    pub rpc_listen: Option<ListenAt>,
    /// RPC credentials from `quarry rpc-auth USER`, accepted in addition to the cookie; may be
    /// repeated
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_RPC_AUTH", value_delimiter = ',', value_name = "USER:SALT$HASH",
        hide_env_values = true, value_parser = cleaned::<String>)]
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
    /// Name that the explorer shows for this node [default: the end of its peer ID]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_NODE_NAME", value_name = "NAME")]
    pub node_name: Option<String>,
    /// Web origin, such as http://localhost:5173, whose pages may use the Esplora API; '*' lets
    /// every page read it; may be repeated
    #[allow(rustdoc::bare_urls, reason = "the comment is help text")]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ESPLORA_CORS", value_name = "ORIGIN",
        value_delimiter = ',', value_parser = cleaned::<CorsOrigin>)]
    #[serde(deserialize_with = "values::list::<',', _, _>")]
    pub esplora_cors: Option<Vec<CorsOrigin>>,
    /// Clients that may broadcast through the Esplora API: loopback, all or none [default:
    /// loopback]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_ESPLORA_BROADCAST", value_name = "WHO",
        value_parser = cleaned::<BroadcastPolicy>)]
    #[serde(deserialize_with = "values::some")]
    pub esplora_broadcast: Option<BroadcastPolicy>,
    /// Give every client of the explorer up to this many coins per request, from the selected
    /// wallet [default: 0, which is off]
    #[arg(long, help_heading = INTERFACES, env = "QUARRY_FAUCET", value_name = "COINS",
        value_parser = cleaned::<Amount>)]
    #[serde(deserialize_with = "values::some")]
    pub faucet: Option<Amount>,

    /// Highest fee that a wallet transaction may pay [default: 0.1]
    #[arg(long, help_heading = WALLET, env = "QUARRY_MAX_TX_FEE", value_name = "COINS",
        value_parser = cleaned::<Amount>)]
    #[serde(deserialize_with = "values::some")]
    pub max_tx_fee: Option<Amount>,

    /// Give spendable coins to N accounts of a public test phrase, and print their addresses and
    /// keys; with --ephemeral they are also the default wallet
    #[arg(long, help_heading = REGTEST, env = "QUARRY_FUND", value_name = "N",
        value_parser = cleaned::<AccountCount>)]
    #[serde(deserialize_with = "values::some")]
    pub fund: Option<AccountCount>,
    /// Mine a block at this interval, such as 1s or 200ms; 0 turns it off
    #[arg(long, help_heading = REGTEST, env = "QUARRY_BLOCK_TIME", value_name = "TIME",
        value_parser = cleaned::<BlockTime>)]
    #[serde(deserialize_with = "values::some")]
    pub block_time: Option<BlockTime>,
    /// Mine a block whenever a transaction enters the mempool
    #[arg(long, help_heading = REGTEST, env = "QUARRY_AUTOMINE", value_parser = BoolishValueParser::new(), value_name = "BOOL",
        num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    pub automine: Option<bool>,
    /// Also accept this RPC user, with --rpc-password and --ephemeral; other nodes use --rpc-auth
    #[arg(long, help_heading = REGTEST, env = "QUARRY_REGTEST_RPC_USER", value_name = "USER")]
    pub rpc_user: Option<String>,
    /// Password of --rpc-user; other users of this machine can read it in the process list
    #[arg(long, help_heading = REGTEST, env = "QUARRY_REGTEST_RPC_PASSWORD", value_name = "PASSWORD",
        hide_env_values = true, allow_hyphen_values = true)]
    pub rpc_password: Option<String>,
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
    Invalid {
        /// The configuration file.
        path: PathBuf,
        /// The parser's message, with the line.
        reason: String,
    },
}

impl NodeSettings {
    /// Reads a configuration file. Relative paths in it are resolved against the file's directory.
    ///
    /// # Errors
    /// [`SettingsError`] if the file is unreadable or invalid.
    pub fn read(path: &Path) -> Result<Self, SettingsError> {
        Self::read_with(path, parse)
    }

    /// Like `read`, but skips the lines that are invalid on their own. Returns `None` if the file
    /// is unreadable or its `chain` line is invalid: without that line, a command would select the
    /// default network, and so reach the wrong node.
    pub fn read_valid_lines(path: &Path) -> Option<Self> {
        Self::read_with(path, parse_valid_lines).ok()
    }

    fn read_with(
        path: &Path,
        parse: fn(&str) -> Result<Self, String>,
    ) -> Result<Self, SettingsError> {
        let text = read_small_file(path)
            .map_err(|source| SettingsError::Unreadable { path: path.to_owned(), source })?;
        let mut settings = parse(&text)
            .map_err(|reason| SettingsError::Invalid { path: path.to_owned(), reason })?;
        settings.chain.take_if(|chain| input::clean(chain).is_empty());
        let absolute = path::absolute(path).unwrap_or_else(|_| path.to_owned());
        settings.resolve_paths(&absolute.with_file_name(""));
        Ok(settings)
    }

    /// Resolves relative paths against the directory `base`.
    fn resolve_paths(&mut self, base: &Path) {
        if let Some(file) = &mut self.network_key_file {
            *file = base.join(input::expand_home(file, base));
        }
        if let Some(chain) = &mut self.chain {
            let choice = chain_choice(chain, base);
            *chain = match choice.as_str() {
                "dev" | "regtest" => choice,
                file => base.join(file).to_string_lossy().into_owned(),
            };
        }
    }

    /// Fills the unset fields of `self` from `other`, a source of lower priority. `mining_request`
    /// is always that of `self`, because only the command line can set it.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            mining_request: self.mining_request,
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
            hash_rate: self.hash_rate.or(other.hash_rate),
            peer: non_empty(self.peer).or(other.peer),
            bootnode: non_empty(self.bootnode).or(other.bootnode),
            no_mdns: self.no_mdns.or(other.no_mdns),
            listen: self.listen.or(other.listen),
            external_address: non_empty(self.external_address).or(other.external_address),
            upnp: self.upnp.or(other.upnp),
            quic: self.quic.or(other.quic),
            kademlia: self.kademlia.or(other.kademlia),
            network_key_file: self.network_key_file.or(other.network_key_file),
            minimum_chain_work: self.minimum_chain_work.or(other.minimum_chain_work),
            allow_peer: self.allow_peer.or(other.allow_peer),
            link: self.link.or(other.link),
            rpc_listen: self.rpc_listen.or(other.rpc_listen),
            rpc_auth: non_empty(self.rpc_auth).or(other.rpc_auth),
            explorer_listen: self.explorer_listen.or(other.explorer_listen),
            allow_host: non_empty(self.allow_host).or(other.allow_host),
            port_offset: self.port_offset.or(other.port_offset),
            node_name: self.node_name.or(other.node_name),
            esplora_cors: self.esplora_cors.or(other.esplora_cors),
            esplora_broadcast: self.esplora_broadcast.or(other.esplora_broadcast),
            faucet: self.faucet.or(other.faucet),
            max_tx_fee: self.max_tx_fee.or(other.max_tx_fee),
            fund: self.fund.or(other.fund),
            block_time: self.block_time.or(other.block_time),
            automine: self.automine.or(other.automine),
            rpc_user: self.rpc_user.or(other.rpc_user),
            rpc_password: self.rpc_password.or(other.rpc_password),
        }
    }

    /// Returns the initial list of allowed peers, and the latency and bandwidth limits of links.
    pub(crate) fn controls(&self) -> Controls {
        Controls { allowed: self.allow_peer.clone(), links: self.link.clone().unwrap_or_default() }
    }

    /// Returns the number of test accounts to fund.
    pub fn test_accounts(&self) -> u32 {
        self.fund.map_or(0, |AccountCount(count)| count)
    }

    /// Returns when the node mines blocks by itself, apart from the CPU miner.
    pub(crate) fn auto_mining(&self) -> AutoMining {
        AutoMining {
            block_time: self.block_time.and_then(|BlockTime(interval)| interval),
            automine: self.automine.unwrap_or(false),
            payout: None,
        }
    }

    /// Returns a flag in use that works only on regtest.
    pub fn regtest_flag(&self) -> Option<&'static str> {
        let auto = self.auto_mining();
        let flags = [
            ("--fund", self.test_accounts() > 0),
            ("--block-time", auto.block_time.is_some()),
            ("--automine", auto.automine),
            ("--rpc-user", self.rpc_user.is_some()),
            ("--rpc-password", self.rpc_password.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_used)| is_used.then_some(flag))
    }

    /// Returns the highest fee that a wallet transaction may pay.
    pub fn max_tx_fee(&self) -> Amount {
        self.max_tx_fee.unwrap_or_else(default_max_fee)
    }
}

/// Parses the text of a configuration file.
fn parse(text: &str) -> Result<NodeSettings, String> {
    let describe = |error| input::toml_error(text, &error);
    let syntax_hint =
        "; a key may appear once, and text needs quotes, as in peer = \"192.0.2.7:7667\"";
    let document = DeTable::parse(text).map_err(|error| describe(error) + syntax_hint)?;
    check_keys(text, document.get_ref())?;
    NodeSettings::deserialize(toml::de::Deserializer::from(document)).map_err(describe)
}

/// Parses each line of a configuration file separately, and skips the invalid ones. Fails only if the
/// line `chain` is invalid.
fn parse_valid_lines(text: &str) -> Result<NodeSettings, String> {
    let mut settings = NodeSettings::default();
    for line in text.lines() {
        let from_line = match parse(line) {
            Ok(from_line) => from_line,
            Err(reason) if line.trim_start().starts_with("chain") => return Err(reason),
            Err(_) => NodeSettings::default(),
        };
        settings = settings.or(from_line);
    }
    Ok(settings)
}

/// Rejects an unknown key with a short hint. Serde's own message would list every key.
fn check_keys(text: &str, document: &DeTable<'_>) -> Result<(), String> {
    let command = NodeSettings::augment_args(clap::Command::new("up"));
    let flags = command.get_arguments().filter_map(clap::Arg::get_long);
    let known: Vec<&str> = flags.chain(GLOBAL_KEYS).collect();
    let is_known = |key: &str| known.contains(&key);
    match document.keys().find(|key| !is_known(key.get_ref())) {
        None => Ok(()),
        Some(key) => Err(format!(
            "{}: unknown key; keys are the flags of `quarry up` without the leading dashes, such \
             as no-mine = true, except detach, ephemeral, join and most global options",
            input::position(text, key.span().start)
        )),
    }
}

/// Removes the empty strings from a list. Returns `None` if no entry remains.
fn non_empty(list: Option<Vec<String>>) -> Option<Vec<String>> {
    let mut list = list?;
    list.retain(|text| !text.is_empty());
    (!list.is_empty()).then_some(list)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn higher_priority_source_wins() {
        let flags = NodeSettings { port_offset: Some(10), ..NodeSettings::default() };
        let file: NodeSettings =
            toml::from_str("port-offset = 5\nno-mine = true\nrpc-listen = \"0.0.0.0\"").unwrap();
        let both = flags.or(file);
        assert_eq!((both.port_offset, both.no_mine), (Some(10), Some(true)));
        assert_eq!(both.rpc_listen.unwrap().to_string(), "0.0.0.0");
        assert_eq!(both.threads, None);
        for (text, addresses) in [
            ("listen = \"[::1]:5\"", vec!["[::1]:5"]),
            ("listen = [\"0.0.0.0:5\", \"::\"]", vec!["0.0.0.0:5", "::"]),
        ] {
            let settings: NodeSettings = toml::from_str(text).unwrap();
            let read: Vec<_> = settings.listen.unwrap().iter().map(ToString::to_string).collect();
            assert_eq!(read, addresses);
        }
        for text in ["peer = \"a:1\"", "peer = [\"a:1\"]"] {
            let settings: NodeSettings = toml::from_str(text).unwrap();
            assert_eq!(settings.peer.as_deref(), Some(&["a:1".to_owned()][..]));
        }
    }

    #[test]
    fn list_of_empty_strings_counts_as_unset() {
        let empty = NodeSettings { peer: Some(vec![String::new()]), ..NodeSettings::default() };
        let file: NodeSettings = toml::from_str("peer = \"a:1\"").unwrap();
        assert_eq!(empty.clone().or(file).peer, Some(vec!["a:1".to_owned()]));
        assert_eq!(empty.or(NodeSettings::default()).peer, None);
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
            let settings = NodeSettings::read(&path).unwrap();
            assert_eq!(settings.chain.map(PathBuf::from), Some(chain));
            assert_eq!(settings.network_key_file, Some(tmp.path().join("key")));
        }
    }

    #[test]
    fn invalid_config_error_names_the_file_and_the_problem() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let path = tmp.path().join("quarry.toml");
        for (text, named) in [
            ("prot-offset = 5", "(`prot-offset = 5`): unknown key; keys are"),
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
            let error = NodeSettings::read(&path).unwrap_err().to_string();
            assert!(error.contains("quarry.toml") && error.contains(named), "{error}");
        }
    }

    #[test]
    fn ordinary_spellings_equal_the_clean_form() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let read = |text: &str| {
            let path = tmp.path().join("quarry.toml");
            fs::write(&path, text).unwrap();
            format!("{:?}", NodeSettings::read(&path).unwrap())
        };
        let key = std::env::home_dir().expect("a home directory").join("key");
        for (written, clean) in [
            ("\u{feff}peer = 'a:1, b:2,'\r\n", "peer = ['a:1', 'b:2']"),
            ("chain = ''", ""),
            ("rpc-listen = 9000", "rpc-listen = '9000'"),
            ("listen = [9000, 'localhost, ::1']", "listen = ['9000', '127.0.0.1', '::1']"),
            ("chain = 'Regtest '", "chain = 'regtest'"),
            ("network-key-file = '~/key'", &format!("network-key-file = {key:?}")),
        ] {
            assert_eq!(read(written), read(clean), "{written}");
        }
    }

    #[test]
    fn file_sets_the_hash_rate_the_fee_limit_and_the_controls() {
        let text = "port-offset = 5\nhash-rate = 1000\nallow-peer = 'none'\nmax-tx-fee = 0.5\n\
            link = '*,latency=200ms,jitter=10ms'";
        let settings = parse(text).unwrap();
        assert_eq!(settings.port_offset, Some(5));
        assert_eq!(settings.hash_rate, Some("1000".parse().unwrap()));
        assert_eq!(settings.max_tx_fee().to_string(), "0.5");
        let controls = settings.controls();
        assert_eq!(controls.allowed.map(|list| list.len()), Some(1));
        assert_eq!(controls.links.len(), 1);
        assert!(NodeSettings::default().controls().allowed.is_none());
    }
}
