//! Gossipsub support that is independent of the event loop.
//!
//! - `settings`: topics, gossipsub configuration and peer scoring.
//! - `outbox`: transaction batching and unpublished messages.
//! - `orphans`: block announcements that wait for their parent.
//! - `recent`: recently gossiped blocks.
//! - `validation_quota`: per-peer shares of validation capacity.
//! - `deliveries`: which peers deliver messages, for the liveness check.
//! - `no_ip_tracking`: hides peer IPs from gossipsub.
//!
//! Received messages are handled in `service::gossip`.

mod deliveries;
mod no_ip_tracking;
mod orphans;
mod outbox;
mod recent;
mod settings;
#[cfg(test)]
mod tests;
mod validation_quota;

pub(super) use deliveries::{Delivery, drain_deliveries};
pub(super) use no_ip_tracking::NoIpTracking;
pub(super) use orphans::{Orphan, Orphans};
pub(super) use outbox::{Outbox, Publication};
pub(super) use recent::{Form, RecentBlocks};
pub(super) use settings::{GossipBehaviour, MeshSize, Topics, build};
pub(super) use validation_quota::ValidationQuota;
