//! Sync: how a node gets the chain from its peers, headers first and from several in parallel.
//!
//! 1. A peer's status makes a `claim` to a chain. If that has more work than the sync target,
//!    `headers` requests its headers. `presync` verifies their work before they are stored.
//! 2. The *sync target* is the most-work chain that we have or that a connected peer can supply.
//!    `driver::chain_snapshot` chooses it. A chain with `unavailable_blocks` is excluded, so the
//!    best header can have more work.
//! 3. `blocks` requests the target's missing blocks from all suitable peers, as fast as our
//!    `downlink` allows. They wait in the window of `downloads`, and go to the chain in order.
//! 4. Far behind the target, one peer sends `ranges` of small blocks in place of further headers.
//! 5. A request that is overdue (`timeouts`) is given to another peer as well.
//!
//! [`Sync`], in `machine`, dispatches events to `headers` and `blocks`, and returns their actions.
//! It has no I/O and no clock, so the same code runs in the simulation: the caller supplies a
//! monotonic time, peers are [`PeerKey`]s, and the chain is visible only through [`ChainSnapshot`]s
//! and validation results. In the node, that caller is the `driver`. `progress` tells the rest of
//! the node whether it is behind.
//!
//! # Caller obligations
//! - End every request action with exactly one response or failure event.
//! - Follow every validation action with its result event.
//! - Send a new [`ChainSnapshot`], with a higher stamp, whenever the chain or
//!   [`Sync::candidate_tips`] changes.
//! - Call `Sync::on_tick` a few times per second.

mod blocks;
mod claim;
mod downlink;
mod downloads;
pub(super) mod driver;
mod headers;
mod machine;
mod presync;
pub(super) mod progress;
mod ranges;
mod shared;
mod timeouts;
mod types;
mod unavailable_blocks;

#[cfg(test)]
mod tests;

pub(super) use claim::Obstacle;
pub(super) use downlink::Arrivals;
pub(super) use downloads::Reconstructing;
pub use machine::Sync;
pub(super) use presync::{CheckedHeaders, check_work};
pub(crate) use presync::{HeadersPresync, PresyncError};
pub(super) use timeouts::Progress;
pub(crate) use types::{
    BlockValidationResult, CandidateTips, ChainSnapshot, HeadersValidationResult, PeerKey,
    PeerStatus, RequestFailure, RequestId, SyncMisbehavior,
};
pub(super) use types::{
    BlocksResponse, Download, IBD_THRESHOLD, PeerChains, RangeResponse, SyncAction, SyncEvent,
};
