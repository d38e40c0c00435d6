//! Decides whether a node is a guest of a paced network, and how much it may then mine.
//!
//! A network is paced if its miners limit their hash rate, so that blocks come at a steady
//! interval. A guest is a node that has joined such a network with `up --join`. At full speed, it
//! would overwhelm the other miners.

use quarry_core::consensus::ChainSpec;
use quarry_core::os::pod::is_replica;
use quarry_miner::GuestMining;
use quarry_node::{MiningRequest, NodeSettings};

use super::context::Context;
use super::error::{CliResult, Context as _};

/// Whether a node that joins this network can become a guest. The built-in networks are open to
/// every miner, so they have no pace to protect.
pub(crate) fn can_have_guests(spec: &ChainSpec) -> bool {
    *spec != ChainSpec::dev() && !spec.is_regtest()
}

/// Returns whether the data directory has joined the selected network through a paced inviter.
pub(crate) fn is_guest(context: &Context) -> CliResult<bool> {
    // The stored data is consulted even for a node on temporary data (`--ephemeral`), because that
    // node meets the same peers on the LAN.
    let file = context.selected.network(&context.spec).joined_file();
    if !can_have_guests(&context.spec) || is_replica() || !file.exists() {
        return Ok(false);
    }
    let joined = NodeSettings::read(&file).or_fail()?;
    // `up --join` marks a guest by writing `no-mine` to this file.
    Ok(joined.no_mine == Some(true))
}

/// Returns the limit on a guest that starts with `settings`, or `None` if its user has lifted it.
pub(crate) fn limit(settings: &NodeSettings) -> Option<GuestMining> {
    let starts_paused = settings.hash_rate.is_some_and(|rate| rate.get() == 0.0);
    match settings.mining_request {
        MiningRequest::None => Some(GuestMining::Off),
        MiningRequest::Plain => Some(GuestMining::Share),
        // A node with `--hash-rate 0` waits for `network attach` to set its rate. That command also
        // requests blocks on demand, which a limit would slow down.
        MiningRequest::Rate if starts_paused => None,
        MiningRequest::Rate => Some(GuestMining::Rate),
        MiningRequest::Unlimited => None,
    }
}
