//! The peer-to-peer network. This is the only module that uses libp2p.
//!
//! `start` builds the swarm and starts one tokio task that owns it. The task ends when its token
//! is cancelled or on a fatal error, and the caller joins it. Calls to the chain and the mempool
//! run in a bounded number of background tasks, whose results return as events.
//!
//! | module | job |
//! |---|---|
//! | `transport` | TCP, QUIC, Noise, Yamux, private networks, link shaping, bandwidth accounting |
//! | `discovery` | address parsing, the address book, the peers file, Kademlia |
//! | `peers` | connected peers, dial schedule, slots, eviction, misbehavior, bans |
//! | `gossip` | gossipsub settings, transaction batching, validation quotas |
//! | `req_resp` | request-response framing and the response memory budget |
//! | `progress` | whether a response is still arriving |
//! | [`sync`] | headers-first chain sync and mempool sync, as pure state machines |
//! | `sync_progress` | how far the node is behind, for the rest of the node |
//! | `condition`, `clock_watch` | what keeps the node from working as usual; jumps of the system clock |
//! | `compact` | compact block reconstruction, as a pure state machine |
//! | `service` | the event loop and the components that it drives |
//! | `controls` | allowed peers and link rules, as flags and RPC give them |
//! | `invitation`, `spec_fetch` | the string of `up --join`; the download of its chain spec |
//! | `behaviour`, `wrapper`, `limits` | the combined libp2p behaviour; shared code of its wrappers; limits and quotas |
//! | `compat` | [`spawn`] and [`NetworkConfig`], the adapters for users of the library |
//!
//! Internally, a point in time is the `Duration` since the task started. Times that are stored or
//! sent to peers are Unix seconds.

pub mod sync;

mod behaviour;
mod clock_watch;
mod compact;
mod compat;
mod condition;
mod config;
mod controls;
mod discovery;
mod error;
mod gossip;
mod handle;
mod info;
mod invitation;
mod limits;
mod peers;
mod progress;
mod req_resp;
mod service;
mod spec_fetch;
mod sync_progress;
#[cfg(test)]
mod testing;
mod transport;
mod wrapper;

#[allow(deprecated)]
pub use compat::*;
pub use condition::Condition;
pub(crate) use config::Config;
pub use config::{Installation, LinkTimes};
pub(crate) use controls::{AllowedPeer, ControlError, Controls, LinkRule, Shape};
pub use error::{AddressError, NetworkError};
pub use handle::NetworkHandle;
pub use info::{AddedPeer, BanInfo, KnownPeer, NetworkMetrics, NetworkStatus, PeerInfo};
pub(crate) use info::{Counters, Diagnosis, PeerDetails};
pub use invitation::Invitation;
pub use spec_fetch::{FetchError, fetch_spec, fetch_spec_on_lan};
pub use sync_progress::{SyncProgress, SyncStage};

pub(crate) use discovery::may_have_had_peers;
pub use discovery::{check_peers_file, has_had_peers};
pub use peers::{BanAction, BanTarget, Misbehavior, Scores, check_identity};
pub(crate) use service::{canonical_peer_address, start};
pub use service::{check_external_address, check_free, check_peer_address};
pub use transport::{ByteCounts, NetworkKeyError, check_network_key, create_network_key};
