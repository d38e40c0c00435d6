//! The reasons why a scenario cannot be loaded.

use std::io;

use super::builtin::built_in_names;

/// A scenario cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error("'{0}' is neither a file nor a built-in scenario ({names})", names = built_in_names())]
    Unknown(String),
    #[error("cannot read {path}: {source}")]
    Unreadable { path: String, source: io::Error },
    #[error("{file}, line {line}, column {column}: {message}")]
    Invalid { file: String, line: usize, column: usize, message: String },
    /// The value of a `--set` flag is invalid. `setting` is its `KEY=VALUE`.
    #[error("--set {setting}: {message}")]
    Setting { setting: String, message: String },
    /// A `--strategy` flag is invalid.
    #[error("--strategy: {0}")]
    Program(String),
    /// The combinations of `--set` values, times the repeats, exceed this maximum.
    #[error("the sweep would take more than {0} runs; give --set fewer values or lower --repeat")]
    TooManyRuns(usize),
}
