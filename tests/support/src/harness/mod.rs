//! Starts, observes and waits for the processes of every test suite and benchmark.

mod command;
mod ports;
mod process;
mod procfs;
mod sample;
mod skipped;
mod wait;
mod watchdog;

pub use command::{
    SMALL_LIMITS, binary, command, kill_command, log_to, output_of, output_with_input, quarry,
    quarry_under, remove_settings, stdout_of, text_of,
};
pub use ports::{FREE_PORTS, free_ports, node_file};
pub use process::{Process, signal};
pub use procfs::{
    children_cpu, has_exited, peak_resident_kib, process_cpu, process_state, resident_kib,
};
pub use sample::sized;
pub use skipped::skipped;
pub use wait::{TIMEOUT, holds_within, poll, wait_until};
