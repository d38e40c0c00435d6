//! Block headers and blocks.

use super::codec::{Decode, DecodeError, Encode, Reader, list_len, write_list};
use super::hash::{BlockHash, MerkleRoot, Txid, sha256d};
use super::merkle::merkle_root;
use super::target::CompactTarget;
use super::transaction::Transaction;
use crate::sha256::digests;

/// Length of a serialized block header in bytes.
pub const HEADER_LEN: usize = 80;

/// An 80-byte block header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BlockHeader {
    /// The block version.
    pub version: i32,
    /// Hash of the previous block.
    pub prev_block: BlockHash,
    /// Merkle root of the block's transactions.
    pub merkle_root: MerkleRoot,
    /// Timestamp in Unix seconds.
    pub time: u32,
    /// The proof-of-work target in compact form (`nBits`).
    pub bits: CompactTarget,
    /// The value that miners vary to meet the target.
    pub nonce: u32,
}

impl BlockHeader {
    /// Returns the 80-byte serialization.
    pub fn to_array(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        bytes[0..4].copy_from_slice(&self.version.to_le_bytes());
        bytes[4..36].copy_from_slice(self.prev_block.as_bytes());
        bytes[36..68].copy_from_slice(self.merkle_root.as_bytes());
        bytes[68..72].copy_from_slice(&self.time.to_le_bytes());
        bytes[72..76].copy_from_slice(&self.bits.0.to_le_bytes());
        bytes[76..80].copy_from_slice(&self.nonce.to_le_bytes());
        bytes
    }

    /// Computes the block hash, the double SHA-256 of the header. The result is not cached.
    pub fn hash(&self) -> BlockHash {
        BlockHash::from_bytes(sha256d(&self.to_array()))
    }
}

impl Encode for BlockHeader {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_array());
    }

    fn encoded_len(&self) -> usize {
        HEADER_LEN
    }
}

impl Decode for BlockHeader {
    const MIN_LEN: usize = HEADER_LEN;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            version: i32::decode(reader)?,
            prev_block: BlockHash::decode(reader)?,
            merkle_root: MerkleRoot::decode(reader)?,
            time: u32::decode(reader)?,
            bits: CompactTarget(u32::decode(reader)?),
            nonce: u32::decode(reader)?,
        })
    }
}

/// A block as deserialized, not yet validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The header.
    pub header: BlockHeader,
    /// The transactions, the coinbase first.
    pub transactions: Vec<Transaction>,
}

impl Block {
    /// Computes the block hash.
    pub fn hash(&self) -> BlockHash {
        self.header.hash()
    }

    /// Deserializes a block from all of `bytes`, and computes its txids directly from the input. No
    /// re-serialization is needed, because each transaction has exactly one encoding.
    ///
    /// # Errors
    /// As [`Decode::from_bytes`].
    pub fn from_bytes_hashed(bytes: &[u8]) -> Result<(Self, Vec<Txid>), DecodeError> {
        let mut reader = Reader::new(bytes);
        let header = BlockHeader::decode(&mut reader)?;
        let mut starts = Vec::new();
        let transactions =
            reader.list_with(&mut |remaining| starts.push(bytes.len() - remaining))?;
        if reader.remaining() > 0 {
            return Err(DecodeError::TrailingBytes(reader.remaining()));
        }

        let ends = starts.iter().copied().skip(1).chain([bytes.len()]);
        let txids = txids_of(starts.iter().zip(ends).map(|(&start, end)| &bytes[start..end]));
        Ok((Self { header, transactions }, txids))
    }

    /// Deserializes only the transaction at `index` in a serialized block, or returns `None` if
    /// `index` is out of range. Earlier transactions are skipped, which is about a hundred times
    /// faster than decoding them.
    ///
    /// # Errors
    /// As [`Decode::from_bytes`], for the bytes up to the end of that transaction. Later bytes are
    /// not checked.
    pub fn transaction_at(bytes: &[u8], index: usize) -> Result<Option<Transaction>, DecodeError> {
        let mut reader = Reader::new(bytes);
        let count = skip_to_transactions(&mut reader)?;
        if index >= count {
            return Ok(None);
        }
        decode_after(&mut reader, index).map(Some)
    }

    /// Computes the merkle root, and whether the tree is mutated by duplicate transactions
    /// (CVE-2012-2459).
    pub fn compute_merkle_root(&self) -> (MerkleRoot, bool) {
        merkle_root(&self.txids())
    }

    /// Computes the txids, in block order.
    pub(crate) fn txids(&self) -> Vec<Txid> {
        txids_of(self.transactions.iter().map(Encode::to_bytes))
    }
}

/// Where the transactions of a serialized block start. Unlike [`Block::transaction_at`], a lookup
/// with it takes the same time anywhere in the block.
#[derive(Debug)]
pub struct TxOffsets {
    transaction_count: usize,
    /// The byte offset of the first transaction in each group of [`Self::GROUP_LEN`].
    group_starts: Vec<usize>,
}

impl TxOffsets {
    /// Transactions per recorded offset. More save memory, but a lookup must skip more of them.
    const GROUP_LEN: usize = 16;

    /// Locates the transactions in a serialized block.
    ///
    /// # Errors
    /// Returns a [`DecodeError`] if a length in the block is malformed.
    pub fn of(block: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(block);
        let transaction_count = skip_to_transactions(&mut reader)?;
        let mut group_starts = Vec::with_capacity(transaction_count.div_ceil(Self::GROUP_LEN));
        for index in 0..transaction_count {
            if index % Self::GROUP_LEN == 0 {
                group_starts.push(block.len() - reader.remaining());
            }
            Transaction::skip(&mut reader)?;
        }
        Ok(Self { transaction_count, group_starts })
    }

    /// Deserializes the transaction at `index` in the block that was passed to [`Self::of`], or
    /// returns `None` if `index` is out of range.
    ///
    /// # Errors
    /// As [`Decode::decode`].
    pub fn transaction(
        &self,
        block: &[u8],
        index: usize,
    ) -> Result<Option<Transaction>, DecodeError> {
        if index >= self.transaction_count {
            return Ok(None);
        }
        let mut reader = Reader::new(block);
        reader.take(self.group_starts[index / Self::GROUP_LEN])?;
        decode_after(&mut reader, index % Self::GROUP_LEN).map(Some)
    }
}

/// Advances `reader` from the start of a block to its first transaction, and returns their number.
fn skip_to_transactions(reader: &mut Reader<'_>) -> Result<usize, DecodeError> {
    reader.take(HEADER_LEN)?;
    reader.count::<Transaction>()
}

/// Skips `skipped` transactions, and deserializes the next one.
fn decode_after(reader: &mut Reader<'_>, skipped: usize) -> Result<Transaction, DecodeError> {
    for _ in 0..skipped {
        Transaction::skip(reader)?;
    }
    Transaction::decode(reader)
}

/// Computes the double SHA-256 of each serialized transaction.
fn txids_of(serialized: impl Iterator<Item: AsRef<[u8]>>) -> Vec<Txid> {
    digests(digests(serialized)).map(Txid::from_bytes).collect()
}

impl Encode for Block {
    fn encode(&self, out: &mut Vec<u8>) {
        self.header.encode(out);
        write_list(&self.transactions, out);
    }

    fn encoded_len(&self) -> usize {
        HEADER_LEN + list_len(&self.transactions)
    }
}

impl Decode for Block {
    const MIN_LEN: usize = HEADER_LEN + 1;

    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { header: BlockHeader::decode(reader)?, transactions: reader.list()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{OutPoint, Script, TxIn, TxOut, UncheckedAmount};
    use proptest::prelude::*;

    fn transaction(inputs: usize, outputs: usize, script: usize) -> Transaction {
        let input = TxIn {
            previous_output: OutPoint::NULL,
            script_sig: Script::from(vec![7; script]),
            sequence: 1,
        };
        let output =
            TxOut { value: UncheckedAmount(5), script_pubkey: Script::from(vec![8; script / 2]) };
        Transaction {
            version: 2,
            inputs: vec![input; inputs],
            outputs: vec![output; outputs],
            lock_time: 9,
        }
    }

    proptest! {
        /// `transaction_at` and `TxOffsets` return the block's transaction, and truncated input
        /// never yields a wrong one or a panic.
        #[test]
        fn transaction_at_matches_the_full_block(
            sizes in prop::collection::vec((1..4_usize, 0..4_usize, 0..600_usize), 0..40),
            cut in any::<prop::sample::Index>(),
        ) {
            let all = sizes.iter().map(|(inputs, outputs, script)| transaction(*inputs, *outputs, *script));
            let block = Block {
                header: BlockHeader::from_bytes(&[1; HEADER_LEN]).unwrap(),
                transactions: all.collect(),
            };
            let bytes = block.to_bytes();
            let short = &bytes[..cut.index(bytes.len())];
            let offsets = TxOffsets::of(&bytes).unwrap();
            prop_assert!(TxOffsets::of(short).is_err());
            for index in 0..=sizes.len() {
                let expected = Ok(block.transactions.get(index).cloned());
                prop_assert_eq!(&Block::transaction_at(&bytes, index), &expected);
                prop_assert_eq!(&offsets.transaction(&bytes, index), &expected);
                for found in [Block::transaction_at(short, index), offsets.transaction(short, index)] {
                    prop_assert!(found.is_err() || found == expected);
                }
            }
        }
    }
}
