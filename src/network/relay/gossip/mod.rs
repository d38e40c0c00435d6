//! Gossipsub support that is independent of the event loop.
//!
//! - `settings`: topics, gossipsub configuration and peer scoring.
//! - `handler`: reports a connection that has stopped carrying gossip.
//! - `inbox`: keeps received blocks and transactions in order.
//! - `outbox`: transaction batching.
//! - `orphans`: block announcements that wait for their parent.
//! - `recent`: recently gossiped blocks.
//! - `validation_quota`: per-peer shares of validation capacity.
//! - `inbound_quota`: bounds the memory that untrusted peers occupy in gossipsub.
//! - `send_window`: the part of that bound which concerns the send queues.
//! - `no_ip_tracking`: hides peer IPs from gossipsub.

mod handler;
mod inbound_quota;
mod inbox;
mod no_ip_tracking;
mod orphans;
mod outbox;
mod recent;
mod send_window;
mod settings;
#[cfg(test)]
mod tests;
mod validation_quota;

pub(crate) use handler::StreamFailure;
pub(crate) use inbound_quota::{GossipEvent, InboundQuota};
pub(crate) use inbox::{Inbox, Incoming, Kind};
pub(crate) use orphans::{Orphan, Orphans};
pub(crate) use outbox::{Batch, Outbox};
pub(crate) use recent::{Form, RecentBlocks};
pub(crate) use settings::{GossipBehaviour, QUEUE_TIME, Topics, build};
pub(crate) use validation_quota::ValidationQuota;
