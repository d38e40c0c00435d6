//! Generates forks in varying delivery orders, invalid blocks and duplicate submissions.

use std::rc::Rc;

use quarry_core::primitives::BlockHash;

use super::Generator;
use crate::factory::finish;
use crate::harness::{Divergence, Outcome};
use crate::mutations::{self, Core, How, Mutation, Stage};
use crate::view::{Spend, View};

impl Generator {
    /// Forks below the tip with a branch that wins, ties or loses, and may contain an invalid
    /// block. Delivers it in order, shuffled, or headers first.
    pub(super) fn fork(&mut self) -> Result<(), Divergence> {
        let tip = self.current();
        let deepest = self.shape.depth.min(tip.height as usize - 1);
        let depth = match self.rng.below(3) {
            0 => 1,
            1 => 1 + self.rng.below(deepest.min(6)),
            _ => 1 + self.rng.below(deepest),
        };
        let length = match self.rng.below(10) {
            0 => depth.saturating_sub(1).max(1),
            1..=2 => depth,
            3 => depth + 2,
            _ => depth + 1,
        };
        let active = self.harness.model.active();
        let base = BlockHash::from_bytes(active[active.len() - 1 - depth]);
        let stale: Vec<Spend> = active[active.len() - depth..]
            .iter()
            .flat_map(|hash| self.made[&BlockHash::from_bytes(*hash)].payments.clone())
            .collect();
        let invalid_at = match self.rng.below(8) {
            0 => Some(1),
            1 => Some(length - 1),
            _ => None,
        };
        let mut view = self.view_at(base);
        let mut stale = stale.chunks(stale.len().div_ceil(length).max(1));
        let mut branch = Vec::new();
        for place in 0..length {
            let invalid_block =
                (invalid_at == Some(place)).then(|| self.invalid_block(&mut view)).flatten();
            let hash = invalid_block.unwrap_or_else(|| {
                let reuse = stale.next().unwrap_or_default().to_vec();
                self.make(&mut view, &reuse)
            });
            branch.push(hash);
        }
        // Sometimes add a competing sibling of the last block.
        if self.rng.chance(15) && length > 1 {
            let mut beside = self.view_at(branch[length - 2]);
            branch.push(self.make(&mut beside, &[]));
        }
        self.deliver(&branch)
    }

    /// Builds a branch block that fails only when it is connected. The view treats it as neither
    /// spending nor creating coins.
    fn invalid_block(&mut self, view: &mut View) -> Option<BlockHash> {
        let late: Vec<Mutation> = self
            .block_mutations
            .iter()
            .filter(|mutation| {
                matches!(mutation.how, How::Block(Stage::Connected, _))
                    && mutation.core != Core::Accepts
            })
            .copied()
            .collect();
        let mutation = late[self.rng.below(late.len())];
        let How::Block(_, make) = mutation.how else {
            return None;
        };
        let before = view.clone();
        let (mut draft, mut ctx) = mutations::draft(&mut self.factory, &before, &mut self.rng)?;
        if !make(&mut draft, &mut ctx) {
            return None;
        }
        self.harness.coverage.mutations += 1;
        finish(&mut draft.block);
        let hash = self.keep(&before, view, &draft.block, Vec::new());
        let made = self.made.get_mut(&hash).and_then(Rc::get_mut).expect("just made");
        made.created.clear();
        Some(hash)
    }

    fn deliver(&mut self, branch: &[BlockHash]) -> Result<(), Divergence> {
        let mut shuffled = branch.to_vec();
        match self.rng.below(5) {
            // Shuffled: blocks that precede their parent are rejected, and resubmitted below.
            0 => {
                self.rng.shuffle(&mut shuffled);
                for hash in &shuffled {
                    self.feed(hash)?;
                }
            }
            // Headers first, then bodies in random order.
            1 => {
                for hash in branch {
                    self.harness.header(self.made[hash].raw[..80].to_vec())?;
                }
                self.rng.shuffle(&mut shuffled);
                for hash in &shuffled {
                    self.feed(hash)?;
                }
            }
            _ => {}
        }
        for hash in branch {
            self.feed(hash)?;
        }
        Ok(())
    }

    /// Submits a block with one random mutation at the tip.
    pub(super) fn mutation(&mut self) -> Result<(), Divergence> {
        let mutation = self.block_mutations[self.rng.below(self.block_mutations.len())];
        if self.try_mutation(&mutation)? && mutation.core == Core::Accepts {
            // Only Bitcoin Core accepted the block. Two valid blocks reorg it back to the common
            // chain.
            self.grow(2)?;
        }
        Ok(())
    }

    /// Submits a mutated block at the tip. Returns false if the mutation is not applicable there.
    ///
    /// # Errors
    /// If the implementations diverge.
    pub fn try_mutation(&mut self, mutation: &Mutation) -> Result<bool, Divergence> {
        let (How::Block(_, make) | How::Heavy(make)) = mutation.how else {
            return Ok(false);
        };
        let view = self.current();
        let Some((mut draft, mut ctx)) = mutations::draft(&mut self.factory, &view, &mut self.rng)
        else {
            return Ok(false);
        };
        if !make(&mut draft, &mut ctx) {
            return Ok(false);
        }
        mutation.run(&mut self.harness, draft.into_bytes(), &self.factory)?;
        Ok(true)
    }

    /// Puts an invalid block at the start of a side branch. It is stored without being connected,
    /// and must be detected when the branch's third block triggers a reorg.
    ///
    /// ```text
    /// base ── a ── tip
    ///    └── invalid ── b ── c
    /// ```
    ///
    /// # Errors
    /// If the implementations diverge.
    ///
    /// # Panics
    /// If the mutation is not applicable at this point of the chain.
    pub fn mutate_side_branch(&mut self, mutation: &Mutation) -> Result<(), Divergence> {
        let How::Block(Stage::Connected, make) = mutation.how else {
            return Ok(());
        };
        let base = self.current();
        self.grow(2)?;
        let tip = self.harness.model.tip();
        let found = (0..50).find_map(|_| {
            let (mut draft, mut ctx) = mutations::draft(&mut self.factory, &base, &mut self.rng)?;
            make(&mut draft, &mut ctx).then_some(draft)
        });
        let invalid_block = self.adopt(&base, found.expect("the mutation is applicable"));
        let mut branch = vec![invalid_block.hash()];
        for _ in 0..2 {
            let mut view = self.view_at(branch[branch.len() - 1]);
            branch.push(self.make(&mut view, &[]));
        }
        let last = branch.pop().expect("three blocks");
        for hash in branch {
            self.feed_valid(&hash)?;
        }
        if mutation.core == Core::Accepts {
            let raw = self.made[&last].raw.clone();
            self.harness.restricted(raw, &self.factory.signed)?;
        } else if self.feed(&last)? == Outcome::Accepted {
            return Err(Divergence("the invalid branch became active".into()));
        }
        if self.harness.model.tip() != tip {
            return Err(Divergence("the old tip was not restored".into()));
        }
        Ok(())
    }

    /// Resubmits an earlier block, valid or not, and sometimes a new child of a recent block.
    pub(super) fn repeat(&mut self) -> Result<(), Divergence> {
        let old = self.order[self.rng.below(self.order.len())];
        self.feed(&old)?;
        if self.rng.chance(30) {
            let recent =
                self.order[self.order.len() - 1 - self.rng.below(self.order.len().min(20))];
            let mut view = self.view_at(recent);
            let child = self.make(&mut view, &[]);
            self.feed(&child)?;
        }
        Ok(())
    }
}
