//! The size of a large matrix or walk.

/// Returns `sample` under `make test`, and `whole` in every other run, such as that of `.ci/run`.
pub fn sized<T>(sample: T, whole: T) -> T {
    if std::env::var("QUARRY_TEST_SIZE").is_ok_and(|size| size == "sample") {
        sample
    } else {
        whole
    }
}
