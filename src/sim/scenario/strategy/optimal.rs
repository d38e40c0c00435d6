//! The decision process of Sapirshtein, Sompolinsky and Zohar, "Optimal selfish mining strategies in
//! Bitcoin" (2016). It gives the best strategy, and the revenue of any other, without delays.
//!
//! A cycle begins and ends when both sides mine on the same block. If each of the attacker's blocks in
//! the main chain is worth 1 − ρ and each other block −ρ, then the revenue is the ρ at which a cycle is
//! worth 0.
//!
//! The solver uses the paper's notation: `alpha` is the attacker's share, `a` is the length of its chain
//! since the fork, and `h` is the length of the honest chain.
//!
//! The revenue ρ is the attacker's fraction of the main chain. `gamma` (γ) is the fraction of the
//! honest hash rate that mines on the attacker's block in a tie.

use std::sync::Arc;

use super::moves::{Cause, Choice, Situation};
use crate::model::memo::Memo;

/// At this length of either chain, the attacker must adopt or override. A longer limit adds less than
/// 0.00001 to the revenue at a share of 0.4.
const MAX_LENGTH: usize = 128;
/// The secant method ends when the value of a cycle is this close to 0.
const TOLERANCE: f64 = 1e-8;
/// Value iteration ends when a sweep changes the value of a cycle by less than this.
const SWEEP_TOLERANCE: f64 = TOLERANCE / 100.0;
/// Maximum number of sweeps of value iteration. A sweep updates every state once.
const MAX_SWEEPS: usize = 2_000;
/// Maximum number of steps of the secant method.
const MAX_SECANTS: usize = 30;
/// A revenue is not reported if halving [`MAX_LENGTH`] changes it by more than this.
const MAX_TRUNCATION_ERROR: f64 = 2e-4;

/// The latest solutions, by the bits of share and γ. Each takes 66 kB.
static SOLUTIONS: Memo<(u64, u64), Arc<Solution>> = Memo::new(64);

/// What happened last. The paper calls the first three relevant, irrelevant and active.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fork {
    /// An honest miner has found the last block.
    Public,
    /// The attacker has found the last block, outside a tie.
    Found,
    /// The attacker has found a block during a tie in which γ applies.
    Tie,
    /// The attacker has found a block during a tie that it did not force at once. All honest miners
    /// saw the public block first, so γ does not apply.
    LateTie,
}

impl Fork {
    const COUNT: usize = 4;

    /// The variants that can occur with `a` private and `h` public blocks.
    const fn possible(a: usize, h: usize) -> &'static [Self] {
        match (a, h) {
            (0, 0) => &[],
            (_, 0) => &[Self::Found],
            _ if a > h => &[Self::Found, Self::Public, Self::Tie, Self::LateTie],
            _ => &[Self::Found, Self::Public],
        }
    }
}

/// A strategy to evaluate. Where it returns `None`, the solver takes the best choice.
type Policy<'a> = &'a dyn Fn(Situation) -> Option<Choice>;

/// The choice in each state, and the revenue that follows.
#[derive(Debug)]
pub(crate) struct Solution {
    /// The length of either chain at which the attacker must adopt or override.
    limit: usize,
    /// The choice in each state, at the position that `index` gives.
    choices: Vec<Choice>,
    /// The attacker's fraction of the main chain. While solving, this is the current guess of ρ.
    pub(crate) revenue: f64,
}

impl Solution {
    const fn index(&self, private: usize, public: usize, fork: Fork) -> usize {
        (private * (self.limit + 1) + public) * Fork::COUNT + fork as usize
    }

    /// Looks up the choice for `situation`. Beyond the table, the longer chain wins at once.
    pub(super) fn choose(&self, situation: Situation) -> Choice {
        let private = situation.private as usize;
        let public = situation.public as usize;
        let fork = match (situation.event, situation.tie) {
            (Cause::Public, _) => Fork::Public,
            (Cause::Found, false) => Fork::Found,
            (Cause::Found, true) => Fork::Tie,
        };
        if private.max(public) < self.limit {
            return self.choices[self.index(private, public, fork)];
        }
        match situation.lead() {
            ..0 => Choice::Adopt,
            0 => Choice::Wait,
            _ => Choice::Override,
        }
    }
}

/// The working state of value iteration, for one share and γ.
struct Solver {
    alpha: f64,
    gamma: f64,
    /// The value of each state, indexed by [`Solution::index`].
    values: Vec<f64>,
    solution: Solution,
}

impl Solver {
    /// The expected value of mining until the next block. `next` is the `Fork` that follows if the
    /// attacker finds that block.
    fn wait(&self, a: usize, h: usize, next: Fork) -> f64 {
        let value = |a, h, fork| self.values[self.solution.index(a, h, fork)];
        let mut honest = value(a, h + 1, Fork::Public);
        if next == Fork::Tie {
            // With probability γ, the honest block extends the attacker's `h` published blocks,
            // which thereby enter the main chain.
            let won = h as f64 * (1.0 - self.solution.revenue) + value(a - h, 1, Fork::Public);
            honest += self.gamma * (won - honest);
        }
        self.alpha * value(a + 1, h, next) + (1.0 - self.alpha) * honest
    }

    /// The value of a choice with `a` private and `h` public blocks.
    fn value(&self, a: usize, h: usize, fork: Fork, choice: Choice) -> f64 {
        let rho = self.solution.revenue;
        match (choice, fork) {
            (Choice::Adopt, _) => -rho * h as f64,
            (Choice::Override, _) if a == h + 1 => (1.0 - rho) * a as f64,
            (Choice::Override, _) => {
                (1.0 - rho) * (h + 1) as f64 + self.wait(a - h - 1, 0, Fork::Found)
            }
            (Choice::Match, Fork::Public) => self.wait(a, h, Fork::Tie),
            (Choice::Match, Fork::Found) => self.wait(a, h, Fork::LateTie),
            (_, Fork::Public) => self.wait(a, h, Fork::Found),
            (_, fork) => self.wait(a, h, fork),
        }
    }

    /// Returns the policy's choice or else the best one, with its value.
    fn choose(&self, a: usize, h: usize, fork: Fork, policy: Policy<'_>) -> (Choice, f64) {
        let situation = Situation {
            event: if fork == Fork::Public { Cause::Public } else { Cause::Found },
            private: a as u32,
            public: h as u32,
            tie: matches!(fork, Fork::Tie | Fork::LateTie),
        };
        let with_value = |choice| (choice, self.value(a, h, fork, choice));
        if a.max(h) == self.solution.limit {
            return with_value(if a > h { Choice::Override } else { Choice::Adopt });
        }
        if let Some(choice) = policy(situation) {
            return with_value(choice);
        }

        let (mut best, mut best_value) = with_value(Choice::Wait);
        for choice in [Choice::Match, Choice::Override, Choice::Adopt] {
            let is_late_match = choice == Choice::Match && fork != Fork::Public;
            if is_late_match || situation.forbids(choice).is_some() {
                continue;
            }
            let value = self.value(a, h, fork, choice);
            if value > best_value {
                best = choice;
                best_value = value;
            }
        }
        (best, best_value)
    }

    /// The value of a cycle at `rho`, by value iteration. Most moves lead to longer chains, so each
    /// sweep begins with the longest.
    fn cycle_value(&mut self, rho: f64, policy: Policy<'_>) -> f64 {
        self.solution.revenue = rho;
        let lengths = (0..=self.solution.limit).rev();
        let mut value = f64::INFINITY;
        for _ in 0..MAX_SWEEPS {
            for (a, h) in itertools::iproduct!(lengths.clone(), lengths.clone()) {
                for &fork in Fork::possible(a, h) {
                    let (choice, state_value) = self.choose(a, h, fork, policy);
                    let index = self.solution.index(a, h, fork);
                    self.solution.choices[index] = choice;
                    self.values[index] = state_value;
                }
            }
            let previous = value;
            value = self.wait(0, 0, Fork::Found);
            if (value - previous).abs() < SWEEP_TOLERANCE {
                break;
            }
        }
        value
    }
}

/// Finds the revenue by the secant method. `alpha` must be below one half.
fn solve(alpha: f64, gamma: f64, limit: usize, policy: Policy<'_>) -> Solution {
    let states = (limit + 1) * (limit + 1) * Fork::COUNT;
    let mut solver = Solver {
        alpha,
        gamma,
        values: vec![0.0; states],
        solution: Solution { limit, choices: vec![Choice::Wait; states], revenue: 0.0 },
    };

    let mut previous_rho = 1.0;
    let mut previous_value = solver.cycle_value(previous_rho, policy);
    // No strategy earns more than this.
    let mut rho = alpha / (1.0 - alpha);
    for _ in 0..MAX_SECANTS {
        let value = solver.cycle_value(rho, policy);
        if value.abs() < TOLERANCE || value == previous_value {
            break;
        }
        let step = value * (rho - previous_rho) / (value - previous_value);
        previous_rho = rho;
        previous_value = value;
        rho -= step;
    }
    solver.solution
}

/// Returns the best strategy for a share below one half.
pub(crate) fn best(alpha: f64, gamma: f64) -> Arc<Solution> {
    SOLUTIONS.get((alpha.to_bits(), gamma.to_bits()), || {
        Arc::new(solve(alpha, gamma, MAX_LENGTH, &|_| None))
    })
}

/// Returns the revenue of a policy, unless its forks are too long to calculate it.
pub(crate) fn revenue(alpha: f64, gamma: f64, policy: Policy<'_>) -> Option<f64> {
    // The solver needs a share below one half.
    let up_to = |limit| (alpha < 0.5).then(|| solve(alpha, gamma, limit, policy).revenue);
    let rough_revenue = up_to(MAX_LENGTH / 2)?;
    let revenue = up_to(MAX_LENGTH)?;
    ((rough_revenue - revenue).abs() < MAX_TRUNCATION_ERROR).then_some(revenue.max(0.0))
}
