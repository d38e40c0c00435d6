//! How a run or a sweep ended.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a run or a sweep ended. The values are ordered from best to worst.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::Display,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(rename = "RunStatus")]
pub enum Status {
    /// The run reached its end, and every assertion held.
    Passed,
    /// An assertion failed.
    Failed,
    /// The user stopped the run.
    Interrupted,
    /// The run could not continue, for example because a node exited.
    Error,
}
