//! Bitcoin Core's block file format (`blk*.dat`, see `node/blockstorage.cpp`): a sequence of
//! records, each with the network magic, a little-endian `u32` length and a serialized block.
//!
//! Since version 28, Core XORs its files with the key in `xor.dat`. Space that it has preallocated
//! but not written is plain zeros.

use std::fs;
use std::io::{self, BufRead, Write};
use std::path::Path;

use quarry_chain::PreparedBlock;
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::{Block, Decode, DecodeError};

/// The key of an obfuscated block file. It repeats from the start of the file.
pub type XorKey = [u8; 8];

/// The key that changes nothing.
const ZERO_KEY: XorKey = [0; 8];

/// Size of the smallest possible block: header, transaction count and a 60-byte coinbase.
const MIN_BLOCK_LEN: u32 = 80 + 1 + 60;

/// A malformed or unreadable block file. Every variant has the byte offset of the bad record.
#[derive(Debug, thiserror::Error)]
pub enum BlockFileError {
    /// The record does not start with the network's magic.
    #[error(
        "byte {offset}: found magic {found}, expected {expected}: the file belongs to another \
         network, is not a block file, or lacks the xor.dat that Bitcoin Core keeps beside it"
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
    #[error("byte {offset}: invalid block size {found}, expected {MIN_BLOCK_LEN} to {max} bytes")]
    Length {
        /// Byte offset of the record.
        offset: u64,
        /// The length in the record header.
        found: u32,
        /// The network's maximum block size.
        max: u32,
    },
    /// The file ends inside a record.
    #[error("byte {offset}: the record is truncated")]
    Truncated {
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

/// Reads `xor.dat` in the directory of the block file `path`. Without one, the key changes nothing.
pub fn xor_key_beside(path: &Path) -> io::Result<XorKey> {
    let file = path.with_file_name("xor.dat");
    if !file.is_file() {
        return Ok(ZERO_KEY);
    }
    let wrong_size = |_| io::Error::other("the key is not 8 bytes long");
    fs::read(file)?.try_into().map_err(wrong_size)
}

/// Reads the records of a block file one by one.
#[derive(Debug)]
pub struct BlockFileReader<R> {
    input: R,
    magic: [u8; 4],
    max_block_size: u32,
    offset: u64,
    key: XorKey,
}

impl<R: BufRead> BlockFileReader<R> {
    /// Creates a reader for the network with the given magic and maximum block size.
    pub const fn new(input: R, magic: [u8; 4], max_block_size: u32) -> Self {
        Self { input, magic, max_block_size, offset: 0, key: ZERO_KEY }
    }

    /// Reads a file that is obfuscated with `key`, whose input is positioned at `offset`.
    pub fn with_key(self, key: XorKey, offset: u64) -> Self {
        Self { offset, key, ..self }
    }

    /// Returns the key in use. It becomes all zeros if the file starts with a plain record.
    pub const fn key(&self) -> XorKey {
        self.key
    }

    /// Returns the byte offset of the next record.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next block, or `None` at the end of the file. Zeros between and after records
    /// are skipped, because Bitcoin Core preallocates its block files.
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
        let Some(offset) = self.next_magic()? else {
            return Ok(None);
        };
        let mut length = [0; 4];
        self.read(&mut length, offset)?;
        let length = u32::from_le_bytes(length);
        if !(MIN_BLOCK_LEN..=self.max_block_size).contains(&length) {
            return Err(BlockFileError::Length { offset, found: length, max: self.max_block_size });
        }
        let mut bytes = vec![0; usize::try_from(length).expect("a length of at most 4 MB fits")];
        self.read(&mut bytes, offset)?;
        let block = decode(bytes)
            .map_err(|error| BlockFileError::Undecodable { offset, reason: error.to_string() })?;
        Ok(Some(block))
    }

    /// Skips zeros and reads a record's magic. Returns the record's offset, or `None` at the end of
    /// the file.
    fn next_magic(&mut self) -> Result<Option<u64>, BlockFileError> {
        // Zeros cannot simply be skipped, because an obfuscated magic may itself start with a zero
        // byte. So a four-byte window advances one byte at a time, until it holds the magic.
        let mut window = Vec::with_capacity(self.magic.len());
        let mut offset = self.offset;
        loop {
            self.fill_window(&mut window)
                .map_err(|source| BlockFileError::Io { offset, source })?;
            if window.is_empty() {
                return Ok(None);
            }
            // A file that starts with the plain magic is not obfuscated, whatever `xor.dat` says.
            if offset == 0 && window == self.magic {
                self.key = ZERO_KEY;
            }

            let mut buffer = [0; 4];
            let plain = &mut buffer[..window.len()];
            plain.copy_from_slice(&window);
            self.unmask(plain, offset);
            if *plain == self.magic {
                return Ok(Some(offset));
            }

            // The zeros of a gap may be obfuscated or not.
            let is_gap = window[0] == 0 || plain[0] == 0;
            if is_gap {
                window.remove(0);
                offset += 1;
            } else if window.len() < self.magic.len() {
                return Err(BlockFileError::Truncated { offset });
            } else {
                return Err(BlockFileError::Magic {
                    offset,
                    found: hex::encode(plain),
                    expected: hex::encode(self.magic),
                });
            }
        }
    }

    /// Reads bytes into `window` until it is as long as the magic, or the file ends.
    fn fill_window(&mut self, window: &mut Vec<u8>) -> io::Result<()> {
        while window.len() < self.magic.len()
            && let Some(&byte) = self.input.fill_buf()?.first()
        {
            window.push(byte);
            self.input.consume(1);
            self.offset += 1;
        }
        Ok(())
    }

    /// Fills `bytes` with the next part of the record at `offset`.
    fn read(&mut self, bytes: &mut [u8], offset: u64) -> Result<(), BlockFileError> {
        self.input.read_exact(bytes).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => BlockFileError::Truncated { offset },
            _ => BlockFileError::Io { offset, source },
        })?;
        self.unmask(bytes, self.offset);
        self.offset += bytes.len() as u64;
        Ok(())
    }

    /// Removes the obfuscation from `bytes`, which were read at `position`.
    fn unmask(&self, bytes: &mut [u8], position: u64) {
        if self.key == ZERO_KEY {
            return;
        }
        let key_start = (position % self.key.len() as u64) as usize;
        for (byte, mask) in bytes.iter_mut().zip(self.key.iter().cycle().skip(key_start)) {
            *byte ^= mask;
        }
    }
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::Encode;

    use super::*;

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
        let blocks = [ChainSpec::dev().genesis_block(), ChainSpec::regtest().genesis_block()];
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
            let error = read(&file[..file.len() - cut], MAGIC).unwrap_err().to_string();
            assert!(error.contains(&position), "{cut}: {error}");
        }
        let error = read(&file, [1, 2, 3, 4]).unwrap_err().to_string();
        assert!(error.contains("fabfb5da") && error.contains("01020304"), "{error}");
        let mut long = file.clone();
        long[7] = 0x7f;
        assert!(matches!(read(&long, MAGIC), Err(BlockFileError::Length { offset: 0, .. })));
    }

    #[test]
    fn obfuscated_records_are_read_across_gaps() {
        let blocks = read(&file(), MAGIC).unwrap();
        // The second key turns the first byte of the first magic into a zero.
        for key in [ZERO_KEY, [0xfa, 1, 2, 3, 4, 5, 6, 7], [9, 8, 7, 6, 5, 4, 3, 2]] {
            let mut masked = [file(), vec![0; 5], file()].concat();
            for (byte, key) in masked.iter_mut().zip(key.iter().cycle()) {
                *byte ^= key;
            }
            masked.extend([0; 21]);
            for (bytes, copies) in [(masked, 2), (file(), 1)] {
                let mut reader = BlockFileReader::new(&bytes[..], MAGIC, 1000).with_key(key, 0);
                let found: Vec<_> = std::iter::from_fn(|| reader.next_block().unwrap()).collect();
                assert_eq!(found, vec![blocks.clone(); copies].concat(), "{key:?}");
            }
        }
    }
}
