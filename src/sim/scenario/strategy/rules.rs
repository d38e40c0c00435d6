//! A strategy as an ordered table, in which the first rule that fits decides.

use std::ops::RangeInclusive;

use super::moves::{Cause, Choice, Situation};

/// The largest number in a rule. It bounds the situations that the check has to try.
pub(crate) const MAX_BOUND: i64 = 100;
pub(crate) const ANY: RangeInclusive<i64> = i64::MIN..=i64::MAX;

#[derive(Debug, Clone)]
pub struct Rule {
    pub event: Option<Cause>,
    pub(crate) private: RangeInclusive<i64>,
    pub(crate) public: RangeInclusive<i64>,
    pub(crate) lead: RangeInclusive<i64>,
    pub(crate) tie: Option<bool>,
    pub(crate) choice: Choice,
}

/// Why a table cannot be played.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TableError {
    /// No rule applies in this situation.
    NoRule(Situation),
    /// The rule at `index` applies in a situation that lacks what its choice needs.
    Impossible { index: usize, situation: Situation, need: &'static str },
    /// The rule at `index` never applies.
    Unused { index: usize },
}

pub(super) fn first_match(rules: &[Rule], situation: Situation) -> Option<usize> {
    rules.iter().position(|rule| {
        rule.lead.contains(&situation.lead())
            && rule.public.contains(&situation.public.into())
            && rule.private.contains(&situation.private.into())
            && rule.event.is_none_or(|event| event == situation.event)
            && rule.tie.is_none_or(|tie| tie == situation.tie)
    })
}

/// Tries the table in every situation that its numbers distinguish.
pub(crate) fn check(rules: &[Rule]) -> Result<(), TableError> {
    let max_length = 2 * (largest_bound(rules) + 1);
    let mut is_used = vec![false; rules.len()];
    for situation in situations(max_length) {
        let index = first_match(rules, situation).ok_or(TableError::NoRule(situation))?;
        if let Some(need) = situation.forbids(rules[index].choice) {
            return Err(TableError::Impossible { index, situation, need });
        }
        is_used[index] = true;
    }
    match is_used.iter().position(|is_used| !is_used) {
        Some(index) => Err(TableError::Unused { index }),
        None => Ok(()),
    }
}

/// The largest absolute value that the rules name. The open end of a range does not count.
fn largest_bound(rules: &[Rule]) -> u32 {
    rules
        .iter()
        .flat_map(|rule| [&rule.private, &rule.public, &rule.lead])
        .flat_map(|range| [range.start(), range.end()])
        .filter_map(|bound| u32::try_from(bound.unsigned_abs()).ok())
        .max()
        .unwrap_or(0)
}

/// All situations that can occur with chains of up to `max_length` blocks, the simplest first.
fn situations(max_length: u32) -> Vec<Situation> {
    let mut situations = Vec::new();
    for (private, public) in itertools::iproduct!(0..=max_length, 0..=max_length) {
        if public > 0 {
            situations.push(Situation { event: Cause::Public, private, public, tie: false });
        }
        if private + public > 0 {
            situations.push(Situation { event: Cause::Found, private, public, tie: false });
        }
        if public > 0 && private > public {
            situations.push(Situation { event: Cause::Found, private, public, tie: true });
        }
    }
    situations.sort_by_key(|situation| {
        // A block that adds nothing to `private` has far less work than the public ones, which is rare.
        let is_rare = situation.event == Cause::Found && situation.private == 0;
        (is_rare, situation.private + situation.public)
    });
    situations
}
