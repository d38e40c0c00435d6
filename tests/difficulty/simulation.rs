//! Mines a header chain in virtual time under Quarry's consensus rules.
//!
//! Only miners and the clock are simulated; targets and header validity come from Quarry's own
//! functions. Blocks arrive as a Poisson process whose rate follows from hash rate and target.
//! Propagation is instant, so there are no forks, and blocks have no bodies.

use std::collections::VecDeque;

use quarry_core::consensus::{
    BLOCK_VERSION, ChainSpec, MEDIAN_TIME_SPAN, ParentContext, RuleError, check_header_contextual,
    median_time, required_bits,
};
use quarry_core::primitives::{BlockHeader, CompactTarget, MerkleRoot};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore, SeedableRng};

/// A miner's strategy for choosing block timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampStrategy {
    /// Honest, like Quarry's miner: the current time, or median time past + 1 if that is later.
    Honest,
    /// The latest valid timestamp: the current time plus the maximum future drift.
    Late,
    /// The earliest valid timestamp: median time past + 1.
    Early,
    /// The earliest timestamp that yields the easiest reachable target. This uses an emergency
    /// target as soon as a future timestamp reaches one. Otherwise it holds the chain's clock back,
    /// so that the next block reaches one sooner.
    Optimal,
}

/// The information from which a miner chooses its hash rate.
pub struct View {
    /// Seconds since the simulation began.
    pub elapsed: f64,
    /// Expected hashes per block at the base target.
    pub cost: f64,
}

/// A hash rate in H/s, re-evaluated every second and after every block.
pub type Rate = Box<dyn FnMut(&View) -> f64>;

/// A group of miners with the same strategy.
pub struct Miners {
    pub strategy: TimestampStrategy,
    pub rate: Rate,
    /// Total hashes computed.
    pub hashes: f64,
    /// Expected number of blocks found, which is free of sampling noise.
    pub expected: f64,
    /// Blocks rejected because their timestamp was too far in the future.
    pub rejected: u64,
}

impl Miners {
    pub fn new(strategy: TimestampStrategy, rate: impl FnMut(&View) -> f64 + 'static) -> Self {
        Self { strategy, rate: Box::new(rate), hashes: 0.0, expected: 0.0, rejected: 0 }
    }

    /// Creates a group with a constant hash rate.
    pub fn steady(strategy: TimestampStrategy, rate: f64) -> Self {
        Self::new(strategy, move |_| rate)
    }
}

/// A mined block and the network's state at that moment.
#[derive(Debug, Clone, Copy)]
pub struct Found {
    /// True time, in seconds since the simulation began.
    pub at: f64,
    /// Index of the miner group that found the block.
    pub by: usize,
    /// Expected hashes at the block's actual target.
    pub cost: f64,
    /// Expected hashes at the base target, without the emergency adjustment.
    pub base_cost: f64,
    /// Total network hash rate.
    pub rate: f64,
    pub header: BlockHeader,
}

/// A network that mines one chain.
pub struct Simulation {
    spec: ChainSpec,
    random: ChaCha8Rng,
    parent: ParentContext,
    /// Timestamps of the latest blocks, for the median time past.
    times: VecDeque<u32>,
    elapsed: f64,
    start: u64,
    solve: bool,
    parents_time: bool,
    /// Cache of the last target and its expected hashes.
    cost: (CompactTarget, f64),
    pub miners: Vec<Miners>,
    pub blocks: Vec<Found>,
}

impl Simulation {
    /// Starts a chain at its genesis block, with the clock at the genesis timestamp.
    pub fn new(spec: ChainSpec, seed: u64, miners: Vec<Miners>) -> Self {
        let genesis = spec.genesis_block().header;
        Self {
            random: ChaCha8Rng::seed_from_u64(seed),
            parent: ParentContext {
                hash: genesis.hash(),
                height: 0,
                latest_time: genesis.time,
                base: genesis.bits,
                latest_time_before: None,
                median_time_past: genesis.time,
            },
            times: VecDeque::from([genesis.time]),
            elapsed: 0.0,
            start: genesis.time.into(),
            solve: false,
            parents_time: false,
            cost: (genesis.bits, cost_of(genesis.bits)),
            miners,
            blocks: Vec::new(),
            spec,
        }
    }

    /// Starts at a difficulty of `hashes` per block instead of at the proof-of-work limit.
    pub fn at_cost(mut self, hashes: f64) -> Self {
        const ONE: f64 = (1_u64 << 40) as f64;
        let factor = (cost_of(self.spec.pow_limit) / hashes * ONE) as u64;
        let limit = self.spec.pow_limit_target();
        self.parent.base = limit.scale(factor, 40, limit).to_compact();
        self
    }

    /// Computes real proof of work for every header, so that the chain engine accepts it.
    pub fn solving(mut self) -> Self {
        self.solve = true;
        self
    }

    /// Measures time from the parent's timestamp instead of the highest timestamp so far. This is
    /// the alternative that decision 5 rejects.
    pub fn on_parents_time(mut self) -> Self {
        self.parents_time = true;
        self
    }

    pub const fn spec(&self) -> &ChainSpec {
        &self.spec
    }

    pub const fn elapsed(&self) -> f64 {
        self.elapsed
    }

    /// Resets the counters of hashes, expected blocks and rejected blocks.
    pub fn reset_counters(&mut self) {
        for miners in &mut self.miners {
            (miners.hashes, miners.expected, miners.rejected) = (0.0, 0.0, 0);
        }
    }

    /// Forks the chain at its tip. The given miners extend the fork independently.
    pub fn fork(&self, seed: u64, miners: Vec<Miners>) -> Self {
        Self {
            spec: self.spec.clone(),
            random: ChaCha8Rng::seed_from_u64(seed),
            times: self.times.clone(),
            miners,
            blocks: Vec::new(),
            ..*self
        }
    }

    /// Mines until `end`, in seconds since the simulation began.
    pub fn run_until(&mut self, end: f64) {
        while self.elapsed < end {
            self.mine(end);
        }
    }

    /// Advances to the next block found, or to `end` if that comes first.
    ///
    /// Timestamps, targets and hash rates are constant within each second, so the Poisson rate is
    /// piecewise constant. A block is found when the rate's integral reaches an exponentially
    /// distributed sample.
    fn mine(&mut self, end: f64) {
        let mut left = -libm::log(self.uniform());
        while self.elapsed < end {
            let next = (self.elapsed.floor() + 1.0).min(end);
            let span = next - self.elapsed;
            let attempts = self.attempts();
            let hazard: f64 = attempts.iter().map(|attempt| attempt.hazard).sum();
            let total: f64 = attempts.iter().map(|attempt| attempt.rate).sum();
            let waited = if hazard * span >= left { left / hazard } else { span };
            for (miners, attempt) in self.miners.iter_mut().zip(&attempts) {
                miners.hashes += attempt.rate * waited;
                miners.expected += attempt.hazard * waited;
            }
            if hazard * span < left {
                left -= hazard * span;
                self.elapsed = next;
                continue;
            }
            self.elapsed += waited;
            let mut choice = self.uniform() * hazard;
            let by = attempts
                .iter()
                .position(|attempt| {
                    choice -= attempt.hazard;
                    choice <= 0.0
                })
                // Floating-point rounding can leave `choice` slightly above zero.
                .unwrap_or(attempts.len() - 1);
            self.found(by, attempts[by].time, total);
            return;
        }
    }

    /// Returns each group's current hash rate, timestamp and block rate.
    fn attempts(&mut self) -> Vec<Attempt> {
        let base = required_bits(&self.spec, &self.parent, self.parent.latest_time).base;
        let view = View { elapsed: self.elapsed, cost: self.cost_of(base) };
        (0..self.miners.len())
            .map(|index| {
                let rate = (self.miners[index].rate)(&view);
                if rate == 0.0 {
                    return Attempt::default();
                }
                let time = self.timestamp(self.miners[index].strategy);
                let bits = required_bits(&self.spec, &self.parent, time).bits;
                let hazard = rate / self.cost_of(bits);
                Attempt { rate, time, hazard }
            })
            .collect()
    }

    fn timestamp(&self, strategy: TimestampStrategy) -> u32 {
        let earliest = self.parent.median_time_past + 1;
        let now = u32::try_from(self.now()).expect("no simulation lasts until 2106");
        let latest = (now + self.spec.max_future_drift).max(earliest);
        match strategy {
            TimestampStrategy::Honest => now.max(earliest),
            TimestampStrategy::Late => latest,
            TimestampStrategy::Early => earliest,
            TimestampStrategy::Optimal => {
                let bits = |time| required_bits(&self.spec, &self.parent, time).bits;
                let (easiest, mut first, mut last) = (bits(latest), earliest, latest);
                // Targets only get easier with time, so binary search finds the earliest timestamp
                // with the easiest target.
                while first < last {
                    let middle = first + (last - first) / 2;
                    if bits(middle) == easiest {
                        last = middle;
                    } else {
                        first = middle + 1;
                    }
                }
                first
            }
        }
    }

    /// Appends a block and derives the next `ParentContext`, as the chain engine's block index
    /// does.
    fn found(&mut self, by: usize, time: u32, rate: f64) {
        let required = required_bits(&self.spec, &self.parent, time);
        let mut header = BlockHeader {
            version: BLOCK_VERSION,
            prev_block: self.parent.hash,
            merkle_root: MerkleRoot::from_bytes([0; 32]),
            time,
            bits: required.bits,
            nonce: 0,
        };
        match check_header_contextual(&self.spec, &header, &self.parent, self.now()) {
            Ok(()) => {}
            Err(RuleError::TimeTooNew { .. }) => {
                self.miners[by].rejected += 1;
                return;
            }
            Err(error) => panic!("the simulation violated a consensus rule: {error}"),
        }
        let target = header.bits.to_target().expect("required_bits returns a valid target");
        while self.solve && !target.is_met_by(&header.hash()) {
            header.nonce += 1;
        }
        if self.times.len() == MEDIAN_TIME_SPAN {
            self.times.pop_front();
        }
        self.times.push_back(time);
        let (cost, base_cost) = (self.cost_of(required.bits), self.cost_of(required.base));
        self.blocks.push(Found { at: self.elapsed, by, cost, base_cost, rate, header });
        let latest = self.parent.latest_time.max(time);
        self.parent = ParentContext {
            hash: header.hash(),
            height: self.parent.height + 1,
            latest_time: if self.parents_time { time } else { latest },
            base: required.base,
            latest_time_before: Some(self.parent.latest_time),
            median_time_past: median_time(&mut Vec::from(self.times.clone())),
        };
    }

    /// Returns the simulated Unix time, in seconds.
    fn now(&self) -> u64 {
        self.start + self.elapsed as u64
    }

    fn cost_of(&mut self, bits: CompactTarget) -> f64 {
        if self.cost.0 != bits {
            self.cost = (bits, cost_of(bits));
        }
        self.cost.1
    }

    /// Returns a uniform sample from (0, 1].
    fn uniform(&mut self) -> f64 {
        ((self.random.next_u64() >> 11) + 1) as f64 / (1_u64 << 53) as f64
    }
}

#[derive(Default)]
struct Attempt {
    rate: f64,
    time: u32,
    hazard: f64,
}

/// Returns the expected number of hashes needed to meet a target.
pub fn cost_of(bits: CompactTarget) -> f64 {
    bits.to_target().expect("simulated bits encode a valid target").work().to_f64()
}
