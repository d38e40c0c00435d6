//! What a caption has besides its text: a picture, a question or a task.
//!
//! The doc comments of these types are the text of `docs/reference/lab.md`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action::Action;

/// Why a lesson does not show the scenario's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LessonStatus {
    /// The lesson waits for a condition, a time or an action.
    Pending,
    /// What the step says is not true of the network.
    Differs,
    /// An action has failed, and only a restart helps.
    Stopped,
    /// The lab is about to end, and the lesson to start again.
    Restarting,
}

/// A panel that illustrates a caption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Panel {
    /// A text that viewers type, and its hash.
    Hash,
    /// One list of the payments in the block of the latest `inspect` or `tamper` action, and in the
    /// two blocks after it.
    Ledger,
    /// A copy of that list at each node.
    Copies,
    /// That block as a list of payments.
    Payments,
    /// The same list with an amount that viewers can edit, and the block's hash.
    BlockHash,
    /// The three blocks, linked by their hashes. An edit breaks the links.
    Chain,
    /// The same blocks with their nonces. Viewers can mine each one again.
    Mining,
    /// The inspected block with an amount that viewers can edit, a node's response and the Merkle tree.
    Block,
    /// The outputs that the inspected payment spends and creates.
    Coins,
    /// The keys and the address of its sender.
    Key,
    /// The check of its signature.
    Signature,
    /// The unconfirmed payments, in the order of their arrival.
    Arrivals,
    /// The unconfirmed payments, in the order of their fee rates.
    Mempool,
    /// The block interval over time.
    Intervals,
    /// The block interval and the difficulty over time.
    Difficulty,
    /// Each miner's part of the best chain, beside its share of the hash rate.
    Revenue,
    /// The balance of each node.
    Balances,
    /// The branches of the chain, and the nodes that follow each.
    Branches,
    /// The nodes and their links.
    Network,
}

impl Panel {
    /// Whether it draws the payment of the latest `inspect` or `tamper` action.
    pub(crate) const fn needs_inspection(self) -> bool {
        matches!(
            self,
            Self::Ledger
                | Self::Copies
                | Self::Payments
                | Self::BlockHash
                | Self::Chain
                | Self::Mining
                | Self::Block
                | Self::Coins
                | Self::Key
                | Self::Signature
        )
    }
}

/// A question for the audience.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Question {
    /// The question.
    pub text: String,
    /// The answers from which the audience chooses.
    pub choices: Vec<String>,
    /// The number of the right choice. Only the next caption reveals it.
    #[serde(skip)]
    pub answer: Option<usize>,
}

/// The question of the previous caption, with its answer.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Resolution {
    /// The number of that caption.
    pub step: usize,
    /// The question.
    pub text: String,
    /// The answers from which the audience has chosen.
    pub choices: Vec<String>,
    /// The number of the right choice, counted from 1. It is null if the question asks for an opinion.
    pub answer: Option<usize>,
}

/// What a learner needs to know about a task.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct TaskTerms {
    /// The hint, if there is one.
    pub hint: Option<String>,
    /// The node that the learner controls. In a class, each student's node takes its place.
    pub learner: Option<usize>,
    /// The number of goals.
    pub(crate) goals: usize,
    /// Whether students may attack during the task.
    pub attacks: bool,
    /// The coins that each student is paid at the start, with eight decimals.
    pub coins: Option<String>,
    /// The node that pays them: the first that no goal names. It is null if there is none.
    pub payer: Option<usize>,
    /// The goals, in their order.
    pub plan: Vec<Goal>,
    /// The buttons that the lesson view offers.
    pub buttons: Vec<Button>,
}

/// One goal of a task.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Goal {
    /// The goal's name, if the scenario gives one.
    pub name: Option<String>,
    /// What a student must do. It is null if that does not follow from the goal's condition.
    pub control: Option<Control>,
    /// For a payment: the number of the node that must be paid. It is null if any node counts.
    pub to: Option<usize>,
    /// For a payment: the least amount in coins, with eight decimals.
    pub amount: Option<String>,
}

/// What a student does to meet a goal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Control {
    /// The student mines.
    Mine,
    /// The student pays.
    Pay,
    /// The student gets a payment into a block.
    Confirm,
    /// The student spends the coins of a payment again.
    TakeBack,
    /// The student leaves the network.
    Leave,
    /// The student returns to the network.
    Return,
}

/// A button of a task.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
pub struct Button {
    /// The text on the button.
    pub text: String,
    /// The action that it sends.
    #[schemars(with = "serde_json::Map<String, serde_json::Value>")]
    pub action: Action,
}
