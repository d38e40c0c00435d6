//! Keeps the announcements that cannot change anything out of the schedule.
//!
//! A node announces a block to all its peers, but most of them have the block already, or will get it
//! earlier from another node. This shortcut changes the speed of a run, and none of its results.

use super::links::{Fanout, Links};
use super::node::Node;
use super::node_chain::Ranked;
use super::queue::{Kind, Message, Queue};
use super::time::Micros;
use crate::model::tree::Tree;
use crate::model::window::BlockId;

/// An announcement that a node has just transmitted to its peers.
pub(super) struct Announcement {
    pub(super) block: Ranked,
    pub(super) parent: Ranked,
    pub(super) fanout: Fanout,
    pub(super) sent_at: Micros,
    /// Whether it carries the whole block, and not only its hash.
    pub(super) carries_block: bool,
}

/// Decides for each peer whether an announcement needs to be scheduled.
pub(super) struct AnnouncementFilter {
    /// If false, every announcement is scheduled.
    is_enabled: bool,
    /// A copy of each node's best block. Unlike the nodes, this list fits into the processor's cache.
    best_blocks: Vec<u32>,
}

impl AnnouncementFilter {
    pub(super) fn new(nodes: &[Node], is_enabled: bool) -> Self {
        let best_blocks = nodes.iter().map(|node| node.chain.best.block as u32).collect();
        Self { is_enabled, best_blocks }
    }

    pub(super) fn add_node(&mut self, best: BlockId) {
        self.best_blocks.push(best as u32);
    }

    /// Must be called whenever a node's best block changes.
    #[inline]
    pub(super) fn set_best(&mut self, node: usize, best: BlockId) {
        self.best_blocks[node] = best as u32;
    }

    #[inline(always)]
    fn is_best_of(&self, node: usize, block: Ranked) -> bool {
        self.best_blocks[node] as BlockId == block.block
    }

    /// Schedules the arrival of an announcement at each peer on which it may have an effect.
    #[inline(always)]
    pub(super) fn schedule(
        &self,
        announcement: Announcement,
        queue: &mut Queue,
        links: &Links,
        nodes: &[Node],
        tree: &Tree,
    ) {
        let Announcement { block, parent, fanout, sent_at, carries_block } = announcement;
        // If only the hash is announced, the peer requests the block, and loses that request if the
        // link closes. It can therefore lack the block even after the first announcement.
        let may_still_lack = !carries_block;

        let outgoing = &links.all()[fanout.links.clone()];
        queue.prefetch(block.block, outgoing.iter().map(|link| link.peer as usize));
        for (id, link) in fanout.links.zip(outgoing) {
            let peer = link.peer as usize;
            let is_redundant = self.is_enabled && self.is_best_of(peer, block);
            if is_redundant || Some(id) == fanout.except {
                continue;
            }

            let route = link.back as usize;
            let message = Message::new(link.last_arrival, block.block, Kind::Announcement, route);
            if !self.is_enabled {
                queue.push(message);
                continue;
            }
            if queue.try_push_duplicate(message, peer, sent_at, may_still_lack) {
                continue;
            }

            let peer_has = |block| nodes[peer].chain.has(tree, block);
            let will_accept =
                self.is_best_of(peer, parent) || (peer_has(parent) && !peer_has(block));
            if will_accept {
                queue.push_first(message, peer);
            } else if !peer_has(parent) {
                // The peer may have the parent when a later announcement arrives.
                queue.push(message);
            }
        }
    }
}
