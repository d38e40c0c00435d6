//! Selfish mining, after Eyal and Sirer, "Majority is not enough" (2014), and its variants, after
//! Nayak, Kumar, Miller and Shi, "Stubborn mining" (2016).

use super::moves::{Cause, Choice, Situation};

pub(super) const fn selfish(situation: Situation) -> Choice {
    match situation.lead() {
        ..=-1 => Choice::Adopt,
        _ if situation.public == 0 => Choice::Wait,
        // The attacker has decided a tie, or its lead has shrunk to the last block that is safe.
        1 => Choice::Override,
        _ => Choice::Match,
    }
}

/// Only matches when its lead has shrunk to one block, and so risks a tie.
pub(super) const fn lead_stubborn(situation: Situation) -> Choice {
    match (selfish(situation), situation.event) {
        (Choice::Override, Cause::Public) => Choice::Match,
        (choice, _) => choice,
    }
}

/// Also withholds the block that would decide a tie, so it never overrides.
pub(super) const fn equal_fork_stubborn(situation: Situation) -> Choice {
    match selfish(situation) {
        Choice::Override => Choice::Match,
        choice => choice,
    }
}

/// Goes on mining on its own blocks until it is `give_up` behind.
pub(super) const fn trail_stubborn(situation: Situation, give_up: u32) -> Choice {
    match selfish(situation) {
        Choice::Adopt if situation.private > 0 && -situation.lead() < give_up as i64 => {
            Choice::Wait
        }
        choice => choice,
    }
}
