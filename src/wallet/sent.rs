//! The payments that a wallet sent, found by their ids and by what they spend.
//!
//! # Invariants
//! A payment that another one replaces names it, for as long as that one is here.

use std::collections::{BTreeMap, HashMap};

use crate::primitives::{ChainId, OutPoint, Transaction, Txid};

/// A payment that the wallet sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outgoing {
    /// The signed transaction.
    pub tx: Transaction,
    /// Its id.
    pub txid: Txid,
    /// Unix time in seconds.
    pub time: u64,
    /// Given up: its coins may be spent again.
    pub abandoned: bool,
    /// What the payer noted.
    pub comment: String,
    /// Whom the payer noted.
    pub to: String,
    /// The payment that it takes the place of.
    pub replaces: Option<Txid>,
    /// The payment that took its place.
    pub replaced_by: Option<Txid>,
}

impl Outgoing {
    /// One with nothing noted.
    #[must_use]
    pub fn new(tx: Transaction, time: u64) -> Self {
        Self {
            txid: tx.txid(),
            tx,
            time,
            abandoned: false,
            comment: String::new(),
            to: String::new(),
            replaces: None,
            replaced_by: None,
        }
    }
}

/// See the description of its module.
#[derive(Debug, Default)]
pub(super) struct Sent {
    /// In the order of their sending.
    payments: BTreeMap<u64, (ChainId, Outgoing)>,
    places: HashMap<(ChainId, Txid), u64>,
    by_input: HashMap<(ChainId, OutPoint), Vec<Txid>>,
    next: u64,
}

impl Sent {
    /// All, oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &(ChainId, Outgoing)> {
        self.payments.values()
    }

    pub(super) fn get(&self, chain: &ChainId, txid: &Txid) -> Option<&Outgoing> {
        let place = self.places.get(&(*chain, *txid))?;
        self.payments.get(place).map(|(_, sent)| sent)
    }

    fn get_mut(&mut self, chain: &ChainId, txid: &Txid) -> Option<&mut Outgoing> {
        let place = self.places.get(&(*chain, *txid))?;
        self.payments.get_mut(place).map(|(_, sent)| sent)
    }

    /// The payments that spend a coin, oldest first.
    pub(super) fn spenders(&self, chain: &ChainId, point: &OutPoint) -> &[Txid] {
        let found = self.by_input.get(&(*chain, *point));
        found.map_or(&[], Vec::as_slice)
    }

    /// Takes in a payment; one that is known keeps its place.
    pub(super) fn insert(&mut self, chain: ChainId, sent: Outgoing) {
        let txid = sent.txid;
        let replaced = sent.replaces.and_then(|old| self.get_mut(&chain, &old));
        if let Some(replaced) = replaced {
            replaced.replaced_by = Some(txid);
        }
        if let Some(known) = self.get_mut(&chain, &txid) {
            *known = sent;
            return;
        }
        for input in &sent.tx.inputs {
            let spenders = self.by_input.entry((chain, input.previous_output));
            spenders.or_default().push(txid);
        }
        self.places.insert((chain, txid), self.next);
        self.payments.insert(self.next, (chain, sent));
        self.next += 1;
    }

    /// Marks a payment as given up.
    pub(super) fn abandon(&mut self, chain: &ChainId, txid: &Txid) {
        if let Some(known) = self.get_mut(chain, txid) {
            known.abandoned = true;
        }
    }

    pub(super) fn remove(&mut self, chain: &ChainId, txid: &Txid) {
        let place = self.places.remove(&(*chain, *txid));
        let Some((_, sent)) = place.and_then(|place| self.payments.remove(&place)) else {
            return;
        };
        for input in &sent.tx.inputs {
            let at = (*chain, input.previous_output);
            if let Some(spenders) = self.by_input.get_mut(&at) {
                spenders.retain(|spender| spender != txid);
                if spenders.is_empty() {
                    self.by_input.remove(&at);
                }
            }
        }
        let replaced = sent.replaces.and_then(|old| self.get_mut(chain, &old));
        if let Some(replaced) = replaced.filter(|old| old.replaced_by == Some(*txid)) {
            replaced.replaced_by = None;
        }
    }
}
