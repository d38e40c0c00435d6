//! Stateless balance calculation from a list of UTXOs and mempool transactions.
//!
//! The result does not depend on the order of the input. A snapshot keeps no history, so after a
//! reorg the caller simply builds a new one.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Transaction, Txid};

use super::spend::coin_selection::WalletCoin;

/// Returns the number of confirmations after which the wallet spends a coinbase output.
///
/// Like Bitcoin Core (`CWallet::GetTxBlocksToMaturity`), the wallet waits one block longer than
/// consensus requires. Scripts rely on this: 101 regtest blocks yield 50 spendable coins. There is
/// no extra wait on chains with a coinbase maturity of 1.
#[must_use]
pub const fn coinbase_confirmations(spec: &ChainSpec) -> u32 {
    spec.wallet_maturity()
}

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

/// The UTXOs of a set of addresses at one moment, classified by spendability.
#[derive(Debug, Clone)]
pub struct BalanceSnapshot {
    spendable: Vec<WalletCoin>,
    immature: Vec<WalletCoin>,
    being_spent: Vec<WalletCoin>,
    own_change: Vec<WalletCoin>,
    incoming: Vec<WalletCoin>,
    balances: Balances,
}

impl BalanceSnapshot {
    /// Classifies the confirmed `coins` that `owns` accepts, given the mempool transactions
    /// `pending`. `pending` may be the whole mempool or only the transactions that involve the
    /// wallet.
    ///
    /// # Errors
    /// [`BalanceOverflowError`] if a total exceeds the maximum supply.
    pub fn new<'a>(
        context: BalanceContext,
        owns: impl Fn(&PubkeyHash) -> bool,
        coins: impl IntoIterator<Item = (OutPoint, Coin)>,
        pending: impl IntoIterator<Item = (Txid, &'a Transaction)>,
    ) -> Result<Self, BalanceOverflowError> {
        let confirmed: HashMap<OutPoint, Coin> = coins
            .into_iter()
            .filter(|(_, coin)| owns(&coin.pubkey_hash))
            .collect();
        let pool = MempoolView::new(context, owns, pending);
        let trusted = pool.trusted(&confirmed);

        let mut spendable = Vec::new();
        let mut immature = Vec::new();
        let mut being_spent = Vec::new();
        for (outpoint, coin) in &confirmed {
            let confirmations = confirmations(coin, context.tip_height);
            let coin = WalletCoin {
                outpoint: *outpoint,
                coin: *coin,
                confirmations,
            };
            if pool.spent.contains(outpoint) {
                being_spent.push(coin);
            } else if coin.coin.is_coinbase && confirmations < context.coinbase_maturity {
                immature.push(coin);
            } else {
                spendable.push(coin);
            }
        }
        // The chain and the mempool are not read atomically. Count an output seen in both only
        // once.
        let unspent = pool.outputs.iter().filter(|(outpoint, _)| {
            !pool.spent.contains(outpoint) && !confirmed.contains_key(outpoint)
        });
        let (mut own_change, mut incoming): (Vec<_>, Vec<_>) = unspent
            .map(|(outpoint, coin)| WalletCoin {
                outpoint: *outpoint,
                coin: *coin,
                confirmations: 0,
            })
            .partition(|coin| trusted.contains(&coin.outpoint.txid));
        for list in [
            &mut spendable,
            &mut immature,
            &mut being_spent,
            &mut own_change,
            &mut incoming,
        ] {
            list.sort_by_key(|coin| (coin.coin.height, coin.outpoint));
        }
        let mut balances = Balances {
            spendable: sum(&spendable)?,
            immature: sum(&immature)?,
            pending: sum(own_change.iter().chain(&incoming))?,
            being_spent: sum(&being_spent)?,
            total: Amount::ZERO,
        };
        let left = [balances.spendable, balances.immature, balances.pending];
        balances.total = Amount::checked_sum(left).ok_or(BalanceOverflowError)?;
        Ok(Self {
            spendable,
            immature,
            being_spent,
            own_change,
            incoming,
            balances,
        })
    }

    /// Returns the balances.
    #[must_use]
    pub fn balances(&self) -> &Balances {
        &self.balances
    }

    /// Confirmed, mature coins that no mempool transaction spends, oldest first.
    #[must_use]
    pub fn spendable(&self) -> &[WalletCoin] {
        &self.spendable
    }

    /// Returns the spendable coins and the wallet's unconfirmed change: outputs of mempool
    /// transactions funded entirely by the wallet, which no other party can double-spend.
    #[must_use]
    pub fn spendable_with_own_change(&self) -> Vec<WalletCoin> {
        self.spendable
            .iter()
            .chain(&self.own_change)
            .copied()
            .collect()
    }

    /// Coinbase outputs that have not matured.
    #[must_use]
    pub fn immature(&self) -> &[WalletCoin] {
        &self.immature
    }

    /// Confirmed coins that mempool transactions spend.
    #[must_use]
    pub fn being_spent(&self) -> &[WalletCoin] {
        &self.being_spent
    }

    /// Unspent mempool outputs that pay the wallet, including its own change.
    #[must_use]
    pub fn pending(&self) -> Vec<WalletCoin> {
        self.own_change
            .iter()
            .chain(&self.incoming)
            .copied()
            .collect()
    }
}

/// The confirmed coins of one address, in a size that does not depend on their number.
pub(crate) struct AddressCoins {
    pub(super) context: BalanceContext,
    pub(super) owner: PubkeyHash,
    /// The value of all of them, in satoshis.
    pub(super) units: u64,
    /// At least those that are immature, or [involved](Self::involved) in the mempool.
    pub(super) special: Vec<(OutPoint, Coin)>,
}

impl AddressCoins {
    /// Returns the outputs that mempool transactions spend or create.
    pub(crate) fn involved(pending: &[(Txid, Arc<Transaction>)]) -> HashSet<OutPoint> {
        let mut points = HashSet::new();
        for (txid, tx) in pending {
            points.extend(tx.inputs.iter().map(|input| input.previous_output));
            points.extend(
                (0..)
                    .take(tx.outputs.len())
                    .map(|vout| OutPoint { txid: *txid, vout }),
            );
        }
        points
    }

    /// Reads all coins of `owner`.
    pub fn read<E>(
        context: BalanceContext,
        owner: PubkeyHash,
        coins: impl Iterator<Item = Result<(OutPoint, Coin), E>>,
        involved: &HashSet<OutPoint>,
    ) -> Result<Self, E> {
        let (mut units, mut special) = (0_u64, Vec::new());
        for coin in coins {
            let (point, coin) = coin?;
            units = units.saturating_add(coin.value.units());
            let is_young = confirmations(&coin, context.tip_height) < context.coinbase_maturity;
            if (is_young && coin.is_coinbase) || involved.contains(&point) {
                special.push((point, coin));
            }
        }
        Ok(Self {
            context,
            owner,
            units,
            special,
        })
    }

    /// Returns the confirmed balance and its parts, given the address's mempool transactions.
    pub fn balances(
        self,
        pending: &[(Txid, Arc<Transaction>)],
    ) -> Result<(Amount, Balances), BalanceOverflowError> {
        let pending = pending.iter().map(|(txid, tx)| (*txid, &**tx));
        let owns = |hash: &PubkeyHash| *hash == self.owner;
        let parts = BalanceSnapshot::new(self.context, owns, self.special, pending)?.balances;
        let complete = || {
            let confirmed = Amount::from_units(self.units).ok()?;
            let left = confirmed.checked_sub(parts.being_spent)?;
            let (spendable, total) = (
                left.checked_sub(parts.immature)?,
                left.checked_add(parts.pending)?,
            );
            Some((
                confirmed,
                Balances {
                    spendable,
                    total,
                    ..parts
                },
            ))
        };
        complete().ok_or(BalanceOverflowError)
    }
}

/// The parts of the mempool that affect the wallet's balance.
struct MempoolView {
    /// The outpoints spent by each transaction.
    inputs: HashMap<Txid, Vec<OutPoint>>,
    /// The outpoints spent by any transaction.
    spent: HashSet<OutPoint>,
    /// Outputs that pay the wallet, spent or unspent.
    outputs: HashMap<OutPoint, Coin>,
}

impl MempoolView {
    fn new<'a>(
        context: BalanceContext,
        owns: impl Fn(&PubkeyHash) -> bool,
        pending: impl IntoIterator<Item = (Txid, &'a Transaction)>,
    ) -> Self {
        let mut pool = Self {
            inputs: HashMap::new(),
            spent: HashSet::new(),
            outputs: HashMap::new(),
        };
        for (txid, tx) in pending {
            let inputs: Vec<_> = tx
                .inputs
                .iter()
                .map(|input| input.previous_output)
                .collect();
            pool.spent.extend(&inputs);
            pool.inputs.insert(txid, inputs);
            for (vout, output) in (0_u32..).zip(&tx.outputs) {
                // The mempool admits only P2PKH outputs with valid amounts; skip anything else.
                let (Some(pubkey_hash), Ok(value)) =
                    (output.script_pubkey.as_p2pkh(), output.value.check())
                else {
                    continue;
                };
                if owns(&pubkey_hash) {
                    let height = context.tip_height.saturating_add(1);
                    let coin = Coin {
                        value,
                        pubkey_hash,
                        height,
                        is_coinbase: false,
                    };
                    pool.outputs.insert(OutPoint { txid, vout }, coin);
                }
            }
        }
        pool
    }

    /// Returns the transactions funded only by the wallet, directly or through other such
    /// transactions. Each pass resolves at least one generation, so the mempool's ancestor limit
    /// bounds the passes.
    fn trusted(&self, confirmed: &HashMap<OutPoint, Coin>) -> HashSet<Txid> {
        let mut trusted = HashSet::new();
        loop {
            let known = trusted.len();
            for (txid, inputs) in &self.inputs {
                let ours = |point: &OutPoint| {
                    confirmed.contains_key(point)
                        || (self.outputs.contains_key(point) && trusted.contains(&point.txid))
                };
                if !trusted.contains(txid) && !inputs.is_empty() && inputs.iter().all(ours) {
                    trusted.insert(*txid);
                }
            }
            if trusted.len() == known {
                return trusted;
            }
        }
    }
}

/// Returns a coin's confirmations: 1 at the tip, and 0 above it (if the tip moved between reads).
fn confirmations(coin: &Coin, tip_height: u32) -> u32 {
    tip_height
        .checked_sub(coin.height)
        .map_or(0, |above| above.saturating_add(1))
}

fn sum<'a>(
    coins: impl IntoIterator<Item = &'a WalletCoin>,
) -> Result<Amount, BalanceOverflowError> {
    Amount::checked_sum(coins.into_iter().map(|coin| coin.coin.value)).ok_or(BalanceOverflowError)
}
