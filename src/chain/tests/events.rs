//! The announcement of new blocks in the event log.

use quarry_core::primitives::{COIN, OutPoint, Txid};

use crate::PreparedBlock;
use crate::events::{ChainEvent, Event, EventReader};
use crate::testing::{TestChain, pay};

/// Returns the unread announcements and tip changes.
fn unread(events: &mut EventReader) -> Vec<String> {
    let events = std::iter::from_fn(|| events.try_next());
    let names = events.filter_map(|published| match &*published.unwrap().event {
        Event::BlockSeen(seen) if seen.mined => Some(format!("mined {}", seen.height)),
        Event::BlockSeen(seen) => Some(format!("seen {}", seen.height)),
        Event::Chain(ChainEvent::TipChanged { height, .. }) => Some(format!("tip {height}")),
        _ => None,
    });
    names.collect()
}

#[test]
fn each_valid_block_is_seen_once_before_it_becomes_the_tip() {
    for is_ibd in [true, false] {
        let chain = TestChain::new();
        let genesis = chain.reader().tip();
        let mut events = chain.handle().subscribe();
        let own = PreparedBlock::mined(chain.block_on(genesis.hash, Vec::new(), 0));
        futures::executor::block_on(chain.handle().send_prepared(own, is_ibd))
            .unwrap()
            .wait_blocking()
            .unwrap();
        assert_eq!(unread(&mut events), ["mined 1", "tip 1"]);

        let rival = chain.block_on(genesis.hash, Vec::new(), 1);
        chain.submit(&rival).unwrap();
        chain.submit(&rival).unwrap();
        assert_eq!(unread(&mut events), ["seen 1"]);
        assert_eq!(chain.reader().block(&rival.hash()).unwrap(), Some(rival.clone()));

        let missing = OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 };
        let invalid = chain.block_on(rival.hash(), vec![pay(1, &[missing], &[(2, COIN)])], 0);
        chain.submit(&invalid).unwrap_err();
        assert_eq!(unread(&mut events), [""; 0]);

        chain.submit(&chain.block_on(rival.hash(), Vec::new(), 0)).unwrap();
        assert_eq!(unread(&mut events), ["seen 2", "tip 2"]);
    }
}

#[test]
fn only_the_first_plausible_child_of_the_tip_is_offered_for_announcement() {
    let chain = TestChain::new();
    let offered = || chain.handle().new_block().borrow().as_ref().map(|it| it.hash());
    let genesis = chain.reader().tip().hash;
    let first = chain.extend(1).remove(0).hash();
    assert_eq!(offered(), Some(first));

    chain.submit(&chain.block_on(genesis, Vec::new(), 1)).unwrap();
    let mut mutated = chain.block_on(first, Vec::new(), 0);
    mutated.transactions[0].lock_time += 1;
    chain.submit(&mutated).unwrap_err();
    assert_eq!(offered(), Some(first));

    let missing = OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 };
    let invalid = chain.block_on(first, vec![pay(1, &[missing], &[(2, COIN)])], 0);
    chain.submit(&invalid).unwrap_err();
    let second = chain.extend(1).remove(0).hash();
    let of_series = chain.block_on(second, Vec::new(), 0);
    chain
        .handle()
        .submit_prepared_blocking(PreparedBlock::received(of_series.into()).defer_sync())
        .unwrap();
    assert_eq!(offered(), Some(invalid.hash()));
}

#[test]
fn submission_returns_after_the_fsync_and_a_found_block_is_synced_at_once() {
    let chain = TestChain::new().syncing();
    let first = chain.extend(1).remove(0);
    assert!(!chain.handle().has_unsynced_blocking());
    let found = PreparedBlock::mined(chain.block_on(first.hash(), Vec::new(), 0));
    futures::executor::block_on(chain.handle().submit_found(found)).unwrap();
    assert!(!chain.handle().has_unsynced_blocking());
}
