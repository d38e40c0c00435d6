//! Runs a scenario without an audience, and writes its results.

mod cross_check;
mod recording;
mod runs;
mod scratch;
mod settings;
mod single_run;
#[cfg(test)]
mod tests;

pub(crate) use runs::{Conclusion, Experiment};
pub(crate) use settings::{Progress, Settings};
