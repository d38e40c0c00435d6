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
    pub(super) totals: Package,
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
    check_no_mempool_parents(&parent).map_err(PairError::Parent)?;
    check_no_mempool_parents(&child).map_err(PairError::Child)?;
    let replaced =
        replaced_by(validator.graph, &[&parent.tx, &child.tx]).map_err(PairError::Parent)?;

    let mut totals = parent.totals();
    totals.add(&child.totals());
    let pair = Pair { parent, child, totals, replaced };
    check_limits_and_fees(validator, &pair, now).map_err(PairError::Child)?;
    Ok(pair)
}

/// Checks the rules that apply to the totals of a pair.
fn check_limits_and_fees(
    validator: &Validator<'_>,
    pair: &Pair,
    now: u64,
) -> Result<(), RejectError> {
    let Pair { parent, totals, replaced, .. } = pair;
    validator.check_pair_limits(&parent.txid, totals)?;
    check_replacement_fee(validator.graph, validator.policy, totals.paid(), totals, replaced)?;
    validator.check_package_fee(totals, now)?;
    check_child_pays(&parent.totals(), totals)?;
    check_descendant_rates(validator.graph, totals, replaced)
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
fn check_child_pays(parent: &Package, pair: &Package) -> Result<(), RejectError> {
    if pair.rate() > parent.rate() {
        return Ok(());
    }
    Err(RejectError::ChildRate {
        found: pair.rate().per_kilobyte(),
        parent: parent.rate().per_kilobyte(),
    })
}
