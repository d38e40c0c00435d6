//! In-memory UTXO cache, which saves disk reads for recently created coins during IBD.
//!
//! During initial block download (IBD), blocks are *staged*: they are connected in memory, and
//! committed later in one batch. The cache already reflects the staged blocks.

use std::cmp::Reverse;
use std::hash::BuildHasher;

use quarry_core::primitives::{Amount, Coin, CoinHasher, CoinMap, OutPoint, PubkeyHash, UtxoDiff};
use quarry_core::util::limits::small_in_unit_tests;

/// Number of hash tables. A single table would double the whole cache's memory at a time.
fn shard_count() -> usize {
    small_in_unit_tests(256, 2)
}

/// Maximum coins per shard: the capacity of a table with 2^13 slots, which `HashMap` fills to 7/8.
/// All shards together then hold 1.8 million coins in 138 MiB. Small in tests, so that they
/// exercise eviction.
fn max_shard_coins() -> usize {
    small_in_unit_tests((1 << 13) / 8 * 7, 7)
}

/// Number of coins that an eviction leaves in a shard.
fn coins_after_eviction() -> usize {
    max_shard_coins() * 7 / 8
}

/// A [`Coin`] without padding, which makes a table entry 68 bytes instead of 80.
#[derive(Clone, Copy)]
#[repr(Rust, packed(4))]
struct PackedCoin {
    value: Amount,
    pubkey_hash: PubkeyHash,
    height: u32,
}

impl PackedCoin {
    /// Packs a coin, or returns `None` for a coinbase output. Those are not cached: on a chain that
    /// rarely spends them, they would fill the cache.
    fn new(coin: &Coin) -> Option<Self> {
        (!coin.is_coinbase).then_some(Self {
            value: coin.value,
            pubkey_hash: coin.pubkey_hash,
            height: coin.height,
        })
    }

    const fn unpack(self) -> Coin {
        Coin {
            value: self.value,
            pubkey_hash: self.pubkey_hash,
            height: self.height,
            is_coinbase: false,
        }
    }
}

/// The most recently created coins of the UTXO set.
///
/// # Invariants
/// Every cached coin is in the UTXO set of the last staged block, or of the tip if no block is
/// staged. After each change, the caller must pass the diff to [`CoinCache::apply`] or clear the
/// cache.
#[derive(Default)]
pub(super) struct CoinCache {
    /// The hash tables among which `shard_of` divides the coins. Empty until the first diff.
    shards: Vec<CoinMap<PackedCoin>>,
    hasher: CoinHasher,
}

impl CoinCache {
    /// Looks up a coin. A miss does not mean that the coin is spent.
    pub(super) fn get(&self, outpoint: &OutPoint) -> Option<Coin> {
        let shard = self.shards.get(self.shard_of(outpoint))?;
        shard.get(outpoint).map(|coin| coin.unpack())
    }

    /// Applies a change of the UTXO set.
    pub(super) fn apply(&mut self, diff: &UtxoDiff) {
        self.shards.resize_with(shard_count(), CoinMap::default);
        for (outpoint, _) in diff.spent() {
            self.shard_mut(outpoint).remove(outpoint);
        }
        for (outpoint, coin) in diff.created() {
            let shard = self.shard_mut(outpoint);
            // Rebuild a full table rather than let it grow beyond the maximum size. Removals leave
            // tombstones, so a table can be full well below its original capacity. A table with
            // less than half the maximum of coins is left to grow or rehash by itself.
            if shard.len() == shard.capacity() && shard.len() >= max_shard_coins() / 2 {
                rebuild(shard);
            }
            match PackedCoin::new(coin) {
                Some(coin) => shard.insert(*outpoint, coin),
                None => shard.remove(outpoint),
            };
        }
    }

    fn shard_mut(&mut self, outpoint: &OutPoint) -> &mut CoinMap<PackedCoin> {
        let index = self.shard_of(outpoint);
        &mut self.shards[index]
    }

    /// The index of an outpoint's shard. The first shard gets twice as many coins as the last,
    /// because equal shards would all double their memory at the same time.
    fn shard_of(&self, outpoint: &OutPoint) -> usize {
        // Fixed-point arithmetic: `x` is uniform in [0, 1), and `x * (x + 2) / 3` maps it to the
        // same range with a slope that doubles from one end to the other.
        const ONE: u64 = 1 << 16;
        let x = self.hasher.hash_one(outpoint) % ONE;
        (shard_count() as u64 * x * (x + 2 * ONE) / (3 * ONE * ONE)) as usize
    }

    /// Empties the cache and frees its memory.
    pub(super) fn clear(&mut self) {
        self.shards = Vec::new();
    }
}

/// Rebuilds a full table at the maximum size, without tombstones and without its oldest coins.
fn rebuild(shard: &mut CoinMap<PackedCoin>) {
    let mut coins: Vec<_> = shard.drain().collect();
    if coins.len() > coins_after_eviction() {
        coins.select_nth_unstable_by_key(coins_after_eviction(), |(_, coin)| Reverse(coin.height));
        coins.truncate(coins_after_eviction());
    }
    shard.reserve(max_shard_coins());
    shard.extend(coins);
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;
    use quarry_core::primitives::Txid;

    use super::*;

    fn coin(height: u32) -> Coin {
        Coin {
            value: Amount::ZERO,
            pubkey_hash: PubkeyHash::ZERO,
            height,
            is_coinbase: height.is_multiple_of(3),
        }
    }

    fn outpoint(number: u8) -> OutPoint {
        OutPoint { txid: Txid::from_bytes([number; 32]), vout: 0 }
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
                prop_assert!(cache.shards.iter().all(|shard| shard.capacity() <= max_shard_coins()));
                for number in 0..=40 {
                    if let Some(found) = cache.get(&outpoint(number)) {
                        prop_assert_eq!(stored.get(&outpoint(number)), Some(&found));
                    }
                }
            }
        }
    }

    #[test]
    fn eviction_keeps_the_newest_coins_except_rewards() {
        let mut cache = CoinCache::default();
        for number in 0..200 {
            let mut diff = UtxoDiff::default();
            diff.create(outpoint(number), coin(number.into()));
            cache.apply(&diff);
        }
        assert_eq!(cache.get(&outpoint(1)), None);
        for number in (0..200).rev().take(coins_after_eviction()) {
            let expected = Some(coin(number.into())).filter(|coin| !coin.is_coinbase);
            assert_eq!(cache.get(&outpoint(number)), expected);
        }
        assert_eq!(size_of::<(OutPoint, PackedCoin)>(), 68);
    }
}
