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

/// Identifies a piece of state. Of the events with one key, only the latest matters.
#[derive(PartialEq, Eq, Hash)]
struct StateKey {
    kind: Discriminant<Event>,
    /// What the event is about, such as a node or the ends of a link. An unused part is 0.
    subject: (usize, usize),
}

/// A `block` record, with its position in the log.
struct LoggedBlock<'a> {
    index: usize,
    height: u32,
    hash: &'a BlockHash,
    parent: &'a BlockHash,
}

/// Returns the piece of state that an event sets, or `None` if the event is only history.
fn state_key(event: &Event) -> Option<StateKey> {
    let subject = match event {
        Event::Node { node, .. }
        | Event::Diagnosis { node, .. }
        | Event::Tip { node, .. }
        | Event::Balance { node, .. }
        | Event::Student { node, .. } => (*node, 0),
        Event::Task { step, node, .. } => (*step, node.unwrap_or(0)),
        Event::Tally { step, .. } => (*step, 0),
        // Keep the latest original payment and the latest falsified copy.
        Event::Inspection(inspection) => (inspection.kind.is_some().into(), 0),
        Event::Link { a, b, .. } | Event::Connection { a, b, .. } => (*a, *b),
        Event::Lab { .. }
        | Event::Speed(_)
        | Event::Census(_)
        | Event::Guests { .. }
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
    Some(StateKey { kind: discriminant(event), subject })
}

/// Returns the blocks among the first `older` records that a reader needs in order to draw the
/// forks. These are the blocks from each relevant tip down to the tips' last common ancestor. A tip
/// is relevant if a node has it at the end of those records, or at any later time.
pub(super) fn ancestors(records: &[Numbered], older: usize) -> HashSet<BlockHash> {
    let events = records.iter().map(|(_, record)| &record.event).enumerate().rev();
    let mut nodes_with_older_tip = HashSet::new();
    let mut wanted = HashSet::new();
    // Going backwards, take every recent tip, and only the latest older tip of each node.
    for (index, event) in events.clone() {
        if let Event::Tip { node, hash, .. } = event
            && (index >= older || nodes_with_older_tip.insert(*node))
        {
            wanted.insert(*hash);
        }
    }

    let mut blocks: Vec<_> = events
        .filter_map(|(index, event)| match event {
            Event::Block { hash, parent, height, .. } => {
                Some(LoggedBlock { index, height: *height, hash, parent })
            }
            _ => None,
        })
        .collect();
    // A syncing node can report a block before its parent, so the order of the log will not do.
    blocks.sort_by_key(|block| Reverse(block.height));

    let mut ancestors = HashSet::new();
    for LoggedBlock { index, hash, parent, .. } in blocks {
        if !wanted.remove(hash) {
            continue;
        }
        if index < older {
            ancestors.insert(*hash);
            if wanted.is_empty() || ancestors.len() == MAX_ANCESTORS {
                break;
            }
        }
        wanted.insert(*parent);
    }
    ancestors
}

/// Compacts the first `older` records. What remains of them is the latest event for each piece of
/// state, the `block` records of the nodes' tips and of `blocks`, and one `Truncated` marker.
pub(super) fn compact(records: &mut Vec<Numbered>, older: usize, mut blocks: HashSet<BlockHash>) {
    let newer = records.split_off(older);
    let mut keys = HashSet::new();
    let mut retained = Vec::new();
    let mut has_marker = false;
    for (number, record) in records.drain(..).rev() {
        let is_retained = match &record.event {
            Event::Block { hash, .. } => blocks.contains(hash),
            event => state_key(event).is_some_and(|key| keys.insert(key)),
        };
        if is_retained {
            if let Event::Tip { hash, .. } = record.event {
                blocks.insert(hash);
            }
            retained.push((number, record));
        } else if !has_marker {
            // The marker takes the position of the newest dropped record.
            has_marker = true;
            let marker = Record { t: record.t, event: Event::Truncated };
            retained.push((number, Arc::new(marker)));
        }
    }
    records.extend(retained.into_iter().rev().chain(newer));
}
