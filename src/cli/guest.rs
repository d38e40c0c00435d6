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
    if !can_have_guests(&context.spec) || is_replica() {
        return Ok(false);
    }
    // `up --join` marks a guest by writing `no-mine`.
    Ok(joined(context)?.no_mine == Some(true))
}

/// Returns the address in the invitation with which the data directory has joined the selected
/// network, paced or not.
pub(crate) fn inviter(context: &Context) -> CliResult<Option<String>> {
    Ok(joined(context)?.peer.into_iter().flatten().next())
}

/// Reads the settings that `up --join` has written, if any.
fn joined(context: &Context) -> CliResult<NodeSettings> {
    // The stored data is consulted even for a node on temporary data (`--ephemeral`), because that
    // node meets the same peers on the LAN.
    let file = context.selected.network(&context.spec).joined_file();
    if !file.exists() {
        return Ok(NodeSettings::default());
    }
    NodeSettings::read(&file).or_fail()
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
