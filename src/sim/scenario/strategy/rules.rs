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

/// Why a table cannot be played. Each index is that of a rule.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    NoRule(Situation),
    /// With what the rule's choice needs.
    Impossible(usize, Situation, &'static str),
    Unused(usize),
}

pub(super) fn first_match(rules: &[Rule], now: Situation) -> Option<usize> {
    rules.iter().position(|rule| {
        rule.lead.contains(&now.lead())
            && rule.public.contains(&now.public.into())
            && rule.private.contains(&now.private.into())
            && rule.event.is_none_or(|event| event == now.event)
            && rule.tie.is_none_or(|tie| tie == now.tie)
    })
}

/// Tries the table in every situation that its numbers distinguish, the simplest first.
pub(crate) fn check(rules: &[Rule]) -> Result<(), Fault> {
    let ranges = (rules.iter()).flat_map(|rule| [&rule.private, &rule.public, &rule.lead]);
    let bounds = ranges.flat_map(|range| [range.start(), range.end()].map(|at| at.unsigned_abs()));
    let largest = bounds.filter(|bound| *bound < u64::from(u32::MAX)).max();
    let longest = 2 * (largest.unwrap_or(0) as u32 + 1);
    let mut is_used = vec![false; rules.len()];
    let mut situations = Vec::new();
    for (private, public) in itertools::iproduct!(0..=longest, 0..=longest) {
        let causes = [
            (Cause::Public, false, public > 0),
            (Cause::Found, false, private + public > 0),
            (Cause::Found, true, public > 0 && private > public),
        ];
        for (event, tie, _) in causes.into_iter().filter(|(.., can_occur)| *can_occur) {
            situations.push(Situation { event, private, public, tie });
        }
    }
    // A block that adds nothing to `private` has far less work than the public ones, which is rare.
    situations.sort_by_key(|now| {
        (now.event == Cause::Found && now.private == 0, now.private + now.public)
    });
    for now in situations {
        let index = first_match(rules, now).ok_or(Fault::NoRule(now))?;
        if let Some(need) = now.forbids(rules[index].choice) {
            return Err(Fault::Impossible(index, now, need));
        }
        is_used[index] = true;
    }
    let unused = is_used.iter().position(|is_used| !is_used);
    unused.map_or(Ok(()), |index| Err(Fault::Unused(index)))
}
