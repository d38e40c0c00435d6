//! Replace-by-fee (RBF) checks.
//!
//! The rules are BIP125's without the opt-in signal: full RBF, as in Bitcoin Core since version 28
//! (`policy/rbf.cpp`). A replacement must pay for its own relay, so that an attacker cannot flood
//! the network with versions of one transaction, and must not lower a miner's fee rate or total
//! fees. `package_rbf` applies the rules to a parent and child together.

use std::collections::BTreeSet;

use quarry_core::primitives::{Amount, Transaction, Txid};

use super::entry::{Candidate, Package, Replaced};
use super::error::RejectError;
use super::graph::TxGraph;
use super::policy::Policy;
use super::rate::fee_at;

/// Maximum transactions that one replacement may evict, including descendants (BIP125 rule 5;
/// Bitcoin Core, `MAX_REPLACEMENT_CANDIDATES`). Bounds the cost of validating it.
pub(super) const MAX_REPLACED: u64 = 100;

/// Checks the RBF rules for one transaction, and returns the transactions it would evict.
///
/// # Errors
/// Returns the first rule that fails.
pub(super) fn check_replacement(
    graph: &TxGraph,
    policy: &Policy,
    candidate: &Candidate,
) -> Result<Replaced, RejectError> {
    let replaced = replaced_by(graph, &[&candidate.tx])?;
    if !replaced.direct.is_empty() {
        check_parents(graph, &candidate.parents, &replaced)?;
        check_replacement_fee(graph, policy, candidate.fee, &candidate.sums(), &replaced)?;
        check_descendant_rates(graph, &candidate.sums(), &replaced)?;
    }
    Ok(replaced)
}

/// Finds the direct conflicts of `transactions` and their descendants, enforcing rule 5.
pub(super) fn replaced_by(
    graph: &TxGraph,
    transactions: &[&Transaction],
) -> Result<Replaced, RejectError> {
    let inputs = transactions.iter().flat_map(|tx| &tx.inputs);
    let spenders = inputs.filter_map(|input| graph.spender(&input.previous_output));
    let direct: BTreeSet<Txid> = spenders.copied().collect();
    check_replaced_count(graph, &direct)?;
    let mut all = direct.clone();
    for txid in &direct {
        all.extend(graph.descendants_of(txid));
    }
    Ok(Replaced { direct, all })
}

/// Rule 5, using cached descendant counts. As in Bitcoin Core, a shared descendant counts
/// twice.
fn check_replaced_count(graph: &TxGraph, direct: &BTreeSet<Txid>) -> Result<(), RejectError> {
    let conflicts = direct.iter().filter_map(|txid| graph.get(txid));
    let found = conflicts.map(|entry| entry.descendants().count).sum();
    let limit = MAX_REPLACED;
    if found > limit {
        return Err(RejectError::TooManyReplaced { found, limit });
    }
    Ok(())
}

/// Checks that the replacement spends from no transaction it evicts, and adds no new
/// unconfirmed parent (rule 2). A new low-fee parent could keep the replacement from being
/// mined.
fn check_parents(
    graph: &TxGraph,
    parents: &BTreeSet<Txid>,
    replaced: &Replaced,
) -> Result<(), RejectError> {
    let allowed: BTreeSet<&Txid> = replaced
        .direct
        .iter()
        .filter_map(|txid| graph.get(txid))
        .flat_map(|entry| entry.parents())
        .collect();
    for parent in parents {
        if replaced.all.contains(parent) {
            return Err(RejectError::SpendsReplaced { parent: *parent });
        }
        if !allowed.contains(parent) {
            return Err(RejectError::NewUnconfirmed { parent: *parent });
        }
    }
    Ok(())
}

/// Checks that the fee rate exceeds that of each direct conflict, and that the fee covers all
/// evicted fees (rule 3) plus the replacement's own relay (rule 4). The comparison uses the
/// modified fee in `sums`; `fee` is used only in the error.
pub(super) fn check_replacement_fee(
    graph: &TxGraph,
    policy: &Policy,
    fee: Amount,
    sums: &Package,
    replaced: &Replaced,
) -> Result<(), RejectError> {
    for txid in &replaced.direct {
        if let Some(entry) = graph.get(txid) {
            check_rate(sums, txid, &entry.own())?;
        }
    }
    let evicted = replaced.all.iter().filter_map(|txid| graph.get(txid));
    let evicted_fees: i128 = evicted.map(|entry| entry.own().fee).sum();
    let required = evicted_fees + i128::from(fee_at(policy.incremental_fee, sums.size));
    if sums.fee < required {
        let required =
            u64::try_from(required).ok().and_then(|units| Amount::from_units(units).ok());
        return Err(RejectError::ReplacementFee { fee, required: required.unwrap_or(Amount::MAX) });
    }
    Ok(())
}

/// Checks that the fee rate also exceeds the rate at which each evicted descendant would be
/// mined. Otherwise a large transaction with slightly higher total fees could evict a CPFP
/// package that is more profitable to mine.
///
/// This is weaker than Bitcoin Core's `ImprovesFeerateDiagram`: a replacement rejected here
/// fails or at best ties that check, but not vice versa.
pub(super) fn check_descendant_rates(
    graph: &TxGraph,
    sums: &Package,
    replaced: &Replaced,
) -> Result<(), RejectError> {
    let rate = sums.rate();
    for txid in replaced.all.difference(&replaced.direct) {
        let Some(entry) = graph.get(txid) else {
            continue;
        };
        let mut package = entry.own();
        for ancestor in graph.ancestors_of(entry.parents()) {
            // Skip a surviving ancestor that pays at least the replacement's rate: it would be
            // mined first anyway.
            if let Some(ancestor) = graph.get(&ancestor)
                && (replaced.all.contains(&ancestor.txid) || ancestor.own().rate() < rate)
            {
                package.add(&ancestor.own());
            }
        }
        check_rate(sums, txid, &package)?;
    }
    Ok(())
}

/// Checks that the fee rate of `sums` exceeds that of `other`, the package in which `txid` would be
/// mined.
fn check_rate(sums: &Package, txid: &Txid, other: &Package) -> Result<(), RejectError> {
    let (found, rate) = (sums.rate(), other.rate());
    if found > rate {
        return Ok(());
    }
    Err(RejectError::ReplacementRate {
        found: found.per_kilobyte(),
        other: *txid,
        rate: rate.per_kilobyte(),
    })
}
