//! Mutations whose input or fee sums exceed `MAX_MONEY`. Regtest never has that much money, so they
//! use a chain whose subsidy is `MAX_MONEY`. Bitcoin Core has no such chain and is left out.

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Amount, BlockHash, Encode, MAX_MONEY, OutPoint, Transaction};

use super::{Core, How, Mutation};
use crate::factory::{FINAL, Factory, TxSpec, finish};
use crate::harness::{Divergence, Harness, Outcome};
use crate::view::{Owned, View};

/// The sum overflow mutations.
pub const ALL: &[Mutation] = &[
    Mutation {
        name: "inputs that add up to more than the supply",
        rule: "InputSum",
        core: Core::Same,
        how: How::Rich(|| {
            run(|factory, coins| {
                let inputs = coins.iter().map(|coin| (*coin, FINAL)).collect();
                let payment = TxSpec { inputs, outputs: vec![(0, 1)], version: 2, lock_time: 0 };
                vec![factory.pay(&payment).0]
            })
        }),
    },
    Mutation {
        name: "fees that add up to more than the supply",
        rule: "FeeSum",
        core: Core::Same,
        how: How::Rich(|| {
            run(|factory, coins| {
                coins
                    .iter()
                    .map(|coin| factory.pay(&TxSpec::plain(&[*coin], 0, MAX_MONEY)).0)
                    .collect()
            })
        }),
    },
];

/// Mines two blocks that each pay `MAX_MONEY`, and a third whose transactions spend both coinbases.
fn run(spend: fn(&mut Factory, &[Owned]) -> Vec<Transaction>) -> Result<Vec<Outcome>, Divergence> {
    let spec = ChainSpec {
        name: "rich".into(),
        subsidy: Amount::MAX,
        coinbase_maturity: 1,
        ..ChainSpec::regtest()
    };
    let genesis = spec.genesis_block();
    let mut factory = Factory::new();
    let mut view = View {
        tip: genesis.hash(),
        height: 0,
        times: vec![genesis.header.time],
        coins: Vec::new(),
    };
    let mut harness = Harness::without_kernel(spec);
    let mut outcomes = Vec::new();
    for height in 1..=3 {
        let claimed = if height < 3 { MAX_MONEY } else { 0 };
        let mut transactions = vec![factory.coinbase(height, &[(0, claimed)])];
        if height == 3 {
            transactions.extend(spend(&mut factory, &view.coins));
        }
        let time = view.times[view.times.len() - 1] + 600;
        let mut block = factory.block(&view, time, transactions);
        finish(&mut block);
        outcomes.push(harness.block(block.to_bytes(), &factory.signed)?);
        let outpoint = OutPoint { txid: block.transactions[0].txid(), vout: 0 };
        view.coins.push(Owned {
            outpoint,
            value: claimed,
            key: 0,
            height,
            coinbase: true,
            median_before: view.median(),
        });
        view.tip = BlockHash::from_bytes(block.hash().to_bytes());
        (view.height, view.times) = (height, [view.times, vec![time]].concat());
    }
    harness.compare_all()?;
    Ok(outcomes)
}
