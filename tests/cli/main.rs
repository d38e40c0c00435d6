//! The real program, driven as people drive it: the walk-through of the README with and without a node, what a running
//! node's folder allows, and every kind of bad input.

mod bad_input;
mod doctor;
#[cfg(target_os = "linux")]
mod held_elsewhere;
mod mending;
mod network;
#[cfg(target_os = "linux")]
mod pychain;
mod running;
#[cfg(target_os = "linux")]
mod secrets;
mod shell;
#[cfg(target_os = "linux")]
#[path = "../shared/skipped.rs"]
mod skipped;
mod support;
#[cfg(target_os = "linux")]
mod terminal;
mod walk_through;
#[path = "../shared/watchdog.rs"]
mod watchdog;
