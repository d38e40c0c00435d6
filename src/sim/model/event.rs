//! The events of a lab. They feed the terminal table, the dashboard and the report.
//!
//! The doc comments of these types are the text of `docs/reference/lab.md`.

use std::fmt;

use quarry_core::primitives::{BlockHash, Txid};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::caption::{LessonStatus, Panel, Question, Resolution, TaskTerms};
use super::condition::NodeCondition;
use super::inspection::Inspection;

/// An event with its time.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Record {
    /// The time of the event, in seconds since the lab started. Each node takes the time of its own
    /// events, so the records are not strictly in the order of their times.
    pub t: f64,
    #[serde(flatten)]
    pub event: Event,
}

/// Something that happened in the lab. Nodes are numbered from 1.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event {
    /// The lab's parameters. This is always the first record.
    Lab {
        /// The name of the chain.
        chain: String,
        /// The intended block interval, in seconds. It is null if the nodes have no miners.
        block_time: Option<f64>,
        /// The seed of a random topology and of the background payments.
        seed: u64,
        /// The topology: `mesh`, `ring`, `line`, `star`, `random:DEGREE` or `custom`.
        topology: String,
        /// When the lab started, as Unix time in seconds.
        started_at: f64,
        /// The version of Quarry, such as `0.2.0`.
        version: &'static str,
        /// Whether the lab is attached to nodes that it did not start.
        attached: bool,
    },
    /// The current time. Only `/api/events` sends this record, and `events.jsonl` never has it.
    Clock,
    /// Earlier records were dropped, except those that describe the current state. This happens
    /// when the lab's log is full, or when a client has requested only the recent records.
    Truncated,
    /// The speed of a live simulation was set, or its time was paused or resumed. This record follows
    /// the `lab` record of `network --simulate`, and no other lab has it.
    Speed(Pace),
    /// A live simulation of more than 256 nodes has counted them. It does so up to four times per
    /// real second, and after each action. Its records about single nodes and links cover only a
    /// sample of the nodes, except the `block_seen` record of each block's miner.
    Census(Box<Census>),
    /// A node was added, or its state changed.
    Node {
        /// The node's number.
        node: usize,
        /// The node's name.
        name: String,
        /// The node's colour in the dashboard and the report, as `#rrggbb`.
        color: &'static str,
        /// The node's new state.
        state: NodeState,
        /// The URL of the node's block explorer, if it has one that the reader can reach.
        explorer: Option<String>,
        /// Why the node has failed or is unresponsive.
        reason: Option<String>,
    },
    /// A node is coming up, or its conditions have changed. They hold only while the node is up. A
    /// simulation has no such record.
    Diagnosis {
        /// The node's number.
        node: usize,
        /// The node's version of Quarry, such as `0.2.0`. It is null if the node has not reported it.
        version: Option<String>,
        /// The node's conditions, without those that the lab has caused on purpose.
        conditions: Vec<NodeCondition>,
    },
    /// A link was created or changed. A `connection` record says whether its nodes are connected.
    Link {
        /// The lower of the two node numbers.
        a: usize,
        /// The higher of the two node numbers.
        b: usize,
        /// The one-way latency, in milliseconds.
        latency_ms: f64,
        /// How much the latency varies at random in either direction, in milliseconds.
        jitter_ms: f64,
        /// The bandwidth in each direction, in bits per second. It is null if there is no limit.
        bandwidth: Option<u64>,
        /// Whether the link is switched on. A partition does not change this value.
        up: bool,
    },
    /// Two nodes have connected or disconnected.
    Connection {
        /// The lower of the two node numbers.
        a: usize,
        /// The higher of the two node numbers.
        b: usize,
        /// Whether both nodes report the connection.
        connected: bool,
    },
    /// The guest nodes of an attached lab have changed. These are the peers of its nodes that are not
    /// among its nodes.
    Guests {
        /// The guest nodes that are connected now.
        guests: Vec<GuestNode>,
    },
    /// The network was partitioned or healed.
    Partition {
        /// The node numbers of each group. The array is empty if the network was healed.
        groups: Vec<Vec<usize>>,
    },
    /// The shares of the hash rate changed, or mining was paused or resumed.
    Shares {
        /// Each node's fraction of the hash rate, from 0 to 1, in the order of the node numbers.
        shares: Vec<f64>,
        /// Whether the miners run.
        mining: bool,
    },
    /// A `hash_rate` action has changed the total hash rate.
    HashRate {
        /// The total hash rate, as a multiple of that at the start.
        factor: f64,
    },
    /// The difficulty at the start, which the results count as 1. Only a chain that retargets has this
    /// record, which comes before `started`.
    Difficulty {
        /// The expected number of hashes for the next block.
        work: u64,
    },
    /// The rate of the background payments was set.
    Traffic {
        /// The payments per second in the whole network.
        rate: f64,
    },
    /// The setup has ended: all nodes are linked, and have the coins for the background payments.
    /// Blocks before this record belong to the setup or to a stored chain.
    Started,
    /// The lab has learned of a block. This record comes before the block's `block_seen` and `tip`
    /// records.
    Block {
        /// The block's hash.
        hash: BlockHash,
        /// The hash of the block that it builds on. It is all zeros for the genesis block.
        parent: BlockHash,
        /// The block's height.
        height: u32,
        /// The number of transactions in the block, including the coinbase.
        transactions: usize,
        /// The block's size, in bytes.
        size: usize,
        /// The txids of those transactions in the block that have a `transaction` record.
        payments: Vec<Txid>,
        /// The expected number of hashes for this block and its ancestors. Nodes choose the tip with
        /// the most.
        chain_work: u64,
    },
    /// A node has received or found a block.
    BlockSeen {
        /// The block's hash.
        hash: BlockHash,
        /// The node's number.
        node: usize,
        /// Whether this node found the block.
        mined: bool,
    },
    /// While guest nodes were connected, a block has appeared that pays none of the lab's nodes.
    /// A guest node has mined it, unless a `block_seen` record names one of the lab's nodes as its miner.
    GuestBlock {
        /// The block's hash.
        hash: BlockHash,
        /// The address that gets the block reward. It is null if the script has no address.
        address: Option<String>,
    },
    /// The lab had blocks mined to give coins to the nodes, before a partition or for students. These
    /// blocks say nothing about the miners' hash rates.
    Funding {
        /// The hashes of the blocks.
        blocks: Vec<BlockHash>,
    },
    /// A node's tip has changed.
    Tip {
        /// The node's number.
        node: usize,
        /// The hash of the new tip.
        hash: BlockHash,
        /// The height of the new tip.
        height: u32,
    },
    /// A node has switched to another branch. Its `tip` record follows.
    Reorg {
        /// The node's number.
        node: usize,
        /// The height of the last block that both branches share.
        fork_height: u32,
        /// The hash of the tip before the reorg.
        old_tip: BlockHash,
        /// The hash of the tip after the reorg.
        new_tip: BlockHash,
        /// The number of blocks of the old branch that the node disconnected.
        disconnected: u32,
        /// The number of blocks of the new branch that the node connected.
        connected: u32,
    },
    /// The lab has learned of a transaction. Coinbases and background payments have no such record.
    Transaction {
        /// The transaction's ID.
        txid: Txid,
        /// The outpoints that the transaction spends, each as `txid:vout`.
        inputs: Vec<String>,
        /// The transaction's outputs, in their order.
        outputs: Vec<Output>,
    },
    /// A `pay` action has made a payment.
    Payment {
        /// The ID of the payment's transaction.
        txid: Txid,
        /// The number of the node that pays.
        from: usize,
        /// The number of the node that is paid.
        to: usize,
        /// The amount in coins, with eight decimals.
        amount: String,
        /// The label that the action gave the payment, if any.
        label: Option<String>,
        /// The fee in coins, with eight decimals. A simulated payment has one only if it is signed.
        #[serde(skip_serializing_if = "Option::is_none")]
        fee: Option<String>,
        /// The transaction's size, in bytes. A simulated payment has one only if it is signed.
        #[serde(skip_serializing_if = "Option::is_none")]
        size: Option<usize>,
    },
    /// The balance of a node's default wallet has changed. Only classes, lessons with an audience, and
    /// scenarios that show a balance or have a condition on one, have this record.
    Balance {
        /// The node's number.
        node: usize,
        /// The coins in its chain and its own unconfirmed change, less what it has spent.
        confirmed: String,
        /// The coins that others have paid it, and that are still in its mempool.
        pending: String,
    },
    /// An `inspect` or a `tamper` action has examined a payment.
    Inspection(Box<Inspection>),
    /// A transaction that has a `transaction` record has entered or left a node's mempool.
    Mempool {
        /// The transaction's ID.
        txid: Txid,
        /// The node's number.
        node: usize,
        /// `added`, or the reason why the transaction left: `confirmed`, `conflict`, `replaced`,
        /// `evicted`, `expired` or `reorg`. It is `lost` if the lab missed the reason, for example
        /// because the node crashed.
        state: String,
    },
    /// A scenario shows a caption, or a lesson reports on its own progress.
    Caption {
        /// The caption's title.
        title: String,
        /// The caption's text.
        text: String,
        /// The caption's number, counted from 1. It is 0 if no caption has been reached.
        step: usize,
        /// The number of captions in the scenario. It is 0 while the lesson restarts.
        steps: usize,
        /// Whether the lesson waits for the `next` action.
        waiting: bool,
        /// The txid of the transaction that the dashboard should show, if any.
        focus: Option<Txid>,
        /// Present if the title and the text come from the lab, and not from the scenario.
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<LessonStatus>,
        /// The panel that the dashboard shows beside the caption, if any.
        #[serde(skip_serializing_if = "Option::is_none")]
        show: Option<Panel>,
        /// Present if the step is a task.
        #[serde(skip_serializing_if = "Option::is_none")]
        task: Option<Box<TaskTerms>>,
        /// Present if the step asks the audience a question.
        #[serde(skip_serializing_if = "Option::is_none")]
        question: Option<Box<Question>>,
        /// Present if the previous caption has asked one.
        #[serde(skip_serializing_if = "Option::is_none")]
        resolution: Option<Box<Resolution>>,
    },
    /// A student has answered a question, or has changed the answer.
    Tally {
        /// The number of the question's caption.
        step: usize,
        /// The number of students for each choice.
        counts: Vec<usize>,
    },
    /// A learner has met one more goal of a task. The task is done when `met` equals `goals`.
    Task {
        /// The number of the task's caption.
        step: usize,
        /// The task's title.
        title: String,
        /// The learner's node. It is null if the task has no `learner`.
        node: Option<usize>,
        /// The number of goals that have been met.
        met: usize,
        /// The number of goals.
        goals: usize,
    },
    /// These nodes follow a mining strategy. They have no links, unless the scenario sets `linked`.
    Attackers {
        /// The numbers of the nodes.
        nodes: Vec<usize>,
    },
    /// The lab has a class, or the teacher has changed what its students may do.
    Class {
        /// Whether new students are turned away.
        locked: bool,
        /// Whether the class is paused.
        paused: bool,
        /// Whether the teacher allows attacks.
        attacks: bool,
    },
    /// A student has got a node, or that node has left the network, returned or been removed.
    Student {
        /// The node's number.
        node: usize,
        /// Whether the node has left the network.
        away: bool,
        /// Whether the teacher has removed the student.
        removed: bool,
    },
    /// A message for the user.
    Note {
        /// The severity of the message.
        level: Level,
        /// The message.
        text: String,
    },
}

/// The state of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum NodeState {
    /// The node is not ready yet.
    Starting,
    /// The node is running, and the lab follows its events.
    Up,
    /// The node has shut down, the lab has killed it, or an attached lab has lost contact with it.
    Stopped,
    /// The node has exited with an error, or an attached lab cannot read its events.
    Failed,
    /// The process exists, but does not respond. The lab continues without it until it does.
    Unresponsive,
}

impl NodeState {
    /// Whether the process has exited.
    pub const fn is_down(self) -> bool {
        matches!(self, Self::Stopped | Self::Failed)
    }
}

/// The severity of a note.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// The note reports something that the lab or a scenario has done.
    Info,
    /// The note reports a problem. A run lists these notes among its warnings.
    Warning,
}

/// A peer of the lab's nodes that the lab does not control.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GuestNode {
    /// The guest's peer ID.
    pub peer: String,
    /// The numbers of the nodes to which the guest is connected.
    pub nodes: Vec<usize>,
}

/// A transaction output.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Output {
    /// The address that the output pays. It is null if the script has no address.
    pub address: Option<String>,
    /// The amount in coins, with eight decimals.
    pub amount: String,
    /// The number of the node that owns the address. It is null if the lab does not know the owner.
    pub node: Option<usize>,
}

/// How the time of a simulation passes.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct Pace {
    /// The simulated seconds per real second that the user has chosen.
    pub speed: f64,
    /// Whether time stands still.
    pub paused: bool,
}

impl fmt::Display for Pace {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.paused { "is paused" } else { "runs" };
        write!(formatter, "time {state} at speed {}", self.speed)
    }
}

/// A count of all nodes of a simulation that shows only a sample of them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Census {
    /// The number of nodes.
    pub nodes: usize,
    /// The number of nodes that are up.
    pub running: usize,
    /// The number of links, including those that are down or cut.
    pub links: usize,
    /// The groups of the scenario, and then one for all other nodes, if there are any.
    pub groups: Vec<GroupCensus>,
    /// The number of different tips among the running nodes.
    pub tip_count: usize,
    /// The 16 tips with the most running nodes, the most common first.
    pub tips: Vec<TipCensus>,
}

/// One group of nodes in a census.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GroupCensus {
    /// The group's name.
    pub name: String,
    /// The number of its first node. It is null for the nodes that are in no group of the scenario.
    pub first: Option<usize>,
    /// The number of its nodes.
    pub nodes: usize,
    /// The number of its nodes that are up.
    pub running: usize,
    /// The fraction of the hash rate that its nodes have together, from 0 to 1.
    pub share: f64,
}

/// The running nodes that have one tip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TipCensus {
    /// The hash of the tip.
    pub hash: BlockHash,
    /// The height of the tip.
    pub height: u32,
    /// The number of these nodes in each group, in the order of `groups`.
    pub nodes: Vec<usize>,
}
