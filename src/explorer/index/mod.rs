//! The index behind the Esplora API, and behind the pages' links between double spends.
//!
//! The index is opened by the first request that needs it, so it costs a node that nobody queries
//! neither memory nor sync time. From then on a background task keeps it at the tip. The chain
//! thread never waits for it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `service` | the background task, and the handle with which requests wait |
//! | `builder` | turning blocks into index entries |
//! | `branch` | reading one branch from the index and the chain database |
//! | `effects` | what a transaction spends, and adds to the totals of addresses |

mod branch;
mod builder;
mod effects;
mod service;
#[cfg(test)]
mod tests;

pub(super) use branch::Branch;
pub(super) use effects::output_of;
pub(super) use service::{Index, Scope};
