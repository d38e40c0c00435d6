//! Owns the connections to peers: discovery, gossip and sync. This is the only crate that uses
//! libp2p.
//!
//! `start` builds the swarm and starts one tokio task that owns it. The task ends when its token
//! is cancelled or on a fatal error, and the caller joins it. Calls to the chain and the mempool
//! run in a bounded number of background tasks, whose results return as events.
//!
//! Each job has one directory. Its `driver` connects the job's logic to the swarm and to the rest
//! of the node. Logic imports only the logic of the directories above it in this table. A driver
//! imports any logic, and the drivers above it.
//!
//! | directory | job |
//! |---|---|
//! | [`wire`] | the protobuf messages and their limits |
//! | [`sync`] | download of headers and blocks; how far the node is behind |
//! | `discovery` | addresses: the address book, mDNS, Kademlia, invitations; dialing |
//! | `transport` | TCP, QUIC, Noise, Yamux, private networks, link shaping, bandwidth accounting |
//! | `relay` | gossip of new blocks and transactions, compact blocks, mempool sync |
//! | `req_resp` | the framing of requests and responses; serving the requests of peers |
//! | `peers` | connected peers and their tips, the dial schedule, slots, misbehavior, bans |
//! | `behaviour` | the swarm's combined libp2p behaviour |
//! | `diagnosis` | the node's conditions and status; all of it is a driver |
//! | `service` | the event loop, which calls the drivers, and its start |
//!
//! The files beside the directories are shared. Drivers get a `context`, and their tasks return a
//! `task_result`. `limits` has the timeouts and quotas. The rest of the node has a `handle`.
//!
//! Internally, a point in time is the `Duration` since the task started. Times that are stored or
//! sent to peers are Unix seconds.

#![warn(unreachable_pub)]

pub mod sync;
pub mod wire;

mod behaviour;
mod condition;
mod config;
mod context;
mod controls;
mod diagnosis;
mod discovery;
mod error;
mod handle;
mod info;
mod limits;
mod peers;
mod relay;
mod req_resp;
mod service;
mod task_result;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod timer;
mod transport;

pub use condition::Condition;
pub use config::{Config, Installation, LinkTimes};
pub use controls::{AllowedPeer, ControlError, Controls, LinkRule, Shape};
pub use discovery::Invitation;
pub use discovery::driver::spec_fetch::{FetchError, fetch_spec, fetch_spec_on_lan};
pub(crate) use error::AddressError;
pub use error::NetworkError;
pub use handle::NetworkHandle;
pub(crate) use info::{AddedPeer, BanInfo, Counters, KnownPeer};
pub use info::{Diagnosis, NetworkMetrics, NetworkStatus, PeerInfo};
pub use req_resp::info::Info;
pub use sync::progress::{SyncProgress, SyncStage};

pub use discovery::driver::peers_file::{check_peers_file, has_had_peers};
#[cfg(test)]
pub(crate) use peers::{BanAction, Misbehavior, Scores};
pub use peers::{BanTarget, check_identity};
pub use service::{
    canonical_peer_address, check_config, check_external_address, check_free, check_peer_address,
    start,
};
pub(crate) use transport::NetworkKeyError;
pub use transport::{ByteCounts, check_network_key, create_network_key};

#[cfg(test)]
#[ctor::ctor(unsafe)]
fn use_small_limits() {
    quarry_core::util::limits::enter_unit_tests();
}
