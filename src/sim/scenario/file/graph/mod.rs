//! A network that CSV files give (`docs/reference/graphs.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `origin` | reads a file, and gives each error its path and line |
//! | `rows`, `columns` | parse the two files, and their quantities |
//! | `edge_list` | finds the table in a file of links, with or without a header |
//! | `node_file`, `link_file` | join each file with the nodes that the scenario describes |

mod columns;
mod edge_list;
mod link_file;
mod node_file;
mod origin;
mod rows;
#[cfg(test)]
mod tests;

pub(super) use link_file::LinkFile;
pub(super) use node_file::NodeFile;
