//! The results of scenario runs: statistics, theory, and the files that `network run` writes.
//!
//! | module | purpose |
//! |---|---|
//! | `statistics`, `theory` | confidence intervals; the published formulas |
//! | `analysis`, `load` | a run's measurements, and whether its timing can be trusted |
//! | `run`, `sweep` | the results of one run and of several, with their JSON form |
//! | `files` | the output directory and the CSV files |
//! | `page`, `plot`, `block_tree` | `report.html` |

pub(super) mod analysis;
mod block_tree;
pub(super) mod files;
pub(super) mod load;
mod page;
mod plot;
pub(crate) mod run;
pub(super) mod statistics;
pub(crate) mod sweep;
#[cfg(test)]
mod tests;
pub(super) mod theory;
