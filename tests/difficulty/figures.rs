//! Generates the plots of `docs/reference/difficulty.md`: hash rate, difficulty and block
//! intervals.

use crate::plot::{BLUE, GREEN, Mark, ORANGE, Panel, Series, draw, reference};
use crate::scenarios::*;
use crate::simulation::{Found, Simulation, TimestampStrategy};

/// RNG seed of the plotted runs.
const SEED: u64 = 1;
/// Window of the moving average of block intervals, in blocks.
const MEAN_OVER: usize = 20;

/// Returns every plot as `(file stem, SVG)`.
pub fn all() -> Vec<(&'static str, String)> {
    let dev = Constants::dev();
    let start = |rate| bootstrap(dev, SEED, rate, HOUR);
    vec![
        (
            "steady",
            network_plot(
                "Steady hash rate",
                &step(dev, SEED, 1.0, HOUR),
                EVENT,
                (0.0, 60.0),
            ),
        ),
        (
            "up",
            network_plot(
                "Hash rate ×100",
                &step(dev, SEED, 100.0, HOUR),
                EVENT,
                (-5.0, 25.0),
            ),
        ),
        (
            "down",
            network_plot(
                "Hash rate ÷100",
                &step(dev, SEED, 0.01, HOUR),
                EVENT,
                (-5.0, 55.0),
            ),
        ),
        (
            "down-without-emergency-adjustment",
            network_plot(
                "Hash rate ÷100, without the emergency adjustment",
                &step(dev.without_emergency_adjustment(), SEED, 0.01, 4.0 * HOUR),
                EVENT,
                (-5.0, 115.0),
            ),
        ),
        (
            "leave",
            network_plot(
                "90 % of the hash rate leaves",
                &step(dev, SEED, 0.1, HOUR),
                EVENT,
                (-5.0, 55.0),
            ),
        ),
        (
            "week",
            network_plot(
                "No mining for a week",
                &pause(dev, SEED, (0.0, TimestampStrategy::Honest), WEEK, HOUR),
                EVENT + WEEK,
                (-2.0, 28.0),
            ),
        ),
        (
            "coin-hopping",
            network_plot(
                "Coin hoppers with ten times the resident hash rate",
                &coin_hoppers(dev, SEED, 10.0, (1.0, 1.5), TimestampStrategy::Honest, HOUR),
                EVENT,
                (-5.0, 55.0),
            ),
        ),
        (
            "start",
            network_plot(
                "One miner of 10 MH/s starts a network",
                &start(1e7),
                0.0,
                (0.0, 30.0),
            ),
        ),
        (
            "timestamps-late",
            timestamp_attack_plot(
                "30 % of miners use the latest valid timestamp",
                TimestampStrategy::Late,
            ),
        ),
        (
            "timestamps-early",
            timestamp_attack_plot(
                "30 % of miners use the earliest valid timestamp",
                TimestampStrategy::Early,
            ),
        ),
    ]
}

/// Plots hash rate, expected hashes per block and block intervals. `x` is the range in minutes
/// since `event`.
fn network_plot(title: &str, simulation: &Simulation, event: f64, x: (f64, f64)) -> String {
    let minutes = |at: f64| (at - event) / MINUTE;
    let rates = &simulation.rates;
    // A log axis cannot show a hash rate of zero, so it is drawn at the bottom of the axis.
    let rate_steps = rates
        .iter()
        .map(|(at, rate)| (minutes(*at), rate.max(1e5)))
        .collect();
    let fair = rates
        .iter()
        .map(|(at, rate)| (minutes(*at), rate.max(1e4) * 10.0))
        .collect();
    let emergency = simulation
        .blocks
        .iter()
        .filter(|block| block.cost < block.base_cost);
    let emergency: Vec<Found> = emergency.copied().collect();
    let panels = [
        Panel {
            label: "hash rate, H/s",
            decades: Some((5, 11)),
            series: vec![series("", Mark::Steps, GREEN, rate_steps)],
        },
        Panel {
            label: "hashes per block",
            decades: Some((6, 12)),
            series: vec![
                Series {
                    mark: Mark::Steps,
                    color: GREEN,
                    ..reference("hash rate × 10 s", fair)
                },
                line(
                    "base target (on-time block)",
                    ORANGE,
                    &simulation.blocks,
                    &minutes,
                    |block| block.base_cost,
                ),
                dots("emergency target", BLUE, &emergency, &minutes, |block| {
                    block.cost
                }),
            ],
        },
        intervals(&simulation.blocks, &minutes, x),
    ];
    draw(title, "minutes", x, &panels)
}

/// Plots timestamp error, expected hashes per block and block intervals over one hour in which 30 %
/// of the hash rate manipulates timestamps.
fn timestamp_attack_plot(title: &str, attack: TimestampStrategy) -> String {
    let mut simulation = settled(Constants::dev(), SEED, network(0.3, attack, 1.0));
    simulation.run_until(EVENT + HOUR);
    let minutes = |at: f64| (at - EVENT) / MINUTE;
    let x = (0.0, 60.0);
    let blocks = between(&simulation.blocks, EVENT, f64::INFINITY);
    let genesis = f64::from(Constants::dev().spec().genesis.time);
    let off = |by: usize| {
        let of_group = blocks.iter().filter(|block| block.by == by);
        of_group
            .map(|block| {
                (
                    minutes(block.at),
                    f64::from(block.header.time) - genesis - block.at,
                )
            })
            .collect()
    };
    let panels = [
        Panel {
            label: "header time − true time, s",
            decades: None,
            series: vec![
                series("honest", Mark::Dots, BLUE, off(0)),
                series("attacker", Mark::Dots, ORANGE, off(1)),
            ],
        },
        Panel {
            label: "hashes per block",
            decades: Some((8, 10)),
            series: vec![
                reference(
                    "hash rate × 10 s",
                    vec![(x.0, RATE * 10.0), (x.1, RATE * 10.0)],
                ),
                line("base target", ORANGE, blocks, &minutes, |block| {
                    block.base_cost
                }),
            ],
        },
        intervals(blocks, &minutes, x),
    ];
    draw(title, "minutes", x, &panels)
}

fn intervals(blocks: &[Found], minutes: &impl Fn(f64) -> f64, x: (f64, f64)) -> Panel {
    let mean = blocks
        .windows(MEAN_OVER + 1)
        .map(|run| {
            let (first, last) = (run[0].at, run[MEAN_OVER].at);
            (minutes(last), (last - first) / MEAN_OVER as f64)
        })
        .collect();
    Panel {
        label: "block interval, s",
        decades: Some((-2, 4)),
        series: vec![
            dots("block", BLUE, blocks, minutes, |block| {
                block.interval.max(0.01)
            }),
            series("mean of 20", Mark::Line, ORANGE, mean),
            reference("10 s", vec![(x.0, 10.0), (x.1, 10.0)]),
        ],
    }
}

fn series(
    label: &'static str,
    mark: Mark,
    color: plotters::style::RGBColor,
    points: Vec<(f64, f64)>,
) -> Series {
    Series {
        label,
        mark,
        color,
        points,
    }
}

fn dots(
    label: &'static str,
    color: plotters::style::RGBColor,
    blocks: &[Found],
    minutes: &impl Fn(f64) -> f64,
    value: impl Fn(&Found) -> f64,
) -> Series {
    series(
        label,
        Mark::Dots,
        color,
        blocks
            .iter()
            .map(|block| (minutes(block.at), value(block)))
            .collect(),
    )
}

fn line(
    label: &'static str,
    color: plotters::style::RGBColor,
    blocks: &[Found],
    minutes: &impl Fn(f64) -> f64,
    value: impl Fn(&Found) -> f64,
) -> Series {
    Series {
        mark: Mark::Line,
        ..dots(label, color, blocks, minutes, value)
    }
}
