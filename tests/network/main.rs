//! P2P tests with in-process nodes on real sockets.

mod alone;
mod answers;
mod attacks;
mod closed;
mod compact;
mod field;
mod floods;
mod hostile;
mod namespace;
mod node;
mod peers;
#[path = "../shared/skipped.rs"]
mod skipped;
mod together;
mod transports;
mod traps;
#[allow(dead_code, reason = "output goes to the terminal, so `output_of` is unused")]
#[path = "../shared/watchdog.rs"]
mod watchdog;
