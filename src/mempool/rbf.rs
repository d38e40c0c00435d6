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
use super::rate::{fee_at, saturating_amount};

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
        check_replacement_fee(graph, policy, candidate.fee, &candidate.totals(), &replaced)?;
        check_descendant_rates(graph, &candidate.totals(), &replaced)?;
    }
    Ok(replaced)
}

/// Finds the direct conflicts of `transactions` and their descendants, enforcing rule 5.
pub(super) fn replaced_by(
    graph: &TxGraph,
    transactions: &[&Transaction],
) -> Result<Replaced, RejectError> {
    let direct: BTreeSet<Txid> = transactions
        .iter()
        .flat_map(|tx| &tx.inputs)
        .filter_map(|input| graph.spender(&input.previous_output))
        .copied()
        .collect();
    check_replaced_count(graph, &direct)?;

    let mut all = direct.clone();
    for txid in &direct {
        all.extend(graph.descendants_of(txid));
    }
    Ok(Replaced { direct, all })
}

/// Checks rule 5, using cached descendant counts. As in Bitcoin Core, a shared descendant counts
/// twice.
fn check_replaced_count(graph: &TxGraph, direct: &BTreeSet<Txid>) -> Result<(), RejectError> {
    let conflicts = direct.iter().filter_map(|txid| graph.get(txid));
    let count = conflicts.map(|entry| entry.descendants().count).sum();
    if count > MAX_REPLACED {
        return Err(RejectError::TooManyReplaced { found: count, limit: MAX_REPLACED });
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
    let original_parents: BTreeSet<&Txid> = replaced
        .direct
        .iter()
        .filter_map(|txid| graph.get(txid))
        .flat_map(|entry| entry.parents())
        .collect();
    for parent in parents {
        if replaced.all.contains(parent) {
            return Err(RejectError::SpendsReplaced { parent: *parent });
        }
        if !original_parents.contains(parent) {
            return Err(RejectError::NewUnconfirmed { parent: *parent });
        }
    }
    Ok(())
}

/// Checks that the fee rate exceeds that of each direct conflict, and that the fee covers all
/// evicted fees (rule 3) plus the replacement's own relay (rule 4). The comparison uses the
/// modified fee in `totals`; `fee` is used only in the error.
pub(super) fn check_replacement_fee(
    graph: &TxGraph,
    policy: &Policy,
    fee: Amount,
    totals: &Package,
    replaced: &Replaced,
) -> Result<(), RejectError> {
    for txid in &replaced.direct {
        if let Some(entry) = graph.get(txid) {
            check_rate(totals, txid, &entry.totals())?;
        }
    }

    let evicted = replaced.all.iter().filter_map(|txid| graph.get(txid));
    let evicted_fees: i128 = evicted.map(|entry| entry.totals().fee).sum();
    let required = evicted_fees + i128::from(fee_at(policy.incremental_fee, totals.size));
    if totals.fee < required {
        return Err(RejectError::ReplacementFee { fee, required: saturating_amount(required) });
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
    totals: &Package,
    replaced: &Replaced,
) -> Result<(), RejectError> {
    let rate = totals.rate();
    for txid in replaced.all.difference(&replaced.direct) {
        let Some(entry) = graph.get(txid) else {
            continue;
        };
        let mut package = entry.totals();
        for ancestor in graph.ancestors_of(entry.parents()) {
            // Skip a surviving ancestor that pays at least the replacement's rate: it would be
            // mined first anyway.
            if let Some(ancestor) = graph.get(&ancestor)
                && (replaced.all.contains(&ancestor.txid) || ancestor.totals().rate() < rate)
            {
                package.add(&ancestor.totals());
            }
        }
        check_rate(totals, txid, &package)?;
    }
    Ok(())
}

/// Checks that the fee rate of `totals` exceeds that of `other`, the package in which `txid` would be
/// mined.
fn check_rate(totals: &Package, txid: &Txid, other: &Package) -> Result<(), RejectError> {
    if totals.rate() > other.rate() {
        return Ok(());
    }
    Err(RejectError::ReplacementRate {
        found: totals.rate().per_kilobyte(),
        other: *txid,
        rate: other.rate().per_kilobyte(),
    })
}
