//! Runs a mining strategy, by having the back end carry blocks to and from the attacker's node.

use std::collections::HashMap;

use super::observations::Observations;
use super::strategy::{Kind, Move, Strategy, Trial};
use super::tree::BlockId;
use crate::lab::error::LabError;
use crate::lab::model::backend::Backend;
use crate::lab::model::event::Event;

/// The node that follows a strategy.
#[derive(Debug, Clone)]
pub(crate) struct Role {
    pub(crate) node: usize,
    pub(crate) kind: Kind,
    /// The nodes whose blocks it sees, and to which it hands its own, without a link's delay.
    pub(super) peers: Vec<usize>,
}

pub(super) struct Attacker<'a> {
    role: &'a Role,
    /// `None` until the run has started.
    strategy: Option<Strategy>,
    /// The last block carried to each node, which its events may not show yet.
    carried: HashMap<usize, BlockId>,
}

impl<'a> Attacker<'a> {
    pub(super) fn new(role: &'a Role) -> Self {
        Self {
            role,
            strategy: None,
            carried: HashMap::new(),
        }
    }

    /// Reacts to an event that `seen` already includes. Returns the trial that it ended, if any.
    pub(super) fn on_event(
        &mut self,
        backend: &mut dyn Backend,
        event: &Event,
        seen: &Observations,
    ) -> Result<Option<Trial>, LabError> {
        let own = self.role.node;
        let Some(strategy) = &mut self.strategy else {
            if let Event::Started = event {
                self.start(backend, seen)?;
            }
            return Ok(None);
        };
        let (next, source) = match event {
            Event::BlockSeen {
                hash,
                node,
                mined: true,
            } if *node == own => (
                seen.id(hash)
                    .and_then(|block| strategy.on_found(&seen.tree, block)),
                None,
            ),
            Event::Tip { hash, node, .. } if self.role.peers.contains(node) => (
                seen.id(hash)
                    .and_then(|tip| strategy.on_public(&seen.tree, tip)),
                Some(*node),
            ),
            _ => return Ok(None),
        };
        let trial = strategy.take_trial();
        match next {
            Some(Move::Publish(block)) => self.publish(backend, block, seen)?,
            Some(Move::Adopt(block)) => self.adopt(backend, block, source, seen)?,
            None => {}
        }
        Ok(trial)
    }

    /// Hands the funding blocks to the attacker, which has no link over which to get them.
    fn start(&mut self, backend: &mut dyn Backend, seen: &Observations) -> Result<(), LabError> {
        let tips = self
            .role
            .peers
            .iter()
            .filter_map(|peer| seen.node(*peer)?.tip);
        let tip = tips.max_by_key(|tip| seen.tree.height(*tip));
        let tip =
            tip.ok_or_else(|| LabError::invalid("the attacker's peers have reported no tip"))?;
        self.strategy = Some(Strategy::new(self.role.kind, tip));
        self.adopt(backend, tip, None, seen)
    }

    /// Makes the strategy's last move, once mining has stopped.
    pub(super) fn finish(
        &mut self,
        backend: &mut dyn Backend,
        seen: &Observations,
    ) -> Result<(), LabError> {
        match self
            .strategy
            .as_ref()
            .and_then(|strategy| strategy.finish(&seen.tree))
        {
            Some(block) => self.publish(backend, block, seen),
            None => Ok(()),
        }
    }

    fn publish(
        &mut self,
        backend: &mut dyn Backend,
        block: BlockId,
        seen: &Observations,
    ) -> Result<(), LabError> {
        let role = self.role;
        for peer in &role.peers {
            tolerate_outage(self.carry(backend, block, role.node, *peer, seen), *peer)?;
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
        let has_block = |peer: &usize| {
            let tip = seen.node(*peer).and_then(|node| node.tip);
            tip.is_some_and(|tip| seen.tree.contains(tip, block))
        };
        match source.or_else(|| self.role.peers.iter().copied().find(has_block)) {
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
        let tip = seen.node(to).and_then(|node| node.tip);
        let known = tip.into_iter().chain(self.carried.get(&to).copied());
        let branches = known.map(|known| seen.tree.branch(block, known).collect::<Vec<_>>());
        for missing in branches
            .min_by_key(Vec::len)
            .unwrap_or_default()
            .iter()
            .rev()
        {
            backend.carry(seen.blocks[*missing].hash, from, to)?;
        }
        self.carried.insert(to, block);
        Ok(())
    }
}

/// A peer may be stopped during a run. The next transfer includes the blocks that this one missed.
fn tolerate_outage(result: Result<(), LabError>, peer: usize) -> Result<(), LabError> {
    match result {
        Err(LabError::NodeDown(node) | LabError::Rpc { node, .. }) if node == peer => Ok(()),
        other => other,
    }
}
