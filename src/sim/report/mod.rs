//! The results of scenario runs: statistics, theory, and the files that `network run` writes.
//!
//! | module | purpose |
//! |---|---|
//! | `theory`, `assumptions` | the published formulas, and where each applies |
//! | `uncertainty`, `sampling` | the errors that a sample does not show, and their size in a run |
//! | `measurement`, `analysis`, `miners`, `miner_results` | a measured value; the measurements of a run; its miners; their measurements |
//! | `comparison` | a theory with the measured inputs |
//! | `traffic`, `highlights`, `warnings`, `limits` | the rate of payments; notable events; likely mistakes; what the model leaves out |
//! | `status`, `run`, `sweep` | the results of one run, and of several |
//! | `summary`, `terminal` | those results as `summary.json`, and as lines of text |
//! | `files`, `record_level`, `output`, `run_files`, `sweep_files`, `graph_files`, `plot_files` | the names of the files, and their writers |
//! | `directory`, `recognition` | the output directory, and the earlier results in it |
//! | `state`, `reuse`, `sweep_directory` | which runs of a simulated sweep have finished, and may be kept |
//! | `page`, `run_page`, `sweep_page` | `report.html` |
//! | `plot`, `axis`, `theory_plot`, `run_plots`, `sweep_plots`, `block_tree` | its figures |

pub mod analysis;
mod assumptions;
mod axis;
mod block_tree;
mod comparison;
pub mod directory;
pub mod files;
mod graph_files;
pub mod highlights;
pub mod limits;
pub mod measurement;
mod miner_results;
mod miners;
mod output;
mod page;
mod plot;
mod plot_files;
mod recognition;
pub mod record_level;
pub mod reuse;
pub mod run;
pub mod run_files;
mod run_page;
mod run_plots;
pub(super) mod sampling;
pub mod state;
pub mod status;
pub mod summary;
pub mod sweep;
pub mod sweep_directory;
pub mod sweep_files;
mod sweep_page;
mod sweep_plots;
pub mod terminal;
#[cfg(test)]
mod tests;
pub(super) mod theory;
mod theory_plot;
pub mod traffic;
mod uncertainty;
pub mod warnings;
