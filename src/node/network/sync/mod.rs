//! Headers-first sync from several peers in parallel, as a state machine without I/O.
//!
//! [`Sync`] consumes `SyncEvent`s and returns `SyncAction`s. The caller supplies the time, as a
//! monotonic duration since any fixed instant. Peers are [`PeerKey`]s, and the chain is visible
//! only through [`ChainSnapshot`]s and validation results, so the same code runs in the simulator.
//!
//! The *sync target* is the most-work chain that we have or that a connected peer can supply. It
//! can have less work than the best header, whose blocks may be unavailable.
//!
//! - `headers` requests headers from peers that claim more work than the sync target.
//! - `presync` verifies a chain's work before its headers are stored, so that a peer cannot fill
//!   memory with low-work headers.
//! - `blocks` and `downloads` fetch missing blocks from all suitable peers in a moving window, and
//!   submit them in order.
//! - A stalled request is reassigned after a timeout that starts at 2 s and doubles (`constants`).
//!   The timeout moves while the response is arriving.
//! - `unavailable_blocks` excludes chains with a withheld block from being the sync target.
//! - `mempool` is a separate state machine for mempool sync.
//! - `compat` has the public [`Event`] and [`Action`], which [`Sync::handle`] converts.
//!
//! # Caller obligations
//! - End every request action with exactly one response or failure event.
//! - Follow every validation action with its result event.
//! - Send a new [`ChainSnapshot`], with a higher stamp, whenever the chain or
//!   [`Sync::candidate_tips`] changes.
//! - Call `Sync::on_tick`, or [`Sync::tick`], a few times per second.

mod blocks;
mod compat;
mod constants;
mod downlink;
mod downloads;
mod headers;
mod machine;
mod mempool;
mod peer;
mod presync;
mod types;
mod unavailable_blocks;

#[cfg(test)]
mod tests;

#[allow(deprecated)]
pub use compat::*;
pub(super) use downlink::Arrivals;
pub(super) use downloads::{BlocksResponse, Download, Reconstructing};
pub use machine::{Sizes, Sync};
pub(super) use mempool::MempoolSync;
pub(super) use peer::Obstacle;
pub(super) use presync::{CheckedHeaders, check_work};
pub use presync::{HeadersPresync, PresyncError};
pub use quarry_core::consensus::min_relay_height;
pub(super) use types::{BetterChain, IBD_THRESHOLD, PeerChains, SyncAction, SyncEvent};
pub use types::{
    BlockValidationResult, CandidateTips, ChainSnapshot, HeadersValidationResult, PeerKey,
    PeerStatus, RequestFailure, RequestId, SyncMisbehavior, SyncState,
};
