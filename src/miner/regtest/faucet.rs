//! The faucet: a fixed key that owns the rewards of the blocks that the regtest tools mine.
//!
//! Its blocks bypass the mempool, so a payment never confirms the user's pending transactions.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};

use itertools::Itertools;
use quarry_chain::Clock;
use quarry_core::keys::SecretKey;
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Transaction, Txid, sha256d};

use super::{
    BlockId, MAX_RACES, Regtest, RegtestError, database_error, p2pkh_output, signed_transaction,
};
use crate::generate::{Dating, GenerateOptions, generate_blocking, zero_fee_entry};

/// The faucet's secret key, and the hash of its public key.
pub(super) struct FaucetKey {
    pub(super) key: SecretKey,
    pub(super) payout: PubkeyHash,
}

/// The key is public knowledge, which is harmless on regtest.
pub(super) static FAUCET: LazyLock<FaucetKey> = LazyLock::new(|| {
    let key = SecretKey::from_bytes(&sha256d(b"Quarry regtest faucet"))
        .expect("this hash is below the group order");
    let payout = key.public_key().pubkey_hash();
    FaucetKey { key, payout }
});

/// Returns the public key hash that funds the faucet.
pub fn faucet_payout() -> PubkeyHash {
    FAUCET.payout
}

/// An unspent output of the faucet.
#[derive(Debug, Clone, Copy)]
struct FaucetCoin {
    outpoint: OutPoint,
    value: Amount,
    height: u32,
    /// The lowest height of a block that can spend it.
    mature_at: u32,
}

impl Regtest {
    /// Pays `amount` to each recipient in one transaction, in the given order, and confirms it.
    /// Mines further blocks first if the faucet has too few mature coins.
    pub fn faucet(
        &self,
        recipients: &[PubkeyHash],
        amount: Amount,
        dating: Dating,
    ) -> Result<(Txid, BlockId), RegtestError> {
        let _operation = self.lock_operation();
        let total = Amount::checked_sum(recipients.iter().map(|_| amount)).unwrap_or(Amount::MAX);
        for _ in 0..MAX_RACES {
            let tip = self.chain.reader().tip();
            let mut coins = self.faucet_coins()?;
            if self.chain.reader().tip().hash != tip.hash {
                continue;
            }

            let next_height = tip.height + 1;
            let missing_blocks = self.blocks_until_funded(&coins, total, next_height)?;
            if missing_blocks > 0 {
                self.refill(missing_blocks, dating)?;
                continue;
            }

            coins.retain(|coin| coin.mature_at <= next_height);
            let (coins, change) = select_coins(coins, total);
            let entry = zero_fee_entry(Arc::new(payment(&coins, recipients, amount, change)));
            let txid = entry.txid;
            let block = self.mine_on(tip.hash, vec![entry], faucet_payout(), self.chain.now())?;
            if block.is_tip {
                self.chain.sync_blocking()?;
                return Ok((txid, block.id));
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Returns the faucet's coins in order of maturity. Coins that an unconfirmed or dropped
    /// transaction spends are left out, so that it can still confirm.
    fn faucet_coins(&self) -> Result<Vec<FaucetCoin>, RegtestError> {
        let reader = self.chain.reader();
        // Once the subsidy has ended, every automatic block adds a coin without value.
        let confirmed: Vec<_> = reader
            .each_address_coin(&faucet_payout())
            .filter_ok(|(_, coin)| coin.value > Amount::ZERO)
            .try_collect()
            .map_err(database_error)?;

        let mut pending = self.mempool.dropped_blocking()?;
        let unconfirmed = self.mempool.address_transactions_blocking(faucet_payout())?;
        pending.extend(unconfirmed.into_iter().map(|(_, tx)| tx));
        let spent: HashSet<OutPoint> =
            pending.iter().flat_map(|tx| &tx.inputs).map(|input| input.previous_output).collect();

        let maturity = reader.spec().coinbase_maturity;
        let mut coins: Vec<_> = confirmed
            .into_iter()
            .filter(|(outpoint, _)| !spent.contains(outpoint))
            .map(|(outpoint, coin)| FaucetCoin {
                outpoint,
                value: coin.value,
                height: coin.height,
                mature_at: coin.height + if coin.is_coinbase { maturity } else { 0 },
            })
            .collect();
        coins.sort_by_key(|coin| coin.mature_at);
        Ok(coins)
    }

    /// Returns how many blocks the faucet must mine, from `next_height` on, to pay `wanted`.
    fn blocks_until_funded(
        &self,
        coins: &[FaucetCoin],
        wanted: Amount,
        next_height: u32,
    ) -> Result<u32, RegtestError> {
        let spec = self.chain.reader().spec();
        let owned = coins.iter().map(|coin| (coin.value, coin.mature_at));
        let future_rewards = (next_height..)
            .map(|height| (spec.subsidy_at(height), height + spec.coinbase_maturity))
            .take_while(|(subsidy, _)| *subsidy > Amount::ZERO);

        let mut available = Amount::ZERO;
        for (value, mature_at) in owned.chain(future_rewards) {
            available = available.checked_add(value).unwrap_or(Amount::MAX);
            if available >= wanted {
                return Ok(mature_at.saturating_sub(next_height));
            }
        }
        Err(RegtestError::FaucetEmpty { wanted, available })
    }

    /// Mines `count` empty blocks that pay the faucet. The block with the payment follows them.
    fn refill(&self, count: u32, dating: Dating) -> Result<(), RegtestError> {
        let options = GenerateOptions {
            following_blocks: 1,
            dating,
            ..GenerateOptions::new(faucet_payout(), count)
        };
        let chain = self.chain.clone();
        let clock: Clock = Arc::new(move || chain.now());
        let mempool = None;
        let cancel = AtomicBool::new(false);
        generate_blocking(&self.chain, mempool, &options, &clock, &cancel)?;
        Ok(())
    }
}

/// Returns coins worth at least `wanted`, which `coins` must cover, and the change.
///
/// The oldest sufficient coin is preferred to the change of a recent payment, so that dropping one
/// payment in a reorg does not drop the later ones.
fn select_coins(mut coins: Vec<FaucetCoin>, wanted: Amount) -> (Vec<FaucetCoin>, Amount) {
    // Capping the value at `wanted` makes all sufficient coins tie, so the oldest of them comes
    // first. Smaller coins follow, largest first.
    coins.sort_by_key(|coin| (Reverse(coin.value.min(wanted)), coin.height));
    let mut selected = Vec::new();
    let mut missing = wanted;
    let mut change = Amount::ZERO;
    for coin in coins {
        if missing == Amount::ZERO {
            break;
        }
        // Both subtractions saturate at zero: only the last coin can leave change.
        change = coin.value.checked_sub(missing).unwrap_or_default();
        missing = missing.checked_sub(coin.value).unwrap_or_default();
        selected.push(coin);
    }
    (selected, change)
}

/// Builds the transaction that spends `coins`, pays `amount` to each recipient and returns `change`
/// to the faucet.
fn payment(
    coins: &[FaucetCoin],
    recipients: &[PubkeyHash],
    amount: Amount,
    change: Amount,
) -> Transaction {
    let inputs: Vec<_> = coins.iter().map(|coin| (coin.outpoint, FAUCET.key.clone())).collect();
    let mut outputs: Vec<_> =
        recipients.iter().map(|recipient| p2pkh_output(recipient, amount)).collect();
    if change > Amount::ZERO {
        outputs.push(p2pkh_output(&FAUCET.payout, change));
    }
    let lock_time = 0;
    signed_transaction(&inputs, outputs, lock_time)
}
