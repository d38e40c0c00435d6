//! Fuzzes the block file reader. The first input byte sets the read buffer size; the rest is the
//! file.

use std::io::BufReader;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, Encode};
use quarry_node::{BlockFileError, BlockFileReader, write_record};

use crate::memory::bounded;

/// Maximum block size passed to the reader, in bytes.
const MAX_BLOCK_SIZE: u32 = 100_000;

/// Runs one input.
pub fn run(data: &[u8]) {
    let Some((cut, file)) = data.split_first() else {
        return;
    };
    let magic = ChainSpec::regtest().magic();
    // The reader allocates a record's declared length, up to the maximum block size, however short
    // the file is.
    let (blocks, error) = bounded("file", file.len(), 32, u64::from(MAX_BLOCK_SIZE) + 4096, || {
        read(BlockFileReader::new(file, magic, MAX_BLOCK_SIZE))
    });
    let mut rest = file;
    for block in &blocks {
        let mut again = Vec::new();
        write_record(&mut again, magic, &block.to_bytes()).expect("writing to a Vec cannot fail");
        // Only zeros may stand between records.
        let gap = rest.iter().take_while(|byte| **byte == 0).count();
        rest = rest[gap..].strip_prefix(&again[..]).expect("records round-trip");
    }
    match &error {
        None => assert!(rest.iter().all(|byte| *byte == 0), "non-zero trailing bytes were skipped"),
        Some(_) => assert!(!rest.is_empty()),
    }
    let small = BufReader::with_capacity(usize::from(*cut) + 1, file);
    let (same, same_error) = read(BlockFileReader::new(small, magic, MAX_BLOCK_SIZE));
    assert_eq!(same, blocks);
    assert_eq!(
        same_error.map(|error| error.to_string()),
        error.map(|error| error.to_string()),
        "the error depends on the read buffer size"
    );
}

fn read<R: std::io::BufRead>(
    mut reader: BlockFileReader<R>,
) -> (Vec<Block>, Option<BlockFileError>) {
    let mut blocks = Vec::new();
    loop {
        match reader.next_block() {
            Ok(Some(block)) => blocks.push(block),
            Ok(None) => return (blocks, None),
            Err(error) => return (blocks, Some(error)),
        }
    }
}

/// Returns well-formed, truncated and corrupt block files.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let magic = ChainSpec::regtest().magic();
    let record = |block: &Block| {
        let mut bytes = Vec::new();
        write_record(&mut bytes, magic, &block.to_bytes()).expect("writing to a Vec cannot fail");
        bytes
    };
    let first = record(&ChainSpec::regtest().genesis_block());
    let blocks: Vec<Vec<u8>> = crate::node::sample_blocks().iter().map(record).collect();
    let two = [&first[..], &blocks[1]].concat();
    let mut long = first.clone();
    long[6] = 2;
    [
        ("empty", Vec::new()),
        ("one", first.clone()),
        ("two", two.clone()),
        ("all", blocks.concat()),
        ("zeros-behind", [&two[..], &[0; 40]].concat()),
        ("zeros-alone", vec![0; 20]),
        ("junk-behind-zeros", [&first[..], &[0; 9], &[1]].concat()),
        ("cut-off", two[..two.len() - 3].to_vec()),
        ("cut-off-in-length", first[..6].to_vec()),
        ("length-too-long", long),
        ("other-magic", [&[0xf9, 0xbe, 0xb4, 0xd9][..], &first[4..]].concat()),
        ("zeros-between", [&first[..], &[0; 9], &first].concat()),
    ]
    .into_iter()
    .zip([255_u8, 0, 6, 63].into_iter().cycle())
    .map(|((name, file), cut)| (name.to_owned(), [&[cut][..], &file].concat()))
    .collect()
}
