//! In-memory UTXO cache, which saves disk reads for recently created coins during IBD.

use std::collections::HashMap;

use crate::primitives::{Coin, OutPoint, UtxoDiff};

/// Maximum coins per generation: the capacity of a hash table with 2^18 slots, about 21 MB. Small
/// in tests, so that they exercise eviction.
const GENERATION: usize = if cfg!(test) { 8 } else { (1 << 18) / 8 * 7 };

/// A two-generation cache of a subset of the stored UTXO set.
///
/// # Invariants
/// Every cached coin equals the stored coin. After each commit, the caller must therefore pass the
/// diff to [`CoinCache::apply`] or clear the cache. An outpoint is in at most one generation.
#[derive(Default)]
pub(super) struct CoinCache {
    young: HashMap<OutPoint, Coin>,
    old: HashMap<OutPoint, Coin>,
}

impl CoinCache {
    pub fn get(&self, outpoint: &OutPoint) -> Option<Coin> {
        let found = self.young.get(outpoint);
        found.or_else(|| self.old.get(outpoint)).copied()
    }

    /// Applies a committed UTXO diff.
    pub fn apply(&mut self, diff: &UtxoDiff) {
        for (outpoint, _) in diff.spent() {
            if self.young.remove(outpoint).is_none() {
                self.old.remove(outpoint);
            }
        }
        for (outpoint, coin) in diff.created() {
            if self.is_young_full() {
                std::mem::swap(&mut self.young, &mut self.old);
                self.young.clear();
            }
            // Otherwise a stale coin with the same outpoint could resurface from the old
            // generation.
            self.old.remove(outpoint);
            self.young.insert(*outpoint, *coin);
        }
    }

    /// Removals leave tombstones that reduce a table's capacity. The table therefore also counts
    /// as full if the next insertion would double it beyond the size of a generation.
    fn is_young_full(&self) -> bool {
        let len = self.young.len();
        len >= GENERATION || (len > GENERATION / 2 && len == self.young.capacity())
    }

    /// Empties the cache and frees its memory.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{Amount, PubkeyHash, Txid};
    use proptest::prelude::*;

    fn coin(height: u32) -> Coin {
        Coin {
            value: Amount::ZERO,
            pubkey_hash: PubkeyHash::ZERO,
            height,
            is_coinbase: false,
        }
    }

    fn outpoint(number: u8) -> OutPoint {
        OutPoint {
            txid: Txid::from_bytes([number; 32]),
            vout: 0,
        }
    }

    proptest! {
        /// After any sequence of UTXO changes, a cache hit returns the stored coin.
        #[test]
        fn cached_coin_matches_stored_coin(steps in prop::collection::vec((0_u8..40, any::<bool>()), 0..400)) {
            let mut stored: HashMap<OutPoint, Coin> = HashMap::new();
            let mut cache = CoinCache::default();
            for (height, (number, also_next)) in (0..).zip(steps) {
                let mut diff = UtxoDiff::default();
                for number in number..=number + u8::from(also_next) {
                    let outpoint = outpoint(number);
                    match stored.remove(&outpoint) {
                        Some(coin) => diff.spend(outpoint, coin),
                        None => {
                            stored.insert(outpoint, coin(height));
                            diff.create(outpoint, coin(height));
                        }
                    }
                }
                cache.apply(&diff);
                prop_assert!(cache.young.len() + cache.old.len() <= 2 * GENERATION);
                for number in 0..=40 {
                    if let Some(found) = cache.get(&outpoint(number)) {
                        prop_assert_eq!(stored.get(&outpoint(number)), Some(&found));
                    }
                }
            }
        }
    }
}
