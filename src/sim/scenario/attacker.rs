//! Runs a mining strategy, by having the back end carry blocks to and from the attacker's node.
//!
//! An attacker is a node with a strategy. It normally has no network links, so that its blocks stay
//! private, and this module copies ("carries") blocks directly between it and its honest peers. A
//! linked attacker, which only the simulator supports, sends and receives blocks over links.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::observations::Observations;
use super::strategy::{Cause, Clock, Kind, Move, NodeInfo, Strategy, Trial};
use crate::error::LabError;
use crate::model::backend::Backend;
use crate::model::config::LabConfig;
use crate::model::window::BlockId;

/// A node that follows a strategy.
#[derive(Debug, Clone)]
pub struct Role {
    /// The node's number, from 1.
    pub node: usize,
    pub kind: Kind,
    /// The nodes whose blocks it sees, and to which it hands its own blocks, without a link's delay.
    pub(super) peers: Arc<[usize]>,
    /// Whether it exchanges blocks over links instead.
    pub(crate) is_linked: bool,
}

/// What an attacker can react to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Sighting {
    /// Some node has mined a block.
    Found { block: BlockId, miner: usize },
    /// A node has made a block its tip.
    Tip { block: BlockId, node: usize },
    /// A public block has reached an attacker over a link.
    Learned { block: BlockId, node: usize },
}

/// What the attacker knows about one node.
#[derive(Debug, Clone, Copy, Default)]
struct Contact {
    /// Whether it is a peer on the attacker's side of the partition.
    is_peer: bool,
    /// The last block carried to it, which its events may not show yet.
    carried: Option<BlockId>,
}

/// Drives the strategy of one node during a run.
pub(super) struct Attacker<'a> {
    role: &'a Role,
    /// `None` until the run has started.
    strategy: Option<Strategy>,
    /// Indexed by node number.
    contacts: Vec<Contact>,
    /// The last block that it has published, which a peer behind a partition has missed.
    published: Option<BlockId>,
    /// The blocks of one transfer, kept only to save an allocation.
    missing: Vec<BlockId>,
}

impl<'a> Attacker<'a> {
    pub(super) fn new(role: &'a Role) -> Self {
        let highest_node = role.peers.iter().copied().fold(role.node, usize::max);
        let mut contacts = vec![Contact::default(); highest_node + 1];
        for peer in role.peers.iter() {
            contacts[*peer].is_peer = true;
        }
        Self { role, strategy: None, contacts, published: None, missing: Vec::new() }
    }

    /// Passes a sighting to the strategy, and carries out its move. `seen` must already include the
    /// sighting. Returns the outcome of a double-spend attempt (a trial) if one has ended.
    pub(super) fn react(
        &mut self,
        backend: &mut dyn Backend,
        sighting: Sighting,
        seen: &Observations,
    ) -> Result<Option<Trial>, LabError> {
        let Some(strategy) = &mut self.strategy else {
            return Ok(None);
        };
        let is_peer = |node: usize| self.contacts.get(node).is_some_and(|contact| contact.is_peer);
        // `source` is the peer that is known to have the block.
        let (cause, block, source) = match sighting {
            Sighting::Found { block, miner } if miner == self.role.node => {
                (Cause::Found, block, None)
            }
            Sighting::Learned { block, node } if node == self.role.node => {
                (Cause::Public, block, None)
            }
            // A linked attacker hears of public blocks through `Learned`. No peer sends it its own
            // block back, so it uses a peer's tip only to see that its published block was
            // accepted.
            Sighting::Tip { block, .. } if self.role.is_linked && self.published != Some(block) => {
                return Ok(None);
            }
            Sighting::Tip { block, node } if is_peer(node) => (Cause::Public, block, Some(node)),
            _ => return Ok(None),
        };
        if !strategy.see(&seen.tree, cause, block) {
            return Ok(None);
        }

        let clock = Clock {
            time: backend.now() - seen.started.unwrap_or_default(),
            is_stopping: &|| backend.is_stopping(),
        };
        let next_move = strategy.decide(&seen.tree, cause, clock)?;
        let trial = strategy.take_trial();
        match next_move {
            Some(Move::Publish(block)) => self.publish(backend, block, seen)?,
            Some(Move::Answer { block, rival }) => {
                self.publish(backend, block, seen)?;
                backend.tie(seen.hash(block), seen.hash(rival));
            }
            Some(Move::Adopt(block)) => self.adopt(backend, block, source, seen)?,
            None => {}
        }
        Ok(trial)
    }

    /// Limits the peers to the attacker's side of the present partition, and exchanges the best blocks
    /// with them, as nodes do when a link opens. Returns the trial that this ended, if any.
    pub(super) fn follow_partition(
        &mut self,
        backend: &mut dyn Backend,
        seen: &Observations,
    ) -> Result<Option<Trial>, LabError> {
        let role = self.role;
        if role.is_linked {
            return Ok(None);
        }

        let side: Option<BTreeSet<_>> = seen
            .network
            .groups
            .iter()
            .find(|side| side.contains(&role.node))
            .map(|side| side.iter().collect());
        for peer in role.peers.iter() {
            self.contacts[*peer].is_peer = side.as_ref().is_none_or(|side| side.contains(peer));
        }

        if let Some(block) = self.published.filter(|block| seen.tree.has(*block)) {
            self.publish(backend, block, seen)?;
        }
        match self.best_public(seen) {
            Some((block, node)) => self.react(backend, Sighting::Tip { block, node }, seen),
            None => Ok(None),
        }
    }

    /// The peers that no partition separates from the attacker.
    fn peers(&self) -> impl Iterator<Item = usize> {
        self.role.peers.iter().copied().filter(|peer| self.contacts[*peer].is_peer)
    }

    /// The earliest of the peers' tips with the most work, and a peer that has it.
    fn best_public(&self, seen: &Observations) -> Option<(BlockId, usize)> {
        let tips = self.peers().filter_map(|peer| Some((seen.tip(peer)?, peer)));
        tips.max_by_key(|(tip, _)| (seen.tree.work(*tip), Reverse(*tip)))
    }

    /// Starts the strategy at the best public tip. Also hands the attacker the blocks that were
    /// mined before the run to fund the wallets, since it has no link over which to get them.
    pub(super) fn start(
        &mut self,
        config: &LabConfig,
        backend: &mut dyn Backend,
        seen: &Observations,
    ) -> Result<(), LabError> {
        let Some((tip, _)) = self.best_public(seen) else {
            return Err(LabError::invalid("the attacker's peers have reported no tip"));
        };
        let node = &config.nodes[self.role.node - 1];
        let info = NodeInfo {
            name: node.name.clone(),
            share: node.share,
            gamma: config.model.known_gamma(),
            seed: config.seed,
            backend: config.backend,
        };
        self.strategy = Some(Strategy::new(&self.role.kind, &info, tip)?);
        self.adopt(backend, tip, None, seen)
    }

    /// The block that the strategy would publish if the run ended now.
    pub(super) fn last_block(&self, seen: &Observations) -> Option<BlockId> {
        // Without a peer, there is nobody to publish to.
        self.peers().next()?;
        self.strategy.as_ref()?.finish(&seen.tree)
    }

    /// Makes the strategy's last move, once mining has stopped.
    pub(super) fn finish(
        &mut self,
        backend: &mut dyn Backend,
        seen: &Observations,
    ) -> Result<(), LabError> {
        match self.last_block(seen) {
            Some(block) => self.publish(backend, block, seen),
            None => Ok(()),
        }
    }

    /// Hands `block` and its missing ancestors to every peer that the attacker can reach.
    fn publish(
        &mut self,
        backend: &mut dyn Backend,
        block: BlockId,
        seen: &Observations,
    ) -> Result<(), LabError> {
        let role = self.role;
        self.published = Some(block);
        if role.is_linked {
            // A transfer from a linked attacker to itself tells the simulator to release the block.
            return backend.carry(seen.hash(block), role.node, role.node);
        }
        for peer in role.peers.iter() {
            if self.contacts[*peer].is_peer {
                tolerate_outage(self.carry(backend, block, role.node, *peer, seen), *peer)?;
            }
        }
        Ok(())
    }

    /// Fetches `block` from `source`, or from any peer that has it.
    fn adopt(
        &mut self,
        backend: &mut dyn Backend,
        block: BlockId,
        source: Option<usize>,
        seen: &Observations,
    ) -> Result<(), LabError> {
        self.published = None;
        if self.role.is_linked {
            return backend.carry(seen.hash(block), self.role.node, self.role.node);
        }
        let has_block =
            |peer: &usize| seen.tip(*peer).is_some_and(|tip| seen.tree.contains(tip, block));
        match source.or_else(|| self.peers().find(has_block)) {
            Some(peer) => {
                tolerate_outage(self.carry(backend, block, peer, self.role.node, seen), peer)
            }
            None => Ok(()),
        }
    }

    /// Hands `block` to node `to`, after the ancestors that the node is not known to have.
    fn carry(
        &mut self,
        backend: &mut dyn Backend,
        block: BlockId,
        from: usize,
        to: usize,
        seen: &Observations,
    ) -> Result<(), LabError> {
        let tree = &seen.tree;
        let known_blocks = seen.tip(to).into_iter().chain(self.contacts[to].carried);
        let missing_count = known_blocks.map(|known| tree.branch_length(block, known)).min();
        self.missing.clear();
        self.missing.extend(tree.chain(block).take(missing_count.unwrap_or(0)));
        for missing in self.missing.iter().rev() {
            backend.carry(seen.hash(*missing), from, to)?;
        }
        self.contacts[to].carried = Some(block);
        Ok(())
    }
}

/// Ignores the error of a transfer that failed because `peer` is down, since a peer may be stopped
/// during a run. The next transfer includes the blocks that it has missed.
fn tolerate_outage(result: Result<(), LabError>, peer: usize) -> Result<(), LabError> {
    match result {
        Err(LabError::NodeDown(node) | LabError::Rpc { node, .. }) if node == peer => Ok(()),
        other => other,
    }
}
