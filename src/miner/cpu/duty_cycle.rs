//! Pacing of a mining thread: its chunk size, its duty cycle and its position in the nonce space.
//!
//! A chunk is the run of nonces that a thread hashes between two checks for new work.

use std::ops::RangeInclusive;
use std::time::Duration;

use quarry_core::sha256d::NonceRange;

use super::config::CpuShare;

/// Target upper bound on the time between two checks for new work. It bounds the latency of
/// switching work and of stopping; a check costs tens of nanoseconds.
const CHUNK_TIME: Duration = Duration::from_micros(250);
/// Range of chunk sizes, in nonces. Both bounds are multiples of every kernel's batch size.
const CHUNK_SIZES: RangeInclusive<u32> = (1 << 5)..=(1 << 16);
/// The first chunk is small, so that even a slow thread responds quickly.
const INITIAL_CHUNK_SIZE: u32 = 1 << 6;
/// Shorter sleeps are deferred and accumulated, because timers fire about 50 µs late.
const MIN_SLEEP: Duration = Duration::from_millis(1);
/// Cap on a thread's sleep debt, however long the thread was kept from sleeping.
const MAX_SLEEP_DEBT: Duration = Duration::from_secs(1);
/// Extra nonce bits used as a per-thread header counter. 2^24 headers of 2^32 nonces last for
/// years.
const COUNTER_BITS: u32 = 24;
/// Extra nonce bits that hold the thread index.
const WORKER_BITS: u32 = 16;

/// Number of nonces hashed between checks for new work, adapted to stay below [`CHUNK_TIME`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChunkSize(u32);

impl ChunkSize {
    pub(crate) const fn new() -> Self {
        Self(INITIAL_CHUNK_SIZE)
    }

    /// Returns the number of nonces in the next chunk.
    pub(crate) const fn count(self) -> u32 {
        self.0
    }

    /// Adjusts the size according to how long a full chunk took.
    pub(crate) fn adapt(&mut self, elapsed: Duration) {
        if elapsed > CHUNK_TIME {
            self.0 = (self.0 / 2).max(*CHUNK_SIZES.start());
        } else if elapsed < CHUNK_TIME / 4 {
            self.0 = (self.0 * 2).min(*CHUNK_SIZES.end());
        }
    }
}

/// Computes the sleeps that limit a thread to its configured [`CpuShare`].
#[derive(Debug, Clone, Copy)]
pub(super) struct DutyCycle {
    /// Seconds of sleep per second of hashing.
    ratio: f64,
    /// Sleep debt in seconds; negative after oversleeping.
    debt: f64,
}

impl DutyCycle {
    pub(super) fn new(share: CpuShare) -> Self {
        Self { ratio: 1.0 / share.get() - 1.0, debt: 0.0 }
    }

    /// Records time spent hashing and returns how long to sleep now, if at all.
    pub(super) fn record_work(&mut self, work_time: Duration) -> Option<Duration> {
        self.debt += work_time.as_secs_f64() * self.ratio;
        self.debt = self.debt.min(MAX_SLEEP_DEBT.as_secs_f64());
        (self.debt >= MIN_SLEEP.as_secs_f64()).then(|| Duration::from_secs_f64(self.debt))
    }

    /// Records the time actually slept, which may be shorter or longer than requested.
    pub(super) fn record_sleep(&mut self, slept: Duration) {
        let debt = self.debt - slept.as_secs_f64();
        self.debt = debt.max(-MAX_SLEEP_DEBT.as_secs_f64());
    }
}

/// A thread's position in its private range of extra nonces and nonces.
///
/// The extra nonce keeps counting across templates, so no header is hashed twice even if two
/// templates are identical.
#[derive(Debug, Clone)]
pub(crate) struct NonceCursor {
    /// First extra nonce of the thread's range.
    first: u64,
    /// Index of the next header within the range.
    counter: u64,
    /// Next nonce to hash; `None` when the current header is exhausted.
    nonce: Option<u32>,
}

impl NonceCursor {
    /// Creates the cursor for thread `worker`. The low 24 bits of `salt` must differ between nodes,
    /// so that two nodes mining to the same address do not hash the same headers.
    pub(crate) const fn new(salt: u32, worker: u16) -> Self {
        let salt_bits = (salt as u64) << (COUNTER_BITS + WORKER_BITS);
        let worker_bits = (worker as u64) << COUNTER_BITS;
        Self { first: salt_bits | worker_bits, counter: 0, nonce: None }
    }

    /// Creates the cursor for thread `worker` of a measurement, whose headers need not be unique.
    pub(super) const fn unsalted(worker: u16) -> Self {
        Self::new(0, worker)
    }

    /// Advances to the next header and returns its extra nonce. The counter wraps around; by then
    /// the header has a different timestamp.
    pub(crate) const fn next_header(&mut self) -> u64 {
        let extra_nonce = self.first | self.counter;
        self.counter = (self.counter + 1) % (1 << COUNTER_BITS);
        self.nonce = Some(0);
        extra_nonce
    }

    /// Returns up to `count` further nonces of the current header, or `None` if it is exhausted.
    pub(crate) fn take(&mut self, count: u32) -> Option<NonceRange> {
        let first = self.nonce?;
        // Use an inclusive end, because the exclusive end 2^32 does not fit in a `u32`.
        let last = first.saturating_add(count - 1);
        self.nonce = last.checked_add(1);
        Some(NonceRange { first, count: last - first + 1 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    /// Simulates hashing `rate` nonces per second until the chunk size converges. Returns that size
    /// and the durations of the last chunks.
    fn converge(rate: f64) -> (ChunkSize, Vec<Duration>) {
        let mut chunk = ChunkSize::new();
        let mut times = Vec::new();
        for _ in 0..40 {
            let took = Duration::from_secs_f64(f64::from(chunk.count()) / rate);
            times.push(took);
            chunk.adapt(took);
        }
        (chunk, times.split_off(30))
    }

    #[test]
    fn chunk_size_converges_below_time_limit() {
        for rate in [0.2e6, 1e6, 4e6, 60e6] {
            let (_, times) = converge(rate);
            let range = CHUNK_TIME / 4..=CHUNK_TIME;
            assert!(times.iter().all(|time| range.contains(time)), "{rate}");
        }
        // At extreme rates the chunk size stays at its bounds.
        assert_eq!(converge(1e4).0.count(), *CHUNK_SIZES.start());
        assert_eq!(converge(1e12).0.count(), *CHUNK_SIZES.end());
    }

    #[test]
    fn chunk_size_recovers_after_preemption() {
        let (mut chunk, _) = converge(64e6);
        let before = chunk.count();
        chunk.adapt(Duration::from_millis(30));
        assert_eq!(chunk.count(), before / 2);
        let took = Duration::from_secs_f64(f64::from(chunk.count()) / 64e6);
        chunk.adapt(took.min(CHUNK_TIME / 5));
        assert_eq!(chunk.count(), before);
    }

    /// Returns the CPU share that a thread achieves if every sleep overruns by `late`.
    fn achieved_share(share: f64, work_time: Duration, late: Duration) -> f64 {
        let mut duty_cycle = DutyCycle::new(CpuShare::new(share).unwrap());
        let (mut busy, mut idle) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..10_000 {
            busy += work_time;
            if let Some(pause) = duty_cycle.record_work(work_time) {
                assert!(pause >= MIN_SLEEP);
                duty_cycle.record_sleep(pause + late);
                idle += pause + late;
            }
        }
        busy.as_secs_f64() / (busy + idle).as_secs_f64()
    }

    #[test]
    fn duty_cycle_compensates_for_late_timers() {
        let work_time = Duration::from_micros(200);
        for share in [0.01, 0.1, 0.25, 0.5, 0.9, 1.0] {
            for late in [0, 60, 900] {
                let found = achieved_share(share, work_time, Duration::from_micros(late));
                assert!((found - share).abs() < 0.005, "{share}, {late}: {found}");
            }
        }
    }

    #[test]
    fn sleep_debt_carries_over_up_to_limit() {
        let mut duty_cycle = DutyCycle::new(CpuShare::new(0.5).unwrap());
        let second = Duration::from_secs(1);
        assert_eq!(duty_cycle.record_work(second), Some(second));
        duty_cycle.record_sleep(Duration::ZERO);
        assert_eq!(duty_cycle.record_work(second * 100), Some(MAX_SLEEP_DEBT));
        duty_cycle.record_sleep(second * 100);
        assert_eq!(duty_cycle.record_work(second), None);
        assert!(duty_cycle.record_work(second).is_some());
    }

    #[test]
    fn ranges_of_extra_nonces_are_disjoint() {
        let mut edges = HashSet::new();
        for (salt, worker) in [(0, 0), (0, 1), (0, u16::MAX), (1, 0), (0x00ff_ffff, u16::MAX)] {
            let mut cursor = NonceCursor::new(salt, worker);
            let first = cursor.next_header();
            cursor.counter = (1 << COUNTER_BITS) - 1;
            let last = cursor.next_header();
            assert_eq!(last - first, (1 << COUNTER_BITS) - 1);
            assert!(edges.insert(first) && edges.insert(last));
            // The exhausted range wraps around to its first extra nonce.
            assert_eq!(cursor.next_header(), first);
        }
    }

    #[test]
    fn cursor_covers_each_nonce_once_per_header() {
        let mut cursor = NonceCursor::new(7, 1);
        assert_eq!(cursor.take(5), None, "no header yet");
        let header = cursor.next_header();
        let mut chunk = 1 << 8;
        let mut next = 0_u64;
        while let Some(range) = cursor.take(chunk) {
            assert_eq!(u64::from(range.first), next);
            assert!(range.count > 0 && range.count <= chunk);
            next += u64::from(range.count);
            // Include odd sizes, so that the last chunk is truncated.
            chunk = (chunk * 3 / 2).min((1 << 20) - 1);
        }
        assert_eq!(next, 1 << 32);
        assert_eq!(cursor.take(1), None);
        assert_eq!(cursor.next_header(), header + 1);
        assert_eq!(cursor.take(1), Some(NonceRange { first: 0, count: 1 }));
    }
}
