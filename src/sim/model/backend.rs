//! The boundary between a back end, which runs a network of real or simulated nodes, and the code
//! that uses that network. The "player" is the code that executes the steps of a scenario.
//!
//! A scenario's player drives a [`Backend`] from one thread. It takes all times from the back end
//! and blocks only in [`Backend::next`], so a back end can run in virtual time, without threads. The
//! dashboard and the terminal share a [`LiveNetwork`], which runs by itself.

use std::net::SocketAddr;
use std::sync::Arc;

use quarry_core::primitives::BlockHash;
use tokio_util::sync::CancellationToken;

use super::action::{Action, Outcome};
use super::chain_event::ChainEvent;
use super::details::{Details, Query};
use super::event::{Event, Level, Record};
use super::log::Log;
use super::status::{Lessons, Status};
use crate::error::LabError;

/// Work that takes time, during which the network goes on producing records.
#[derive(Debug, Clone, PartialEq)]
pub enum Operation {
    Apply(Action),
    /// Waits until the blocks in flight have arrived.
    Settle,
}

/// The result of [`Backend::next`].
#[derive(Debug, Clone)]
pub enum Update {
    Record(Arc<Record>),
    /// A simulator's report on its blocks, at the time that [`Backend::now`] returns.
    Chain(ChainEvent),
    /// A record for files and pages, which repeats what the other updates say.
    Detail(Arc<Record>),
    /// The operation has taken effect, and the records that show this have been returned.
    Finished,
    /// Nothing has happened. A back end may return this before the deadline.
    Idle,
}

/// A network as a scenario's player sees it.
pub trait Backend {
    /// Returns the seconds since the lab started, on the clock of [`Record::t`].
    fn now(&self) -> f64;

    /// Returns the next update, and lets time pass until `deadline` at most if none is ready. The
    /// first record is [`Event::Lab`]. Fails if the operation has failed, or the lab is stopping.
    ///
    /// The player checks its conditions after each [`Update::Idle`].
    fn next(&mut self, deadline: f64) -> Result<Update, LabError>;

    /// Whether [`Self::next`] has returned because it may not block. The player then yields.
    fn would_block(&self) -> bool {
        false
    }

    /// Begins an operation, whose end [`Self::next`] reports. Only one runs at a time.
    fn begin(&mut self, operation: Operation);

    /// Hands a block from one node to another at once, without using a link. The receiver must have
    /// the block's parent. An attacker with links hands a block to itself, and so announces its branch.
    fn carry(&mut self, block: BlockHash, from: usize, to: usize) -> Result<(), LabError>;

    /// Says that an attacker has matched the public block `rival` with `block`, which has the same
    /// work. A simulator can then divide the honest hash rate between them.
    fn tie(&mut self, _block: BlockHash, _rival: BlockHash) {}

    /// Whether the user has stopped the lab, which ends a wait outside [`Self::next`].
    fn is_stopping(&self) -> bool {
        false
    }

    /// Appends an event to the log, from where [`Self::next`] returns it.
    fn emit(&mut self, event: Event);

    /// Tells the back end whether the player is waiting for a condition that a block's arrival at a
    /// single node could fulfil. If so, a simulator reports every such arrival at its exact time.
    fn follow_arrivals(&mut self, _is_wanted: bool) {}

    /// Starts to log the balance of each node, now and whenever it changes.
    fn follow_balances(&mut self) {}

    /// Returns the time, in seconds, until which messages are known to be in flight. It is 0 if the
    /// back end cannot know that.
    fn busy_until(&self) -> f64 {
        0.0
    }

    /// Fails if the network that has started cannot play the scenario.
    fn check(&mut self) -> Result<(), LabError> {
        Ok(())
    }

    /// Appends a message for the user.
    fn note(&mut self, level: Level, text: String) {
        self.emit(Event::Note { level, text });
    }
}

/// A running network as the dashboard and the terminal see it. Any thread may call it.
pub trait LiveNetwork: Send + Sync {
    fn log(&self) -> &Log;

    /// Returns the token that is cancelled when the lab stops.
    fn stop_token(&self) -> &CancellationToken;

    /// Applies an action, and blocks until it has taken effect.
    fn apply(&self, action: &Action) -> Result<Outcome, LabError>;

    /// Takes a snapshot without blocking. `dashboard` is the dashboard's URL.
    fn status(&self, dashboard: &str) -> Status;

    /// Returns true if the stopped nodes are no longer part of the network, as after a scale-down.
    fn has_removed_stopped_nodes(&self) -> bool {
        false
    }

    /// Returns the lessons to which the lab can switch.
    fn lessons(&self) -> Lessons {
        Lessons::default()
    }

    /// Looks up details, and blocks while it does.
    fn details(&self, query: &Query) -> Result<Details, LabError>;

    /// Returns the address of a node's explorer. [`LabError::Invalid`] means that there is no such
    /// node.
    fn explorer(&self, node: usize) -> Result<SocketAddr, LabError>;
}
