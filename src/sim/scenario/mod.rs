//! Scenarios: experiments and lessons that a TOML file describes (`docs/scenarios.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `source`, `builtin`, `error` | the text of a scenario, and why it cannot be loaded |
//! | `file` | reads and validates that text |
//! | `definition`, `timeline` | the validated scenario and its steps |
//! | `doubts` | why an experiment rejects a valid scenario |
//! | `player` | plays the timeline on a back end |
//! | `lesson`, `wording`, `next_button` | what an audience sees: the captions, and why one is missing |
//! | `task` | a step that waits for the learner, and each learner's progress |
//! | `observations`, `tips`, `payments`, `condition` | what has happened so far, and conditions on it |
//! | `cycles`, `tally`, `earnings`, `contests`, `reorg_events`, `ideal`, `excerpt` | the statistics of the blocks, in bounded memory |
//! | `forecast`, `replay` | how many blocks a scenario needs; a scenario that repeats a run |
//! | `strategy`, `attacker`, `roster` | mining strategies, the transfer of their blocks, and who has one |

mod attacker;
mod builtin;
pub(super) mod condition;
pub(super) mod contests;
pub mod cycles;
mod definition;
mod doubts;
pub(super) mod earnings;
mod error;
mod excerpt;
mod file;
mod forecast;
mod ideal;
mod lesson;
pub mod next_button;
pub mod observations;
mod payments;
pub mod player;
mod reorg_events;
pub(super) mod replay;
pub(super) mod roster;
mod source;
pub mod strategy;
pub(super) mod tally;
mod task;
#[cfg(test)]
mod tests;
pub(super) mod timeline;
mod tips;
mod wording;

pub use builtin::{BUILT_IN, LESSONS, built_in_names};
pub use definition::Scenario;
pub use error::ScenarioError;
pub use file::{Effect, GivenProgram, Numbers};
pub use source::Source;
