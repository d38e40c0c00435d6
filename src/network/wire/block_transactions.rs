//! Messages for fetching a compact block's missing transactions (like BIP152's `getblocktxn` and
//! `blocktxn`).

use prost::Message;
use quarry_core::primitives::{BlockHash, Encode, Transaction};

use super::{
    error::WireError,
    fields::{array32, check_count, check_limit, consensus},
    limits::{MAX_BLOCK_TRANSACTIONS, MAX_BLOCK_TRANSACTIONS_REQUEST},
    proto,
};

/// Protobuf field number of `BlockTransactionsResponse.transactions`.
const TRANSACTIONS_FIELD: u32 = 1;

/// A request for transactions of a block that was announced as a compact block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockTransactionsRequest {
    block: BlockHash,
    indexes: Vec<u32>,
}

impl BlockTransactionsRequest {
    /// Creates a request for the transactions of `block` at `indexes`, where 0 is the coinbase.
    /// Returns `None` if `indexes` is empty, not strictly ascending, or too long for one request.
    pub fn new(block: BlockHash, indexes: Vec<u32>) -> Option<Self> {
        let request = Self { block, indexes };
        let is_ascending = request.indexes.is_sorted_by(|a, b| a < b);
        let has_valid_count = (1..=MAX_BLOCK_TRANSACTIONS).contains(&request.indexes.len());
        let fits = request.encode().len() <= MAX_BLOCK_TRANSACTIONS_REQUEST;
        (is_ascending && has_valid_count && fits).then_some(request)
    }

    /// Returns the block's hash.
    pub const fn block(&self) -> BlockHash {
        self.block
    }

    /// Returns the transaction indexes, which are ascending and non-empty.
    pub fn indexes(&self) -> &[u32] {
        &self.indexes
    }

    /// Encodes the indexes differentially, each as the number of indexes skipped before it.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut gaps = Vec::with_capacity(self.indexes.len());
        let mut next_index = 0;
        for index in &self.indexes {
            gaps.push(index.saturating_sub(next_index));
            next_index = index.saturating_add(1);
        }
        let block = self.block.to_bytes().to_vec();
        proto::BlockTransactionsRequest { block, gaps }.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message = proto::BlockTransactionsRequest::decode(bytes)?;
        let block = BlockHash::from_bytes(array32("block", &message.block)?);
        if message.gaps.is_empty() {
            return Err(WireError::Missing("gaps"));
        }
        check_limit("gaps", message.gaps.len(), MAX_BLOCK_TRANSACTIONS)?;
        // The index that overflowed has no representable value, so the error reports the maximum.
        let indexes = indexes_from_gaps(&message.gaps).ok_or(WireError::TooLarge {
            field: "transaction index",
            limit: u32::MAX as usize - 1,
            found: usize::MAX,
        })?;
        Ok(Self { block, indexes })
    }
}

/// Reverses the differential encoding. Returns `None` if an index overflows.
fn indexes_from_gaps(gaps: &[u32]) -> Option<Vec<u32>> {
    let mut indexes = Vec::with_capacity(gaps.len());
    let mut next_index = 0_u32;
    for gap in gaps {
        let index = next_index.checked_add(*gap)?;
        next_index = index.checked_add(1)?;
        indexes.push(index);
    }
    Some(indexes)
}

pub(super) fn encode_response(transactions: &[Transaction]) -> Vec<u8> {
    proto::BlockTransactionsResponse {
        transactions: transactions.iter().map(Encode::to_bytes).collect(),
        rate_limited: false,
    }
    .encode_to_vec()
}

/// Returns `None` if the peer rate-limited the request.
pub(super) fn decode_response(bytes: &[u8]) -> Result<Option<Vec<Transaction>>, WireError> {
    check_count(bytes, TRANSACTIONS_FIELD, "transactions", MAX_BLOCK_TRANSACTIONS)?;
    let message = proto::BlockTransactionsResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    message
        .transactions
        .iter()
        .map(|bytes| consensus("transaction", bytes))
        .collect::<Result<_, _>>()
        .map(Some)
}

#[cfg(test)]
mod tests {
    use quarry_core::primitives::{OutPoint, Script, TxIn};

    use super::*;
    use crate::wire::{Protocol, Request, Response};

    fn request(indexes: &[u32]) -> Option<BlockTransactionsRequest> {
        BlockTransactionsRequest::new(BlockHash::from_bytes([3; 32]), indexes.to_vec())
    }

    #[test]
    fn requests_survive_a_round_trip() {
        let all: Vec<u32> = (0..65_000).collect();
        for indexes in [&[0][..], &[5], &[0, 1, 2], &[1, 700, 70_000], &all] {
            let request = Request::BlockTransactions(request(indexes).unwrap());
            let bytes = request.encode();
            let again = Request::decode(Protocol::BlockTransactions, &bytes).unwrap();
            assert_eq!(again, request);
        }
    }

    #[test]
    fn invalid_index_lists_are_rejected() {
        let every_second: Vec<u32> = (0..70_000).map(|index| index * 200).collect();
        for indexes in [&[][..], &[3, 3], &[4, 2], &every_second] {
            assert_eq!(request(indexes), None);
        }
    }

    #[test]
    fn overflowing_indexes_are_rejected() {
        let bytes = |gaps: Vec<u32>| {
            proto::BlockTransactionsRequest { block: vec![3; 32], gaps }.encode_to_vec()
        };
        for gaps in [vec![], vec![u32::MAX], vec![7, u32::MAX - 7], vec![1 << 31; 2]] {
            assert!(Request::decode(Protocol::BlockTransactions, &bytes(gaps)).is_err());
        }
        assert!(Request::decode(Protocol::BlockTransactions, &bytes(vec![u32::MAX - 1])).is_ok());
    }

    #[test]
    fn responses_survive_a_round_trip() {
        let transaction = Transaction {
            version: 2,
            inputs: vec![TxIn {
                previous_output: OutPoint::NULL,
                script_sig: Script::from(vec![0x51; 107]),
                sequence: 0,
            }],
            outputs: Vec::new(),
            lock_time: 9,
        };
        for list in [vec![], vec![transaction.clone()], vec![transaction; 300]] {
            let bytes =
                Response::BlockTransactions(list.clone()).encode(Protocol::BlockTransactions);
            match Response::decode(Protocol::BlockTransactions, &bytes).unwrap() {
                Response::BlockTransactions(again) => assert_eq!(again, list),
                other => panic!("decoded as {other:?}"),
            }
        }
    }
}
