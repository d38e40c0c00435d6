//! Edge cases of B26 (`tests/faults.md`): maximum-size transactions, and the boundary at which the
//! encoded transaction count grows.

use quarry_core::primitives::UncheckedAmount;
use quarry_mempool::Policy;

use super::*;

/// Returns a node whose block 1 has `count` coinbase outputs to test key 1, and their outpoints.
fn with_coins(max_block_size: u32, count: usize) -> (Node, Vec<OutPoint>) {
    let node = Node::with_spec(ChainSpec {
        name: "unit".into(),
        coinbase_maturity: 1,
        max_block_size,
        ..ChainSpec::regtest()
    });
    let tip = node.chain.reader().tip().hash;
    let funds = node.chain.block_with(tip, Vec::new(), 0, |block| {
        let coinbase = &mut block.transactions[0];
        let mut output = coinbase.outputs[0].clone();
        output.value = UncheckedAmount(COIN / 1_000);
        coinbase.outputs = vec![output; count];
    });
    node.chain.submit(&funds).unwrap();
    let txid = funds.transactions[0].txid();
    let coins = (0..).take(count).map(|vout| OutPoint { txid, vout });
    (node, coins.collect())
}

/// Builds a transaction within about one output (34 bytes) of the policy size limit, spending
/// `coins`.
fn largest(coins: &[OutPoint]) -> Transaction {
    let limit = usize::try_from(Policy::default().max_tx_size).unwrap();
    let outputs = |count: usize| vec![(2, COIN / 100_000); count];
    let bare = pay(1, coins, &outputs(1));
    // Allow for signatures varying in length by a byte or two.
    let room = limit - bare.encoded_len() - 2 * coins.len();
    let tx = pay(1, coins, &outputs(1 + room / 34));
    assert!((limit - 2 * coins.len() - 68..=limit).contains(&tx.encoded_len()));
    tx
}

// Ten such transactions would fill a block exactly; with the header, count and coinbase only nine
// fit.
/// Covers scenario B26.
#[test]
fn the_largest_transactions_fill_blocks_that_are_valid() {
    const EACH: usize = 300;
    let (node, coins) = with_coins(1_000_000, 12 * EACH);
    for coins in coins.chunks(EACH) {
        node.submit_tx(&largest(coins));
    }
    let mut left = 12;
    while left > 0 {
        let block = node.mine_template();
        let taken = block.transactions.len() - 1;
        let size = block.encoded_len();
        assert!(size <= 1_000_000);
        assert!(size > 890_000 || taken == left, "{taken} in {size} bytes");
        left -= taken;
    }
}

// The transaction count is encoded in one byte up to 252 and in three bytes above. Blocks that fill
// up near that boundary must be valid, and may leave at most one transaction's size plus the
// count's reserve unused.
/// Covers scenario B26.
#[test]
fn blocks_at_compact_size_boundary_are_valid() {
    let sizes = {
        let (_, coins) = with_coins(1_000_000, 1);
        pay(1, &coins, &[(2, 1_000)]).encoded_len()
    };
    for (around, more) in [(250, 0), (251, 100), (252, 0), (252, 100), (253, 0), (254, 60)] {
        let limit = 80 + 3 + 100 + around * sizes + more;
        let (node, coins) = with_coins(u32::try_from(limit).unwrap(), 260);
        for (fee, coin) in (0..).zip(&coins) {
            node.submit_tx(&pay(1, &[*coin], &[(2, COIN / 1_000 - fee)]));
        }
        let block = node.mine_template();
        let size = block.encoded_len();
        assert!(size <= limit);
        assert!(
            size + sizes + 9 + 3 > limit,
            "{} transactions in {size} of {limit} bytes",
            block.transactions.len()
        );
    }
}
