//! Operating system helpers: atomic file writes, private directories, the file modes of Kubernetes
//! pods, thread priorities, signals, processes, file locks, inherited descriptors, sockets and network
//! interfaces. All code that differs between Linux and macOS is here.

pub mod descriptors;
pub mod files;
pub mod interfaces;
pub mod locks;
pub mod pod;
pub mod process;
pub mod removal;
pub mod signals;
pub mod sockets;
pub mod threads;
