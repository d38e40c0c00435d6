//! The data that all parts of the lab share. The lab runs a test network on a back end, which is
//! either real node processes or the simulator. Nothing here calls a node or reads a file.
//!
//! Three types describe the network. A [`config::LabConfig`] is what the user asked for at the
//! start. The [`desired::DesiredState`] begins with that, and actions change it. The
//! [`observed::ObservedState`] is what the events show, which is how a back end knows that an action
//! has taken effect.

pub mod action;
pub mod agreement;
pub mod backend;
pub mod caption;
pub mod chain;
pub mod chain_event;
mod compaction;
pub mod condition;
pub mod config;
pub mod desired;
pub mod details;
pub mod event;
pub mod inspection;
pub mod limits;
pub mod load;
pub mod log;
pub(crate) mod memo;
pub mod names;
pub mod observed;
pub mod payments;
pub mod polling;
pub mod random;
pub(crate) mod regions;
pub mod replay;
pub mod spreadsheet;
pub mod status;
pub(crate) mod students;
pub mod table;
pub mod topology;
pub mod tree;
pub mod values;
pub mod window;
