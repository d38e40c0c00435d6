//! Simulated scenarios (hash rate changes, timestamp manipulation, coin hopping) and their metrics.

use quarry_core::consensus::{ChainSpec, Retarget};

use crate::simulation::{Found, Miners, Simulation, TimestampStrategy};

/// Baseline network hash rate in H/s: ten machines of 10 MH/s.
pub const RATE: f64 = 1e8;
/// Time of each scenario's event, after a one-hour warm-up.
pub const EVENT: f64 = HOUR;
pub const HOUR: f64 = 3_600.0;
pub const DAY: f64 = 86_400.0;
pub const WEEK: f64 = 604_800.0;
/// The number of seeds of [`private_lead`] that give independent races.
pub const TRIALS: u64 = 60;

/// The retarget constants that the properties vary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Constants {
    pub half_life: u32,
    pub stall_after: u32,
    pub stall_doubling: u32,
    pub drift: u32,
}

impl Constants {
    /// Returns the constants of the `dev` chain.
    pub fn dev() -> Self {
        let spec = ChainSpec::dev();
        match spec.retarget {
            Retarget::Exponential { half_life, stall_after, stall_doubling } => {
                Self { half_life, stall_after, stall_doubling, drift: spec.max_future_drift }
            }
            Retarget::Fixed => panic!("dev retargets"),
        }
    }

    /// Returns the `dev` chain spec with these constants.
    pub fn spec(self) -> ChainSpec {
        ChainSpec {
            retarget: Retarget::Exponential {
                half_life: self.half_life,
                stall_after: self.stall_after,
                stall_doubling: self.stall_doubling,
            },
            max_future_drift: self.drift,
            ..ChainSpec::dev()
        }
    }

    /// Disables the emergency adjustment by delaying it for a year.
    pub fn without_emergency_adjustment(self) -> Self {
        Self { stall_after: 31_536_000, ..self }
    }
}

/// Returns honest miners, plus attackers with `share` of the hash rate. At the event, the total
/// hash rate is multiplied by `factor`.
pub fn network(share: f64, attack: TimestampStrategy, factor: f64) -> Vec<Miners> {
    let part = move |share: f64| {
        move |view: &crate::simulation::View| {
            share * RATE * if view.elapsed < EVENT { 1.0 } else { factor }
        }
    };
    let mut miners = vec![Miners::new(TimestampStrategy::Honest, part(1.0 - share))];
    if share > 0.0 {
        miners.push(Miners::new(attack, part(share)));
    }
    miners
}

/// Runs the warm-up period, up to the event.
pub fn settled(constants: Constants, seed: u64, miners: Vec<Miners>) -> Simulation {
    let spec = constants.spec();
    let spacing = f64::from(spec.target_spacing);
    let mut simulation = Simulation::new(spec, seed, miners).at_cost(RATE * spacing);
    simulation.run_until(EVENT);
    simulation.reset_counters();
    simulation
}

/// Multiplies the hash rate by `factor` at the event, then runs for `length` seconds.
pub fn step(constants: Constants, seed: u64, factor: f64, length: f64) -> Simulation {
    let mut simulation = settled(constants, seed, network(0.0, TimestampStrategy::Honest, factor));
    simulation.run_until(EVENT + length);
    simulation
}

/// Stops all mining at the event for `pause` seconds, then runs for `length` seconds.
pub fn pause(
    constants: Constants,
    seed: u64,
    (share, attack): (f64, TimestampStrategy),
    pause: f64,
    length: f64,
) -> Simulation {
    let part = move |share: f64| {
        move |view: &crate::simulation::View| {
            let off = (EVENT..EVENT + pause).contains(&view.elapsed);
            if off { 0.0 } else { share * RATE }
        }
    };
    let miners = vec![
        Miners::new(TimestampStrategy::Honest, part(1.0 - share)),
        Miners::new(attack, part(share)),
    ];
    let mut simulation = settled(constants, seed, miners);
    simulation.run_until(EVENT + pause + length);
    simulation
}

/// Simulates coin hoppers with `times` the resident hash rate. They join when difficulty falls
/// below `come` times the residents' equilibrium, and leave when it exceeds `leave` times that.
pub fn coin_hoppers(
    constants: Constants,
    seed: u64,
    times: f64,
    (come, leave): (f64, f64),
    strategy: TimestampStrategy,
    length: f64,
) -> Simulation {
    let usual = RATE * f64::from(constants.spec().target_spacing);
    let mut here = false;
    let visit = move |view: &crate::simulation::View| {
        if view.elapsed < EVENT {
            return 0.0;
        }
        here = view.cost < if here { leave * usual } else { come * usual };
        if here { times * RATE } else { 0.0 }
    };
    let miners =
        vec![Miners::steady(TimestampStrategy::Honest, RATE), Miners::new(strategy, visit)];
    let mut simulation = settled(constants, seed, miners);
    simulation.run_until(EVENT + length);
    simulation
}

/// Simulates one miner who starts a chain at the proof-of-work limit.
pub fn bootstrap(constants: Constants, seed: u64, rate: f64, length: f64) -> Simulation {
    let miners = vec![Miners::steady(TimestampStrategy::Honest, rate)];
    let mut simulation = Simulation::new(constants.spec(), seed, miners);
    simulation.run_until(length);
    simulation
}

/// Returns the blocks found in the interval `from..to`.
pub fn between(blocks: &[Found], from: f64, to: f64) -> &[Found] {
    let first = blocks.partition_point(|block| block.at < from);
    let last = blocks.partition_point(|block| block.at < to);
    &blocks[first..last]
}

/// Returns a block's expected solve time at its base target.
fn expected_spacing(block: &Found) -> f64 {
    block.base_cost / block.rate
}

/// Returns the seconds from `event` until the expected spacing is within 20 % of `spacing`.
fn recovery(blocks: &[Found], event: f64, spacing: f64) -> Option<f64> {
    blocks
        .iter()
        .find(|block| (0.8..=1.2).contains(&(expected_spacing(block) / spacing)))
        .map(|block| block.at - event)
}

/// Returns the lowest mean interval over any `count` consecutive blocks.
fn fastest_run(blocks: &[Found], count: usize) -> f64 {
    blocks
        .windows(count + 1)
        .map(|run| (run[count].at - run[0].at) / count as f64)
        .fold(f64::INFINITY, f64::min)
}

/// Returns a group's expected blocks per hash relative to the whole network: 0.05 is 5 % more.
pub fn gain(simulation: &Simulation, group: usize) -> f64 {
    let sum = |value: fn(&Miners) -> f64| simulation.miners.iter().map(value).sum::<f64>();
    let own = &simulation.miners[group];
    let blocks = own.expected / sum(|miners| miners.expected);
    blocks / (own.hashes / sum(|miners| miners.hashes)) - 1.0
}

/// Returns the coin hoppers' expected blocks per hash relative to the residents: 0.05 is 5 % more.
pub fn advantage(simulation: &Simulation) -> f64 {
    let [residents, coin_hoppers] = &simulation.miners[..] else {
        panic!("expected two groups: residents and coin hoppers");
    };
    (coin_hoppers.expected / coin_hoppers.hashes) / (residents.expected / residents.hashes) - 1.0
}

/// Like [`step`], with `share` of the hash rate manipulating timestamps.
pub fn with_attackers(
    constants: Constants,
    seed: u64,
    share: f64,
    attack: TimestampStrategy,
    factor: f64,
    length: f64,
) -> Simulation {
    let mut simulation = settled(constants, seed, network(share, attack, factor));
    simulation.run_until(EVENT + length);
    simulation
}

/// Lets an attacker with `share` of the hash rate mine a private chain for four hours. Returns its
/// largest lead over the public chain, in units of an ordinary block's work.
pub fn private_lead(seed: u64, share: f64, attack: TimestampStrategy) -> f64 {
    let common = step(Constants::dev(), seed, 1.0, 0.0);
    let race = |seed, share: f64, strategy| {
        let mut side = common.fork(seed, vec![Miners::steady(strategy, share * RATE)]);
        side.run_until(EVENT + 4.0 * HOUR);
        side.blocks
    };
    let public = race(seed + TRIALS, 1.0 - share, TimestampStrategy::Honest);
    let (mut rivals, mut lead, mut best) = (public.iter().peekable(), 0.0, 0.0);
    for block in race(seed + 2 * TRIALS, share, attack) {
        lead += block.cost;
        while let Some(rival) = rivals.next_if(|rival| rival.at <= block.at) {
            lead -= rival.cost;
        }
        best = f64::max(best, lead);
    }
    best / (RATE * f64::from(common.spec().target_spacing))
}

/// Returns the blocks found since the event.
pub fn after(simulation: &Simulation) -> &[Found] {
    between(&simulation.blocks, EVENT, f64::INFINITY)
}

/// Returns miner group 1's share of the first `count` blocks after the event, over all simulations.
pub fn share_of_blocks(simulations: &[Simulation], count: usize) -> f64 {
    let (mut own, mut all) = (0, 0);
    for simulation in simulations {
        for block in after(simulation).iter().take(count) {
            own += block.by;
            all += 1;
        }
    }
    own as f64 / f64::from(all)
}

/// Returns the relative standard deviation of the base difficulty.
pub fn variation(simulation: &Simulation) -> f64 {
    let logs = || after(simulation).iter().map(|block| libm::log(block.base_cost));
    let count = logs().count() as f64;
    let mean = logs().sum::<f64>() / count;
    (logs().map(|log| (log - mean) * (log - mean)).sum::<f64>() / count).sqrt()
}

/// Metrics of a network's response to an event.
#[derive(Debug, Clone, Copy)]
pub struct Outcome {
    /// Seconds until the next block.
    pub next: f64,
    /// Seconds until the expected spacing is within 20 % of the target; infinite if it never is.
    pub recovery: f64,
    /// Largest number of blocks ahead of schedule.
    pub ahead: f64,
    /// Lowest mean interval over 30 consecutive blocks, in seconds.
    pub fastest: f64,
    /// Longest interval without a block, in seconds.
    pub longest: f64,
}

impl Outcome {
    /// Computes the metrics for an event at time `event`.
    pub fn of((simulation, event): (Simulation, f64)) -> Self {
        let spacing = f64::from(simulation.spec().target_spacing);
        let blocks = between(&simulation.blocks, event, f64::INFINITY);
        let starts = || [event].into_iter().chain(blocks.iter().map(|block| block.at));
        let ends = starts().skip(1).chain([simulation.elapsed()]);
        Self {
            next: blocks.first().map_or(f64::INFINITY, |block| block.at - event),
            recovery: recovery(blocks, event, spacing).unwrap_or(f64::INFINITY),
            ahead: (1..)
                .zip(blocks)
                .map(|(count, block)| f64::from(count) - (block.at - event) / spacing)
                .fold(0.0, f64::max),
            fastest: fastest_run(blocks, 30),
            longest: ends.zip(starts()).map(|(end, start)| end - start).fold(0.0, f64::max),
        }
    }
}
