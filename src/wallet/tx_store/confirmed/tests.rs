//! Compares the confirmed-transaction tables with a plain list of the same transactions.

use proptest::prelude::*;

use super::*;
use crate::Payee;

/// Returns the UTXOs left by a list of transactions, in chain order.
fn unspent(list: &[WalletTx]) -> Vec<(OutPoint, Coin)> {
    let mut coins = Vec::new();
    for tx in list {
        coins.retain(|coin| !tx.debits.contains(coin));
        for credit in &tx.credits {
            let coin = Coin {
                value: credit.value,
                pubkey_hash: credit.hash,
                height: block_of(tx).1,
                is_coinbase: tx.is_coinbase,
            };
            coins.push((tx.outpoint(credit), coin));
        }
    }
    coins
}

fn block_of(tx: &WalletTx) -> (BlockHash, u32) {
    tx.status.block().expect("confirmed")
}

/// Generates the transaction that follows `list`, in the same or a later block. The three bytes
/// select its inputs, outputs and other fields.
fn next(list: &[WalletTx], [spends, pays, bits]: [u8; 3]) -> WalletTx {
    let has = |bits: u8, bit: u8| bits >> bit & 1 == 1;
    let id = u8::try_from(list.len()).expect("the count is small");
    let height = list.last().map_or(0, |tx| block_of(tx).1) + u32::from(bits % 3);
    let output = |vout: u8| Payee {
        vout: vout.into(),
        hash: PubkeyHash::from_bytes([(id + vout) % 3; 20]),
        value: Amount::from_units(((id + vout) % 5).into()).expect("small"),
    };
    let outputs = |own| (0..4).filter(move |vout| has(pays, *vout) == own).map(output);
    let debits = (0..3).zip(unspent(list).into_iter().rev());
    let debits = debits.filter(|(bit, _)| has(spends, *bit));
    WalletTx {
        txid: Txid::from_bytes([id; 32]),
        status: TxStatus::Block {
            hash: BlockHash::from_bytes([u8::try_from(height).expect("low"); 32]),
            height,
            index: list.iter().filter(|tx| block_of(tx).1 == height).count() as u32,
            time: 1_000 + height,
        },
        seen: spends.into(),
        is_coinbase: has(bits, 4),
        is_own: has(bits, 5),
        own_inputs: 0,
        credits: outputs(true).collect(),
        debits: debits.map(|(_, debit)| debit).collect(),
        payees: outputs(false).collect(),
        fee: has(bits, 7).then_some(output(0).value),
        lock_time: if has(bits, 6) { 500_000_000 } else { 0 },
    }
}

fn compare(tables: &Confirmed, list: &[WalletTx], low: u32, high: u32) {
    let newer = list.iter().filter(|tx| block_of(tx).1 >= low);
    itertools::assert_equal(tables.since(low, Order::Ascending), newer.cloned());
    for tx in list {
        assert_eq!(tables.get(&tx.txid).as_ref(), Some(tx));
        assert_eq!(tables.status(&tx.txid), Some(tx.status));
        for (point, coin) in &tx.debits {
            assert_eq!(tables.spender(point), Some(tx.txid));
            assert_eq!([tables.coin(point), tables.output(point)], [None, Some(*coin)]);
        }
        for payee in &tx.payees {
            assert_eq!(tables.output(&tx.outpoint(payee)), None);
        }
    }
    let all = unspent(list);
    for (point, coin) in &all {
        assert_eq!((tables.coin(point), tables.spender(point)), (Some(*coin), None));
    }
    let such = |takes: &dyn Fn(&Coin) -> bool| -> Vec<(OutPoint, Coin)> {
        all.iter().filter(|it| takes(&it.1)).copied().collect()
    };
    for hash in (0..4).map(|number| PubkeyHash::from_bytes([number; 20])) {
        itertools::assert_equal(tables.coins_of(hash), such(&|it| it.pubkey_hash == hash));
        let uses = |tx: &&WalletTx| {
            tx.credits.iter().any(|it| it.hash == hash)
                || tx.debits.iter().any(|it| it.1.pubkey_hash == hash)
        };
        let [mined, paid] = [true, false].map(|is_coinbase| {
            let credits =
                list.iter().filter(|tx| tx.is_coinbase == is_coinbase).flat_map(|tx| &tx.credits);
            let units = credits.filter(|it| it.hash == hash).map(|it| u128::from(it.value.units()));
            Total { count: units.clone().count(), units: units.sum() }
        });
        let totals = AddressRow {
            mined,
            paid,
            transactions: list.iter().filter(uses).count(),
            units: tables.coins_of(hash).map(|it| it.1.value.units()).sum(),
        };
        assert_eq!(tables.address(&hash), Some(totals).filter(|it| it.transactions > 0));
    }
    let start = Amount::from_units((low % 5).into()).expect("small");
    for address in [None, Some(PubkeyHash::ZERO)] {
        let mut coins = such(&|it| address.is_none_or(|hash| it.pubkey_hash == hash));
        coins.sort_by_key(|it| std::cmp::Reverse(it.1.value));
        let below = coins.iter().copied().filter(|it| it.1.value <= start);
        itertools::assert_equal(tables.coins_by_value(address, start, Order::Descending), below);
        let above = coins.iter().copied().rev().filter(|it| it.1.value >= start);
        itertools::assert_equal(tables.coins_by_value(address, start, Order::Ascending), above);
    }
    let within = such(&|coin| (low..=high).contains(&coin.height));
    itertools::assert_equal(tables.coins_at(low..=high), within);
    let mined = such(&|coin| coin.is_coinbase && coin.height >= low);
    itertools::assert_equal(tables.coins_mined_at(low..), mined);
    let mut by_origin = such(&|it| it.value > Amount::ZERO);
    by_origin.sort_by_key(|(point, coin)| (origin(list, point.txid), !coin.is_coinbase));
    itertools::assert_equal(tables.coins_by_origin(), by_origin);
    for (point, coin) in &all {
        assert_eq!(tables.origin(point, coin), origin(list, point.txid));
    }
}

/// Searches the ancestors of a transaction for the highest one that the wallet did not fund alone.
fn origin(list: &[WalletTx], txid: Txid) -> u32 {
    let mut open = vec![txid];
    for tx in list.iter().rev() {
        if !open.contains(&tx.txid) {
            continue;
        }
        if tx.is_coinbase || tx.fee.is_none() || tx.debits.is_empty() {
            return block_of(tx).1;
        }
        open.extend(tx.debits.iter().map(|it| it.0.txid));
    }
    unreachable!("the first transaction has no debits")
}

/// The number of transactions, and of the rows in each table. `compare` checks their content.
fn rows_of(tables: &Confirmed) -> (usize, [usize; 14]) {
    (tables.len(), tables.clone().tables().map(|it| it.changes()))
}

proptest! {
    /// After any sequence of pushes and pops, each index agrees with a linear scan, and a pop
    /// restores the earlier state.
    #[test]
    fn indexes_match_linear_scan(steps in prop::collection::vec((0..3, any::<[u8; 3]>(), 0_u32..12, 0_u32..24), 0..60)) {
        let (mut tables, mut list, mut earlier) = (Confirmed::default(), Vec::new(), Vec::new());
        for (step, random, low, high) in steps {
            if step > 0 {
                let tx = next(&list, random);
                earlier.push(tables.clone());
                tables.push(&tx);
                list.push(tx);
            } else if let Some((tx, before)) = list.pop().zip(earlier.pop()) {
                let (block, height) = block_of(&tx);
                // The search ends at the given height, or each block of a reorg would repeat it.
                prop_assert_eq!(tables.pop(&block, height + 1), None);
                prop_assert_eq!(tables.pop(&block, height), Some((tx, false)));
                prop_assert_eq!(rows_of(&tables), rows_of(&before));
            }
            prop_assert_eq!(tables.pop(&BlockHash::from_bytes([0xff; 32]), 0), None);
            compare(&tables, &list, low, high);
        }
    }
}
