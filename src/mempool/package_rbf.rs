//! Replace-by-fee checks for a parent and child together (Bitcoin Core, `PackageRBFChecks`).

use super::admission::Validator;
use super::entry::{Candidate, Package, Replaced};
use super::error::RejectError;
use super::rbf::{check_descendant_rates, check_replacement_fee, replaced_by};

/// A parent and child that passed the package RBF checks, and the transactions they replace.
#[derive(Debug)]
pub(super) struct Pair {
    pub(super) parent: Candidate,
    pub(super) child: Candidate,
    /// Totals for parent and child.
    pub(super) sums: Package,
    pub(super) replaced: Replaced,
}

/// A package RBF failure, attributed to the parent or the child.
#[derive(Debug)]
pub(super) enum PairError {
    Parent(RejectError),
    Child(RejectError),
}

/// Checks the package RBF rules for a parent and a child, both of which have passed
/// [`Validator::pre_checks`].
///
/// # Errors
/// Returns the first rule that fails.
pub(super) fn check_pair_replacement(
    validator: &Validator<'_>,
    parent: Candidate,
    child: Candidate,
    now: u64,
) -> Result<Pair, PairError> {
    let (graph, policy) = (validator.graph, validator.policy);
    check_no_mempool_parents(&parent).map_err(PairError::Parent)?;
    check_no_mempool_parents(&child).map_err(PairError::Child)?;
    let replaced = replaced_by(graph, &[&parent.tx, &child.tx]);
    let replaced = replaced.map_err(PairError::Parent)?;
    let mut sums = parent.sums();
    sums.add(&child.sums());
    validator
        .check_pair_limits(&parent.txid, &sums)
        .and_then(|()| check_replacement_fee(graph, policy, sums.paid(), &sums, &replaced))
        .and_then(|()| validator.check_package_fee(&sums, now))
        .and_then(|()| check_child_pays(&parent.sums(), &sums))
        .and_then(|()| check_descendant_rates(graph, &sums, &replaced))
        .map_err(PairError::Child)?;
    Ok(Pair { parent, child, sums, replaced })
}

/// Checks that a member of a pair has no in-mempool parent, which might pay too little to be mined
/// with it.
fn check_no_mempool_parents(candidate: &Candidate) -> Result<(), RejectError> {
    match candidate.parents.first() {
        Some(parent) => Err(RejectError::NewUnconfirmed { parent: *parent }),
        None => Ok(()),
    }
}

/// Checks that the child raises the package's fee rate above the parent's, so that it improves the
/// chance of being mined rather than only funding the replacement.
fn check_child_pays(parent: &Package, both: &Package) -> Result<(), RejectError> {
    let (found, parent) = (both.rate(), parent.rate());
    if found > parent {
        return Ok(());
    }
    Err(RejectError::ChildRate { found: found.per_kilobyte(), parent: parent.per_kilobyte() })
}
