//! libp2p's mDNS discovery over IPv6, with one socket.
//!
//! libp2p's own behaviour starts a responder for every IPv6 address, and each container adds an
//! address. All responders use the default interface and answer each other, so the packets on the
//! LAN grow with the square of their number. libp2p has no way to select the addresses.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::{PTR, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use libp2p::swarm::{FromSwarm, NetworkBehaviour, ToSwarm};
use libp2p::{Multiaddr, PeerId, mdns};
use quarry_core::os::interfaces::{ipv6_lan_index, is_on_link};
use quarry_core::util::log;
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};

use super::multiaddr::{ip_of, is_dialable, peer_id_of, strip_peer_id};
use super::multicast::{MDNS_PORT, share_port};
use super::without_streams::without_streams;
use crate::limits::{MAX_MDNS_PEERS, MDNS_QUERY, MDNS_TTL};

const MDNS_GROUP: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);
/// The size of libp2p's receive buffer.
const MAX_PACKET: usize = 4096;
/// Maximum addresses in a response, so that it fits into [`MAX_PACKET`].
const MAX_ANNOUNCED: usize = 16;
/// RFC 6762, section 6, allows one response per second. Queries in between share the next response.
const RESPONSE_INTERVAL: Duration = Duration::from_secs(1);
/// The ID of every multicast DNS message.
const MESSAGE_ID: u16 = 0;

/// An mDNS client and responder for IPv6. It emits each pair of peer ID and address when that pair
/// is first announced, even if the peer ID is our own.
pub(crate) struct MdnsIpv6 {
    local: PeerId,
    /// The listen addresses that we announce.
    listening: Vec<Multiaddr>,
    /// `None` while no socket could be opened. Each query tries again, because a network interface
    /// may have appeared meanwhile.
    socket: Option<UdpSocket>,
    query_timer: Interval,
    response_timer: Interval,
    /// Whether a query awaits our response.
    is_queried: bool,
    /// When each address was last announced.
    seen: HashMap<(PeerId, Multiaddr), Instant>,
}

fn service_name() -> Name {
    Name::from_ascii("_p2p._udp.local.").expect("the name is valid")
}

/// Opens a socket in the mDNS multicast group, on the LAN's interface if that is known.
fn open_socket() -> io::Result<UdpSocket> {
    let socket = share_port(Ipv6Addr::UNSPECIFIED.into())?;
    // With index 0, the system takes the first interface that came up, such as an idle bridge.
    let index = ipv6_lan_index().unwrap_or(0);
    socket.join_multicast_v6(&MDNS_GROUP, index)?;
    if index != 0 {
        socket2::SockRef::from(&socket).set_multicast_if_v6(index)?;
    }
    UdpSocket::from_std(socket)
}

fn timer(period: Duration) -> Interval {
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer
}

fn may_announce(address: &Multiaddr) -> bool {
    is_dialable(address) && ip_of(address).is_some_and(|ip| ip.is_ipv6() && !ip.is_loopback())
}

/// Returns the peers in the `dnsaddr` entries of a response.
fn announced_peers(response: &Message) -> impl Iterator<Item = (PeerId, Multiaddr)> {
    let texts = response.additionals.iter().flat_map(|record| match &record.data {
        RData::TXT(text) => &text.txt_data[..],
        _ => &[],
    });
    texts.filter_map(|text| parse_dnsaddr(text)).filter(|(_, address)| may_announce(address))
}

fn parse_dnsaddr(text: &[u8]) -> Option<(PeerId, Multiaddr)> {
    let address = str::from_utf8(text).ok()?.strip_prefix("dnsaddr=")?.parse().ok()?;
    Some((peer_id_of(&address)?, strip_peer_id(&address)))
}

impl MdnsIpv6 {
    /// Must be called inside a tokio runtime.
    pub(crate) fn new(local: PeerId) -> Self {
        Self {
            local,
            listening: Vec::new(),
            socket: None,
            query_timer: timer(MDNS_QUERY),
            response_timer: timer(RESPONSE_INTERVAL),
            is_queried: false,
            seen: HashMap::new(),
        }
    }

    /// Whether `peer` is among the discovered peers.
    pub(crate) fn lists(&self, peer: &PeerId) -> bool {
        self.seen.keys().any(|(listed, _)| listed == peer)
    }

    /// Builds the response that announces our listen addresses.
    fn response(&self) -> Message {
        let local = self.local;
        let ttl = MDNS_TTL.as_secs() as u32;
        let name = Name::from_ascii(format!("{local}.")).expect("a peer ID is a valid label");
        let mut response = Message::response(MESSAGE_ID, OpCode::Query);
        response.metadata.authoritative = true;
        response.add_answer(Record::from_rdata(service_name(), ttl, RData::PTR(PTR(name.clone()))));
        for address in self.listening.iter().take(MAX_ANNOUNCED) {
            let text = TXT::new(vec![format!("dnsaddr={address}/p2p/{local}")]);
            response.add_additional(Record::from_rdata(name.clone(), ttl, RData::TXT(text)));
        }
        response
    }

    fn send(&self, message: &Message) {
        let group = SocketAddr::from((MDNS_GROUP, MDNS_PORT)).into();
        // tokio does not know yet that a new socket is writable, so this bypasses it.
        if let Some(socket) = &self.socket
            && let Ok(bytes) = message.to_vec()
            && let Err(error) = socket2::SockRef::from(socket).send_to(&bytes, &group)
        {
            log::debug!(%error, "cannot send an mDNS packet over IPv6");
        }
    }

    fn send_query(&mut self) {
        if self.socket.is_none() {
            self.socket = open_socket().ok();
        }
        let mut query = Message::new(MESSAGE_ID, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(service_name(), RecordType::PTR));
        self.send(&query);
    }

    /// Records a query, or returns the new addresses of a response.
    fn handle(&mut self, message: &Message, sender: SocketAddr) -> Vec<(PeerId, Multiaddr)> {
        if message.metadata.message_type == MessageType::Query {
            let is_for_us = message.queries.iter().any(|query| *query.name() == service_name());
            self.is_queried |= is_for_us && !self.listening.is_empty() && is_on_link(sender.ip());
            return Vec::new();
        }

        let mut new_entries = Vec::new();
        for entry in announced_peers(message) {
            if self.seen.len() >= MAX_MDNS_PEERS || !is_on_link(sender.ip()) {
                continue;
            }
            let is_new = self.seen.insert(entry.clone(), Instant::now()).is_none();
            if is_new {
                new_entries.push(entry);
            }
        }
        new_entries
    }
}

impl NetworkBehaviour for MdnsIpv6 {
    type ToSwarm = mdns::Event;

    without_streams!();

    fn on_swarm_event(&mut self, event: FromSwarm) {
        match event {
            FromSwarm::NewListenAddr(new) if may_announce(new.addr) => {
                self.listening.push(new.addr.clone());
                // The interface of the LAN may have changed.
                self.socket = None;
                self.query_timer.reset_immediately();
            }
            FromSwarm::ExpiredListenAddr(old) => {
                self.listening.retain(|address| address != old.addr)
            }
            _ => {}
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<ToSwarm<mdns::Event, Infallible>> {
        while self.query_timer.poll_tick(context).is_ready() {
            self.seen.retain(|_, announced_at| announced_at.elapsed() < MDNS_TTL);
            self.send_query();
        }

        let mut bytes = [0; MAX_PACKET];
        while let Some(socket) = &self.socket {
            let mut packet = ReadBuf::new(&mut bytes);
            let Poll::Ready(Ok(sender)) = socket.poll_recv_from(context, &mut packet) else {
                break;
            };
            let Ok(message) = Message::from_vec(packet.filled()) else {
                continue;
            };
            let discovered = self.handle(&message, sender);
            if !discovered.is_empty() {
                return Poll::Ready(ToSwarm::GenerateEvent(mdns::Event::Discovered(discovered)));
            }
        }

        if self.is_queried && self.response_timer.poll_tick(context).is_ready() {
            self.is_queried = false;
            self.send(&self.response());
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers libp2p pitfall 15.
    #[tokio::test]
    async fn response_from_the_link_reports_an_address_once() {
        let [mut one, mut other] = [(); 2].map(|()| MdnsIpv6::new(PeerId::random()));
        one.listening.push("/ip6/fd00::1/tcp/7667".parse().unwrap());
        let response = Message::from_vec(&one.response().to_vec().unwrap()).unwrap();
        let mut from = |sender: &str| other.handle(&response, sender.parse().unwrap());
        assert_eq!(from("[2001:db8::1]:5353"), []);
        assert_eq!(from("[fe80::1]:5353"), [(one.local, one.listening[0].clone())]);
        assert_eq!(from("[fe80::1]:5353"), []);
    }

    #[tokio::test]
    async fn query_soon_after_a_response_waits_for_the_next_second() {
        let start = Instant::now();
        let mut mdns = MdnsIpv6::new(PeerId::random());
        // Without a query of its own, it opens no socket.
        mdns.query_timer.reset_after(Duration::from_secs(3_600));
        mdns.listening.push("/ip6/fd00::1/tcp/7667".parse().unwrap());
        let mut query = Message::new(0, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(service_name(), RecordType::PTR));
        for _ in 0..2 {
            mdns.handle(&query, "[fe80::1]:5353".parse().unwrap());
            std::future::poll_fn(|context| {
                assert!(mdns.poll(context).is_pending());
                if mdns.is_queried { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;
        }
        assert!(start.elapsed() >= Duration::from_secs(1));
    }
}
