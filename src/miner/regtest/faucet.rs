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
use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Txid, sha256d};

use super::{BlockId, MAX_RACES, Regtest, RegtestError, database, output, signed};
use crate::generate::{Dating, GenerateOptions, generate_blocking, zero_fee_entry};

/// The faucet's key and its hash. The key is public knowledge, which is harmless on regtest.
pub(super) static FAUCET: LazyLock<(SecretKey, PubkeyHash)> = LazyLock::new(|| {
    let key = SecretKey::from_bytes(&sha256d(b"Quarry regtest faucet"));
    let key = key.expect("this hash is below the group order");
    let hash = key.public_key().pubkey_hash();
    (key, hash)
});

/// Returns the public key hash that funds the faucet.
pub fn faucet_payout() -> PubkeyHash {
    FAUCET.1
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
        let _turn = self.take_turn();
        let (key, payout) = &*FAUCET;
        let total = Amount::checked_sum(recipients.iter().map(|_| amount)).unwrap_or(Amount::MAX);
        for _ in 0..MAX_RACES {
            let tip = self.chain.reader().tip();
            let mut coins = self.faucet_coins()?;
            if self.chain.reader().tip().hash != tip.hash {
                continue;
            }
            let missing = self.blocks_until_funded(&coins, total, tip.height + 1)?;
            if missing > 0 {
                self.refill(missing, dating)?;
                continue;
            }
            coins.retain(|coin| coin.mature_at <= tip.height + 1);
            let (coins, change) = select(coins, total);
            let inputs: Vec<_> = coins.iter().map(|coin| (coin.outpoint, key.clone())).collect();
            let mut outputs: Vec<_> = recipients.iter().map(|to| output(to, amount)).collect();
            outputs.extend((change > Amount::ZERO).then(|| output(payout, change)));
            let entry = zero_fee_entry(Arc::new(signed(&inputs, outputs, 0)));
            let txid = entry.txid;
            if let (block, true) = self.mine_on(tip.hash, vec![entry], *payout, self.chain.now())? {
                self.chain.sync_blocking()?;
                return Ok((txid, block));
            }
        }
        Err(RegtestError::Outpaced)
    }

    /// Returns the faucet's coins in order of maturity. Coins that an unconfirmed or dropped
    /// transaction spends are left out, so that it can still confirm.
    fn faucet_coins(&self) -> Result<Vec<FaucetCoin>, RegtestError> {
        let reader = self.chain.reader();
        // Once the subsidy has ended, every automatic block adds a coin without value.
        let all: Vec<_> = reader
            .each_address_coin(&faucet_payout())
            .filter_ok(|(_, coin)| coin.value > Amount::ZERO)
            .try_collect()
            .map_err(database)?;
        let mut pending = self.mempool.dropped_blocking();
        let unconfirmed = self.mempool.address_transactions_blocking(faucet_payout());
        pending.extend(unconfirmed.into_iter().map(|(_, tx)| tx));
        let inputs = pending.iter().flat_map(|tx| &tx.inputs);
        let spent: HashSet<OutPoint> = inputs.map(|input| input.previous_output).collect();
        let maturity = reader.spec().coinbase_maturity;
        let unspent = all.into_iter().filter(|(outpoint, _)| !spent.contains(outpoint));
        let mut coins: Vec<_> = unspent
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

    /// Returns how many blocks the faucet must mine, from height `next`, to pay `wanted`.
    fn blocks_until_funded(
        &self,
        coins: &[FaucetCoin],
        wanted: Amount,
        next: u32,
    ) -> Result<u32, RegtestError> {
        let spec = self.chain.reader().spec();
        let owned = coins.iter().map(|coin| (coin.value, coin.mature_at));
        let future =
            (next..).map(|height| (spec.subsidy_at(height), height + spec.coinbase_maturity));
        let mut available = Amount::ZERO;
        for (value, mature_at) in owned.chain(future.take_while(|(value, _)| *value > Amount::ZERO))
        {
            available = available.checked_add(value).unwrap_or(Amount::MAX);
            if available >= wanted {
                return Ok(mature_at.saturating_sub(next));
            }
        }
        Err(RegtestError::FaucetEmpty { wanted, available })
    }

    fn refill(&self, count: u32, dating: Dating) -> Result<(), RegtestError> {
        let options =
            GenerateOptions { more: 1, dating, ..GenerateOptions::new(faucet_payout(), count) };
        let chain = self.chain.clone();
        let clock: Clock = Arc::new(move || chain.now());
        generate_blocking(&self.chain, None, &options, &clock, &AtomicBool::new(false))?;
        Ok(())
    }
}

/// Returns coins worth at least `wanted`, which `coins` must cover, and the change.
///
/// The oldest sufficient coin is preferred to the change of a recent payment, so that dropping one
/// payment in a reorg does not drop the later ones.
fn select(mut coins: Vec<FaucetCoin>, wanted: Amount) -> (Vec<FaucetCoin>, Amount) {
    coins.sort_by_key(|coin| (Reverse(coin.value.min(wanted)), coin.height));
    let mut missing = wanted;
    let mut change = Amount::ZERO;
    coins.retain(|coin| {
        let is_needed = missing > Amount::ZERO;
        if is_needed {
            change = coin.value.checked_sub(missing).unwrap_or_default();
            missing = missing.checked_sub(coin.value).unwrap_or_default();
        }
        is_needed
    });
    (coins, change)
}
