//! The idempotency keys of payments, as replayed from the journal. They are never pruned.

use std::collections::HashMap;

use quarry_core::primitives::{Amount, ChainId, Txid};
use serde::{Deserialize, Serialize};

/// An idempotency key, with the request that first used it and that request's receipt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PaymentId {
    pub(crate) chain: ChainId,
    pub(crate) id: String,
    /// A hash of the recipients and their amounts.
    pub(crate) request: String,
    pub(crate) txid: Txid,
    pub(crate) fee: Amount,
    pub(crate) change: Amount,
}

/// The keys of all chains.
#[derive(Debug, Default)]
pub(crate) struct PaymentIds {
    /// In the order of their use. A rejected payment leaves a gap.
    records: Vec<Option<PaymentId>>,
    by_id: HashMap<(ChainId, String), usize>,
    by_txid: HashMap<(ChainId, Txid), usize>,
}

impl PaymentIds {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &PaymentId> {
        self.records.iter().flatten()
    }

    pub(crate) fn get(&self, chain: ChainId, id: &str) -> Option<&PaymentId> {
        self.records[*self.by_id.get(&(chain, id.to_owned()))?].as_ref()
    }

    /// Returns the latest key with which one of `txids` was sent.
    pub(crate) fn latest_of(
        &self,
        chain: ChainId,
        txids: impl IntoIterator<Item = Txid>,
    ) -> Option<&PaymentId> {
        let positions = txids
            .into_iter()
            .filter_map(|it| self.by_txid.get(&(chain, it)));
        self.records[*positions.max()?].as_ref()
    }

    pub(super) fn insert(&mut self, record: PaymentId) {
        let position = self.records.len();
        self.by_id
            .insert((record.chain, record.id.clone()), position);
        self.by_txid.insert((record.chain, record.txid), position);
        self.records.push(Some(record));
    }

    pub(super) fn remove(&mut self, chain: ChainId, txid: Txid) {
        if let Some(position) = self.by_txid.remove(&(chain, txid)) {
            self.records[position] = None;
        }
    }
}
