//! The optional fields of requests and responses, which older peers ignore.
//!
//! [`Request`](super::Request) and [`Response`](super::Response) are released types and cannot gain
//! fields. Protobuf merges concatenated messages, so an [`Extension`] is encoded after its message,
//! and decoded from the same bytes.

use prost::Message;
use quarry_core::primitives::Txid;

use super::error::WireError;
use super::fields::check_limit;
use super::gossip::{BlockGossip, CompactBlock};
use super::limits::{MAX_MEMPOOL_BUCKETS, MAX_MEMPOOL_IDS};
use super::messages::Protocol;
use super::proto;

/// See `MempoolFilter` in `proto/quarry.proto`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MempoolFilter {
    pub(crate) buckets: Vec<u64>,
    pub(crate) min_fee_rate: u64,
    pub(crate) min_age: u32,
    pub(crate) max_age: u32,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Extension {
    /// In a status: the digest of the sender's mempool, and whether it can do without the connection.
    Status {
        mempool_digest: u64,
        is_optional: bool,
    },
    /// In a rate-limited status response: the sender has no slot for the requester.
    Full,
    /// In a blocks request: the first block may be sent as a compact block.
    WantCompact,
    /// In a mempool request: list the IDs of the page, among those that pass this filter.
    WantIds(MempoolFilter),
    /// In a mempool request: send these transactions instead of a page.
    WantTransactions(Vec<Txid>),
    /// The response to [`Self::WantCompact`]. It is decoded with the blocks, off the executor.
    Compact(Box<CompactBlock>),
    /// The response to [`Self::WantIds`].
    Ids(Vec<Txid>),
    /// With the response to [`Self::WantTransactions`]: each transaction's age in seconds.
    Ages(Vec<u32>),
}

impl Extension {
    /// Returns the bytes to append to the message.
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Status {
                mempool_digest,
                is_optional,
            } => proto::Status {
                mempool_digest: mempool_digest.to_be_bytes().into(),
                optional_connection: is_optional,
                ..Default::default()
            }
            .encode_to_vec(),
            Self::Full => proto::Status {
                full: true,
                ..Default::default()
            }
            .encode_to_vec(),
            Self::WantCompact => proto::BlocksRequest {
                compact: true,
                ..Default::default()
            }
            .encode_to_vec(),
            Self::WantIds(filter) => proto::MempoolRequest {
                filter: Some(proto::MempoolFilter {
                    buckets: join(filter.buckets, u64::to_be_bytes),
                    min_fee_rate: filter.min_fee_rate,
                    min_age: filter.min_age,
                    max_age: filter.max_age,
                }),
                ..Default::default()
            }
            .encode_to_vec(),
            Self::WantTransactions(txids) => proto::MempoolRequest {
                txids: join(txids, Txid::to_bytes),
                ..Default::default()
            }
            .encode_to_vec(),
            Self::Compact(compact) => proto::HintedBlocksResponse {
                compact_block: BlockGossip::Compact(*compact).encode(),
                ..Default::default()
            }
            .encode_to_vec(),
            Self::Ids(txids) => proto::MempoolResponse {
                txids: join(txids, Txid::to_bytes),
                ..Default::default()
            }
            .encode_to_vec(),
            Self::Ages(ages) => proto::MempoolResponse {
                ages: join(ages, u32::to_be_bytes),
                ..Default::default()
            }
            .encode_to_vec(),
        }
    }

    /// Decodes the extension of a request that has itself been decoded, which checks its size.
    pub(crate) fn of_request(protocol: Protocol, bytes: &[u8]) -> Result<Option<Self>, WireError> {
        match protocol {
            Protocol::Status => of_status(bytes),
            Protocol::Blocks => {
                let is_wanted = proto::BlocksRequest::decode(bytes)?.compact;
                Ok(is_wanted.then_some(Self::WantCompact))
            }
            Protocol::Mempool => {
                let message = proto::MempoolRequest::decode(bytes)?;
                let Some(filter) = message.filter else {
                    return Ok(txids(&message.txids)?.map(Self::WantTransactions));
                };
                let limit = MAX_MEMPOOL_BUCKETS;
                let buckets = split("buckets", &filter.buckets, limit, u64::from_be_bytes)?;
                Ok(Some(Self::WantIds(MempoolFilter {
                    buckets: buckets.ok_or(WireError::Missing("buckets"))?,
                    min_fee_rate: filter.min_fee_rate,
                    min_age: filter.min_age,
                    max_age: filter.max_age,
                })))
            }
            Protocol::Headers | Protocol::BlockTransactions | Protocol::Addresses => Ok(None),
        }
    }

    /// Like [`Self::of_request`], for any response but that of the `blocks` protocol.
    pub(crate) fn of_response(protocol: Protocol, bytes: &[u8]) -> Result<Option<Self>, WireError> {
        match protocol {
            Protocol::Status => of_status(bytes),
            Protocol::Mempool => {
                let message = proto::MempoolResponse::decode(bytes)?;
                let ages = split("ages", &message.ages, MAX_MEMPOOL_IDS, u32::from_be_bytes)?;
                let ids = txids(&message.txids)?.map(Self::Ids);
                Ok(ids.or(ages.map(Self::Ages)))
            }
            Protocol::Headers
            | Protocol::Blocks
            | Protocol::BlockTransactions
            | Protocol::Addresses => Ok(None),
        }
    }

    /// Decodes the compact block of a version 2 blocks response whose size has been checked.
    pub(crate) fn compact_block(bytes: &[u8]) -> Result<Option<CompactBlock>, WireError> {
        let encoded = proto::HintedBlocksResponse::decode(bytes)?.compact_block;
        if encoded.is_empty() {
            return Ok(None);
        }
        match BlockGossip::decode(&encoded)? {
            BlockGossip::Compact(compact) => Ok(Some(compact)),
            BlockGossip::Whole(_) | BlockGossip::Header(_) => {
                Err(WireError::Missing("a compact block"))
            }
        }
    }
}

fn of_status(bytes: &[u8]) -> Result<Option<Extension>, WireError> {
    let message = proto::Status::decode(bytes)?;
    if message.rate_limited && message.full {
        return Ok(Some(Extension::Full));
    }
    let digest = message.mempool_digest;
    let digests = split("mempool_digest", &digest, 1, u64::from_be_bytes)?;
    Ok(digests.map(|digests| Extension::Status {
        mempool_digest: digests[0],
        is_optional: message.optional_connection,
    }))
}

fn txids(bytes: &[u8]) -> Result<Option<Vec<Txid>>, WireError> {
    split("txids", bytes, MAX_MEMPOOL_IDS, Txid::from_bytes)
}

fn join<T, const N: usize>(items: Vec<T>, encode: fn(T) -> [u8; N]) -> Vec<u8> {
    items.into_iter().flat_map(encode).collect()
}

/// Splits a field into at most `limit` items of `N` bytes. Returns `None` if it is empty.
fn split<T, const N: usize>(
    field: &'static str,
    bytes: &[u8],
    limit: usize,
    decode: fn([u8; N]) -> T,
) -> Result<Option<Vec<T>>, WireError> {
    let (items, rest) = bytes.as_chunks::<N>();
    check_limit(field, items.len(), limit)?;
    if !rest.is_empty() {
        return Err(WireError::Length {
            field,
            expected: N,
            found: rest.len(),
        });
    }
    Ok((!items.is_empty()).then(|| items.iter().copied().map(decode).collect()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::{MempoolPage, Request, Response};

    fn ids(count: usize) -> Vec<Txid> {
        vec![Txid::from_bytes([7; 32]); count]
    }

    fn want_ids(buckets: usize) -> Extension {
        Extension::WantIds(MempoolFilter {
            buckets: vec![u64::MAX - 1; buckets],
            min_fee_rate: u64::MAX,
            min_age: 20,
            max_age: u32::MAX,
        })
    }

    #[test]
    fn largest_extensions_fit_and_leave_their_message_unchanged() {
        let request = Request::Mempool(Some([1; 32]));
        let wanted = Extension::WantTransactions(ids(MAX_MEMPOOL_IDS));
        for extension in [want_ids(MAX_MEMPOOL_BUCKETS), wanted] {
            let bytes = [request.encode(), extension.clone().encode()].concat();
            assert_eq!(Request::decode(Protocol::Mempool, &bytes).unwrap(), request);
            let decoded = Extension::of_request(Protocol::Mempool, &bytes);
            assert_eq!(decoded.unwrap(), Some(extension));
        }
        let page = MempoolPage {
            transactions: Vec::new(),
            next: Some([2; 32]),
        };
        let response = Response::Mempool(page.clone()).encode(Protocol::Mempool);
        let listed = Extension::Ids(ids(MAX_MEMPOOL_IDS));
        for extension in [listed, Extension::Ages(vec![0, 9])] {
            let bytes = [response.clone(), extension.clone().encode()].concat();
            let decoded = Response::decode(Protocol::Mempool, &bytes).unwrap();
            assert!(matches!(decoded, Response::Mempool(it) if it == page));
            let decoded = Extension::of_response(Protocol::Mempool, &bytes);
            assert_eq!(decoded.unwrap(), Some(extension));
        }
    }

    #[test]
    fn digest_of_an_empty_mempool_differs_from_no_digest() {
        let decode = |bytes: &[u8]| Extension::of_request(Protocol::Status, bytes).unwrap();
        let empty = Extension::Status {
            mempool_digest: 0,
            is_optional: true,
        };
        assert_eq!(decode(&empty.clone().encode()), Some(empty));
        assert_eq!(decode(&[]), None);
    }

    #[test]
    fn lists_beyond_their_limits_are_rejected() {
        let wanted = Extension::WantTransactions(ids(MAX_MEMPOOL_IDS + 1));
        for extension in [want_ids(0), want_ids(MAX_MEMPOOL_BUCKETS + 1), wanted] {
            assert!(Extension::of_request(Protocol::Mempool, &extension.encode()).is_err());
        }
    }

    proptest! {
        #[test]
        fn field_decodes_only_with_whole_items(field in prop::collection::vec(any::<u8>(), 0..100)) {
            let length = field.len();
            let status = proto::Status { mempool_digest: field.clone(), ..Default::default() };
            let decoded = Extension::of_response(Protocol::Status, &status.encode_to_vec());
            prop_assert_eq!(decoded.is_ok(), length == 0 || length == 8);
            let page = proto::MempoolResponse { txids: field, ..Default::default() };
            let decoded = Extension::of_response(Protocol::Mempool, &page.encode_to_vec());
            prop_assert_eq!(decoded.is_ok(), length % 32 == 0);
        }
    }
}
