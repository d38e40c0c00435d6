//! Runs a scenario without an audience, and writes its results.

mod runs;
mod scratch;
mod settings;
mod single_run;

pub(crate) use runs::{Conclusion, Experiment};
pub(crate) use settings::{Progress, Settings};
