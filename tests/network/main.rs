//! P2P tests with in-process nodes on real sockets.

mod attacks;
mod blocks_versions;
mod compact_blocks;
mod fixture;
mod floods;
mod gossip;
mod isolated;
mod libp2p_pitfalls;
mod mock_peer;
mod peers;
mod private_network;
mod relay;
mod responses;
mod slots;
mod spread;
mod transports;
