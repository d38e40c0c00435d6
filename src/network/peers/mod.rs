//! Peer management: which peers to have, and when to close or ban them.
//!
//! `finder`, `dialer`, `slots` and `stale_tip` decide whom to dial. `connection_gate` admits a
//! connection within the limits of `connection_counts`, and `eviction` shares the slots. The peer
//! enters the `table`, and sends its tip in `driver::status_exchange`, which passes it to sync.
//! `score` adds up its misbehavior and decides on a ban, which `driver::bans` carries out and
//! `bans` remembers.

mod activity;
mod bans;
mod connection_counts;
mod connection_gate;
mod dialer;
pub(super) mod driver;
mod eviction;
mod finder;
mod identity;
mod ip_prefix;
mod score;
mod slots;
mod stale_tip;
mod table;

pub use bans::BanTarget;
pub(super) use bans::Bans;
pub(crate) use bans::{BanEntry, Subnet};
pub(super) use connection_gate::ConnectionGate;
pub(super) use dialer::{Dialer, DisconnectReason, Rejection, Source, TargetId};
pub(super) use eviction::select_inbound_to_evict;
pub(super) use finder::{PeerFinder, wants_addresses};
pub use identity::check_identity;
pub(super) use identity::load_or_create as load_or_create_identity;
pub(crate) use score::{BanAction, Misbehavior, Scores};
pub(super) use slots::select_surplus;
pub(super) use table::{Connection, Peer, PeerTable, StatusRequest};
