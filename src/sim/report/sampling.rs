//! Derives the `Uncertainty` of a run's measurements from its cycles and its retargeting.
//!
//! A find is the discovery of a block, stale or not. A cycle is the time between two moments at
//! which all miners agree on the tip. `docs/reference/statistics.md` describes the corrections.

use std::f64::consts::LN_2;

use quarry_core::consensus::Retarget;

use super::measurement::Measurement;
use super::theory;
use super::uncertainty::Uncertainty;
use crate::model::chain::{BITCOIN_PERIOD, Retargeting};
use crate::scenario::Scenario;
use crate::scenario::earnings::Phase;
use crate::scenario::observations::Observations;
use crate::scenario::tally::Tally;
use crate::statistics::Sample;

/// A run is most likely to end in a long cycle. By the Cauchy-Schwarz inequality, leaving that
/// cycle out biases any ratio by at most [`Sample::cycle_weight`] standard errors. This is the part
/// of that bound with which the intervals keep their level in `make calibrate`.
const END_BIAS: f64 = 0.5;
/// The number of blocks between two of Bitcoin's retargets.
const PERIOD: f64 = BITCOIN_PERIOD as f64;

/// How one run has sampled its scenario.
pub(super) struct Sampling<'a> {
    scenario: &'a Scenario,
    tally: &'a Tally,
    /// The number of blocks that were found. It is at least 1.
    finds: f64,
    /// The number of blocks in the main chain. It is at least 1.
    main_blocks: f64,
    /// The number of blocks that are stale because of delays, and not because of an attacker.
    natural_stale: f64,
    /// The bias that ending the run in the middle of a cycle can cause, in standard errors.
    end_bias: f64,
    /// Why the run is too short for the long leads of a block-withholding attacker, if it is.
    too_short: Option<String>,
}

/// The squared standard error of a sample, as a fraction of the square of `value`.
fn relative_variance(sample: &Sample, value: f64) -> Option<f64> {
    (value > 0.0).then_some((sample.standard_error()? / value).powi(2))
}

/// Says why a run of `finds` blocks is too short for an attacker with the share `alpha`, if it is.
pub(crate) fn too_short(alpha: f64, finds: usize) -> Option<String> {
    match theory::selfish_min_blocks(alpha) {
        Some(least) if finds >= least => None,
        Some(least) => Some(format!(
            "At this share, each run needs {least} blocks. A shorter run tends to miss the \
             long leads, so its interval is too narrow."
        )),
        None => Some(
            "With as much hash rate as the honest miners, a lead need never end, so no run \
             is long enough."
                .to_owned(),
        ),
    }
}

impl<'a> Sampling<'a> {
    pub(super) fn new(scenario: &'a Scenario, seen: &Observations, tally: &'a Tally) -> Self {
        let mut honest_share = 1.0;
        let mut largest_share = 0.0_f64;
        for role in &scenario.attackers {
            let share = scenario.config.nodes[role.node - 1].share;
            honest_share -= share;
            if !role.kind.is_race() {
                largest_share = largest_share.max(share);
            }
        }
        // The strongest withholding attacker competes only with the honest miners, because only
        // their blocks shorten its lead. So its effective share leaves out the other attackers.
        let alpha = (largest_share > 0.0).then(|| largest_share / (largest_share + honest_share));
        let ends_with_cycle = scenario.attackers.len() == 1 && scenario.ends_at_trial(seen.trials);
        // If the scenario's steps change the network and nobody attacks, the long cycles are
        // partitions. The steps and not chance decide when those end, so the end of the run causes
        // no bias.
        let is_scripted = !scenario.is_steady() && scenario.attackers.is_empty();
        Self {
            scenario,
            tally,
            finds: seen.found.max(1) as f64,
            main_blocks: tally.main_chain_blocks(None).max(1) as f64,
            natural_stale: if scenario.attackers.is_empty() {
                seen.stale_blocks() as f64
            } else {
                tally.contests.late_honest as f64
            },
            end_bias: if ends_with_cycle || is_scripted {
                0.0
            } else {
                END_BIAS * tally.stale_rate.cycle_weight()
            },
            too_short: alpha.and_then(|alpha| too_short(alpha, seen.found)),
        }
    }

    /// Creates the measurement of a fraction whose outcomes are decided only when a fork ends, such
    /// as a revenue. It carries the bias from the end of the run.
    pub(super) fn of_cycles(
        &self,
        key: impl Into<String>,
        label: impl Into<String>,
        sample: Sample,
    ) -> Measurement {
        Measurement {
            too_short: self.too_short.clone(),
            uncertainty: Uncertainty { end_bias: self.end_bias, ..Uncertainty::default() },
            ..Measurement::fraction(key, label, sample)
        }
    }

    /// Creates the measurement of a stale rate, with a bias from the start of the run. Retargeting
    /// speeds up the finds to make up for stale blocks, so delays cause fewer of those at the
    /// start.
    pub(super) fn stale_rate(&self, key: String, label: String, sample: Sample) -> Measurement {
        let mut rate = self.of_cycles(key, label, sample);
        let stale_blocks = (self.finds - self.main_blocks).max(1.0);
        rate.uncertainty.start_bias = self.natural_stale / stale_blocks * self.slow_start();
        rate
    }

    /// The rule that the finds follow. Given finds do not react to the difficulty.
    const fn retargeting(&self) -> Retargeting {
        match self.scenario.given_finds {
            Some(_) => Retargeting::None,
            None => self.scenario.config.retargeting,
        }
    }

    /// The blocks after which Quarry's rule has corrected all but 1/e of a deviation.
    fn relaxation(&self) -> f64 {
        let chain = &self.scenario.config.chain;
        match chain.retarget {
            Retarget::Exponential { half_life, .. } => {
                f64::from(half_life) / f64::from(chain.target_spacing) / LN_2
            }
            Retarget::Fixed => f64::INFINITY,
        }
    }

    /// The fraction by which the run took longer because the first difficulty ignores stale blocks.
    fn slow_start(&self) -> f64 {
        let finds_per_block = self.finds / self.main_blocks;
        let blocks = match self.retargeting() {
            Retargeting::Quarry if self.scenario.is_steady() => {
                // Half a block is the mean lag of the rule itself.
                self.relaxation() * libm::log(finds_per_block) + 0.5
            }
            Retargeting::Bitcoin if self.scenario.is_steady() => {
                PERIOD.min(self.main_blocks) * (finds_per_block - 1.0)
            }
            _ => 0.0,
        };
        blocks / self.main_blocks
    }

    /// The fraction of `blocks` main-chain blocks whose luck the retargeting has not made up for.
    fn uncorrected_fraction(&self, blocks: f64) -> f64 {
        let latest_blocks = if self.retargeting() == Retargeting::Quarry {
            -self.relaxation() / 2.0 * libm::expm1(-2.0 * blocks / self.relaxation())
        } else if blocks > PERIOD {
            let elapsed = (blocks / PERIOD).fract();
            PERIOD * ((1.0 - elapsed).powi(2) + elapsed)
        } else {
            return 1.0;
        };
        (latest_blocks / blocks).min(1.0)
    }

    /// Applies [`Self::timed`] to a measurement of all finds in the whole run.
    pub(super) fn timed_finds(&self, rate: Measurement) -> Measurement {
        self.timed(rate, None, None)
    }

    /// Corrects the uncertainty of a measurement of blocks against time for retargeting.
    ///
    /// Retargeting cancels the luck of all but the latest blocks, so the rate varies less than its
    /// sample suggests. What still varies is the ratio of the measured blocks to the main chain.
    /// That ratio is a miner's `revenue` or, if `None`, that of all finds. `phase` restricts the
    /// measurement to the time before or after Bitcoin's first retarget.
    pub(super) fn timed(
        &self,
        mut rate: Measurement,
        revenue: Option<&Sample>,
        phase: Option<Phase>,
    ) -> Measurement {
        if self.retargeting() == Retargeting::None {
            return rate;
        }
        let blocks = match phase {
            Some(Phase::BeforeRetarget) => return rate,
            Some(Phase::AfterRetarget) => (self.main_blocks - PERIOD).max(1.0),
            None => self.main_blocks,
        };

        let uncorrected = self.uncorrected_fraction(blocks);
        // The later phase also makes up for the luck of the first period.
        let inherited =
            if phase.is_some() { blocks.min(PERIOD).powi(2) / PERIOD / blocks } else { 0.0 };
        let variance = || {
            let find_variance =
                relative_variance(&self.tally.stale_rate, self.main_blocks / self.finds)?;
            let block_variance = match revenue {
                Some(revenue) => relative_variance(revenue, revenue.value()?)?,
                None => find_variance,
            };
            let rest = (1.0 - uncorrected) * block_variance
                + inherited * (find_variance + 1.0 / self.finds);
            let sample_variance = relative_variance(&rate.sample, rate.sample.value()?)?;
            (sample_variance > 0.0)
                .then(|| uncorrected + rest * self.main_blocks / blocks / sample_variance)
        };

        // The first retarget falls short by the blocks that the faster finds make stale.
        let remaining = if phase.is_some() { self.natural_stale / blocks.max(PERIOD) } else { 1.0 };
        rate.uncertainty = Uncertainty {
            variance: variance().unwrap_or(1.0),
            end_bias: self.end_bias,
            start_bias: self.slow_start() * remaining,
            ..Uncertainty::default()
        };
        rate.too_short.clone_from(&self.too_short);
        rate
    }
}
