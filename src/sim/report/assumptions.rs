//! What each theory (a formula's prediction for a measurement) assumes about a run. A measurement
//! gets its theory through `Conditions::attach`, which leaves the value out or adds a caveat if an
//! assumption fails.
//!
//! The thresholds keep a theory without a caveat within 1 % of the long-run value; `make calibrate`
//! tests that. γ is the fraction of the honest hash rate that builds on the attacker's block in a
//! tie.

use Assumption::{
    EqualDelays, EqualDifficulties, EqualWork, FixedDifficulty, FixedHashRates, FixedNetwork,
    KnownGamma, NoDelays, NoGivingUp, RandomFinds, ShortDelays,
};
use quarry_core::util::format;

use super::measurement::Measurement;
use super::theory::race_success;
use crate::model::action::Action;
use crate::model::chain::Retargeting;
use crate::model::config::{Relay, TieRule};
use crate::model::topology::Topology;
use crate::scenario::Scenario;
use crate::scenario::observations::Observations;
use crate::scenario::strategy::Kind;
use crate::scenario::tally::Tally;

/// The longest delays that count as short and as none, as fractions of the block time.
const SHORT_DELAY: f64 = 0.02;
const NO_DELAY: f64 = 0.001;
/// A γ, or a fraction of the successes that is lost by giving up, that does not matter.
const NEGLIGIBLE: f64 = 0.005;

/// A condition that a run must meet for a formula to apply.
#[derive(Debug, Clone, Copy)]
pub(super) enum Assumption {
    /// The miners find blocks by chance, according to their shares.
    RandomFinds,
    FixedHashRates,
    /// No step changes a miner or a link.
    FixedNetwork,
    FixedDifficulty,
    /// Branches of one length have the same work.
    EqualWork,
    /// All miners have the same difficulty at all times.
    EqualDifficulties,
    /// Every block takes the same time to every node.
    EqualDelays,
    ShortDelays,
    NoDelays,
    /// γ is given, or 0.
    KnownGamma,
    /// A double-spending attacker loses almost no successes by abandoning a race in which it is
    /// behind.
    NoGivingUp,
}

/// The assumptions for the mean block interval. The lists below are for a miner's share of the
/// blocks, the stale rate, the success of a double-spend race, an attacker's revenue, and γ.
pub(super) const OF_INTERVAL: &[Assumption] = &[RandomFinds, FixedHashRates, FixedDifficulty];
pub(super) const OF_SHARE: &[Assumption] = &[RandomFinds, FixedHashRates, EqualDifficulties];
pub(super) const OF_STALE_RATE: &[Assumption] =
    &[RandomFinds, FixedNetwork, FixedDifficulty, EqualDelays, ShortDelays];
pub(super) const OF_RACE: &[Assumption] =
    &[RandomFinds, FixedNetwork, EqualWork, NoGivingUp, NoDelays];
pub(super) const OF_REVENUE: &[Assumption] =
    &[RandomFinds, FixedNetwork, EqualWork, KnownGamma, NoDelays];
pub(super) const OF_GAMMA: &[Assumption] = &[FixedNetwork, EqualWork, NoDelays];

/// How a run departs from an assumption.
enum Departure {
    /// The theory says nothing about such a run.
    Total,
    /// The theory is still a point of reference. The text follows "assumes".
    Partial(String),
}

impl Departure {
    fn total_unless(holds: bool) -> Option<Self> {
        (!holds).then_some(Self::Total)
    }

    fn partial_unless(holds: bool, text: &str) -> Option<Self> {
        (!holds).then(|| Self::Partial(text.to_owned()))
    }
}

/// If a node follows the strategy `optimal`, returns the first assumption of that strategy that the
/// run violates. The text follows "assumes".
pub(super) fn unmet_by_optimal(scenario: &Scenario, seen: &Observations) -> Option<&'static str> {
    let model = &scenario.config.model;
    let roles = &scenario.attackers;
    let role = roles.iter().find(|role| matches!(role.kind, Kind::Optimal { .. }))?;
    // At γ = 0 the strategy starts no ties, so the run's ties do not show whether it could win any.
    // The delays decide instead: it could if some blocks arrive later than it can react.
    let slowest = seen.arrival_delays.quantile(1.0 - NEGLIGIBLE);
    let can_win_ties =
        slowest.is_some_and(|delay| role.is_linked || delay >= model.reaction.as_secs_f64());
    if model.known_gamma().is_none() && can_win_ties {
        Some("γ = 0 (the delays of this network can let an attacker win ties)")
    } else if model.ties == TieRule::Uniform {
        Some("that a late match wins no tie (with uniform ties it can)")
    } else if roles.len() > 1 {
        Some("a single attacker")
    } else if !scenario.is_steady() {
        Some("that no step changes the network")
    } else if scenario.config.retargeting == Retargeting::Quarry {
        Some("that all blocks have the same work")
    } else {
        None
    }
}

/// The conditions under which a run took place.
pub(super) struct Conditions<'a> {
    pub(super) scenario: &'a Scenario,
    pub(super) seen: &'a Observations,
    pub(super) tally: &'a Tally,
    /// In seconds.
    pub(super) block_time: f64,
}

impl Conditions<'_> {
    /// Gives a measurement the value of a theory, as far as its assumptions hold.
    pub(super) fn attach(
        &self,
        measurement: Measurement,
        assumptions: &[Assumption],
        theory: impl FnOnce() -> Option<f64>,
    ) -> Measurement {
        let mut unmet = Vec::new();
        for assumption in assumptions {
            match self.departure(*assumption) {
                Some(Departure::Total) => return measurement,
                Some(Departure::Partial(text)) => unmet.push(text),
                None => {}
            }
        }
        let theory = theory();
        let has_caveat = theory.is_some() && !unmet.is_empty();
        let caveat = has_caveat.then(|| format!("assumes {}", unmet.join(", and ")));
        Measurement { theory, caveat, ..measurement }
    }

    /// The seconds from a find until a peer on a default link mines on the block.
    pub(super) fn link_delay(&self) -> f64 {
        let config = &self.scenario.config;
        (config.link.latency + config.model.hop + config.model.validation).as_secs_f64()
    }

    /// The longer of the delays between honest nodes and of an attacker, as a fraction of the block
    /// time.
    fn relative_delay(&self) -> f64 {
        let model = &self.scenario.config.model;
        let of_attacker = (model.reaction + model.validation).as_secs_f64();
        self.seen.switch_delays.mean().unwrap_or(0.0).max(of_attacker) / self.block_time
    }

    /// Returns `None` if the run meets the assumption.
    fn departure(&self, assumption: Assumption) -> Option<Departure> {
        let scenario = self.scenario;
        let config = &scenario.config;
        match assumption {
            RandomFinds => Departure::partial_unless(
                scenario.given_finds.is_none(),
                "random finds with the scenario's shares and block time",
            ),
            FixedHashRates => Departure::total_unless(self.has_fixed_hash_rates()),
            FixedNetwork => Departure::total_unless(scenario.is_steady()),
            FixedDifficulty => Departure::total_unless(config.retargeting == Retargeting::None),
            EqualWork => Departure::total_unless(config.retargeting != Retargeting::Quarry),
            EqualDifficulties => Departure::partial_unless(
                self.has_equal_difficulties(),
                "one difficulty on all branches",
            ),
            EqualDelays => Departure::total_unless(self.has_equal_delays()),
            ShortDelays => Departure::partial_unless(
                self.link_delay() <= SHORT_DELAY * self.block_time,
                "a delay below 2 % of the block time",
            ),
            NoDelays if !config.model.linked_attackers.is_empty() => {
                Some(Departure::Partial("an attacker without the delays of links".to_owned()))
            }
            NoDelays => Departure::partial_unless(
                self.relative_delay() <= NO_DELAY,
                "delays below 0.1 % of the block time",
            ),
            KnownGamma => self.departure_from_known_gamma(),
            NoGivingUp => self.departure_by_giving_up(),
        }
    }

    fn has_fixed_hash_rates(&self) -> bool {
        self.scenario.actions().all(|action| {
            matches!(
                action,
                Action::Traffic { .. } | Action::Cut { .. } | Action::Heal { .. } | Action::Link(_)
            )
        })
    }

    /// Whether all branches have about the same difficulty at any time.
    fn has_equal_difficulties(&self) -> bool {
        let scenario = self.scenario;
        match scenario.config.retargeting {
            Retargeting::None => true,
            Retargeting::Bitcoin => scenario.is_steady(),
            Retargeting::Quarry => {
                scenario.is_steady()
                    && scenario.attackers.is_empty()
                    && self.relative_delay() <= SHORT_DELAY
            }
        }
    }

    /// Whether every block takes the same time to every node, which needs a full mesh of identical
    /// links. Jitter rules that out, and even shifts the mean, because data stays in order and the
    /// fastest path wins. With a limited bandwidth, the delay depends on the block's size.
    fn has_equal_delays(&self) -> bool {
        let config = &self.scenario.config;
        config.topology == Topology::Mesh
            && config.nodes.len() > 1
            && config.links.is_empty()
            && config.link.jitter.is_zero()
            && config.link.bandwidth.is_none()
            && config.placement.is_none()
            && config.model.relay == Relay::Flood
            && config.model.bandwidths.is_empty()
    }

    fn departure_from_known_gamma(&self) -> Option<Departure> {
        let model = &self.scenario.config.model;
        let roles = &self.scenario.attackers;
        if roles.iter().any(|role| matches!(role.kind, Kind::Optimal { .. })) {
            let unmet = unmet_by_optimal(self.scenario, self.seen)?;
            return Some(Departure::Partial(unmet.to_owned()));
        }
        if model.ties == TieRule::Uniform {
            // These strategies can also tie from behind, which only the uniform rule rewards.
            let ties_from_behind = roles
                .iter()
                .any(|role| matches!(role.kind, Kind::TrailStubborn { .. } | Kind::Rules(_)));
            return ties_from_behind.then_some(Departure::Total);
        }
        // Without any ties the measured γ is `None`, which compares as less than any value.
        let is_known =
            model.gamma.is_some() || self.tally.contests.gamma().value() <= Some(NEGLIGIBLE);
        Departure::partial_unless(is_known, "γ = 0 (the attacker has won ties)")
    }

    /// Describes the first race attacker that loses a noticeable part of its successes by giving
    /// up.
    fn departure_by_giving_up(&self) -> Option<Departure> {
        self.scenario.attackers.iter().find_map(|role| {
            let Kind::Race { confirmations, give_up } = role.kind else {
                return None;
            };
            let share = self.scenario.config.nodes[role.node - 1].share;
            let limited = race_success(share, confirmations, Some(give_up));
            let unlimited = race_success(share, confirmations, None);
            let text = format!(
                "an attacker who never gives up (with give_up = {give_up}, it is {} %)",
                format::significant(100.0 * limited, 1, 3)
            );
            Departure::partial_unless(limited >= (1.0 - NEGLIGIBLE) * unlimited, &text)
        })
    }
}
