//! Messages of the peer address exchange protocol. IDs and addresses stay raw bytes here; the
//! rest of this crate parses them.

use prost::Message;

use super::{
    error::WireError,
    fields::{check_count, check_limit},
    limits::{MAX_ADDRESS_BYTES, MAX_ADDRESSES, MAX_PEER_ID_BYTES},
    proto::{self, PeerAddress},
};

/// Protobuf field number of `AddressesResponse.addresses`.
const ADDRESSES_FIELD: u32 = 1;

pub(super) fn encode_request(max_addresses: u32) -> Vec<u8> {
    proto::AddressesRequest { most: max_addresses }.encode_to_vec()
}

pub(super) fn decode_request(bytes: &[u8]) -> Result<u32, WireError> {
    Ok(proto::AddressesRequest::decode(bytes)?.most)
}

pub(super) fn encode_response(addresses: &[PeerAddress]) -> Vec<u8> {
    proto::AddressesResponse { addresses: addresses.to_vec(), rate_limited: false }.encode_to_vec()
}

/// Returns `None` if the peer rate-limited the request.
pub(super) fn decode_response(bytes: &[u8]) -> Result<Option<Vec<PeerAddress>>, WireError> {
    check_count(bytes, ADDRESSES_FIELD, "addresses", MAX_ADDRESSES)?;
    let message = proto::AddressesResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    for entry in &message.addresses {
        check_limit("peer", entry.peer.len(), MAX_PEER_ID_BYTES)?;
        check_limit("address", entry.address.len(), MAX_ADDRESS_BYTES)?;
    }
    Ok(Some(message.addresses))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Protocol, Request, Response};

    fn largest() -> PeerAddress {
        PeerAddress {
            peer: vec![1; MAX_PEER_ID_BYTES],
            address: vec![2; MAX_ADDRESS_BYTES],
            last_seen: u64::MAX,
        }
    }

    /// Covers scenario P14.
    #[test]
    fn address_response_limits_are_enforced() {
        let mut list = vec![largest(); MAX_ADDRESSES];
        let bytes = Response::Addresses(list.clone()).encode(Protocol::Addresses);
        assert!(bytes.len() <= Protocol::Addresses.max_response());
        assert_eq!(decode_response(&bytes).unwrap().unwrap(), list);
        list.push(largest());
        assert!(decode_response(&encode_response(&list)).is_err());
        for (peer, address) in [(MAX_PEER_ID_BYTES + 1, 1), (1, MAX_ADDRESS_BYTES + 1)] {
            let one = PeerAddress { peer: vec![1; peer], address: vec![2; address], last_seen: 0 };
            assert!(decode_response(&encode_response(&[one])).is_err());
        }
    }

    #[test]
    fn requests_survive_a_round_trip() {
        for most in [0, 64, u32::MAX] {
            let bytes = Request::Addresses(most).encode();
            assert!(bytes.len() <= Protocol::Addresses.max_request());
            let decoded = Request::decode(Protocol::Addresses, &bytes).unwrap();
            assert_eq!(decoded, Request::Addresses(most));
        }
    }
}
