//! Selfish mining, after Eyal and Sirer, "Majority is not enough" (2014).

use super::moves::{Move, Tips};
use crate::lab::model::tree::Tree;

pub(super) fn on_found(tree: &Tree, tips: Tips) -> Option<Move> {
    let publishes = match tips.lead(tree) {
        // An honest block came just before this one, which can now only force a tie.
        0 => true,
        // The block decides a tie. On top of the public chain it is a lead to keep.
        1 => tree.parent(tips.private) != Some(tips.public),
        _ => false,
    };
    publishes.then_some(Move::Publish(tips.private))
}

pub(super) fn on_public(tree: &Tree, tips: &mut Tips) -> Option<Move> {
    if tree.contains(tips.private, tips.public) {
        return None;
    }
    match tips.lead(tree) {
        ..0 => Some(tips.adopt()),
        // Force a tie, or win while the lead is still safe.
        0 | 1 => Some(Move::Publish(tips.private)),
        _ => tree
            .ancestor(tips.private, tree.height(tips.public))
            .map(Move::Publish),
    }
}
