//! Generates the Markdown tables of the difficulty documentation: mean and worst case over seeds.

use crate::scenarios::*;
use crate::simulation::{Miners, Simulation, TimestampStrategy};

/// A table's name and generator.
type Table = (&'static str, fn() -> String);

/// Returns every table, keyed by the name in its `<!-- table NAME -->` marker.
pub fn all() -> Vec<(&'static str, String)> {
    let tables: [Table; 7] = [
        ("events", events),
        ("timestamps", timestamp_attacks),
        ("private", private),
        ("coin-hopping", coin_hopping),
        ("half-life", half_lives),
        ("stall", emergency_adjustments),
        ("drift", drifts),
    ];
    std::thread::scope(|scope| {
        let running = tables.map(|(name, table)| (name, scope.spawn(table)));
        running
            .into_iter()
            .map(|(name, table)| (name, table.join().expect("a table panicked")))
            .collect()
    })
}

/// Tabulates an honest `dev` network's response to hash rate changes.
fn events() -> String {
    let dev = Constants::dev();
    let step = |factor| move |seed| (step(dev, seed, factor, 2.0 * HOUR), EVENT);
    let week = |seed| {
        (
            pause(
                dev,
                seed,
                (0.0, TimestampStrategy::Honest),
                WEEK,
                2.0 * HOUR,
            ),
            EVENT + WEEK,
        )
    };
    let start = |rate| move |seed| (bootstrap(dev, seed, rate, 2.0 * HOUR), 0.0);
    let rows: [(&str, Event<'_>); 9] = [
        ("none", &step(1.0)),
        ("hash rate × 10", &step(10.0)),
        ("hash rate × 100", &step(100.0)),
        ("hash rate ÷ 2", &step(0.5)),
        ("hash rate ÷ 10", &step(0.1)),
        ("hash rate ÷ 100", &step(0.01)),
        ("no mining for a week", &week),
        ("new chain, 10 MH/s", &start(1e7)),
        ("new chain, 1 MH/s", &start(1e6)),
    ];
    let mut table = heading(&[
        "event",
        "next block, s",
        "recovery, min",
        "peak lead, blocks",
        "fastest 30 blocks, mean s",
    ]);
    for (name, event) in rows {
        let runs: Vec<Outcome> = (0..20).map(|seed| Outcome::of(event(seed))).collect();
        let of = |value: fn(&Outcome) -> f64| Summary::of(runs.iter().map(value));
        row(
            &mut table,
            &[
                name.into(),
                of(|run| run.next).mean_and_most(1),
                of(|run| run.recovery / MINUTE).mean_and_most(0),
                of(|run| run.ahead).mean_and_most(0),
                of(|run| run.fastest).mean_and_least(2),
            ],
        );
    }
    table
}

/// Maps a seed to a finished simulation and the time of its event.
type Event<'a> = &'a dyn Fn(u64) -> (Simulation, f64);

/// Tabulates the gain from timestamp manipulation, at a steady hash rate and after a 100× drop.
fn timestamp_attacks() -> String {
    let dev = Constants::dev();
    let mut table = heading(&[
        "attacker share",
        "timestamps",
        "gain per hash",
        "mean spacing, s",
        "longest interval in a day, s",
        "÷ 100: next block, s",
        "÷ 100: share of the first 5 blocks",
        "÷ 100: share of the first hour",
    ]);
    for share in [0.3, 0.49] {
        for attack in [
            TimestampStrategy::Honest,
            TimestampStrategy::Late,
            TimestampStrategy::Early,
            TimestampStrategy::Optimal,
        ] {
            let days: Vec<Simulation> = (0..6)
                .map(|seed| with_attackers(dev, seed, share, attack, 1.0, DAY))
                .collect();
            let drops: Vec<Simulation> = (0..100)
                .map(|seed| with_attackers(dev, seed, share, attack, 0.01, HOUR))
                .collect();
            let gains = Summary::of(days.iter().map(|day| gain(day, 1)));
            let spacings = Summary::of(days.iter().map(|day| DAY / after(day).len() as f64));
            let waits = Summary::of(days.iter().map(|day| {
                after(day)
                    .iter()
                    .map(|block| block.interval)
                    .fold(0.0, f64::max)
            }));
            let next = Summary::of(drops.iter().map(|drop| after(drop)[0].at - EVENT));
            row(
                &mut table,
                &[
                    percent(share, 0),
                    strategy_name(attack).into(),
                    signed_percent(gains.mean),
                    format!("{:.2}", spacings.mean),
                    format!("{:.0}", waits.most),
                    format!("{:.0}", next.mean),
                    percent(share_of_blocks(&drops, 5), 0),
                    percent(share_of_blocks(&drops, usize::MAX), 0),
                ],
            );
        }
    }
    table
}

/// Tabulates how often a private chain, forked at the tip, overtakes the public chain within four
/// hours.
fn private() -> String {
    const TRIALS: u64 = 60;
    let dev = Constants::dev();
    let leads = [1.0, 6.0, 30.0];
    let mut table = heading(&[
        "attacker share",
        "timestamps",
        "half-life, s",
        "lead > 1 block",
        "lead > 6",
        "lead > 30",
        "private chain, blocks",
    ]);
    let longer = Constants {
        half_life: 480,
        ..dev
    };
    let rows = [0.3, 0.4, 0.49].into_iter().flat_map(|share| {
        [
            (dev, share, TimestampStrategy::Honest),
            (dev, share, TimestampStrategy::Late),
            (dev, share, TimestampStrategy::Early),
            (longer, share, TimestampStrategy::Honest),
            (longer, share, TimestampStrategy::Early),
        ]
    });
    for (constants, share, attack) in rows {
        let mut wins = [0_u32; 3];
        let mut length = 0;
        for seed in 0..TRIALS {
            let common = settled(
                constants,
                seed,
                network(0.0, TimestampStrategy::Honest, 1.0),
            );
            let race = |seed, share, strategy| {
                let miners = vec![Miners::steady(strategy, share * RATE)];
                let mut side = common.fork(seed, miners);
                side.run_until(EVENT + 4.0 * HOUR);
                side.blocks
            };
            let public = race(seed + TRIALS, 1.0 - share, TimestampStrategy::Honest);
            let secret = race(seed + 2 * TRIALS, share, attack);
            length += secret.len();
            let (mut rivals, mut lead, mut best) = (public.iter().peekable(), 0.0, 0.0);
            for block in &secret {
                lead += block.cost;
                while let Some(rival) = rivals.next_if(|rival| rival.at <= block.at) {
                    lead -= rival.cost;
                }
                best = f64::max(best, lead / (RATE * 10.0));
            }
            for (wins, lead) in wins.iter_mut().zip(leads) {
                *wins += u32::from(best > lead);
            }
        }
        let [one, six, thirty] = wins.map(|wins| percent(f64::from(wins) / TRIALS as f64, 0));
        let length = format!("{:.0}", length as f64 / TRIALS as f64);
        row(
            &mut table,
            &[
                percent(share, 0),
                strategy_name(attack).into(),
                constants.half_life.to_string(),
                one,
                six,
                thirty,
                length,
            ],
        );
    }
    table
}

/// Tabulates the gain of coin hoppers and their effect on block spacing.
fn coin_hopping() -> String {
    let dev = Constants::dev();
    let mut table = heading(&[
        "coin hoppers",
        "join below, leave above",
        "timestamps",
        "gain per hash over residents",
        "share of the blocks",
        "mean spacing, s",
        "longest interval in a day, s",
    ]);
    for (times, name) in [
        (0.43, "30 % of all"),
        (10.0, "10 × the residents"),
        (100.0, "100 × the residents"),
    ] {
        for (come, leave) in [(0.7, 1.0), (1.0, 1.5)] {
            for attack in [
                TimestampStrategy::Honest,
                TimestampStrategy::Late,
                TimestampStrategy::Optimal,
            ] {
                let days: Vec<Simulation> = (0..3)
                    .map(|seed| coin_hoppers(dev, seed, times, (come, leave), attack, DAY))
                    .collect();
                let spacings = Summary::of(days.iter().map(|day| DAY / after(day).len() as f64));
                let waits = Summary::of(days.iter().map(|day| {
                    after(day)
                        .iter()
                        .map(|block| block.interval)
                        .fold(0.0, f64::max)
                }));
                row(
                    &mut table,
                    &[
                        name.into(),
                        format!("{come:.1} ×, {leave:.1} ×"),
                        strategy_name(attack).into(),
                        signed_percent(Summary::of(days.iter().map(advantage)).mean),
                        percent(share_of_blocks(&days, usize::MAX), 0),
                        format!("{:.2}", spacings.mean),
                        format!("{:.0}", waits.most),
                    ],
                );
            }
        }
    }
    table
}

/// Sweeps the half-life, with `dev`'s other constants. The last row is aserti3-2d, scaled from 600
/// s to 10 s blocks.
fn half_lives() -> String {
    let dev = Constants::dev();
    let scaled = Constants {
        half_life: 2_880,
        ..dev
    }
    .without_emergency_adjustment();
    let mut table = heading(&[
        "half-life, s",
        "steady: difficulty variation",
        "steady: longest interval in a day, s",
        "× 100: peak lead, blocks",
        "× 100: recovery, min",
        "÷ 100: next block, s",
        "÷ 100: recovery, min",
        "÷ 100: 30 % late, share of the first hour",
        "coin hoppers (10 ×): gain",
        "same, late timestamps",
    ]);
    let rows = [60, 120, 240, 480, 960].map(|half_life| Constants { half_life, ..dev });
    for constants in rows.into_iter().chain([scaled]) {
        let days: Vec<Simulation> = (0..3).map(|seed| step(constants, seed, 1.0, DAY)).collect();
        let waits = Summary::of(days.iter().map(|day| {
            after(day)
                .iter()
                .map(|block| block.interval)
                .fold(0.0, f64::max)
        }));
        let hours = if constants == scaled { 40.0 } else { 4.0 };
        let up = outcomes(10, |seed| (step(constants, seed, 100.0, 4.0 * HOUR), EVENT));
        let down = outcomes(10, |seed| {
            (step(constants, seed, 0.01, hours * HOUR), EVENT)
        });
        let drops: Vec<Simulation> = (0..50)
            .map(|seed| with_attackers(constants, seed, 0.3, TimestampStrategy::Late, 0.01, HOUR))
            .collect();
        let visit = |attack| {
            let days =
                (0..3).map(|seed| coin_hoppers(constants, seed, 10.0, (1.0, 1.5), attack, DAY));
            signed_percent(Summary::of(days.map(|day| advantage(&day))).mean)
        };
        let name = match constants {
            _ if constants == scaled => "2,880, no emergency adjustment".into(),
            _ if constants == dev => format!("**{}**", constants.half_life),
            _ => constants.half_life.to_string(),
        };
        row(
            &mut table,
            &[
                name,
                percent(Summary::of(days.iter().map(variation)).mean, 0),
                format!("{:.0}", waits.most),
                Summary::of(up.iter().map(|run| run.ahead)).mean_and_most(0),
                Summary::of(up.iter().map(|run| run.recovery / MINUTE)).mean_and_most(0),
                Summary::of(down.iter().map(|run| run.next)).mean_and_most(0),
                Summary::of(down.iter().map(|run| run.recovery / MINUTE)).mean_and_most(0),
                percent(share_of_blocks(&drops, usize::MAX), 0),
                visit(TimestampStrategy::Honest),
                visit(TimestampStrategy::Late),
            ],
        );
    }
    table
}

/// Sweeps the emergency adjustment's delay and doubling interval, with `dev`'s other constants.
fn emergency_adjustments() -> String {
    let dev = Constants::dev();
    let rows = [
        (90, 10),
        (120, 5),
        (120, 10),
        (120, 20),
        (120, 30),
        (120, 60),
        (240, 10),
        (600, 10),
    ];
    let rows = rows.map(|(stall_after, stall_doubling)| Constants {
        stall_after,
        stall_doubling,
        ..dev
    });
    emergency_sweep(&rows, &["`stall_after`, s", "`stall_doubling`, s"], |row| {
        vec![
            mark(row == dev, row.stall_after),
            mark(row == dev, row.stall_doubling),
        ]
    })
}

/// Sweeps the maximum future drift, with `dev`'s other constants.
fn drifts() -> String {
    let dev = Constants::dev();
    let rows = [5, 15, 30, 60, 119].map(|drift| Constants { drift, ..dev });
    emergency_sweep(&rows, &["drift, s"], |row| {
        vec![mark(row == dev, row.drift)]
    })
}

fn mark(is_dev: bool, value: u32) -> String {
    if is_dev {
        format!("**{value}**")
    } else {
        value.to_string()
    }
}

fn emergency_sweep(
    rows: &[Constants],
    names: &[&str],
    name: impl Fn(Constants) -> Vec<String>,
) -> String {
    let columns = [
        "÷ 100: next block, s",
        "÷ 100: recovery, min",
        "week without mining: peak lead, blocks",
        "steady: emergency blocks per day",
        "30 % optimal: gain per hash",
        "÷ 100, 30 % optimal: share of the first 5",
        "÷ 100, 30 % optimal: share of the first hour",
        "coin hoppers (10 ×), late timestamps: gain",
    ];
    let mut table = heading(&[names, &columns].concat());
    for &constants in rows {
        let down = outcomes(20, |seed| (step(constants, seed, 0.01, 2.0 * HOUR), EVENT));
        let off = outcomes(3, |seed| {
            (
                pause(
                    constants,
                    seed,
                    (0.0, TimestampStrategy::Honest),
                    WEEK,
                    HOUR,
                ),
                EVENT + WEEK,
            )
        });
        let truthful = (0..3).map(|seed| step(constants, seed, 1.0, DAY));
        let emergency = Summary::of(truthful.map(|day| {
            after(&day)
                .iter()
                .filter(|block| block.cost < block.base_cost)
                .count() as f64
        }));
        let sly = (0..3)
            .map(|seed| with_attackers(constants, seed, 0.3, TimestampStrategy::Optimal, 1.0, DAY));
        let gains = Summary::of(sly.map(|day| gain(&day, 1)));
        let drops: Vec<Simulation> = (0..50)
            .map(|seed| {
                with_attackers(constants, seed, 0.3, TimestampStrategy::Optimal, 0.01, HOUR)
            })
            .collect();
        let visits = (0..3).map(|seed| {
            coin_hoppers(
                constants,
                seed,
                10.0,
                (1.0, 1.5),
                TimestampStrategy::Late,
                DAY,
            )
        });
        let visits = Summary::of(visits.map(|day| advantage(&day)));
        let mut cells = name(constants);
        cells.extend([
            Summary::of(down.iter().map(|run| run.next)).mean_and_most(0),
            Summary::of(down.iter().map(|run| run.recovery / MINUTE)).mean_and_most(0),
            Summary::of(off.iter().map(|run| run.ahead)).mean_and_most(0),
            format!("{:.1}", emergency.mean),
            signed_percent(gains.mean),
            percent(share_of_blocks(&drops, 5), 0),
            percent(share_of_blocks(&drops, usize::MAX), 0),
            signed_percent(visits.mean),
        ]);
        row(&mut table, &cells);
    }
    table
}

fn outcomes(seeds: u64, run: impl Fn(u64) -> (Simulation, f64)) -> Vec<Outcome> {
    (0..seeds).map(|seed| Outcome::of(run(seed))).collect()
}

fn strategy_name(strategy: TimestampStrategy) -> &'static str {
    match strategy {
        TimestampStrategy::Honest => "honest",
        TimestampStrategy::Late => "late",
        TimestampStrategy::Early => "early",
        TimestampStrategy::Optimal => "optimal",
    }
}

/// Mean, minimum and maximum of a metric over seeds.
struct Summary {
    mean: f64,
    least: f64,
    most: f64,
}

impl Summary {
    fn of(values: impl Iterator<Item = f64>) -> Self {
        let values: Vec<f64> = values.collect();
        Self {
            mean: values.iter().sum::<f64>() / values.len() as f64,
            least: values.iter().copied().fold(f64::INFINITY, f64::min),
            most: values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        }
    }

    fn mean_and_most(&self, digits: usize) -> String {
        self.with(self.most, digits)
    }

    fn mean_and_least(&self, digits: usize) -> String {
        self.with(self.least, digits)
    }

    fn with(&self, extreme: f64, digits: usize) -> String {
        let show = |value: f64| match value.is_finite() {
            true => format!("{value:.digits$}"),
            false => "never".into(),
        };
        format!("{} ({})", show(self.mean), show(extreme))
    }
}

fn percent(value: f64, digits: usize) -> String {
    format!("{:.digits$} %", value * 100.0)
}

fn signed_percent(value: f64) -> String {
    if value.is_nan() {
        return "never come".into();
    }
    // Adding 0.0 turns -0.0 into 0.0.
    let tenths = (value * 1000.0).round() / 10.0 + 0.0;
    format!("{tenths:+.1} %")
}

fn heading(columns: &[&str]) -> String {
    format!(
        "| {} |\n|{}\n",
        columns.join(" | "),
        "---|".repeat(columns.len())
    )
}

fn row(table: &mut String, cells: &[String]) {
    *table += &format!("| {} |\n", cells.join(" | "));
}
