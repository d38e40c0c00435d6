//! The actions that the CLI, the dashboard and scenarios send to a back end, which is either real
//! nodes or the simulator. The doc comments of `Action` and its parts also become the JSON Schema.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::str::FromStr;

use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::{format, input};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::agreement::Wait;
use super::inspection::Forgery;
use super::topology::Edge;
use super::values::{
    Bandwidth, Coins, Delay, Factor, LinkSettings, LinkShape, NodeRef, NumberOrString, Percent,
    TEXT_NEWTYPE, TrafficRate, from_text,
};
use crate::error::LabError;

/// The allowed values of a [`Speed`]. At the highest, the simulator's clock lasts for 53 days of real time.
pub const SPEEDS: RangeInclusive<f64> = 0.001..=1e6;
/// Maximum length of a payment's label, in characters.
const MAX_LABEL_LENGTH: usize = 80;
/// Maximum number of shares that an outcome lists. More would fill a screen.
const MAX_LISTED_SHARES: usize = 256;

/// Defines [`Action`] once, with two ways to deserialize it.
///
/// Serde reads an internally tagged enum, such as a JSON request, from a copy of its input that has no
/// positions. A scenario file is therefore read with `ActionVariant::deserialize`, which takes the
/// variant's name apart from its fields, so that an error keeps its line and column.
macro_rules! define_action {
    ($(#[$doc:meta])* pub(crate) enum Action $variants:tt) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
        pub enum Action $variants

        #[derive(Deserialize)]
        #[serde(remote = "Action", rename_all = "snake_case", deny_unknown_fields)]
        pub(crate) enum ActionVariant $variants
    };
}

/// The actions and keys that scenario files cannot use. These actions control the lab that plays the
/// scenario. A scenario gives a node coins with a `fund` step, and causes a reorg with `cut` and `heal`,
/// which the simulator can play too. Every other variant of [`Action`] is a
/// valid step, with its fields as keys and its doc comments as their descriptions.
pub(crate) const NOT_IN_SCENARIOS: [&str; 12] = [
    "speed", "next", "restart", "lesson", "class", "student", "leave", "return", "down", "wait",
    "reorg", "cut.fund",
];

// The variants without fields keep their braces: serde accepts unknown keys beside a unit variant.
define_action!(
    /// A change to a running lab.
    pub(crate) enum Action {
        /// Partitions the network.
        Cut {
            /// The nodes on each side, such as `[[1, 2], [3]]`. The nodes that are not listed form one
            /// more group. Without groups, the running nodes are split into halves.
            #[serde(default)]
            groups: Vec<Vec<NodeRef>>,
            /// Whether nodes without coins first get a block reward, which every side then knows. The
            /// default is true while a lab without a scenario is mining.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            fund: Option<bool>,
        },
        /// Ends the partition, and brings up the topology's links that are down. Fails if a node then stays
        /// apart.
        Heal {
            /// Whether the students who have left the network return too. The default is true.
            #[serde(default, skip_serializing_if = "Option::is_none")]
            students: Option<bool>,
        },
        /// Waits until the running nodes on each side of a partition have the same tip and mempool.
        Wait(Wait),
        /// Changes or creates the link between two nodes. A setting that is omitted keeps its value.
        Link(LinkChange),
        /// Sets each node's share of the hash rate.
        Shares {
            /// One share for each node, in the order of the nodes' numbers. Give percentages that add up
            /// to 100, or fractions that add up to 1.
            shares: Vec<Percent>,
        },
        /// Multiplies the hash rate of all nodes, or of one node.
        HashRate {
            /// The factor, such as 2 or 0.5. It applies to the present hash rate.
            factor: Factor,
            /// The only node whose hash rate changes. The shares of all nodes change with it.
            node: Option<NodeRef>,
        },
        /// Pauses or resumes continuous mining.
        Mining {
            /// `true` resumes mining, and `false` pauses it.
            on: bool,
        },
        /// Sets the rate of background payments.
        Traffic {
            /// The number of payments per second in the whole network. 0 stops them.
            rate: TrafficRate,
        },
        /// Mines blocks at once.
        Mine {
            /// The node that mines.
            node: NodeRef,
            /// The number of blocks. A step of a scenario can mine at most 1,000.
            #[serde(default = "one")]
            count: NonZeroU32,
        },
        /// Has one node replace the last blocks with a longer branch, which keeps their timestamps and
        /// transactions. Only real nodes can do this.
        Reorg(Reorg),
        /// Pays from one node's default wallet to another's.
        Pay(Payment),
        /// Mines until the node's default wallet has a spendable block reward.
        Fund {
            /// The node that gets the block reward.
            node: NodeRef,
        },
        /// Logs a payment's bytes, signature and block as an `inspection` record.
        Inspect {
            /// The label of an earlier payment. Outside a scenario file, the txid works too.
            payment: String,
        },
        /// Submits a falsified copy of a payment or of its block, and logs the node's response as an
        /// `inspection` record. A rejection is not an error.
        Tamper {
            /// The label of an earlier payment. Outside a scenario file, the txid works too.
            payment: String,
            /// What is falsified.
            what: Forgery,
            /// The amount that the copy pays, in coins.
            amount: Coins,
            /// The node to which the copy is submitted.
            via: NodeRef,
        },
        /// Adds a node.
        Add {},
        /// Shuts a node down.
        Stop {
            /// The node to shut down.
            node: NodeRef,
        },
        /// Kills a node's process, as a crash would.
        Kill {
            /// The node to kill.
            node: NodeRef,
        },
        /// Restarts a node that is down.
        Start {
            /// The node to restart.
            node: NodeRef,
        },
        /// Changes how fast the time of a simulation passes. A setting that is omitted keeps its value.
        Speed {
            /// The new speed.
            speed: Option<Speed>,
            /// `true` stops time, and `false` lets it run again.
            paused: Option<bool>,
        },
        /// Continues a lesson that waits at a caption.
        Next {},
        /// Plays the lab's scenario again from its start.
        Restart {},
        /// Replaces the network with that of a lesson, or returns to the lab's own network.
        Lesson {
            /// A name from `/api/lessons`. Without it, the lab returns to its own network.
            name: Option<String>,
        },
        /// Changes what the students of a class may do. A setting that is omitted keeps its value.
        Class(ClassChange),
        /// Changes one student of a class.
        Student(StudentChange),
        /// Disconnects a student's node from all other nodes.
        Leave {
            /// The student's node.
            node: NodeRef,
        },
        /// Connects a student's node again.
        Return {
            /// The student's node.
            node: NodeRef,
        },
        /// Shuts the lab down.
        Down {},
    }
);

impl Action {
    /// Returns the action's name if it needs control of a node's process.
    pub const fn process_verb(&self) -> Option<&'static str> {
        match self {
            Self::Add {} => Some("add"),
            Self::Stop { .. } => Some("stop"),
            Self::Kill { .. } => Some("kill"),
            Self::Start { .. } => Some("start"),
            _ => None,
        }
    }
}

const fn one() -> NonZeroU32 {
    NonZeroU32::MIN
}

/// A change to the link between two nodes. A setting that is omitted keeps its value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LinkChange {
    /// The node at one end of the link.
    pub a: NodeRef,
    /// The node at the other end of the link.
    pub b: NodeRef,
    /// The one-way delay.
    pub latency: Option<Delay>,
    /// How much the delay varies at random, in either direction.
    pub jitter: Option<Delay>,
    /// The rate at which the link carries data in each direction.
    pub bandwidth: Option<Bandwidth>,
    /// `true` brings the link up, and creates it if the topology does not have it. `false` takes
    /// the link down.
    pub up: Option<bool>,
}

impl LinkChange {
    pub(crate) const fn settings(&self) -> LinkSettings {
        LinkSettings {
            latency: self.latency,
            jitter: self.jitter,
            bandwidth: self.bandwidth,
            up: self.up,
        }
    }
}

/// A change to what the students of a class may do. A setting that is omitted keeps its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClassChange {
    /// `true` admits no new student.
    pub locked: Option<bool>,
    /// `true` stops the students' payments and all mining, and `false` resumes them.
    pub paused: Option<bool>,
    /// `true` lets students spend a coin twice and leave the network. `false` also returns
    /// those who have left.
    pub attacks: Option<bool>,
    /// `true` opens the seats that are not in use to returning students, for ten minutes. `false`
    /// closes them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readmit: Option<bool>,
    /// `false` lifts the limits for each IP address, and `true` restores them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_addresses: Option<bool>,
    /// Shows the earlier caption with this number on the students' pages, until the lesson goes on. 0
    /// shows the present one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<usize>,
}

/// A change to one student of a class. A setting that is omitted keeps its value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StudentChange {
    /// The student's name, or the number of the student's node.
    pub student: NodeRef,
    /// A new name.
    pub name: Option<String>,
    /// `false` rejects the student's blocks, and `true` accepts them again.
    pub mining: Option<bool>,
    /// `true` invalidates the student's token. The next student who joins with this name gets the
    /// node and its coins.
    #[serde(default)]
    pub release: bool,
    /// `true` invalidates the student's token, stops the node and frees the name.
    #[serde(default)]
    pub remove: bool,
}

/// A replacement of the last blocks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reorg {
    /// The number of blocks to replace. The default is the least that `double_spend` needs, or else 1.
    pub depth: Option<NonZeroU32>,
    /// The txid of a transaction that the new branch makes invalid, or the label of an earlier payment.
    /// If the node cannot sign for its inputs, it replaces the nearest ancestor that it can sign.
    pub double_spend: Option<String>,
    /// The node that mines the branch and gets its rewards. The default is the sender if a `pay` action
    /// has made the payment, or else node 1.
    pub node: Option<NodeRef>,
}

/// A payment between the default wallets of two nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Payment {
    /// The node that pays.
    pub from: NodeRef,
    /// The node that is paid.
    pub to: NodeRef,
    /// The amount in coins, without the fee.
    pub amount: Coins,
    /// The fee in coins. The default is 2 satoshis per byte or, for a double spend, twice the fee of
    /// the earlier payment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fee: Option<Coins>,
    /// A name by which the dashboard shows the payment and later actions refer to it.
    pub label: Option<String>,
    /// The node to which the transaction is submitted, if not the sender.
    pub via: Option<NodeRef>,
    /// The label of an earlier payment whose coins this one spends again. Outside a scenario file,
    /// the txid works too.
    pub double_spend: Option<String>,
}

/// The number of simulated seconds per real second, from 0.001 to 1,000,000.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
pub struct Speed(#[schemars(with = "NumberOrString")] pub f64);

impl FromStr for Speed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().trim_end_matches(['x', '×']).parse() {
            Ok(speed) if SPEEDS.contains(&speed) => Ok(Self(speed)),
            _ => {
                let (least, most) = SPEEDS.into_inner();
                Err(format!("expected simulated seconds per real second, from {least} to {most}"))
            }
        }
    }
}

impl<'de> Deserialize<'de> for Speed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        from_text(TEXT_NEWTYPE, deserializer)
    }
}

/// Rejects a label that cannot be shown beside other text.
pub fn check_label(label: &str) -> Result<(), LabError> {
    if label.chars().count() > MAX_LABEL_LENGTH {
        return Err(LabError::invalid(format!(
            "a label has at most {MAX_LABEL_LENGTH} characters"
        )));
    }
    if label.chars().any(input::is_direction_mark) {
        return Err(LabError::invalid(
            "a label must have no character that changes the direction of text",
        ));
    }
    Ok(())
}

/// The result of an action.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Outcome {
    /// What happened, as one line for the user.
    pub done: String,
    /// The txid of the payment that was made, or of the transaction with which a reorg spent coins again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub txid: Option<Txid>,
    /// The number of the node that was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<usize>,
    /// The hashes of the blocks that were mined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocks: Vec<BlockHash>,
}

impl Outcome {
    pub fn done(text: impl Into<String>) -> Self {
        Self { done: text.into(), ..Self::default() }
    }

    pub fn link((a, b): Edge, is_up: bool, shape: LinkShape) -> Self {
        Self::done(format!(
            "link {a}-{b}: {}, latency {}, jitter {}, bandwidth {}",
            if is_up { "up" } else { "down" },
            Delay(shape.latency),
            Delay(shape.jitter),
            Bandwidth(shape.bandwidth)
        ))
    }

    pub fn shares(fractions: &[f64]) -> Self {
        if fractions.len() > MAX_LISTED_SHARES {
            return Self::done(format!("set the hash shares of {} nodes", fractions.len()));
        }
        let percent = |fraction: &f64| format!("{} %", (fraction * 1e4).round() / 100.0);
        let shares: Vec<_> = fractions.iter().map(percent).collect();
        Self::done(format!("hash shares: {}", shares.join(", ")))
    }

    /// `total` is a multiple of the hash rate at the start.
    pub fn hash_rate(total: f64) -> Self {
        let total = (total * 1e6).round() / 1e6;
        Self::done(format!("total hash rate: {total} times that at the start"))
    }

    pub fn mining(is_on: bool) -> Self {
        Self::done(if is_on { "mining is on" } else { "mining is paused" })
    }

    pub fn traffic(rate: TrafficRate) -> Self {
        let rate = format::count(rate, "transaction");
        Self::done(format!("traffic: {rate} per second"))
    }

    pub fn mined(node: usize, blocks: Vec<BlockHash>) -> Self {
        let tip = blocks.last().map(BlockHash::to_string).unwrap_or_default();
        let done = format!(
            "node {node} mined {}, tip {}",
            format::count(blocks.len(), "block"),
            format::tail(&tip)
        );
        Self { blocks, ..Self::done(done) }
    }

    pub fn paid(txid: Txid, from: usize, to: usize, amount: Amount) -> Self {
        Self { txid: Some(txid), ..Self::done(format!("node {from} paid {amount} to node {to}")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_accept_numbers_and_names_and_round_trip() {
        for text in [
            r#"{"action":"cut","groups":[[1,"marble"],[3]]}"#,
            r#"{"action":"shares","shares":[33.50,"66.5%"]}"#,
            r#"{"action":"pay","from":1,"to":"slate","amount":1.50}"#,
            r#"{"action":"link","a":1,"b":2,"latency":"200ms","bandwidth":"unlimited"}"#,
            r#"{"action":"hash_rate","factor":2,"node":1}"#,
            r#"{"action":"mine","node":1,"count":3}"#,
            r#"{"action":"reorg"}"#,
            r#"{"action":"reorg","depth":6,"double_spend":"shop","node":"slate"}"#,
            r#"{"action":"speed","speed":0.5,"paused":true}"#,
        ] {
            let action: Action = serde_json::from_str(text).unwrap();
            let again = serde_json::to_string(&action).unwrap();
            assert_eq!(serde_json::from_str::<Action>(&again).unwrap(), action);
        }
    }

    #[test]
    fn unknown_keys_and_impossible_values_are_rejected() {
        for (text, cause) in [
            (r#"{"action":"speed","speed":0}"#, "from 0.001 to"),
            (r#"{"action":"reorg","depth":0}"#, "expected a nonzero"),
            (r#"{"action":"heal","now":true}"#, "unknown field `now`"),
            (r#"{"action":"link","a":1,"b":2,"loss":1}"#, "unknown field `loss`"),
            (r#"{"action":"link","a":1,"b":2,"latency":"-1s"}"#, "invalid duration"),
            (r#"{"action":"traffic","rate":"NaN"}"#, "transactions per second"),
            (r#"{"action":"pay","from":1,"to":2,"amount":0}"#, "must be positive"),
        ] {
            let error = serde_json::from_str::<Action>(text).unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
