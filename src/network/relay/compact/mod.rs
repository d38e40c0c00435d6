//! Compact block reconstruction (as in BIP152) from a header, a coinbase and short IDs.
//!
//! [`CompactBlocks`] is a state machine without I/O or a clock; its methods return [`Action`]s. It
//! looks up the short IDs in the mempool, requests missing transactions from the announcing peer
//! and assembles the block ([`assemble()`]). Any failure ends in [`Action::FetchFull`].
//!
//! An attacker can copy a header and forge the rest, so up to three announcements of a block are
//! reconstructed in parallel. A failed one defers to the others for 2 s after the first started.
//!
//! Sync does not request a block while it is reconstructed. A request that stalls stays open, and
//! sync then tries the other peers.
//!
//! A failure never penalizes a peer or marks a block invalid. Short IDs can collide, and compact
//! blocks are relayed before reconstruction, so honest peers can relay a forged one.
//!
//! # Caller obligations
//! - Follow [`Action::Match`] with [`CompactBlocks::matched`].
//! - Follow [`Action::Request`] with [`CompactBlocks::on_response`],
//!   [`CompactBlocks::on_not_ready`] or [`CompactBlocks::on_request_failed`].
//! - Follow [`Action::Assemble`] with [`CompactBlocks::assembled`].
//! - Call [`CompactBlocks::forget`] when the chain has processed a submitted block.
//! - Call [`CompactBlocks::tick`] a few times per second.

mod assemble;
mod machine;
#[cfg(test)]
mod tests;

pub(crate) use assemble::{assemble, pick};
pub(crate) use machine::{Action, CompactBlocks, ReconstructionId};
