//! Pins the bytes of each optional field, in both directions, and which combinations of fields a
//! receiver ignores or rejects. Peers depend on these literals, which Google's protobuf encoder wrote.

use std::sync::Arc;

use quarry_core::primitives::{
    BlockHash, BlockHeader, ChainId, Decode, ShortId, Transaction, Txid, Work,
};

use super::*;

/// Fields 1 to 6 of [`status`].
const STATUS: &str = "\
    0a20 0101010101010101010101010101010101010101010101010101010101010101 \
    1220 0202020202020202020202020202020202020202020202020202020202020202 \
    1a20 0303030303030303030303030303030303030303030303030303030303030303 \
    204d \
    2a20 0404040404040404040404040404040404040404040404040404040404040404 \
    3201 71";
const FIVES: &str = "0505050505050505050505050505050505050505050505050505050505050505";
const SIXES: &str = "0606060606060606060606060606060606060606060606060606060606060606";
const HEADER: &str = "\
    01000000 0707070707070707070707070707070707070707070707070707070707070707 \
    0909090909090909090909090909090909090909090909090909090909090909 00f15365 ffff7f20 05000000";
const TRANSACTION: &str = "\
    02000000 01 0000000000000000000000000000000000000000000000000000000000000000 ffffffff \
    0151 00000000 00 09000000";
const FILTER: &str = "1212 0a08 0102030405060708 10e807 1814 20ac02";
const DIGEST: u64 = 0x0102_0304_0506_0708;

fn bytes(text: &str) -> Vec<u8> {
    hex::decode(text.replace(' ', "")).expect("the literal is hex")
}

fn status() -> Status {
    Status {
        chain_id: ChainId::from_bytes([1; 32]),
        genesis: BlockHash::from_bytes([2; 32]),
        best_hash: BlockHash::from_bytes([3; 32]),
        best_height: 77,
        total_work: Work::from_be_bytes([4; 32]),
        agent: "q".into(),
        mempool_digest: None,
        is_optional: false,
    }
}

fn transaction() -> Transaction {
    Transaction::from_bytes(&bytes(TRANSACTION)).unwrap()
}

fn compact_block() -> (CompactBlock, String) {
    let compact = CompactBlock {
        header: BlockHeader::from_bytes(&bytes(HEADER)).unwrap(),
        coinbase: transaction(),
        nonce: 0x0102,
        short_ids: vec![ShortId::from_bytes([3; 6])],
    };
    let text = format!("1250 {HEADER} 1a34 {TRANSACTION} 2206 030303030303 29 0201000000000000");
    (compact, text)
}

fn read_request(protocol: Protocol, text: &str) -> Option<Request> {
    Request::decode(protocol, &bytes(text)).ok()
}

/// Responses cannot be compared, so this returns the debug text.
fn read_response(protocol: Protocol, text: &str) -> Option<String> {
    let response = Response::decode(protocol, &bytes(text)).ok()?;
    Some(format!("{response:?}"))
}

#[track_caller]
fn pin_request(request: Request, text: &str) {
    assert_eq!(request.encode(), bytes(text));
    assert_eq!(read_request(request.protocol(), text), Some(request));
}

#[track_caller]
fn pin_response(protocol: Protocol, response: Response, text: &str) {
    assert_eq!(read_response(protocol, text), Some(format!("{response:?}")));
    assert_eq!(response.into_pieces(protocol).concat(), bytes(text));
}

#[test]
fn status_fields_have_fixed_bytes() {
    for (mempool_digest, is_optional, fields) in [
        (None, false, ""),
        (Some(DIGEST), false, "4208 0102030405060708"),
        (Some(0), true, "4208 0000000000000000 5001"),
    ] {
        let text = format!("{STATUS} {fields}");
        let status = Status { mempool_digest, is_optional, ..status() };
        pin_request(Request::Status(status.clone()), &text);
        pin_response(Protocol::Status, Response::Status(status), &text);
    }
}

#[test]
fn rejections_have_fixed_bytes() {
    pin_response(Protocol::Status, Response::Full, "3801 4801");
    let texts = ["3801", "1001", "1001", "1001", "1801", "1001"];
    for (protocol, text) in Protocol::ALL.into_iter().zip(texts) {
        pin_response(protocol, Response::RateLimited, text);
    }
}

#[test]
fn headers_request_has_fixed_bytes() {
    let request = Request::Headers(HeadersRequest {
        locator: vec![BlockHash::from_bytes([5; 32])],
        stop: BlockHash::from_bytes([6; 32]),
        with_blocks: false,
    });
    pin_request(request, &format!("0a20 {FIVES} 1220 {SIXES}"));
}

#[test]
fn blocks_requests_have_fixed_bytes() {
    for (compact, field) in [(false, ""), (true, "1001")] {
        let hashes = vec![BlockHash::from_bytes([5; 32])];
        let request = Request::Blocks { hashes, compact };
        pin_request(request, &format!("0a20 {FIVES} {field}"));
    }
}

#[test]
fn hints_have_fixed_bytes() {
    let block =
        |block: &[u8], hints: &[u8]| HintedBlock { block: block.to_vec(), hints: hints.to_vec() };
    let response = HintedBlocks {
        blocks: vec![block(&[7], &[]), block(&[7, 7], &[9]), block(&[7], &[])],
        is_unmetered: true,
        compact: None,
    };
    let encoded = bytes("0a01 07 0a02 0707 0a01 07 1a00 1a01 09 2001");
    assert_eq!(response.clone().into_pieces().concat(), encoded);
    assert_eq!(HintedBlocks::decode(&encoded).unwrap(), Some(response));
    let version_1 = Response::RawBlocks(vec![vec![7], vec![7, 7], vec![7]]);
    pin_response(Protocol::Blocks, version_1, "0a01 07 0a02 0707 0a01 07");
}

#[test]
fn compact_block_response_has_fixed_bytes() {
    let (compact, text) = compact_block();
    let encoded = bytes(&format!("2a9901 {text}"));
    let response = HintedBlocks { compact: Some(Box::new(compact)), ..HintedBlocks::default() };
    assert_eq!(response.clone().into_pieces().concat(), encoded);
    assert_eq!(HintedBlocks::decode(&encoded).unwrap(), Some(response));
    let beside_block = HintedBlocks::decode(&bytes("0a01 07 2a01 00")).unwrap();
    assert_eq!(beside_block.unwrap().compact, None);
    let header_only = bytes(&format!("2a52 1250 {HEADER}"));
    assert!(HintedBlocks::decode(&header_only).is_err());
}

#[test]
fn mempool_requests_have_fixed_bytes() {
    let after = Some([5; 32]);
    let filter =
        MempoolFilter { buckets: vec![DIGEST], min_fee_rate: 1_000, min_age: 20, max_age: 300 };
    let txids = vec![Txid::from_bytes([6; 32])];
    for (request, text) in [
        (MempoolRequest::Page(None), String::new()),
        (MempoolRequest::Page(after), format!("0a20 {FIVES}")),
        (MempoolRequest::Ids(after, filter), format!("0a20 {FIVES} {FILTER}")),
        (MempoolRequest::Transactions(txids), format!("1a20 {SIXES}")),
    ] {
        pin_request(Request::Mempool(request), &text);
    }
}

#[test]
fn mempool_responses_have_fixed_bytes() {
    let ids = MempoolPage {
        next: Some([5; 32]),
        txids: vec![Txid::from_bytes([6; 32])],
        ..MempoolPage::default()
    };
    let aged = MempoolPage {
        transactions: vec![Arc::new(transaction())],
        ages: vec![258],
        ..MempoolPage::default()
    };
    for (page, text) in [
        (ids, format!("1220 {FIVES} 2220 {SIXES}")),
        (aged, format!("0a34 {TRANSACTION} 2a04 00000102")),
        (MempoolPage::default(), String::new()),
    ] {
        pin_response(Protocol::Mempool, Response::Mempool(page), &text);
    }
}

#[test]
fn address_messages_have_fixed_bytes() {
    pin_request(Request::Addresses(64), "0840");
    let response =
        Response::Addresses(vec![PeerAddress { peer: vec![1], address: vec![2], last_seen: 300 }]);
    pin_response(Protocol::Addresses, response, "0a09 0a0101 120102 18ac02");
}

#[test]
fn gossip_has_fixed_bytes() {
    let (compact, text) = compact_block();
    let message = BlockGossip::Compact(compact);
    assert_eq!(message.encode(), bytes(&text));
    assert_eq!(BlockGossip::decode(&bytes(&text)).unwrap(), message);
    for (round, field) in [(0, ""), (300, "10ac02")] {
        let encoded = bytes(&format!("0a34 {TRANSACTION} {field}"));
        assert_eq!(encode_transaction_batch(&[transaction()], round), encoded);
        assert_eq!(decode_transaction_batch(&encoded).unwrap(), [transaction()]);
    }
}

#[test]
fn fields_without_meaning_are_ignored() {
    for (protocol, message, ignored) in [
        // `optional_connection` without a digest, `full` without `rate_limited`, an unknown field.
        (Protocol::Status, STATUS, "5001 4801 7801".to_owned()),
        // A zero `stop`.
        (Protocol::Headers, "", format!("1220 {}", "00".repeat(32))),
        // `txids` beside a filter, even if they are malformed.
        (Protocol::Mempool, FILTER, "1a01 06".to_owned()),
    ] {
        let plain = read_request(protocol, message);
        assert!(plain.is_some());
        assert_eq!(read_request(protocol, &format!("{message} {ignored}")), plain);
    }
    for (message, ignored) in [(STATUS, "5001 4801 7801"), ("3801 4801", "4201 00")] {
        let plain = read_response(Protocol::Status, message);
        assert!(plain.is_some());
        let text = format!("{message} {ignored}");
        assert_eq!(read_response(Protocol::Status, &text), plain);
    }
}

#[test]
fn malformed_optional_fields_are_rejected() {
    for (protocol, text) in [
        (Protocol::Status, format!("{STATUS} 4201 00")),
        (Protocol::Status, format!("{STATUS} 4220 {FIVES}")),
        // A filter without buckets, or with a partial one.
        (Protocol::Mempool, "1200".to_owned()),
        (Protocol::Mempool, "1203 0a01 00".to_owned()),
        (Protocol::Mempool, "1a01 06".to_owned()),
        // A malformed cursor beside `txids`, which do not use it.
        (Protocol::Mempool, format!("0a01 05 1a20 {SIXES}")),
    ] {
        assert_eq!(read_request(protocol, &text), None, "{text}");
    }
    for (protocol, text) in [
        (Protocol::Status, format!("{STATUS} 4201 00")),
        (Protocol::Mempool, "2201 06".to_owned()),
        (Protocol::Mempool, "2a01 00".to_owned()),
        // `rate_limited` does not excuse them.
        (Protocol::Status, "3801 4201 00".to_owned()),
        (Protocol::Mempool, "1801 2201 06".to_owned()),
        (Protocol::Mempool, "1801 2a01 00".to_owned()),
    ] {
        assert_eq!(read_response(protocol, &text), None, "{text}");
    }
}
