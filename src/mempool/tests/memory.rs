//! Checks the mempool's memory limit against the process's resident memory.

use std::collections::HashMap;
use std::process::Command;
use std::sync::Arc;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, BlockHash, Coin, OutPoint, PubkeyHash, Script, Txid};

use super::model::{COIN_VALUE, NOW, make_tx};
use crate::read_view::ReadView;
use crate::{ChainView, Policy, Pool};

/// Set in the child process that is measured. Other tests would distort the parent's memory use.
const MEASURED: &str = "QUARRY_TEST_MEASURED";

/// Returns this process's resident memory in bytes.
fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().nth(1));
    1024 * kib.unwrap().parse::<u64>().unwrap()
}

/// Submits one transaction per number, paying `fee`. Each has one input and two outputs, with
/// distinct coins and addresses.
fn submit(pool: &mut Pool, read_view: &ReadView, numbers: std::ops::Range<u64>, fee: u64) {
    let spec = ChainSpec::regtest();
    for number in numbers {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&number.to_le_bytes());
        let outpoint = OutPoint { txid: Txid::from_bytes(id), vout: 0 };
        let key = |of: u64| {
            let mut key = [0; 20];
            key[..8].copy_from_slice(&(3 * number + of).to_be_bytes());
            PubkeyHash::from_bytes(key)
        };
        let coin = Coin {
            value: Amount::from_units(COIN_VALUE).unwrap(),
            pubkey_hash: key(0),
            height: 1,
            is_coinbase: false,
        };
        let mut tx = make_tx(&[outpoint], &[1_000, COIN_VALUE - 1_000 - fee]);
        // The length of a signature and a public key.
        tx.inputs[0].script_sig = Script::from(vec![0; 107]);
        for (of, output) in (1..).zip(&mut tx.outputs) {
            output.script_pubkey = Script::p2pkh(&key(of));
        }
        let view = ChainView {
            spec: &spec,
            tip: BlockHash::ZERO,
            tip_height: 100,
            median_time_past: 0,
            median_time_at: &|_| 0,
            coins: &HashMap::from([(outpoint, coin)]),
        };
        let txid = tx.txid();
        // Late in a round, the mempool is full of transactions with the same fee and rejects more.
        if let Ok(candidate) = pool.check(Arc::new(tx), txid, &view, NOW, false) {
            let _ = pool.insert(candidate, NOW);
        }
        read_view.apply(&pool.take_events());
    }
}

/// The limit applies to an estimate. Real memory use must stay within it, even after prolonged
/// eviction.
///
/// Covers scenario T9.
#[test]
fn the_memory_of_a_full_mempool_stays_at_its_limit() {
    if std::env::var_os(MEASURED).is_none() {
        let name = format!("{}::the_memory_of_a_full_mempool_stays_at_its_limit", module_path!());
        let name = name.split_once("::").unwrap().1;
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", name, "--nocapture"])
            .env(MEASURED, "1")
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && stdout.contains("1 passed"), "{stdout}");
        return;
    }
    let limit = 100_000_000;
    let policy = Policy { max_usage: limit, ..Policy::default() };
    let mut pool = Pool::new(policy, BlockHash::ZERO);
    let read_view = ReadView::default();
    let before = resident();
    for (round, fee) in (0..4).zip([1_000, 2_000, 4_000, 8_000]) {
        // Each round overfills the mempool, so from the second round on, insertions cause
        // evictions.
        submit(&mut pool, &read_view, round * 50_000..(round + 1) * 50_000, fee);
        let used = resident() - before;
        println!("{used} bytes for {} estimated, {}", pool.graph().usage(), pool.len());
        assert!(pool.graph().usage() <= limit && pool.graph().usage() > limit - 3_000);
        // Allow 10% for differences between allocators.
        assert!(used <= limit + limit / 10, "{used} bytes, {limit} allowed");
    }
}
