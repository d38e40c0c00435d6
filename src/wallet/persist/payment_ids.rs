//! The idempotency keys of payments, as replayed from the journal. They are never pruned.
//!
//! A client passes such a key, also called a payment ID, with a payment request. If it repeats the
//! request, the wallet finds the key here and does not pay again.

use std::collections::HashMap;

use quarry_core::primitives::{Amount, ChainId, Txid};
use quarry_core::util::input::trim;
use serde::{Deserialize, Serialize};

/// An idempotency key, with the request that first used it and that request's receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PaymentId {
    pub(crate) chain: ChainId,
    /// The key, as the client wrote it.
    pub(crate) id: String,
    /// A hash of the recipients and their amounts.
    pub(crate) request: String,
    /// The transaction that was sent for the request.
    pub(crate) txid: Txid,
    pub(crate) fee: Amount,
    /// The value of the transaction's change output, or zero if it has none.
    pub(crate) change: Amount,
}

/// The keys of all chains.
#[derive(Debug, Default)]
pub(crate) struct PaymentIds {
    /// The keys in the order of their use. A rejected payment leaves `None`.
    records: Vec<Option<PaymentId>>,
    /// Positions in `records` by the trimmed key. Release 0.5.0 did not trim keys, so several of its
    /// keys may have the same trimmed form.
    by_id: HashMap<(ChainId, String), Vec<usize>>,
    /// Positions in `records` by the payment's txid.
    by_txid: HashMap<(ChainId, Txid), usize>,
}

impl PaymentIds {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &PaymentId> {
        self.records.iter().flatten()
    }

    /// Finds a key, ignoring blanks around `id` and around the stored keys. Prefers an exact match.
    pub(crate) fn get(&self, chain: ChainId, id: &str) -> Option<&PaymentId> {
        let positions = self.by_id.get(&(chain, trim(id).to_owned()))?;
        let candidates = positions.iter().filter_map(|position| self.records[*position].as_ref());
        // `false` sorts first, so this yields the exact match, or else the oldest candidate.
        candidates.min_by_key(|record| record.id != id)
    }

    /// Returns the latest key with which one of `txids` was sent.
    pub(crate) fn latest_of(
        &self,
        chain: ChainId,
        txids: impl IntoIterator<Item = Txid>,
    ) -> Option<&PaymentId> {
        let latest = txids.into_iter().filter_map(|txid| self.by_txid.get(&(chain, txid))).max()?;
        self.records[*latest].as_ref()
    }

    /// Adds a key, replacing an earlier key with exactly the same text. A key can repeat only in
    /// the journal of an older release, in which a chain reset made keys available again.
    pub(super) fn insert(&mut self, record: PaymentId) {
        if let Some(earlier) = self.get(record.chain, &record.id)
            && earlier.id == record.id
        {
            self.remove(record.chain, earlier.txid);
        }
        let position = self.records.len();
        let key = (record.chain, trim(&record.id).to_owned());
        self.by_id.entry(key).or_default().push(position);
        self.by_txid.insert((record.chain, record.txid), position);
        self.records.push(Some(record));
    }

    /// Removes the key with which `txid` was sent. Its position stays in `by_id`, where lookups
    /// skip it.
    pub(super) fn remove(&mut self, chain: ChainId, txid: Txid) {
        if let Some(position) = self.by_txid.remove(&(chain, txid)) {
            self.records[position] = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::consensus::ChainSpec;

    use super::*;

    #[test]
    fn key_that_was_stored_with_blanks_matches_and_keeps_its_own_payment() {
        let (chain, mut ids) = (ChainSpec::regtest().chain_id(), PaymentIds::default());
        for (number, id) in (1..).zip(["\u{feff}a\r", "b\r", "b"]) {
            ids.insert(PaymentId {
                chain,
                id: id.to_owned(),
                request: String::new(),
                txid: Txid::from_bytes([number; 32]),
                fee: Amount::ZERO,
                change: Amount::ZERO,
            });
        }
        let found =
            ["a", "a\n", "b\r", "b"].map(|id| ids.get(chain, id).unwrap().txid.as_bytes()[0]);
        assert_eq!(found, [1, 1, 2, 3]);
        assert!(ids.get(chain, "c").is_none());
    }
}
