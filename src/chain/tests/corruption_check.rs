//! Local corruption must never cause a valid block to be marked invalid.

use super::recovery::{busy_chain, rebuilt};
use super::*;

/// If a valid block spends a UTXO that the database lost, the node reports corruption instead of
/// rejecting the block.
///
/// Covers scenario D7.
#[test]
fn lost_utxo_does_not_invalidate_valid_block() {
    let (mut chain, blocks) = busy_chain();
    let coin = coinbase_coin(&blocks[4]);
    let valid = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    let spent = coinbase_coin(&blocks[0]);
    let double = chain.block_on(tip(&chain), vec![pay(1, &[spent], &[(3, 50 * COIN)])], 1);

    // A real double spend is still marked invalid.
    assert!(matches!(
        chain.submit(&double),
        Err(SubmitError::Invalid(RuleError::MissingCoin { .. }))
    ));
    assert_eq!(chain.submit(&double), Err(SubmitError::KnownInvalid(double.hash())));

    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    // Restart to empty the coin cache, so that the lookup reaches the database.
    chain.restart();
    chain.reader().store().delete_raw("coins", &key);
    match chain.submit(&valid) {
        Err(SubmitError::Storage(error)) => {
            let text = error.to_string();
            assert!(text.contains("coins/") && text.contains("never spent it"), "{text}");
        }
        other => panic!("{other:?}"),
    }
    let record = chain.reader().store().header(&valid.hash()).unwrap();
    assert!(record.is_none_or(|record| record.state != crate::storage::BodyState::Invalid));

    // The reindexed chain accepts the block.
    let (dir, _) = rebuilt(&chain, 1);
    let spec = chain.reader().spec().as_ref().clone();
    let (handle, writer) = open(dir.path(), spec, ChainOptions::default()).unwrap();
    let accepted = handle.submit_block_blocking(valid.clone());
    handle.stop_blocking();
    drop(handle);
    writer.join().unwrap();
    assert_eq!(accepted, Ok(BlockAccepted::NewTip { height: 11 }));
    assert!(chain.failure().contains("never spent it"));
}

/// A lost UTXO is detected even if its address's history is too long to scan.
///
/// Covers scenario D7.
#[test]
fn lost_utxo_of_busy_address_does_not_invalidate_valid_block() {
    let (mut chain, blocks) = busy_chain();
    // Each history entry costs a read of this block, which in total exceeds the read budget.
    let mut change = coinbase_coin(&blocks[3]);
    let spends = (0..800).map(|_| {
        let tx = pay(1, &[change], &[(1, COIN)]);
        change.txid = tx.txid();
        tx
    });
    let busy = chain.block_on(tip(&chain), spends.collect(), 0);
    chain.submit(&busy).unwrap();
    let coin = coinbase_coin(&blocks[4]);
    let valid = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    // Restart to empty the coin cache, so that the lookup reaches the database.
    chain.restart();
    chain.reader().store().delete_raw("coins", &key);
    let rejected = chain.submit(&valid);
    assert!(matches!(rejected, Err(SubmitError::Storage(_))), "{rejected:?}");
    let known = chain.reader().header_info(&valid.hash());
    assert!(known.is_none_or(|known| !known.is_invalid));
    assert!(chain.failure().contains("never spent it"));
}

/// A valid block is not marked invalid if it spends a coin restored from corrupt undo data.
///
/// Covers scenario D7.
#[test]
fn corrupt_undo_data_does_not_invalidate_valid_block() {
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
    let spend = pay(1, &[coinbase_coin(&blocks[0])], &[(3, 50 * COIN)]);
    let valid = chain.block_on(blocks[8].hash(), vec![spend], 1);
    chain.submit(&valid).unwrap();
    let heavier = chain.block_on(valid.hash(), Vec::new(), 1);
    assert!(matches!(chain.submit(&heavier), Err(SubmitError::Storage(_))));
    assert!(chain.failure().contains("restores a different coin"));
}

/// A corrupt body with a valid checksum is detected by its header's merkle root.
///
/// Covers scenario D7.
#[test]
fn corrupt_body_does_not_invalidate_its_header() {
    let (chain, blocks) = busy_chain();
    let store = chain.reader().store();
    let hash = blocks[9].hash();
    let mut corrupted = blocks[9].clone();
    corrupted.transactions[1].outputs[0].value = Amount::from_units(1).unwrap().into();
    let mut batch = store.batch();
    batch.put_body(&hash, 10, &corrupted.to_bytes());
    store.commit(batch, crate::storage::Durability::Buffered).unwrap();
    let genesis = chain.reader().spec().genesis_block().hash();
    assert!(verify::startup::check_tip(store, &genesis).is_err());
    assert!(!chain.reader().audit(&mut |_| {}).unwrap().is_consistent());
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.damaged, done.invalid, done.stats.height), (1, 0, 9));
}

/// A corrupt body that fails signature verification during a reorg is reported as corruption, not
/// marked invalid.
/// ```text
/// 0 ── … ── a9 ── a10
///            └── b10 (corrupt on disk) ── b11
/// ```
///
/// Covers scenario D7.
#[test]
fn corrupt_body_failing_to_connect_is_not_marked_invalid() {
    let (chain, blocks) = busy_chain();
    let spend = pay(1, &[coinbase_coin(&blocks[4])], &[(3, 50 * COIN)]);
    let valid = chain.block_on(blocks[8].hash(), vec![spend], 1);
    chain.submit(&valid).unwrap();
    let mut corrupted = valid.clone();
    corrupted.transactions[1].outputs[0].value = Amount::from_units(1).unwrap().into();
    let store = chain.reader().store();
    let mut batch = store.batch();
    batch.put_body(&valid.hash(), 10, &corrupted.to_bytes());
    let written = store.commit(batch, crate::storage::Durability::Buffered);
    written.unwrap();
    let heavier = chain.block_on(valid.hash(), Vec::new(), 1);
    let rejected = chain.submit(&heavier);
    assert!(matches!(rejected, Err(SubmitError::Storage(_))), "{rejected:?}");
    let known = chain.reader().header_info(&valid.hash()).unwrap();
    assert!(!known.is_invalid);
    assert!(chain.failure().contains("its header commits to"));
}
