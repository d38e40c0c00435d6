//! A lab's files, by which other processes find it.

mod endpoint;
mod error_log;
mod lab_dir;

pub(crate) use endpoint::{Endpoint, reachable};
pub(crate) use error_log::{ERROR_PREFIX, fatal_error};
pub(crate) use lab_dir::Lab;
