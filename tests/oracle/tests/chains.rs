//! All implementations agree on random chains from fixed seeds.

use quarry_oracle::coverage::Coverage;
use quarry_oracle::generator::{Generator, Shape};
use quarry_oracle::record::Step;

fn run(seed: u64, numbers: std::ops::Range<u64>) {
    let mut coverage = Coverage::default();
    for number in numbers {
        let mut chain = Generator::new(seed, number, Shape::DEFAULT);
        match chain.run() {
            Ok(counts) => coverage.add(&counts),
            Err(divergence) => panic!("chain {number} of seed {seed}: {divergence}"),
        }
    }
    println!("{}", coverage.table());
    assert!(coverage.reorgs.keys().any(|depth| *depth > 20), "no deep reorg was made");
    assert!(
        coverage.mutations > 100
            && coverage.restricted > 0
            && coverage.headers > 0
            && coverage.reopened > 0
    );
}

#[test]
fn implementations_agree_on_fixed_seeds() {
    run(1, 0..20);
}

// Scenario B21 within the oracle's limits: forks up to 30 blocks deep.
#[test]
fn implementations_agree_on_deep_forks() {
    let shape = Shape { steps: 60, payments: 3, depth: 30 };
    for number in 0..6 {
        let mut chain = Generator::new(21, number, shape);
        chain.run().unwrap_or_else(|divergence| panic!("chain {number}: {divergence}"));
    }
}

#[test]
fn same_seed_generates_the_same_steps() {
    let steps = |number| {
        let shape = Shape { steps: 30, ..Shape::DEFAULT };
        let mut chain = Generator::new(5, number, shape);
        chain.run().expect("the implementations agree");
        chain.harness.steps
    };
    assert_eq!(steps(1), steps(1));
    assert_ne!(steps(1), steps(2));
    assert!(steps(1).iter().any(|step| matches!(step, Step::Block(_))));
}
