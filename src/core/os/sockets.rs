//! The owners of this machine's TCP connections.

use std::fs;
use std::os::unix::fs::MetadataExt;

const ROOT_UID: u32 = 0;

/// Whether a connection from one local port to another belongs to another user. Only Linux reports
/// owners, so the result is false elsewhere.
///
/// Root does not count: it can read this user's secrets anyway, and relays the connections of a browser
/// outside WSL.
pub fn is_of_another_user(from: u16, to: u16) -> bool {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::read_to_string);
    // Skip a table that cannot be read: `tcp6` is absent without IPv6, and both are on macOS.
    let sockets: String = tables.into_iter().flatten().collect();
    let our_uid = fs::metadata("/proc/self").map_or(ROOT_UID, |metadata| metadata.uid());
    owners(&sockets, from, to).any(|owner| owner != our_uid && owner != ROOT_UID)
}

/// Returns the user IDs of the sockets that connect two ports, from a table of proc_net(5).
fn owners(sockets: &str, from: u16, to: u16) -> impl Iterator<Item = u32> {
    sockets.lines().filter_map(move |line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [_, local, remote, _, _, _, _, owner, ..] = fields[..] else {
            return None;
        };
        if parse_port(local)? != from || parse_port(remote)? != to {
            return None;
        }
        owner.parse().ok()
    })
}

/// Returns the port of an address such as `0100007F:1DEC`.
fn parse_port(address: &str) -> Option<u16> {
    let (_, port) = address.rsplit_once(':')?;
    u16::from_str_radix(port, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_is_that_of_the_connecting_end() {
        let sockets = "sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid
            0: 0100007F:1DEC 0100007F:9C40 01 00000000:00000000 00:00000000 00000000 1000 0 7
            1: 0100007F:9C40 0100007F:1DEC 01 00000000:00000000 00:00000000 00000000 1001 0 8";
        assert_eq!(owners(sockets, 40_000, 7_660).collect::<Vec<_>>(), [1001]);
    }
}
