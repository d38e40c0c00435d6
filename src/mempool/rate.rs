//! Exact fee rates, and the sort key built on them.

use std::cmp::{Ordering, Reverse};

use quarry_core::primitives::{Amount, Txid};

/// A fee rate stored as a fraction, so that comparisons never round.
#[derive(Debug, Clone, Copy)]
// The alignment of `i128` would add 16 bytes to each `Rank`.
#[repr(Rust, packed(8))]
pub struct FeeRate {
    /// Satoshis. Wide enough for any sum of fees; negative if a fee delta makes it so.
    fee: i128,
    /// Bytes; never 0.
    size: u64,
}

impl FeeRate {
    /// Creates the rate of `fee` satoshis per `size` bytes. A size of 0 is treated as 1.
    pub fn new(fee: i128, size: u64) -> Self {
        Self { fee, size: size.max(1) }
    }

    /// Returns the rate in sat/kvB, rounded down and clamped to at least 0.
    pub fn per_kilobyte(self) -> u64 {
        let rate = self.fee.max(0).saturating_mul(1000) / i128::from(self.size);
        u64::try_from(rate).unwrap_or(u64::MAX)
    }

    /// Returns the fee and the size.
    pub(super) const fn parts(self) -> (i128, u64) {
        (self.fee, self.size)
    }

    pub(super) const fn is_negative(self) -> bool {
        self.fee < 0
    }
}

impl Ord for FeeRate {
    fn cmp(&self, other: &Self) -> Ordering {
        let left = self.fee.saturating_mul(i128::from(other.size));
        let right = other.fee.saturating_mul(i128::from(self.size));
        left.cmp(&right)
    }
}

impl PartialOrd for FeeRate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for FeeRate {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for FeeRate {}

/// A sort key by fee rate. On equal rates the earlier arrival ranks higher, so zero-fee
/// transactions are mined in arrival order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) rate: FeeRate,
    pub(super) arrival: Reverse<i64>,
    pub(super) txid: Txid,
}

/// Returns the fee for `size` bytes at `per_kilobyte` sat/kvB, rounded up.
pub(super) fn fee_at(per_kilobyte: u64, size: u64) -> u64 {
    let fee = (u128::from(per_kilobyte) * u128::from(size)).div_ceil(1000);
    u64::try_from(fee).unwrap_or(u64::MAX)
}

/// Converts satoshis to an amount, or returns [`Amount::MAX`] if they are out of range.
pub(super) fn saturating_amount(satoshis: impl TryInto<u64>) -> Amount {
    let satoshis = satoshis.try_into().unwrap_or(u64::MAX);
    Amount::from_units(satoshis).unwrap_or(Amount::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn rates_round_against_the_payer() {
        assert_eq!(fee_at(1000, 226), 226);
        assert_eq!(fee_at(1, 226), 1);
        assert_eq!(fee_at(0, 226), 0);
        assert_eq!(fee_at(u64::MAX, u64::MAX), u64::MAX);
        assert_eq!(FeeRate::new(1, 3).per_kilobyte(), 333);
    }

    proptest! {
        #[test]
        fn comparing_rates_is_comparing_fractions(a: i32, b: i32, n in 1_u32..1000, m in 1_u32..1000) {
            let (left, right) = (FeeRate::new(a.into(), n.into()), FeeRate::new(b.into(), m.into()));
            prop_assert_eq!(left.cmp(&right), (i64::from(a) * i64::from(m)).cmp(&(i64::from(b) * i64::from(n))));
        }
    }
}
