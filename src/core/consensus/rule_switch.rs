//! Reporting of rule violations. With the `rule-switches` feature, one rule at a time can be
//! disabled for mutation testing.
//!
//! `tests/oracle` disables each rule in turn and requires the differential test against Bitcoin
//! Core to notice. Release builds lack the feature, and `violation` then just returns `Err`.
//!
//! A disabled rule is skipped everywhere, and validation continues. If later checks need a value
//! that the rule guarantees, a harmless placeholder is used. Discard a chain that accepted such a
//! block: it may be unable to disconnect it.

#[cfg(feature = "rule-switches")]
use std::sync::{PoisonError, RwLock};

use super::error::RuleError;
use crate::keys::parse_script_sig;
use crate::primitives::{Amount, Coin, PubkeyHash, TxIn};

/// The name of the disabled rule.
#[cfg(feature = "rule-switches")]
static DISABLED: RwLock<Option<&'static str>> = RwLock::new(None);

/// Disables one rule for the whole process, by its [`RuleError`] variant name, and re-enables the
/// previously disabled one.
///
/// # Panics
/// Panics if no rule has that name.
#[cfg(feature = "rule-switches")]
pub fn switch_off(rule: Option<&'static str>) {
    if let Some(name) = rule {
        assert!(RuleError::NAMES.contains(&name), "unknown rule '{name}'");
    }
    *DISABLED.write().unwrap_or_else(PoisonError::into_inner) = rule;
}

/// Returns `Err(error)`, unless that rule is disabled.
pub(super) fn violation(error: RuleError) -> Result<(), RuleError> {
    #[cfg(feature = "rule-switches")]
    if *DISABLED.read().unwrap_or_else(PoisonError::into_inner) == Some(error.name()) {
        return Ok(());
    }
    Err(error)
}

/// Like `violation`, for a check whose value is needed later. `placeholder` supplies the value if
/// the rule is disabled.
pub(super) fn or_placeholder<T>(
    result: Result<T, RuleError>,
    placeholder: impl FnOnce() -> T,
) -> Result<T, RuleError> {
    result.or_else(|error| violation(error).map(|()| placeholder()))
}

/// A placeholder for a missing coin, spendable at any time by the key in `input`.
pub(super) fn placeholder_coin(input: &TxIn, value: Option<Amount>) -> Coin {
    let pubkey_hash = match parse_script_sig(&input.script_sig) {
        Ok((_signature, key)) => key.pubkey_hash(),
        Err(_) => PubkeyHash::ZERO,
    };
    Coin { value: value.unwrap_or_default(), pubkey_hash, height: 0, is_coinbase: false }
}
