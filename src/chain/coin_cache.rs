//! In-memory UTXO cache, which saves disk reads for recently created coins during IBD.

use std::collections::{HashMap, VecDeque};

use crate::primitives::{Coin, OutPoint, UtxoDiff};

/// Maximum coins per generation: the capacity of a hash table with 2^18 slots, about 21 MB. Small
/// in tests, so that they exercise eviction.
const GENERATION: usize = if cfg!(test) { 4 } else { (1 << 18) / 8 * 7 };
/// Maximum number of generations. Each saves database reads, and adds a probe to every lookup.
const GENERATIONS: usize = 4;

type Generation = HashMap<OutPoint, Coin>;

/// The most recently created coins of the stored UTXO set. The cache grows by whole generations,
/// because a single table would double its memory at a time.
///
/// # Invariants
/// Every cached coin equals the stored coin. After each commit, the caller must therefore pass the
/// diff to [`CoinCache::apply`] or clear the cache.
#[derive(Default)]
pub(super) struct CoinCache {
    /// Newest first. A coin in a newer generation hides one in an older generation.
    generations: VecDeque<Generation>,
}

impl CoinCache {
    pub fn get(&self, outpoint: &OutPoint) -> Option<Coin> {
        let mut generations = self.generations.iter();
        generations.find_map(|coins| coins.get(outpoint)).copied()
    }

    /// Applies a committed UTXO diff.
    pub fn apply(&mut self, diff: &UtxoDiff) {
        for coins in &mut self.generations {
            for (outpoint, _) in diff.spent() {
                coins.remove(outpoint);
            }
        }
        for (outpoint, coin) in diff.created() {
            if self.generations.front().is_none_or(is_full) {
                self.start_generation();
            }
            self.generations[0].insert(*outpoint, *coin);
        }
    }

    /// Adds an empty generation. At the limit, it takes over the memory of the oldest one.
    fn start_generation(&mut self) {
        let is_at_limit = self.generations.len() == GENERATIONS;
        let oldest = self.generations.pop_back_if(|_| is_at_limit);
        let mut coins = oldest.unwrap_or_default();
        coins.clear();
        self.generations.push_front(coins);
    }

    /// Empties the cache and frees its memory.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Removals leave tombstones that reduce a table's capacity. A generation therefore also counts as
/// full if the next insertion would double its table beyond the intended size.
fn is_full(coins: &Generation) -> bool {
    let len = coins.len();
    len >= GENERATION || (len > GENERATION / 2 && len == coins.capacity())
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
                let cached: usize = cache.generations.iter().map(HashMap::len).sum();
                prop_assert!(cached <= GENERATIONS * GENERATION);
                for number in 0..=40 {
                    if let Some(found) = cache.get(&outpoint(number)) {
                        prop_assert_eq!(stored.get(&outpoint(number)), Some(&found));
                    }
                }
            }
        }
    }
}
