//! The fee that a transaction owes for its unconfirmed ancestors.
//!
//! A miner takes a transaction only together with its ancestors, so it confirms at the requested
//! rate only if it makes up what they lack (Bitcoin Core, `MiniMiner`).

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{Amount, Txid};

use super::coin_selection::{BYTES_PER_KILOBYTE, FeeRate};
use crate::error::PaymentError;

/// A mempool transaction.
#[derive(Debug, Clone)]
pub(crate) struct Relative {
    /// The fee in satoshis, including any `prioritisetransaction` delta.
    pub(crate) fee: i128,
    /// The size in bytes.
    pub(crate) size: u64,
    /// The parents in the mempool.
    pub(crate) parents: Vec<Txid>,
}

/// Some transactions with all their ancestors.
#[derive(Default)]
struct Package {
    members: BTreeSet<Txid>,
    fee: i128,
    size: u64,
}

impl Package {
    /// Collects the transactions in `stack` and their ancestors, as far as `relatives` has them.
    fn of(relatives: &BTreeMap<Txid, Relative>, mut stack: Vec<Txid>) -> Self {
        let mut package = Self::default();
        while let Some(txid) = stack.pop() {
            if let Some(relative) = relatives.get(&txid)
                && package.members.insert(txid)
            {
                package.fee += relative.fee;
                package.size += relative.size;
                stack.extend(&relative.parents);
            }
        }
        package
    }

    /// The fee rate in sat/kvB, rounded down.
    fn rate(&self) -> i128 {
        (self.fee * i128::from(BYTES_PER_KILOBYTE)).div_euclid(i128::from(self.size.max(1)))
    }
}

/// Returns the fee that raises `parents` and their ancestors to `rate`. `relatives` holds these
/// transactions, and any descendants that may already pay for them.
///
/// # Errors
/// [`PaymentError::FeeRateTooHigh`].
pub(crate) fn ancestor_fee(
    mut relatives: BTreeMap<Txid, Relative>,
    parents: Vec<Txid>,
    rate: FeeRate,
) -> Result<Amount, PaymentError> {
    // Packages that reach the rate are mined without help, best first, and their surplus does not
    // benefit the others.
    let target_rate = i128::from(rate.units_per_kilobyte());
    while let Some(mined) = relatives
        .keys()
        .map(|txid| Package::of(&relatives, vec![*txid]))
        .max_by_key(Package::rate)
        .filter(|best| best.rate() >= target_rate)
    {
        relatives.retain(|txid, _| !mined.members.contains(txid));
    }

    let unmined = Package::of(&relatives, parents);
    let missing = i128::from(rate.fee(unmined.size)?.units()) - unmined.fee;
    let missing = u64::try_from(missing.max(0)).unwrap_or(u64::MAX);
    Ok(Amount::from_units(missing).unwrap_or(Amount::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fee owed at 10 sat/vB for `spent`. Transaction `n` is `mempool[n]`, has 100 bytes, and
    /// is given as its fee rate and parents.
    fn owed(mempool: &[(i128, &[u8])], spent: &[u8]) -> u64 {
        let ids = |numbers: &[u8]| numbers.iter().map(|n| Txid::from_bytes([*n; 32])).collect();
        let relatives = (0..).zip(mempool).map(|(number, (rate, parents))| {
            let relative = Relative { fee: rate * 100, size: 100, parents: ids(parents) };
            (Txid::from_bytes([number; 32]), relative)
        });
        let fee = ancestor_fee(relatives.collect(), ids(spent), FeeRate::per_byte(10));
        fee.expect("a moderate rate").units()
    }

    #[test]
    fn only_ancestors_below_the_rate_are_paid_for() {
        assert_eq!(owed(&[], &[0]), 0);
        assert_eq!(owed(&[(1, &[])], &[0]), 900);
        assert_eq!(owed(&[(10, &[])], &[0]), 0);
        assert_eq!(owed(&[(1, &[]), (50, &[])], &[0, 1]), 900);
        assert_eq!(owed(&[(1, &[]), (2, &[])], &[1]), 800);
    }

    #[test]
    fn child_pays_for_its_parent_but_not_the_reverse() {
        assert_eq!(owed(&[(50, &[]), (1, &[0])], &[1]), 900);
        assert_eq!(owed(&[(1, &[]), (50, &[0])], &[1]), 0);
        assert_eq!(owed(&[(1, &[]), (12, &[0])], &[1]), 700);
        assert_eq!(owed(&[(1, &[]), (50, &[0])], &[0]), 0, "a sibling pays");
    }

    #[test]
    fn shared_ancestor_is_paid_for_once() {
        assert_eq!(owed(&[(1, &[]), (1, &[0]), (1, &[0])], &[1, 2]), 2_700);
    }
}
