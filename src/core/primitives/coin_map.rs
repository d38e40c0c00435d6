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

#[allow(missing_docs)]
pub type CoinMap<V> = HashMap<OutPoint, V, CoinHasher>;

/// An empty map with room for `capacity` coins.
pub fn coin_map<V>(capacity: usize) -> CoinMap<V> {
    HashMap::with_capacity_and_hasher(capacity, CoinHasher::default())
}

/// Foldhash with seeds from the operating system. Its own seeds come from memory addresses.
#[derive(Debug, Clone)]
pub struct CoinHasher(SeedableRandomState);

impl Default for CoinHasher {
    fn default() -> Self {
        static SHARED: LazyLock<SharedSeed> = LazyLock::new(|| SharedSeed::from_u64(seed()));
        Self(SeedableRandomState::with_seed(seed(), &SHARED))
    }
}

impl BuildHasher for CoinHasher {
    type Hasher = FoldHasher<'static>;

    #[inline]
    fn build_hasher(&self) -> Self::Hasher {
        self.0.build_hasher()
    }
}

fn seed() -> u64 {
    RandomState::new().hash_one(())
}
