//! A network that CSV files give (`docs/reference/graphs.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `origin` | reads a file, and gives each error its path and line |
//! | `rows` | parses the two files |
//! | `unknown_columns` | rejects a column that can be meant as a setting |
//! | `edge_list` | finds the table in a file of links, with or without a header |
//! | `node_file`, `link_file` | join each file with the nodes that the scenario describes |

mod edge_list;
mod link_file;
mod node_file;
mod origin;
mod rows;
#[cfg(test)]
mod tests;
mod unknown_columns;

pub(super) use link_file::LinkFile;
pub(super) use node_file::NodeFile;
