//! Operating system helpers: atomic file writes, private directories, the file modes of Kubernetes
//! pods, thread priorities, signals, inherited descriptors and network interfaces.

mod compat;
pub mod descriptors;
pub mod files;
pub mod interfaces;
pub mod pod;
pub mod signals;
pub mod threads;
