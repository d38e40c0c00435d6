//! Detection of database corruption, from quick startup checks to full revalidation.
//!
//! | Module | Purpose |
//! |---|---|
//! | `startup` | checks at every startup that all column families agree on the tip |
//! | `corruption_check` | rules out local corruption before a block is marked invalid |
//! | `inspect` | read-only inspection, with an optional scan of all checksums |
//! | `audit`, `column_digest` | recomputes the derived data from the blocks and compares digests |
//! | `revalidate` | replays the active chain under all consensus rules and compares every entry |

mod audit;
mod column_digest;
mod corruption_check;
mod inspect;
mod revalidate;
pub(super) mod startup;

pub use audit::Audit;
pub(super) use corruption_check::check_local_corruption;
pub use inspect::{inspect, stored_spec};
pub use revalidate::Revalidation;
