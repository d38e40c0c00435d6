//! Offset or accelerated clocks for the unmodified binary, through `LD_PRELOAD` of `fake_clock.c`.
//!
//! libfaketime is not enough: it misses the timed waits of Rust's standard library, which makes
//! those system calls directly.

use std::fs;
use std::path::PathBuf;

use quarry_core::primitives::unix_now;
use tempfile::TempDir;

use crate::support::{DataDir, Quarry, has_program, skipped, system};

/// A fake clock, shared by all nodes started through it.
pub struct FakeClock {
    datadir: TempDir,
    /// Environment variables for the preloaded library.
    settings: Vec<String>,
}

impl FakeClock {
    /// Creates a wall clock that can be [set](Self::set). Without a C compiler, reports the test
    /// `what` as skipped and returns `None`.
    pub fn settable(what: &str) -> Option<Self> {
        let mut clock = Self::compile(what)?;
        let file = clock.path("offset");
        clock.settings = vec![format!("CLOCK_FILE={}", file.display())];
        clock.set(0);
        Some(clock)
    }

    /// Like [`Self::settable`], but all clocks and timers, including monotonic ones, run `speed`
    /// times faster.
    pub fn fast(what: &str, speed: u64) -> Option<Self> {
        let mut clock = Self::compile(what)?;
        clock.settings =
            vec![format!("CLOCK_SPEED={speed}"), format!("CLOCK_BEGAN={}", unix_now())];
        Some(clock)
    }

    fn compile(what: &str) -> Option<Self> {
        if !has_program("cc") {
            skipped(what, "there is no C compiler");
            return None;
        }
        let clock = Self {
            datadir: TempDir::new().expect("a temporary directory can be created"),
            settings: Vec::new(),
        };
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/durability/fake_clock.c");
        let library = clock.path("clock.so").display().to_string();
        system("cc", &["-shared", "-fPIC", "-O1", "-o", &library, source, "-ldl"]);
        Some(clock)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.datadir.path().join(name)
    }

    /// Sets the wall clock's offset from real time, in seconds.
    pub fn set(&self, seconds: i64) {
        // Replace the file atomically, because the node reads it constantly.
        fs::write(self.path("new"), seconds.to_string()).expect("the write succeeds");
        fs::rename(self.path("new"), self.path("offset")).expect("renamed");
    }

    /// Runs [`DataDir::up_wrapped`] under this clock.
    pub fn up_wrapped(&self, datadir: &DataDir, wrapper: &[&str], more: &[&str]) -> Quarry {
        let library = format!("LD_PRELOAD={}", self.path("clock.so").display());
        let mut words = [wrapper, &["env", &library]].concat();
        words.extend(self.settings.iter().map(String::as_str));
        datadir.up_wrapped(&words, more)
    }
}
