//! Header failure scenarios (H): proof of work, versions, timestamps and clocks.

use quarry_core::primitives::{BlockHeader, CompactTarget};

use super::*;

/// A child header of the tip, modified by `change`. It is mined only if it still has the regtest
/// target.
fn header(chain: &TestChain, change: impl FnOnce(&mut BlockHeader)) -> BlockHeader {
    let mut header = chain.block_on(tip(chain), Vec::new(), 0).header;
    change(&mut header);
    if header.bits == CompactTarget(0x207f_ffff) {
        solve(&mut header);
    }
    header
}

/// A stored header without its parent would keep the database from opening.
#[test]
fn header_that_comes_with_its_body_is_stored_whatever_that_body_is() {
    let changes: [fn(&mut Block); 3] = [
        |_| {},
        |block| block.transactions[0].outputs[0].value.0 += 1,
        |block| block.transactions[0].inputs[0].script_sig = vec![0; 2].into(),
    ];
    for (change, is_mutated) in changes.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut chain = TestChain::new();
        let mut block = chain.block_with(tip(&chain), Vec::new(), 0, change);
        block.transactions[0].lock_time += u32::from(is_mutated);
        let result = chain.submit(&block);
        let state = |chain: &TestChain| {
            let info = chain.reader().header_info(&block.hash()).unwrap();
            (info.is_invalid, info.in_active_chain)
        };
        let expected = (result.is_err() && !is_mutated, result.is_ok());
        assert_eq!(state(&chain), expected);
        chain.restart();
        assert_eq!(state(&chain), expected);
    }
}

/// H1: a header with insufficient work or the wrong target is not stored.
///
/// Covers scenario H1.
#[test]
fn headers_with_invalid_work_are_not_stored() {
    let chain = TestChain::new();
    chain.extend(1);
    let dump = chain.reader().store().dump();
    let of_bits = |bits| header(&chain, |header| header.bits = CompactTarget(bits));
    let mut high = header(&chain, |_| {});
    while high.bits.to_target().unwrap().is_met_by(&high.hash()) {
        high.nonce += 1;
    }
    // A harder target than required is invalid too, even if the hash meets it.
    let mut harder = header(&chain, |header| header.bits = CompactTarget(0x2040_0000));
    solve(&mut harder);
    for (header, reason) in [
        (high, "high-hash"),
        (of_bits(0), "high-hash"),
        (of_bits(0x2000_0000), "high-hash"),
        (of_bits(0x2080_0001), "high-hash"),
        (of_bits(0x20ff_ffff), "high-hash"),
        (of_bits(0x217f_ffff), "high-hash"),
        (of_bits(0xff7f_ffff), "high-hash"),
        (of_bits(0x2100_8000), "high-hash"),
        (of_bits(0x1d00_ffff), "high-hash"),
        (harder, "bad-diffbits"),
    ] {
        let validated = chain.handle().check_header(&header);
        assert_eq!(validated.unwrap_err().reject_reason(), reason, "{header:?}");
        let accepted = chain.handle().submit_headers_blocking(vec![header]);
        assert_eq!(accepted.unwrap_err().reject_reason(), reason);
        assert_eq!(chain.reader().header_info(&header.hash()), None);
    }
    assert_eq!(chain.reader().store().dump(), dump);
}

/// H1: versions made obsolete by BIP34, BIP66 and BIP65, and negative versions.
///
/// Covers scenario H1.
#[test]
fn obsolete_versions_are_rejected() {
    let chain = TestChain::new();
    for version in [i32::MIN, -1, 0, 1, 2, 3] {
        let header = header(&chain, |header| header.version = version);
        let rejected = chain.handle().check_header(&header).unwrap_err();
        assert_eq!(rejected.reject_reason(), "bad-version", "{version}");
    }
    for version in [4, i32::MAX] {
        let header = header(&chain, |header| header.version = version);
        assert_eq!(chain.handle().check_header(&header), Ok(()));
    }
}

/// H2: the timestamp must exceed the median time past by at least one second.
///
/// Covers scenario H2.
#[test]
fn timestamp_must_exceed_median_time_past() {
    let chain = TestChain::new();
    for count in 0..13 {
        let median = chain.reader().tip().median_time_past;
        for (time, reason) in [(median, Some("time-too-old")), (median + 1, None)] {
            let header = header(&chain, |header| header.time = time);
            let rejected = chain.handle().check_header(&header).err();
            let found = rejected.map(|error| error.reject_reason());
            assert_eq!(found, reason, "after {count} blocks");
        }
        chain.extend(1);
    }
}

/// H3: a future header is not stored. The future check runs last, so a permanently invalid header
/// is never reported as too new.
///
/// Covers scenario H3.
#[test]
fn invalid_future_header_is_reported_as_invalid() {
    let chain = TestChain::new();
    let limit = chain.clock.load(Ordering::Relaxed) + 7200;
    let early = u32::try_from(limit + 1).unwrap();
    let both = header(&chain, |header| {
        (header.time, header.version) = (early, 1);
    });
    let rejected = chain.handle().submit_headers_blocking(vec![both]);
    assert_eq!(rejected.unwrap_err().reject_reason(), "bad-version");
    let only_early = header(&chain, |header| header.time = early);
    let rejected = chain.handle().submit_headers_blocking(vec![only_early]);
    assert_eq!(rejected, Err(SubmitError::Future { time: early, limit }));
    assert_eq!(chain.reader().header_info(&only_early.hash()), None);
    chain.clock.fetch_add(1, Ordering::Relaxed);
    let accepted = chain.handle().submit_headers_blocking(vec![only_early]);
    assert_eq!(accepted.unwrap().new, 1);
}

/// H7: as in Bitcoin Core's regtest, timestamps may decrease as far as the median time past allows,
/// and the target does not change. `consensus::retarget` tests networks that retarget.
///
/// Covers scenario H7.
#[test]
fn timestamps_may_decrease_to_median_time_past() {
    let chain = TestChain::new();
    chain.extend(11);
    let far = u32::try_from(chain.clock.load(Ordering::Relaxed) + 7000).unwrap();
    for turn in 0..24 {
        let median = chain.reader().tip().median_time_past;
        let block = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.header.time = if turn % 6 == 0 { far } else { median + 1 };
        });
        chain.submit(&block).unwrap();
    }
    assert_consistent(&chain);
}

/// H8: the clock jumps a day and a year in both directions, to before genesis and to `u64::MAX`,
/// and back.
///
/// Covers scenario H8.
#[test]
fn chain_survives_clock_jumps() {
    const DAY: u64 = 86_400;
    let mut chain = TestChain::new();
    chain.extend(3);
    let right = chain.clock.load(Ordering::Relaxed);
    for clock in [right + DAY, right - DAY, right + 365 * DAY, right - 365 * DAY, 1, 0, u64::MAX] {
        chain.clock.store(clock, Ordering::Relaxed);
        // The block's timestamp follows its parent's, not the faulty clock.
        let block = chain.block_on(tip(&chain), Vec::new(), 0);
        let limit = clock.saturating_add(7200);
        if u64::from(block.header.time) > limit {
            let time = block.header.time;
            assert_eq!(chain.submit(&block), Err(SubmitError::Future { time, limit }));
        } else {
            assert!(matches!(chain.submit(&block), Ok(BlockAccepted::NewTip { .. })));
        }
        chain.restart();
        assert_consistent(&chain);
        // With the clock corrected, blocks are accepted again.
        chain.clock.store(right, Ordering::Relaxed);
        chain.extend(1);
    }
    assert_consistent(&chain);
}

/// H9: blocks are accepted up to the 32-bit timestamp limit. After that, every block is rejected as
/// too old.
///
/// Covers scenario H9.
#[test]
fn timestamp_limit_in_2106_rejects_blocks_without_overflow() {
    let last = |chain: &TestChain| {
        chain.block_with(tip(chain), Vec::new(), 0, |block| block.header.time = u32::MAX)
    };
    let chain = TestChain::new();
    chain.clock.store(u64::from(u32::MAX), Ordering::Relaxed);
    for _ in 0..12 {
        let median = chain.reader().tip().median_time_past;
        let block = chain.block_with(tip(&chain), Vec::new(), 0, |block| {
            block.header.time = (u32::MAX - 6).max(median + 1);
        });
        chain.submit(&block).unwrap();
    }
    while chain.reader().tip().median_time_past < u32::MAX {
        let block = last(&chain);
        chain.submit(&block).unwrap();
    }
    let rejected = chain.submit(&last(&chain)).unwrap_err();
    assert_eq!(rejected.reject_reason(), "time-too-old");
    assert_consistent(&chain);
}

/// P12: a headers request with an unknown locator or an unreachable stop hash gets a bounded
/// response that starts after the fork point.
///
/// ```text
/// genesis ── a1 … a10 ── a11 … a40    (active)
///                    └── b1 … b5
/// ```
///
/// Covers scenario P12.
#[test]
fn unknown_locators_and_stop_hashes_get_bounded_response() {
    let chain = TestChain::new();
    let blocks = chain.extend(40);
    let mut side = Vec::new();
    let mut parent = blocks[9].hash();
    for _ in 0..5 {
        let block = chain.block_on(parent, Vec::new(), 1);
        chain.submit(&block).unwrap();
        parent = block.hash();
        side.push(parent);
    }
    let unknown = BlockHash::from_bytes([9; 32]);
    let heights = |locator: &[BlockHash], stop: BlockHash, max| {
        let headers = chain.reader().headers_after(locator, &stop, max);
        let height = |header: &BlockHeader| chain.reader().header_info(&header.hash()).unwrap();
        headers.iter().map(|header| height(header).height).collect::<Vec<_>>()
    };
    let up_to = |from: u32, to: u32| (from..=to).collect::<Vec<_>>();
    assert_eq!(heights(&[unknown; 102], unknown, 2_000), up_to(1, 40));
    assert_eq!(heights(&[], unknown, 7), up_to(1, 7));
    side.reverse();
    side.push(blocks[9].hash());
    assert_eq!(heights(&side, unknown, 2_000), up_to(11, 40));
    let (tip, middle) = (blocks[39].hash(), blocks[19].hash());
    assert_eq!(heights(&[middle], tip, 5), up_to(21, 25));
    // A stop hash before the start is never reached.
    assert_eq!(heights(&[middle], blocks[4].hash(), 2_000), up_to(21, 40));
    assert!(heights(&[tip], unknown, 2_000).is_empty());
}
