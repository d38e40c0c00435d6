//! The list of SHA-256d kernels, CPU feature detection, and selection of the fastest kernel.
//!
//! A *kernel* is an implementation of the miner's nonce scan for one instruction set.

use std::fmt;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use serde::{Deserialize, Deserializer, de};

#[cfg(target_arch = "aarch64")]
use super::armv8;
use super::prepared::Prepared;
use super::{NonceRange, NonceScanner, crate_sha2, portable};
#[cfg(target_arch = "x86_64")]
use super::{avx2, avx512, sha_ni};
use crate::primitives::BlockHeader;

/// Number of kernels at the start of [`compiled_kernels`] that run on every CPU.
const PORTABLE_KERNELS: usize = 2;
/// Number of timed trials per kernel when selecting the fastest.
const TRIALS: usize = 3;
/// Nonces scanned per trial; takes under a millisecond with any kernel on a typical CPU.
const TRIAL_RANGE: NonceRange = NonceRange { first: 0, count: 128 };

/// A kernel's entry point. Hashes every header version with every nonce of the range, in any order.
/// Calls the callback for each candidate, a hash whose top 32 bits do not exceed the target's,
/// until the callback breaks. Candidates may include nonces just past the end of the range.
pub(super) type Scan = fn(&Prepared, NonceRange, &mut OnCandidate<'_>) -> ScanFlow;
/// Callback that checks a candidate, given as version and nonce, against the full target.
pub(super) type OnCandidate<'a> = dyn FnMut(i32, u32) -> ScanFlow + 'a;
/// `Break` with the solved header, or `Continue` to keep scanning.
pub(super) type ScanFlow = ControlFlow<BlockHeader>;

/// A SHA-256d nonce scanning implementation that the local CPU supports.
#[derive(Clone, Copy)]
pub struct Kernel {
    name: &'static str,
    scan: Scan,
}

/// A kernel in this build, which the local CPU may not support.
struct CompiledKernel {
    name: &'static str,
    scan: Scan,
    is_supported: bool,
}

impl CompiledKernel {
    /// Returns the kernel if the local CPU supports it.
    fn into_kernel(self) -> Option<Kernel> {
        self.is_supported.then_some(Kernel { name: self.name, scan: self.scan })
    }
}

/// Lists the kernels in this build. Those that run on every CPU must come first, because
/// `fastest_with` skips them by position.
fn compiled_kernels() -> Vec<CompiledKernel> {
    vec![
        CompiledKernel { name: "sha2", scan: crate_sha2::scan, is_supported: true },
        CompiledKernel { name: "portable", scan: portable::scan, is_supported: true },
        #[cfg(target_arch = "x86_64")]
        CompiledKernel { name: "avx2", scan: avx2::scan, is_supported: avx2::is_available() },
        #[cfg(target_arch = "x86_64")]
        CompiledKernel { name: "sha-ni", scan: sha_ni::scan, is_supported: sha_ni::is_available() },
        #[cfg(target_arch = "x86_64")]
        CompiledKernel { name: "avx512", scan: avx512::scan, is_supported: avx512::is_available() },
        #[cfg(target_arch = "aarch64")]
        CompiledKernel { name: "armv8", scan: armv8::scan, is_supported: armv8::is_available() },
    ]
}

impl Kernel {
    /// Returns all kernels that the local CPU supports. The first is the `sha2` reference kernel.
    pub fn available() -> Vec<Self> {
        compiled_kernels().into_iter().filter_map(CompiledKernel::into_kernel).collect()
    }

    /// Returns the fastest available kernel. The first call in a process runs a benchmark of about
    /// a millisecond.
    ///
    /// A fixed preference order would not work, because the fastest instruction set differs between
    /// CPUs.
    pub fn fastest() -> Self {
        static FASTEST: OnceLock<Kernel> = OnceLock::new();
        *FASTEST.get_or_init(|| Self::fastest_with(NonceScanner::unsolvable))
    }

    /// Benchmarks the available kernels and returns the fastest. `unsolvable` must build a scanner
    /// whose target no hash meets, so that every trial scans its whole range.
    pub(super) fn fastest_with(unsolvable: impl Fn(Self) -> NonceScanner) -> Self {
        let mut times: Vec<_> =
            Self::available().into_iter().map(|kernel| (kernel, Duration::MAX)).collect();
        // The portable kernels never beat a specialised one, and take the longest to time.
        if times.len() > PORTABLE_KERNELS {
            times.drain(..PORTABLE_KERNELS);
        }
        for _ in 0..TRIALS {
            for (kernel, shortest) in &mut times {
                let scanner = unsolvable(*kernel);
                let started = Instant::now();
                std::hint::black_box(scanner.run(TRIAL_RANGE));
                // Keep the minimum, as the trial least likely to have been preempted.
                *shortest = started.elapsed().min(*shortest);
            }
        }
        let (fastest, _) = times
            .into_iter()
            .min_by_key(|(_, time)| *time)
            .expect("the portable kernels are always available");
        fastest
    }

    /// Returns the kernel's name, as accepted by `--miner-kernel`.
    pub const fn name(self) -> &'static str {
        self.name
    }

    pub(super) fn scan(
        self,
        prepared: &Prepared,
        range: NonceRange,
        on_candidate: &mut OnCandidate<'_>,
    ) -> ScanFlow {
        (self.scan)(prepared, range, on_candidate)
    }
}

impl PartialEq for Kernel {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Kernel {}

impl fmt::Debug for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kernel({})", self.name)
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// A failure to select a kernel by name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KernelError {
    /// No kernel has this name.
    #[error("unknown mining kernel: expected one of {available}")]
    Unknown {
        /// Comma-separated names of the kernels that the local CPU supports.
        available: String,
    },
    /// The local CPU lacks instructions that the kernel needs.
    #[error("this CPU does not support that mining kernel: expected one of {available}")]
    Lacking {
        /// Comma-separated names of the kernels that the local CPU supports.
        available: String,
    },
}

impl FromStr for Kernel {
    type Err = KernelError;

    fn from_str(name: &str) -> Result<Self, KernelError> {
        let available_names = || {
            let names: Vec<_> = Self::available().iter().map(|kernel| kernel.name).collect();
            names.join(", ")
        };
        let Some(compiled) = compiled_kernels().into_iter().find(|kernel| kernel.name == name)
        else {
            return Err(KernelError::Unknown { available: available_names() });
        };
        compiled.into_kernel().ok_or_else(|| KernelError::Lacking { available: available_names() })
    }
}

impl<'de> Deserialize<'de> for Kernel {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        name.parse().map_err(de::Error::custom)
    }
}
