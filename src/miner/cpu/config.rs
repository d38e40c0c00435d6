//! CPU miner settings, as validated types that parse from flags and from the configuration file.
//!
//! A paced miner hashes at a fixed rate rather than at full speed. A guest is a node that was
//! invited to a network of paced miners, and whose mining is limited so as not to outmine them.

use std::fmt;
use std::num::{NonZero, NonZeroU16, NonZeroUsize};
use std::str::FromStr;
use std::thread;

use quarry_core::primitives::PubkeyHash;
use quarry_core::sha256d::Kernel;
use serde::{Deserialize, Deserializer, de};

use super::guest::GuestMining;

/// Maximum number of mining threads, more than any CPU runs in parallel. Without a limit, a
/// mistyped count could exhaust the address space or the OS process table.
pub(crate) const MAX_THREADS: u16 = 1024;
/// Resolution of [`CpuShare`], which is stored in thousandths.
const SHARE_PARTS: u16 = 1000;
/// Highest POSIX nice value (`NZERO` − 1).
const MAX_NICENESS: u8 = 19;
/// Highest [`HashRate`], far beyond any CPU.
const MAX_HASH_RATE: f64 = 1e10;
/// The SI prefixes of a [`HashRate`], in lower case, and their factors.
const SI_PREFIXES: [(char, f64); 3] = [('k', 1e3), ('m', 1e6), ('g', 1e9)];

/// Number of mining threads, from 1 to [`MAX_THREADS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ThreadCount(NonZeroU16);

/// Fraction of the time that each mining thread spends hashing, from 0.001 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CpuShare(NonZeroU16);

/// Nice value of the mining threads, from 0 (normal priority) to 19 (lowest priority).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Niceness(u8);

/// The rate of a paced miner in hashes per second. A rate of 0 pauses it.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub struct HashRate(f64);

/// An invalid miner setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MinerConfigError {
    /// Invalid thread count.
    #[error("expected a whole number of threads from 1 to {MAX_THREADS}")]
    Threads,
    /// Invalid CPU share.
    #[error("expected a number from 0.001 to 1, such as 0.25 for a quarter of each thread's time")]
    Share,
    /// Invalid nice value.
    #[error("expected a whole number from 0 (normal priority) to {MAX_NICENESS} (lowest priority)")]
    Niceness,
}

impl ThreadCount {
    /// Validates a thread count.
    ///
    /// # Errors
    /// Fails if `count` is 0 or above [`MAX_THREADS`].
    pub fn new(count: usize) -> Result<Self, MinerConfigError> {
        u16::try_from(count)
            .ok()
            .filter(|count| *count <= MAX_THREADS)
            .and_then(NonZeroU16::new)
            .map(Self)
            .ok_or(MinerConfigError::Threads)
    }

    /// Returns one thread per available CPU core.
    pub fn all_cores() -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        Self::new(cores.min(usize::from(MAX_THREADS))).unwrap_or(Self(NonZeroU16::MIN))
    }

    /// Returns the number of threads.
    pub fn get(self) -> NonZeroUsize {
        self.0.into()
    }
}

/// All cores but one, so that mining does not slow the node down; at least one thread.
impl Default for ThreadCount {
    fn default() -> Self {
        let Self(cores) = Self::all_cores();
        Self(NonZeroU16::new(cores.get() - 1).unwrap_or(cores))
    }
}

impl CpuShare {
    /// Hash continuously, without sleeping.
    pub(crate) const FULL: Self =
        Self(NonZeroU16::new(SHARE_PARTS).expect("SHARE_PARTS is non-zero"));

    /// Validates a CPU share, rounding it to thousandths.
    ///
    /// # Errors
    /// Fails if the rounded share is outside 0.001 to 1.
    pub fn new(share: f64) -> Result<Self, MinerConfigError> {
        let parts = (share * f64::from(SHARE_PARTS)).round();
        if !(1.0..=f64::from(SHARE_PARTS)).contains(&parts) {
            return Err(MinerConfigError::Share);
        }
        // The range check above makes the cast lossless.
        NonZeroU16::new(parts as u16).map(Self).ok_or(MinerConfigError::Share)
    }

    /// Returns the share as a fraction between 0 and 1.
    pub fn get(self) -> f64 {
        f64::from(self.0.get()) / f64::from(SHARE_PARTS)
    }
}

impl Default for CpuShare {
    fn default() -> Self {
        Self::FULL
    }
}

impl Niceness {
    /// Validates a nice value.
    ///
    /// # Errors
    /// Fails if `niceness` is above 19.
    pub fn new(niceness: u8) -> Result<Self, MinerConfigError> {
        match niceness {
            0..=MAX_NICENESS => Ok(Self(niceness)),
            _ => Err(MinerConfigError::Niceness),
        }
    }

    /// Returns the nice value.
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// The lowest priority, so that mining uses only otherwise idle CPU time.
impl Default for Niceness {
    fn default() -> Self {
        Self(MAX_NICENESS)
    }
}

impl HashRate {
    pub(super) const ZERO: Self = Self(0.0);
    pub(super) const MAX: Self = Self(MAX_HASH_RATE);

    /// Returns the valid rate that is nearest to `per_second`.
    pub(super) const fn saturating(per_second: f64) -> Self {
        Self(per_second.clamp(0.0, MAX_HASH_RATE))
    }

    /// Returns the rate in hashes per second.
    pub const fn get(self) -> f64 {
        self.0
    }
}

impl fmt::Display for HashRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} H/s", self.0)
    }
}

/// Parses a number with an optional prefix `k`, `M` or `G` and an optional unit `H/s`.
impl FromStr for HashRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim().to_ascii_lowercase();
        let text = text.strip_suffix("h/s").unwrap_or(&text);
        let (number, scale) = SI_PREFIXES
            .into_iter()
            .find_map(|(prefix, scale)| Some((text.strip_suffix(prefix)?, scale)))
            .unwrap_or((text, 1.0));
        match number.trim_end().parse::<f64>().map(|number| number * scale) {
            // `abs` turns -0 into 0.
            Ok(rate) if (0.0..=MAX_HASH_RATE).contains(&rate) => Ok(Self(rate.abs())),
            _ => Err("expected hashes per second from 0 to 10G, such as 5000, 250k or 1.5M".into()),
        }
    }
}

impl<'de> Deserialize<'de> for HashRate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match serde_json::Value::deserialize(deserializer)? {
            serde_json::Value::String(text) => text,
            other => other.to_string(),
        };
        text.parse().map_err(de::Error::custom)
    }
}

impl fmt::Display for CpuShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.get())
    }
}

impl FromStr for ThreadCount {
    type Err = MinerConfigError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map_err(|_| MinerConfigError::Threads).and_then(Self::new)
    }
}

impl FromStr for CpuShare {
    type Err = MinerConfigError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map_err(|_| MinerConfigError::Share).and_then(Self::new)
    }
}

impl FromStr for Niceness {
    type Err = MinerConfigError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map_err(|_| MinerConfigError::Niceness).and_then(Self::new)
    }
}

impl<'de> Deserialize<'de> for ThreadCount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let count = i64::deserialize(deserializer)?;
        usize::try_from(count)
            .map_err(|_| MinerConfigError::Threads)
            .and_then(Self::new)
            .map_err(de::Error::custom)
    }
}

impl<'de> Deserialize<'de> for CpuShare {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(f64::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Niceness {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let niceness = i64::deserialize(deserializer)?;
        u8::try_from(niceness)
            .map_err(|_| MinerConfigError::Niceness)
            .and_then(Self::new)
            .map_err(de::Error::custom)
    }
}

/// Configuration of the CPU miner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MinerConfig {
    /// Number of mining threads.
    pub threads: ThreadCount,
    /// SHA-256d implementation to use; `None` selects the fastest.
    pub kernel: Option<Kernel>,
    /// Fraction of the time that each thread spends hashing.
    pub share: CpuShare,
    /// Nice value of the mining threads. Applies on Linux only; other systems have no per-thread
    /// nice value.
    pub niceness: Niceness,
    /// Recipient of the block reward. With `None`, nothing is mined.
    pub payout: Option<PubkeyHash>,
    /// Whether mining starts immediately or waits for
    /// [`MinerHandle::set_enabled`](super::MinerHandle::set_enabled).
    pub enabled: bool,
    /// The limit on a guest of a paced network. Other nodes have none.
    pub guest: Option<GuestMining>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    struct File {
        threads: Option<ThreadCount>,
        cpu_share: Option<CpuShare>,
        miner_nice: Option<Niceness>,
        hash_rate: Option<HashRate>,
    }

    /// Parses one line of a configuration file into a value or an error message.
    fn read<T>(line: &str, field: fn(File) -> Option<T>) -> Result<T, String> {
        toml::from_str(line).map(|file| field(file).unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn thread_count_is_between_1_and_max() {
        for (text, good) in [
            ("1", true),
            ("1024", true),
            ("0", false),
            ("1025", false),
            ("65537", false),
            ("100000", false),
            ("99999999999999999999", false),
            ("-1", false),
            ("two", false),
        ] {
            let parsed = text.parse::<ThreadCount>();
            assert_eq!(parsed.is_ok(), good, "{text}");
            if let Ok(number) = text.parse::<i64>() {
                let read = read(&format!("threads = {number}"), |file| file.threads);
                assert_eq!(read.as_ref().ok(), parsed.as_ref().ok(), "{text}");
                if let Err(message) = read {
                    assert!(message.contains("from 1 to 1024"), "{message}");
                }
            }
        }
        let most = usize::from(MAX_THREADS);
        assert_eq!(ThreadCount::new(most).unwrap().get().get(), most);
        assert!(ThreadCount::default().get() <= ThreadCount::all_cores().get());
    }

    #[test]
    fn cpu_share_is_positive_and_at_most_1() {
        for (text, share) in [
            ("0.25", Some(0.25)),
            ("1.0", Some(1.0)),
            ("0.001", Some(0.001)),
            ("0.0", None),
            ("0.0001", None),
            ("1.1", None),
            ("-0.5", None),
            ("nan", None),
            ("inf", None),
        ] {
            let parsed = text.parse::<CpuShare>().ok();
            assert_eq!(parsed.map(CpuShare::get), share, "{text}");
            let read = read(&format!("cpu-share = {text}"), |file| file.cpu_share);
            assert_eq!(read.ok(), parsed, "{text}");
        }
        assert_eq!("1".parse(), Ok(CpuShare::FULL));
        assert_eq!("quarter".parse::<CpuShare>(), Err(MinerConfigError::Share));
    }

    #[test]
    fn hash_rate_accepts_prefixes_and_a_unit() {
        for (text, rate) in [
            ("0", Some(0.0)),
            ("0.5", Some(0.5)),
            ("5000", Some(5e3)),
            ("250k", Some(250e3)),
            ("1.5M", Some(1.5e6)),
            (" 2 MH/s ", Some(2e6)),
            ("50H/s", Some(50.0)),
            ("-1", None),
            ("11G", None),
            ("nan", None),
            ("inf", None),
            ("k", None),
            ("", None),
        ] {
            let parsed = text.parse::<HashRate>().ok();
            assert_eq!(parsed.map(HashRate::get), rate, "{text}");
            let quoted = read(&format!("hash-rate = '{text}'"), |file| file.hash_rate);
            assert_eq!(quoted.ok(), parsed, "{text}");
            if text.parse::<f64>().is_ok() {
                let bare = read(&format!("hash-rate = {text}"), |file| file.hash_rate);
                assert_eq!(bare.ok(), parsed, "{text}");
            }
        }
    }

    #[test]
    fn niceness_is_from_0_to_19() {
        for (text, good) in
            [("0", true), ("19", true), ("20", false), ("-1", false), ("300", false)]
        {
            let parsed = text.parse::<Niceness>().ok();
            assert_eq!(parsed.is_some(), good, "{text}");
            let read = read(&format!("miner-nice = {text}"), |file| file.miner_nice);
            assert_eq!(read.ok(), parsed, "{text}");
        }
    }
}
