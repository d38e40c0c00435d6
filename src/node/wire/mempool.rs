//! Messages of the paginated mempool sync protocol.

use std::sync::Arc;

use prost::Message;
use quarry_core::primitives::{Encode, Transaction};

use super::{
    error::WireError,
    fields::{array32, check_count, consensus},
    limits::MAX_MEMPOOL_PAGE_TRANSACTIONS,
    proto,
};

/// An opaque pagination cursor, meaningful only to the peer that issued it.
pub type MempoolCursor = [u8; 32];

/// One page of a peer's mempool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MempoolPage {
    /// The transactions, parents before children. A page can be empty even if more follow.
    pub transactions: Vec<Arc<Transaction>>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<MempoolCursor>,
}

pub(super) fn encode_request(after: Option<&MempoolCursor>) -> Vec<u8> {
    proto::MempoolRequest {
        after: cursor_bytes(after),
        ..Default::default()
    }
    .encode_to_vec()
}

pub(super) fn decode_request(bytes: &[u8]) -> Result<Option<MempoolCursor>, WireError> {
    cursor("after", &proto::MempoolRequest::decode(bytes)?.after)
}

pub(super) fn encode_response(page: &MempoolPage) -> Vec<u8> {
    let transactions = page.transactions.iter();
    proto::MempoolResponse {
        transactions: transactions.map(|one| one.to_bytes()).collect(),
        next: cursor_bytes(page.next.as_ref()),
        ..Default::default()
    }
    .encode_to_vec()
}

/// Returns `None` if the peer rate-limited the request.
pub(super) fn decode_response(bytes: &[u8]) -> Result<Option<MempoolPage>, WireError> {
    check_count(bytes, 1, "transactions", MAX_MEMPOOL_PAGE_TRANSACTIONS)?;
    let message = proto::MempoolResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    let transactions = message.transactions.iter();
    let transactions = transactions.map(|bytes| consensus("transaction", bytes).map(Arc::new));
    Ok(Some(MempoolPage {
        transactions: transactions.collect::<Result<_, _>>()?,
        next: cursor("next", &message.next)?,
    }))
}

fn cursor_bytes(cursor: Option<&MempoolCursor>) -> Vec<u8> {
    cursor.map_or_else(Vec::new, |bytes| bytes.to_vec())
}

fn cursor(field: &'static str, bytes: &[u8]) -> Result<Option<MempoolCursor>, WireError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    array32(field, bytes).map(Some)
}

#[cfg(test)]
mod tests {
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
            let request = Request::Mempool(next);
            let bytes = request.encode();
            assert!(bytes.len() <= Protocol::Mempool.max_request());
            let again = Request::decode(Protocol::Mempool, &bytes);
            assert_eq!(again.expect("an encoded request decodes"), request);
            for count in [0, 1, 300] {
                let page = MempoolPage {
                    transactions: vec![Arc::clone(&transaction); count],
                    next,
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
        let odd = proto::MempoolRequest {
            after: vec![7; 31],
            ..Default::default()
        }
        .encode_to_vec();
        assert!(Request::decode(Protocol::Mempool, &odd).is_err());
    }
}
