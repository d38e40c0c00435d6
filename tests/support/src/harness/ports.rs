//! Chooses free loopback ports, and reads which ports a node has bound.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use serde_json::Value;

/// Flags of `quarry up` that bind every service to an ephemeral loopback port.
pub const FREE_PORTS: [&str; 6] =
    ["--listen", "127.0.0.1:0", "--rpc-listen", "127.0.0.1:0", "--explorer-listen", "127.0.0.1:0"];

/// Returns distinct loopback ports that are free now. Another process can still take them, so use
/// this only for a program that does not accept port 0.
pub fn free_ports<const COUNT: usize>() -> [u16; COUNT] {
    let listeners = [(); COUNT].map(|()| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    listeners.map(|listener| listener.local_addr().expect("a bound socket").port())
}

/// Returns the `node.json` of a network directory, which holds the node's addresses and process
/// ID. A node writes the file as the last step of its startup.
pub fn node_file(network: &Path) -> Option<Value> {
    serde_json::from_slice(&fs::read(network.join("node.json")).ok()?).ok()
}
