//! Recovers the headers of a reindex source and determines the order in which to import its blocks.

use std::collections::{HashMap, HashSet};

use quarry_core::primitives::{BlockHash, BlockHeader, Decode, HEADER_LEN};

use super::Blocks;
use crate::storage::{BodyState, Store};

/// A header recovered from the source.
pub(super) struct SourceHeader {
    pub header: BlockHeader,
    pub height: u32,
    received: Option<u64>,
    pub state: BodyState,
}

/// All headers that could be recovered from the source.
pub(super) struct SourceIndex {
    pub headers: HashMap<BlockHash, SourceHeader>,
    /// All descendants of the genesis block, parents before children.
    pub(crate) parents_first: Vec<BlockHash>,
    /// The blocks to import, in order.
    pub bodies: Vec<BlockHash>,
    pub old_height: Option<u32>,
    pub latest_time: u32,
    /// Number of blocks whose header could not be recovered.
    pub(crate) lost_headers: u64,
    /// Number of stored blocks that do not connect to the genesis block. They are not imported.
    pub(crate) unconnected: u64,
    pub unreadable: u64,
}

impl SourceIndex {
    pub(crate) fn read(source: &Store, genesis: &BlockHeader, blocks: Blocks) -> Self {
        let mut headers = HashMap::new();
        let mut damaged = Vec::new();
        let header_scan = source.scan_headers(&mut |hash, record| match record {
            Some(record) => {
                let known = SourceHeader {
                    header: record.header,
                    height: record.height,
                    received: record.received,
                    state: record.state,
                };
                headers.insert(hash, known);
            }
            None => damaged.push(hash),
        });
        let mut active = Vec::new();
        let mut old_height = None;
        let height_scan = source.scan_heights(&mut |height, hash| {
            old_height = old_height.max(Some(height));
            active.push((height, hash));
        });
        let mut lost = HashSet::new();
        // A lost header that the height index or a child refers to can be recovered from its body.
        let below = |known: &SourceHeader| {
            let height = known.height.checked_sub(1)?;
            Some((height, known.header.prev_block))
        };
        let mut wanted = active.clone();
        // The UTXO set statistics also name the tip, from which the bodies link back to genesis.
        // After a RocksDB repair that record may be arbitrarily old, so it is not used then.
        if blocks == Blocks::All
            && let Ok(Some(stats)) = source.coin_stats()
        {
            old_height = old_height.max(Some(stats.height));
            wanted.push((stats.height, stats.tip));
        }
        if blocks == Blocks::Found {
            source.scan_bodies(&mut |height, hash| wanted.push((height, hash)));
        }
        wanted.extend(headers.values().filter_map(below));
        while let Some((height, hash)) = wanted.pop() {
            if headers.contains_key(&hash) {
                continue;
            }
            let raw = source.salvage_body(height, &hash);
            let header = raw.and_then(|raw| BlockHeader::from_bytes(&raw[..HEADER_LEN]).ok());
            let Some(header) = header else {
                lost.insert(hash);
                continue;
            };
            let known = SourceHeader { header, height, received: None, state: BodyState::Stored };
            wanted.extend(below(&known));
            headers.insert(hash, known);
        }
        // For the remaining corrupt headers, neither the height nor the presence of a body is
        // known.
        damaged.retain(|hash| !headers.contains_key(hash));
        lost.extend(damaged);
        let active: Vec<BlockHash> = active.into_iter().map(|(_, hash)| hash).collect();
        for hash in &active {
            if let Some(known) = headers.get_mut(hash) {
                known.state = BodyState::Connected;
            }
        }
        let genesis_hash = genesis.hash();
        let parents_first = parents_first(&headers, genesis_hash);
        let (bodies, unconnected) = match blocks {
            Blocks::All | Blocks::Found => {
                let bodies = body_order(&headers, &active, &parents_first);
                let stored = headers.iter().filter(|(hash, known)| {
                    **hash != genesis_hash && known.state != BodyState::HeaderOnly
                });
                let unconnected = stored.count() - bodies.len();
                (bodies, unconnected)
            }
            // The height index may name a block that could not be recovered.
            Blocks::Active => {
                let known = |hash: &BlockHash| *hash != genesis_hash && headers.contains_key(hash);
                (active.into_iter().filter(known).collect(), 0)
            }
        };
        let latest = headers.values().map(|known| known.header.time).max();
        Self {
            latest_time: latest.unwrap_or_default(),
            parents_first,
            bodies,
            headers,
            old_height,
            lost_headers: lost.len() as u64,
            unconnected: unconnected as u64,
            unreadable: header_scan.unreadable + height_scan.unreadable,
        }
    }
}

/// All descendants of the genesis block, parents before children.
fn parents_first(
    headers: &HashMap<BlockHash, SourceHeader>,
    genesis_hash: BlockHash,
) -> Vec<BlockHash> {
    let mut children: HashMap<BlockHash, Vec<BlockHash>> = HashMap::new();
    for (hash, known) in headers {
        let siblings = children.entry(known.header.prev_block).or_default();
        siblings.push(*hash);
    }
    let mut order = vec![genesis_hash];
    let mut at = 0;
    while let Some(hash) = order.get(at) {
        let mut next = children.remove(hash).unwrap_or_default();
        // Sort, so that the result does not depend on hash map iteration order.
        next.sort_unstable();
        order.extend(next);
        at += 1;
    }
    order.remove(0);
    order
}

/// The import order: the active chain, then other blocks in order of reception, then blocks whose
/// order is unknown. A parent always precedes its children, even if its own position is unreadable
/// or `preciousblock` changed the order.
fn body_order(
    headers: &HashMap<BlockHash, SourceHeader>,
    active: &[BlockHash],
    parents_first: &[BlockHash],
) -> Vec<BlockHash> {
    let rank: HashMap<_, _> = active.iter().zip(0_usize..).collect();
    let mut positions: HashMap<BlockHash, (usize, u64)> = HashMap::with_capacity(headers.len());
    // Walk back from the leaves, giving each parent a position no later than its children's.
    for hash in parents_first.iter().rev() {
        let known = &headers[hash];
        let rank = rank.get(hash).copied().unwrap_or(usize::MAX);
        let own = (rank, known.received.unwrap_or(u64::MAX));
        let position = positions.get(hash).map_or(own, |above| own.min(*above));
        positions.insert(*hash, position);
        let parent = positions.entry(known.header.prev_block).or_insert(position);
        *parent = position.min(*parent);
    }
    let mut bodies: Vec<_> = parents_first
        .iter()
        .filter(|hash| headers[*hash].state != BodyState::HeaderOnly)
        .copied()
        .collect();
    // The sort is stable, so that parents stay before their children.
    bodies.sort_by_key(|hash| positions[hash]);
    bodies
}
