//! The simulator as WebAssembly, for the dashboard in a browser tab (`docs/playground.md`).
//!
//! A worker owns one [`Run`]. The page calls the other functions itself, so that they still work
//! while a run is busy. Structured values cross the boundary as JSON, in the formats of the lab's
//! HTTP API.

mod content;
mod run;
#[cfg(test)]
mod tests;

pub use content::{built_in, built_in_names, language, languages, lessons, saved_run};
pub use run::Run;
