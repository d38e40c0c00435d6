//! A snapshot of a lab, as `/api/status` returns it and `quarry network status --json` prints it.
//!
//! The doc comments of the fields are the text of `docs/reference/lab.md`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use quarry_core::primitives::BlockHash;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::condition::NodeCondition;
use super::event::{Census, NodeState, Pace};
use super::observed::ObservedNode;

/// The state of the whole lab.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The URL of the dashboard, without the token.
    pub dashboard: String,
    /// The URL of the page Connect behind the entrance of a Compose or Helm network. It is null for other
    /// labs, and if Docker chooses the entrance's ports.
    pub connect_url: Option<String>,
    /// Whether all nodes have been started and linked.
    pub ready: bool,
    /// Whether the lab is attached to nodes that it did not start.
    pub attached: bool,
    /// The name of the chain.
    pub chain: String,
    /// The intended block interval, in seconds. It is null if the nodes have no miners.
    pub block_time: Option<f64>,
    /// Whether the miners run.
    pub mining: bool,
    /// The rate that is set for the background payments, in payments per second.
    pub traffic: f64,
    /// The node numbers of each group of the partition. The array is empty without a partition.
    pub partition: Vec<Vec<usize>>,
    /// The nodes, in the order of their numbers. A simulation with a `census` lists only its sample,
    /// and only the peers in that sample.
    pub nodes: Vec<NodeStatus>,
    /// Present if the network is simulated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub simulation: Option<SimulationStatus>,
    /// Present if the lab has a class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<ClassStatus>,
}

impl Status {
    /// Returns the conditions of each node, with its number.
    pub fn conditions(&self) -> impl Iterator<Item = (usize, &[NodeCondition])> {
        self.nodes.iter().map(|status| (status.node, &status.conditions[..]))
    }

    /// Returns the count of all nodes, if `nodes` is only a sample.
    pub fn census(&self) -> Option<&Census> {
        self.simulation.as_ref()?.census.as_ref()
    }
}

/// The state of a simulation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SimulationStatus {
    /// The simulated seconds since the start.
    pub time: f64,
    /// The simulated seconds per real second that the user has chosen.
    pub speed: f64,
    /// Whether time stands still.
    pub paused: bool,
    /// The count of all nodes. It is null if the simulation started with at most 256 nodes.
    pub census: Option<Census>,
}

impl SimulationStatus {
    pub const fn pace(&self) -> Pace {
        Pace { speed: self.speed, paused: self.paused }
    }
}

/// The state of one node. A node that is down keeps its last height and tip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    /// The node's number.
    pub node: usize,
    /// The node's name.
    pub name: String,
    /// Whether `state` is `up`.
    pub up: bool,
    /// The state of the node's process.
    pub state: NodeState,
    /// Why the node has failed or is unresponsive.
    pub reason: Option<String>,
    /// The height of the node's tip.
    pub height: u32,
    /// The hash of the node's tip.
    pub tip: BlockHash,
    /// The numbers of the nodes to which this node is connected.
    pub peers: Vec<usize>,
    /// The node's fraction of the hash rate, from 0 to 1.
    pub hash_share: f64,
    /// The number of blocks that the node has found since the lab started, including stale blocks.
    pub blocks_found: u64,
    /// The node's colour in the dashboard, as `#rrggbb`.
    pub color: String,
    /// The node's data directory. It is null for an attached node, and for a guest.
    pub datadir: Option<PathBuf>,
    /// The node's process ID. It is null if the lab runs no process for the node, and for a guest.
    pub pid: Option<u32>,
    /// The IP address and port of the node's RPC server. It is null while the node is down, and
    /// for a guest.
    pub rpc: Option<SocketAddr>,
    /// The URL of the node's block explorer. A guest, or a client of an attached lab, may get the
    /// dashboard's route `/explorer/N/` instead of the node's own URL.
    pub explorer: Option<String>,
    /// How far the node's clock is ahead of the lab's, in seconds. The lab subtracts this from the
    /// times of the node's events. It is null while the node is down.
    pub clock_offset: Option<f64>,
    /// The version of Quarry that the node last ran, such as `0.2.0`. It is null for a simulated node,
    /// and until the node has been up.
    pub version: Option<String>,
    /// The node's conditions, without those that the lab has caused on purpose. The array is empty
    /// unless the node is up.
    #[serde(default)]
    pub conditions: Vec<NodeCondition>,
}

impl NodeStatus {
    /// Describes a node without the details that only a real one has.
    pub fn new(number: usize, node: &ObservedNode, shares: &[f64]) -> Self {
        Self {
            node: number,
            name: node.name.clone(),
            up: node.state == NodeState::Up,
            state: node.state,
            reason: None,
            height: node.height,
            tip: node.tip,
            peers: node.peers.iter().copied().collect(),
            hash_share: shares.get(number - 1).copied().unwrap_or(0.0),
            blocks_found: node.blocks_found,
            color: node.color.to_owned(),
            datadir: None,
            pid: None,
            rpc: None,
            explorer: None,
            clock_offset: None,
            version: None,
            conditions: Vec::new(),
        }
    }
}

/// The state of a class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClassStatus {
    /// The code with which students join. It is null without the token.
    pub code: Option<String>,
    /// The URL of the students' page. It is null for a guest, and for a class that is not running.
    pub url: Option<String>,
    /// That URL with the code, as the QR code has it. It is null without the token.
    pub join_url: Option<String>,
    /// The greatest number of students.
    pub size: usize,
    /// Whether new students are turned away.
    pub locked: bool,
    /// Whether the class is paused.
    pub paused: bool,
    /// Whether the teacher allows attacks.
    pub attacks: bool,
    /// The students, in the order in which they joined. The array is empty for a guest.
    pub students: Vec<StudentStatus>,
    /// The name that `--class-name` gave the class, or `default`.
    pub name: String,
    /// Whether returning students can take the seats that are not in use.
    pub readmitting: bool,
    /// An IP address that its limits have turned away in the last two minutes. It is null for a guest.
    pub limited_address: Option<IpAddr>,
}

/// One student of a class. The counts and the balance are those of the class network, also during a
/// lesson. The counts are those of its best chain and mempool.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct StudentStatus {
    /// The student's name.
    pub name: String,
    /// The number of the student's node. It is null during a lesson, until its task begins.
    pub node: Option<usize>,
    /// Whether the student has made a request in the last 10 seconds.
    pub online: bool,
    /// Whether the student is mining.
    pub mining: bool,
    /// Whether the teacher lets the student mine.
    pub may_mine: bool,
    /// Whether the student finds blocks far faster than a browser's hash rate explains.
    pub fast: bool,
    /// Whether the student's node has left the network.
    pub away: bool,
    /// Whether the student has no token, so that the next one to join with this name gets the node.
    pub released: bool,
    /// The number of blocks that the student has mined.
    pub blocks: u64,
    /// The number of payments that the student has made.
    pub payments_sent: u64,
    /// The number of payments that others have made to the student, without the first coins.
    pub payments_received: u64,
    /// The student's coins, confirmed or not, with eight decimals.
    pub balance: String,
    /// The tasks that the student has completed.
    pub tasks: Vec<CompletedTask>,
    /// Whether a browser without the student's token asks for this seat now.
    pub waiting: bool,
    /// Whether a new browser has taken the seat since the lab started.
    pub returned: bool,
    /// The student's latest answer to each question.
    pub answers: Vec<Answer>,
}

/// A student's answer to a question of a lesson.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Answer {
    /// The name of the lesson.
    pub lesson: String,
    /// The number of the question's caption.
    pub step: usize,
    /// The question, as the lesson's file has it.
    pub question: String,
    /// The student's choice, as the lesson's file has it.
    pub choice: String,
    /// Whether that is the file's `answer`. It is null if the question asks for an opinion.
    pub correct: Option<bool>,
}

/// A task that a student has completed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CompletedTask {
    /// The name of the lesson.
    pub lesson: String,
    /// The title of the task.
    pub title: String,
    /// When the student first completed it, as Unix time in seconds.
    pub done_at: u64,
    /// The position of the task among those of its lesson, from 1. Version 0.2.0 did not record it.
    pub number: Option<usize>,
    /// The title of the lesson, which distinguishes files of one name. Version 0.2.0 did not record it.
    pub lesson_title: Option<String>,
}

/// The lessons to which a lab can switch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, JsonSchema)]
pub struct Lessons {
    /// The lessons, in the order of a course. An attached lab has none.
    pub lessons: Vec<LessonEntry>,
    /// The name of the scenario that the lab plays now, if any.
    pub current: Option<String>,
    /// Whether the lab has a network of its own to return to.
    pub has_home: bool,
}

/// One lesson.
#[derive(Debug, Clone, Default, PartialEq, Serialize, JsonSchema)]
pub struct LessonEntry {
    /// The name for the `lesson` action.
    pub name: String,
    /// The lesson's title.
    pub title: String,
    /// What the lesson shows.
    pub description: String,
}

/// Returns the URL at which the dashboard at `dashboard` relays a node's explorer.
pub fn explorer_url(dashboard: &str, node: usize) -> String {
    format!("{dashboard}explorer/{node}/")
}
