//! Fuzzes the `mempool.dat` loader. The first input byte selects whether record checksums are
//! recomputed, so that the code behind the checksum test is reached. The rest is the file.

use quarry_core::primitives::sha256d;
use quarry_mempool::{Saved, read_saved, write_saved};

use crate::memory::bounded;

/// Allowed heap bytes per file byte. The worst case is a transaction with many short outputs.
const FACTOR: u64 = 32;
/// The loader allocates a record's declared length, up to the maximum transaction size; plus slack.
const FIXED: u64 = 4_000_000 + (64 << 10);
/// Sizes in bytes of the file header, a record's header, and a record's trailing checksum.
const HEAD: usize = 16;
const RECORD_HEAD: usize = 21;
const CHECKSUM: usize = 4;

/// Runs one input.
pub fn run(data: &[u8]) {
    let Some((choice, file)) = data.split_first() else {
        return;
    };
    let mut file = file.to_vec();
    if choice % 2 == 1 {
        fix_checksums(&mut file);
    }
    let read = |mut file: &[u8]| read_saved(&mut file).expect("reading from a slice cannot fail");
    let (saved, damage) = bounded("file", file.len(), FACTOR, FIXED, || read(&file));
    let mut again = Vec::new();
    write_saved(&mut again, saved.iter()).expect("writing to a Vec cannot fail");
    if saved.is_empty() && damage.is_some() {
        return;
    }
    assert!(file.starts_with(&again), "records do not round-trip");
    // Corruption is reported exactly when bytes remain after the intact records.
    assert_eq!(damage.is_none(), file.len() == again.len());
    assert_eq!(read(&again), (saved, None));
}

/// Recomputes the checksum of each record that the length fields lead to.
fn fix_checksums(file: &mut [u8]) {
    let mut at = HEAD;
    while let Some(length) = file.get(at..).and_then(<[u8]>::first_chunk) {
        let length = u64::from(u32::from_le_bytes(*length));
        let Ok(length) = usize::try_from(length.min(1 << 32)) else {
            return;
        };
        let end = at + RECORD_HEAD + length;
        let Some(record) = file.get(at..end) else {
            return;
        };
        let checksum = sha256d(record);
        let Some(place) = file.get_mut(end..end + CHECKSUM) else {
            return;
        };
        place.copy_from_slice(&checksum[..CHECKSUM]);
        at = end + CHECKSUM;
    }
}

/// Returns valid files and files with one defect each, with and without recomputed checksums.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let blocks = crate::node::sample_blocks();
    let transactions = blocks.iter().flat_map(|block| &block.transactions);
    let saved: Vec<Saved> = (0_u64..)
        .zip(transactions)
        .map(|(number, tx)| Saved {
            tx: std::sync::Arc::new(tx.clone()),
            time: 1_300_000_000 + number,
            priority: 5 - i64::from(number as u8),
            local: number % 2 == 0,
        })
        .collect();
    let file = |saved: &[Saved]| {
        let mut bytes = Vec::new();
        write_saved(&mut bytes, saved.iter()).expect("writing to a Vec cannot fail");
        bytes
    };
    let whole = file(&saved);
    let changed = |at: usize, byte: u8| {
        let mut bytes = whole.clone();
        bytes[at] = byte;
        bytes
    };
    let files = [
        ("all", whole.clone()),
        ("none", file(&[])),
        ("one", file(&saved[..1])),
        ("nothing", Vec::new()),
        ("cut-off", whole[..whole.len() - 3].to_vec()),
        ("cut-off-in-head", whole[..HEAD + 9].to_vec()),
        ("other-head", changed(0, b'Q')),
        ("length-one-more", changed(HEAD, whole[HEAD].wrapping_add(1))),
        ("length-impossible", changed(HEAD + 3, 0xff)),
        ("mark-of-2", changed(HEAD + RECORD_HEAD - 1, 2)),
        ("count-of-inputs", changed(HEAD + RECORD_HEAD + 4, 0xfd)),
        ("junk-behind", [&whole[..], &[7; 30]].concat()),
    ];
    files
        .into_iter()
        .flat_map(|(name, bytes)| {
            [("", 0_u8), ("-checksums-right", 1)].map(|(suffix, choice)| {
                (format!("{name}{suffix}"), [&[choice][..], &bytes].concat())
            })
        })
        .collect()
}
