//! Messages of the gossipsub topics `blocks` and `txs`.

use prost::Message;
use quarry_core::primitives::{
    Block, BlockHeader, Encode, SHORT_ID_LEN, ShortId, ShortIdKey, Transaction, Txid,
};

use super::{
    error::WireError,
    fields::{check_count, check_limit, chunks, consensus, join},
    limits::{HEADER_BYTES, MAX_BATCH_TRANSACTIONS, MAX_COMPACT_BLOCK, MAX_GOSSIP_BLOCK},
    proto,
};

/// Protobuf field number of `TransactionBatch.transactions`.
const TRANSACTIONS_FIELD: u32 = 1;

/// A block announcement on the `blocks` topic.
#[derive(Debug, Clone, PartialEq)]
pub enum BlockGossip {
    /// A full block of at most [`MAX_GOSSIP_BLOCK`] bytes.
    Whole(Block),
    /// A block announced with short transaction IDs.
    Compact(CompactBlock),
    /// A header only. The receiver fetches the block by hash.
    Header(BlockHeader),
}

/// A BIP152-style compact block, which the receiver reconstructs from its mempool.
#[derive(Debug, Clone, PartialEq)]
pub struct CompactBlock {
    /// The block header.
    pub header: BlockHeader,
    /// The coinbase, sent in full because it is never in a mempool.
    pub coinbase: Transaction,
    /// The announcer's nonce. It and the header determine the short ID key.
    pub nonce: u64,
    /// Short IDs of the remaining transactions, in block order.
    pub short_ids: Vec<ShortId>,
}

impl CompactBlock {
    /// Returns the key for this block's short IDs.
    pub fn key(&self) -> ShortIdKey {
        ShortIdKey::new(&self.header, self.nonce)
    }
}

impl BlockGossip {
    /// Builds the announcement for `block`. A small block is sent in full, and a larger one as a
    /// compact block, which hashes every transaction. Only the header is sent if the compact block
    /// would be too large or `nonce` is `None`.
    pub fn announce(block: &Block, nonce: Option<u64>) -> Self {
        if block.encoded_len() <= MAX_GOSSIP_BLOCK {
            return Self::Whole(block.clone());
        }
        let txids = block.transactions.iter().map(Transaction::txid);
        Self::abbreviate(block, txids, nonce)
    }

    /// Builds the compact form of a block with these `txids`. Falls back to the header if that form
    /// would be too large or `nonce` is `None`.
    pub(crate) fn abbreviate(
        block: &Block,
        txids: impl Iterator<Item = Txid>,
        nonce: Option<u64>,
    ) -> Self {
        let Some(nonce) = nonce else {
            return Self::Header(block.header);
        };
        let Some((coinbase, others)) = block.transactions.split_first() else {
            return Self::Header(block.header);
        };
        let size = HEADER_BYTES + coinbase.encoded_len() + others.len() * SHORT_ID_LEN;
        if size > MAX_COMPACT_BLOCK {
            return Self::Header(block.header);
        }

        let key = ShortIdKey::new(&block.header, nonce);
        Self::Compact(CompactBlock {
            header: block.header,
            coinbase: coinbase.clone(),
            nonce,
            short_ids: txids.skip(1).map(|txid| key.short_id(&txid)).collect(),
        })
    }

    /// Returns the header, which is validated before the message is relayed.
    pub fn header(&self) -> &BlockHeader {
        match self {
            Self::Whole(block) => &block.header,
            Self::Compact(compact) => &compact.header,
            Self::Header(header) => header,
        }
    }

    /// Encodes the message as protobuf.
    pub fn encode(&self) -> Vec<u8> {
        let mut message = proto::BlockGossip::default();
        match self {
            Self::Whole(block) => message.block = block.to_bytes(),
            Self::Compact(compact) => {
                message.header = compact.header.to_array().to_vec();
                message.coinbase = compact.coinbase.to_bytes();
                message.short_ids = join(&compact.short_ids, ShortId::to_bytes);
                message.nonce = compact.nonce;
            }
            Self::Header(header) => message.header = header.to_array().to_vec(),
        }
        message.encode_to_vec()
    }

    /// Decodes a message from the `blocks` topic.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the message violates the schema or a limit.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message = proto::BlockGossip::decode(bytes)?;
        // Unknown or duplicate fields would let an attacker create many distinct messages with the
        // same content.
        check_canonical(&message, bytes)?;

        let has_block = !message.block.is_empty();
        let has_header = !message.header.is_empty();
        let has_coinbase = !message.coinbase.is_empty();
        let has_compact_fields =
            has_coinbase || !message.short_ids.is_empty() || message.nonce != 0;
        if has_block && !has_header && !has_compact_fields {
            check_limit("block", message.block.len(), MAX_GOSSIP_BLOCK)?;
            consensus("block", &message.block).map(Self::Whole)
        } else if has_header && !has_block && !has_compact_fields {
            decode_header(&message.header).map(Self::Header)
        } else if has_header && !has_block && has_coinbase {
            decode_compact_block(&message).map(Self::Compact)
        } else {
            Err(WireError::Missing("a block, compact block or header"))
        }
    }
}

fn decode_compact_block(message: &proto::BlockGossip) -> Result<CompactBlock, WireError> {
    let size = HEADER_BYTES + message.coinbase.len() + message.short_ids.len();
    check_limit("compact block", size, MAX_COMPACT_BLOCK)?;
    let short_ids = chunks::<SHORT_ID_LEN>("last short id", &message.short_ids)?;
    Ok(CompactBlock {
        header: decode_header(&message.header)?,
        coinbase: consensus("coinbase", &message.coinbase)?,
        nonce: message.nonce,
        short_ids: short_ids.iter().copied().map(ShortId::from_bytes).collect(),
    })
}

fn decode_header(bytes: &[u8]) -> Result<BlockHeader, WireError> {
    if bytes.len() != HEADER_BYTES {
        return Err(WireError::Length {
            field: "header",
            expected: HEADER_BYTES,
            found: bytes.len(),
        });
    }
    consensus("header", bytes)
}

/// Rejects `bytes` unless they are the canonical encoding of `message`.
fn check_canonical(message: &impl Message, bytes: &[u8]) -> Result<(), WireError> {
    if message.encoded_len() == bytes.len() && message.encode_to_vec() == bytes {
        Ok(())
    } else {
        Err(WireError::NotCanonical)
    }
}

/// Encodes a batch for the `txs` topic. The caller must respect [`MAX_BATCH_TRANSACTIONS`]. `round`
/// makes a rebroadcast differ from the earlier message, so that gossipsub does not drop it as a
/// duplicate.
pub fn encode_transaction_batch<'a>(
    transactions: impl IntoIterator<Item = &'a Transaction>,
    round: u32,
) -> Vec<u8> {
    let transactions = transactions.into_iter().map(Encode::to_bytes).collect();
    proto::TransactionBatch { transactions, round }.encode_to_vec()
}

/// Decodes a message from the `txs` topic.
///
/// # Errors
/// Returns a [`WireError`] if the message violates the schema or a limit.
pub fn decode_transaction_batch(bytes: &[u8]) -> Result<Vec<Transaction>, WireError> {
    check_count(bytes, TRANSACTIONS_FIELD, "transactions", MAX_BATCH_TRANSACTIONS)?;
    let message = proto::TransactionBatch::decode(bytes)?;
    check_canonical(&message, bytes)?;
    if message.transactions.is_empty() {
        return Err(WireError::Missing("transactions"));
    }
    message.transactions.iter().map(|bytes| consensus("transaction", bytes)).collect()
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{
        BlockHash, CompactTarget, MerkleRoot, OutPoint, Script, TxIn, TxOut, UncheckedAmount,
    };

    use super::*;

    fn transaction(script_len: usize) -> Transaction {
        Transaction {
            version: 1,
            inputs: vec![TxIn {
                previous_output: OutPoint::NULL,
                script_sig: Script::from(vec![0x51; script_len]),
                sequence: u32::MAX,
            }],
            outputs: vec![TxOut {
                value: UncheckedAmount(50),
                script_pubkey: Script::from(vec![0x52; 25]),
            }],
            lock_time: 0,
        }
    }

    fn block(script_lens: &[usize]) -> Block {
        Block {
            header: BlockHeader {
                version: 1,
                prev_block: BlockHash::from_bytes([7; 32]),
                merkle_root: MerkleRoot::from_bytes([9; 32]),
                time: 1_700_000_000,
                bits: CompactTarget(0x207f_ffff),
                nonce: 1,
            },
            transactions: script_lens.iter().map(|len| transaction(*len)).collect(),
        }
    }

    /// Returns one announcement of each form: full, compact and header.
    fn announcements() -> [BlockGossip; 3] {
        [
            BlockGossip::announce(&block(&[100]), Some(7)),
            BlockGossip::announce(&block(&[100, MAX_GOSSIP_BLOCK, 5]), Some(7)),
            BlockGossip::announce(&block(&[MAX_COMPACT_BLOCK, 100]), Some(7)),
        ]
    }

    /// Gossipsub copies a message for each recipient, so large messages multiply memory use.
    ///
    /// Covers libp2p pitfall 11.
    #[test]
    fn a_large_block_is_never_gossiped_whole() {
        let [small, large, huge] = announcements();
        assert_eq!(small, BlockGossip::Whole(block(&[100])));
        let BlockGossip::Compact(compact) = &large else {
            panic!("{large:?}");
        };
        assert_eq!(compact.coinbase, transaction(100));
        let key = compact.key();
        let ids = [MAX_GOSSIP_BLOCK, 5].map(|len| key.short_id(&transaction(len).txid()));
        assert_eq!(compact.short_ids, ids);
        assert!(large.encode().len() < 300);
        assert!(matches!(huge, BlockGossip::Header(_)));
        assert!(huge.encode().len() < 100);
        let without = BlockGossip::announce(&block(&[100, MAX_GOSSIP_BLOCK]), None);
        assert!(matches!(without, BlockGossip::Header(_)));
    }

    #[test]
    fn announcements_survive_a_round_trip() {
        let alone = BlockGossip::announce(&block(&[MAX_GOSSIP_BLOCK]), Some(0));
        assert!(matches!(&alone, BlockGossip::Compact(c) if c.short_ids.is_empty()));
        for gossip in announcements().into_iter().chain([alone]) {
            assert_eq!(BlockGossip::decode(&gossip.encode()).unwrap(), gossip);
        }
    }

    #[test]
    fn mixed_and_empty_forms_are_rejected() {
        assert!(BlockGossip::decode(&[]).is_err());
        let full = proto::BlockGossip {
            block: block(&[100]).to_bytes(),
            header: block(&[100]).header.to_array().to_vec(),
            coinbase: transaction(5).to_bytes(),
            short_ids: vec![1; 2 * SHORT_ID_LEN],
            nonce: 3,
        };
        let rejected = |change: fn(&mut proto::BlockGossip)| {
            let mut message = full.clone();
            change(&mut message);
            BlockGossip::decode(&message.encode_to_vec()).unwrap_err()
        };
        rejected(|_| {});
        rejected(|message| message.header.clear());
        rejected(|message| {
            message.block.clear();
            message.coinbase.clear();
        });
        rejected(|message| {
            message.block.clear();
            message.header.clear();
        });
        rejected(|message| {
            message.block.clear();
            message.header.truncate(79);
        });
        rejected(|message| {
            message.block.clear();
            message.short_ids.truncate(11);
        });
        rejected(|message| {
            message.block.clear();
            message.coinbase.push(0);
        });
        let large = rejected(|message| {
            message.block.clear();
            message.short_ids = vec![1; MAX_COMPACT_BLOCK - MAX_COMPACT_BLOCK % SHORT_ID_LEN];
        });
        assert!(matches!(large, WireError::TooLarge { .. }), "{large}");
    }

    /// Otherwise an attacker could pad one message into any number of distinct ones, and every node
    /// would relay each of them.
    #[test]
    fn non_canonical_encodings_are_rejected() {
        let batch = encode_transaction_batch(&[transaction(9)], 3);
        // Cases: an unknown field, a duplicate field, an explicit default value and an overlong
        // varint.
        let unknown = [0x7a, 0x02, 0x00, 0x00].as_slice();
        for good in announcements().map(|gossip| gossip.encode()) {
            assert!(BlockGossip::decode(&good).is_ok());
            for tail in [unknown, &good, &[0x0a, 0x00], &[0x12, 0x00], &[0x22, 0x00]] {
                let padded = [good.as_slice(), tail].concat();
                assert!(matches!(BlockGossip::decode(&padded), Err(WireError::NotCanonical)));
            }
        }
        assert!(decode_transaction_batch(&batch).is_ok());
        for tail in [unknown, &[0x10, 0x03], &[0x10, 0x00]] {
            let padded = [batch.as_slice(), tail].concat();
            assert!(matches!(decode_transaction_batch(&padded), Err(WireError::NotCanonical)));
        }
        let header = announcements()[2].encode();
        let mut long = vec![header[0], header[1] | 0x80, 0x00];
        long.extend_from_slice(&header[2..]);
        assert!(BlockGossip::decode(&long).is_err());
    }

    #[test]
    fn batches_are_bounded() {
        let transactions: Vec<_> = (0..256).map(transaction).collect();
        let bytes = encode_transaction_batch(&transactions, 0);
        assert_ne!(bytes, encode_transaction_batch(&transactions, 1));
        assert_eq!(decode_transaction_batch(&bytes).unwrap(), transactions);
        let mut too_many = bytes;
        too_many.extend(encode_transaction_batch(&transactions[..1], 0));
        assert!(decode_transaction_batch(&too_many).is_err());
        assert!(decode_transaction_batch(&[]).is_err());
    }
}
