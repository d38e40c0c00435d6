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

/// Maps each address to the mempool transactions that pay it or spend its coins.
#[derive(Debug, Default)]
pub(super) struct AddressIndex(BTreeMap<(PubkeyHash, Txid), Amounts>);

/// The satoshis that one transaction pays to and spends from one address.
#[derive(Debug, Clone, Copy, Default)]
struct Amounts {
    received: u64,
    spent: u64,
}

impl AddressIndex {
    pub(super) fn insert(&mut self, entry: &Entry) {
        for output in &entry.tx.outputs {
            if let (Some(key), Ok(value)) = (output.script_pubkey.as_p2pkh(), output.value.check())
            {
                self.0.entry((key, entry.txid)).or_default().received += value.units();
            }
        }
        for coin in &entry.spent {
            let amounts = self.0.entry((coin.pubkey_hash, entry.txid)).or_default();
            amounts.spent += coin.value.units();
        }
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        let outputs = entry.tx.outputs.iter();
        let paid = outputs.filter_map(|output| output.script_pubkey.as_p2pkh());
        let spent = entry.spent.iter().map(|coin| coin.pubkey_hash);
        for key in paid.chain(spent) {
            self.0.remove(&(key, entry.txid));
        }
    }

    /// Returns the satoshis that the mempool's transactions pay to an address and spend from it.
    pub(super) fn totals(&self, key: &PubkeyHash) -> (u128, u128) {
        let (mut received, mut spent) = (0_u128, 0_u128);
        for (_, amounts) in self.of(key) {
            received += u128::from(amounts.received);
            spent += u128::from(amounts.spent);
        }
        (received, spent)
    }

    /// Returns the transactions that pay an address or spend its coins, ordered by txid.
    pub(super) fn txids(&self, key: &PubkeyHash) -> impl Iterator<Item = &Txid> {
        self.of(key).map(|(txid, _)| txid)
    }

    fn of(&self, key: &PubkeyHash) -> impl Iterator<Item = (&Txid, &Amounts)> {
        let all = (*key, Txid::ZERO)..=(*key, Txid::from_bytes([u8::MAX; 32]));
        self.0
            .range(all)
            .map(|((_, txid), amounts)| (txid, amounts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mempool::Policy;
    use crate::mempool::tests::model::{COIN_VALUE, Model, initial_coin, key_of, make_tx};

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
        assert_eq!(
            model.pool.address_delta(&key_of(COIN_VALUE + 1)),
            AddressDelta::default()
        );
    }
}
