//! Peer management.
//!
//! - `table`: state of connected peers.
//! - `dialer`, `stale_tip`: which peers to dial, and when.
//! - `slots`, `eviction`: how many connections to keep, and which to close.
//! - `connection_gate`, `connection_counts`: enforcement of bans and connection limits.
//! - `score`, `bans`: misbehavior scores and the ban list.
//! - `identity`: our libp2p key.

mod activity;
mod bans;
mod connection_counts;
mod connection_gate;
mod dialer;
mod eviction;
mod finder;
mod identity;
mod score;
mod slots;
mod stale_tip;
mod table;

pub(super) use bans::Bans;
pub use bans::{BanEntry, BanTarget, Subnet};
pub(super) use connection_gate::ConnectionGate;
pub(super) use dialer::{Dialer, DisconnectReason, Source, TargetId};
pub(super) use eviction::evict;
pub(super) use finder::{PeerFinder, wants_addresses};
pub use identity::check_identity;
pub(super) use identity::load_or_create as load_or_create_identity;
pub use score::{BanAction, Misbehavior, Scores};
pub(super) use slots::{Slots, select_surplus};
pub(super) use table::{Connection, Peer, PeerTable, StatusRequest};
