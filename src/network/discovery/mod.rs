//! Discovery: how this node learns the addresses of peers, and its own.
//!
//! Addresses come from the flags, from mDNS on the LAN, from peers and from `kademlia`. `multiaddr`
//! parses them, and the `address_book` keeps them. The `driver` collects them, dials them, and
//! saves them in `peers.json`. `own_addresses` has this node's addresses: configured, `observed` by
//! peers, or mapped by `upnp`. An `invitation` names a network and a node that serves its chain
//! spec.

mod address_book;
pub(super) mod driver;
mod duplicate_id;
mod invitation;
mod kademlia;
mod mdns_ipv4;
mod mdns_ipv6;
mod multiaddr;
mod multicast;
mod observed;
mod own_addresses;
mod upnp;
mod without_streams;

pub(super) use address_book::{AddressBook, NetGroup, Scope, SharedAddress, advertisable};
pub(super) use driver::peers_file::{PEERS_FILE, PeerStore};
pub(super) use duplicate_id::DuplicateIdDetector;
pub use invitation::Invitation;
pub(super) use kademlia::{DiscoveredPeer, Kademlia, protocol_id as kademlia_protocol_id};
pub(super) use mdns_ipv4::MdnsIpv4;
pub(super) use mdns_ipv6::MdnsIpv6;
pub(super) use multiaddr::{
    Route, has_same_ip_version, ip_of, is_dialable, is_local, is_quic, peer_id_of, quic_address,
    reachable, socket_address, socket_text, strip_peer_id, with_listen_port,
};
pub(super) use multicast::{MulticastCheck, is_container, is_from_lan};
pub(super) use observed::Confirmed;
pub(super) use own_addresses::OwnAddresses;
pub(super) use upnp::Upnp;
