//! Remembers why the mempool has rejected downloaded transactions, so that mempool sync downloads
//! them again only when the reason may have gone.

use std::hash::RandomState;

use hashlink::LinkedHashMap;
use quarry_core::primitives::{BlockHash, Txid};
use quarry_mempool::RejectError;

/// Maximum transactions remembered, in about 10 MB. The oldest is forgotten first, and may then be
/// downloaded again.
const MAX_REJECTED: usize = 50_000;

/// A transaction that the mempool has rejected.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) txid: Txid,
    pub(crate) error: RejectError,
    /// A mempool transaction that spends one of the same coins.
    pub(crate) conflict: Option<Txid>,
}

/// What keeps a transaction out of the mempool.
#[derive(Debug, Clone, Copy)]
enum Obstacle {
    /// A rule that depends on neither the chain nor the mempool.
    Policy,
    /// This transaction is in the mempool. It is a conflict, or a parent that a replacement may
    /// spend only once it is confirmed.
    InMempool(Txid),
    /// The absence of this parent, at this tip.
    MissingParent(Txid, BlockHash),
    /// A limit that the next block may lift.
    Tip(BlockHash),
}

/// The latest rejected transactions, each with the reason.
#[derive(Debug, Default)]
pub(crate) struct Rejected {
    /// Oldest first. Peers choose the keys, and hashlink's default hasher does not resist that.
    obstacles: LinkedHashMap<Txid, Obstacle, RandomState>,
}

impl Rejected {
    /// Records a rejection at `tip`. Parents must be recorded before their children.
    pub(crate) fn insert(
        &mut self,
        rejection: &Rejection,
        tip: BlockHash,
        in_mempool: impl Fn(&Txid) -> bool,
    ) {
        let obstacle = match &rejection.error {
            // The child of a rejected parent inherits the parent's obstacle.
            RejectError::MissingInputs { outpoint } => self
                .obstacle(&outpoint.txid, tip, in_mempool)
                .unwrap_or(Obstacle::MissingParent(outpoint.txid, tip)),
            RejectError::TooLarge { .. }
            | RejectError::TooManySigops { .. }
            | RejectError::Dust { .. } => Obstacle::Policy,
            RejectError::NewUnconfirmed { parent } => Obstacle::InMempool(*parent),
            _ => match rejection.conflict {
                Some(conflict) => Obstacle::InMempool(conflict),
                None => Obstacle::Tip(tip),
            },
        };
        self.obstacles.replace(rejection.txid, obstacle);
        if self.obstacles.len() > MAX_REJECTED {
            self.obstacles.pop_front();
        }
    }

    /// Whether the mempool would reject a transaction again.
    pub(crate) fn contains(
        &self,
        txid: &Txid,
        tip: BlockHash,
        in_mempool: impl Fn(&Txid) -> bool,
    ) -> bool {
        self.obstacle(txid, tip, in_mempool).is_some()
    }

    /// The recorded obstacle of a transaction, if it still exists.
    fn obstacle(
        &self,
        txid: &Txid,
        tip: BlockHash,
        in_mempool: impl Fn(&Txid) -> bool,
    ) -> Option<Obstacle> {
        let obstacle = *self.obstacles.get(txid)?;
        let still_exists = match obstacle {
            Obstacle::Policy => true,
            Obstacle::InMempool(other) => in_mempool(&other),
            Obstacle::MissingParent(parent, rejected_at) => {
                rejected_at == tip && !in_mempool(&parent)
            }
            Obstacle::Tip(rejected_at) => rejected_at == tip,
        };
        still_exists.then_some(obstacle)
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::OutPoint;

    use super::*;

    const TIP: BlockHash = BlockHash::from_bytes([1; 32]);
    const NEXT_TIP: BlockHash = BlockHash::from_bytes([2; 32]);

    fn txid(number: usize) -> Txid {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&(number as u64).to_le_bytes());
        Txid::from_bytes(bytes)
    }

    fn reject(rejected: &mut Rejected, number: usize, error: RejectError, conflict: Option<usize>) {
        let rejection = Rejection { txid: txid(number), error, conflict: conflict.map(txid) };
        rejected.insert(&rejection, TIP, |_| true);
    }

    fn missing(parent: usize) -> RejectError {
        let mut outpoint = OutPoint::NULL;
        outpoint.txid = txid(parent);
        RejectError::MissingInputs { outpoint }
    }

    #[test]
    fn double_spend_and_its_child_wait_for_the_conflict_to_leave() {
        let mut rejected = Rejected::default();
        let (found, limit) = (101, 100);
        let error = RejectError::TooManyReplaced { found, limit };
        reject(&mut rejected, 1, error, Some(9));
        reject(&mut rejected, 2, missing(1), None);
        for number in [1, 2] {
            assert!(rejected.contains(&txid(number), NEXT_TIP, |it| *it == txid(9)));
            assert!(!rejected.contains(&txid(number), TIP, |_| false));
        }
    }

    #[test]
    fn replacement_waits_for_its_new_parent_to_confirm() {
        let mut rejected = Rejected::default();
        let error = RejectError::NewUnconfirmed { parent: txid(8) };
        reject(&mut rejected, 1, error, Some(9));
        assert!(rejected.contains(&txid(1), NEXT_TIP, |_| true));
        assert!(!rejected.contains(&txid(1), NEXT_TIP, |it| *it == txid(9)));
    }

    #[test]
    fn orphan_waits_for_its_parent_or_a_block() {
        let mut rejected = Rejected::default();
        reject(&mut rejected, 2, missing(1), None);
        assert!(rejected.contains(&txid(2), TIP, |_| false));
        assert!(!rejected.contains(&txid(2), TIP, |it| *it == txid(1)));
        assert!(!rejected.contains(&txid(2), NEXT_TIP, |_| false));
    }

    #[test]
    fn block_lifts_a_chain_limit_but_no_size_limit() {
        let (mut rejected, found, limit) = (Rejected::default(), 26, 25);
        reject(&mut rejected, 1, RejectError::TooLongChain { found, limit }, None);
        reject(&mut rejected, 2, RejectError::TooLarge { found, limit }, None);
        let at = |tip| [1, 2].map(|number| rejected.contains(&txid(number), tip, |_| false));
        assert_eq!([at(TIP), at(NEXT_TIP)], [[true, true], [false, true]]);
    }

    #[test]
    fn oldest_rejection_is_forgotten_at_the_limit() {
        let mut rejected = Rejected::default();
        for number in 0..=MAX_REJECTED {
            reject(&mut rejected, number, RejectError::Full, None);
            // A repeated rejection keeps its position.
            if number == 1 {
                reject(&mut rejected, 0, RejectError::Full, None);
            }
        }
        assert_eq!(rejected.obstacles.len(), MAX_REJECTED);
        let is_known = |number| rejected.contains(&txid(number), TIP, |_| false);
        assert_eq!([0, 1].map(is_known), [false, true]);
    }
}
