//! The results of scenario runs: statistics, theory, and the files that `network run` writes.
//!
//! | module | purpose |
//! |---|---|
//! | `theory` | the published formulas |
//! | `measurement`, `analysis` | a measured value; a run's measurements beside their theory |
//! | `traffic` | whether a run kept its rate of payments |
//! | `run`, `sweep` | the results of one run and of several, with their JSON form |
//! | `directory`, `files` | the output directory, and the CSV and JSON files |
//! | `page`, `sweep_page`, `plot`, `block_tree` | `report.html` |

pub(super) mod analysis;
mod block_tree;
pub(super) mod directory;
pub(super) mod files;
pub(super) mod measurement;
mod page;
mod plot;
pub(crate) mod run;
pub(crate) mod sweep;
mod sweep_page;
#[cfg(test)]
mod tests;
pub(super) mod theory;
pub(super) mod traffic;
