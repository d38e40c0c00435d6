//! Per-address views of a wallet: labels, common-ownership groups and received totals.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use quarry_core::primitives::{Amount, PubkeyHash, Txid};

use super::loaded::OpenWallet;
use crate::wallet::{TxStatus, Wallet, WalletTx};

/// The address book: each labelled or revealed receiving address, with its label (empty by default)
/// and whether it belongs to the wallet.
pub(crate) fn labelled(wallet: &Wallet, coin_type: u32) -> BTreeMap<PubkeyHash, (String, bool)> {
    let owned = wallet.addresses(coin_type);
    let listed = owned.iter().filter(|owned| !owned.is_change());
    let mut all: BTreeMap<PubkeyHash, (String, bool)> = listed
        .map(|owned| (owned.hash, (String::new(), true)))
        .collect();
    for (hash, label) in wallet.labels() {
        let is_own = wallet.watches(coin_type, hash);
        all.insert(*hash, (label.to_owned(), is_own));
    }
    all
}

/// Union-find over addresses: each maps to another in its group, and a root maps to itself.
#[derive(Default)]
struct Groups(HashMap<PubkeyHash, PubkeyHash>);

impl Groups {
    fn root(&mut self, hash: PubkeyHash) -> PubkeyHash {
        let mut at = hash;
        while let Some(next) = self.0.get(&at).filter(|next| **next != at) {
            at = *next;
        }
        // Path compression.
        self.0.insert(hash, at);
        at
    }

    fn join(&mut self, one: PubkeyHash, other: PubkeyHash) {
        let (one, other) = (self.root(one), self.root(other));
        self.0.insert(one, other);
    }
}

/// The wallet's addresses with their trusted balances, grouped by the common-input and change
/// heuristics.
pub(crate) fn groupings(open: &OpenWallet<'_>) -> Vec<Vec<(PubkeyHash, Amount)>> {
    let mut groups = Groups::default();
    let is_change = |hash: &PubkeyHash| {
        let owned = open.address(hash);
        owned.is_some_and(|owned| owned.is_change())
    };
    for tx in open.tx_store.history() {
        let spent = tx.debits.iter().map(|(_, coin)| coin.pubkey_hash);
        let first = spent.clone().next();
        let returned = tx.credits.iter().map(|credit| credit.hash);
        for hash in spent.chain(returned.clone().filter(is_change)) {
            groups.join(hash, first.unwrap_or(hash));
        }
        for hash in returned {
            groups.root(hash);
        }
    }
    let mut balances: HashMap<PubkeyHash, u64> = HashMap::new();
    for coin in open.tx_store.unspent() {
        if !coin.is_trusted || coin.is_immature {
            continue;
        }
        *balances.entry(coin.coin.pubkey_hash).or_default() += coin.coin.value.units();
    }
    let all: BTreeSet<PubkeyHash> = groups.0.keys().copied().collect();
    let mut by_root: BTreeMap<PubkeyHash, Vec<(PubkeyHash, Amount)>> = BTreeMap::new();
    for hash in all {
        let units = balances.get(&hash).copied().unwrap_or(0);
        let balance = Amount::from_units(units).unwrap_or(Amount::MAX);
        by_root
            .entry(groups.root(hash))
            .or_default()
            .push((hash, balance));
    }
    by_root.into_values().collect()
}

/// The total that one address has received.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) units: u64,
    /// Confirmations of the most recent transaction.
    pub(crate) confirmations: i64,
    pub(crate) txids: BTreeSet<Txid>,
}

/// The total that each address received in confirmed and mempool transactions with at least
/// `min_confirmations`. Only the addresses that `needs_txids` accepts get their transactions listed.
pub(crate) fn received_totals(
    open: &OpenWallet<'_>,
    min_confirmations: i64,
    include_immature: bool,
    needs_txids: impl Fn(&PubkeyHash) -> bool,
) -> BTreeMap<PubkeyHash, Received> {
    let mut all: BTreeMap<PubkeyHash, Received> = BTreeMap::new();
    let counts = |tx: &WalletTx| match tx.place {
        TxStatus::Block { height, .. } => {
            include_immature || !tx.is_coinbase || !open.tx_store.is_immature(height)
        }
        TxStatus::Mempool => true,
        TxStatus::Sent | TxStatus::Abandoned | TxStatus::Conflicted { .. } => false,
    };
    for tx in open.tx_store.history().filter(|tx| counts(tx)) {
        let confirmations = open.tx_store.confirmations(tx.place);
        if confirmations < min_confirmations {
            continue;
        }
        for credit in &tx.credits {
            let sum = all.entry(credit.hash).or_insert_with(|| Received {
                confirmations,
                ..Received::default()
            });
            sum.confirmations = sum.confirmations.min(confirmations);
            sum.units += credit.value.units();
            if needs_txids(&credit.hash) {
                sum.txids.insert(tx.txid);
            }
        }
    }
    all
}
