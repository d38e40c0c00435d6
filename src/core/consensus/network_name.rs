//! Validation of network names. A network's name is also its subdirectory in the data directory.

use crate::util::input::excerpt;

/// Reserved names: the built-in networks, and the data directory's subdirectories for `quarry
/// network` nodes and named wallets.
const RESERVED: [&str; 4] = ["dev", "regtest", "network", "wallets"];

/// Maximum length of a name in bytes.
const MAX_LEN: usize = 32;

/// An invalid or reserved network name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid network name '{0}': expected 1 to 32 of the characters a-z, 0-9 and -, and none of {taken}",
    taken = RESERVED.join(", ")
)]
pub struct NetworkNameError(String);

/// Checks the name of a new network.
///
/// # Errors
/// [`NetworkNameError`], which describes the allowed names.
pub fn check_network_name(name: &str) -> Result<(), NetworkNameError> {
    let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    let is_well_formed = (1..=MAX_LEN).contains(&name.len()) && name.bytes().all(is_allowed);
    if !is_well_formed || RESERVED.contains(&name) {
        return Err(NetworkNameError(excerpt(name)));
    }
    Ok(())
}

/// Checks the name in a chain spec, where built-in names are allowed.
pub(super) fn check_name_in_spec(name: &str) -> Result<(), NetworkNameError> {
    match name {
        "dev" | "regtest" => Ok(()),
        name => check_network_name(name),
    }
}
