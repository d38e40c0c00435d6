//! The strategies against their theory, in a seeded simulation of two miners.

use std::collections::VecDeque;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

use super::{Cause, Clock, Kind, Move, NodeInfo, Strategy, Trial};
use crate::model::config::BackendKind;
use crate::model::tree::Tree;
use crate::model::window::BlockId;
use crate::report::sampling::too_short;
use crate::report::theory;
use crate::scenario::cycles::{Find, classify};
use crate::scenario::roster::Roster;
use crate::scenario::tally::Tally;
use crate::statistics::{Level, Sample};

/// The attacker's node number; the honest miner has 0.
const ATTACKER: usize = 1;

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
        let root = tree.add(None, 0, 1);
        let seat = NodeInfo {
            name: String::new(),
            share: 0.0,
            gamma: None,
            seed,
            backend: BackendKind::Simulator,
        };
        Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            tree,
            strategy: Strategy::new(&kind, &seat, root).unwrap(),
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
        self.pending.extend(self.strategy.finish(&self.tree).map(Move::Publish));
        self.carry_out();
        self
    }

    fn show(&mut self, event: Cause, block: BlockId) {
        let clock = Clock { time: 0.0, is_stopping: &|| false };
        if self.strategy.see(&self.tree, event, block) {
            let next = self.strategy.decide(&self.tree, event, clock).unwrap();
            self.pending.extend(next);
            self.trials.extend(self.strategy.take_trial());
        }
    }

    fn find(&mut self, is_attacker: bool) {
        self.find_with_work(is_attacker, 1);
    }

    fn find_with_work(&mut self, is_attacker: bool, work: u64) {
        let tip = match is_attacker {
            true => &mut self.attacker,
            false => &mut self.honest,
        };
        *tip = self.tree.extend(*tip, work);
        let block = *tip;
        self.own.push(is_attacker);
        self.show(if is_attacker { Cause::Found } else { Cause::Public }, block);
    }

    fn carry_out(&mut self) {
        while let Some(next) = self.pending.pop_front() {
            match next {
                Move::Adopt(block) if self.tree.height(block) > self.tree.height(self.attacker) => {
                    self.attacker = block;
                }
                Move::Adopt(_) => {}
                Move::Publish(block) | Move::Answer { block, .. } => {
                    let (new, old) = (self.tree.height(block), self.tree.height(self.honest));
                    if new > old || (new == old && self.chance(self.gamma)) {
                        self.honest = block;
                        self.show(Cause::Public, block);
                    }
                }
            }
        }
    }

    fn tally(&self) -> Tally {
        let finds = Vec::from_iter((1..self.own.len()).map(|block| Find {
            block,
            miner: usize::from(self.own[block]),
            time: block as f64,
        }));
        let roster = Roster::new(&[ATTACKER], &[]);
        let mut tally = Tally::new(roster.clone());
        tally.add(&classify(&self.tree, &finds, Some(self.honest), &roster));
        tally
    }

    fn revenue(&self) -> Sample {
        self.tally().revenue
    }

    fn success(&self) -> Sample {
        let won = self.trials.iter().filter(|trial| **trial == Trial::Won);
        Sample::proportion(won.count(), self.trials.len())
    }
}

const fn race(confirmations: u32, give_up: u32) -> Kind {
    Kind::Race { confirmations, give_up }
}

#[track_caller]
fn assert_agrees(sample: &Sample, theory: f64) {
    let agrees = sample.contains(theory, Level::P99);
    assert_eq!(agrees, Some(true), "{:?} != {theory}", sample.value());
}

#[test]
fn race_succeeds_as_often_as_rosenfeld_predicts() {
    for (q, n) in [(0.1, 1), (0.3, 2), (0.3, 6)] {
        let run = Simulation::new(race(n, 15), 1).run(q, 300_000);
        assert!(run.trials.len() > 5_000);
        assert_agrees(&run.success(), theory::race_success(q, n, None));
    }
}

#[test]
fn race_that_gives_up_early_follows_the_gamblers_ruin() {
    for (q, n, give_up) in [(0.3, 2, 2), (0.5, 4, 1), (0.6, 3, 3)] {
        let run = Simulation::new(race(n, give_up), 2).run(q, 200_000);
        assert_agrees(&run.success(), theory::race_success(q, n, Some(give_up)));
    }
}

#[test]
fn selfish_revenue_is_as_eyal_and_sirer_predict() {
    for (alpha, gamma) in [(0.25, 0.0), (0.4, 0.0), (0.3, 0.5), (0.2, 1.0)] {
        let mut simulation = Simulation::new(Kind::Selfish, 3);
        simulation.gamma = gamma;
        let run = simulation.run(alpha, 200_000);
        assert_agrees(&run.revenue(), theory::selfish_revenue(alpha, gamma));
    }
}

#[test]
fn replay_equals_a_run_without_delays() {
    let run = Simulation::new(Kind::Selfish, 4).run(0.4, 5_000);
    let replayed = run.tally().ideal_selfish.revenue(0.0).unwrap();
    assert!((replayed - run.revenue().value().unwrap()).abs() < 1e-3);
}

/// Simulates 1,000 runs, and prints how often the 95 % interval covers the true revenue. Unless all
/// are reported as too small, 92 % must do so: of all runs, and of those that get a verdict.
/// Returns the number of runs that are reported as too small.
fn check_coverage(alpha: f64, blocks: usize) -> usize {
    const RUNS: usize = 1_000;
    let truth = theory::selfish_revenue(alpha, 0.0);
    let (mut covered, mut too_small, mut wrong_verdicts) = (0, 0, 0);
    for seed in 0..RUNS {
        let run = Simulation::new(Kind::Selfish, seed as u64).run(alpha, blocks);
        let revenue = run.revenue();
        let covers = revenue.contains(truth, Level::P95) == Some(true);
        let is_small = too_short(alpha, blocks).is_some()
            || revenue.is_imprecise(revenue.interval(Level::P95))
            || revenue.lacks_cycles();
        covered += usize::from(covers);
        too_small += usize::from(is_small);
        wrong_verdicts += usize::from(!covers && !is_small);
    }
    let verdicts = RUNS - too_small;
    println!(
        "alpha {alpha}, {blocks} blocks: {covered} of {RUNS} intervals cover the revenue; {too_small} runs have too few samples; {wrong_verdicts} of the other {verdicts} miss it"
    );
    // An interval that always covers would be too wide.
    assert!(verdicts == 0 || (920..=980).contains(&covered));
    assert!(100 * wrong_verdicts <= 8 * verdicts);
    too_small
}

#[test]
fn revenue_interval_keeps_its_level_at_the_default_length() {
    assert!(check_coverage(0.4, 3_000) < 50);
    assert!(check_coverage(0.45, 3_000) < 500);
    assert_eq!(check_coverage(0.48, 3_000), 1_000);
}

#[test]
#[ignore = "`make test-long` runs it"]
fn revenue_interval_keeps_its_level_long_variant() {
    for alpha in [0.4, 0.45] {
        assert!(check_coverage(alpha, 10_000) < 50);
    }
    assert_eq!(check_coverage(0.48, 10_000), 1_000);
}

#[test]
fn revenue_interval_of_short_runs_is_reported_as_too_small() {
    for alpha in [0.4, 0.45, 0.48] {
        assert_eq!(check_coverage(alpha, 300), 1_000);
    }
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
    assert!((success.value().unwrap() - 0.432).abs() < 0.02, "{success:?}");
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

#[test]
fn selfish_miner_compares_work_and_not_height() {
    let moves = |blocks: &[(bool, u64)]| {
        let mut simulation = Simulation::new(Kind::Selfish, 0);
        for (is_attacker, work) in blocks {
            simulation.find_with_work(*is_attacker, *work);
        }
        Vec::from(simulation.pending)
    };
    // Two easy private blocks lose to one hard public block, and one hard block beats an easy one.
    assert_eq!(moves(&[(true, 1), (true, 1), (false, 3)]), [Move::Adopt(3)]);
    assert_eq!(moves(&[(true, 3), (false, 1)]), [Move::Publish(1)]);
    let (block, rival) = (2, 3);
    assert_eq!(moves(&[(true, 1), (true, 1), (false, 2)]), [Move::Answer { block, rival }]);
}

#[test]
fn interval_of_the_revenue_per_hour_keeps_its_level() {
    let alpha = 0.35;
    // Each find takes a second.
    let truth = theory::selfish_revenue(alpha, 0.0) * theory::selfish_main_fraction(alpha) * 3600.0;
    let covers = |seed: &u64| {
        let tally = Simulation::new(Kind::Selfish, *seed).run(alpha, 3_000).tally();
        assert_eq!(
            tally.revenue_of(ATTACKER).interval(Level::P95),
            tally.revenue.interval(Level::P95)
        );
        tally.revenue_per_hour(ATTACKER, None).contains(truth, Level::P95).unwrap()
    };
    let covered = (0..1_000).filter(covers).count();
    assert!((920..=980).contains(&covered), "{covered}");
}

#[test]
fn match_publishes_the_block_whose_work_is_nearest() {
    for (public, published) in [(9, 1), (11, 1), (16, 2)] {
        let mut simulation = Simulation::new(Kind::LeadStubborn, 0);
        for (is_attacker, work) in [(true, 10), (true, 10), (true, 10), (false, public)] {
            simulation.find_with_work(is_attacker, work);
        }
        assert_eq!(simulation.pending, [Move::Publish(published)]);
    }
}
