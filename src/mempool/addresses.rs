//! Index of mempool transactions by address (public key hash).

use std::collections::BTreeMap;

use quarry_core::primitives::{PubkeyHash, Txid};

use super::entry::Entry;

/// The effect of the mempool's transactions on the balance of one address, in satoshis.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AddressDelta {
    /// Total value of unconfirmed outputs that pay the address.
    pub received: u128,
    /// Total value of the address's coins that unconfirmed transactions spend.
    pub spent: u128,
    /// The transactions involved, parents before children; at most [`AddressDelta::MAX_TXIDS`].
    pub txids: Vec<Txid>,
}

impl AddressDelta {
    /// Maximum length of `txids`. An attacker could send thousands of transactions to one address.
    pub(crate) const MAX_TXIDS: usize = 100;
}

/// What one transaction pays to and spends from one address.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Amounts {
    /// The satoshis that its outputs pay to the address.
    pub received: u64,
    /// The satoshis that its inputs spend from the address.
    pub spent: u64,
    /// The number of its outputs that pay the address.
    pub outputs: u32,
    /// The number of its inputs that spend from the address.
    pub inputs: u32,
}

impl Amounts {
    const fn add(&mut self, other: &Self) {
        self.received += other.received;
        self.spent += other.spent;
        self.outputs += other.outputs;
        self.inputs += other.inputs;
    }
}

/// The address comes first, so that the transactions of one address are adjacent in the index.
type IndexKey = (PubkeyHash, Txid);

/// Maps each address to the mempool transactions that pay it or spend its coins.
#[derive(Debug, Default)]
pub(super) struct AddressIndex(BTreeMap<IndexKey, Amounts>);

impl AddressIndex {
    /// Indexes many entries much faster than [`Self::insert`]. Speed matters, because the mempool is
    /// blocked meanwhile.
    pub(super) fn new<'a>(entries: impl Iterator<Item = &'a Entry>) -> Self {
        let mut entries: Vec<&Entry> = entries.collect();
        entries.sort_by_cached_key(|entry| entry.txid);
        let mut records: Vec<_> = entries.into_iter().flat_map(index_records).collect();

        // Sorting by an integer prefix is much faster, and leaves little work for the exact sort.
        records.sort_by_cached_key(|((address, _), _)| sort_prefix(address));
        records.sort_by_key(|(key, _)| *key);

        // Merge the records of one transaction and one address.
        records.dedup_by(|(key, amounts), (previous_key, total)| {
            let is_duplicate = key == previous_key;
            if is_duplicate {
                total.add(amounts);
            }
            is_duplicate
        });
        Self(records.into_iter().collect())
    }

    pub(super) fn insert(&mut self, entry: &Entry) {
        for (key, amounts) in index_records(entry) {
            self.0.entry(key).or_default().add(&amounts);
        }
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        for (key, _) in index_records(entry) {
            self.0.remove(&key);
        }
    }

    /// Returns the satoshis that the mempool's transactions pay to an address and spend from it.
    pub(super) fn totals(&self, address: &PubkeyHash) -> (u128, u128) {
        let mut received = 0;
        let mut spent = 0;
        for (_, amounts) in self.amounts(address) {
            received += u128::from(amounts.received);
            spent += u128::from(amounts.spent);
        }
        (received, spent)
    }

    /// Returns the transactions that pay an address or spend its coins, ordered by txid.
    pub(super) fn txids(&self, address: &PubkeyHash) -> impl Iterator<Item = &Txid> {
        self.amounts(address).map(|(txid, _)| txid)
    }

    /// Returns what each transaction pays to and spends from an address, ordered by txid.
    pub(super) fn amounts(&self, address: &PubkeyHash) -> impl Iterator<Item = (&Txid, &Amounts)> {
        let keys = (*address, Txid::ZERO)..=(*address, Txid::from_bytes([u8::MAX; 32]));
        self.0.range(keys).map(|((_, txid), amounts)| (txid, amounts))
    }
}

/// Returns the key and the amounts of each output and input of an entry.
fn index_records(entry: &Entry) -> impl Iterator<Item = (IndexKey, Amounts)> {
    let outputs = entry.tx.outputs.iter().filter_map(|output| {
        let received = output.value.check().ok()?.units();
        let address = output.script_pubkey.as_p2pkh()?;
        let amounts = Amounts { received, outputs: 1, ..Amounts::default() };
        Some(((address, entry.txid), amounts))
    });
    let inputs = entry.spent.iter().map(|coin| {
        let amounts = Amounts { spent: coin.value.units(), inputs: 1, ..Amounts::default() };
        ((coin.pubkey_hash, entry.txid), amounts)
    });
    outputs.chain(inputs)
}

/// Returns the first 8 bytes of an address as an integer that sorts like the address.
fn sort_prefix(address: &PubkeyHash) -> Option<u64> {
    address.as_bytes().first_chunk().copied().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Policy;
    use crate::tests::model::{COIN_VALUE, Model, initial_coin, key_of, make_tx};

    #[test]
    fn index_built_at_once_equals_one_that_follows_each_entry() {
        let mut model = Model::new(Policy::default(), 30);
        model.pool.graph().addresses();
        for number in 0..30 {
            let tx = make_tx(&[initial_coin(number)], &[7, 7, 8 + u64::from(number)]);
            model.submit(&tx).unwrap();
        }
        let graph = model.pool.graph();
        assert!(graph.addresses().amounts(&key_of(7)).all(|it| it.1.outputs >= 2));
        assert_eq!(AddressIndex::new(graph.iter()).0, graph.addresses().0);
    }

    #[test]
    fn address_delta_lists_a_bounded_number_of_txids() {
        let count = 120;
        let mut model = Model::new(Policy::default(), count);
        for number in 0..count {
            let tx = make_tx(&[initial_coin(number)], &[COIN_VALUE]);
            model.submit(&tx).unwrap();
        }
        let delta = model.pool.address_delta(&key_of(COIN_VALUE));
        assert_eq!(delta.txids.len(), AddressDelta::MAX_TXIDS);
        let all = model.pool.address_transactions(&key_of(COIN_VALUE));
        assert_eq!(all.len(), usize::from(count));
        assert_eq!(delta.received, u128::from(count) * u128::from(COIN_VALUE));
        assert_eq!(model.pool.address_delta(&key_of(COIN_VALUE + 1)), AddressDelta::default());
    }
}
