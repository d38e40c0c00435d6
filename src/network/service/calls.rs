//! Background tasks that validate headers and blocks.
//!
//! This file and `tx_validation` are the only places that map chain and mempool errors to peer
//! misbehavior. Each mapping is one exhaustive match.

use std::sync::Arc;

use libp2p::{PeerId, gossipsub::MessageId};
use tokio::sync::oneshot;

use super::{
    done::{Done, GossipJudgement},
    facts::{FactsSource, chain_up_to},
};
use crate::{
    chain::{BlockAccepted, ChainHandle, ChainReader, SubmitError},
    consensus::RuleError,
    network::{
        NetworkError,
        gossip::Form,
        peers::Fault,
        sync::{BlockVerdict, Facts, HeadersVerdict, PeerKey, Weighing, WeighingError},
    },
    primitives::{Block, BlockHash, BlockHeader, Work},
    wire::{
        BlockGossip, HeadersRequest, Response,
        limits::{BLOCKS_SOFT_LIMIT, MAX_HEADERS},
    },
};

/// Runs [`SnapshotSource::read`] on a blocking thread.
async fn read_facts(chain: &ChainHandle, facts: Arc<FactsSource>) -> Result<Facts, String> {
    let reader = chain.reader().clone();
    tokio::task::spawn_blocking(move || facts.read(&reader))
        .await
        .map_err(|error| error.to_string())
}

/// Takes a new chain snapshot.
pub(super) async fn refresh(chain: ChainHandle, facts: Arc<FactsSource>) -> Done {
    read_facts(&chain, facts)
        .await
        .map_or_else(Done::ChainGone, Done::Facts)
}

/// Submits to the chain those headers that have proven enough work.
pub(super) async fn judge_headers(
    chain: ChainHandle,
    facts: Arc<FactsSource>,
    peer: PeerKey,
    headers: Vec<BlockHeader>,
    least: Work,
    weighing: Option<Box<Weighing>>,
) -> Done {
    let (reader, source) = (chain.reader().clone(), Arc::clone(&facts));
    let now = chain.now();
    let weigh = move || source.weigh(&reader, now, headers, least, weighing);
    let (stored, weighing) = match tokio::task::spawn_blocking(weigh).await {
        Ok(Ok(weighed)) => (Ok(weighed.store), weighed.weighing),
        Ok(Err(error)) => {
            tracing::debug!(?peer, %error, "headers rejected before storage");
            (Err(weighing_verdict(error)), None)
        }
        Err(error) => return Done::ChainGone(error.to_string()),
    };
    let (verdict, last) = match stored {
        Ok(headers) => {
            let last = headers.last().map(BlockHeader::hash);
            match store_headers(&chain, headers).await {
                Ok(verdict) => (verdict, last),
                Err(gone) => return Done::ChainGone(gone),
            }
        }
        Err(verdict) => (verdict, None),
    };
    let has = last.and_then(|hash| chain_up_to(chain.reader(), &hash));
    if let Some(has) = &has {
        facts.add_end(has.best_hash);
    }
    match read_facts(&chain, facts).await {
        Ok(facts) => Done::HeadersJudged {
            peer,
            verdict,
            weighing,
            has,
            facts,
        },
        Err(error) => Done::ChainGone(error),
    }
}

/// Stores headers. An error means that the chain has stopped.
async fn store_headers(
    chain: &ChainHandle,
    headers: Vec<BlockHeader>,
) -> Result<HeadersVerdict, String> {
    if headers.is_empty() {
        return Ok(HeadersVerdict::Accepted);
    }
    match chain.submit_headers(headers).await {
        Ok(_) => Ok(HeadersVerdict::Accepted),
        Err(error) => headers_verdict(&error).ok_or_else(|| error.to_string()),
    }
}

fn weighing_verdict(error: WeighingError) -> HeadersVerdict {
    match error {
        WeighingError::Unconnected => HeadersVerdict::Unconnected,
        WeighingError::OtherChain | WeighingError::TooLong => HeadersVerdict::OtherChain,
        WeighingError::Rule(RuleError::TimeTooNew { .. }) => HeadersVerdict::Future,
        WeighingError::Rule(_) => HeadersVerdict::Invalid,
    }
}

/// Orders calls to [`validate_blocks`], while letting one call submit its blocks as the previous
/// call awaits its results.
#[derive(Debug)]
pub(super) struct Turn {
    /// Resolves when the previous call has submitted its blocks or ended.
    pub(super) before: Option<oneshot::Receiver<()>>,
    /// Dropped to release the next call.
    pub(super) sent: oneshot::Sender<()>,
}

/// Submits blocks in order without awaiting each result, so that the chain can batch their writes,
/// also with the next call's if `more` is set. Reports results up to the first failure. Later
/// blocks fail with it, or stay stored on their branch.
pub(super) async fn judge_blocks(
    chain: ChainHandle,
    facts: Arc<FactsSource>,
    blocks: Vec<Arc<Block>>,
    more: bool,
    turn: Turn,
) -> Done {
    if let Some(before) = turn.before {
        // The sender is dropped as the signal, so an error is the normal outcome.
        let _ = before.await;
    }
    let mut verdicts = Vec::with_capacity(blocks.len());
    let mut answers = Vec::with_capacity(blocks.len());
    let count = blocks.len();
    for (number, block) in (1..).zip(blocks) {
        let hash = block.header.hash();
        match chain.send_block(block, more || number < count).await {
            Ok(answer) => answers.push((hash, answer)),
            Err(gone) => return Done::ChainGone(gone.to_string()),
        }
    }
    drop(turn.sent);
    for (hash, answer) in answers {
        let verdict = match verdict_of(answer.wait().await) {
            Ok(verdict) => verdict,
            Err(gone) => return Done::ChainGone(gone),
        };
        verdicts.push((hash, verdict));
        if verdict != BlockVerdict::Accepted {
            break;
        }
    }
    match read_facts(&chain, facts).await {
        Ok(facts) => Done::BlocksJudged { verdicts, facts },
        Err(error) => Done::ChainGone(error),
    }
}

fn verdict_of(answer: Result<BlockAccepted, SubmitError>) -> Result<BlockVerdict, String> {
    match answer {
        Ok(_) => Ok(BlockVerdict::Accepted),
        Err(error) => block_verdict(&error).ok_or_else(|| error.to_string()),
    }
}

/// Returns `None` if the chain has stopped.
fn headers_verdict(error: &SubmitError) -> Option<HeadersVerdict> {
    Some(match error {
        SubmitError::Invalid(_) => HeadersVerdict::Invalid,
        SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => HeadersVerdict::OnInvalid,
        SubmitError::UnknownParent(_) => HeadersVerdict::Unconnected,
        SubmitError::Future { .. } => HeadersVerdict::Future,
        // Neither error can result from submitting headers.
        SubmitError::Mutated(_) | SubmitError::UnknownBlock(_) => HeadersVerdict::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// Returns `None` if the chain has stopped.
fn block_verdict(error: &SubmitError) -> Option<BlockVerdict> {
    Some(match error {
        SubmitError::Invalid(_) | SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => {
            BlockVerdict::Invalid
        }
        SubmitError::UnknownParent(_) => BlockVerdict::UnknownParent,
        SubmitError::Future { .. } => BlockVerdict::Future,
        SubmitError::Mutated(_) => BlockVerdict::Mutated,
        SubmitError::UnknownBlock(_) => BlockVerdict::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// Performs the checks needed before relaying a block announcement: its encoding, the header rules
/// and, for a full block, the merkle root.
pub(super) async fn judge_gossip_block(
    chain: ChainHandle,
    facts: Arc<FactsSource>,
    source: PeerId,
    id: MessageId,
    data: Vec<u8>,
) -> Done {
    let judgement = match judge_block_message(&chain, &facts, &data) {
        Ok(judgement) => judgement,
        Err(gone) => return Done::ChainGone(gone),
    };
    Done::GossipHeader {
        source,
        id,
        judgement,
    }
}

fn judge_block_message(
    chain: &ChainHandle,
    facts: &FactsSource,
    data: &[u8],
) -> Result<GossipJudgement, String> {
    let message = match BlockGossip::decode(data) {
        Ok(message) => message,
        Err(error) => {
            tracing::debug!(%error, "malformed block gossip");
            return Ok(GossipJudgement::Bad(Fault::BadGossip));
        }
    };
    if let BlockGossip::Whole(block) = &message {
        let (root, mutated) = block.compute_merkle_root();
        if mutated || root != block.header.merkle_root {
            return Ok(GossipJudgement::Bad(Fault::BadGossip));
        }
    }
    let header = *message.header();
    if let Err(error) = chain.check_header(&header) {
        return error_judgement(&error).ok_or_else(|| error.to_string());
    }
    let reader = chain.reader();
    if !facts.is_news(reader, &header) {
        return Ok(GossipJudgement::Stale);
    }
    let hash = header.hash();
    // The header may be known without the block.
    let have = reader
        .header_info(&hash)
        .is_some_and(|info| info.tx_count.is_some());
    Ok(if have {
        GossipJudgement::Known(hash, Form::of(&message))
    } else {
        GossipJudgement::News(message)
    })
}

/// Returns `None` if the chain has stopped.
fn error_judgement(error: &SubmitError) -> Option<GossipJudgement> {
    Some(match error {
        SubmitError::Invalid(_) => GossipJudgement::Bad(Fault::InvalidHeader),
        // The header itself is valid, so the relaying peer may be honest.
        SubmitError::KnownInvalid(_) | SubmitError::InvalidParent(_) => GossipJudgement::Stale,
        SubmitError::UnknownParent(_) => GossipJudgement::UnknownParent,
        SubmitError::Future { .. } => GossipJudgement::Future,
        SubmitError::Mutated(_) | SubmitError::UnknownBlock(_) => GossipJudgement::OurFault,
        SubmitError::Stopped | SubmitError::Storage(_) => return None,
    })
}

/// Submits a gossiped block to the chain.
pub(super) async fn take_gossip_block(
    chain: ChainHandle,
    facts: Arc<FactsSource>,
    source: Option<PeerId>,
    block: Arc<Block>,
) -> Done {
    let hash = block.header.hash();
    let verdict = match verdict_of(chain.submit_block(block).await) {
        Ok(verdict) => verdict,
        Err(gone) => return Done::ChainGone(gone),
    };
    let has = chain_up_to(chain.reader(), &hash);
    if let Some(has) = &has {
        facts.add_end(has.best_hash);
    }
    match read_facts(&chain, facts).await {
        Ok(facts) => Done::GossipBody {
            source,
            hash,
            verdict,
            has,
            facts,
        },
        Err(gone) => Done::ChainGone(gone),
    }
}

/// Submits the header of an announced block to the chain.
pub(super) async fn take_gossip_header(
    chain: ChainHandle,
    facts: Arc<FactsSource>,
    source: PeerId,
    header: BlockHeader,
) -> Done {
    let accepted = match chain.submit_headers(vec![header]).await {
        Ok(_) => true,
        Err(error) if headers_verdict(&error).is_some() => false,
        Err(error) => return Done::ChainGone(error.to_string()),
    };
    let has = chain_up_to(chain.reader(), &header.hash()).filter(|_| accepted);
    if let Some(has) = &has {
        facts.add_end(has.best_hash);
    }
    match read_facts(&chain, facts).await {
        Ok(facts) => Done::GossipAnnounced { source, has, facts },
        Err(error) => Done::ChainGone(error),
    }
}

/// Builds a headers response. Blocking.
pub(super) fn serve_headers(reader: &ChainReader, request: &HeadersRequest) -> Response {
    Response::Headers(reader.headers_after(&request.locator, &request.stop, MAX_HEADERS))
}

/// Builds a blocks response of at most `budget` bytes, but with at least one block if any is found.
/// Stored invalid blocks are skipped, because the peer would penalize us for them. Blocking.
pub(super) fn serve_blocks(
    reader: &ChainReader,
    hashes: &[BlockHash],
    room: usize,
) -> Result<Response, NetworkError> {
    let mut blocks = Vec::with_capacity(hashes.len());
    let mut bytes = 0;
    for hash in hashes {
        if bytes > BLOCKS_SOFT_LIMIT {
            break;
        }
        if reader.header_info(hash).is_some_and(|info| info.is_invalid) {
            continue;
        }
        let block = reader
            .raw_block(hash)
            .map_err(|error| NetworkError::Chain(error.to_string()))?;
        if let Some(block) = block {
            if !blocks.is_empty() && bytes + block.len() > room {
                break;
            }
            bytes += block.len();
            blocks.push(block);
        }
    }
    Ok(Response::RawBlocks(blocks))
}
