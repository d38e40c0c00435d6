//! Clocks that are wrong or fast, for programs that stay as they are: a library (`fake_clock.c`) is loaded before the system's own.
//!
//! libfaketime does not reach the waits of Rust's standard library, which are system calls of its own.

use std::fs;
use std::path::PathBuf;

use quarry::primitives::unix_now;
use tempfile::TempDir;

use crate::support::{Folder, Process, has_program, skipped, system};

/// The clocks of all nodes that are started under it.
pub struct FakeClock {
    folder: TempDir,
    /// Of the library's environment.
    settings: Vec<String>,
}

impl FakeClock {
    /// One whose time of day can be [set](Self::set). `None`, and `what` is skipped, where there is no C compiler.
    pub fn settable(what: &str) -> Option<Self> {
        let mut clock = Self::compile(what)?;
        let file = clock.path("offset");
        clock.settings = vec![format!("CLOCK_FILE={}", file.display())];
        clock.set(0);
        Some(clock)
    }

    /// The same for clocks that go `speed` times as fast from now on, those that never go back too, and so do all timers.
    pub fn fast(what: &str, speed: u64) -> Option<Self> {
        let mut clock = Self::compile(what)?;
        clock.settings = vec![
            format!("CLOCK_SPEED={speed}"),
            format!("CLOCK_BEGAN={}", unix_now()),
        ];
        Some(clock)
    }

    fn compile(what: &str) -> Option<Self> {
        if !has_program("cc") {
            skipped(what, "there is no C compiler");
            return None;
        }
        let clock = Self {
            folder: TempDir::new().expect("a temporary folder"),
            settings: Vec::new(),
        };
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/durability/fake_clock.c");
        let library = clock.path("clock.so").display().to_string();
        system(
            "cc",
            &["-shared", "-fPIC", "-O1", "-o", &library, source, "-ldl"],
        );
        Some(clock)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Moves the time of day to so many seconds from the right one.
    pub fn set(&self, seconds: i64) {
        // Whole or not at all: the node reads it all the time.
        fs::write(self.path("new"), seconds.to_string()).expect("written");
        fs::rename(self.path("new"), self.path("offset")).expect("renamed");
    }

    /// [`Folder::up_behind`] under these clocks.
    pub fn up_behind(&self, folder: &Folder, wrapper: &[&str], more: &[&str]) -> Process {
        let library = format!("LD_PRELOAD={}", self.path("clock.so").display());
        let mut words = [wrapper, &["env", &library]].concat();
        words.extend(self.settings.iter().map(String::as_str));
        folder.up_behind(&words, more)
    }
}
