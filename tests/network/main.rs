//! P2P tests with in-process nodes on real sockets.

mod attacks;
mod blocks_versions;
mod compact_blocks;
mod fixture;
mod floods;
mod isolated;
mod libp2p_pitfalls;
mod mock_peer;
mod namespace;
mod node;
mod peers;
mod private_network;
mod relay;
mod responses;
#[path = "../shared/skipped.rs"]
mod skipped;
mod transports;
#[allow(
    dead_code,
    reason = "output goes to the terminal, so `output_of` is unused"
)]
#[path = "../shared/watchdog.rs"]
mod watchdog;
