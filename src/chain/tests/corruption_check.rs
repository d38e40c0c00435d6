//! Local corruption must never cause a valid block to be marked invalid.

use super::recovery::{busy_chain, rebuilt};
use super::*;

/// If a valid block spends a UTXO that the database lost, the node reports corruption instead of
/// rejecting the block.
#[test]
fn d07_a_lost_coin_never_makes_an_honest_block_invalid() {
    let (mut chain, blocks) = busy_chain();
    let coin = coinbase_coin(&blocks[4]);
    let honest = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    let spent = coinbase_coin(&blocks[0]);
    let double = chain.block_on(tip(&chain), vec![pay(1, &[spent], &[(3, 50 * COIN)])], 1);

    // A real double spend is still marked invalid.
    assert!(matches!(
        chain.submit(&double),
        Err(SubmitError::Invalid(RuleError::MissingCoin { .. }))
    ));
    assert_eq!(
        chain.submit(&double),
        Err(SubmitError::KnownInvalid(double.hash()))
    );

    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    // Restart to empty the coin cache, so that the lookup reaches the database.
    chain.restart();
    chain.reader().store().delete_raw("coins", &key);
    match chain.submit(&honest) {
        Err(SubmitError::Storage(text)) => {
            assert!(
                text.contains("coins/") && text.contains("never spent it"),
                "{text}"
            );
        }
        other => panic!("{other:?}"),
    }
    let record = chain.reader().store().header(&honest.hash()).unwrap();
    assert!(record.is_none_or(|record| record.state != crate::storage::BodyState::Invalid));

    // The reindexed chain accepts the block.
    let (dir, _) = rebuilt(&chain, 1);
    let spec = chain.reader().spec().as_ref().clone();
    let (handle, writer) = open(dir.path(), spec, ChainOptions::default()).unwrap();
    let taken = handle.submit_block_blocking(honest.clone());
    handle.stop_blocking();
    drop(handle);
    writer.join().unwrap();
    assert_eq!(taken, Ok(BlockAccepted::NewTip { height: 11 }));
    assert!(chain.failure().contains("never spent it"));
}

/// A lost UTXO is detected even if its address's history is too long to scan.
#[test]
fn d07_a_lost_coin_of_a_busy_address_never_makes_an_honest_block_invalid() {
    let (mut chain, blocks) = busy_chain();
    // Each history entry costs a read of this block, which in total exceeds the read budget.
    let mut change = coinbase_coin(&blocks[3]);
    let payments = (0..800).map(|_| {
        let tx = pay(1, &[change], &[(1, COIN)]);
        change.txid = tx.txid();
        tx
    });
    let busy = chain.block_on(tip(&chain), payments.collect(), 0);
    chain.submit(&busy).unwrap();
    let coin = coinbase_coin(&blocks[4]);
    let honest = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    // Restart to empty the coin cache, so that the lookup reaches the database.
    chain.restart();
    chain.reader().store().delete_raw("coins", &key);
    let refused = chain.submit(&honest);
    assert!(
        matches!(refused, Err(SubmitError::Storage(_))),
        "{refused:?}"
    );
    let known = chain.reader().header_info(&honest.hash());
    assert!(known.is_none_or(|known| !known.is_invalid));
    assert!(chain.failure().contains("never spent it"));
}

/// A valid block is not marked invalid if it spends a coin restored from corrupt undo data.
#[test]
fn d07_wrong_undo_data_never_makes_an_honest_block_invalid() {
    let (chain, blocks) = busy_chain();
    let last = &blocks[9];
    let store = chain.reader().store();
    let mut undo = store.undo(&last.hash()).unwrap().unwrap();
    undo.spent[0].value = Amount::from_units(1).unwrap();
    let txids: Vec<_> = last.transactions.iter().map(|tx| tx.txid()).collect();
    let mut batch = store.batch();
    batch.put_active(&last.hash(), 10, &undo, &txids);
    let written = store.commit(batch, crate::storage::Durability::Buffered);
    written.unwrap();
    let payment = pay(1, &[coinbase_coin(&blocks[0])], &[(3, 50 * COIN)]);
    let honest = chain.block_on(blocks[8].hash(), vec![payment], 1);
    chain.submit(&honest).unwrap();
    let heavier = chain.block_on(honest.hash(), Vec::new(), 1);
    assert!(matches!(
        chain.submit(&heavier),
        Err(SubmitError::Storage(_))
    ));
    assert!(chain.failure().contains("restores a different coin"));
}

/// A corrupt body with a valid checksum is detected by its header's merkle root.
#[test]
fn d07_a_bent_body_never_makes_its_header_invalid() {
    let (chain, blocks) = busy_chain();
    let store = chain.reader().store();
    let hash = blocks[9].hash();
    let mut bent = blocks[9].clone();
    bent.transactions[1].outputs[0].value = Amount::from_units(1).unwrap().into();
    let mut batch = store.batch();
    batch.put_body(&hash, 10, &bent.to_bytes());
    store
        .commit(batch, crate::storage::Durability::Buffered)
        .unwrap();
    let genesis = chain.reader().spec().genesis_block().hash();
    assert!(verify::startup::check_tip(store, &genesis).is_err());
    assert!(!chain.reader().audit(&mut |_| {}).unwrap().is_sound());
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.damaged, done.invalid, done.stats.height), (1, 0, 9));
}

/// A corrupt body that fails signature verification during a reorg is reported as corruption, not
/// marked invalid.
/// ```text
/// 0 ── … ── a9 ── a10
///            └── b10 (corrupt on disk) ── b11
/// ```
#[test]
fn d07_a_bent_body_that_fails_when_it_is_connected_is_not_condemned() {
    let (chain, blocks) = busy_chain();
    let payment = pay(1, &[coinbase_coin(&blocks[4])], &[(3, 50 * COIN)]);
    let honest = chain.block_on(blocks[8].hash(), vec![payment], 1);
    chain.submit(&honest).unwrap();
    let mut bent = honest.clone();
    bent.transactions[1].outputs[0].value = Amount::from_units(1).unwrap().into();
    let store = chain.reader().store();
    let mut batch = store.batch();
    batch.put_body(&honest.hash(), 10, &bent.to_bytes());
    let written = store.commit(batch, crate::storage::Durability::Buffered);
    written.unwrap();
    let heavier = chain.block_on(honest.hash(), Vec::new(), 1);
    let refused = chain.submit(&heavier);
    assert!(
        matches!(refused, Err(SubmitError::Storage(_))),
        "{refused:?}"
    );
    let known = chain.reader().header_info(&honest.hash()).unwrap();
    assert!(!known.is_invalid);
    assert!(chain.failure().contains("its header commits to"));
}
