//! Gossipsub support that is independent of the event loop.
//!
//! - `settings`: topics, gossipsub configuration and peer scoring.
//! - `outbox`: transaction batching and unpublished messages.
//! - `recent`: recently gossiped blocks.
//! - `validation_quota`: per-peer shares of validation capacity.
//! - `deliveries`: which peers deliver messages, for the liveness check.
//! - `no_ip_tracking`: hides peer IPs from gossipsub.
//!
//! Received messages are handled in `service::gossip`.

mod deliveries;
mod judging;
mod outbox;
mod placeless;
mod recent;
mod settings;
#[cfg(test)]
mod tests;

pub(super) use deliveries::{Delivery, drain_deliveries};
pub(super) use judging::ValidationQuota;
pub(super) use outbox::{Outbox, Publication};
pub(super) use placeless::NoIpTracking;
pub(super) use recent::{Form, RecentBlocks};
pub(super) use settings::{GossipBehaviour, MeshSize, Topics, build};
