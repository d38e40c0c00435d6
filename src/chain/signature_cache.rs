//! Cache of transactions with verified scripts, so that signatures checked by the mempool are not
//! checked again in a block.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};

use crate::primitives::Txid;

/// Maximum txids per generation. Each of the two generations takes about 12 MB, enough for a 300 MB
/// mempool. An evicted transaction is verified again. Small in tests, so that they exercise
/// eviction.
const GENERATION: usize = if cfg!(test) { 8 } else { 200_000 };

/// The txids of transactions with verified scripts. A txid commits to the input scripts and the
/// spent outputs, so it suffices as the key.
#[derive(Debug, Default)]
pub struct SignatureCache {
    verified: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    young: HashSet<Txid>,
    old: HashSet<Txid>,
}

impl SignatureCache {
    /// Whether the scripts of this transaction were verified.
    pub fn contains(&self, txid: &Txid) -> bool {
        let verified = self.lock();
        verified.young.contains(txid) || verified.old.contains(txid)
    }

    /// Records that the scripts of this transaction were verified.
    pub fn insert(&self, txid: Txid) {
        self.extend(std::iter::once(txid));
    }

    /// Records several verified transactions.
    pub fn extend(&self, txids: impl Iterator<Item = Txid>) {
        let mut verified = self.lock();
        for txid in txids {
            if verified.young.len() >= GENERATION {
                verified.old = std::mem::take(&mut verified.young);
            }
            verified.young.insert(txid);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Generations> {
        // Poisoning is harmless: the sets change only by an insertion or a generation swap.
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_recent_txids_within_two_generations() {
        let cache = SignatureCache::default();
        let txid = |number: usize| Txid::from_bytes([u8::try_from(number).unwrap(); 32]);
        for number in 0..10 * GENERATION {
            cache.insert(txid(number));
            let first = number.saturating_sub(GENERATION - 1);
            assert!((first..=number).all(|number| cache.contains(&txid(number))));
            let count = (0..=number).filter(|number| cache.contains(&txid(*number)));
            assert!(count.count() <= 2 * GENERATION);
        }
    }
}
