//! Gossipsub support that is independent of the event loop.
//!
//! - `settings`: topics, gossipsub configuration and peer scoring.
//! - `outbox`: transaction batching.
//! - `orphans`: block announcements that wait for their parent.
//! - `recent`: recently gossiped blocks.
//! - `validation_quota`: per-peer shares of validation capacity.
//! - `deliveries`: which peers deliver messages, for the liveness check.
//! - `inbound_quota`: bounds the memory that untrusted peers occupy in gossipsub.
//! - `no_ip_tracking`: hides peer IPs from gossipsub.

mod deliveries;
mod inbound_quota;
mod no_ip_tracking;
mod orphans;
mod outbox;
mod recent;
mod settings;
#[cfg(test)]
mod tests;
mod validation_quota;

pub(crate) use deliveries::{Delivery, drain_deliveries};
pub(crate) use inbound_quota::InboundQuota;
pub(crate) use no_ip_tracking::NoIpTracking;
pub(crate) use orphans::{Orphan, Orphans};
pub(crate) use outbox::{Batch, Outbox};
pub(crate) use recent::{Announcement, Form, RecentBlocks};
pub(crate) use settings::{GossipBehaviour, Heartbeat, QUEUE_TIME, Topics, build};
pub(crate) use validation_quota::ValidationQuota;
