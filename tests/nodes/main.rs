//! End-to-end tests with several `quarry` processes, on loopback and in network namespaces.

#[cfg(target_os = "linux")]
mod cable;
#[cfg(target_os = "linux")]
mod faults;
#[cfg(target_os = "linux")]
mod group;
mod hints;
mod join;
#[cfg(target_os = "linux")]
mod lan;
mod loopback;
#[cfg(target_os = "linux")]
mod lossy_link;
#[cfg(target_os = "linux")]
mod namespaces;
#[cfg(target_os = "linux")]
mod nat;
mod reorg;
mod slow_link;
mod stratum;
mod stratum_client;
mod support;
