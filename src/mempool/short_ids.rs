//! Lookup of mempool transactions by BIP152 short ID, for compact block reconstruction.

use std::collections::HashMap;
use std::sync::Arc;

use quarry_core::primitives::{ShortId, ShortIdKey, Transaction, Txid};

use super::graph::TxGraph;

/// A transaction with the txid that this node has computed from it.
pub type HashedTx = (Txid, Arc<Transaction>);

/// The transactions that match a requested short ID.
enum Matches<T> {
    Zero,
    One(T),
    Several,
}

/// Returns the transaction for each short ID under `key`, or `None` if no transaction or several
/// match it. Takes one pass over the mempool, regardless of the number of IDs.
pub(super) fn lookup(graph: &TxGraph, key: &ShortIdKey, ids: &[ShortId]) -> Vec<Option<HashedTx>> {
    let candidates =
        graph.entries().iter().map(|(txid, entry)| (key.short_id(txid), (txid, &entry.tx)));
    unambiguous(ids, candidates)
        .into_iter()
        .map(|candidate| candidate.map(|(txid, tx)| (*txid, Arc::clone(tx))))
        .collect()
}

/// Returns, for each of `ids`, the only candidate with that short ID, if there is exactly one.
fn unambiguous<T: Copy>(
    ids: &[ShortId],
    candidates: impl Iterator<Item = (ShortId, T)>,
) -> Vec<Option<T>> {
    let mut matches_by_id: HashMap<ShortId, Matches<T>> =
        ids.iter().map(|id| (*id, Matches::Zero)).collect();
    for (id, tx) in candidates {
        if let Some(matches) = matches_by_id.get_mut(&id) {
            *matches = match matches {
                Matches::Zero => Matches::One(tx),
                Matches::One(_) | Matches::Several => Matches::Several,
            };
        }
    }

    ids.iter()
        .map(|id| match matches_by_id.get(id) {
            Some(Matches::One(tx)) => Some(*tx),
            Some(Matches::Zero | Matches::Several) | None => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Policy;
    use crate::tests::model::{COIN_VALUE, Model, initial_coin, make_tx};

    #[test]
    fn mempool_transactions_are_found_by_short_id() {
        let mut model = Model::new(Policy::default(), 3);
        let txs = [0, 1, 2].map(|n| make_tx(&[initial_coin(n)], &[COIN_VALUE - 1_000]));
        for make_tx in &txs[..2] {
            model.submit(make_tx).unwrap();
        }
        let key = ShortIdKey::new(&model.spec.genesis_block().header, 5);
        let ids: Vec<_> = txs.iter().rev().map(|tx| key.short_id(&tx.txid())).collect();
        let found = lookup(model.pool.graph(), &key, &ids);
        let found: Vec<_> = found.iter().map(|it| it.as_ref().map(|(_, tx)| &**tx)).collect();
        assert_eq!(found, [None, Some(&txs[1]), Some(&txs[0])]);
        let other_key = ShortIdKey::new(&model.spec.genesis_block().header, 6);
        assert_eq!(lookup(model.pool.graph(), &other_key, &ids), [None, None, None]);
    }

    #[test]
    fn colliding_short_id_matches_nothing() {
        let [a, b, c] = [0, 1, 2].map(|n| Arc::new(make_tx(&[initial_coin(n)], &[1])));
        let [x, y] = [1, 2].map(|n| ShortId::from_bytes([n; 6]));
        let candidates = [(x, &a), (y, &b), (x, &c)];
        let found = unambiguous(&[y, x], candidates.into_iter());
        assert_eq!(found, [Some(&b), None]);
    }
}
