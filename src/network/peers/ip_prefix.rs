//! The ranges of IP addresses that share limits: a netgroup, a subnet or a host.

use std::net::IpAddr;

use ipnet::IpNet;

/// The range that one provider may control, as Bitcoin Core's netgroup.
pub(super) const NETGROUP: PrefixLengths = PrefixLengths { ipv4: 16, ipv6: 32 };
/// The range that one site usually has.
pub(super) const SUBNET: PrefixLengths = PrefixLengths { ipv4: 24, ipv6: 48 };
/// The range that one machine can use.
pub(super) const HOST: PrefixLengths = PrefixLengths { ipv4: 32, ipv6: 64 };

/// The size of a range, as the length of its prefix in bits for each IP version.
#[derive(Debug, Clone, Copy)]
pub(super) struct PrefixLengths {
    ipv4: u8,
    ipv6: u8,
}

/// The range that contains `ip`. IPv4-mapped IPv6 addresses are converted to IPv4.
pub(super) fn prefix(ip: IpAddr, lengths: PrefixLengths) -> IpNet {
    let ip = ip.to_canonical();
    let length = if ip.is_ipv4() { lengths.ipv4 } else { lengths.ipv6 };
    IpNet::new_assert(ip, length).trunc()
}
