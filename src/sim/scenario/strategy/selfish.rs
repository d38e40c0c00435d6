//! Selfish mining, after Eyal and Sirer, "Majority is not enough" (2014), and its variants, after
//! Nayak, Kumar, Miller and Shi, "Stubborn mining" (2016).

use super::moves::{Cause, Choice, Situation};

pub(super) const fn selfish(now: Situation) -> Choice {
    match (now.lead(), now.event) {
        (..=-1, _) => Choice::Adopt,
        _ if now.public == 0 => Choice::Wait,
        // A block that decides a tie, or the last lead that is safe.
        (1, _) => Choice::Override,
        _ => Choice::Match,
    }
}

/// Only matches when its lead has shrunk to one block, and so risks a tie.
pub(super) const fn lead_stubborn(now: Situation) -> Choice {
    match (selfish(now), now.event) {
        (Choice::Override, Cause::Public) => Choice::Match,
        (choice, _) => choice,
    }
}

/// Also withholds the block that would decide a tie, so it never overrides.
pub(super) const fn equal_fork_stubborn(now: Situation) -> Choice {
    match selfish(now) {
        Choice::Override => Choice::Match,
        choice => choice,
    }
}

/// Goes on mining on its own blocks until it is `give_up` behind.
pub(super) const fn trail_stubborn(now: Situation, give_up: u32) -> Choice {
    match selfish(now) {
        Choice::Adopt if now.private > 0 && -now.lead() < give_up as i64 => Choice::Wait,
        choice => choice,
    }
}
