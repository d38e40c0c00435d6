//! The request-response protocols and their messages.

use prost::Message;
use quarry_core::primitives::{BlockHash, BlockHeader, ChainId, Transaction, Work};

use super::{
    addresses,
    block_range::BlockRange,
    block_transactions::{self, BlockTransactionsRequest},
    error::WireError,
    fields::{array32, check_count, check_limit, chunks, consensus, join, split},
    hinted_blocks::{self, HintedBlocks},
    limits::{
        HEADER_BYTES, MAX_AGENT, MAX_BLOCK_TRANSACTIONS_REQUEST, MAX_BLOCKS, MAX_BLOCKS_RESPONSE,
        MAX_HEADERS, MAX_LOCATOR,
    },
    mempool::{self, MempoolPage, MempoolRequest},
    proto::{self, PeerAddress},
};

/// Protobuf field number of `HeadersRequest.locator`.
const LOCATOR_FIELD: u32 = 1;
/// Protobuf field number of `BlocksRequest.hashes`.
const HASHES_FIELD: u32 = 1;

/// A request-response protocol, which determines the protocol name and message size limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Handshake that exchanges the chain ID and best block.
    Status,
    /// Fetches the headers after a common ancestor.
    Headers,
    /// Fetches blocks by hash.
    Blocks,
    /// Fetches transactions of one block by index.
    BlockTransactions,
    /// Fetches a page of the mempool.
    Mempool,
    /// Fetches addresses of other peers.
    Addresses,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 6] = [
        Self::Status,
        Self::Headers,
        Self::Blocks,
        Self::BlockTransactions,
        Self::Mempool,
        Self::Addresses,
    ];

    /// Returns the `<name>` in the protocol ID `/quarry/<net>/<name>/1`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Headers => "headers",
            Self::Blocks => "blocks",
            Self::BlockTransactions => "block-transactions",
            Self::Mempool => "mempool",
            Self::Addresses => "addresses",
        }
    }

    /// Returns the maximum request size in bytes.
    pub fn max_request(self) -> usize {
        match self {
            Self::Status => 512,
            Self::Headers => 4 << 10,
            Self::Blocks => 12 << 10,
            Self::BlockTransactions => MAX_BLOCK_TRANSACTIONS_REQUEST,
            Self::Mempool => 161 << 10,
            Self::Addresses => 64,
        }
    }

    /// Returns the maximum response size in bytes.
    pub fn max_response(self) -> usize {
        match self {
            Self::Status => 1 << 10,
            Self::Headers => 2 << 20,
            Self::Blocks => MAX_BLOCKS_RESPONSE,
            Self::BlockTransactions => (4 << 20) + (64 << 10),
            Self::Mempool => 1 << 20,
            Self::Addresses => 16 << 10,
        }
    }
}

/// A peer's handshake data. All of it is claimed by the peer, not verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The ID of the peer's network.
    pub chain_id: ChainId,
    /// Hash of that network's genesis block.
    pub genesis: BlockHash,
    /// Hash of the peer's tip.
    pub best_hash: BlockHash,
    /// Height of the peer's tip.
    pub best_height: u32,
    /// Chain work at the peer's tip.
    pub total_work: Work,
    /// The user agent. Characters other than printable ASCII are removed on receipt.
    pub agent: String,
    /// A checksum of the txids in the peer's mempool, or `None` if the peer supports no digests.
    pub mempool_digest: Option<u64>,
    /// Whether the peer can do without the connection. It is ignored unless the status has a
    /// mempool digest.
    pub is_optional: bool,
}

/// A request for the headers after the newest locator entry that the server knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeadersRequest {
    /// Block locator of the requester's chain, newest first.
    pub locator: Vec<BlockHash>,
    /// Hash of the last header wanted, or zero for as many as allowed.
    pub stop: BlockHash,
    /// Whether the response may be a [`BlockRange`].
    pub with_blocks: bool,
}

/// A request in any of the protocols.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Sends the local [`Status`] and requests the peer's.
    Status(Status),
    /// Requests headers.
    Headers(HeadersRequest),
    /// Requests blocks by hash.
    Blocks {
        /// At least one hash.
        hashes: Vec<BlockHash>,
        /// Whether a version 2 response may have the first block as a compact block.
        compact: bool,
    },
    /// Requests transactions of a block.
    BlockTransactions(BlockTransactionsRequest),
    /// Requests a part of the mempool.
    Mempool(MempoolRequest),
    /// Requests up to this many peer addresses.
    Addresses(u32),
}

/// A response in any of the protocols.
#[derive(Debug, Clone)]
pub enum Response {
    /// The responder's status.
    Status(Status),
    /// Up to [`MAX_HEADERS`] headers.
    Headers(Vec<BlockHeader>),
    /// Small blocks, in place of their headers.
    BlockRange(BlockRange),
    /// Serialized blocks, in version 1 of the protocol.
    RawBlocks(Vec<Vec<u8>>),
    /// Serialized blocks with their signature hints, in version 2 of the protocol.
    HintedBlocks(HintedBlocks),
    /// A blocks response of either version, as the node receives it. It is not decoded yet, because
    /// that would occupy the executor for too long.
    EncodedBlocks(Vec<u8>),
    /// The requested transactions in order, or none if the peer lacks any of them.
    BlockTransactions(Vec<Transaction>),
    /// One page of the mempool.
    Mempool(MempoolPage),
    /// Addresses of other peers.
    Addresses(Vec<PeerAddress>),
    /// The server declined the request for now. This is not misbehavior by either side.
    RateLimited,
    /// In place of a status: the server has no slot for the requester.
    Full,
}

impl Request {
    /// Returns the protocol that carries this request.
    pub fn protocol(&self) -> Protocol {
        match self {
            Self::Status(_) => Protocol::Status,
            Self::Headers(_) => Protocol::Headers,
            Self::Blocks { .. } => Protocol::Blocks,
            Self::BlockTransactions(_) => Protocol::BlockTransactions,
            Self::Mempool(_) => Protocol::Mempool,
            Self::Addresses(_) => Protocol::Addresses,
        }
    }

    /// Encodes the request as protobuf.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Status(status) => encode_status(status).encode_to_vec(),
            Self::Headers(request) => encode_headers_request(request),
            Self::Blocks { hashes, compact } => encode_blocks_request(hashes, *compact),
            Self::BlockTransactions(request) => request.encode(),
            Self::Mempool(request) => request.encode(),
            Self::Addresses(max_addresses) => addresses::encode_request(*max_addresses),
        }
    }

    /// Decodes a request of `protocol`.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the message violates the schema or a limit.
    pub fn decode(protocol: Protocol, bytes: &[u8]) -> Result<Self, WireError> {
        check_limit("request", bytes.len(), protocol.max_request())?;
        match protocol {
            Protocol::Status => decode_status(proto::Status::decode(bytes)?).map(Self::Status),
            Protocol::Headers => decode_headers_request(bytes).map(Self::Headers),
            Protocol::Blocks => decode_blocks_request(bytes),
            Protocol::BlockTransactions => {
                BlockTransactionsRequest::decode(bytes).map(Self::BlockTransactions)
            }
            Protocol::Mempool => MempoolRequest::decode(bytes).map(Self::Mempool),
            Protocol::Addresses => addresses::decode_request(bytes).map(Self::Addresses),
        }
    }
}

impl Response {
    /// Encodes the response as protobuf. `protocol` selects the message type for
    /// [`Response::RateLimited`].
    pub fn encode(&self, protocol: Protocol) -> Vec<u8> {
        match self {
            Self::Status(status) => encode_status(status).encode_to_vec(),
            Self::Headers(headers) => encode_headers_response(headers),
            Self::BlockRange(range) => {
                proto::HeadersResponse { range: Some(range.to_proto()), ..Default::default() }
                    .encode_to_vec()
            }
            Self::RawBlocks(_) | Self::HintedBlocks(_) | Self::EncodedBlocks(_) => {
                self.clone().into_pieces(protocol).concat()
            }
            Self::BlockTransactions(transactions) => {
                block_transactions::encode_response(transactions)
            }
            Self::Mempool(page) => mempool::encode_response(page),
            Self::Addresses(entries) => addresses::encode_response(entries),
            // `rate_limited` is set too, because the decoder reads `full` only along with it.
            Self::Full => proto::Status { rate_limited: true, full: true, ..Default::default() }
                .encode_to_vec(),
            Self::RateLimited => encode_rate_limited(protocol),
        }
    }

    /// Returns buffers whose concatenation equals [`Self::encode`]. Raw blocks are moved into their
    /// own buffers without copying, so a multi-megabyte response is in memory only once and can be
    /// freed as it is sent.
    pub(crate) fn into_pieces(self, protocol: Protocol) -> Vec<Vec<u8>> {
        match self {
            Self::RawBlocks(blocks) => hinted_blocks::encode_version_1(blocks),
            Self::HintedBlocks(response) => response.into_pieces(),
            Self::EncodedBlocks(bytes) => vec![bytes],
            other => vec![other.encode(protocol)],
        }
    }

    /// Decodes a response in version 1 of `protocol`.
    ///
    /// # Errors
    /// Returns a [`WireError`] if the message violates the schema or a limit.
    pub fn decode(protocol: Protocol, bytes: &[u8]) -> Result<Self, WireError> {
        check_limit("response", bytes.len(), protocol.max_response())?;
        // Each decoder returns `None` if the peer rate-limited the request.
        let response = match protocol {
            Protocol::Status => decode_status_response(bytes)?,
            Protocol::Headers => decode_headers_response(bytes)?,
            Protocol::Blocks => hinted_blocks::decode_version_1(bytes)?.map(Self::RawBlocks),
            Protocol::BlockTransactions => {
                block_transactions::decode_response(bytes)?.map(Self::BlockTransactions)
            }
            Protocol::Mempool => mempool::decode_response(bytes)?.map(Self::Mempool),
            Protocol::Addresses => addresses::decode_response(bytes)?.map(Self::Addresses),
        };
        Ok(response.unwrap_or(Self::RateLimited))
    }
}

fn encode_rate_limited(protocol: Protocol) -> Vec<u8> {
    match protocol {
        Protocol::Status => {
            proto::Status { rate_limited: true, ..Default::default() }.encode_to_vec()
        }
        Protocol::Headers => {
            proto::HeadersResponse { rate_limited: true, ..Default::default() }.encode_to_vec()
        }
        Protocol::Blocks => {
            proto::BlocksResponse { rate_limited: true, ..Default::default() }.encode_to_vec()
        }
        Protocol::BlockTransactions => {
            proto::BlockTransactionsResponse { rate_limited: true, ..Default::default() }
                .encode_to_vec()
        }
        Protocol::Mempool => {
            proto::MempoolResponse { rate_limited: true, ..Default::default() }.encode_to_vec()
        }
        Protocol::Addresses => {
            proto::AddressesResponse { rate_limited: true, ..Default::default() }.encode_to_vec()
        }
    }
}

fn encode_headers_request(request: &HeadersRequest) -> Vec<u8> {
    let locator = request.locator.iter().map(hash_bytes).collect();
    let stop = hash_bytes(&request.stop);
    proto::HeadersRequest { locator, stop, with_blocks: request.with_blocks }.encode_to_vec()
}

fn decode_headers_request(bytes: &[u8]) -> Result<HeadersRequest, WireError> {
    check_count(bytes, LOCATOR_FIELD, "locator", MAX_LOCATOR)?;
    let message = proto::HeadersRequest::decode(bytes)?;
    let locator = decode_hashes("locator", &message.locator)?;
    let stop = if message.stop.is_empty() {
        BlockHash::default()
    } else {
        BlockHash::from_bytes(array32("stop", &message.stop)?)
    };
    Ok(HeadersRequest { locator, stop, with_blocks: message.with_blocks })
}

fn encode_headers_response(headers: &[BlockHeader]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(headers.len() * HEADER_BYTES);
    for header in headers {
        bytes.extend_from_slice(&header.to_array());
    }
    proto::HeadersResponse { headers: bytes, ..Default::default() }.encode_to_vec()
}

fn decode_headers_response(bytes: &[u8]) -> Result<Option<Response>, WireError> {
    let message = proto::HeadersResponse::decode(bytes)?;
    if message.rate_limited {
        return Ok(None);
    }
    if let Some(range) = message.range {
        return Ok(Some(Response::BlockRange(BlockRange::from_proto(range)?)));
    }
    check_limit("headers", message.headers.len() / HEADER_BYTES, MAX_HEADERS)?;
    let headers = chunks::<HEADER_BYTES>("last header", &message.headers)?
        .iter()
        .map(|header| consensus("header", header))
        .collect::<Result<_, _>>()?;
    Ok(Some(Response::Headers(headers)))
}

fn encode_blocks_request(hashes: &[BlockHash], compact: bool) -> Vec<u8> {
    let hashes = hashes.iter().map(hash_bytes).collect();
    proto::BlocksRequest { hashes, compact }.encode_to_vec()
}

fn decode_blocks_request(bytes: &[u8]) -> Result<Request, WireError> {
    check_count(bytes, HASHES_FIELD, "hashes", MAX_BLOCKS)?;
    let message = proto::BlocksRequest::decode(bytes)?;
    if message.hashes.is_empty() {
        return Err(WireError::Missing("hashes"));
    }
    let hashes = decode_hashes("hashes", &message.hashes)?;
    Ok(Request::Blocks { hashes, compact: message.compact })
}

/// Returns the peer's status or `Response::Full`, or `None` if the request was rate-limited.
fn decode_status_response(bytes: &[u8]) -> Result<Option<Response>, WireError> {
    let message = proto::Status::decode(bytes)?;
    if !message.rate_limited {
        return Ok(Some(Response::Status(decode_status(message)?)));
    }
    if message.full {
        return Ok(Some(Response::Full));
    }
    // The digest is unused, but a malformed one is still an error.
    decode_digest(&message)?;
    Ok(None)
}

fn encode_status(status: &Status) -> proto::Status {
    proto::Status {
        chain_id: status.chain_id.to_bytes().to_vec(),
        genesis: hash_bytes(&status.genesis),
        best_hash: hash_bytes(&status.best_hash),
        best_height: status.best_height,
        total_work: status.total_work.to_be_bytes().to_vec(),
        agent: clean_agent(&status.agent),
        mempool_digest: join(status.mempool_digest.as_slice(), u64::to_be_bytes),
        optional_connection: status.is_optional,
        ..Default::default()
    }
}

fn decode_status(message: proto::Status) -> Result<Status, WireError> {
    check_limit("agent", message.agent.len(), MAX_AGENT)?;
    let mempool_digest = decode_digest(&message)?;
    Ok(Status {
        chain_id: ChainId::from_bytes(array32("chain_id", &message.chain_id)?),
        genesis: BlockHash::from_bytes(array32("genesis", &message.genesis)?),
        best_hash: BlockHash::from_bytes(array32("best_hash", &message.best_hash)?),
        best_height: message.best_height,
        total_work: Work::from_be_bytes(array32("total_work", &message.total_work)?),
        agent: clean_agent(&message.agent),
        mempool_digest,
        is_optional: message.optional_connection && mempool_digest.is_some(),
    })
}

fn decode_digest(message: &proto::Status) -> Result<Option<u64>, WireError> {
    if message.rate_limited && message.full {
        return Ok(None);
    }
    // The field is empty, or holds one digest.
    let mut digests = split("mempool_digest", &message.mempool_digest, 1, u64::from_be_bytes)?;
    Ok(digests.pop())
}

/// Restricts a user agent to printable ASCII and truncates it, because it appears in logs and web
/// pages.
fn clean_agent(agent: &str) -> String {
    agent.chars().filter(|c| c.is_ascii_graphic() || *c == ' ').take(MAX_AGENT).collect()
}

fn hash_bytes(hash: &BlockHash) -> Vec<u8> {
    hash.to_bytes().to_vec()
}

fn decode_hashes(field: &'static str, hashes: &[Vec<u8>]) -> Result<Vec<BlockHash>, WireError> {
    hashes.iter().map(|bytes| array32(field, bytes).map(BlockHash::from_bytes)).collect()
}

#[cfg(test)]
mod tests;
