//! The entries of the wallet journal, and the state that results from replaying them.
//!
//! The *journal* is the wallet's append-only file of frequent changes. In this file, `key` and `id`
//! both refer to the idempotency key that a client passes with a payment, never to a cryptographic
//! key. A *draw* records on which network an address was given out.

use std::collections::BTreeMap;

use quarry_core::primitives::{ChainId, PubkeyHash, Txid};
use serde::{Deserialize, Serialize};

use super::draws::{Draw, Draws};
use super::lines::write_line;
use super::outgoing::{Outgoing, OutgoingRecord, OutgoingSet};
use super::payment_ids::{PaymentId, PaymentIds};
use crate::keychain::hd::Branch;

/// An address revealed since the wallet file was last written.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct RevealedAddress {
    pub(crate) branch: Branch,
    pub(crate) coin_type: u32,
    pub(crate) index: u32,
    /// Unix time in seconds.
    pub(crate) created: u64,
}

/// When the next wide search is due on a chain. A wallet that was restored from its phrase repeats
/// this search for used addresses far beyond its lookahead.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct NextSearch {
    pub(crate) chain: ChainId,
    /// The height at which the search is due.
    pub(crate) height: u32,
    /// The number of blocks from that search to the one after it.
    pub(crate) interval: u32,
}

/// One change recorded in the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    /// Adds or updates an outgoing transaction.
    Sent(OutgoingRecord),
    /// Adds an idempotency key. If the key belongs to a new payment, `sent` holds its transaction.
    /// The two share one line, so that a crash cannot record one without the other.
    Keyed {
        key: PaymentId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sent: Option<OutgoingRecord>,
    },
    /// An idempotency key that a chain reset made available again. Only older releases wrote this
    /// entry. Replaying it now records the key as used.
    Freed(PaymentId),
    /// Marks an outgoing transaction as abandoned.
    Abandoned { chain: ChainId, txid: Txid },
    /// Removes an outgoing transaction that the mempool rejected.
    #[serde(rename = "refused")]
    Rejected { chain: ChainId, txid: Txid },
    /// Reveals an address.
    #[serde(rename = "issued")]
    Revealed(RevealedAddress),
    /// Records which network has drawn addresses.
    Drawn(Draw),
    /// Schedules the next wide search of a wallet that was restored from its phrase.
    Search(NextSearch),
}

/// The result of replaying the journal.
#[derive(Debug, Default)]
pub(super) struct JournalState {
    /// The outgoing transactions of all chains.
    pub(super) sent: OutgoingSet,
    /// The idempotency keys of all chains.
    pub(super) ids: PaymentIds,
    /// Revealed addresses, oldest first.
    pub(super) revealed: Vec<RevealedAddress>,
    pub(super) draws: Draws,
    /// Each chain's next wide search. Empty unless the wallet was restored from its phrase.
    pub(super) searches: BTreeMap<ChainId, NextSearch>,
}

impl JournalState {
    /// Applies one entry. An outgoing transaction that cannot be decoded is ignored.
    pub(super) fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Sent(record) => {
                if let Some(payment) = record.outgoing() {
                    self.sent.insert(record.chain, payment);
                }
            }
            Entry::Abandoned { chain, txid } => self.sent.abandon(&chain, &txid),
            Entry::Keyed { key, sent } => {
                self.ids.insert(key);
                if let Some(record) = sent {
                    self.apply(Entry::Sent(record));
                }
            }
            Entry::Freed(key) => self.ids.insert(key),
            Entry::Rejected { chain, txid } => {
                self.sent.remove(&chain, &txid);
                self.ids.remove(chain, txid);
            }
            Entry::Revealed(revealed) => self.revealed.push(revealed),
            Entry::Drawn(draw) => self.draws.insert(draw),
            Entry::Search(next) => {
                self.searches.insert(next.chain, next);
            }
        }
    }

    /// Returns the content of a journal whose replay yields this state.
    pub(super) fn render(&self, wallet: &PubkeyHash) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (chain, sent) in self.sent.iter() {
            write_line(&mut bytes, wallet, &Entry::Sent(OutgoingRecord::of(*chain, sent)));
        }
        for key in self.ids.iter().cloned() {
            write_line(&mut bytes, wallet, &Entry::Keyed { key, sent: None });
        }
        for revealed in &self.revealed {
            write_line(&mut bytes, wallet, &Entry::Revealed(*revealed));
        }
        for draw in self.draws.iter() {
            write_line(&mut bytes, wallet, &Entry::Drawn(draw));
        }
        for next in self.searches.values() {
            write_line(&mut bytes, wallet, &Entry::Search(*next));
        }
        bytes
    }

    /// Returns the entry that adopts the idempotency key `key` from `other`.
    ///
    /// The entry includes the key's transaction if this state lacks it, so that the wallet
    /// recognizes a fee bump. That transaction is marked as abandoned, because only the copy of the
    /// wallet that made a payment rebroadcasts it.
    pub(super) fn entry_to_adopt(&self, other: &Self, key: &PaymentId) -> Entry {
        let has_transaction = self.sent.get(&key.chain, &key.txid).is_some();
        let sent = if has_transaction { None } else { other.sent.get(&key.chain, &key.txid) };
        Entry::Keyed {
            key: key.clone(),
            sent: sent.map(|sent| OutgoingRecord::abandoned(key.chain, sent)),
        }
    }

    /// Adds the idempotency keys that only `other` has.
    pub(super) fn merge_ids(&mut self, other: &Self) {
        for key in other.ids.iter() {
            let has_key =
                self.ids.get(key.chain, &key.id).is_some_and(|stored| stored.id == key.id);
            if !has_key {
                self.apply(self.entry_to_adopt(other, key));
            }
        }
    }

    /// Adds the draws, transactions, searches and idempotency keys that only `other` has. Either
    /// state may be the newer one, so a transaction that either has abandoned stays abandoned.
    pub(super) fn merge(&mut self, other: &Self) {
        for draw in other.draws.iter() {
            self.draws.insert(draw);
        }
        for (chain, sent) in other.sent.iter() {
            if self.sent.get(chain, &sent.txid).is_none() {
                self.sent.insert(*chain, sent.clone());
            } else if sent.abandoned {
                self.sent.abandon(chain, &sent.txid);
            }
        }
        for (chain, search) in &other.searches {
            self.searches.entry(*chain).or_insert(*search);
        }
        self.merge_ids(other);
    }

    /// Returns the idempotency keys of a chain that the backup `saved` lacks.
    pub(super) fn ids_since(
        &self,
        chain: ChainId,
        saved: Option<&Self>,
    ) -> impl Iterator<Item = &PaymentId> {
        let is_saved = move |key: &PaymentId| {
            saved.is_some_and(|saved| saved.ids.get(chain, &key.id) == Some(key))
        };
        self.ids.iter().filter(move |key| key.chain == chain && !is_saved(key))
    }

    /// Returns a copy in which `chain` has the transactions and idempotency keys of the backup
    /// `saved`, or none if there is no backup.
    ///
    /// Unless `forgets_ids` is set, the keys that the backup lacks are kept as well, so that
    /// repeating their requests does not pay again. Their transactions are marked as abandoned.
    pub(super) fn rolled_back(
        &self,
        chain: ChainId,
        saved: Option<&Self>,
        forgets_ids: bool,
    ) -> Self {
        let mut state = Self {
            revealed: self.revealed.clone(),
            draws: self.draws.clone(),
            searches: self.searches.clone(),
            ..Self::default()
        };
        state.copy_payments(self, |payment_chain| payment_chain != chain);
        if let Some(saved) = saved {
            state.copy_payments(saved, |payment_chain| payment_chain == chain);
        }
        if forgets_ids {
            return state;
        }

        for key in self.ids_since(chain, saved) {
            state.ids.insert(key.clone());
            // The wallet needs the transaction to recognize a fee bump of it that reappears.
            if let Some(sent) = self.sent.get(&chain, &key.txid) {
                state.sent.insert(chain, Outgoing { abandoned: true, ..sent.clone() });
            }
        }
        state
    }

    /// Copies the transactions and idempotency keys of the selected chains from `source`.
    fn copy_payments(&mut self, source: &Self, is_selected: impl Fn(ChainId) -> bool) {
        for (chain, sent) in source.sent.iter().filter(|(chain, _)| is_selected(*chain)) {
            self.sent.insert(*chain, sent.clone());
        }
        for key in source.ids.iter().filter(|key| is_selected(key.chain)) {
            self.ids.insert(key.clone());
        }
    }
}
