//! Everything about gossip that does not need the swarm's task: topics and settings (`settings`), what waits to be published
//! (`outbox`), what went lately (`recent`), whose messages are being judged (`judging`), and who still delivers (`deliveries`).
//! `placeless` keeps addresses from gossipsub. What is done with a received message is in `service::gossip`.

mod deliveries;
mod judging;
mod outbox;
mod placeless;
mod recent;
mod settings;
#[cfg(test)]
mod tests;

pub(super) use deliveries::{Delivery, drain_deliveries};
pub(super) use judging::Judging;
pub(super) use outbox::{Outbox, Publication};
pub(super) use placeless::Placeless;
pub(super) use recent::{Form, RecentBlocks};
pub(super) use settings::{GossipBehaviour, MeshSize, Topics, build};
