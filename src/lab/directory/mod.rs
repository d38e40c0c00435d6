//! A lab's files, by which other processes find it.

mod class_name;
mod endpoint;
mod error_log;
mod lab_dir;

pub use class_name::ClassName;
pub use endpoint::Endpoint;
pub(crate) use endpoint::reachable;
pub use error_log::ERROR_PREFIX;
pub(crate) use error_log::fatal_error;
pub use lab_dir::Lab;
