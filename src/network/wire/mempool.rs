//! Messages of the paginated mempool sync protocol.
//!
//! A node fetches the transactions that gossip has missed by paging through a peer's mempool. A
//! *digest* is a checksum of a set of txids. The requester divides its txids into *buckets* and
//! sends the digest of each, so that the peer lists only the buckets that differ. A *basic peer*
//! supports no digests.

use std::sync::Arc;

use prost::Message;
use quarry_core::primitives::{Encode, Transaction, Txid};

use super::{
    error::WireError,
    fields::{array32, check_count, consensus, join, split},
    limits::{MAX_MEMPOOL_BUCKETS, MAX_MEMPOOL_IDS, MAX_MEMPOOL_PAGE_TRANSACTIONS},
    proto,
};

/// The digest of a mempool without transactions.
pub(crate) const EMPTY_MEMPOOL_DIGEST: u64 = 0;
/// Protobuf field number of `MempoolResponse.transactions`.
const TRANSACTIONS_FIELD: u32 = 1;

/// An opaque pagination cursor, meaningful only to the peer that issued it.
pub(crate) type MempoolCursor = [u8; 32];

/// A request for a part of a peer's mempool. A basic peer knows only [`Self::Page`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MempoolRequest {
    /// The page after a cursor, or the first page.
    Page(Option<MempoolCursor>),
    /// Only the txids of the page after a cursor, among the transactions that pass the filter.
    Ids(Option<MempoolCursor>, MempoolFilter),
    /// These transactions, with their ages.
    Transactions(Vec<Txid>),
}

/// Selects the transactions that the requester may lack and would accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MempoolFilter {
    /// The digests of the buckets of the requester's mempool; at least one.
    pub(crate) buckets: Vec<u64>,
    /// The lowest fee rate that passes, in sat/kvB.
    pub(crate) min_fee_rate: u64,
    /// The lowest age that passes, in seconds since a transaction entered the responder's mempool.
    pub min_age: u32,
    /// The highest age that passes, in seconds.
    pub(crate) max_age: u32,
}

/// One page of a peer's mempool.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MempoolPage {
    /// The transactions, parents before children. A page can be empty even if more follow.
    pub transactions: Vec<Arc<Transaction>>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<MempoolCursor>,
    /// For [`MempoolRequest::Ids`]: the txids, in place of `transactions`.
    pub txids: Vec<Txid>,
    /// For [`MempoolRequest::Transactions`]: each transaction's age in seconds.
    pub ages: Vec<u32>,
}

impl MempoolRequest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut message = proto::MempoolRequest::default();
        match self {
            Self::Page(after) => message.after = encode_cursor(after.as_ref()),
            Self::Ids(after, filter) => {
                message.after = encode_cursor(after.as_ref());
                message.filter = Some(proto::MempoolFilter {
                    buckets: join(&filter.buckets, u64::to_be_bytes),
                    min_fee_rate: filter.min_fee_rate,
                    min_age: filter.min_age,
                    max_age: filter.max_age,
                });
            }
            Self::Transactions(txids) => message.txids = join(txids, Txid::to_bytes),
        }
        message.encode_to_vec()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let message = proto::MempoolRequest::decode(bytes)?;
        let after = decode_cursor("after", &message.after)?;
        match message.filter {
            Some(filter) => Ok(Self::Ids(after, decode_filter(&filter)?)),
            None if message.txids.is_empty() => Ok(Self::Page(after)),
            None => decode_txids(&message.txids).map(Self::Transactions),
        }
    }
}

pub(super) fn encode_response(page: &MempoolPage) -> Vec<u8> {
    proto::MempoolResponse {
        transactions: page.transactions.iter().map(|tx| tx.to_bytes()).collect(),
        next: encode_cursor(page.next.as_ref()),
        rate_limited: false,
        txids: join(&page.txids, Txid::to_bytes),
        ages: join(&page.ages, u32::to_be_bytes),
    }
    .encode_to_vec()
}

/// Returns `None` if the peer rate-limited the request.
pub(super) fn decode_response(bytes: &[u8]) -> Result<Option<MempoolPage>, WireError> {
    check_count(bytes, TRANSACTIONS_FIELD, "transactions", MAX_MEMPOOL_PAGE_TRANSACTIONS)?;
    let message = proto::MempoolResponse::decode(bytes)?;
    let txids = decode_txids(&message.txids)?;
    let ages = split("ages", &message.ages, MAX_MEMPOOL_IDS, u32::from_be_bytes)?;
    if message.rate_limited {
        return Ok(None);
    }

    let transactions = message
        .transactions
        .iter()
        .map(|bytes| consensus("transaction", bytes).map(Arc::new))
        .collect::<Result<_, _>>()?;
    let next = decode_cursor("next", &message.next)?;
    Ok(Some(MempoolPage { transactions, next, txids, ages }))
}

fn decode_filter(filter: &proto::MempoolFilter) -> Result<MempoolFilter, WireError> {
    if filter.buckets.is_empty() {
        return Err(WireError::Missing("buckets"));
    }
    Ok(MempoolFilter {
        buckets: split("buckets", &filter.buckets, MAX_MEMPOOL_BUCKETS, u64::from_be_bytes)?,
        min_fee_rate: filter.min_fee_rate,
        min_age: filter.min_age,
        max_age: filter.max_age,
    })
}

fn decode_txids(bytes: &[u8]) -> Result<Vec<Txid>, WireError> {
    split("txids", bytes, MAX_MEMPOOL_IDS, Txid::from_bytes)
}

fn encode_cursor(cursor: Option<&MempoolCursor>) -> Vec<u8> {
    cursor.map_or_else(Vec::new, |bytes| bytes.to_vec())
}

fn decode_cursor(field: &'static str, bytes: &[u8]) -> Result<Option<MempoolCursor>, WireError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    array32(field, bytes).map(Some)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quarry_core::primitives::{OutPoint, Script, TxIn};

    use super::*;
    use crate::wire::{Protocol, Request, Response};

    #[test]
    fn requests_and_responses_survive_a_round_trip() {
        let transaction = Arc::new(Transaction {
            version: 2,
            inputs: vec![TxIn {
                previous_output: OutPoint::NULL,
                script_sig: Script::from(vec![0x51; 107]),
                sequence: 0,
            }],
            outputs: Vec::new(),
            lock_time: 9,
        });
        for next in [None, Some([7; 32])] {
            let request = Request::Mempool(MempoolRequest::Page(next));
            let bytes = request.encode();
            assert!(bytes.len() <= Protocol::Mempool.max_request());
            let again = Request::decode(Protocol::Mempool, &bytes);
            assert_eq!(again.expect("an encoded request decodes"), request);
            for count in [0, 1, 300] {
                let page = MempoolPage {
                    transactions: vec![Arc::clone(&transaction); count],
                    next,
                    ..MempoolPage::default()
                };
                let bytes = Response::Mempool(page.clone()).encode(Protocol::Mempool);
                match Response::decode(Protocol::Mempool, &bytes)
                    .expect("an encoded response decodes")
                {
                    Response::Mempool(again) => assert_eq!(again, page),
                    other => panic!("decoded as {other:?}"),
                }
            }
        }
        let odd =
            proto::MempoolRequest { after: vec![7; 31], ..Default::default() }.encode_to_vec();
        assert!(Request::decode(Protocol::Mempool, &odd).is_err());
    }

    fn ids(count: usize) -> Vec<Txid> {
        vec![Txid::from_bytes([7; 32]); count]
    }

    fn want_ids(buckets: usize) -> MempoolRequest {
        let filter = MempoolFilter {
            buckets: vec![u64::MAX - 1; buckets],
            min_fee_rate: u64::MAX,
            min_age: 20,
            max_age: u32::MAX,
        };
        MempoolRequest::Ids(Some([1; 32]), filter)
    }

    #[test]
    fn longest_lists_fit_their_messages() {
        let wanted = MempoolRequest::Transactions(ids(MAX_MEMPOOL_IDS));
        for request in [want_ids(MAX_MEMPOOL_BUCKETS), wanted].map(Request::Mempool) {
            let decoded = Request::decode(Protocol::Mempool, &request.encode());
            assert_eq!(decoded.unwrap(), request);
        }
        let page = MempoolPage {
            transactions: Vec::new(),
            next: Some([2; 32]),
            txids: ids(MAX_MEMPOOL_IDS),
            ages: vec![9; MAX_MEMPOOL_IDS],
        };
        let decoded = Response::decode(Protocol::Mempool, &encode_response(&page));
        assert!(matches!(decoded, Ok(Response::Mempool(it)) if it == page));
    }

    #[test]
    fn lists_beyond_their_limits_are_rejected() {
        let wanted = MempoolRequest::Transactions(ids(MAX_MEMPOOL_IDS + 1));
        for request in [want_ids(0), want_ids(MAX_MEMPOOL_BUCKETS + 1), wanted] {
            assert!(MempoolRequest::decode(&request.encode()).is_err());
        }
    }

    proptest! {
        #[test]
        fn txids_decode_only_whole(txids in prop::collection::vec(any::<u8>(), 0..100)) {
            let is_whole = txids.len() % 32 == 0;
            let page = proto::MempoolResponse { txids, ..Default::default() };
            prop_assert_eq!(decode_response(&page.encode_to_vec()).is_ok(), is_whole);
        }
    }
}
