//! Scenarios: experiments and lessons that a TOML file describes (`docs/scenarios.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `source`, `builtin`, `error` | the text of a scenario, and why it cannot be loaded |
//! | `file` | reads and validates that text |
//! | `definition`, `timeline` | the validated scenario and its steps |
//! | `player` | plays the timeline on a back end |
//! | `lesson`, `wording`, `next_button` | what an audience sees: the captions, and why one is missing |
//! | `observations`, `tree`, `cycles`, `condition` | what has happened so far, and conditions on it |
//! | `strategy`, `attacker` | mining strategies, and the transfer of their blocks |

mod attacker;
mod builtin;
pub(super) mod condition;
pub(super) mod cycles;
mod definition;
mod error;
mod file;
mod lesson;
pub(super) mod next_button;
pub(super) mod observations;
pub(super) mod player;
mod source;
pub(super) mod strategy;
#[cfg(test)]
mod tests;
pub(super) mod timeline;
pub(super) mod tree;
mod wording;

pub(crate) use builtin::{BUILT_IN, built_in_names};
pub(crate) use definition::Scenario;
pub(crate) use error::ScenarioError;
pub(crate) use source::Source;
