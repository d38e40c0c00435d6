//! Finds the transactions that another mempool may lack, from digests of both.
//!
//! A digest is the wrapping sum of the first 8 bytes of each txid in a set. Each node divides its
//! transactions into buckets by txid, and one node sends the digests of its buckets as a `Summary`.
//! The other node lists its transactions in the buckets whose digests differ.
//!
//! The digest of a set is the sum of its members, so it needs no order and is updated in constant
//! time. Digests are not salted: an attacker who makes two of them collide only delays the download
//! of a transaction that gossip missed.

use std::ops::RangeInclusive;

use quarry_core::primitives::Txid;

use super::entry::Entry;
use super::graph::TxGraph;
use super::pagination::{self, Cursor, Page};

/// Average number of transactions in a bucket. Smaller buckets make each comparison longer, and
/// larger ones make each difference list more IDs.
const BUCKET_SIZE: usize = 32;

/// Describes a mempool, and the transactions that its owner would accept.
#[derive(Debug)]
pub struct Summary {
    /// The digest of each bucket, over the transactions that pay `min_fee_rate`. Never empty.
    pub buckets: Vec<u64>,
    /// The lowest fee rate that the owner accepts, in sat/kvB.
    pub min_fee_rate: u64,
    /// The transaction ages that the owner accepts, in seconds.
    pub ages: RangeInclusive<u64>,
}

/// Returns what a transaction adds to a digest: the first 8 bytes of its txid.
pub(super) fn digest_term(txid: &Txid) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|index| txid.as_bytes()[index]))
}

/// Returns the index of a transaction's bucket: the next 2 bytes of its txid, modulo `count`.
fn bucket_index(txid: &Txid, count: usize) -> usize {
    let bytes = txid.as_bytes();
    usize::from(u16::from_be_bytes([bytes[8], bytes[9]])) % count
}

fn meets_fee_rate(entry: &Entry, min_fee_rate: u64) -> bool {
    min_fee_rate == 0 || entry.totals().rate().per_kilobyte() >= min_fee_rate
}

/// Returns the digests of `count` buckets, over the entries that pay `min_fee_rate` sat/kvB.
fn digests(graph: &TxGraph, count: usize, min_fee_rate: u64) -> Vec<u64> {
    let mut digests = vec![0_u64; count];
    for entry in graph.iter().filter(|entry| meets_fee_rate(entry, min_fee_rate)) {
        let digest = &mut digests[bucket_index(&entry.txid, count)];
        *digest = digest.wrapping_add(digest_term(&entry.txid));
    }
    digests
}

/// Returns the digests for [`Summary::buckets`].
pub(super) fn buckets(graph: &TxGraph, max_count: usize, min_fee_rate: u64) -> Vec<u64> {
    let count = (graph.len() / BUCKET_SIZE).clamp(1, max_count);
    digests(graph, count, min_fee_rate)
}

/// Like [`Pool::page`](super::Pool::page), with only the transactions that the mempool of `other`
/// may lack and would accept. Each counts as at least `min_size` bytes. `now` is in Unix seconds.
pub(super) fn page(
    graph: &TxGraph,
    other: &Summary,
    after: Option<Cursor>,
    max_bytes: u64,
    min_size: u64,
    now: u64,
) -> Page {
    let count = other.buckets.len();
    let local_digests = digests(graph, count, other.min_fee_rate);
    let is_wanted = |entry: &Entry| {
        meets_fee_rate(entry, other.min_fee_rate)
            && other.ages.contains(&now.saturating_sub(entry.time))
    };

    pagination::page(graph, after, max_bytes, min_size, |txid| {
        let index = bucket_index(txid, count);
        local_digests[index] != other.buckets[index] && graph.get(txid).is_some_and(is_wanted)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Policy;
    use crate::tests::model::{COIN_VALUE, Model, initial_coin, make_tx, output};

    const COUNT: u8 = 255;

    /// A mempool of independent transactions whose fee is 1,000 satoshis times their number.
    fn mempool(numbers: impl Iterator<Item = u8>) -> Model {
        let mut model = Model::new(Policy::default(), COUNT);
        for number in numbers {
            let value = COIN_VALUE - 1_000 * u64::from(number);
            let tx = make_tx(&[initial_coin(number)], &[value]);
            model.submit(&tx).unwrap();
        }
        model
    }

    fn summary(model: &Model, min_fee_rate: u64) -> Summary {
        Summary {
            buckets: buckets(model.pool.graph(), usize::MAX, min_fee_rate),
            min_fee_rate,
            ages: 0..=u64::MAX,
        }
    }

    fn listed(model: &Model, other: &Summary, now: u64) -> Vec<Txid> {
        let page = page(model.pool.graph(), other, None, u64::MAX, 0, now);
        page.transactions.iter().map(|(txid, _)| *txid).collect()
    }

    #[test]
    fn only_the_bucket_of_a_missing_transaction_is_listed() {
        let (full, lacking) = (mempool(0..COUNT), mempool(1..COUNT));
        assert_eq!(listed(&full, &summary(&full, 0), 0), []);
        let listed = listed(&full, &summary(&lacking, 0), 0);
        assert!(listed.len() < 2 * BUCKET_SIZE, "{}", listed.len());
        let is_missing = |txid: &&Txid| lacking.pool.get(txid).is_none();
        assert_eq!(listed.iter().filter(is_missing).count(), 1);
    }

    #[test]
    fn evicted_transactions_are_not_listed() {
        let (full, small) = (mempool(0..COUNT), mempool(COUNT / 2..COUNT));
        let rates = small.pool.graph().iter().map(|entry| entry.totals().rate());
        let min_fee_rate = rates.min().unwrap().per_kilobyte();
        assert_eq!(listed(&full, &summary(&small, min_fee_rate), 0), []);
    }

    #[test]
    fn only_transactions_of_the_wanted_ages_are_listed() {
        let model = mempool(0..1);
        let time = model.pool.entries()[0].time;
        let mut empty = summary(&mempool(0..0), 0);
        empty.ages = 20..=100;
        let counts = [19, 20, 100, 101].map(|age| listed(&model, &empty, time + age).len());
        assert_eq!(counts, [0, 1, 1, 0]);
    }

    #[test]
    fn parent_is_listed_before_its_richer_child() {
        let mut model = mempool(0..0);
        let empty = summary(&model, 0);
        let parent = make_tx(&[initial_coin(0)], &[COIN_VALUE]);
        let child = make_tx(&[output(&parent, 0)], &[COIN_VALUE - 9_000]);
        model.submit(&parent).unwrap();
        model.submit(&child).unwrap();
        assert_eq!(listed(&model, &empty, 0), [parent.txid(), child.txid()]);
    }
}
