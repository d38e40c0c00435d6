//! Operating system helpers: atomic file writes, private directories, the file modes of Kubernetes
//! pods, and thread priorities.

mod compat;
pub mod files;
pub(crate) mod pod;
pub mod threads;
