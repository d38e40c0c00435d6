//! The data that all parts of the lab share. Nothing here calls a node or reads a file.
//!
//! Three types describe the network. A [`config::LabConfig`] is what the user asked for at the
//! start. The [`desired::DesiredState`] begins with that, and actions change it. The
//! [`observed::ObservedState`] is what the events show, which is how a back end knows that an action
//! has taken effect.

pub(crate) mod action;
pub(crate) mod backend;
pub(crate) mod chain;
pub(crate) mod chain_event;
mod compaction;
pub(crate) mod config;
pub(crate) mod desired;
pub(crate) mod details;
pub(crate) mod event;
pub(crate) mod inspection;
pub(crate) mod limits;
pub(crate) mod load;
pub(crate) mod log;
pub(crate) mod memo;
pub(crate) mod names;
pub(crate) mod observed;
pub(crate) mod random;
pub(crate) mod regions;
pub(crate) mod replay;
pub(crate) mod spreadsheet;
pub(crate) mod status;
pub(crate) mod students;
pub(crate) mod topology;
pub(crate) mod tree;
pub(crate) mod values;
pub(crate) mod window;
