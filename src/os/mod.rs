//! Operating system helpers: atomic file writes, private directories, the file modes of Kubernetes
//! pods, thread priorities, signals, inherited descriptors and network interfaces.

mod compat;
pub(crate) mod descriptors;
pub mod files;
pub(crate) mod interfaces;
pub(crate) mod pod;
pub(crate) mod signals;
pub mod threads;
