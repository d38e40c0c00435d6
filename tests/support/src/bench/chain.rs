//! An in-process chain with a coinbase maturity of 1, and helpers that create and spend its coins.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread;

use quarry_chain::{ChainHandle, ChainOptions, ChainWriter, system_clock};
use quarry_core::consensus::{ChainSpec, GenesisPayout};
use quarry_core::primitives::{
    Amount, Block, CompactTarget, OutPoint, PubkeyHash, Script, Transaction, TxOut,
};
use quarry_miner::generate_block_blocking;
use tempfile::TempDir;

pub use crate::block::OwnCoin;
use crate::block::{key, signed, solve};

/// Outputs per fan-out transaction; stays below the block sigop limit.
const FAN_OUT: usize = 19_000;
/// Fee of a fan-out transaction, in satoshis.
const FEE: u64 = 1_000;

/// Returns a regtest-based chain spec with a coinbase maturity of 1 and a fixed `target`.
pub fn spec(name: &str, target: CompactTarget) -> ChainSpec {
    let mut spec = ChainSpec {
        name: name.to_owned(),
        coinbase_maturity: 1,
        halving_interval: 210_000,
        pow_limit: target,
        ..ChainSpec::regtest()
    };
    spec.genesis.bits = target;
    spec.genesis.payout = GenesisPayout::KeyHash(owner());
    let mut header = spec.genesis_block().header;
    solve(&mut header);
    spec.genesis.nonce = header.nonce;
    spec
}

pub fn owner() -> PubkeyHash {
    key().public_key().pubkey_hash()
}

/// A chain in a temporary directory, and the blocks mined on it.
pub struct Chain {
    pub handle: ChainHandle,
    writer: Option<ChainWriter>,
    pub blocks: Vec<Block>,
    _dir: TempDir,
}

impl Chain {
    pub fn new(spec: ChainSpec) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let options = ChainOptions { sync_writes: false, ..ChainOptions::default() };
        let (handle, writer) = quarry_chain::open(&dir.path().join("db"), spec, options)
            .expect("the directory is empty and writable");
        Self { handle, writer: Some(writer), blocks: Vec::new(), _dir: dir }
    }

    /// Mines and connects a block with `transactions`.
    pub fn block(&mut self, transactions: Vec<Transaction>) {
        let transactions = transactions.into_iter().map(Arc::new).collect();
        let (clock, never) = (system_clock(), AtomicBool::new(false));
        let block = generate_block_blocking(&self.handle, transactions, owner(), &clock, &never);
        let block = block.expect("the transactions are valid");
        let taken = self.handle.submit_block_blocking(block.clone());
        taken.expect("the block is valid");
        self.blocks.push(block);
    }

    /// Creates `count` coins, assigned to `owners` in rotation. All are returned as [`OwnCoin`],
    /// but only those paid to [`key`] are spendable.
    pub fn coins(&mut self, count: usize, owners: &[PubkeyHash]) -> Vec<OwnCoin> {
        let mut coins = Vec::with_capacity(count);
        self.block(Vec::new());
        while coins.len() < count {
            let rewarded = &self.blocks.last().expect("a block was mined").transactions[0];
            let reward = rewarded.outputs[0].value.0;
            let number = (count - coins.len()).min(FAN_OUT);
            let value = (reward - FEE) / number as u64;
            let first = coins.len();
            let outputs =
                (first..first + number).map(|at| output(value, owners[at % owners.len()]));
            let point = OutPoint { txid: rewarded.txid(), vout: 0 };
            let made = signed(point, outputs.collect());
            let txid = made.txid();
            coins.extend(
                (0..).take(number).map(|vout| OwnCoin { outpoint: OutPoint { txid, vout }, value }),
            );
            self.block(vec![made]);
        }
        coins
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        self.handle.stop_blocking();
        if let Some(writer) = self.writer.take() {
            writer.join().expect("the chain shuts down cleanly");
        }
    }
}

fn output(value: u64, owner: PubkeyHash) -> TxOut {
    TxOut {
        value: Amount::from_units(value).expect("the amount is in range").into(),
        script_pubkey: Script::p2pkh(&owner),
    }
}

/// Builds a signed transaction that spends one coin to two recipients.
pub fn pay(coin: OwnCoin, to: [PubkeyHash; 2], fee: u64) -> Transaction {
    let first = (coin.value - fee) / 3;
    let parts = [first, coin.value - fee - first];
    let outputs = parts.iter().zip(to);
    let outputs = outputs.map(|(value, owner)| output(*value, owner));
    signed(coin.outpoint, outputs.collect())
}

/// Calls [`pay`] for each coin, using all cores. `to` maps a transaction's index to its recipients.
pub fn pay_all(
    coins: &[OwnCoin],
    to: &(dyn Fn(usize) -> [PubkeyHash; 2] + Sync),
    fee: u64,
) -> Vec<Transaction> {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let piece = coins.len().div_ceil(cores).max(1);
    thread::scope(|scope| {
        let running: Vec<_> = coins
            .chunks(piece)
            .enumerate()
            .map(|(at, coins)| {
                scope.spawn(move || -> Vec<Transaction> {
                    let numbered = (at * piece..).zip(coins);
                    numbered.map(|(number, coin)| pay(*coin, to(number), fee)).collect()
                })
            })
            .collect();
        let parts = running.into_iter().map(|thread| thread.join());
        parts.flat_map(|part| part.expect("signing works")).collect()
    })
}
