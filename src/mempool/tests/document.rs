//! Checks that the tables in `docs/reference/mempool.md` match the code.

use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;

use quarry_core::consensus::RuleError;
use quarry_core::primitives::{Amount, OutPoint, Txid};

use crate::{Policy, RejectError};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/mempool.md");
static DOCUMENT: LazyLock<String> = LazyLock::new(|| fs::read_to_string(PATH).unwrap());

/// Returns the cells of each row of the table whose first column is headed `first`.
fn table(first: &str) -> Vec<Vec<&'static str>> {
    let lines = DOCUMENT.lines().skip_while(|line| !line.starts_with(&format!("| {first} |")));
    let rows = lines.take_while(|line| line.starts_with('|')).skip(2);
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect()
}

#[test]
fn limits_table_matches_the_default_policy() {
    let policy = Policy::default();
    let found: BTreeMap<&str, &str> =
        table("Limit").iter().map(|row| (row[0], row[1].split(' ').next().unwrap())).collect();
    let limits = [
        ("minimum relay fee", policy.min_relay_fee),
        ("incremental relay fee", policy.incremental_fee),
        ("transaction size", policy.max_tx_size),
        ("sigops per transaction", policy.max_tx_sigops),
        ("dust limit", policy.dust_limit.units()),
        ("ancestors", policy.max_ancestors),
        ("descendants", policy.max_descendants),
        ("ancestor or descendant size", policy.max_package_size),
        ("ancestors after a reorg", policy.max_returning_ancestors),
        ("memory", policy.max_usage),
        ("expiry", policy.expiry),
        ("replaced transactions", crate::rbf::MAX_REPLACED),
    ];
    assert_eq!(found.len(), limits.len());
    for (name, value) in limits {
        assert_eq!(found.get(name), Some(&value.to_string().as_str()), "{name}");
    }
}

/// Returns one error of each variant except `Rule`. The exhaustive match below fails to compile
/// when a variant is added, as a reminder to list it.
fn one_of_each() -> Vec<RejectError> {
    let (outpoint, txid, zero) = (OutPoint::NULL, Txid::ZERO, Amount::ZERO);
    let all = vec![
        RejectError::Coinbase,
        RejectError::NotFinal { lock_time: 0 },
        RejectError::MissingInputs { outpoint },
        RejectError::AlreadyInMempool,
        RejectError::AlreadyKnown,
        RejectError::Conflict { outpoint, other: txid },
        RejectError::SpendsReplaced { parent: txid },
        RejectError::NewUnconfirmed { parent: txid },
        RejectError::ReplacementRate { found: 0, other: txid, rate: 0 },
        RejectError::ReplacementFee { fee: zero, required: zero },
        RejectError::ChildRate { found: 0, parent: 0 },
        RejectError::TooManyReplaced { found: 0, limit: 0 },
        RejectError::ReplacementInPackage { other: txid },
        RejectError::TooLarge { found: 0, limit: 0 },
        RejectError::TooManySigops { found: 0, limit: 0 },
        RejectError::Dust { index: 0, value: zero, limit: zero },
        RejectError::FeeTooLow { fee: zero, required: zero },
        RejectError::FeeAboveLimit { fee: zero, size: 0, allowed: zero },
        RejectError::BelowMempoolMinFee { fee: zero, required: zero },
        RejectError::Full,
        RejectError::TooLongChain { found: 0, limit: 0 },
        RejectError::TooManyDescendants { ancestor: txid, found: 0, limit: 0 },
        RejectError::PackageTooLarge { found: 0, limit: 0 },
        RejectError::Stopped,
    ];
    for error in &all {
        match error {
            RejectError::Rule(_)
            | RejectError::Coinbase
            | RejectError::NotFinal { .. }
            | RejectError::MissingInputs { .. }
            | RejectError::AlreadyInMempool
            | RejectError::AlreadyKnown
            | RejectError::Conflict { .. }
            | RejectError::SpendsReplaced { .. }
            | RejectError::NewUnconfirmed { .. }
            | RejectError::ReplacementRate { .. }
            | RejectError::ReplacementFee { .. }
            | RejectError::ChildRate { .. }
            | RejectError::TooManyReplaced { .. }
            | RejectError::ReplacementInPackage { .. }
            | RejectError::TooLarge { .. }
            | RejectError::TooManySigops { .. }
            | RejectError::Dust { .. }
            | RejectError::FeeTooLow { .. }
            | RejectError::FeeAboveLimit { .. }
            | RejectError::BelowMempoolMinFee { .. }
            | RejectError::Full
            | RejectError::TooLongChain { .. }
            | RejectError::TooManyDescendants { .. }
            | RejectError::PackageTooLarge { .. }
            | RejectError::Stopped => {}
        }
    }
    all
}

#[test]
fn reasons_table_lists_every_reject_reason_once() {
    let mut listed: Vec<&str> =
        table("Reason").iter().map(|row| row[0].trim_matches('`')).collect();
    let mut reasons: Vec<&str> = one_of_each().iter().map(RejectError::reject_reason).collect();
    listed.sort_unstable();
    reasons.sort_unstable();
    // Several variants can share a reject reason.
    reasons.dedup();
    assert_eq!(listed, reasons);
    let rule = RejectError::from(RuleError::NoInputs);
    assert_eq!(rule.reject_reason(), RuleError::NoInputs.reject_reason());
}
