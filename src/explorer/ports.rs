//! The node's ports, and the address at which a visitor of the explorer reaches P2P and RPC.

use std::net::SocketAddr;

use super::visitor::Visitor;

/// Compose and Helm publish P2P, RPC and the explorer at consecutive ports, such as 7657 to 7659.
const PUBLISHED_RPC_OFFSET: u16 = 1;
const PUBLISHED_EXPLORER_OFFSET: u16 = 2;

/// Where the node listens, and where its ports are published.
#[derive(Debug, Clone, Default)]
pub struct Ports {
    /// The P2P listen addresses.
    pub p2p: Vec<SocketAddr>,
    /// The port of the RPC server.
    pub rpc: u16,
    /// The port of the explorer.
    pub explorer: u16,
    /// Whether the node runs in a container, whose ports may be published under any number.
    pub is_container: bool,
    /// The P2P address of the entrance of a Compose or Helm network, outside that network.
    pub published_p2p: Option<SocketAddr>,
}

/// The address in the node's own invitation, which `quarry status` shows.
pub(super) struct Advertised {
    pub(super) address: String,
    /// Whether the address is an external one, rather than that of a network interface.
    pub(super) is_external: bool,
}

impl Ports {
    /// Returns the address at which `visitor` reaches P2P, in the format of `--peer`, or `None` if
    /// no such address is known.
    pub(super) fn p2p_address(&self, visitor: &Visitor, advertised: Advertised) -> Option<String> {
        // Nothing suggests that a tunnel, a proxy or a port mapping lies in between.
        let is_direct = !visitor.is_loopback() && visitor.port == self.explorer;
        if let Some(published) = self.published_p2p
            && !is_direct
        {
            return through_entrance(visitor, published);
        }
        // A router may forward the explorer's port unchanged, and the P2P port under another number.
        let names_same_host = advertised.address.starts_with(&format!("{}:", visitor.host));
        if advertised.is_external && (!is_direct || names_same_host) {
            return Some(advertised.address);
        }
        if self.is_container && !is_direct {
            return None;
        }
        // This address also works for a visitor at the other end of a tunnel.
        if visitor.is_loopback() {
            return Some(advertised.address);
        }
        if self.is_node_host(visitor)
            && let Some(socket) = self.p2p.iter().find(|socket| accepts(**socket, visitor))
        {
            return Some(format!("{}:{}", visitor.host, socket.port()));
        }
        let is_reachable = self.p2p.iter().any(|socket| !socket.ip().is_loopback());
        (is_reachable || advertised.is_external).then_some(advertised.address)
    }

    /// Whether the visitor's host is the node's machine, rather than a proxy elsewhere or a tunnel.
    pub(super) fn is_node_host(&self, visitor: &Visitor) -> bool {
        let published_port = self.published_explorer().map(|address| address.port());
        let is_own_port = visitor.port == self.explorer || Some(visitor.port) == published_port;
        !visitor.is_loopback() && (is_own_port || visitor.is_local_connection)
    }

    /// Returns the RPC port on the loopback interface of the node's machine, if it is known.
    pub(super) fn host_rpc_port(&self) -> Option<u16> {
        match self.published_p2p {
            Some(published) => published.port().checked_add(PUBLISHED_RPC_OFFSET),
            None => (!self.is_container).then_some(self.rpc),
        }
    }

    /// Returns the published address of the entrance's explorer.
    pub(super) fn published_explorer(&self) -> Option<SocketAddr> {
        explorer_beside(self.published_p2p?)
    }
}

fn explorer_beside(published_p2p: SocketAddr) -> Option<SocketAddr> {
    let port = published_p2p.port().checked_add(PUBLISHED_EXPLORER_OFFSET)?;
    Some(SocketAddr::new(published_p2p.ip(), port))
}

/// Returns the address at which `visitor` reaches the entrance's `published` P2P port.
fn through_entrance(visitor: &Visitor, published: SocketAddr) -> Option<String> {
    if visitor.is_loopback() {
        return Some(published.to_string());
    }
    if published.ip().is_loopback() {
        return None;
    }
    // At any other port, the visitor's host may be a proxy that forwards only HTTP.
    if explorer_beside(published).is_some_and(|explorer| explorer.port() == visitor.port) {
        return Some(format!("{}:{}", visitor.host, published.port()));
    }
    Some(published.to_string())
}

/// Whether `socket` accepts connections to the visitor's host.
fn accepts(socket: SocketAddr, visitor: &Visitor) -> bool {
    let is_wildcard = socket.ip().is_unspecified();
    match visitor.ip() {
        Some(ip) => socket.ip() == ip || (is_wildcard && socket.is_ipv4() == ip.is_ipv4()),
        None => is_wildcard,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERFACE: &str = "10.0.0.5:7667";

    fn listening(p2p: &str) -> Ports {
        Ports { p2p: vec![p2p.parse().unwrap()], rpc: 7668, explorer: 7669, ..Ports::default() }
    }

    fn container(published: Option<&str>) -> Ports {
        let published_p2p = published.map(|address| address.parse().unwrap());
        Ports { is_container: true, published_p2p, ..listening("0.0.0.0:7667") }
    }

    /// Checks the P2P address for each origin of a visitor.
    fn check(ports: &Ports, external: Option<&str>, cases: &[(&str, Option<&str>)]) {
        for (origin, expected) in cases {
            let address = external.unwrap_or(INTERFACE).to_owned();
            let advertised = Advertised { address, is_external: external.is_some() };
            let found = ports.p2p_address(&Visitor::at(origin).unwrap(), advertised);
            assert_eq!(found.as_deref(), *expected, "{origin}");
        }
    }

    #[test]
    fn ordinary_node_is_at_the_visitors_host_if_it_listens_there() {
        let cases = [
            ("http://192.0.2.7:7669", Some("192.0.2.7:7667")),
            ("http://a.example:7669", Some("a.example:7667")),
            ("https://proxy.example", Some(INTERFACE)),
            ("http://localhost:9000", Some(INTERFACE)),
            ("http://[fd00::7]:7669", Some(INTERFACE)),
        ];
        check(&listening("0.0.0.0:7667"), None, &cases);
        check(&listening("[::]:9"), None, &[("http://[fd00::7]:7669", Some("[fd00::7]:9"))]);
        check(&listening("127.0.0.1:7667"), None, &[("http://192.0.2.7:7669", None)]);
    }

    #[test]
    fn host_of_a_proxy_is_the_nodes_only_if_the_proxy_runs_on_its_machine() {
        let ports = listening("0.0.0.0:7667");
        for (is_local_connection, expected) in [(true, "a.example:7667"), (false, INTERFACE)] {
            let visitor =
                Visitor { is_local_connection, ..Visitor::at("https://a.example").unwrap() };
            let advertised = Advertised { address: INTERFACE.to_owned(), is_external: false };
            assert_eq!(ports.p2p_address(&visitor, advertised).as_deref(), Some(expected));
            assert_eq!(ports.is_node_host(&visitor), is_local_connection);
        }
    }

    #[test]
    fn external_address_serves_all_but_direct_visitors_of_another_host() {
        let external = Some("a.example:9");
        let cases = [
            ("http://a.example:7669", external),
            ("https://proxy.example", external),
            ("http://127.0.0.1:7669", external),
            ("http://10.0.0.5:7669", Some(INTERFACE)),
        ];
        check(&listening("0.0.0.0:7667"), external, &cases);
        check(&container(None), external, &cases);
    }

    #[test]
    fn visitor_of_an_entrance_gets_the_published_port_only_outside_its_network() {
        let inside = ("http://entrance:7669", Some("entrance:7667"));
        let on_lan = [
            inside,
            ("http://team.example:7659", Some("team.example:7657")),
            ("https://proxy.example", Some("192.0.2.7:7657")),
            ("http://127.0.0.1:32771", Some("192.0.2.7:7657")),
        ];
        check(&container(Some("192.0.2.7:7657")), None, &on_lan);
        let on_loopback = [
            inside,
            ("http://localhost:7659", Some("127.0.0.1:7657")),
            ("https://proxy.example", None),
        ];
        check(&container(Some("127.0.0.1:7657")), None, &on_loopback);
        check(&container(None), None, &[inside, ("http://127.0.0.1:32771", None)]);
    }

    #[test]
    fn tunnel_leads_to_the_rpc_port_of_the_host() {
        assert_eq!(listening("0.0.0.0:7667").host_rpc_port(), Some(7668));
        assert_eq!(container(Some("192.0.2.7:7657")).host_rpc_port(), Some(7658));
        assert_eq!(container(None).host_rpc_port(), None);
    }
}
