//! The interface to a strategy that is an external program. The module `program` runs such a program.

use std::fmt::Debug;

use super::moves::{Choice, Situation};
use crate::error::LabError;
use crate::model::config::BackendKind;

/// What a program learns about its node when it starts.
#[derive(Debug, Clone)]
pub struct NodeInfo {
    pub name: String,
    /// The node's fraction of the hash rate.
    pub share: f64,
    /// The fraction of the honest hash rate that mines on the attacker's block in a tie, if known.
    pub gamma: Option<f64>,
    /// The seed of the run.
    pub seed: u64,
    pub backend: BackendKind,
}

/// The back end's time, which stands still in the simulator while a strategy chooses.
#[derive(Clone, Copy)]
pub struct Clock<'a> {
    /// The seconds since mining began.
    pub time: f64,
    /// Whether the user has stopped the run.
    pub is_stopping: &'a dyn Fn() -> bool,
}

/// A strategy program that the user has named with `--strategy`, and that can be started.
pub trait Program: Debug + Send + Sync {
    /// The command, as the user gave it.
    fn command(&self) -> &str;

    /// Starts the program for one node in one run.
    fn start(&self, node: &NodeInfo) -> Result<Box<dyn Session>, LabError>;
}

/// A running program, which ends when this is dropped.
pub trait Session {
    /// Asks the program what to do. The returned choice is always possible in `situation`.
    fn choose(&mut self, situation: Situation, clock: Clock<'_>) -> Result<Choice, LabError>;
}
