//! The strategies against their theory, in a seeded simulation of two miners.

use std::collections::VecDeque;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::{Kind, Move, Strategy, Trial};
use crate::lab::report::statistics::{Level, Sample};
use crate::lab::report::theory;
use crate::lab::scenario::tree::{BlockId, Tree};

struct Simulation {
    random: ChaCha8Rng,
    tree: Tree,
    strategy: Strategy,
    /// Whether the attacker found each block.
    own: Vec<bool>,
    attacker: BlockId,
    honest: BlockId,
    /// The fraction of ties in which the honest miner switches to the attacker's block.
    gamma: f64,
    /// The chance that the next block is found before the pending moves are carried out.
    late: f64,
    pending: VecDeque<Move>,
    trials: Vec<Trial>,
}

impl Simulation {
    fn new(kind: Kind, seed: u64) -> Self {
        let mut tree = Tree::default();
        let root = tree.add(None, 0);
        Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            tree,
            strategy: Strategy::new(kind, root),
            own: vec![false],
            attacker: root,
            honest: root,
            gamma: 0.0,
            late: 0.0,
            pending: VecDeque::new(),
            trials: Vec::new(),
        }
    }

    fn chance(&mut self, probability: f64) -> bool {
        f64::from(self.random.next_u32()) < probability * 2_f64.powi(32)
    }

    fn run(mut self, share: f64, blocks: usize) -> Self {
        for _ in 0..blocks {
            let is_attacker = self.chance(share);
            self.find(is_attacker);
            if !self.chance(self.late) {
                self.carry_out();
            }
        }
        self.pending
            .extend(self.strategy.finish(&self.tree).map(Move::Publish));
        self.carry_out();
        self
    }

    fn find(&mut self, is_attacker: bool) {
        let tip = match is_attacker {
            true => &mut self.attacker,
            false => &mut self.honest,
        };
        *tip = self.tree.add(Some(*tip), self.tree.height(*tip) + 1);
        self.own.push(is_attacker);
        self.pending.extend(match is_attacker {
            true => self.strategy.on_found(&self.tree, *tip),
            false => self.strategy.on_public(&self.tree, *tip),
        });
        self.trials.extend(self.strategy.take_trial());
    }

    fn carry_out(&mut self) {
        while let Some(next) = self.pending.pop_front() {
            match next {
                Move::Adopt(block) if self.tree.height(block) > self.tree.height(self.attacker) => {
                    self.attacker = block;
                }
                Move::Adopt(_) => {}
                Move::Publish(block) => {
                    let (new, old) = (self.tree.height(block), self.tree.height(self.honest));
                    if new > old || (new == old && self.chance(self.gamma)) {
                        self.honest = block;
                        self.pending
                            .extend(self.strategy.on_public(&self.tree, block));
                        self.trials.extend(self.strategy.take_trial());
                    }
                }
            }
        }
    }

    fn revenue(&self) -> Sample {
        let mined = self.tree.chain(self.honest).filter(|block| *block > 0);
        Sample::correlated(&mined.map(|block| self.own[block]).collect::<Vec<_>>())
    }

    fn success(&self) -> Sample {
        let won = self.trials.iter().filter(|trial| **trial == Trial::Won);
        Sample::proportion(won.count(), self.trials.len())
    }
}

const fn race(confirmations: u32, give_up: u32) -> Kind {
    Kind::Race {
        confirmations,
        give_up,
    }
}

#[track_caller]
fn assert_agrees(sample: Sample, theory: f64) {
    let agrees = sample.contains(theory, Level::P99);
    assert_eq!(agrees, Some(true), "{:?} != {theory}", sample.value());
}

#[test]
fn race_succeeds_as_often_as_rosenfeld_predicts() {
    for (q, n) in [(0.1, 1), (0.3, 2), (0.3, 6)] {
        let run = Simulation::new(race(n, 15), 1).run(q, 300_000);
        assert!(run.trials.len() > 5_000);
        assert_agrees(run.success(), theory::race_success(q, n, None));
    }
}

#[test]
fn race_that_gives_up_early_follows_the_gamblers_ruin() {
    for (q, n, give_up) in [(0.3, 2, 2), (0.5, 4, 1), (0.6, 3, 3)] {
        let run = Simulation::new(race(n, give_up), 2).run(q, 200_000);
        assert_agrees(run.success(), theory::race_success(q, n, Some(give_up)));
    }
}

#[test]
fn selfish_revenue_is_as_eyal_and_sirer_predict() {
    for (alpha, gamma) in [(0.25, 0.0), (0.4, 0.0), (0.3, 0.5), (0.2, 1.0)] {
        let mut simulation = Simulation::new(Kind::Selfish, 3);
        simulation.gamma = gamma;
        let run = simulation.run(alpha, 200_000);
        assert_agrees(run.revenue(), theory::selfish_revenue(alpha, gamma));
    }
}

#[test]
fn replay_equals_a_run_without_delays() {
    let run = Simulation::new(Kind::Selfish, 4).run(0.4, 5_000);
    let replayed = theory::selfish_replay(run.own[1..].iter().copied(), 0.0).unwrap();
    assert!((replayed - run.revenue().value().unwrap()).abs() < 1e-3);
}

/// A selfish miner's blocks come in streaks. The binomial interval would miss far more often.
#[test]
fn revenue_interval_covers_the_theory_at_about_its_level() {
    let theory = theory::selfish_revenue(0.4, 0.0);
    let covered = (0..200).filter(|seed| {
        let run = Simulation::new(Kind::Selfish, *seed).run(0.4, 3_000);
        run.revenue().contains(theory, Level::P95) == Some(true)
    });
    let covered = covered.count();
    assert!((180..=198).contains(&covered), "{covered} of 200");
}

#[test]
fn strategies_stay_near_the_theory_when_moves_are_late() {
    let run = |kind, share| {
        let mut simulation = Simulation::new(kind, 5);
        simulation.late = 0.05;
        simulation.run(share, 200_000)
    };
    let success = run(race(2, 15), 0.3).success();
    assert!(success.size() > 5_000);
    assert!(
        (success.value().unwrap() - 0.432).abs() < 0.02,
        "{success:?}"
    );
    let revenue = run(Kind::Selfish, 0.4).revenue().value().unwrap();
    assert!((revenue - 0.484).abs() < 0.02, "{revenue}");
}

#[test]
fn race_publishes_nothing_before_the_confirmations() {
    let mut simulation = Simulation::new(race(2, 6), 0);
    for is_attacker in [true, true, true, false] {
        simulation.find(is_attacker);
    }
    assert!(simulation.pending.is_empty());
    simulation.find(false);
    assert_eq!(simulation.pending, [Move::Publish(simulation.attacker)]);
    assert!(simulation.trials.is_empty());
    simulation.carry_out();
    assert_eq!(simulation.trials, [Trial::Won]);
}
