//! The published formulas with which measurements are compared.
//!
//! An attacker has the share `q` (or `alpha`) of the hash rate, and the honest miners have `p = 1 −
//! q`. `gamma` (γ) is the fraction of the honest hash rate that builds on the attacker's block in a
//! tie. Revenue is a fraction of the main chain, and a find is any block, stale or not.

use crate::model::memo::Memo;
use crate::scenario::strategy::{Kind, optimal};

/// The closed forms of the stubborn strategies divide by γ, and have a limit at 0.
const MIN_GAMMA: f64 = 1e-7;

/// What determines a revenue from the solver.
#[derive(PartialEq, Eq, Hash)]
struct SolverInputs {
    strategy: String,
    share_bits: u64,
    gamma_bits: u64,
}

/// A cache of the revenues from the solver of the Markov decision process. Each repeat of a run
/// needs the same one.
static SOLVED: Memo<SolverInputs, Option<f64>> = Memo::new(64);

/// The probability that two blocks have different miners. For N equal miners it is 1 − 1/N.
pub(crate) fn other_miners(shares: &[f64]) -> f64 {
    (1.0 - shares.iter().map(|share| share * share).sum::<f64>()).max(0.0)
}

/// The stale rate when a block takes `delay` to reach every other miner, and the network finds one
/// per `interval`. A miner does not compete with its own block, so `others` is the result of
/// [`other_miners`]. The formula holds while the result is small.
pub(crate) fn stale_rate(others: f64, delay: f64, interval: f64) -> f64 {
    let x = others * delay / interval;
    x / (1.0 + x)
}

/// The probability that an attacker with share `q` and one pre-mined block reverses
/// `confirmations` blocks. Without `give_up`, the deficit at which the attacker stops, this is the
/// result of Rosenfeld, "Analysis of hashrate-based double-spending" (2014).
pub(crate) fn race_success(q: f64, confirmations: u32, give_up: Option<u32>) -> f64 {
    let p = 1.0 - q;
    // The attacker's blocks during the confirmations are negative binomial. With as many as there
    // are confirmations, the pre-mined block has already won the race.
    // No term is subtracted, so a tiny probability keeps its digits.
    let mut behind = libm::pow(p, f64::from(confirmations));
    let mut ahead = libm::pow(q, f64::from(confirmations));
    let mut success = 0.0;
    for blocks in 0..confirmations {
        success += ahead + behind * overtake(q, confirmations - blocks - 1, give_up);
        let ways = f64::from(confirmations + blocks) / f64::from(blocks + 1);
        behind = behind * q * ways;
        ahead = ahead * p * ways;
    }
    success.min(1.0)
}

/// The gambler's ruin: the probability of getting one block ahead from `deficit` blocks behind.
fn overtake(q: f64, deficit: u32, give_up: Option<u32>) -> f64 {
    let odds = |blocks: u32| libm::pow(q / (1.0 - q), f64::from(blocks + 1));
    match give_up {
        None => odds(deficit).min(1.0),
        Some(limit) if deficit >= limit => 0.0,
        // At q = 1/2 the general formula is 0/0, so use its limit.
        Some(limit) if (q - 0.5).abs() < 1e-9 => f64::from(limit - deficit) / f64::from(limit + 1),
        Some(limit) if odds(limit).is_infinite() => 1.0,
        Some(limit) => (odds(deficit) - odds(limit)) / (1.0 - odds(limit)),
    }
}

/// A selfish miner's fraction of the main chain, with share `alpha`, if the fraction `gamma` of the
/// honest hash rate builds on its block in a tie. From Eyal and Sirer, "Majority is not enough"
/// (2014).
pub(crate) fn selfish_revenue(alpha: f64, gamma: f64) -> f64 {
    if alpha >= 0.5 {
        return 1.0;
    }
    let gain = alpha * (1.0 - alpha).powi(2) * (4.0 * alpha + gamma * (1.0 - 2.0 * alpha));
    (gain - alpha.powi(3)) / (1.0 - alpha * (1.0 + (2.0 - alpha) * alpha))
}

/// The fraction of all finds that end in the main chain beside a selfish miner, whatever γ is. A
/// cycle of Eyal and Sirer's state machine has (p²q + p − q)/(p − q) main-chain blocks, and
/// 1 + pq + pq/(p − q) finds.
pub(crate) fn selfish_main_fraction(q: f64) -> f64 {
    let p = 1.0 - q;
    (p * p * q + p - q) / ((p - q) * (1.0 + p * q) + p * q)
}

/// The generating function of the Catalan numbers, at (1 − γ)pq.
fn catalan(q: f64, gamma: f64) -> f64 {
    2.0 / (1.0 + (1.0 - 4.0 * (1.0 - gamma) * (1.0 - q) * q).sqrt())
}

/// The revenue of a lead-stubborn miner with a share `q` below one half. The tests check this
/// closed form and the next against the decision process.
pub(crate) fn lead_stubborn_revenue(q: f64, gamma: f64) -> f64 {
    let p = 1.0 - q;
    let gamma = gamma.max(MIN_GAMMA);
    let lost = (1.0 - gamma) * (1.0 - p * (1.0 - gamma) * catalan(q, gamma)) / gamma;
    (q * (p + p * q - q * q) - p * q * (p - q) * lost) / (p + p * q - q)
}

/// The revenue of an equal-fork stubborn miner with a share `q` below one half. It earns nothing at
/// γ = 0.
pub(crate) fn equal_fork_stubborn_revenue(q: f64, gamma: f64) -> f64 {
    if gamma < MIN_GAMMA {
        return 0.0;
    }
    let p = 1.0 - q;
    q / p - (1.0 - gamma) * (p - q) * (1.0 - p * catalan(q, gamma)) / (gamma * p)
}

/// The revenue of the only attacker, without delays, if it can be calculated.
pub(crate) fn revenue(kind: &Kind, q: f64, gamma: f64) -> Option<f64> {
    match kind {
        Kind::Selfish => Some(selfish_revenue(q, gamma)),
        Kind::Race { .. } | Kind::External(_) => None,
        _ if q >= 0.5 => None,
        Kind::LeadStubborn => Some(lead_stubborn_revenue(q, gamma)),
        Kind::EqualForkStubborn => Some(equal_fork_stubborn_revenue(q, gamma)),
        Kind::Optimal { .. } => Some(optimal::best(q, gamma).revenue),
        Kind::TrailStubborn { .. } | Kind::Rules(_) => {
            let inputs = SolverInputs {
                strategy: format!("{kind:?}"),
                share_bits: q.to_bits(),
                gamma_bits: gamma.to_bits(),
            };
            SOLVED.get(inputs, || optimal::revenue(q, gamma, &|state| kind.choose(state)))
        }
    }
}

/// The number of finds from which the interval of a selfish miner's revenue keeps its level, or
/// `None` if no run is long enough. The longest leads last for about 1/(1 − 2α)² finds, and a run
/// must have room for many of them. The factor comes from the coverage test of the strategies.
pub(crate) fn selfish_min_blocks(alpha: f64) -> Option<usize> {
    (alpha < 0.5).then(|| (25.0 / (1.0 - 2.0 * alpha).powi(2)).round() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_near(found: f64, expected: f64) {
        assert!((found - expected).abs() < 5e-4, "{found} != {expected}");
    }

    #[test]
    fn race_success_matches_rosenfeld() {
        assert_near(race_success(0.1, 1, None), 0.200);
        assert_near(race_success(0.3, 2, None), 0.432);
        assert_near(race_success(0.5, 6, None), 1.0);
        assert_near(race_success(0.7, 6, None), 1.0);
    }

    #[test]
    fn tiny_race_success_keeps_its_digits() {
        // Rosenfeld's formula in exact fractions.
        assert_near(race_success(0.1, 50, None) / 6.4644e-24, 1.0);
    }

    #[test]
    fn giving_up_lowers_the_success() {
        assert_near(race_success(0.3, 2, Some(1000)), 0.432);
        // One confirmation: the attacker finds the next block, or wins the tie that follows.
        assert_near(race_success(0.3, 1, Some(1)), 0.3 + 0.7 * 0.3);
        assert_near(race_success(0.5, 1, Some(1)), 0.75);
        assert_near(race_success(0.99, 1, Some(1000)), 1.0);
    }

    #[test]
    fn selfish_revenue_matches_eyal_and_sirer() {
        assert_near(selfish_revenue(0.25, 0.0), 0.195);
        assert_near(selfish_revenue(0.4, 0.0), 0.484);
        // The thresholds at which selfish mining starts to pay.
        assert_near(selfish_revenue(1.0 / 3.0, 0.0), 1.0 / 3.0);
        assert_near(selfish_revenue(0.25, 0.5), 0.25);
    }

    #[test]
    fn closed_forms_equal_the_decision_process() {
        for (kind, q, gamma, published) in [
            (Kind::Selfish, 0.4, 0.0, 0.48372),
            (Kind::Selfish, 0.4, 0.5, 0.5256),
            (Kind::LeadStubborn, 0.4, 0.5, 0.5471),
            (Kind::LeadStubborn, 0.35, 0.9, 0.4875),
            (Kind::EqualForkStubborn, 0.4, 0.5, 0.5657),
            (Kind::EqualForkStubborn, 0.35, 0.9, 0.5213),
            (Kind::TrailStubborn { give_up: 1 }, 0.4, 0.5, 0.5256),
        ] {
            let solved = optimal::revenue(q, gamma, &|now| kind.choose(now)).unwrap();
            for value in [solved, revenue(&kind, q, gamma).unwrap()] {
                assert!((value - published).abs() < 6e-5, "{kind:?}: {value}");
            }
        }
        let at_zero = optimal::revenue(0.3, 0.0, &|now| Kind::LeadStubborn.choose(now));
        assert_near(lead_stubborn_revenue(0.3, 0.0), at_zero.unwrap());
    }

    /// The values are those of `solve_revenue` in `benches/papers/solver.py`.
    #[test]
    fn optimal_revenue_matches_an_independent_solver() {
        for (alpha, gamma, expected) in [
            (0.2, 0.0, 0.2),
            (1.0 / 3.0, 0.0, 0.33705),
            (0.35, 0.0, 0.37077),
            (0.4, 0.0, 0.48867),
            (0.3, 0.5, 0.32687),
            (0.35, 0.5, 0.43018),
            (0.4, 0.5, 0.57251),
        ] {
            let found = optimal::best(alpha, gamma).revenue;
            assert!((found - expected).abs() < 2e-5, "{alpha}, {gamma}: {found}");
        }
    }

    #[test]
    fn stale_rate_leaves_out_a_miners_own_blocks() {
        assert_near(stale_rate(other_miners(&[0.25; 4]), 0.1, 1.0), 0.075 / 1.075);
        assert_near(stale_rate(other_miners(&[1.0]), 0.1, 1.0), 0.0);
    }
}
