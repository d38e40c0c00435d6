//! Where the own disk is at fault, no honest block is condemned.

use super::mending::{busy_chain, rebuilt};
use super::*;

/// An honest block that spends a coin which our disk lost must not be condemned: the node says that its disk is damaged.
#[test]
fn d07_a_lost_coin_never_makes_an_honest_block_invalid() {
    let (mut chain, blocks) = busy_chain();
    let coin = coinbase_coin(&blocks[4]);
    let honest = chain.block_on(tip(&chain), vec![pay(1, &[coin], &[(2, 50 * COIN)])], 0);
    let spent = coinbase_coin(&blocks[0]);
    let double = chain.block_on(tip(&chain), vec![pay(1, &[spent], &[(3, 50 * COIN)])], 1);

    // What was really spent is still refused for ever.
    assert!(matches!(
        chain.submit(&double),
        Err(SubmitError::Invalid(RuleError::MissingCoin { .. }))
    ));
    assert_eq!(
        chain.submit(&double),
        Err(SubmitError::KnownInvalid(double.hash()))
    );

    let key = [&coin.txid.as_bytes()[..], &coin.vout.to_be_bytes()].concat();
    // What a run keeps in memory is not asked of the disk.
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

    // The chain built anew takes it.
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

/// The search for what spent a lost coin gave up in the long history of its address, and the honest block was condemned.
#[test]
fn d07_a_lost_coin_of_a_busy_address_never_makes_an_honest_block_invalid() {
    let (mut chain, blocks) = busy_chain();
    // For each of them their block is read: more than is read for one bad block.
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
    // What a run keeps in memory is not asked of the disk.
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

/// Nor one that spends a coin which a block gives back when it leaves the chain.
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
    assert!(chain.failure().contains("gives back"));
}

/// A body that was changed on the disk, with a fitting checksum, is not taken for the block that its header names.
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
    assert!(consistency::check_tip(store, &genesis).is_err());
    assert!(!chain.reader().audit(&mut |_| {}).unwrap().is_sound());
    let (_dir, done) = rebuilt(&chain, 1);
    assert_eq!((done.damaged, done.invalid, done.stats.height), (1, 0, 9));
}

/// The same where the chain goes over to its branch, so that the rules meet it: its signature does not fit any more.
/// ```text
/// 0 ── … ── a9 ── a10
///            └── b10 (bent on the disk) ── b11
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
