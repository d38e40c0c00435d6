//! The mining address that the user has configured, for the commands that mine blocks.

use std::env;

use quarry_core::keys::{Address, AddressError};
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input;
use quarry_rpc::Client;

use super::context::Context;
use super::error::{CliResult, Context as _};

/// The variable of `up --mining-address`, which clap reads only for that command.
const VARIABLE: &str = "QUARRY_MINING_ADDRESS";

/// Returns the address for block rewards: the one in `QUARRY_MINING_ADDRESS`, or else the one with
/// which `node` was started, or else the one in the settings file. Returns `None` if none of them
/// belongs to this network.
pub(crate) fn configured(
    context: &Context,
    node: Option<&Client>,
) -> CliResult<Option<PubkeyHash>> {
    let node_address = node.and_then(|client| client.node().mining_address.clone());
    let sources = [
        (VARIABLE, env::var(VARIABLE).ok()),
        ("the node's mining address", node_address),
        ("mining-address in the settings file", context.settings.mining_address.clone()),
    ];
    for (source, text) in sources {
        let text = input::address(&text.unwrap_or_default());
        if text.is_empty() {
            continue;
        }
        match Address::parse(&text, context.spec.address_version) {
            // All networks share the settings, so this address is meant for another one. That is
            // the usual case on regtest.
            Err(AddressError::WrongNetwork { .. }) => {
                if !context.spec.is_regtest() {
                    context.out.warn(&format!("skipping {source}: {text} is for another network"));
                }
            }
            parsed => return Ok(Some(parsed.or_bad(source)?.pubkey_hash())),
        }
    }
    Ok(None)
}
