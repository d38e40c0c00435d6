//! Hash maps whose keys are the outpoints of existing coins.
//!
//! They use foldhash, which is several times faster than SipHash but resists chosen keys less well.
//! Nobody can choose a coin's txid, and the seeds are secret. A map that stores unverified
//! outpoints, such as the inputs of a peer's transaction, must keep the standard hasher.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use foldhash::SharedSeed;
use foldhash::fast::{FoldHasher, SeedableRandomState};

use super::transaction::OutPoint;

/// A hash map whose keys are the outpoints of existing coins.
pub type CoinMap<V> = HashMap<OutPoint, V, CoinHasher>;

/// Creates an empty map that can hold `capacity` coins without reallocating.
pub fn coin_map<V>(capacity: usize) -> CoinMap<V> {
    HashMap::with_capacity_and_hasher(capacity, CoinHasher::default())
}

/// Foldhash with seeds from the operating system, because foldhash's default seeds come from memory
/// addresses.
#[derive(Debug, Clone)]
pub struct CoinHasher(SeedableRandomState);

impl Default for CoinHasher {
    fn default() -> Self {
        static SHARED: LazyLock<SharedSeed> = LazyLock::new(|| SharedSeed::from_u64(random_seed()));
        Self(SeedableRandomState::with_seed(random_seed(), &SHARED))
    }
}

impl BuildHasher for CoinHasher {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        self.0.build_hasher()
    }
}

/// Returns a random number, derived from the keys that `RandomState` gets from the operating
/// system.
fn random_seed() -> u64 {
    RandomState::new().hash_one(())
}
