//! Fuzzes every P2P message decoder. The first input byte selects the message type; the rest is the
//! message.

use std::sync::Arc;

use prost::encoding;
use quarry_core::primitives::{Block, BlockHash, ChainId, Decode, Encode, ShortId, Work};
use quarry_network::wire::limits::{
    MAX_ADDRESSES, MAX_AGENT, MAX_BATCH_TRANSACTIONS, MAX_BLOCK_TRANSACTIONS, MAX_BLOCKS,
    MAX_COMPACT_BLOCK, MAX_GOSSIP_BLOCK, MAX_HEADERS, MAX_LOCATOR, MAX_MEMPOOL_PAGE_TRANSACTIONS,
    MAX_RANGE_BLOCKS, MAX_RANGE_INFLATED_BYTES,
};
use quarry_network::wire::{
    BlockGossip, BlockRange, BlockTransactionsRequest, CompactBlock, HeadersRequest, HintedBlock,
    HintedBlocks, MempoolPage, MempoolRequest, PeerAddress, Protocol, Request, Response, Status,
    decode_transaction_batch, encode_transaction_batch,
};

use crate::memory::bounded;

/// Allowed heap bytes per message byte: protobuf's copy plus the allowance of `consensus_types`.
const FACTOR: u64 = 24;
/// Bytes of protobuf tags, lengths and nonce around a compact block announcement.
const FRAME: usize = 30;
/// Fixed heap allowance for errors and the initial capacity of vectors.
const FIXED: u64 = 8 << 10;

/// Runs one input.
pub fn run(data: &[u8]) {
    let Some((choice, bytes)) = data.split_first() else {
        return;
    };
    match choice % 16 {
        0 => request(Protocol::Status, bytes),
        1 => request(Protocol::Headers, bytes),
        2 => request(Protocol::Blocks, bytes),
        3 => response(Protocol::Status, bytes),
        4 => response(Protocol::Headers, bytes),
        5 => response(Protocol::Blocks, bytes),
        6 => block_gossip(bytes),
        7 => transaction_batch(bytes),
        8 => request(Protocol::BlockTransactions, bytes),
        9 => response(Protocol::BlockTransactions, bytes),
        10 => request(Protocol::Addresses, bytes),
        11 => response(Protocol::Addresses, bytes),
        12 => request(Protocol::Mempool, bytes),
        13 => response(Protocol::Mempool, bytes),
        14 => hinted_blocks(bytes),
        _ => inflated_range(bytes),
    }
}

fn measured<T>(bytes: &[u8], decode: impl FnOnce() -> T) -> T {
    bounded("message", bytes.len(), FACTOR, FIXED, decode)
}

/// Protobuf encodings are not canonical, so this checks that re-encoding preserves the value.
fn request(protocol: Protocol, bytes: &[u8]) {
    let Ok(request) = measured(bytes, || Request::decode(protocol, bytes)) else {
        return;
    };
    assert!(bytes.len() <= protocol.max_request());
    assert_eq!(request.protocol(), protocol);
    match &request {
        Request::Status(status) => check_status(status),
        Request::Headers(request) => assert!(request.locator.len() <= MAX_LOCATOR),
        Request::Blocks { hashes, .. } => assert!((1..=MAX_BLOCKS).contains(&hashes.len())),
        Request::BlockTransactions(request) => {
            assert!((1..=MAX_BLOCK_TRANSACTIONS).contains(&request.indexes().len()));
            assert!(request.indexes().is_sorted_by(|a, b| a < b));
        }
        Request::Mempool(_) | Request::Addresses(_) => {}
    }
    let ours = request.encode();
    assert!(ours.len() <= protocol.max_request(), "the re-encoded request exceeds the size limit");
    let again = Request::decode(protocol, &ours).expect("an encoded value decodes");
    assert_eq!(again, request);
}

fn response(protocol: Protocol, bytes: &[u8]) {
    let Ok(response) = measured(bytes, || Response::decode(protocol, bytes)) else {
        return;
    };
    assert!(bytes.len() <= protocol.max_response());
    match &response {
        Response::Status(status) => check_status(status),
        Response::Headers(headers) => assert!(headers.len() <= MAX_HEADERS),
        Response::BlockRange(range) => check_range(range),
        Response::RawBlocks(blocks) => assert!(blocks.len() <= MAX_BLOCKS),
        Response::HintedBlocks(_) | Response::EncodedBlocks(_) => {
            panic!("version 1 has no such response")
        }
        Response::BlockTransactions(list) => assert!(list.len() <= MAX_BLOCK_TRANSACTIONS),
        Response::Mempool(page) => {
            assert!(page.transactions.len() <= MAX_MEMPOOL_PAGE_TRANSACTIONS)
        }
        Response::Addresses(list) => assert!(list.len() <= MAX_ADDRESSES),
        Response::RateLimited | Response::Full => {}
    }
    let ours = response.encode(protocol);
    let again = Response::decode(protocol, &ours).expect("an encoded value decodes");
    assert_eq!(format!("{again:?}"), format!("{response:?}"));
    assert_eq!(again.encode(protocol), ours);
}

/// Takes `bytes` as the inflated form of a range, because few mutations of a deflate stream survive.
fn inflated_range(bytes: &[u8]) {
    let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
    // One final, stored deflate block.
    let header = [&[1][..], &length.to_le_bytes(), &(!length).to_le_bytes()].concat();
    let deflated = [&header, &bytes[..usize::from(length)]].concat();
    let mut range = Vec::new();
    encoding::bytes::encode(1, &vec![0; 32], &mut range);
    encoding::bytes::encode(2, &deflated, &mut range);
    encoding::uint64::encode(3, &u64::from(length), &mut range);
    let mut message = Vec::new();
    encoding::bytes::encode(3, &range, &mut message);
    response(Protocol::Headers, &message);
}

/// A range is bounded by its inflated size, and its blocks form a chain that packs to itself.
fn check_range(range: &BlockRange) {
    let unpacked = bounded("range", MAX_RANGE_INFLATED_BYTES, FACTOR, FIXED, || range.unpack());
    let Ok(blocks) = unpacked else {
        return;
    };
    assert!((1..=MAX_RANGE_BLOCKS).contains(&blocks.len()));
    let decode = |hinted: &HintedBlock| Block::from_bytes(&hinted.block).expect("a block decodes");
    let decoded: Vec<Block> = blocks.iter().map(decode).collect();
    assert!(decoded.windows(2).all(|pair| pair[1].header.prev_block == pair[0].hash()));
    assert!(decoded.iter().all(|block| block.header.merkle_root == block.compute_merkle_root().0));
    if let Some(ours) = BlockRange::pack(blocks.iter().cloned(), blocks.len()) {
        assert!(blocks.starts_with(&ours.unpack().expect("a packed range unpacks")));
    }
}

fn hinted_blocks(bytes: &[u8]) {
    // A block and its hints can take two bytes each on the wire, and four vectors in memory.
    let fixed = FIXED + (4 * MAX_BLOCKS * size_of::<Vec<u8>>()) as u64;
    let decode = || HintedBlocks::decode(bytes);
    let Ok(Some(response)) = bounded("message", bytes.len(), FACTOR, fixed, decode) else {
        return;
    };
    assert!(bytes.len() <= Protocol::Blocks.max_response());
    assert!(response.blocks.len() <= MAX_BLOCKS);
    let ours = response.clone().into_pieces().concat();
    let again = HintedBlocks::decode(&ours).expect("an encoded value decodes");
    assert_eq!(again, Some(response));
}

/// The user agent appears in logs and web pages, so it must be short, printable ASCII.
fn check_status(status: &Status) {
    assert!(status.agent.len() <= MAX_AGENT);
    assert!(status.agent.bytes().all(|byte| (0x20..0x7f).contains(&byte)));
}

/// Gossip encoding is canonical: any message that decodes must re-encode to the same bytes.
fn block_gossip(bytes: &[u8]) {
    let Ok(message) = measured(bytes, || BlockGossip::decode(bytes)) else {
        return;
    };
    assert_eq!(message.encode(), bytes);
    match &message {
        BlockGossip::Whole(block) => assert!(block.encoded_len() <= MAX_GOSSIP_BLOCK),
        BlockGossip::Compact(_) => assert!(bytes.len() <= MAX_COMPACT_BLOCK + FRAME),
        BlockGossip::Header(header) => {
            assert_eq!(bytes[2..], header.to_array(), "the protobuf framing is two bytes");
        }
    }
}

fn transaction_batch(bytes: &[u8]) {
    let Ok(transactions) = measured(bytes, || decode_transaction_batch(bytes)) else {
        return;
    };
    assert!((1..=MAX_BATCH_TRANSACTIONS).contains(&transactions.len()));
    // The decoder drops the trailing rebroadcast round field. Everything before it must round-trip.
    let ours = encode_transaction_batch(&transactions, 0);
    let round = bytes.strip_prefix(&ours[..]).expect("a batch has one encoding");
    assert!(round.len() <= 6, "invalid round field {round:?}");
}

/// Returns one message of each type, and rate-limit responses.
pub fn seeds() -> Vec<(String, Vec<u8>)> {
    let blocks = crate::node::sample_blocks();
    let hashes: Vec<BlockHash> = blocks.iter().map(|block| block.hash()).collect();
    let status = Status {
        chain_id: ChainId::from_bytes([1; 32]),
        genesis: hashes[0],
        best_hash: hashes[1],
        best_height: 300,
        total_work: Work::from_be_bytes([0; 32]),
        agent: "quarry/0.1".to_owned(),
        mempool_digest: None,
        is_optional: false,
    };
    let headers = blocks.iter().map(|block| block.header).collect();
    let locator = HeadersRequest { locator: hashes.clone(), stop: hashes[0], with_blocks: false };
    let raw = blocks.iter().take(2).map(Encode::to_bytes).collect();
    let mut large = blocks[0].clone();
    let script = vec![0; MAX_GOSSIP_BLOCK];
    large.transactions[0].inputs[0].script_sig = script.into();
    let spends: Vec<_> = blocks.iter().flat_map(|block| block.transactions.clone()).collect();
    let compact = CompactBlock {
        header: blocks[1].header,
        coinbase: spends[0].clone(),
        nonce: 5,
        short_ids: (0..9).map(|n| ShortId::from_bytes([n; 6])).collect(),
    };
    let asked = BlockTransactionsRequest::new(hashes[0], vec![0, 1, 5, 300])
        .map(Request::BlockTransactions)
        .expect("the indexes are ascending");
    let hinted = HintedBlocks {
        blocks: vec![HintedBlock { block: vec![7; 4], hints: vec![9; 32] }],
        is_unmetered: true,
        compact: None,
    };
    let with_hints = |block: &Block| HintedBlock { block: block.to_bytes(), hints: vec![9; 32] };
    let range = BlockRange::pack(blocks.iter().map(with_hints), blocks.len());
    let range = Response::BlockRange(range.expect("the sample blocks are small"));
    // One entry with a time step, and the transactions of a block.
    let mut entry = vec![0x18, 20];
    encoding::bytes::encode(5, &blocks[0].to_bytes().split_off(80), &mut entry);
    let mut entries = Vec::new();
    encoding::bytes::encode(1, &entry, &mut entries);
    let mut seeds = vec![
        ("answer-range", 4, range.encode(Protocol::Headers)),
        ("inflated-range", 15, entries.repeat(2)),
        ("answer-hinted-blocks", 14, hinted.into_pieces().concat()),
        ("request-status", 0, Request::Status(status.clone()).encode()),
        ("request-headers", 1, Request::Headers(locator).encode()),
        ("request-blocks", 2, Request::Blocks { hashes, compact: false }.encode()),
        ("answer-status", 3, Response::Status(status).encode(Protocol::Status)),
        ("answer-headers", 4, Response::Headers(headers).encode(Protocol::Headers)),
        ("answer-blocks", 5, Response::RawBlocks(raw).encode(Protocol::Blocks)),
        ("gossip-block", 6, BlockGossip::announce(&blocks[1], None).encode()),
        ("gossip-compact", 6, BlockGossip::Compact(compact).encode()),
        ("gossip-header", 6, BlockGossip::announce(&large, None).encode()),
        ("request-block-transactions", 8, asked.encode()),
        (
            "answer-block-transactions",
            9,
            Response::BlockTransactions(spends[..2].to_vec()).encode(Protocol::BlockTransactions),
        ),
        ("request-addresses", 10, Request::Addresses(64).encode()),
        (
            "answer-addresses",
            11,
            Response::Addresses(vec![PeerAddress {
                peer: vec![1; 38],
                address: vec![4, 10, 0, 0, 7, 6, 29, 243],
                last_seen: 1_800_000_000,
            }])
            .encode(Protocol::Addresses),
        ),
        ("request-mempool", 12, Request::Mempool(MempoolRequest::Page(Some([3; 32]))).encode()),
        (
            "answer-mempool",
            13,
            Response::Mempool(MempoolPage {
                transactions: spends.iter().take(2).cloned().map(Arc::new).collect(),
                next: Some([3; 32]),
                ..MempoolPage::default()
            })
            .encode(Protocol::Mempool),
        ),
        ("gossip-batch", 7, encode_transaction_batch(&spends, 0)),
        ("gossip-batch-again", 7, encode_transaction_batch(&spends[..1], 300)),
        ("lying-length", 5, vec![0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]),
        ("empty-entries", 5, [0x0a, 0].repeat(20)),
    ];
    for (choice, name, protocol) in [
        (3, "refused-status", Protocol::Status),
        (4, "refused-headers", Protocol::Headers),
        (5, "refused-blocks", Protocol::Blocks),
        (9, "refused-block-transactions", Protocol::BlockTransactions),
        (11, "refused-addresses", Protocol::Addresses),
        (13, "refused-mempool", Protocol::Mempool),
    ] {
        seeds.push((name, choice, Response::RateLimited.encode(protocol)));
    }
    seeds
        .into_iter()
        .map(|(name, choice, bytes)| (name.to_owned(), [&[choice][..], &bytes].concat()))
        .collect()
}
