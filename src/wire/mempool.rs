//! Messages of the paginated mempool sync protocol.

use std::sync::Arc;

use prost::Message;

use super::{
    error::WireError,
    fields::{array32, check_count, consensus},
    limits::MAX_WAITING,
    proto,
};
use crate::primitives::{Encode, Transaction};

/// An opaque pagination cursor, meaningful only to the peer that issued it.
pub type Bookmark = [u8; 32];

/// One page of a peer's mempool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingTransactions {
    /// The transactions, parents before children. A page can be empty even if more follow.
    pub transactions: Vec<Arc<Transaction>>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<Bookmark>,
}

pub(super) fn encode_request(after: Option<&Bookmark>) -> Vec<u8> {
    proto::MempoolRequest {
        after: bookmark_bytes(after),
    }
    .encode_to_vec()
}

pub(super) fn decode_request(bytes: &[u8]) -> Result<Option<Bookmark>, WireError> {
    bookmark("after", &proto::MempoolRequest::decode(bytes)?.after)
}

pub(super) fn encode_answer(answer: &WaitingTransactions) -> Vec<u8> {
    let transactions = answer.transactions.iter();
    proto::MempoolResponse {
        transactions: transactions.map(|one| one.to_bytes()).collect(),
        next: bookmark_bytes(answer.next.as_ref()),
        rate_limited: false,
    }
    .encode_to_vec()
}

/// Returns `None` if the peer rate-limited the request.
pub(super) fn decode_answer(bytes: &[u8]) -> Result<Option<WaitingTransactions>, WireError> {
    check_count(bytes, 1, "transactions", MAX_WAITING)?;
    let message = proto::MempoolResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    let transactions = message.transactions.iter();
    let transactions = transactions.map(|bytes| consensus("transaction", bytes).map(Arc::new));
    Ok(Some(WaitingTransactions {
        transactions: transactions.collect::<Result<_, _>>()?,
        next: bookmark("next", &message.next)?,
    }))
}

fn bookmark_bytes(bookmark: Option<&Bookmark>) -> Vec<u8> {
    bookmark.map_or_else(Vec::new, |bytes| bytes.to_vec())
}

fn bookmark(field: &'static str, bytes: &[u8]) -> Result<Option<Bookmark>, WireError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    array32(field, bytes).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::{OutPoint, Script, TxIn};
    use crate::wire::{Protocol, Request, Response};

    #[test]
    fn requests_and_answers_survive_a_round_trip() {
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
                let answer = WaitingTransactions {
                    transactions: vec![Arc::clone(&transaction); count],
                    next,
                };
                let bytes = Response::Mempool(answer.clone()).encode(Protocol::Mempool);
                match Response::decode(Protocol::Mempool, &bytes)
                    .expect("an encoded response decodes")
                {
                    Response::Mempool(again) => assert_eq!(again, answer),
                    other => panic!("decoded as {other:?}"),
                }
            }
        }
        let odd = proto::MempoolRequest { after: vec![7; 31] }.encode_to_vec();
        assert!(Request::decode(Protocol::Mempool, &odd).is_err());
    }
}
