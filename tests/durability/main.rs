//! Crash and durability tests of the real binary: SIGKILL, power loss, full or failing disks, low
//! resource limits and clock jumps. These are the D, S and H8 scenarios of `tests/faults.md`; see
//! also `docs/dev/testing.md`.
//!
//! Each test counts how often its fault actually fired, and fails if it never did. `QUARRY_TEST_*`
//! variables select longer runs; the Makefile's targets set them.
#![cfg(target_os = "linux")]

mod announcement;
mod clock;
mod coverage;
mod disk;
mod disk_full;
mod ephemeral;
mod failing_disk;
mod fake_clock;
mod fixtures;
mod kills;
mod kills_wallet;
mod power;
mod process;
mod soak;
mod strace;
mod support;
mod upgrade;
mod work;
