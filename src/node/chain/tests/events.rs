//! The announcement of new blocks in the event log.

use quarry_core::primitives::{COIN, OutPoint, Txid};

use crate::chain::PreparedBlock;
use crate::chain::testing::{TestChain, pay};
use crate::events::{ChainEvent, Entry, Event, EventReader};

/// Returns the unread announcements and tip changes.
fn unread(events: &mut EventReader) -> Vec<String> {
    let entries = std::iter::from_fn(|| events.try_next_entry());
    let names = entries.filter_map(|entry| match entry.unwrap().1 {
        Entry::BlockSeen(seen) if seen.mined => Some(format!("mined {}", seen.height)),
        Entry::BlockSeen(seen) => Some(format!("seen {}", seen.height)),
        Entry::Released(..) => None,
        Entry::Event(event, _) => match &*event {
            Event::Chain(ChainEvent::TipChanged { height, .. }) => Some(format!("tip {height}")),
            _ => None,
        },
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
        assert_eq!(
            chain.reader().block(&rival.hash()).unwrap(),
            Some(rival.clone())
        );

        let missing = OutPoint {
            txid: Txid::from_bytes([7; 32]),
            vout: 0,
        };
        let invalid = chain.block_on(rival.hash(), vec![pay(1, &[missing], &[(2, COIN)])], 0);
        chain.submit(&invalid).unwrap_err();
        assert_eq!(unread(&mut events), [""; 0]);

        chain
            .submit(&chain.block_on(rival.hash(), Vec::new(), 0))
            .unwrap();
        assert_eq!(unread(&mut events), ["seen 2", "tip 2"]);
    }
}
