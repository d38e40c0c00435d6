//! P2P tests with in-process nodes on real sockets.

mod attacks;
mod blocks_versions;
mod compact_blocks;
mod fixture;
mod floods;
#[path = "../shared/harness/mod.rs"]
mod harness;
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
