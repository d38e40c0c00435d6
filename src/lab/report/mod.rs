//! The results of scenario runs: statistics, theory, and the files that `network run` writes.
//!
//! | module | purpose |
//! |---|---|
//! | `statistics`, `cycles`, `theory` | confidence intervals; independent samples; the published formulas |
//! | `measurement`, `analysis` | a measured value; a run's measurements beside their theory |
//! | `load`, `traffic` | whether a run kept its timing and its rate of payments |
//! | `run`, `sweep` | the results of one run and of several, with their JSON form |
//! | `directory`, `files` | the output directory, and the CSV and JSON files |
//! | `page`, `sweep_page`, `plot`, `block_tree` | `report.html` |

pub(super) mod analysis;
mod block_tree;
pub(super) mod cycles;
pub(super) mod directory;
pub(super) mod files;
pub(super) mod load;
pub(super) mod measurement;
mod page;
mod plot;
pub(crate) mod run;
pub(super) mod statistics;
pub(crate) mod sweep;
mod sweep_page;
#[cfg(test)]
mod tests;
pub(super) mod theory;
pub(super) mod traffic;
