//! The format of a scenario file. A file is parsed into types with serde, and then validated.
//!
//! | module | purpose |
//! |---|---|
//! | `reader` | runs the stages below, in this order |
//! | `document` | parses the text into a TOML tree |
//! | `parameters` | applies `--set` to the tree, and replaces each `"$name"` |
//! | `tables`, `values`, `step` | the types that serde reads from the tree |
//! | `network`, `nodes`, `links`, `model`, `strategies`, `dry_run` | validate those types, and build the configuration and the timeline |
//! | `inputs`, `matrix`, `graph` | read the CSV files that a scenario can name: latencies, links and nodes |
//! | `effects` | finds the settings that have no effect without another one |
//! | `numbers` | says which node a number in those files means |
//! | `cursor`, `deserializer` | give every error its line and column |
//! | `schema` | generates `docs/reference/scenario.schema.json` from the same types |

mod cursor;
mod deserializer;
mod document;
mod dry_run;
mod effects;
mod graph;
mod inputs;
mod links;
mod matrix;
mod model;
mod network;
mod nodes;
mod numbers;
mod parameters;
mod reader;
#[cfg(test)]
mod schema;
mod step;
mod strategies;
mod tables;
#[cfg(test)]
mod tests;
mod values;

pub use effects::Effect;
pub(super) use inputs::Inputs;
pub use numbers::Numbers;
pub use strategies::GivenProgram;
