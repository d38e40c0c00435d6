//! Turns the flags of `network` into the configuration of a lab, and starts it.
//!
//! A lab is a network of real or simulated nodes with a web dashboard. Its shape comes from the
//! flags or from a scenario file. In a class, each student who joins from a browser also gets a
//! node.

use std::env;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use quarry_core::util::input::clean;
use quarry_core::util::units::format_duration;
use quarry_lab::class::{ClassSettings, DEFAULT_SIZE};
use quarry_lab::dashboard::{Access, Ticket};
use quarry_lab::nodes::{NodeSource, ProcessOptions, Reset};
use quarry_lab::session::{Materials, SessionConfig, Source};
use quarry_sim::model::chain::{CLASS_CHAIN, ChainParameters, Retargeting, lab_chain};
use quarry_sim::model::config::{self, BackendKind, LabConfig, LabNodeConfig, Model};
use quarry_sim::model::desired::DesiredState;
use quarry_sim::model::names::default_name;
use quarry_sim::model::topology::Topology;
use quarry_sim::model::values::LinkShape;
use quarry_sim::scenario::Scenario;

use super::terminal;
use crate::cli::args::NetworkArgs;
use crate::cli::args::network::LabArgs;
use crate::cli::context::Context;
use crate::cli::detach::Caller;
use crate::cli::error::{CliError, CliResult, Context as _};

/// The variable with the dashboard's access token. Without it, the token is random.
const TOKEN_VARIABLE: &str = "QUARRY_DASHBOARD_TOKEN";
const TOKEN_LENGTHS: RangeInclusive<usize> = 16..=128;
const DEFAULT_NODES: usize = 3;
const DEFAULT_SEED: u64 = 1;
/// Default simulated seconds per real second.
const DEFAULT_SPEED: f64 = 1.0;
/// The default block time of a class, and the target spacing of its stored chain.
const CLASS_BLOCK_TIME: Duration = Duration::from_secs(10);
/// Default payments per second.
const DEFAULT_TRAFFIC: f64 = 1.0;
/// The longest coinbase maturity, in blocks, with which random payments are on by default. The
/// payments spend block rewards, so the lab first mines this many blocks without being asked.
const MAX_MATURITY_FOR_DEFAULT_TRAFFIC: u32 = 10;

/// Runs `network` without a subcommand, until the lab is stopped.
pub(super) fn run(context: &Context, args: &NetworkArgs, caller: Option<Caller>) -> CliResult {
    let flags = &args.lab;
    if flags.scenario.is_some() && context.settings.chain.is_some() {
        return Err(CliError::usage(
            "--scenario creates a chain of its own and cannot be combined with --chain",
        ));
    }
    let backend = if args.simulate { BackendKind::Simulator } else { BackendKind::Nodes };
    let scenario = scenario(flags, backend)?;
    let is_class = args.class.class || args.class.class_name.is_some();
    let class_network = if is_class { Some(class_config(context, flags)?) } else { None };
    let config = match (&scenario, &class_network) {
        (Some(scenario), _) => scenario.config.clone(),
        (None, Some(config)) => config.clone(),
        (None, None) => config(context, flags, backend)?,
    };
    DesiredState::initial(&config).map_err(CliError::usage)?;

    let source = match backend {
        BackendKind::Simulator => {
            Source::Simulator { speed: args.speed.map_or(DEFAULT_SPEED, |speed| speed.0) }
        }
        BackendKind::Nodes => Source::Nodes(NodeSource::Processes(ProcessOptions {
            free_ports: flags.dashboard_listen.is_some_and(|listen| listen.port == Some(0)),
            reset: args.fresh.then_some(if is_class { Reset::Class } else { Reset::Lab }),
            log_level: context.settings.log_level.clone(),
        })),
    };
    let mut session = session_config(flags, access(flags)?, config, source, scenario);
    if let Some(directory) = &args.lessons {
        session.materials = Materials::load(directory, backend).map_err(CliError::usage)?;
    }
    if is_class {
        let url = &args.class.class_url;
        session.home = class_network;
        session.listen.ip.get_or_insert(Ipv4Addr::UNSPECIFIED.into());
        session.access.hosts.extend(url.iter().map(|url| url.host.clone()));
        session.class = Some(ClassSettings {
            name: args.class.class_name.clone().unwrap_or_default(),
            size: args.class.class_size.unwrap_or(DEFAULT_SIZE),
            url: url.clone(),
            per_address: args.class.class_per_address,
        });
    }
    terminal::run(context, flags, session, caller)
}

/// Returns the network of a class. Its chain is the same for every block time, so that the students
/// keep their coins if the teacher changes that.
fn class_config(context: &Context, flags: &LabArgs) -> CliResult<LabConfig> {
    if context.settings.chain.is_some() {
        return Err(CliError::usage(
            "--class creates a chain of its own and cannot be combined with --chain",
        ));
    }
    let chain = lab_chain(CLASS_CHAIN, CLASS_BLOCK_TIME, ChainParameters::default())?;
    Ok(LabConfig {
        block_time: flags.block_time.or(Some(CLASS_BLOCK_TIME)),
        // The payments on the dashboard should be the students' own.
        traffic: flags.traffic.map_or(0.0, |rate| rate.0),
        ..config_on(chain, flags, DEFAULT_NODES, BackendKind::Nodes)?
    })
}

/// Reads who may use the dashboard.
pub(super) fn access(flags: &LabArgs) -> CliResult<Access> {
    let hosts = flags.allow_host.iter().map(|name| clean(name).to_owned());
    Ok(Access { token: token()?, hosts: hosts.collect(), ticket: Ticket::default() })
}

/// Assembles the configuration of a lab's session, without a class or additional lessons.
pub(super) fn session_config(
    flags: &LabArgs,
    access: Access,
    config: LabConfig,
    source: Source,
    scenario: Option<Scenario>,
) -> SessionConfig {
    SessionConfig {
        home: scenario.is_none().then(|| config.clone()),
        class: None,
        materials: Materials::default(),
        config,
        source,
        scenario,
        listen: flags.dashboard_listen.unwrap_or_default(),
        access,
    }
}

/// Loads the scenario of `--scenario`, if that flag is given.
pub(super) fn scenario(args: &LabArgs, backend: BackendKind) -> CliResult<Option<Scenario>> {
    let Some(name) = &args.scenario else {
        return Ok(None);
    };
    let seed = args.seed.map(|seed| ("network.seed".to_owned(), seed.to_string()));
    Scenario::load(name, seed.as_slice(), &args.strategies.programs(), backend)
        .map(Some)
        .map_err(CliError::usage)
}

/// Returns the configuration that the flags describe.
fn config(context: &Context, args: &LabArgs, backend: BackendKind) -> CliResult<LabConfig> {
    let chain = match args.block_time {
        Some(_) if context.settings.chain.is_some() => {
            return Err(CliError::usage(
                "--block-time creates a chain of its own and cannot be combined with --chain",
            ));
        }
        Some(block_time) => {
            let name = format!("lab-{}", format_duration(block_time).replace('.', "-"));
            lab_chain(&name, block_time, ChainParameters::default()).or_bad("--block-time")?
        }
        None => context.spec.clone(),
    };
    config_on(chain, args, DEFAULT_NODES, backend)
}

/// Returns the configuration that the flags describe on `chain`.
pub(super) fn config_on(
    chain: ChainSpec,
    args: &LabArgs,
    default_nodes: usize,
    backend: BackendKind,
) -> CliResult<LabConfig> {
    let has_shares = !args.hash_shares.is_empty();
    let count =
        args.nodes.unwrap_or(if has_shares { args.hash_shares.len() } else { default_nodes });
    let shares = if has_shares {
        config::fractions(&args.hash_shares, count).or_bad("--hash-shares")?
    } else {
        vec![1.0 / count as f64; count]
    };
    let nodes: Vec<_> = (1..)
        .zip(shares)
        .map(|(number, share)| LabNodeConfig { name: default_name(number), share })
        .collect();

    // Regtest mines only on request: its difficulty is too low to space blocks out, and continuous
    // mining would soon halve its subsidy to zero.
    let mining = !args.no_mine && !chain.is_regtest();
    let has_traffic = mining
        && chain.coinbase_maturity <= MAX_MATURITY_FOR_DEFAULT_TRAFFIC
        && chain.subsidy >= ChainSpec::dev().subsidy;
    let default_traffic = if has_traffic { DEFAULT_TRAFFIC } else { 0.0 };
    let seed = args.seed.unwrap_or(DEFAULT_SEED);

    Ok(LabConfig {
        backend,
        model: Model::default(),
        groups: config::remaining_group(&nodes, &[], 0).into_iter().collect(),
        nodes,
        topology: args.topology.clone().unwrap_or(Topology::default_for(count)),
        link: LinkShape {
            latency: args.latency.map_or(Duration::ZERO, |delay| delay.0),
            ..LinkShape::default()
        },
        links: Vec::new(),
        placement: None,
        chain,
        retargeting: Retargeting::None,
        block_time: args.block_time,
        mining,
        traffic: args.traffic.map_or(default_traffic, |rate| rate.0),
        seed,
        topology_seed: seed,
        allow_disconnected: false,
    })
}

/// Reads the dashboard's token from the environment. The error does not repeat it.
fn token() -> CliResult<Option<String>> {
    let text = env::var_os(TOKEN_VARIABLE).unwrap_or_default();
    let text = text.to_string_lossy();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    match clean(&text) {
        "" => Ok(None),
        token if TOKEN_LENGTHS.contains(&token.len()) && token.chars().all(is_allowed) => {
            Ok(Some(token.to_owned()))
        }
        _ => Err(CliError::usage(format!(
            "{TOKEN_VARIABLE} must have 16 to 128 letters, digits, hyphens or underscores"
        ))),
    }
}
