//! Tests every available kernel against the `sha2` crate, on edge cases and on Bitcoin mainnet
//! headers.

use crate::consensus::ChainSpec;
use crate::primitives::{CompactTarget, Decode, HEADER_LEN};
use crate::util::limits::sized;
use proptest::prelude::*;

use super::*;

/// Default number of hashes compared with `sha2` per kernel; `QUARRY_KERNEL_HASHES` overrides it.
const HASHES: u64 = 1 << 22;

fn around(nonce: u32, before: u32, count: u32) -> NonceRange {
    NonceRange { first: nonce - before, count }
}

fn scanners(header: &BlockHeader, target: Target) -> impl Iterator<Item = NonceScanner> {
    let kernels = Kernel::available().into_iter();
    kernels.map(move |kernel| NonceScanner::with_kernel(header, &target, kernel))
}

/// Enumerates the headers that a scan covers: each nonce of `range` with all 16 values of the four
/// rolled version bits.
fn scanned_headers(header: &BlockHeader, range: NonceRange) -> impl Iterator<Item = BlockHeader> {
    let header = *header;
    let last = u64::from(range.first) + u64::from(range.count);
    let nonces = (u64::from(range.first)..last).map_while(|nonce| u32::try_from(nonce).ok());
    nonces.flat_map(move |nonce| {
        (0..16).map(move |bits| BlockHeader {
            version: header.version ^ bits << 13,
            nonce,
            ..header
        })
    })
}

/// Returns the header's hash as a big-endian number.
fn hash(header: &BlockHeader) -> [u8; 32] {
    let mut hash = header.hash().to_bytes();
    hash.reverse();
    hash
}

/// A PRNG for test data (SplitMix64, <https://prng.di.unimi.it/splitmix64.c>).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn word(&mut self) -> u32 {
        (self.next() >> 32) as u32
    }

    fn header(&mut self) -> BlockHeader {
        let bytes: Vec<_> = (0..HEADER_LEN / 8).flat_map(|_| self.next().to_le_bytes()).collect();
        BlockHeader::from_bytes(&bytes).unwrap()
    }
}

/// Returns the sorted (nonce, version) pairs in `range` that pass the kernel's check of the top 32
/// bits.
fn candidates(kernel: Kernel, prepared: &Prepared, range: NonceRange) -> Vec<(u32, i32)> {
    let mut found = Vec::new();
    let flow = kernel.scan(prepared, range, &mut |version, nonce| {
        if nonce.wrapping_sub(range.first) < range.count {
            found.push((nonce, version));
        }
        ScanFlow::Continue(())
    });
    assert_eq!(flow, ScanFlow::Continue(()));
    found.sort_unstable();
    found
}

// Uses random headers, targets and ranges. Between 1 in 2 and 1 in 4096 hashes are candidates.
#[test]
fn kernels_match_sha2_reference() {
    let hashes = std::env::var("QUARRY_KERNEL_HASHES").map_or(sized(HASHES / 16, HASHES), |text| {
        text.parse().expect("QUARRY_KERNEL_HASHES is a number")
    });
    let seed = getrandom::u64().unwrap();
    let mut random = Random(seed);
    let kernels = Kernel::available();
    let mut done = 0;
    while done < hashes {
        let header = random.header();
        let mut target = [0xff; 32];
        let top = random.word() >> (random.word() % 12);
        target[..4].copy_from_slice(&top.to_be_bytes());
        let prepared = Prepared::new(&header, &Target::from_be_bytes(target));
        // Ranges of one to hundreds of nonces cover many headers and end at every position in a
        // batch.
        let count = 1 + random.word() % (1 << (random.word() % 10));
        let first = match random.word() % 4 {
            0 => 0,
            1 => u32::MAX - (count - 1),
            _ => random.word().min(u32::MAX - (count - 1)),
        };
        let range = NonceRange { first, count };
        let expected = candidates(kernels[0], &prepared, range);
        for kernel in &kernels[1..] {
            let found = candidates(*kernel, &prepared, range);
            assert_eq!(
                found, expected,
                "{kernel}, seed {seed}, {header:?}, top {top:#x}, {range:?}"
            );
        }
        done += u64::from(count) * HASHES_PER_NONCE;
    }
}

// Checks the kernels, including the `sha2` reference kernel, against `BlockHeader::hash`.
#[test]
fn kernels_match_header_hash() {
    let mut random = Random(getrandom::u64().unwrap());
    for _ in 0..2000 {
        let header = random.header();
        let range = around(header.nonce, 0, 1);
        for scanner in scanners(&header, Target::from_be_bytes(hash(&header))) {
            let passes = |top| {
                let mut prepared = scanner.prepared;
                prepared.top = top;
                candidates(scanner.kernel, &prepared, range)
                    .contains(&(header.nonce, header.version))
            };
            let top = scanner.prepared.top;
            assert!(passes(top), "{:?}", scanner.kernel);
            assert!(top == 0 || !passes(top - 1), "{:?}", scanner.kernel);
        }
    }
}

// Exactly one header in the window meets the target. It must be found for every version and lane,
// but not if the range ends before it or starts after it.
#[test]
fn one_hit_is_found_in_every_lane() {
    const WINDOW: u32 = 64;
    let mut random = Random(1);
    let mut missing_lanes: Vec<_> = (0..WINDOW).collect();
    let mut missing_versions: Vec<_> = (0..16).collect();
    while !(missing_lanes.is_empty() && missing_versions.is_empty()) {
        let header = random.header();
        let first = random.word().min(u32::MAX - WINDOW);
        let all = scanned_headers(&header, NonceRange { first, count: WINDOW });
        let hit = all.min_by_key(hash).unwrap();
        let lane = hit.nonce - first;
        let version = (hit.version ^ header.version) >> 13;
        if !missing_lanes.contains(&lane) && !missing_versions.contains(&version) {
            continue;
        }
        missing_lanes.retain(|missing| *missing != lane);
        missing_versions.retain(|missing| *missing != version);
        for scanner in scanners(&header, Target::from_be_bytes(hash(&hit))) {
            for count in 0..=WINDOW {
                let found = scanner.run(NonceRange { first, count });
                assert_eq!(found, (lane < count).then_some(hit), "{:?}, {count}", scanner.kernel);
            }
            let after = NonceRange { first: hit.nonce + 1, count: WINDOW - lane - 1 };
            assert_eq!(scanner.run(after), None, "{:?}", scanner.kernel);
        }
    }
}

#[test]
fn easiest_target_returns_nonce_in_range() {
    let header = Random(2).header();
    for scanner in scanners(&header, Target::from_be_bytes([0xff; 32])) {
        for first in (0..70).chain(u32::MAX - 70..=u32::MAX) {
            for count in [1, 2, 15, 16, 17, u32::MAX] {
                let found = scanner.run(NonceRange { first, count }).unwrap();
                assert!(found.nonce >= first && found.nonce - first < count);
            }
            assert_eq!(scanner.run(NonceRange { first, count: 0 }), None);
        }
    }
}

// A kernel may hash nonces past the end of the range, wrapping from `u32::MAX` to 0. They must not
// be returned as solutions.
#[test]
fn solutions_past_range_end_are_ignored() {
    let mut random = Random(6);
    for _ in 0..20 {
        let header = random.header();
        let behind = NonceRange { first: 0, count: 31 };
        let last = around(u32::MAX, 0, 1);
        let all = scanned_headers(&header, behind).chain(scanned_headers(&header, last));
        let lowest = all.min_by_key(hash).unwrap();
        for scanner in scanners(&header, Target::from_be_bytes(hash(&lowest))) {
            let expected = (lowest.nonce == u32::MAX).then_some(lowest);
            assert_eq!(scanner.run(last), expected, "{:?}", scanner.kernel);
        }
    }
}

#[test]
fn unreachable_target_stops_at_last_nonce() {
    let header = Random(3).header();
    for scanner in scanners(&header, Target::from_be_bytes([0; 32])) {
        for count in [1, 15, 16, 1000, u32::MAX] {
            let first = u32::MAX - 999;
            assert_eq!(scanner.run(NonceRange { first, count }), None);
        }
        let first = u32::MAX;
        let count = u32::MAX;
        assert_eq!(scanner.run(NonceRange { first, count }), None);
    }
}

// Scanning must continue after candidates that pass the top 32 bits but miss the full target.
#[test]
fn false_candidates_do_not_end_scan() {
    let mut random = Random(4);
    let all = NonceRange { first: 0, count: 1 << 8 };
    for _ in 0..20 {
        let header = random.header();
        let lowest = scanned_headers(&header, all).min_by_key(hash).unwrap();
        for scanner in scanners(&header, Target::from_be_bytes(hash(&lowest))) {
            let loose = NonceScanner {
                prepared: Prepared { top: u32::MAX, ..scanner.prepared },
                ..scanner
            };
            assert_eq!(loose.run(all), Some(lowest), "{:?}", loose.kernel);
        }
    }
}

// Bitcoin mainnet headers in height order, verified here by their hashes. The genesis block is from
// Bitcoin Core's `kernel/chainparams.cpp` (`CreateGenesisBlock`); the others are the output of
// `getblockheader $(getblockhash HEIGHT) false`.
#[test]
fn finds_bitcoin_mainnet_nonces() {
    let headers = [
        (
            "0100000000000000000000000000000000000000000000000000000000000000000000003ba3edfd7a7b12b27ac72c3e67768f617fc81bc3888a51323a9fb8aa\
             4b1e5e4a29ab5f49ffff001d1dac2b7c",
            "000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f",
        ),
        (
            "010000006fe28c0ab6f1b372c1a6a246ae63f74f931e8365e15a089c68d6190000000000982051fd1e4ba744bbbe680e1fee14677ba1a3c3540bf7b1cdb606e8\
             57233e0e61bc6649ffff001d01e36299",
            "00000000839a8e6886ab5951d76f411475428afc90947ee320161bbf18eb6048",
        ),
        // Height 170, with the first non-coinbase transaction.
        (
            "0100000055bd840a78798ad0da853f68974f3d183e2bd1db6a842c1feecf222a00000000ff104ccb05421ab93e63f8c3ce5c2c2e9dbb37de2764b3a3175c8166\
             562cac7d51b96a49ffff001d283e9e70",
            "00000000d1145790a8694403d4063f323d499e655c83426834d4ce2f8dd4a2ee",
        ),
        // Height 100,000.
        (
            "0100000050120119172a610421a6c3011dd330d9df07b63616c2cc1f1cd00200000000006657a9252aacd5c0b2940996ecff952228c3067cc38d4885efb5a4ac\
             4247e9f337221b4d4c86041b0f2b5710",
            "000000000003ba27aa200b1cecaad478d2b00432346c3f1f3986da1afd33e506",
        ),
        // Height 200,000.
        (
            "0200000015a20d97f5a65e130e08f2b254f97f65b96173a7057aef0da203000000000000887e309c02ebdddbd0f3faff78f868d61b1c4cff2a25e5b3c9d90ff5\
             01818fa0e7965d508bdb051a40d8d8f7",
            "000000000000034a7dedef4a161fa058a2d67a173a90155f3a2fe6fc132e0ebf",
        ),
        // Height 481,824, where segwit activated.
        (
            "02000020801b81629334be8e7af5ebfb9df09c18e1f833b5f0efcb00000000000000000040d1ca077fefe7fb797711baa0c063eca9b8ed9469ae0128982b44ad\
             0c25386491329e59e93c011822ff5422",
            "0000000000000000001c8018d9cb3b742ef25114f27563e3fc4a1902167f9893",
        ),
    ];
    for (hex, hash) in headers {
        let header = BlockHeader::from_bytes(&hex::decode(hex).unwrap()).unwrap();
        assert_eq!(header.hash().to_string(), hash);
        let nonce = header.nonce;
        for scanner in scanners(&header, header.bits.to_target().unwrap()) {
            for before in (0..40).chain([4999]) {
                let range = around(nonce, before, 10_000);
                assert_eq!(scanner.run(range), Some(header), "{:?}", scanner.kernel);
                assert_eq!(scanner.run(around(nonce, before, before)), None);
            }
        }
    }
}

#[test]
fn finds_genesis_block_nonces() {
    for spec in [ChainSpec::regtest(), ChainSpec::dev()] {
        let header = spec.genesis_block().header;
        for scanner in scanners(&header, header.bits.to_target().unwrap()) {
            assert_eq!(scanner.run(around(header.nonce, 0, 1)), Some(header));
        }
    }
}

#[test]
fn fixed_version_finds_the_first_solution_with_that_version() {
    let mut random = Random(7);
    let mut target = [0xff; 32];
    target[0] = 0;
    let target = Target::from_be_bytes(target);
    for _ in 0..50 {
        let header = random.header();
        let range = around(random.word() / 2, 0, 300);
        let expected = scanned_headers(&header, range)
            .find(|it| it.version == header.version && target.is_met_by(&it.hash()));
        for scanner in scanners(&header, target).map(NonceScanner::fix_version) {
            assert_eq!(scanner.run(range), expected, "{:?}", scanner.kernel);
        }
    }
}

#[test]
fn kernel_names_parse_to_available_kernels() {
    for kernel in Kernel::available() {
        assert_eq!(kernel.name().parse(), Ok(kernel));
    }
    assert!(Kernel::available().contains(&Kernel::fastest()));
    let error = "sse9".parse::<Kernel>().unwrap_err().to_string();
    assert!(error.contains("portable"), "{error}");
}

proptest! {
    #[test]
    fn scan_matches_brute_force_hashing(bytes: [u8; HEADER_LEN], zeros in 0_u32..16, first: u32, count in 0_u32..100) {
        let header = BlockHeader::from_bytes(&bytes).unwrap();
        let mut target = [0xff; 32];
        target[..4].copy_from_slice(&(u32::MAX >> zeros).to_be_bytes());
        let target = Target::from_be_bytes(target);
        let range = NonceRange { first, count };
        let solutions: Vec<_> = scanned_headers(&header, range).filter(|header| target.is_met_by(&header.hash())).collect();
        for scanner in scanners(&header, target) {
            match scanner.run(range) {
                Some(found) => prop_assert!(solutions.contains(&found)),
                None => prop_assert!(solutions.is_empty()),
            }
        }
    }

    // If the top 32 bits of hash and target are equal, the remaining bits must decide.
    #[test]
    fn the_target_is_met_to_the_last_bit(bytes: [u8; HEADER_LEN], below: bool, bits in 0_u32..=5) {
        let header = BlockHeader::from_bytes(&bytes).unwrap();
        let range = NonceRange { first: 0, count: 1 << bits };
        let lowest = scanned_headers(&header, range).min_by_key(hash).unwrap();
        let mut exact = hash(&lowest);
        prop_assume!(exact[31] > 0);
        exact[31] -= u8::from(below);
        for scanner in scanners(&header, Target::from_be_bytes(exact)) {
            prop_assert_eq!(scanner.run(range), (!below).then_some(lowest));
        }
    }
}

// Covers compact targets of every exponent, so that the target's top word ranges from zero to its
// maximum.
#[test]
fn scan_handles_every_target_exponent() {
    let mut random = Random(5);
    let range = NonceRange { first: 0, count: 125 };
    for exponent in 1..=0x20_u32 {
        for mantissa in [0x00_0001, 0x00_ffff, 0x7f_ffff] {
            let Ok(target) = CompactTarget(exponent << 24 | mantissa).to_target() else {
                continue;
            };
            let header = random.header();
            let is_met = |header: &BlockHeader| target.is_met_by(&header.hash());
            let is_possible = scanned_headers(&header, range).any(|header| is_met(&header));
            for scanner in scanners(&header, target) {
                let found = scanner.run(range);
                assert_eq!(
                    found.is_some(),
                    is_possible,
                    "{:?}, {exponent:#x} {mantissa:#x}",
                    scanner.kernel
                );
                assert!(found.as_ref().is_none_or(is_met));
            }
        }
    }
}

// Paced mining derives a block's time from this count, so any other solution would bias it.
#[test]
fn first_solution_is_the_earliest_in_scan_order() {
    let header = ChainSpec::regtest().genesis_block().header;
    for bits in [0x207f_ffff, 0x2003_ffff, 0x1f3f_ffff] {
        let target = CompactTarget(bits).to_target().unwrap();
        for first in (0..20).map(|round| round * 1001) {
            let range = NonceRange { first, count: 37 };
            let mut headers = (1..).zip(scanned_headers(&header, range));
            let expected = headers.find(|(_, header)| target.is_met_by(&header.hash()));
            for scanner in scanners(&header, target) {
                assert_eq!(scanner.first(range), expected);
            }
        }
    }
}
