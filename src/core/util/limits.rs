//! Chooses between a shipped limit and the small one of tests.
//!
//! Small limits move data from memory to disk, or into further batches, far sooner. Short chains then
//! take those paths too.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_UNIT_TEST: AtomicBool = AtomicBool::new(false);
static IS_SMALL_REQUESTED: LazyLock<bool> =
    LazyLock::new(|| std::env::var("QUARRY_TEST_LIMITS").is_ok_and(|value| value == "small"));

/// Gives this process the limits of unit tests. Each of the node's crates calls this before the `main`
/// of its unit tests, because `cfg!(test)` is false in the crates below it.
pub fn enter_unit_tests() {
    IS_UNIT_TEST.store(true, Ordering::Relaxed);
}

/// Returns `small` in unit tests and with `QUARRY_TEST_LIMITS=small`, and otherwise `shipped`.
pub fn small_in_tests<T>(shipped: T, small: T) -> T {
    if *IS_SMALL_REQUESTED { small } else { small_in_unit_tests(shipped, small) }
}

/// Returns `small` in unit tests, and otherwise `shipped`. No input can select the small value.
pub fn small_in_unit_tests<T>(shipped: T, small: T) -> T {
    if IS_UNIT_TEST.load(Ordering::Relaxed) { small } else { shipped }
}

/// Chooses the size of a unit test: `sample` under a plain `make test`, and `whole` in every other
/// run, such as that of `.ci/run`.
pub fn sized<T>(sample: T, whole: T) -> T {
    let is_sample = std::env::var("QUARRY_TEST_SIZE").is_ok_and(|size| size == "sample");
    if is_sample { sample } else { whole }
}
