//! Properties of the difficulty adjustment, checked over several seeds.
//!
//! Properties take the constants as a parameter, so that negative controls can show them failing,
//! for example without the emergency adjustment.

use std::sync::Arc;

use quarry_chain::{ChainOptions, open};
use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::CompactTarget;

use crate::scenarios::*;
use crate::simulation::{Miners, Simulation, TimestampStrategy};

const SEEDS: std::ops::Range<u64> = 100..108;

fn holds(what: &str, value: f64, range: std::ops::RangeInclusive<f64>) -> Result<(), String> {
    // `make difficulty` shows this output.
    println!("{what}: {value:.3}");
    if range.contains(&value) {
        Ok(())
    } else {
        Err(format!("{what}: {value} is outside {range:?}"))
    }
}

/// Checks block spacing and difficulty variation at a constant hash rate.
fn steady_property(constants: Constants, seed: u64) -> Result<(), String> {
    let day = step(constants, seed, 1.0, DAY);
    holds("mean spacing in seconds", DAY / after(&day).len() as f64, 9.9..=10.1)?;
    holds("variation of the difficulty", variation(&day), 0.0..=0.25)
}

/// After a 100× rise in hash rate, spacing recovers within 12 minutes (6 half-lives) and the chain
/// gets at most 9 doublings' worth of blocks ahead of schedule. A 100× rise is 6.6 doublings of
/// half-life / spacing = 12 blocks each; the rest allows for variance.
fn rise_property(constants: Constants, seed: u64) -> Result<(), String> {
    let outcome = Outcome::of((step(constants, seed, 100.0, 2.0 * HOUR), EVENT));
    holds("seconds until the spacing recovered", outcome.recovery, 0.0..=720.0)?;
    holds("blocks ahead of schedule", outcome.ahead, 0.0..=108.0)
}

/// After a 100× drop in hash rate, no block takes over four minutes, spacing recovers within half
/// an hour, and no burst of easy blocks follows.
fn drop_property(constants: Constants, seed: u64) -> Result<(), String> {
    let outcome = Outcome::of((step(constants, seed, 0.01, 4.0 * HOUR), EVENT));
    holds("longest wait in seconds", outcome.longest, 0.0..=240.0)?;
    holds("seconds until the spacing recovered", outcome.recovery, 0.0..=1800.0)?;
    holds("blocks ahead of schedule", outcome.ahead, 0.0..=24.0)?;
    holds("mean interval of the fastest 30 blocks", outcome.fastest, 4.0..=10.0)
}

/// After a week without mining, the next block is found at once. The chain gets at most 24 blocks
/// ahead of schedule (the solve time cap of 2 × `stall_after`), plus 24 for variance.
fn outage_property(constants: Constants, seed: u64) -> Result<(), String> {
    let simulation = pause(constants, seed, (0.0, TimestampStrategy::Honest), WEEK, 2.0 * HOUR);
    let outcome = Outcome::of((simulation, EVENT + WEEK));
    holds("seconds until the next block", outcome.next, 0.0..=1.0)?;
    holds("blocks ahead of schedule", outcome.ahead, 0.0..=48.0)?;
    holds("mean interval of the fastest 30 blocks", outcome.fastest, 3.0..=10.0)
}

/// Timestamp manipulation neither raises a miner's blocks per hash nor changes the block spacing.
fn timestamp_property(simulation: &Simulation) -> Result<(), String> {
    holds("gain from timestamp manipulation", gain(simulation, 1), -0.03..=0.01)?;
    let blocks = between(&simulation.blocks, EVENT, f64::INFINITY);
    holds("mean spacing in seconds", DAY / blocks.len() as f64, 9.9..=10.1)?;
    let rejected = simulation.miners.iter().map(|miners| miners.rejected).sum::<u64>();
    holds("blocks rejected as too far in the future", rejected as f64, 0.0..=5.0)
}

fn for_all_seeds(property: impl Fn(Constants, u64) -> Result<(), String>) {
    for seed in SEEDS {
        property(Constants::dev(), seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Covers scenario H4.
#[test]
fn steady_hash_rate_keeps_target_spacing() {
    for_all_seeds(steady_property);
}

/// Covers scenario H4.
#[test]
fn spacing_recovers_within_minutes_of_a_100x_rise() {
    for_all_seeds(rise_property);
}

/// Covers scenario H4.
#[test]
fn a_100x_drop_causes_no_stall_or_block_burst() {
    for_all_seeds(drop_property);
}

/// Covers scenario H4.
#[test]
fn recovery_from_a_drop_needs_the_emergency_adjustment() {
    for seed in SEEDS {
        let broken = drop_property(Constants::dev().without_emergency_adjustment(), seed);
        assert!(
            broken.is_err(),
            "seed {seed}: the property holds without the emergency adjustment"
        );
    }
}

/// Covers scenario H4.
#[test]
fn a_week_without_mining_causes_no_stall_or_block_burst() {
    for seed in SEEDS.take(3) {
        outage_property(Constants::dev(), seed)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Covers scenario H4.
#[test]
fn spacing_recovers_from_a_90_percent_drop() {
    for seed in SEEDS {
        let outcome = Outcome::of((step(Constants::dev(), seed, 0.1, 2.0 * HOUR), EVENT));
        holds("longest wait in seconds", outcome.longest, 0.0..=240.0).unwrap();
        holds("seconds until the spacing recovered", outcome.recovery, 0.0..=1500.0).unwrap();
    }
}

/// Covers scenario H4.
#[test]
fn one_miner_can_bootstrap_a_network() {
    for seed in SEEDS {
        let outcome = Outcome::of((bootstrap(Constants::dev(), seed, 1e7, HOUR), 0.0));
        holds("blocks ahead of schedule", outcome.ahead, 0.0..=96.0).unwrap();
        holds("seconds until the spacing recovered", outcome.recovery, 0.0..=900.0).unwrap();
    }
}

/// Difficulty cannot fall below the proof-of-work limit. With less hash rate than the limit
/// requires for 10 s spacing, blocks take proportionally longer, but no more.
///
/// Covers scenario H4.
#[test]
fn spacing_follows_hash_rate_at_the_pow_limit() {
    let rate = 1e5;
    let limit = crate::simulation::cost_of(ChainSpec::dev().pow_limit);
    for seed in SEEDS {
        let slow = bootstrap(Constants::dev(), seed, rate, DAY);
        let spacing = DAY / slow.blocks.len() as f64;
        holds("mean spacing over the fastest possible", spacing / (limit / rate), 0.93..=1.07)
            .unwrap();
    }
}

/// Covers scenario H4.
#[test]
fn coin_hopping_keeps_spacing_and_causes_no_stall() {
    for seed in SEEDS.take(4) {
        for times in [10.0, 100.0] {
            let day = coin_hoppers(
                Constants::dev(),
                seed,
                times,
                (1.0, 1.5),
                TimestampStrategy::Honest,
                DAY,
            );
            let spacing = DAY / after(&day).len() as f64;
            holds("mean spacing in seconds", spacing, 9.85..=10.15).unwrap();
            holds("gain of the coin hoppers", advantage(&day), -0.2..=0.3).unwrap();
            let outcome = Outcome::of((day, EVENT));
            holds("longest wait in seconds", outcome.longest, 0.0..=240.0).unwrap();
        }
    }
}

/// Covers scenario H7.
#[test]
fn timestamp_manipulation_is_unprofitable_at_steady_hash_rate() {
    for share in [0.3, 0.49] {
        for attack in
            [TimestampStrategy::Late, TimestampStrategy::Early, TimestampStrategy::Optimal]
        {
            for seed in SEEDS.take(4) {
                timestamp_property(&with_attackers(
                    Constants::dev(),
                    seed,
                    share,
                    attack,
                    1.0,
                    DAY,
                ))
                .unwrap_or_else(|error| panic!("{share} {attack:?}, seed {seed}: {error}"));
            }
        }
    }
}

/// Negative control for decision 5. If time were measured from the parent's timestamp, backdating a
/// block would trigger the emergency adjustment early, for the attacker only.
///
/// Covers scenario H7.
#[test]
fn parent_timestamps_would_make_manipulation_profitable() {
    for seed in SEEDS.take(4) {
        let spec = Constants::dev().spec();
        let miners = network(0.3, TimestampStrategy::Optimal, 1.0);
        let mut simulation =
            Simulation::new(spec, seed, miners).at_cost(RATE * 10.0).on_parents_time();
        simulation.run_until(EVENT);
        simulation.reset_counters();
        simulation.run_until(EVENT + DAY);
        let broken = timestamp_property(&simulation);
        assert!(broken.is_err(), "seed {seed}: the property holds with parent timestamps");
    }
}

/// Shows why chain spec validation requires six target spacings between `max_future_drift` and
/// `stall_after`: with a smaller gap, future timestamps are profitable.
///
/// Covers scenario H7.
#[test]
fn drift_near_stall_after_would_make_manipulation_profitable() {
    let near = Constants { drift: 119, ..Constants::dev() };
    for seed in SEEDS.take(4) {
        let broken = timestamp_property(&with_attackers(
            near,
            seed,
            0.3,
            TimestampStrategy::Optimal,
            1.0,
            DAY,
        ));
        assert!(broken.is_err(), "seed {seed}: the property holds with a drift of 119 s");
    }
}

/// After a hash rate drop, future timestamps reach the emergency target one drift period early.
/// That wins a few blocks, but not a lasting share.
///
/// Covers scenario H7.
#[test]
fn attackers_gain_no_lasting_share_after_a_drop() {
    for (share, most) in [(0.3, 0.34), (0.49, 0.53)] {
        for attack in [TimestampStrategy::Late, TimestampStrategy::Optimal] {
            let drops: Vec<Simulation> = (0..30)
                .map(|seed| with_attackers(Constants::dev(), seed, share, attack, 0.01, HOUR))
                .collect();
            let taken = share_of_blocks(&drops, usize::MAX);
            holds("share of the first five blocks", share_of_blocks(&drops, 5), 0.5..=0.85)
                .unwrap();
            holds("share of the first hour", taken, share - 0.03..=most).unwrap();
        }
    }
}

/// After a week without mining, an attacker can step timestamps through the gap and trigger the
/// emergency adjustment at each step, until the first honest timestamp. The gain is bounded by the
/// distance to the proof-of-work limit (9 doublings of 12 blocks), the solve time cap (24 blocks)
/// and variance. It is far below the week's 60,480 blocks.
///
/// Covers scenario H7.
#[test]
fn backdating_into_an_outage_has_bounded_gain() {
    for seed in SEEDS.take(3) {
        for attack in [TimestampStrategy::Early, TimestampStrategy::Optimal] {
            let simulation = pause(Constants::dev(), seed, (0.49, attack), WEEK, HOUR);
            let outcome = Outcome::of((simulation, EVENT + WEEK));
            holds("blocks ahead of schedule", outcome.ahead, 0.0..=160.0).unwrap();
        }
    }
}

#[test]
fn raising_the_difficulty_of_a_private_chain_pays_only_for_a_large_attacker() {
    for (share, attack, expected) in [
        (0.3, TimestampStrategy::Early, 0.0..=0.0),
        (0.4, TimestampStrategy::Honest, 0.0..=0.05),
        (0.4, TimestampStrategy::Early, 0.15..=0.3),
    ] {
        let wins = (0..TRIALS).filter(|seed| private_lead(*seed, share, attack) > 6.0);
        let what = format!("{share} {attack:?}: share of trials with a lead of over 6 blocks");
        holds(&what, wins.count() as f64 / TRIALS as f64, expected).unwrap();
    }
}

/// The trade-off of decision 18.
#[test]
fn longer_half_life_recovers_more_slowly_and_pays_coin_hoppers_less() {
    for (half_life, minutes, hopping_gain) in
        [(60, 6.0..=12.0, 0.7..=1.0), (120, 14.0..=24.0, 0.3..=0.45), (240, 28.0..=45.0, 0.1..=0.2)]
    {
        let constants = Constants { half_life, ..Constants::dev() };
        let drops = SEEDS.map(|seed| Outcome::of((step(constants, seed, 0.01, 2.0 * HOUR), EVENT)));
        let recovery = drops.map(|drop| drop.recovery / 60.0).sum::<f64>() / SEEDS.count() as f64;
        holds(&format!("{half_life} s: minutes to recover"), recovery, minutes).unwrap();
        let day =
            coin_hoppers(constants, SEEDS.start, 10.0, (1.0, 1.5), TimestampStrategy::Late, DAY);
        holds(&format!("{half_life} s: gain of coin hoppers"), advantage(&day), hopping_gain)
            .unwrap();
    }
}

/// The simulation tracks timestamps and targets itself. This cross-checks it: the chain engine,
/// given the same headers with real proof of work, would reject any whose target differs.
#[test]
fn engine_accepts_every_simulated_header() {
    let spec = ChainSpec {
        name: "simulated".into(),
        pow_limit: CompactTarget(0x207f_ffff),
        genesis: ChainSpec::regtest().genesis,
        ..ChainSpec::dev()
    };
    // Start at the proof-of-work limit, then drop the hash rate, with every timestamp strategy.
    // This covers all branches of the retarget rule.
    let part = |share: f64| {
        move |view: &crate::simulation::View| {
            share * if view.elapsed < 3_000.0 { 100.0 } else { 1.0 }
        }
    };
    let miners = [
        TimestampStrategy::Honest,
        TimestampStrategy::Late,
        TimestampStrategy::Early,
        TimestampStrategy::Optimal,
    ];
    let miners = miners.map(|strategy| Miners::new(strategy, part(0.25))).into();
    let mut simulation = Simulation::new(spec.clone(), 1, miners).solving();
    simulation.run_until(6_000.0);
    let headers: Vec<_> = simulation.blocks.iter().map(|block| block.header).collect();
    let emergency = simulation.blocks.iter().filter(|block| block.cost < block.base_cost).count();
    assert!(
        headers.len() > 300 && emergency > 3,
        "{} headers, {emergency} with an emergency target",
        headers.len()
    );

    let dir = tempfile::tempdir().unwrap();
    let now = u64::from(spec.genesis.time) + 6_000;
    let options = ChainOptions { sync_writes: false, clock: Arc::new(move || now) };
    let (chain, writer) = open(dir.path(), spec, options).unwrap();
    chain.submit_headers_blocking(headers.clone()).unwrap();
    assert_eq!(chain.reader().best_header().hash, headers.last().unwrap().hash());
    chain.stop_blocking();
    drop(chain);
    writer.join().unwrap();
}
