//! Pagination of the mempool, for peers that sync it (as with BIP35).

use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Bound;
use std::sync::Arc;

use quarry_core::primitives::{Transaction, Txid};

use super::entry::Entry;
use super::graph::TxGraph;
use super::rate::{FeeRate, Rank};

/// Offset of the size in a serialized [`Cursor`], which starts with the fee.
const SIZE_OFFSET: usize = size_of::<i128>();
/// Offset of the arrival number in a serialized [`Cursor`].
const ARRIVAL_OFFSET: usize = SIZE_OFFSET + size_of::<u64>();

/// A position in the ancestor score order. It stays valid as the mempool changes, and can be handed
/// to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor(Rank);

impl Cursor {
    /// Serialized length in bytes.
    pub(crate) const LEN: usize = ARRIVAL_OFFSET + size_of::<i64>();

    /// Serializes the cursor. The bytes are meaningful only to this node, until it restarts.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let Self(Rank { rate, arrival: Reverse(arrival), .. }) = self;
        let (fee, size) = rate.parts();
        let mut bytes = [0; Self::LEN];
        bytes[..SIZE_OFFSET].copy_from_slice(&fee.to_be_bytes());
        bytes[SIZE_OFFSET..ARRIVAL_OFFSET].copy_from_slice(&size.to_be_bytes());
        bytes[ARRIVAL_OFFSET..].copy_from_slice(&arrival.to_be_bytes());
        bytes
    }

    /// Deserializes a cursor. Every byte string is a valid position.
    #[must_use]
    pub fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        let fee = i128::from_be_bytes(std::array::from_fn(|index| bytes[index]));
        let size = u64::from_be_bytes(std::array::from_fn(|index| bytes[SIZE_OFFSET + index]));
        let arrival =
            i64::from_be_bytes(std::array::from_fn(|index| bytes[ARRIVAL_OFFSET + index]));
        Self(Rank {
            rate: FeeRate::new(fee, size),
            arrival: Reverse(arrival),
            // The lowest txid, so that the next page excludes the entry at this position.
            txid: Txid::ZERO,
        })
    }
}

/// One page of mempool transactions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The transactions, parents before children.
    pub transactions: Vec<(Txid, Arc<Transaction>)>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<Cursor>,
}

/// Implements [`Pool::page`](super::Pool::page), for the transactions that satisfy `is_selected`.
/// Each counts as at least `min_size` bytes.
pub(super) fn page(
    graph: &TxGraph,
    after: Option<Cursor>,
    max_bytes: u64,
    min_size: u64,
    is_selected: impl Fn(&Txid) -> bool,
) -> Page {
    let upper_bound = after.map_or(Bound::Unbounded, |Cursor(rank)| Bound::Excluded(rank));
    let ranks = graph.by_ancestor_score().range((Bound::Unbounded, upper_bound)).rev();
    let is_on_earlier_page =
        |entry: &Entry| after.is_some_and(|Cursor(rank)| entry.mining_rank() >= rank);

    let mut page = Page::default();
    let mut included = HashSet::new();
    let mut bytes = 0;
    let mut cursor = after;
    for rank in ranks.filter(|rank| is_selected(&rank.txid)) {
        let mut package = graph.with_ancestors(&rank.txid);
        package.retain(|entry| {
            !is_on_earlier_page(entry)
                && !included.contains(&entry.txid)
                && is_selected(&entry.txid)
        });

        let size: u64 = package.iter().map(|entry| entry.size().max(min_size)).sum();
        if bytes + size > max_bytes {
            // The next page starts with this package, unless the package exceeds a whole page.
            let exceeds_page = page.transactions.is_empty();
            page.next = if exceeds_page { Some(Cursor(*rank)) } else { cursor };
            break;
        }

        cursor = Some(Cursor(*rank));
        bytes += size;
        for entry in package {
            included.insert(entry.txid);
            page.transactions.push((entry.txid, Arc::clone(&entry.tx)));
        }
    }
    page
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::Encode;

    use super::*;
    use crate::tests::model::{COIN_VALUE, Model, initial_coin, make_tx, output};
    use crate::{Policy, Pool};

    /// Builds a mempool of independent transactions with rising fees, plus a chain of three whose
    /// last member pays the most.
    fn pool() -> Model {
        let mut model = Model::new(Policy::default(), 20);
        for number in 0..18 {
            let value = COIN_VALUE - 1_000 - 100 * u64::from(number);
            model.submit(&make_tx(&[initial_coin(number)], &[value])).unwrap();
        }
        let mut parent = make_tx(&[initial_coin(18)], &[COIN_VALUE]);
        model.submit(&parent).unwrap();
        for value in [COIN_VALUE - 10, COIN_VALUE - 20_000] {
            parent = make_tx(&[output(&parent, 0)], &[value]);
            model.submit(&parent).unwrap();
        }
        model
    }

    fn all(pool: &Pool, max_bytes: u64) -> Vec<Page> {
        let mut pages = vec![pool.page(None, max_bytes)];
        while let Some(next) = pages.last().unwrap().next {
            let next = Cursor::from_bytes(next.to_bytes());
            pages.push(pool.page(Some(next), max_bytes));
            assert!(pages.len() < 100, "pagination must terminate");
        }
        pages
    }

    #[test]
    fn pages_are_bounded_and_cover_the_mempool_parents_first() {
        let model = pool();
        let size = make_tx(&[initial_coin(0)], &[1]).encoded_len() as u64;
        for count in [3, 4, 7, 100] {
            let pages = all(&model.pool, count * size);
            let mut sent = HashSet::new();
            for page in &pages {
                let bytes: u64 =
                    page.transactions.iter().map(|(_, tx)| tx.encoded_len() as u64).sum();
                assert!(bytes <= count * size);
                for (txid, _) in &page.transactions {
                    let parents = model.pool.graph().entries()[txid].parents();
                    assert!(parents.is_subset(&sent.iter().copied().collect()));
                    sent.insert(*txid);
                }
            }
            assert_eq!(sent, model.pool.ids().collect());
            let first = &pages[0].transactions;
            let best = model.pool.ids().next().unwrap();
            assert!(first[..3].iter().any(|(txid, _)| *txid == best));
        }
        // The chain's last member does not fit in a page with its two ancestors, so it alone is
        // skipped.
        let pages = all(&model.pool, 2 * size);
        let sent: HashSet<Txid> =
            pages.iter().flat_map(|page| page.transactions.iter().map(|(txid, _)| *txid)).collect();
        assert_eq!(sent.len(), model.pool.len() - 1);
    }

    #[test]
    fn cursor_stays_valid_after_its_transaction_is_removed() {
        let mut model = pool();
        let size = make_tx(&[initial_coin(0)], &[1]).encoded_len() as u64;
        let first = model.pool.page(None, 6 * size);
        let mut rest = model.pool.page(first.next, u64::MAX);
        let block = first.transactions.iter().map(|(_, tx)| (**tx).clone());
        model.connect(block.collect());
        // The rest repeats the ancestors that were sent early with the best child.
        rest.transactions.retain(|sent| !first.transactions.contains(sent));
        assert_eq!(model.pool.page(first.next, u64::MAX), rest);
        assert_eq!(rest.transactions.len(), model.pool.len());
        assert_eq!(Model::new(Policy::default(), 0).pool.page(None, 9), Page::default());
    }
}
