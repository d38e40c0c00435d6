//! The events of a lab. They feed the terminal table, the dashboard and the report.

use serde::{Deserialize, Serialize};

use crate::primitives::{BlockHash, Txid};

/// An event with its time.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Record {
    /// Seconds since the lab started. The time of a node's event is taken by that node, so records
    /// are not sorted by it.
    pub(crate) t: f64,
    #[serde(flatten)]
    pub(crate) event: Event,
}

/// Something that happened in the lab. Nodes are numbered from 1, and `a < b` in a pair.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Event {
    /// The lab's parameters; always the first event.
    Lab {
        chain: String,
        /// The intended block interval in seconds, if the nodes have miners.
        block_time: Option<f64>,
        seed: u64,
        topology: String,
        /// Unix time in seconds.
        started_at: f64,
        version: &'static str,
        /// Whether the nodes run without the lab, which then cannot start or stop them.
        attached: bool,
    },
    /// The current time. It ends each batch that is sent to the dashboard, and is not stored.
    Clock,
    /// Earlier events were dropped, except those that describe the current state.
    Truncated,
    /// A node was added or changed its state.
    Node {
        node: usize,
        name: String,
        color: &'static str,
        state: NodeState,
        explorer: Option<String>,
        /// Why the node has failed or is unresponsive.
        reason: Option<String>,
    },
    /// A link was configured.
    Link {
        a: usize,
        b: usize,
        latency_ms: f64,
        jitter_ms: f64,
        /// Bits per second; `None` is unlimited.
        bandwidth: Option<u64>,
        up: bool,
    },
    /// Two nodes both report a connection, or one of them has lost it.
    Connection { a: usize, b: usize, connected: bool },
    /// The network was partitioned or, with no groups, healed.
    Partition { groups: Vec<Vec<usize>> },
    /// Each node's fraction of the hash rate, and whether the miners run.
    Shares { shares: Vec<f64>, mining: bool },
    /// Background payments per second.
    Traffic { rate: f64 },
    /// All nodes are linked and funded. Earlier blocks are setup or stored history.
    Started,
    /// A block, before any other event names it.
    Block {
        hash: BlockHash,
        parent: BlockHash,
        height: u32,
        /// Number of transactions, with the coinbase.
        transactions: usize,
        size: usize,
        /// Its transactions that have a [`Event::Transaction`].
        payments: Vec<Txid>,
    },
    /// A node received a block or, with `mined`, found it.
    BlockSeen {
        hash: BlockHash,
        node: usize,
        mined: bool,
    },
    /// The lab has had these blocks mined to give nodes coins, so they say nothing about the miners.
    Funding { blocks: Vec<BlockHash> },
    /// A node's tip changed.
    Tip {
        node: usize,
        hash: BlockHash,
        height: u32,
    },
    /// A node switched to another branch. Its [`Event::Tip`] follows.
    Reorg {
        node: usize,
        fork_height: u32,
        old_tip: BlockHash,
        new_tip: BlockHash,
        disconnected: u32,
        connected: u32,
    },
    /// A transaction that is neither a coinbase nor background traffic.
    Transaction {
        txid: Txid,
        /// The spent outpoints, as `txid:vout`.
        inputs: Vec<String>,
        outputs: Vec<Output>,
    },
    /// A payment made by an action.
    Payment {
        txid: Txid,
        from: usize,
        to: usize,
        amount: String,
        label: Option<String>,
    },
    /// A transaction entered a node's mempool (`added`), or left it for the reason in `state`.
    Mempool {
        txid: Txid,
        node: usize,
        state: String,
    },
    /// A step of a lesson.
    Caption {
        title: String,
        text: String,
        step: usize,
        steps: usize,
        /// Whether the lesson waits for [`Action::Next`](super::action::Action::Next).
        waiting: bool,
        /// The transaction to show.
        focus: Option<Txid>,
        /// Set if the lesson reports on itself, instead of showing the scenario's text.
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<LessonStatus>,
    },
    /// A message for the user.
    Note { level: Level, text: String },
}

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum NodeState {
    Starting,
    Up,
    /// It has shut down, the lab has killed it, or an attached lab has lost contact with it.
    Stopped,
    /// It has exited with an error, or an attached lab cannot read its events.
    Failed,
    /// Its process exists, but does not respond. The lab goes on without it until it does.
    Unresponsive,
}

impl NodeState {
    /// Whether the process has exited.
    pub(crate) const fn is_down(self) -> bool {
        matches!(self, Self::Stopped | Self::Failed)
    }
}

/// Why a lesson does not show the scenario's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LessonStatus {
    /// It waits for a condition, a time or an action.
    Pending,
    /// What the step says is not true of the network.
    Differs,
    /// An action has failed, and only a restart helps.
    Stopped,
    /// The lab is about to end, and the lesson to start again.
    Restarting,
}

/// The severity of a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Level {
    Info,
    Warning,
}

/// A transaction output.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Output {
    pub(crate) address: Option<String>,
    /// Coins, with eight decimals.
    pub(crate) amount: String,
    /// The node that owns the address, if the lab knows it.
    pub(crate) node: Option<usize>,
}
