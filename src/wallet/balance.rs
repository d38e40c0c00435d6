//! Stateless balance calculation from a list of UTXOs and mempool transactions.
//!
//! The result does not depend on the order of the input.

use std::collections::HashSet;
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{
    Amount, Coin, CoinHasher, CoinMap, OutPoint, PubkeyHash, Transaction, Txid,
};

/// Returns the number of confirmations after which the wallet spends a coinbase output.
///
/// Like Bitcoin Core (`CWallet::GetTxBlocksToMaturity`), the wallet waits one block longer than
/// consensus requires. Scripts rely on this: 101 regtest blocks yield 50 spendable coins. There is
/// no extra wait on chains with a coinbase maturity of 1.
#[must_use]
pub const fn coinbase_confirmations(spec: &ChainSpec) -> u32 {
    spec.wallet_maturity()
}

/// A set of outpoints.
pub(super) type OutPoints = HashSet<OutPoint, CoinHasher>;

/// The chain state needed to determine coinbase maturity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BalanceContext {
    /// Height of the active tip.
    pub tip_height: u32,
    /// Confirmations that a coinbase output needs; see [`coinbase_confirmations`].
    pub coinbase_maturity: u32,
}

/// Balances by category. No coin counts in more than one category, apart from `total`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Balances {
    /// Confirmed, mature and not spent in the mempool.
    pub spendable: Amount,
    /// Coinbase outputs that have not matured.
    pub immature: Amount,
    /// Unspent mempool outputs that pay the wallet, including its own change.
    pub pending: Amount,
    /// Confirmed coins that mempool transactions spend.
    pub being_spent: Amount,
    /// The sum of `spendable`, `immature` and `pending`: the balance once the mempool is mined.
    pub total: Amount,
}

/// The coins exceed the maximum supply, so they cannot come from one valid chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the wallet's coins add up to more than 21000000; the chain database is corrupt")]
pub struct BalanceOverflowError;

impl Balances {
    /// Classifies the confirmed `coins` of `owner`, given the mempool transactions that involve it.
    pub(super) fn of<'a>(
        context: BalanceContext,
        owner: PubkeyHash,
        coins: impl IntoIterator<Item = (OutPoint, Coin)>,
        mempool: impl IntoIterator<Item = (Txid, &'a Transaction)>,
    ) -> Result<Self, BalanceOverflowError> {
        let confirmed: CoinMap<Coin> =
            coins.into_iter().filter(|(_, coin)| coin.pubkey_hash == owner).collect();

        let mut spent = OutPoints::default();
        let mut received = CoinMap::default();
        for (txid, tx) in mempool {
            spent.extend(tx.inputs.iter().map(|input| input.previous_output));
            for (vout, output) in (0_u32..).zip(&tx.outputs) {
                if output.script_pubkey.as_p2pkh() == Some(owner)
                    && let Ok(value) = output.value.check()
                {
                    received.insert(OutPoint { txid, vout }, value);
                }
            }
        }

        let mut spendable = Amount::ZERO;
        let mut immature = Amount::ZERO;
        let mut being_spent = Amount::ZERO;
        for (point, coin) in &confirmed {
            let sum = if spent.contains(point) {
                &mut being_spent
            } else if is_immature(coin, context) {
                &mut immature
            } else {
                &mut spendable
            };
            *sum = sum.checked_add(coin.value).ok_or(BalanceOverflowError)?;
        }

        // The chain and the mempool are not read atomically. Count an output seen in both only
        // once.
        received.retain(|point, _| !spent.contains(point) && !confirmed.contains_key(point));
        let pending = Amount::checked_sum(received.into_values()).ok_or(BalanceOverflowError)?;
        let total =
            Amount::checked_sum([spendable, immature, pending]).ok_or(BalanceOverflowError)?;
        Ok(Self { spendable, immature, pending, being_spent, total })
    }
}

/// A summary of one address's confirmed coins, whose size does not depend on their number.
pub struct AddressCoins {
    pub(super) context: BalanceContext,
    /// The public key hash of the address.
    pub(super) owner: PubkeyHash,
    /// The total value of the coins, in satoshis.
    pub(super) units: u64,
    /// The coins that are immature or [involved](Self::involved) in the mempool. Listing other coins
    /// too does no harm.
    pub(super) immature_or_involved: Vec<(OutPoint, Coin)>,
}

impl AddressCoins {
    /// Returns the outputs that mempool transactions spend or create.
    pub fn involved(pending: &[(Txid, Arc<Transaction>)]) -> OutPoints {
        let mut points = OutPoints::default();
        for (txid, tx) in pending {
            points.extend(tx.inputs.iter().map(|input| input.previous_output));
            points.extend((0..).take(tx.outputs.len()).map(|vout| OutPoint { txid: *txid, vout }));
        }
        points
    }

    /// Summarizes `coins`, which must be all confirmed coins of `owner`. `involved` is the result
    /// of `Self::involved` for the address's mempool transactions.
    pub fn read<E>(
        context: BalanceContext,
        owner: PubkeyHash,
        coins: impl Iterator<Item = Result<(OutPoint, Coin), E>>,
        involved: &OutPoints,
    ) -> Result<Self, E> {
        let mut units = 0_u64;
        let mut immature_or_involved = Vec::new();
        for coin in coins {
            let (point, coin) = coin?;
            units = units.saturating_add(coin.value.units());
            if is_immature(&coin, context) || involved.contains(&point) {
                immature_or_involved.push((point, coin));
            }
        }
        Ok(Self { context, owner, units, immature_or_involved })
    }

    /// Returns the confirmed balance and its parts, given the address's mempool transactions.
    pub fn balances(
        self,
        pending: &[(Txid, Arc<Transaction>)],
    ) -> Result<(Amount, Balances), BalanceOverflowError> {
        let pending = pending.iter().map(|(txid, tx)| (*txid, &**tx));
        // `spendable` and `total` are incomplete here, because most coins are not listed.
        let partial = Balances::of(self.context, self.owner, self.immature_or_involved, pending)?;

        let confirmed = Amount::from_units(self.units).map_err(|_| BalanceOverflowError)?;
        let unspent = confirmed.checked_sub(partial.being_spent).ok_or(BalanceOverflowError)?;
        let spendable = unspent.checked_sub(partial.immature).ok_or(BalanceOverflowError)?;
        let total = unspent.checked_add(partial.pending).ok_or(BalanceOverflowError)?;
        Ok((confirmed, Balances { spendable, total, ..partial }))
    }
}

/// Returns whether `coin` is a coinbase output with too few confirmations to be spent.
fn is_immature(coin: &Coin, context: BalanceContext) -> bool {
    let confirmations = match context.tip_height.checked_sub(coin.height) {
        Some(blocks_above) => blocks_above.saturating_add(1),
        // A coin can be above the tip if the tip moved between two reads.
        None => 0,
    };
    coin.is_coinbase && confirmations < context.coinbase_maturity
}
