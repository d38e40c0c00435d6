//! A mining strategy that a scenario gives as an ordered table of rules. The first rule whose
//! conditions all hold decides what the attacker does.

use std::ops::RangeInclusive;

use super::moves::{Cause, Choice, Situation};

/// The largest number in a rule. It bounds the situations that `check` has to try.
pub(crate) const MAX_BOUND: i64 = 100;
/// The range of a condition that a rule omits.
pub(crate) const ANY: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// One rule: the attacker makes `choice` if the `Situation` agrees with all other fields. A field
/// that is `None` or `ANY` agrees with every situation.
#[derive(Debug, Clone)]
pub struct Rule {
    pub event: Option<Cause>,
    /// The length of the attacker's chain since the fork.
    pub(crate) private: RangeInclusive<i64>,
    /// The length of the public chain since the fork.
    pub(crate) public: RangeInclusive<i64>,
    /// The private length minus the public length.
    pub(crate) lead: RangeInclusive<i64>,
    /// Whether the attacker has published a block that ties with the public tip.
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

/// Returns the index of the first rule that applies in `situation`.
pub(super) fn first_match(rules: &[Rule], situation: Situation) -> Option<usize> {
    rules.iter().position(|rule| {
        rule.lead.contains(&situation.lead())
            && rule.public.contains(&situation.public.into())
            && rule.private.contains(&situation.private.into())
            && rule.event.is_none_or(|event| event == situation.event)
            && rule.tie.is_none_or(|tie| tie == situation.tie)
    })
}

/// Checks that every situation has a rule with a possible choice, and that every rule is used.
pub(crate) fn check(rules: &[Rule]) -> Result<(), TableError> {
    // The rules treat all values beyond their largest bound alike. Twice the first such value lets
    // the shorter chain and the lead exceed the bound at the same time.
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
        // An open end is `i64::MIN` or `i64::MAX`, which does not fit and is thus skipped.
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
        // A found block leaves `private` at 0 only if it has far less work than the public blocks.
        // That is rare, so such a situation makes a poor example in an error message.
        let is_rare = situation.event == Cause::Found && situation.private == 0;
        (is_rare, situation.private + situation.public)
    });
    situations
}
