//! Peer management.
//!
//! - `table`: state of connected peers.
//! - `dialer`, `stale_tip`: which peers to dial, and when.
//! - `slots`, `eviction`: how many connections to keep, and which to close.
//! - `connection_gate`, `connection_counts`: enforcement of bans and connection limits.
//! - `score`, `bans`: misbehavior scores and the ban list.
//! - `identity`: our libp2p key.

mod address;
mod addresses;
mod bans;
mod book;
mod dialer;
mod eviction;
mod identity;
mod observed;
mod places;
mod score;
mod stale;
mod table;

pub(super) use address::{
    Route, ip_of, is_dialable, is_local, is_quic, peer_id_of, quic_address, reachable,
    socket_address, socket_text, strip_peer_id,
};
pub(super) use addresses::{NetGroup, Scope, advertisable};
pub use bans::{BanTarget, Subnet};
pub(super) use book::PeerStore;
pub use book::check_peers_file;
pub(super) use dialer::{Dialer, Source, TargetId};
pub(super) use eviction::evict;
pub use identity::check_identity;
pub(super) use identity::load_or_create as load_or_create_identity;
pub(super) use observed::{Confirmed, ObservedAddresses};
pub(super) use places::{Slots, select_surplus};
pub use score::{BanAction, Misbehavior, Scores};
pub(super) use table::{Connection, Peer, PeerTable};
