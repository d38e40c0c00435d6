//! Recovers the headers of a reindex source and determines the order in which to import its blocks.
//!
//! The *source* is the old, possibly corrupt database from which a reindex builds a new one.

use std::collections::{HashMap, HashSet};

use quarry_core::primitives::{BlockHash, BlockHeader, Decode, HEADER_LEN};

use super::BlockSelection;
use crate::storage::{BodyState, HeaderRecord, Store};

/// A header recovered from the source.
pub(super) struct SourceHeader {
    pub header: BlockHeader,
    pub height: u32,
    /// The block's sequence number in the source, which orders blocks by their reception.
    received: Option<u64>,
    pub state: BodyState,
}

impl SourceHeader {
    /// The height and hash of the parent. `None` for the genesis block.
    fn parent(&self) -> Option<(u32, BlockHash)> {
        Some((self.height.checked_sub(1)?, self.header.prev_block))
    }
}

/// All headers that could be recovered from the source.
pub(super) struct SourceIndex {
    pub headers: HashMap<BlockHash, SourceHeader>,
    /// All descendants of the genesis block, parents before children.
    pub parents_first: Vec<BlockHash>,
    /// The blocks to import, in order.
    pub bodies: Vec<BlockHash>,
    /// The source's tip height, if it is readable.
    pub old_height: Option<u32>,
    /// The maximum timestamp of all headers.
    pub latest_time: u32,
    /// Number of blocks whose header could not be recovered.
    pub lost_headers: u64,
    /// Number of stored blocks that do not connect to the genesis block. They are not imported.
    pub unconnected: u64,
    /// Number of unreadable key ranges.
    pub unreadable: u64,
}

impl SourceIndex {
    /// Reads all headers that survive in `source`, recovers lost ones from their bodies, and orders
    /// the selected blocks for import. Never fails: whatever cannot be read is counted.
    pub(super) fn read(source: &Store, genesis: &BlockHeader, selection: BlockSelection) -> Self {
        let mut headers = HashMap::new();
        let mut corrupt = Vec::new();
        let header_scan = source.scan_headers(&mut |hash, record| match record {
            Some(HeaderRecord { header, height, received, state, .. }) => {
                headers.insert(hash, SourceHeader { header, height, received, state });
            }
            None => corrupt.push(hash),
        });
        let mut active = Vec::new();
        let mut old_height = None;
        let height_scan = source.scan_heights(&mut |height, hash| {
            old_height = old_height.max(Some(height));
            active.push((height, hash));
        });

        // A lost header that the height index or a child refers to can be recovered from its body.
        let mut referenced = active.clone();
        match selection {
            // The UTXO set statistics also name the tip, from which the bodies link back to
            // genesis.
            BlockSelection::Indexed => {
                if let Ok(Some(stats)) = source.coin_stats() {
                    old_height = old_height.max(Some(stats.height));
                    referenced.push((stats.height, stats.tip));
                }
            }
            // After a RocksDB repair the statistics may be arbitrarily old, so they are not used.
            BlockSelection::Scanned => {
                source.scan_bodies(&mut |height, hash| referenced.push((height, hash)));
            }
            BlockSelection::Active => {}
        }
        referenced.extend(headers.values().filter_map(SourceHeader::parent));
        let mut lost = recover_headers(source, referenced, &mut headers);
        // For the remaining corrupt headers, neither the height nor the presence of a body is
        // known.
        lost.extend(corrupt.into_iter().filter(|hash| !headers.contains_key(hash)));

        let active: Vec<BlockHash> = active.into_iter().map(|(_, hash)| hash).collect();
        // The height index proves that these blocks were connected, whatever their records say.
        for hash in &active {
            if let Some(recovered) = headers.get_mut(hash) {
                recovered.state = BodyState::Connected;
            }
        }

        let genesis_hash = genesis.hash();
        let parents_first = parents_first(&headers, genesis_hash);
        let (bodies, unconnected) = match selection {
            BlockSelection::Indexed | BlockSelection::Scanned => {
                let bodies = body_order(&headers, &active, &parents_first);
                let stored = headers
                    .iter()
                    .filter(|(hash, header)| {
                        **hash != genesis_hash && header.state != BodyState::HeaderOnly
                    })
                    .count();
                let unconnected = stored - bodies.len();
                (bodies, unconnected)
            }
            BlockSelection::Active => {
                // The height index may name a block that could not be recovered.
                let mut bodies = active;
                bodies.retain(|hash| *hash != genesis_hash && headers.contains_key(hash));
                (bodies, 0)
            }
        };

        Self {
            latest_time: headers
                .values()
                .map(|recovered| recovered.header.time)
                .max()
                .unwrap_or_default(),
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

/// Adds the missing headers of the `referenced` blocks and of their ancestors to `headers`, reading
/// them from their bodies. Returns the blocks whose body is lost too.
fn recover_headers(
    source: &Store,
    mut referenced: Vec<(u32, BlockHash)>,
    headers: &mut HashMap<BlockHash, SourceHeader>,
) -> HashSet<BlockHash> {
    let mut lost = HashSet::new();
    while let Some((height, hash)) = referenced.pop() {
        if headers.contains_key(&hash) {
            continue;
        }
        let raw = source.salvage_body(height, &hash);
        let Some(header) = raw.and_then(|raw| BlockHeader::from_bytes(&raw[..HEADER_LEN]).ok())
        else {
            lost.insert(hash);
            continue;
        };
        let recovered = SourceHeader { header, height, received: None, state: BodyState::Stored };
        referenced.extend(recovered.parent());
        headers.insert(hash, recovered);
    }
    lost
}

/// All descendants of the genesis block, parents before children.
fn parents_first(
    headers: &HashMap<BlockHash, SourceHeader>,
    genesis_hash: BlockHash,
) -> Vec<BlockHash> {
    let mut children: HashMap<BlockHash, Vec<BlockHash>> = HashMap::new();
    for (hash, recovered) in headers {
        children.entry(recovered.header.prev_block).or_default().push(*hash);
    }

    let mut order = vec![genesis_hash];
    let mut visited = 0;
    while let Some(hash) = order.get(visited) {
        let mut siblings = children.remove(hash).unwrap_or_default();
        // Sort, so that the result does not depend on hash map iteration order.
        siblings.sort_unstable();
        order.extend(siblings);
        visited += 1;
    }
    // The genesis block is not its own descendant.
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
    let active_indexes: HashMap<_, _> = active.iter().zip(0_usize..).collect();
    // A position is the index in the active chain, followed by the sequence number. A block that
    // lacks either gets the maximum value there, and so sorts last.
    let mut positions: HashMap<BlockHash, (usize, u64)> = HashMap::with_capacity(headers.len());
    // Walk back from the leaves, giving each parent a position no later than its children's.
    for hash in parents_first.iter().rev() {
        let recovered = &headers[hash];
        let active_index = active_indexes.get(hash).copied().unwrap_or(usize::MAX);
        let mut position = (active_index, recovered.received.unwrap_or(u64::MAX));
        if let Some(earliest_child) = positions.get(hash) {
            position = position.min(*earliest_child);
        }
        positions.insert(*hash, position);
        let parent_position = positions.entry(recovered.header.prev_block).or_insert(position);
        *parent_position = position.min(*parent_position);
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
