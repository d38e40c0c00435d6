//! Reduces the older records of a log to those that still describe the current state.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use quarry_core::primitives::BlockHash;

use super::event::{Event, Record};

/// Maximum number of older blocks that a reader of the recent records gets, so that it can see where
/// the branches of a long fork meet.
const MAX_ANCESTORS: usize = 2_000;

/// A record with its sequence number.
pub(super) type Numbered = (u64, Arc<Record>);

/// Returns the piece of state that an event sets, or `None` if the event is only history.
fn state_key(event: &Event) -> Option<(Discriminant<Event>, usize, usize)> {
    let (a, b) = match event {
        Event::Node { node, .. }
        | Event::Diagnosis { node, .. }
        | Event::Tip { node, .. }
        | Event::Balance { node, .. }
        | Event::Student { node, .. } => (*node, 0),
        Event::Task { step, node, .. } => (*step, node.unwrap_or(0)),
        Event::Tally { step, .. } => (*step, 0),
        Event::Inspection(inspection) => (inspection.kind.is_some().into(), 0),
        Event::Link { a, b, .. } | Event::Connection { a, b, .. } => (*a, *b),
        Event::Lab { .. }
        | Event::Speed(_)
        | Event::Census(_)
        | Event::Partition { .. }
        | Event::Shares { .. }
        | Event::HashRate { .. }
        | Event::Difficulty { .. }
        | Event::Traffic { .. }
        | Event::Attackers { .. }
        | Event::Class { .. }
        | Event::Started
        | Event::Caption { .. } => (0, 0),
        _ => return None,
    };
    Some((discriminant(event), a, b))
}

/// Returns the blocks among the first `older` records that connect the nodes' tips, at the end of
/// those records and later, to their last common ancestor.
pub(super) fn ancestors(records: &[Numbered], older: usize) -> HashSet<BlockHash> {
    let events = records.iter().map(|(_, record)| &record.event);
    let events = events.enumerate().rev();
    let mut nodes = HashSet::new();
    let mut wanted = HashSet::new();
    for (index, event) in events.clone() {
        if let Event::Tip { node, hash, .. } = event
            && (index >= older || nodes.insert(*node))
        {
            wanted.insert(*hash);
        }
    }
    let blocks = events.filter_map(|(index, event)| match event {
        Event::Block { hash, parent, height, .. } => Some((*height, index, hash, parent)),
        _ => None,
    });
    // A syncing node can report a block before its parent, so the order of the log will not do.
    let mut blocks = Vec::from_iter(blocks);
    blocks.sort_by_key(|(height, ..)| Reverse(*height));
    let mut found = HashSet::new();
    for (_, index, hash, parent) in blocks {
        if !wanted.remove(hash) {
            continue;
        }
        if index < older {
            found.insert(*hash);
            if wanted.is_empty() || found.len() == MAX_ANCESTORS {
                break;
            }
        }
        wanted.insert(*parent);
    }
    found
}

/// Reduces the first `older` records to the state at their end, and to the given `blocks`.
pub(super) fn compact(records: &mut Vec<Numbered>, older: usize, mut blocks: HashSet<BlockHash>) {
    let newer = records.split_off(older);
    let mut keys = HashSet::new();
    let mut kept = Vec::new();
    let mut free = None;
    for (number, record) in records.drain(..).rev() {
        let is_kept = match &record.event {
            Event::Block { hash, .. } => blocks.contains(hash),
            event => state_key(event).is_some_and(|key| keys.insert(key)),
        };
        if is_kept {
            if let Event::Tip { hash, .. } = record.event {
                blocks.insert(hash);
            }
            kept.push((number, record));
        } else if free.is_none() {
            // The marker takes the position of the newest dropped record.
            free = Some(number);
            let marker = Record { t: record.t, event: Event::Truncated };
            kept.push((number, Arc::new(marker)));
        }
    }
    records.extend(kept.into_iter().rev().chain(newer));
}
