//! Gives the test accounts of `up --fund` spendable coins.
//!
//! Each account gets a block reward, which is then buried until it matures. No reorg of a realistic
//! depth can take such a coin away.

use std::io;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;

use quarry_chain::{ChainHandle, ChainReader, Clock};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, Coin, PubkeyHash};
use quarry_miner::{GenerateOptions, faucet_payout, generate_blocking};
use quarry_wallet::{Branch, MAX_TEST_ACCOUNTS, test_keys};

/// Returns all test accounts, in order. Only regtest has any.
pub(super) fn test_accounts(spec: &ChainSpec) -> Vec<PubkeyHash> {
    static ACCOUNTS: LazyLock<Vec<PubkeyHash>> = LazyLock::new(|| {
        test_keys(Branch::External, MAX_TEST_ACCOUNTS)
            .into_iter()
            .map(|key| key.public_key().pubkey_hash())
            .collect()
    });
    if spec.is_regtest() { ACCOUNTS.clone() } else { Vec::new() }
}

/// Mines one block to each of the first `count` test accounts that has no spendable coins. Then
/// mines blocks to the faucet until those rewards are mature. Blocking.
///
/// Fails if reading the chain or mining fails, or if the block subsidy has run out.
pub(super) fn fund(chain: &ChainHandle, clock: &Clock, count: u32) -> io::Result<()> {
    let reader = chain.reader();
    // Each recipient, and the number of blocks to mine to it.
    let mut payouts = Vec::new();
    for account in test_accounts(reader.spec()).into_iter().take(count as usize) {
        if spendable(reader, &account)? == Amount::ZERO {
            payouts.push((account, 1));
        }
    }
    if payouts.is_empty() {
        return Ok(());
    }

    let spec = reader.spec();
    let account_blocks: u32 = payouts.iter().map(|(_, blocks)| blocks).sum();
    if spec.subsidy_at(reader.tip().height.saturating_add(account_blocks)) == Amount::ZERO {
        return Err(io::Error::other(
            "the block subsidy of this chain has run out; use --ephemeral or another --datadir",
        ));
    }

    payouts.push((faucet_payout(), spec.coinbase_maturity));
    let never_cancelled = AtomicBool::new(false);
    let mempool = None;
    let mut remaining = account_blocks + spec.coinbase_maturity;
    for (payout, blocks) in payouts {
        remaining -= blocks;
        let options =
            GenerateOptions { following_blocks: remaining, ..GenerateOptions::new(payout, blocks) };
        let mined = generate_blocking(chain, mempool, &options, clock, &never_cancelled)
            .map_err(io::Error::other)?;
        if mined.len() < blocks as usize {
            return Err(io::Error::other(
                "the chain's timestamps are too far ahead to mine more blocks",
            ));
        }
    }
    Ok(())
}

/// Returns the value of an address's confirmed and mature coins.
pub(super) fn spendable(reader: &ChainReader, hash: &PubkeyHash) -> io::Result<Amount> {
    let tip = reader.tip().height;
    let maturity = reader.spec().coinbase_maturity;
    let is_mature = |coin: &Coin| !coin.is_coinbase || tip.saturating_sub(coin.height) >= maturity;
    let total = itertools::process_results(reader.each_address_coin(hash), |coins| {
        let coins = coins.map(|(_, coin)| coin).filter(is_mature);
        Amount::checked_sum(coins.map(|coin| coin.value))
    })
    .map_err(io::Error::other)?;
    total.ok_or_else(|| io::Error::other("an address holds more than the supply"))
}
