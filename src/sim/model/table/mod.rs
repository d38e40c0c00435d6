//! The reader of all tables that a user gives to the lab: links, nodes, latency matrices and finds
//! (`docs/reference/input-formats.md`).
//!
//! | module | purpose |
//! |---|---|
//! | `layout` | finds the delimiter, the title, the header and the rows |
//! | `units` | finds the unit in a heading or a cell |
//! | `column` | reads the cells of one column |

mod column;
mod layout;
mod units;

pub use column::Column;
pub use layout::{LineError, Table};
pub(crate) use layout::{columns_named, is_units_row};
pub use units::Kind;
pub(crate) use units::{is_truth_value, is_unit_mark, is_value, time_unit_in, words};
