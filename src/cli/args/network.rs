//! Command-line syntax of `network`.
//!
//! The command runs a lab: a network of real or simulated nodes with a web dashboard. With
//! `network attach`, the lab instead controls nodes that are already running.

use std::ffi::OsString;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use clap::builder::RangedU64ValueParser;
use quarry_core::util::units::parse_duration;
use quarry_lab::directory::ClassName;
use quarry_lab::nodes::Target;
use quarry_node::ListenAt;
use quarry_sim::model::action::Speed;
use quarry_sim::model::limits::MAX_SIMULATED_NODES;
use quarry_sim::model::topology::Topology;
use quarry_sim::model::values::{Bandwidth, Coins, Delay, Factor, NodeRef, Percent, TrafficRate};

use super::UpArgs;
use super::class::{ClassArgs, ClassCommand};
use super::network_run::{Credentials, RunArgs};
use super::strategy::StrategyArgs;
use super::value_parsers::one_or_more;

/// The heading in the help of the flags that shape the network.
const NETWORK: &str = "The network";

/// Arguments of `network`. Without a subcommand, it starts the nodes.
#[derive(Debug, clap::Args)]
pub(crate) struct NetworkArgs {
    #[command(flatten)]
    pub(crate) lab: Box<LabArgs>,
    /// First delete the chains and wallets of this data directory's previous lab or, with --class,
    /// its stored class
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Run a model of the network in simulated time, instead of real nodes; it stores nothing
    #[arg(long)]
    pub(crate) simulate: bool,
    /// Simulated seconds per real second, such as 60 or 0.1 [default: 1]
    #[arg(long, requires = "simulate", value_name = "FACTOR")]
    pub(crate) speed: Option<Speed>,
    /// Add the lessons in this directory, and the languages in its subdirectory `languages`
    #[arg(long, value_name = "DIR")]
    pub(crate) lessons: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) class: Box<ClassArgs>,
    #[command(subcommand)]
    pub(crate) command: Option<NetworkCommand>,
}

/// The flags that `network` and `network attach` share.
#[derive(Debug, clap::Args)]
pub(crate) struct LabArgs {
    /// Number of nodes, at most 512, or 100,000 with --simulate [default: 3, or one per hash share]
    #[arg(long, help_heading = NETWORK, visible_alias = "num-nodes", value_name = "N",
        value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_SIMULATED_NODES as u64))]
    pub(crate) nodes: Option<usize>,
    /// Which nodes are linked: mesh, ring, line, star or random:DEGREE [default: mesh; random:8
    /// above 16 nodes]
    #[arg(long, help_heading = NETWORK)]
    pub(crate) topology: Option<Topology>,
    /// One-way latency of every link, such as 100ms [default: 0]
    #[arg(long, help_heading = NETWORK, value_name = "DURATION")]
    pub(crate) latency: Option<Delay>,
    /// Mean time between blocks, such as 2s; each value has a chain of its own [default: the
    /// chain's, 10s on dev]
    #[arg(long, help_heading = NETWORK, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) block_time: Option<Duration>,
    /// Each node's percentage of the hash rate, such as 50,30,20 [default: equal]
    #[arg(long, help_heading = NETWORK, value_name = "PERCENTS", value_delimiter = ',')]
    pub(crate) hash_shares: Vec<Percent>,
    /// Random payments per second between the nodes [default: 1 while mining]
    #[arg(long, help_heading = NETWORK, value_name = "RATE")]
    pub(crate) traffic: Option<TrafficRate>,
    /// Seed of a random topology and of the traffic's random choices [default: 1]
    #[arg(long, help_heading = NETWORK, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Do not mine continuously; use `network mine` instead [default on regtest]
    #[arg(long, help_heading = NETWORK)]
    pub(crate) no_mine: bool,
    /// Play a scenario with the dashboard: a file, or a name from `network scenarios`
    #[arg(long, help_heading = NETWORK, value_name = "NAME|FILE",
        conflicts_with_all = ["nodes", "topology", "latency", "block_time", "hash_shares", "traffic", "no_mine"])]
    pub(crate) scenario: Option<String>,
    #[command(flatten)]
    pub(crate) strategies: StrategyArgs,
    /// Run in the background, and return once all nodes are up and linked
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Open the dashboard in a browser
    #[arg(long)]
    pub(crate) open: bool,
    /// Dashboard listen address; 0.0.0.0 lets others watch, and port 0 lets the OS choose the ports
    /// of the nodes too [default: 127.0.0.1:7660]
    #[arg(long, env = "QUARRY_DASHBOARD_LISTEN", value_name = "IP:PORT")]
    pub(crate) dashboard_listen: Option<ListenAt>,
    /// Host name that the dashboard accepts besides localhost and IP addresses; may be repeated
    #[arg(long, env = "QUARRY_ALLOW_HOST", value_name = "NAME", value_delimiter = ',')]
    pub(crate) allow_host: Vec<String>,
}

/// Arguments of `network attach`.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("nodes", |arg| arg.help("Number of nodes to wait for before numbering them; more can \
        join later [default: one per HOST or hash share]")),
    mut_arg("block_time", |arg| arg.help("Mean time between blocks, such as 2s, on a chain with a \
        fixed difficulty [default: the chain's]")),
    mut_arg("traffic", |arg| arg.help("Random payments per second between the nodes [default: 0]")),
    mut_arg("no_mine", |arg| arg.help("Pause the nodes' miners while the lab is attached")),
    mut_arg("dashboard_listen", |arg| arg.help("Dashboard listen address; use 0.0.0.0:7660 in a \
        container [default: 127.0.0.1:7660]")),
)]
pub(crate) struct AttachArgs {
    /// Where the nodes serve RPC, by default on port 7668. Each address of a name is one node
    #[arg(env = "QUARRY_ATTACH", value_name = "HOST[:PORT]", value_delimiter = ',')]
    pub(crate) targets: Vec<Target>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) lab: LabArgs,
}

/// Subcommands of `network`. A node is given by its number or its name.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Show the nodes of the running network, and the dashboard's URL
    Status,
    /// Partition the network, so that the chain forks
    #[command(after_help = "Examples:\n  quarry network cut\n  quarry network cut 1,2 3-5")]
    Cut {
        /// Groups of nodes, such as 1,2 or 3-5; the remaining nodes form one more [default: halves]
        #[arg(value_name = "GROUP", value_parser = group)]
        groups: Vec<Group>,
        /// First let each node without coins mine a block, for a double spend [default: while mining]
        #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        fund: Option<bool>,
    },
    /// Restore the topology, and wait until the nodes agree
    Heal,
    /// Wait until the nodes on each side of a cut have the same tip and mempool
    Wait {
        /// Fail after this time, and name a node that differs [default: 60s]
        #[arg(long, value_name = "DURATION")]
        timeout: Option<Delay>,
        /// Also wait until this many nodes are running, as after scaling containers
        #[arg(long, value_name = "N")]
        nodes: Option<usize>,
    },
    /// Change the link between two nodes, in both directions
    #[command(after_help = "Example:\n  quarry network link 1 2 --latency 200ms --bandwidth 1mbit")]
    Link(LinkArgs),
    /// Set each node's percentage of the hash rate
    #[command(after_help = "Example:\n  quarry network shares 50,30,20")]
    Shares {
        /// One percentage per node; they add up to 100
        #[arg(value_name = "PERCENTS", value_delimiter = ',', required = true)]
        shares: Vec<Percent>,
    },
    /// Multiply the hash rate of all nodes, or of one node
    #[command(
        after_help = "Examples:\n  quarry network hash-rate 2\n  quarry network hash-rate 0.5 --node 3"
    )]
    HashRate {
        /// The factor, such as 2 or 0.5; it applies to the present hash rate
        factor: Factor,
        /// Change only this node's hash rate, and with it all shares
        #[arg(long, value_name = "NODE")]
        node: Option<NodeRef>,
    },
    /// Pause continuous mining
    Pause,
    /// Resume continuous mining
    Resume,
    /// Pause or resume the time of a simulation, or change its speed
    #[command(after_help = "Examples:\n  quarry network speed 600\n  quarry network speed pause")]
    Speed {
        /// Simulated seconds per real second, or `pause` or `resume`
        #[arg(value_name = "FACTOR|pause|resume", value_parser = speed_change)]
        change: SpeedChange,
    },
    /// Set the number of random payments per second
    Traffic {
        /// Payments per second in the whole network; 0 stops them
        rate: TrafficRate,
    },
    /// Mine blocks on one node at once
    Mine {
        /// The node's number or name
        node: NodeRef,
        /// Number of blocks
        #[arg(default_value = "1", value_parser = one_or_more::<NonZeroU32>)]
        count: NonZeroU32,
    },
    /// Replace the last blocks with a longer branch, and wait until the nodes follow it
    #[command(
        after_help = "Examples:\n  quarry network reorg 6\n  quarry network reorg --double-spend TXID"
    )]
    Reorg {
        /// Number of blocks to replace [default: the least that --double-spend needs, or else 1]
        #[arg(value_parser = one_or_more::<NonZeroU32>)]
        depth: Option<NonZeroU32>,
        /// Make this transaction invalid, by spending its coins or an ancestor's again
        #[arg(long, value_name = "TXID|LABEL")]
        double_spend: Option<String>,
        /// The node that mines and signs [default: the sender of a `network pay`, or else 1]
        #[arg(long, value_name = "NODE")]
        node: Option<NodeRef>,
    },
    /// Pay from one node's wallet to another's, and print the txid
    #[command(after_help = "Examples:\n  quarry network pay 1 2 10\n  quarry network pay 1 3 10 \
            --double-spend TXID --via 3")]
    Pay(PayArgs),
    /// Add a node
    Add,
    /// Shut one node down
    Stop {
        /// The node's number or name
        node: NodeRef,
    },
    /// Kill one node's process, as a crash would
    Kill {
        /// The node's number or name
        node: NodeRef,
    },
    /// Restart a node that is down
    Start {
        /// The node's number or name
        node: NodeRef,
    },
    /// Run any quarry command on one node; on an attached node, only `rpc`
    #[command(after_help = "Example:\n  quarry network exec 2 -- rpc getblockcount")]
    Exec {
        #[command(flatten)]
        credentials: Credentials,
        /// The node's number or name
        node: NodeRef,
        /// The command and its arguments
        #[arg(
            value_name = "ARGS",
            required = true,
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        words: Vec<OsString>,
    },
    /// Continue a lesson with its next step
    // clap also matches prefixes against the hidden `node`.
    #[command(alias = "n")]
    Next,
    /// Start the running lesson or scenario again, on a new chain
    Restart,
    /// Replace the network with that of a lesson, or return to the lab's own network
    Lesson {
        /// A lesson, such as hashing [default: the lab's own network]
        name: Option<String>,
    },
    /// Show how students join and who has joined, or control the class
    Class {
        /// The stored class that is meant [default: the one that is running, or else the default one]
        #[arg(long = "class-name", id = "stored_class", global = true, value_name = "NAME")]
        name: Option<ClassName>,
        #[command(subcommand)]
        command: Option<ClassCommand>,
    },
    /// Write one HTML file that replays the dashboard offline
    Save {
        /// The file to write, such as run.html
        file: PathBuf,
    },
    /// Stop the network and keep its chains and wallets; attached nodes keep running
    Down,
    /// Run the lab and its dashboard on nodes that are already running, such as containers
    #[command(
        after_help = "QUARRY_DASHBOARD_TOKEN sets the dashboard's token, which is otherwise \
            random.\n\nExamples:\n  quarry network attach nodes.example --user lab \
            --password-file lab.password\n  quarry network attach 192.0.2.7 192.0.2.8:9000 --user \
            lab"
    )]
    Attach(Box<AttachArgs>),
    /// Run a scenario on a network of its own, and write CSV files and a report
    #[command(
        after_help = "Examples:\n  quarry network run race-attack --out race\n  quarry network \
            run stale-rate --out stale --set latency=20ms,50ms,100ms"
    )]
    Run(Box<RunArgs>),
    /// List the built-in scenarios, or print one to copy
    Scenarios {
        /// The scenario to print
        name: Option<String>,
    },
    /// Run one supervised node: like `up`, but stops when standard input closes
    #[command(hide = true)]
    Node(Box<UpArgs>),
}

#[derive(Debug, clap::Args)]
pub(crate) struct LinkArgs {
    /// One node's number or name
    pub(crate) a: NodeRef,
    /// The other node's number or name
    pub(crate) b: NodeRef,
    /// One-way latency, such as 200ms
    #[arg(long, value_name = "DURATION")]
    pub(crate) latency: Option<Delay>,
    /// Random variation of the latency, such as 20ms
    #[arg(long, value_name = "DURATION")]
    pub(crate) jitter: Option<Delay>,
    /// Bandwidth, such as 56kbit, 1mbit or unlimited
    #[arg(long, value_name = "RATE")]
    pub(crate) bandwidth: Option<Bandwidth>,
    /// Disconnect the two nodes
    #[arg(long, conflicts_with = "up")]
    pub(crate) down: bool,
    /// Connect the two nodes, also if the topology does not link them
    #[arg(long)]
    pub(crate) up: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PayArgs {
    /// The paying node; if it has too few coins, it first mines a block reward
    pub(crate) from: NodeRef,
    /// The node that is paid
    pub(crate) to: NodeRef,
    /// Amount in coins
    #[arg(allow_negative_numbers = true)]
    pub(crate) amount: Coins,
    /// Fee in coins [default: 2 satoshis per byte]
    #[arg(long, value_name = "COINS", allow_negative_numbers = true)]
    pub(crate) fee: Option<Coins>,
    /// Name of the payment in the dashboard
    #[arg(long, value_name = "TEXT")]
    pub(crate) label: Option<String>,
    /// Submit the transaction to this node instead of the paying one
    #[arg(long, value_name = "NODE")]
    pub(crate) via: Option<NodeRef>,
    /// Spend the coins of an earlier payment again
    #[arg(long, value_name = "TXID|LABEL")]
    pub(crate) double_spend: Option<String>,
}

/// The argument of `network speed`.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SpeedChange {
    Factor(Speed),
    Pause,
    Resume,
}

fn speed_change(text: &str) -> Result<SpeedChange, String> {
    match text {
        "pause" => Ok(SpeedChange::Pause),
        "resume" => Ok(SpeedChange::Resume),
        _ => text
            .parse()
            .map(SpeedChange::Factor)
            .map_err(|error| format!("{error}; `pause` and `resume` work too")),
    }
}

/// One side of a partition.
#[derive(Debug, Clone)]
pub(crate) struct Group(pub(crate) Vec<NodeRef>);

/// Parses a comma-separated list of node names, numbers and ranges, such as `1,3-5,alice`.
fn group(text: &str) -> Result<Group, String> {
    let mut nodes = Vec::new();
    for part in text.split(',') {
        match node_range(part) {
            Some(range) => nodes.extend(range.map(NodeRef::from)),
            None => nodes.push(part.parse()?),
        }
    }
    Ok(Group(nodes))
}

/// Parses a range of node numbers, such as `3-5`.
fn node_range(text: &str) -> Option<RangeInclusive<usize>> {
    let (first, last) = text.split_once('-')?;
    let first: usize = first.trim().parse().ok()?;
    let last: usize = last.trim().parse().ok()?;
    (first <= last && last <= MAX_SIMULATED_NODES).then_some(first..=last)
}
