//! The chain reuses the signature hints that the mempool has computed.

use futures::executor::block_on;
use quarry_chain::testing::{TestChain, coinbase_coin, pay};
use quarry_chain::{HintSource, PreparedBlock};
use quarry_core::keys::Hint;
use quarry_core::primitives::{Block, COIN, Encode, OutPoint, Transaction};

use crate::TxSource;
use crate::testing::Running;

fn mine(chain: &TestChain, transactions: Vec<Transaction>) -> Block {
    let block = chain.block_on(chain.reader().tip().hash, transactions, 0);
    chain.submit(&block).unwrap();
    block
}

/// The mempool has verified either all of a block's transactions or only the middle one. The hints
/// offered for those are wrong, so the stored ones can only come from the mempool.
#[test]
fn transactions_verified_by_the_mempool_keep_their_hints() {
    let source = TestChain::new();
    let first = mine(&source, Vec::new());
    let funding = pay(1, &[coinbase_coin(&first)], &[(2, COIN); 4]);
    let txid = funding.txid();
    let second = mine(&source, vec![funding]);
    let payments = [0..1, 1..3, 3..4].map(|outputs| {
        let coins: Vec<_> = outputs.map(|vout| OutPoint { txid, vout }).collect();
        pay(2, &coins, &[(3, COIN / 2)])
    });
    let block = mine(&source, payments.to_vec());
    let correct = source.reader().hints(&block.hash()).unwrap().unwrap();

    for (known, inputs) in [(0..3, 0..4), (1..2, 1..3)] {
        let chain = TestChain::new();
        chain.submit(&first).unwrap();
        chain.submit(&second).unwrap();
        let mempool = Running::over(&chain);
        let transactions = payments[known].to_vec();
        let from = TxSource::Peer("a peer".into());
        let results = mempool.handle().submit_many_blocking(transactions, from);
        assert!(results.iter().all(Result::is_ok), "{results:?}");

        let mut offered = correct.clone();
        offered[inputs.start * Hint::LEN..inputs.end * Hint::LEN].fill(7);
        let peer = HintSource::default();
        let prepared = PreparedBlock::decode(chain.reader().spec(), block.to_bytes()).unwrap();
        let prepared = prepared.with_hints(&offered, &peer);
        let pending = block_on(chain.handle().send_prepared(prepared, false)).unwrap();
        pending.wait_blocking().unwrap();
        assert!(!peer.has_failed(), "cached inputs are not verified again");
        let stored = chain.reader().hints(&block.hash()).unwrap();
        assert_eq!(stored.as_ref(), Some(&correct));
    }
}
