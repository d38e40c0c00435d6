//! Selfish mining, after Eyal and Sirer, "Majority is not enough" (2014), and its variants, after
//! Nayak, Kumar, Miller and Shi, "Stubborn mining" (2016).
//!
//! Each function returns the choice of one strategy. The attacker's lead is the length of its
//! private chain minus that of the public chain, both counted from the fork. To match is to publish
//! enough blocks for a tie, and to override is to publish one block more.

use super::moves::{Cause, Choice, Situation};

/// The original strategy. It withholds its blocks, matches each public block, and overrides when
/// its lead is a single block. It adopts the public chain as soon as it is behind.
pub(super) const fn selfish(situation: Situation) -> Choice {
    match situation.lead() {
        ..=-1 => Choice::Adopt,
        _ if situation.public == 0 => Choice::Wait,
        // Either the attacker has found the block that decides a tie, or a public block has cut its
        // lead to one. Waiting any longer would put its blocks at risk.
        1 => Choice::Override,
        _ => Choice::Match,
    }
}

/// Like `selfish`, but when a public block cuts its lead to one, it matches instead of overriding.
pub(super) const fn lead_stubborn(situation: Situation) -> Choice {
    match (selfish(situation), situation.event) {
        (Choice::Override, Cause::Public) => Choice::Match,
        (choice, _) => choice,
    }
}

/// Like `lead_stubborn`, but it also withholds the block that would decide a tie. It therefore
/// never overrides.
pub(super) const fn equal_fork_stubborn(situation: Situation) -> Choice {
    match selfish(situation) {
        Choice::Override => Choice::Match,
        choice => choice,
    }
}

/// Like `selfish`, but it keeps mining on its own blocks until it is `give_up` blocks behind.
pub(super) const fn trail_stubborn(situation: Situation, give_up: u32) -> Choice {
    match selfish(situation) {
        Choice::Adopt if situation.private > 0 && -situation.lead() < give_up as i64 => {
            Choice::Wait
        }
        choice => choice,
    }
}
