//! Decides whether a sweep may keep the runs that an earlier command has finished.
//!
//! The sweep's fingerprint already compares the version, the scenario and the flags. This module
//! covers two things that it leaves out: the exact build, and external strategy programs.

use std::env;
use std::fs::File;
use std::hash::Hasher;
use std::io::{BufRead, BufReader};

use siphasher::sip::SipHasher13;

/// The bytes of the executable that are read at once.
const BUFFER_SIZE: usize = 1 << 16;

/// What a sweep knows about the things that its fingerprint leaves out.
#[derive(Debug, Clone, Default)]
pub struct Reuse {
    /// A checksum of the executable. Builds with uncommitted changes have the same version.
    pub(super) build: Option<u64>,
    /// Whether a strategy is a program, which can read any file.
    pub(super) has_programs: bool,
    /// Whether the user has confirmed that the build and the programs give the same results as
    /// before.
    pub(super) is_confirmed: bool,
}

impl Reuse {
    /// Describes the running process. This reads the whole executable to compute its checksum.
    pub fn new(has_programs: bool, is_confirmed: bool) -> Self {
        Self { build: executable_checksum(), has_programs, is_confirmed }
    }

    /// Returns why a run that was finished by the executable with the checksum `build` may differ
    /// from a new run, or `None` if it can be kept.
    pub(super) fn doubt(&self, build: Option<u64>) -> Option<&'static str> {
        if self.is_confirmed {
            None
        } else if self.has_programs {
            Some("Quarry cannot know whether the program of --strategy has changed since")
        } else if build.is_none() || build != self.build {
            Some("another build of this version of Quarry may give other results")
        } else {
            None
        }
    }
}

/// Hashes the running executable. Returns `None` if it cannot be read, and earlier runs are then in
/// doubt.
fn executable_checksum() -> Option<u64> {
    let file = File::open(env::current_exe().ok()?).ok()?;
    let mut reader = BufReader::with_capacity(BUFFER_SIZE, file);
    let mut hasher = SipHasher13::new();
    while let bytes @ [_, ..] = reader.fill_buf().ok()? {
        hasher.write(bytes);
        let length = bytes.len();
        reader.consume(length);
    }
    Some(hasher.finish())
}
