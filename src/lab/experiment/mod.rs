//! Runs a scenario without an audience, and writes its results.
//!
//! | module | purpose |
//! |---|---|
//! | `settings`, `ranges`, `finds_file` | what the caller provides |
//! | `plan`, `checks`, `replay_flags`, `size` | the validated runs, and how much they will write |
//! | `runs`, `conclusion` | an experiment from its start to its end |
//! | `simulated_sweep`, `parallel` | a sweep that runs on several cores, and can continue later |
//! | `single_run`, `recording`, `scratch`, `cross_check` | one run |

mod checks;
mod conclusion;
mod cross_check;
mod finds_file;
mod parallel;
mod plan;
pub mod ranges;
mod recording;
mod replay_flags;
mod runs;
mod scratch;
mod settings;
mod simulated_sweep;
mod single_run;
mod size;
#[cfg(test)]
mod tests;

pub use conclusion::Conclusion;
pub use runs::Experiment;
pub use settings::{ExperimentProgress, MAX_SIMULATED_RUNS, Progress, Request, Settings, Shard};
