//! Lock times: absolute (BIP113) and relative (BIP68).

use crate::primitives::{Coin, SEQUENCE_FINAL, Transaction};

/// Lock times below this value are block heights; the others are Unix times (Bitcoin Core's
/// `LOCKTIME_THRESHOLD`).
pub(super) const LOCK_TIME_THRESHOLD: u32 = 500_000_000;

/// Sequence flag that disables the relative lock time (BIP68).
const SEQUENCE_DISABLED: u32 = 1 << 31;
/// Sequence flag that selects a time-based rather than a height-based lock (BIP68).
const SEQUENCE_TIME: u32 = 1 << 22;
/// Sequence bits that hold the lock value (BIP68).
const SEQUENCE_MASK: u32 = 0xffff;
/// Time-based locks count in units of 2^9 = 512 seconds (BIP68).
const SEQUENCE_GRANULARITY: u32 = 9;

/// Whether `tx` is final in a block at `height` (Bitcoin Core's `IsFinalTx`).
///
/// Under BIP113, time locks are compared with the parent's `median_time_past`, not with the block's
/// timestamp.
pub fn is_final(tx: &Transaction, height: u32, median_time_past: u32) -> bool {
    let cutoff = if tx.lock_time < LOCK_TIME_THRESHOLD { height } else { median_time_past };
    tx.lock_time == 0
        || tx.lock_time < cutoff
        || tx.inputs.iter().all(|input| input.sequence == SEQUENCE_FINAL)
}

/// Whether an input with this sequence number and transaction version has a BIP68 relative lock
/// time.
pub const fn has_relative_lock(version: i32, sequence: u32) -> bool {
    version >= 2 && sequence & SEQUENCE_DISABLED == 0
}

/// Whether an input's BIP68 relative lock time has passed in a block at `height` whose parent has
/// `median_time_past`.
///
/// A lock of n blocks expires n blocks after the coin's block. A lock of n × 512 seconds counts
/// from the median time past of the block before the coin's. `median_time_at` returns the
/// median time past at a height of the same chain.
pub(super) fn sequence_lock_passed(
    version: i32,
    sequence: u32,
    coin: &Coin,
    height: u32,
    median_time_past: u32,
    median_time_at: &dyn Fn(u32) -> u32,
) -> bool {
    if !has_relative_lock(version, sequence) {
        return true;
    }
    let lock = sequence & SEQUENCE_MASK;
    if sequence & SEQUENCE_TIME == 0 {
        return u64::from(coin.height) + u64::from(lock) <= u64::from(height);
    }
    let start = median_time_at(coin.height.saturating_sub(1));
    u64::from(start) + (u64::from(lock) << SEQUENCE_GRANULARITY) <= u64::from(median_time_past)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{Amount, PubkeyHash};

    fn coin(height: u32) -> Coin {
        Coin { value: Amount::ZERO, pubkey_hash: PubkeyHash::ZERO, height, is_coinbase: false }
    }

    /// Covers scenario B16.
    #[test]
    fn relative_locks_count_from_the_coin() {
        let passed = |version, sequence, height, median| {
            sequence_lock_passed(version, sequence, &coin(10), height, median, &|at| 1000 * at)
        };
        assert!(!passed(2, 5, 14, 0));
        assert!(passed(2, 5, 15, 0));
        assert!(passed(1, 5, 11, 0), "version 1 has no relative locks");
        assert!(passed(2, 5 | SEQUENCE_DISABLED, 11, 0));
        // The block before the coin's has height 9 and median time past 9000. One unit is 512 s.
        assert!(!passed(2, 1 | SEQUENCE_TIME, 11, 9511));
        assert!(passed(2, 1 | SEQUENCE_TIME, 11, 9512));
    }
}
