//! Derives a scenario from a seed: hosts, links and a schedule of failures.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// One second, in the simulation's unit of milliseconds.
pub(crate) const SECOND: u64 = 1_000;
/// Time by which all scheduled failures have ended.
pub(crate) const FAILURES_END: u64 = 300 * SECOND;
/// Time at which regular mining stops.
pub(crate) const LAST_BLOCKS: u64 = 320 * SECOND;
/// Time of one final block, which breaks ties between tips of equal work.
pub(crate) const TIE_BREAKER: u64 = 480 * SECOND;
/// Deadline for convergence. It allows for an unresponsive peer to be backed off for one minute and
/// then for two.
pub(crate) const END: u64 = 720 * SECOND;

/// A seeded random number generator that gives the same sequence on every machine.
#[derive(Clone)]
pub(crate) struct SimRng(ChaCha8Rng);

impl SimRng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number in `0..end`.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }

    pub(crate) fn between(&mut self, min: u64, max: u64) -> u64 {
        min + self.below(max - min + 1)
    }

    pub(crate) fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns an exponentially distributed delay with the given mean.
    pub(crate) fn exponential_delay(&mut self, mean: u64) -> u64 {
        let unit = (self.next() >> 11) as f64 / (1_u64 << 53) as f64;
        // `libm` and rounding to milliseconds keep the result identical on every platform.
        (-libm::log(1.0 - unit) * mean as f64).round() as u64
    }
}

/// The behaviour of a host: honest, or one kind of attack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Behaviour {
    Honest,
    /// Exchanges status messages but responds to nothing else.
    Silent,
    /// Announces headers but never serves block bodies.
    Withholds,
    /// Serves bodies that do not match their headers.
    Mutates,
    /// Advertises twice the work that it has.
    InflatesWork,
    /// Advertises inflated work and responds with fabricated low-work headers.
    Floods,
    /// Responds to block requests promptly with no blocks.
    SendsNoBlocks,
    /// Sends all requested blocks except the first.
    SkipsFirstBlock,
    /// Adds an unrequested block to each response.
    Unsolicited,
    /// Claims the work of this many blocks, regardless of its chain.
    Claims(u64),
    /// Sends non-contiguous headers.
    Discontinuous,
    /// Ignores the locator and sends its last 10 headers.
    IgnoresLocator,
    /// Rate-limits every second request.
    RateLimits,
    /// Claims far more work, and responds to each request with a new branch from the genesis block.
    Branches,
    /// Claims its real chain, but sends a different chain of the same length on redownload.
    SwitchesChain,
    /// Responds with a range even if the request does not allow one.
    PushesRanges,
    /// Sends headers and ranges, but no blocks that are requested by hash.
    SendsOnlyRanges,
}

/// A scheduled failure or recovery.
#[derive(Debug, Clone)]
pub(crate) enum ScheduledChange {
    /// Partitions the network. The flags give each host's side.
    Partition(Vec<bool>),
    Heal,
    /// Crashes a host, which may also lose its stored chain.
    Crash {
        host: usize,
        keeps_disk: bool,
    },
    Start(usize),
    /// Offsets a host's clock by `error` seconds.
    Clock {
        host: usize,
        error: i64,
    },
}

/// The scenario of one simulation.
pub(super) struct Plan {
    pub(crate) behaviours: Vec<Behaviour>,
    /// Relative hash rate of each host.
    pub shares: Vec<u64>,
    /// Links as `(hosts, latency, bandwidth, loss)`.
    pub links: Vec<([usize; 2], u64, u64, u64)>,
    /// Scheduled failures, sorted by time.
    pub schedule: Vec<(u64, ScheduledChange)>,
    /// Length of the initial chain, which all hosts except late joiners start with.
    pub history: u64,
    /// Whether the initial blocks are large: a few fill a response and take seconds on most links.
    pub(crate) has_large_blocks: bool,
    /// Mean block interval, in milliseconds.
    pub spacing: u64,
}

impl Plan {
    /// Generates a scenario with `hosts` hosts, or with a random number of them.
    pub(super) fn new(rng: &mut SimRng, hosts: Option<usize>) -> Self {
        let count = hosts.unwrap_or_else(|| match rng.below(20) {
            0 => rng.between(21, 40) as usize,
            _ => rng.between(5, 20) as usize,
        });
        let behaviours: Vec<_> = (0..count)
            .map(|host| match rng.below(24) {
                // There are at least four honest hosts.
                _ if host < 4 => Behaviour::Honest,
                0 => Behaviour::Silent,
                1 => Behaviour::Withholds,
                2 => Behaviour::Mutates,
                3 => Behaviour::InflatesWork,
                4 => Behaviour::Floods,
                _ => Behaviour::Honest,
            })
            .collect();
        let shares = (0..count).map(|_| rng.below(10).pow(2)).collect();
        let mut plan = Self {
            links: links(rng, &behaviours),
            behaviours,
            shares,
            schedule: Vec::new(),
            history: match rng.below(8) {
                0 => rng.between(2_001, 4_500),
                1..4 => rng.between(100, 600),
                _ => rng.below(20),
            },
            has_large_blocks: false,
            spacing: rng.between(2, 12) * SECOND,
        };
        plan.schedule_failures(rng);
        // A longer chain of large blocks could not sync over the slowest links before the deadline.
        plan.has_large_blocks = plan.history < 20 && rng.clone().one_in(2);
        plan
    }

    fn schedule_failures(&mut self, rng: &mut SimRng) {
        let count = self.behaviours.len() as u64;
        for _ in 0..rng.below(3) {
            let side = rng.between(2, 4);
            let sides = (0..count).map(|_| rng.one_in(side)).collect();
            let from = rng.between(20 * SECOND, FAILURES_END - 60 * SECOND);
            self.schedule.push((from, ScheduledChange::Partition(sides)));
            let until = rng.between(from + SECOND, FAILURES_END);
            self.schedule.push((until, ScheduledChange::Heal));
        }
        for host in 0..count as usize {
            if rng.one_in(4) {
                let from = rng.between(5 * SECOND, FAILURES_END - 60 * SECOND);
                let keeps_disk = !rng.one_in(3);
                self.schedule.push((from, ScheduledChange::Crash { host, keeps_disk }));
                let until = rng.between(from + 100, FAILURES_END);
                self.schedule.push((until, ScheduledChange::Start(host)));
            }
            if rng.one_in(8) {
                let from = rng.between(1, FAILURES_END - 60 * SECOND);
                // Limit the positive offset: blocks beyond the future drift limit would be rejected
                // for hours, correctly.
                let error = rng.between(0, 17_000) as i64 - 10_000;
                self.schedule.push((from, ScheduledChange::Clock { host, error }));
                let until = rng.between(from, FAILURES_END);
                self.schedule.push((until, ScheduledChange::Clock { host, error: 0 }));
            }
        }
        // The sort is stable, so simultaneous events keep their order.
        self.schedule.sort_by_key(|(time, _)| *time);
    }
}

/// Generates the topology: a ring of the honest hosts, which keeps them connected without relying
/// on attackers, plus random links between any hosts.
fn links(rng: &mut SimRng, behaviours: &[Behaviour]) -> Vec<([usize; 2], u64, u64, u64)> {
    let honest: Vec<usize> =
        (0..behaviours.len()).filter(|host| behaviours[*host] == Behaviour::Honest).collect();
    let next = honest.iter().cycle().skip(1);
    let mut pairs: Vec<[usize; 2]> = honest.iter().zip(next).map(|(a, b)| [*a, *b]).collect();
    let mut ring = pairs.clone();
    ring.iter_mut().for_each(|pair| pair.sort_unstable());
    let chords = behaviours.len() as u64 * rng.between(1, 3);
    for _ in 0..chords {
        let count = behaviours.len() as u64;
        pairs.push([rng.below(count) as usize, rng.below(count) as usize]);
    }
    for pair in &mut pairs {
        pair.sort_unstable();
    }
    pairs.retain(|pair| pair[0] != pair[1]);
    pairs.sort_unstable();
    pairs.dedup();
    pairs
        .into_iter()
        .map(|pair| {
            let latency = match rng.below(4) {
                0 => rng.between(100, 500),
                _ => rng.between(1, 80),
            };
            let rate = match rng.below(4) {
                // From 128 kbit/s. A ring of such links could not converge before the deadline.
                1 if !ring.contains(&pair) => rng.between(16, 100),
                0 => rng.between(100, 1_000),
                _ => rng.between(1_000, 100_000),
            };
            let loss = match rng.below(4) {
                0 => rng.between(1, 100),
                _ => 0,
            };
            (pair, latency, rate, loss)
        })
        .collect()
}
