//! Template tests that need no chain: timestamp, target and merkle commitment.

use std::sync::Arc;

use proptest::prelude::*;
use quarry_core::consensus::{ChainSpec, ParentContext, required_bits};
use quarry_core::primitives::{
    Amount, BlockHeader, CompactTarget, Encode, PubkeyHash, Transaction, Txid, merkle_root,
};
use quarry_mempool::TemplateTx;

use crate::{Template, TemplateError};

fn parent(spec: &ChainSpec) -> ParentContext {
    let genesis = spec.genesis_block();
    ParentContext {
        hash: genesis.hash(),
        height: 0,
        latest_time: spec.genesis.time,
        base: spec.genesis.bits,
        latest_time_before: None,
        median_time_past: spec.genesis.time,
    }
}

fn now(spec: &ChainSpec) -> u64 {
    spec.genesis.time.into()
}

fn template_txs(count: u32) -> Vec<TemplateTx> {
    let spec = ChainSpec::dev();
    let numbered = (0..count).map(|number| {
        let mut tx = spec.genesis_block().transactions.remove(0);
        tx.lock_time = number;
        TemplateTx {
            txid: tx.txid(),
            fee: Amount::from_units(3).unwrap(),
            sigops: 1,
            size: tx.encoded_len() as u64,
            tx: Arc::new(tx),
        }
    });
    numbered.collect()
}

#[test]
fn timestamp_follows_clock_but_exceeds_median_time_past() {
    let spec = ChainSpec::dev();
    let at = |now| Template::assemble(&spec, parent(&spec), Vec::new(), PubkeyHash::ZERO, now);
    let genesis = spec.genesis.time;
    let earliest = u64::from(genesis) + 1 - u64::from(spec.max_future_drift);
    assert_eq!(at(earliest).unwrap().time(), genesis + 1);
    let early = TemplateError::Early {
        ahead: u64::from(spec.max_future_drift) + 1,
        allowed: spec.max_future_drift,
    };
    assert_eq!(at(earliest - 1).unwrap_err(), early);
    assert_eq!(at(u64::from(genesis) + 50).unwrap().time(), genesis + 50);
    assert_eq!(at(u64::MAX).unwrap_err(), TemplateError::Time(u64::MAX));
    let later = at(earliest).unwrap().at_time(&spec, u64::from(genesis) + 9).unwrap();
    assert_eq!(later.time(), genesis + 9);
}

// Under the emergency difficulty adjustment, a later timestamp gives an easier target.
#[test]
fn overdue_block_has_easier_target() {
    let spec = ChainSpec::dev();
    let hard = ParentContext { base: CompactTarget(0x1d00_ffff), ..parent(&spec) };
    let template =
        Template::assemble(&spec, hard, Vec::new(), PubkeyHash::ZERO, now(&spec)).unwrap();
    assert_eq!(template.bits(), CompactTarget(0x1d00_ffff));
    let late = template.at_time(&spec, u64::from(spec.genesis.time) + 150).unwrap();
    assert_eq!(late.bits(), required_bits(&spec, &hard, late.time()).bits);
    assert!(late.target() > template.target());
}

// Miners that roll `nTime` must stay within the range for which the target is valid.
#[test]
fn time_range_keeps_template_target() {
    let spec = ChainSpec::dev();
    let hard = ParentContext { base: CompactTarget(0x1d00_ffff), ..parent(&spec) };
    for late in [1, 100, 129, 130, 131, 145, 1000] {
        let now = u64::from(spec.genesis.time) + late;
        let template = Template::assemble(&spec, hard, Vec::new(), PubkeyHash::ZERO, now).unwrap();
        let times = template.times(&spec);
        assert!(times.contains(&template.time()), "{late}");
        for time in [*times.start(), *times.end()] {
            let bits = required_bits(&spec, &hard, time).bits;
            assert_eq!(bits, template.bits(), "{late}");
        }
        let bits = |time| required_bits(&spec, &hard, time).bits;
        let (before, after) = (times.start() - 1, times.end().checked_add(1));
        assert_ne!(after.map(bits), Some(template.bits()), "{late}");
        assert!(before == hard.median_time_past || bits(before) != template.bits(), "{late}");
        assert!(*times.start() > hard.median_time_past, "{late}");
    }
    let regtest = ChainSpec::regtest();
    let template =
        Template::assemble(&regtest, parent(&regtest), Vec::new(), PubkeyHash::ZERO, now(&regtest));
    let first = regtest.genesis.time + 1;
    assert_eq!(template.unwrap().times(&regtest), first..=u32::MAX);
}

proptest! {
    #[test]
    fn the_header_commits_to_the_block(count in 0_u32..40, extra: u64, nonce: u32, height in 0_u32..100_000) {
        let spec = ChainSpec::regtest();
        let parent = ParentContext { height, ..parent(&spec) };
        let template = Template::assemble(&spec, parent, template_txs(count), PubkeyHash::ZERO, now(&spec)).unwrap();
        let header = BlockHeader { nonce, ..template.header(extra) };
        let block = template.block(extra, header);
        prop_assert_eq!(header, block.header);
        let txids: Vec<Txid> = block.transactions.iter().map(Transaction::txid).collect();
        prop_assert_eq!(merkle_root(&txids), (block.header.merkle_root, false));
        let fees = 3 * u64::from(count);
        prop_assert_eq!(template.reward().units(), spec.subsidy_at(height + 1).units() + fees);
    }

    #[test]
    fn extra_nonces_give_different_headers(one: u64, other: u64) {
        prop_assume!(one != other);
        let spec = ChainSpec::regtest();
        let template = Template::assemble(&spec, parent(&spec), template_txs(3), PubkeyHash::ZERO, now(&spec)).unwrap();
        prop_assert_ne!(template.header(one).merkle_root, template.header(other).merkle_root);
    }
}
