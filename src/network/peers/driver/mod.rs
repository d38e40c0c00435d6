//! Applies the decisions about peers to the swarm.

pub(crate) mod allowed;
pub(crate) mod bans;
pub(crate) mod connections;
pub(crate) mod inbound_slots;
pub(crate) mod status_exchange;
