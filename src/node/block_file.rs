//! Bitcoin Core's block file format (`blk*.dat`, see `node/blockstorage.cpp`): a sequence of
//! records, each with the network magic, a little-endian `u32` length and a serialized block.

use std::io::{self, BufRead, Write};

use crate::chain::PreparedBlock;
use crate::consensus::ChainSpec;
use crate::primitives::{Block, Decode, DecodeError};

/// Size in bytes of a record header: magic and length.
const HEADER_LEN: u64 = 8;

/// Size of the smallest possible block: header, transaction count and a 60-byte coinbase.
const MIN_BLOCK_LEN: u32 = 80 + 1 + 60;

/// A malformed or unreadable block file. Every variant has the byte offset of the bad record.
#[derive(Debug, thiserror::Error)]
pub enum BlockFileError {
    /// The record does not start with the network's magic.
    #[error(
        "byte {offset}: found magic {found}, expected {expected}: the file belongs to another network or is not a block file"
    )]
    Magic {
        /// Byte offset of the record.
        offset: u64,
        /// The bytes found, in hex.
        found: String,
        /// The network's magic, in hex.
        expected: String,
    },
    /// The record's length is outside the valid range of block sizes.
    #[error("byte {offset}: invalid block size {found}, expected {MIN_BLOCK_LEN} to {most} bytes")]
    Length {
        /// Byte offset of the record.
        offset: u64,
        /// The length in the record header.
        found: u32,
        /// The network's maximum block size.
        most: u32,
    },
    /// The file ends inside a record.
    #[error("byte {offset}: the record is truncated")]
    CutOff {
        /// Byte offset of the record.
        offset: u64,
    },
    /// The record does not deserialize to a block.
    #[error("byte {offset}: cannot decode the block: {reason}")]
    Undecodable {
        /// Byte offset of the record.
        offset: u64,
        /// The decoding error.
        reason: String,
    },
    /// Reading the file failed.
    #[error("byte {offset}: {source}")]
    Io {
        /// Byte offset of the record.
        offset: u64,
        /// The I/O error.
        source: io::Error,
    },
}

/// Writes a serialized block as one block file record.
///
/// # Errors
/// Fails if writing fails or the block's length does not fit in a `u32`.
pub fn write_record(out: &mut impl Write, magic: [u8; 4], block: &[u8]) -> io::Result<()> {
    let length = u32::try_from(block.len()).map_err(io::Error::other)?;
    out.write_all(&magic)?;
    out.write_all(&length.to_le_bytes())?;
    out.write_all(block)
}

/// Reads the records of a block file one by one.
#[derive(Debug)]
pub struct BlockFileReader<R> {
    input: R,
    magic: [u8; 4],
    most: u32,
    offset: u64,
}

impl<R: BufRead> BlockFileReader<R> {
    /// Creates a reader for the network with the given magic and maximum block size.
    pub const fn new(input: R, magic: [u8; 4], longest_block: u32) -> Self {
        Self {
            input,
            magic,
            most: longest_block,
            offset: 0,
        }
    }

    /// Returns the byte offset of the next record.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next block, or `None` at the end of the file. Trailing zeros are ignored,
    /// because Bitcoin Core preallocates its block files.
    ///
    /// # Errors
    /// [`BlockFileError`]. The reader must not be used after an error.
    pub fn next_block(&mut self) -> Result<Option<Block>, BlockFileError> {
        self.next_with(|bytes| Block::from_bytes(&bytes))
    }

    /// Like [`Self::next_block`], but also does the context-free work for block validation.
    ///
    /// # Errors
    /// As [`BlockFileReader::next_block`].
    pub fn next_prepared(
        &mut self,
        spec: &ChainSpec,
    ) -> Result<Option<PreparedBlock>, BlockFileError> {
        self.next_with(|bytes| PreparedBlock::decode(spec, bytes))
    }

    /// Reads the next record and passes its payload to `decode`.
    fn next_with<T>(
        &mut self,
        decode: impl FnOnce(Vec<u8>) -> Result<T, DecodeError>,
    ) -> Result<Option<T>, BlockFileError> {
        let offset = self.offset;
        let failed = |source: io::Error| match source.kind() {
            io::ErrorKind::UnexpectedEof => BlockFileError::CutOff { offset },
            _ => BlockFileError::Io { offset, source },
        };
        match self.input.fill_buf().map_err(failed)?.first() {
            None => return Ok(None),
            Some(0) if self.magic[0] != 0 => return self.only_zeros(offset).map(|()| None),
            Some(_) => {}
        }
        let mut magic = [0; 4];
        self.input.read_exact(&mut magic).map_err(failed)?;
        if magic != self.magic {
            return Err(BlockFileError::Magic {
                offset,
                found: hex::encode(magic),
                expected: hex::encode(self.magic),
            });
        }
        let mut length = [0; 4];
        self.input.read_exact(&mut length).map_err(failed)?;
        let length = u32::from_le_bytes(length);
        if !(MIN_BLOCK_LEN..=self.most).contains(&length) {
            return Err(BlockFileError::Length {
                offset,
                found: length,
                most: self.most,
            });
        }
        let mut bytes = vec![0; usize::try_from(length).expect("a length of at most 4 MB fits")];
        self.input.read_exact(&mut bytes).map_err(failed)?;
        self.offset += HEADER_LEN + u64::from(length);
        let block = decode(bytes).map_err(|error| BlockFileError::Undecodable {
            offset,
            reason: error.to_string(),
        })?;
        Ok(Some(block))
    }

    fn only_zeros(&mut self, offset: u64) -> Result<(), BlockFileError> {
        loop {
            let buffer = self
                .input
                .fill_buf()
                .map_err(|source| BlockFileError::Io { offset, source })?;
            if buffer.is_empty() {
                return Ok(());
            }
            if buffer.iter().any(|byte| *byte != 0) {
                return Err(BlockFileError::Magic {
                    offset,
                    found: "00".to_owned(),
                    expected: hex::encode(self.magic),
                });
            }
            let length = buffer.len();
            self.input.consume(length);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::Encode;

    const MAGIC: [u8; 4] = [0xfa, 0xbf, 0xb5, 0xda];

    fn file() -> Vec<u8> {
        let mut file = Vec::new();
        for spec in [ChainSpec::dev(), ChainSpec::regtest()] {
            write_record(&mut file, MAGIC, &spec.genesis_block().to_bytes()).unwrap();
        }
        file
    }

    fn read(file: &[u8], magic: [u8; 4]) -> Result<Vec<Block>, BlockFileError> {
        let mut reader = BlockFileReader::new(file, magic, 1_000_000);
        std::iter::from_fn(|| reader.next_block().transpose()).collect()
    }

    #[test]
    fn blocks_round_trip_and_trailing_zeros_are_ignored() {
        let mut file = file();
        let blocks = [
            ChainSpec::dev().genesis_block(),
            ChainSpec::regtest().genesis_block(),
        ];
        assert_eq!(read(&file, MAGIC).unwrap(), blocks);
        file.extend([0; 100]);
        assert_eq!(read(&file, MAGIC).unwrap(), blocks);
    }

    #[test]
    fn malformed_records_are_reported_with_their_offset() {
        let file = file();
        let second = u64::try_from(file.len()).unwrap()
            - 8
            - u64::try_from(ChainSpec::regtest().genesis_block().to_bytes().len()).unwrap();
        let position = format!("byte {second}");
        for cut in [1, 100, 280] {
            let error = read(&file[..file.len() - cut], MAGIC)
                .unwrap_err()
                .to_string();
            assert!(error.contains(&position), "{cut}: {error}");
        }
        let error = read(&file, [1, 2, 3, 4]).unwrap_err().to_string();
        assert!(
            error.contains("fabfb5da") && error.contains("01020304"),
            "{error}"
        );
        let mut long = file.clone();
        long[7] = 0x7f;
        assert!(matches!(
            read(&long, MAGIC),
            Err(BlockFileError::Length { offset: 0, .. })
        ));
    }
}
