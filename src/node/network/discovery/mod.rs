//! Peer addresses and their discovery.
//!
//! - `multiaddr`: address parsing and classification.
//! - `address_book`, `peers_file`: known peers, and their storage in `peers.json`.
//! - `kademlia`: discovery in large networks.
//! - `observed`, `own_addresses`: this node's external addresses.
//! - `multicast`: detection of an interface on which mDNS cannot work.
//! - `mdns_ipv6`, `upnp`: mDNS and UPnP on a machine with many interfaces.
//! - `duplicate_id`: detection of a LAN node with our peer ID.

mod address_book;
mod duplicate_id;
mod kademlia;
mod mdns_ipv4;
mod mdns_ipv6;
mod multiaddr;
mod multicast;
mod observed;
mod own_addresses;
mod peers_file;
mod upnp;
mod without_streams;

pub(super) use address_book::{AddressBook, NetGroup, Scope, SharedAddress, advertisable};
pub(super) use duplicate_id::DuplicateIdDetector;
pub(super) use kademlia::{DiscoveredPeer, Kademlia, protocol_id as kademlia_protocol_id};
pub(super) use mdns_ipv4::MdnsIpv4;
pub(super) use mdns_ipv6::MdnsIpv6;
pub(super) use multiaddr::{
    Route, ip_of, is_dialable, is_local, is_quic, peer_id_of, quic_address, reachable,
    socket_address, socket_text, strip_peer_id, with_listen_port,
};
pub(super) use multicast::{MulticastCheck, is_container, is_from_lan};
pub(super) use observed::Confirmed;
pub(super) use own_addresses::OwnAddresses;
pub(super) use peers_file::PEERS_FILE;
pub(super) use peers_file::PeerStore;
pub(crate) use peers_file::may_have_had_peers;
pub use peers_file::{check_peers_file, has_had_peers};
pub(super) use upnp::Upnp;
