//! End-to-end tests of the `quarry` binary: the README's walk-through with and without a node, node
//! lifecycle, recovery from corruption, and invalid input.

mod bad_input;
mod clock;
mod compat;
#[cfg(target_os = "linux")]
mod conditions;
mod development;
mod doctor;
#[cfg(target_os = "linux")]
mod ephemeral;
mod faucet;
#[cfg(target_os = "linux")]
mod follow;
#[cfg(target_os = "linux")]
mod image;
mod join;
mod life_cycle;
mod mining_address;
mod network;
mod ordinary_input;
#[cfg(target_os = "linux")]
mod payment_fate;
#[cfg(target_os = "linux")]
mod payment_ids;
#[cfg(target_os = "linux")]
mod pid_namespace;
#[cfg(target_os = "linux")]
mod pod;
#[cfg(target_os = "linux")]
mod process;
#[cfg(target_os = "linux")]
mod pychain;
mod recovery;
#[cfg(target_os = "linux")]
mod remote;
#[cfg(target_os = "linux")]
mod replica;
mod restore;
mod running;
#[cfg(target_os = "linux")]
mod secrets;
mod send;
#[cfg(target_os = "linux")]
mod service;
mod shell;
mod snapshots;
mod start_refusals;
#[cfg(target_os = "linux")]
mod terminal;
mod walk_through;
mod wallet_files;
#[cfg(target_os = "linux")]
mod without_procfs;
