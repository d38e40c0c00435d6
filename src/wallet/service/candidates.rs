//! The coins that a payment may spend, and the order in which the wallet spends them: first those
//! that a reorg is least likely to erase. Coin selection gets a bounded number of them, so that its
//! cost does not depend on the size of the wallet.

use std::collections::BTreeSet;

use itertools::Itertools;
use quarry_chain::storage::Order;
use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash};

use super::context::WalletContext;
use crate::spend::coin_selection::{INPUT_BYTES, tx_bytes};
use crate::{FeeRate, ListedCoin, PaymentError, TxStore};

/// The size of each group of confirmed candidates. It must exceed the 675 inputs of the largest
/// transaction, or a payment that is possible could fail.
const GROUP_SIZE: usize = 1_000;

/// Bitcoin's coinbase maturity, which keeps rewards from being spent while a reorg is likely.
const SAFE_MATURITY: u32 = 100;

/// Returns a coin's *origin*: the height of the highest block whose loss in a reorg could erase it.
///
/// Returns `None` on a chain like `regtest`, which forks only on demand, and whose coinbase
/// maturity is as long as Bitcoin's. All coins there are equally safe, as in Bitcoin Core.
pub fn origin(
    context: &WalletContext,
    store: &TxStore,
    point: OutPoint,
    coin: Coin,
) -> Option<u32> {
    let has_reorg_risk = context.retargets() || context.spec().coinbase_maturity < SAFE_MATURITY;
    has_reorg_risk.then(|| store.origin(point, coin))
}

/// The coins that a payment may spend: those that `is_eligible` accepts, of `address` if that is
/// set, and otherwise of the whole wallet.
pub(super) struct Candidates<'a> {
    pub(super) store: &'a TxStore,
    pub(super) address: Option<PubkeyHash>,
    pub(super) is_eligible: &'a dyn Fn(&ListedCoin) -> bool,
}

impl Candidates<'_> {
    /// Returns the largest and the safest confirmed coins, the nearest ones on each side of
    /// `target`, and all unconfirmed ones.
    pub(super) fn near(&self, target: Amount) -> Vec<ListedCoin> {
        let group = |start, order| self.confirmed(start, order).take(GROUP_SIZE);
        let mut coins: Vec<ListedCoin> = group(Amount::MAX, Order::Descending).collect();
        // A group that is not full already has every confirmed coin.
        if coins.len() == GROUP_SIZE {
            coins.extend(group(target, Order::Descending).chain(group(target, Order::Ascending)));
            coins.extend(self.safest().take(GROUP_SIZE));
        }
        coins.extend(self.store.mempool_coins().into_iter().filter(|coin| self.accepts(coin)));
        coins.into_iter().unique_by(|coin| coin.outpoint).collect()
    }

    /// Returns the confirmed coins, lowest origin first.
    pub(super) fn safest(&self) -> impl Iterator<Item = ListedCoin> {
        self.store.unspent_by_origin().filter(|coin| self.accepts(coin))
    }

    fn accepts(&self, utxo: &ListedCoin) -> bool {
        self.address.is_none_or(|hash| hash == utxo.coin.pubkey_hash) && (self.is_eligible)(utxo)
    }

    /// Corrects the error of a selection that found only `available` in the coins `offered`. If the
    /// other coins make up the rest, the payment does not lack funds, but needs too many inputs.
    pub(super) fn shortfall(
        &self,
        offered: &BTreeSet<OutPoint>,
        mut available: Amount,
        needed: Amount,
        rate: FeeRate,
        outputs: u64,
    ) -> PaymentError {
        let input_fee = rate.fee(INPUT_BYTES).unwrap_or(Amount::MAX);
        let others = self
            .confirmed(Amount::MAX, Order::Descending)
            .filter(|coin| !offered.contains(&coin.outpoint));
        let input_counts = offered.len() as u64 + 1..;
        for (inputs, ListedCoin { coin, .. }) in input_counts.zip(others) {
            available = available.checked_add(coin.value).unwrap_or(Amount::MAX);
            if available >= needed
                && coin.value > input_fee
                && let Err(too_large) = tx_bytes(inputs, outputs)
            {
                return too_large;
            }
        }
        PaymentError::NotEnoughFunds { available, needed }
    }

    /// Returns the eligible confirmed coins, sorted by value in `order`, from the value `start` on.
    fn confirmed(&self, start: Amount, order: Order) -> impl Iterator<Item = ListedCoin> {
        self.store
            .unspent_by_value(self.address, start, order)
            .take_while(|utxo| utxo.coin.value > Amount::ZERO)
            .filter(self.is_eligible)
    }
}
