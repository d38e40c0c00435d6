//! The startup summary of a node: a banner on a terminal, otherwise a log line and optionally JSON.

use std::path::{self, PathBuf};

use quarry_core::primitives::Amount;
use quarry_miner::GuestMining;
use quarry_network::Invitation;
use quarry_node::{Config, Endpoints};
use serde::Serialize;

use super::accounts::Accounts;
use crate::cli::context::Context;
use crate::cli::published;

/// The startup summary. Its serialized fields are the output of `up --json`.
#[derive(Debug, Serialize)]
pub(super) struct Summary {
    version: &'static str,
    pid: u32,
    network: String,
    chain_id: String,
    datadir: PathBuf,
    mining_address: Option<String>,
    threads: usize,
    /// The fraction of its time that each mining thread hashes.
    cpu_share: f64,
    /// The mining limit, if the node has joined a network whose miners limit their hash rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    guest: Option<GuestMining>,
    p2p: String,
    rpc: String,
    cookie: PathBuf,
    explorer: String,
    esplora: String,
    faucet: Option<Faucet>,
    stratum: Option<String>,
    peer_addresses: Vec<String>,
    /// The text with which another node joins this one, through `up --join`.
    invitation: Option<String>,
    /// A note for each default port that was in use.
    stepped_over: Vec<String>,
    /// The accounts of `--fund`.
    #[serde(flatten)]
    pub(super) funded: Option<Accounts>,
    /// The mock time with which a chain that is dated in the future starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mocktime: Option<u64>,
    /// Describes the blocks that are mined on a timer or for each transaction, if there are any.
    #[serde(skip)]
    auto_mining: Option<String>,
    /// The command that shows all that the banner leaves out.
    #[serde(skip)]
    status_command: String,
    /// Whether the node has a list of allowed peers.
    #[serde(skip)]
    is_restricted: bool,
    /// Notes for the user, such as how to reach an explorer inside a container.
    #[serde(skip)]
    notes: Vec<String>,
    /// Whether `--upnp` has found no external address.
    #[serde(skip)]
    pub(super) has_upnp_failed: bool,
    /// For a private network, the pre-shared key file that another node needs.
    #[serde(skip)]
    network_key: Option<PathBuf>,
}

/// The faucet of `--faucet`.
#[derive(Debug, Serialize)]
struct Faucet {
    url: String,
    /// The name of the wallet that pays, which is empty for the default wallet. It is `None` on
    /// regtest, whose faucet has a key of its own.
    wallet: Option<String>,
    /// The most coins per request.
    #[serde(skip)]
    cap: Amount,
}

impl Faucet {
    fn describe(&self) -> String {
        format!("{} ({})", published::url(&self.url), self.terms())
    }

    /// Says how much the faucet pays, and whose coins.
    fn terms(&self) -> String {
        let wallet = match self.wallet.as_deref() {
            None => return "from regtest's own key".to_owned(),
            Some("") => "the default wallet".to_owned(),
            Some(name) => format!("the wallet '{name}'"),
        };
        format!("up to {} per request, from {wallet}", self.cap)
    }
}

impl Summary {
    /// Builds the summary of a node that has just started.
    pub(super) fn new(
        context: &Context,
        config: &Config,
        endpoints: &Endpoints,
        peer_addresses: Vec<String>,
    ) -> Self {
        let explorer = Endpoints::local(endpoints.explorer);
        let spec = &config.spec;
        Self {
            version: env!("CARGO_PKG_VERSION"),
            pid: std::process::id(),
            network: spec.name.clone(),
            chain_id: spec.chain_id().to_string(),
            datadir: config.datadir.path().to_owned(),
            mining_address: config.mine_to.map(|hash| context.address_of(hash).to_string()),
            threads: config.threads.get().get(),
            cpu_share: config.cpu_share.get(),
            guest: config.guest,
            p2p: endpoints.p2p.to_string(),
            rpc: endpoints.rpc.to_string(),
            cookie: context.network().cookie_file(),
            explorer: format!("http://{explorer}/"),
            esplora: format!("http://{explorer}/api"),
            faucet: config.faucet.map(|cap| Faucet {
                url: format!("http://{explorer}/faucet"),
                wallet: (!spec.is_regtest()).then(|| config.faucet_wallet.clone()),
                cap,
            }),
            stratum: endpoints.stratum.map(|address| address.to_string()),
            peer_addresses,
            stepped_over: port_notes(endpoints),
            funded: None,
            mocktime: None,
            auto_mining: config.auto_mining.describe(),
            status_command: context.command("status"),
            invitation: None,
            is_restricted: context.settings.allow_peer.is_some(),
            notes: startup_notes(context, config, endpoints),
            has_upnp_failed: false,
            network_key: config
                .network_key_file
                .clone()
                .map(|key| path::absolute(&key).unwrap_or(key)),
        }
    }

    /// Adds the node's invitation to the summary.
    pub(super) fn invite(&mut self, invitation: Option<&Invitation>) {
        self.invitation = invitation.map(ToString::to_string);
    }

    /// Returns the multiaddr to give to other nodes, preferring one that is not on loopback.
    fn peer_address(&self) -> Option<&str> {
        let is_loopback =
            |address: &str| address.contains("/127.0.0.1/") || address.contains("/::1/");
        let reachable = self.peer_addresses.iter().find(|address| !is_loopback(address));
        reachable.or(self.peer_addresses.first()).map(String::as_str)
    }

    /// Logs the summary, and a warning for each default port that was in use.
    pub(super) fn log(&self) {
        for note in &self.stepped_over {
            tracing::warn!("{note}");
        }
        for note in &self.notes {
            tracing::info!("{note}");
        }
        // The entrance's page has the addresses that work outside a network of containers.
        let is_direct = !published::is_behind_entrance();
        let faucet = self.faucet.as_ref();
        tracing::info!(
            version = self.version,
            network = self.network,
            chain_id = self.chain_id,
            datadir = %self.datadir.display(),
            mining_address = self.mining_address.as_deref().unwrap_or("off"),
            p2p = self.p2p,
            rpc = self.rpc,
            explorer = is_direct.then(|| published::url(&self.explorer)),
            faucet = faucet.map(if is_direct { Faucet::describe } else { Faucet::terms }),
            stratum = self.stratum.as_deref().unwrap_or("off"),
            peer = is_direct.then(|| self.peer_address().unwrap_or("unknown")),
            invitation = self.invitation.as_deref().filter(|_| is_direct),
            connect = published::connect_page(),
            "node is up"
        );
    }

    /// Formats the summary for the caller of `up --detach`.
    pub(super) fn detached(&self, context: &Context) -> String {
        let mut lines = self.facts();
        lines.extend([
            format!("The node runs in the background as process {}.", self.pid),
            format!("Log: {}", context.network().log_file().display()),
            format!("To stop it: {}", context.command("stop")),
        ]);
        lines.join("\n")
    }

    /// Returns the title, the table, the notes, any test accounts, and the command that shows more.
    fn facts(&self) -> Vec<String> {
        let mut lines = vec![format!("Quarry {}", self.version), String::new()];
        for (name, value) in self.rows() {
            lines.push(format!("  {name:<9} {value}"));
        }
        for note in self.stepped_over.iter().chain(&self.notes) {
            lines.push(format!("  note: {note}"));
        }
        if self.has_upnp_failed {
            lines.push(
                "  note: --upnp has failed, so the invitation works only on the LAN; \
                 the status command gives the cause"
                    .to_owned(),
            );
        }
        if let Some(time) = self.mocktime {
            lines.push(format!(
                "  note: the chain is dated in the future, so the mock time is set to {time}"
            ));
        }
        if let Some(funded) = &self.funded {
            lines.push(String::new());
            lines.extend(funded.lines());
        }
        lines.push(String::new());
        lines.push(format!("For more, run: {}", self.status_command));
        lines
    }

    /// Returns the names and values of the settings and addresses that a user needs first.
    fn rows(&self) -> Vec<(&'static str, String)> {
        let mining = match &self.mining_address {
            Some(address) if self.cpu_share < 1.0 => format!(
                "to {address}, threads: {}, CPU share per thread: {}",
                self.threads, self.cpu_share
            ),
            Some(address) => format!("to {address}, threads: {}", self.threads),
            None => self.auto_mining.clone().unwrap_or_else(|| "off".to_owned()),
        };
        let mut rows = vec![
            ("network", self.network.clone()),
            ("data dir", self.datadir.display().to_string()),
            ("mining", mining),
            ("explorer", published::url(&self.explorer)),
        ];
        if let Some(faucet) = &self.faucet {
            rows.push(("faucet", faucet.describe()));
        }
        if let Some(address) = &self.stratum {
            rows.push(("Stratum", format!("stratum+tcp://{address}")));
        }
        match &self.invitation {
            Some(invitation) if !self.is_restricted => {
                rows.push(("to join", self.join_command(invitation)));
                if let Some(key) = &self.network_key {
                    rows.push(("", format!("KEY is a copy of {}", key.display())));
                }
            }
            _ => rows.push(("P2P", self.p2p.clone())),
        }
        rows
    }

    /// Returns the command with which another node joins this one.
    fn join_command(&self, invitation: &str) -> String {
        let key_flag = if self.network_key.is_some() { " --network-key-file KEY" } else { "" };
        let limit = published::invitation_limit(invitation);
        format!("quarry up{key_flag} --join {invitation}{limit}")
    }

    /// Formats the summary for an interactive terminal.
    pub(super) fn banner(&self) -> String {
        let mut lines = self.facts();
        lines.push("q or Ctrl-C stops the node.".to_owned());
        lines.push(String::new());
        lines.join("\n")
    }
}

/// Says which port each service uses whose default port was taken.
fn port_notes(endpoints: &Endpoints) -> Vec<String> {
    let mut notes = Vec::new();
    for (service, default_port) in &endpoints.busy_defaults {
        let port = match endpoints.of(*service) {
            Some(address) => address.port().to_string(),
            None => "the next free port".to_owned(),
        };
        notes.push(format!(
            "port {default_port} is in use, so the {} service uses {port}",
            service.name()
        ));
    }
    notes
}

/// Returns the notes on settings whose effect could surprise the user.
fn startup_notes(context: &Context, config: &Config, endpoints: &Endpoints) -> Vec<String> {
    let mut notes = Vec::new();
    notes.extend(published::explorer_note(endpoints.explorer));

    let mines = config.mine_to.is_some();
    if mines && config.hash_rate.is_none() && context.spec.is_regtest() {
        notes.push("without --hash-rate, regtest's reward can fall to 0 within a minute".into());
    }
    // With `--no-mine`, a rate would suggest that the node mines.
    if let Some(limit) = config.guest
        && (limit == GuestMining::Off || mines)
    {
        notes.push(limit.describe().to_owned());
    }

    let lacks_wallet = context.named_wallet().is_some() && !context.wallet_file.exists();
    if config.faucet.is_some() && !config.spec.is_regtest() && lacks_wallet {
        notes.push("the faucet's wallet does not exist, so the faucet is empty".into());
    }
    notes
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use quarry_core::consensus::ChainSpec;

    use super::*;
    use crate::cli::args::{Args, Command};

    /// Returns the banners of a terminal and of `--detach`, for the command line `words`.
    fn banners(words: &[&str]) -> [String; 2] {
        let Args { global, command, .. } = Args::try_parse_from(words).expect("valid arguments");
        let Command::Up(up) = command else { panic!("up") };
        let context = Context::new(&global, *up).expect("valid context");
        let config = super::super::config(&context).expect("valid settings");
        let address = "10.0.0.7:1".parse().expect("valid address");
        let endpoints = Endpoints {
            p2p: address,
            rpc: address,
            explorer: address,
            stratum: None,
            busy_defaults: Vec::new(),
        };
        let peer = "/ip4/10.0.0.7/tcp/1".to_owned();
        let invitation = format!("{}@{peer}", config.spec.chain_id()).parse().ok();
        let mut summary = Summary::new(&context, &config, &endpoints, vec![peer]);
        summary.invite(invitation.as_ref());
        [summary.banner(), summary.detached(&context)]
    }

    // The suggested commands must select the node's network, not the default one.
    #[test]
    fn suggested_commands_select_this_node_and_network() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let datadir = tmp.path().join("a node");
        std::fs::create_dir(&datadir).expect("create a directory");
        let own = ChainSpec { name: "mine".into(), ..ChainSpec::regtest() };
        std::fs::write(datadir.join("network.toml"), own.to_toml()).expect("write the file");
        let datadir = datadir.to_str().expect("valid UTF-8");
        for (chain, spec) in
            [(Some("dev"), ChainSpec::dev()), (Some("regtest"), ChainSpec::regtest()), (None, own)]
        {
            let mut words = vec!["quarry", "--datadir", datadir];
            words.extend(chain.iter().flat_map(|chain| ["--chain", *chain]));
            words.extend(["up", "--no-mine"]);
            let [banner, _] = banners(&words);
            let chosen = chain.map_or_else(String::new, |chain| format!(" --chain {chain}"));
            let here = format!("quarry --datadir '{datadir}'{chosen}");
            let status = format!(": {here} status\n");
            let another = format!("  quarry up --join {}@10.0.0.7:1\n", spec.chain_id());
            assert!(banner.contains(&status) && banner.contains(&another), "{banner}");
        }
    }

    #[test]
    fn default_banner_has_the_mining_address_and_the_invitation_in_twelve_lines() {
        const ADDRESS: &str = "1BitcoinEaterAddressDontSendf59kuE";
        let tmp = tempfile::tempdir().expect("create a directory");
        let datadir = tmp.path().to_str().expect("valid UTF-8");
        let invitation = format!("--join {}@10.0.0.7:1\n", ChainSpec::dev().chain_id());
        for banner in banners(&["quarry", "--datadir", datadir, "up", "--address", ADDRESS]) {
            assert!(banner.split('\n').count() <= 12, "{banner}");
            assert!(banner.contains(ADDRESS) && banner.contains(&invitation), "{banner}");
            // Whether mDNS works can change while the node runs, so only `status` can say.
            assert!(!banner.contains("mDNS"), "{banner}");
        }
    }

    #[test]
    fn join_command_includes_the_pre_shared_key() {
        let tmp = tempfile::tempdir().expect("create a directory");
        let datadir = tmp.path().to_str().expect("valid UTF-8");
        let key = tmp.path().join("swarm.key");
        let settings = tmp.path().join("quarry.toml");
        std::fs::write(settings, "network-key-file = 'swarm.key'").expect("write the file");
        let [banner, _] = banners(&["quarry", "--datadir", datadir, "up", "--no-mine"]);
        let another = "  quarry up --network-key-file KEY --join ";
        let copy = format!("  KEY is a copy of {}\n", key.display());
        assert!(banner.contains(another) && banner.contains(&copy), "{banner}");
    }
}
