//! Persistence of the address book, anchors and bans in `peers.json`. As in Bitcoin Core, anchors
//! are outbound peers of the last run, which are dialed first after a restart.
//!
//! The file is not essential: if it is corrupt, it is renamed with a warning and the node starts
//! with an empty one. All its lists are bounded.

use std::path::{Path, PathBuf};
use std::{fs, io};

use libp2p::PeerId;
use quarry_core::os::pod::is_replica;
use quarry_core::util::log;
use serde::{Deserialize, Serialize};

use crate::discovery::address_book::{AddressBook, FilePeers, PeerAddresses};
use crate::peers::{BanEntry, BanTarget, Bans, PeerTable};

/// The name of the file in a network's data directory.
pub(crate) const PEERS_FILE: &str = "peers.json";
/// Maximum number of anchors. They keep an attacker from taking all outbound slots at a restart.
const MAX_ANCHORS: usize = 2;
/// Maximum file size; we never write a larger file.
const MAX_FILE_BYTES: u64 = 4 << 20;
/// The version of the format that we write.
const FILE_VERSION: u32 = 1;
/// The extension to which a corrupt file is renamed.
const CORRUPT_EXTENSION: &str = "json.damaged";

/// The JSON format of the peers file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct File {
    /// The `FILE_VERSION` of the release that wrote the file. It is not checked on reading.
    version: u32,
    /// The address book.
    peers: FilePeers,
    /// The peer IDs of the anchors.
    #[serde(default)]
    anchors: Vec<String>,
    #[serde(default)]
    bans: Bans,
    /// Whether a peer has ever completed the status handshake. Older releases do not write this.
    #[serde(default)]
    has_had_peers: bool,
}

impl File {
    /// Whether the node has ever known a peer.
    ///
    /// The flag is missing from the files of older releases, so a stored address counts as well.
    /// The addresses alone would not be enough, because they expire.
    fn has_had_peers(&self) -> bool {
        self.has_had_peers || !self.peers.is_empty()
    }
}

/// The contents of the peers file, in memory. Its owner writes them to disk, by calling
/// `take_changes`.
#[derive(Debug)]
pub(crate) struct PeerStore {
    path: PathBuf,
    address_book: AddressBook,
    /// The peer IDs of the anchors.
    anchors: Vec<String>,
    bans: Bans,
    /// Whether the node has ever known a peer, in this run or an earlier one.
    pub(crate) has_had_peers: bool,
    /// Whether the contents may differ from those that `take_changes` last returned.
    has_changes: bool,
}

impl PeerStore {
    /// Loads the file, or starts empty if it is missing or corrupt.
    pub(crate) fn load(path: &Path) -> Self {
        let file = match read(path) {
            Ok(Some(file)) => file,
            Ok(None) => File::default(),
            Err(error) => {
                log::warn!(
                    path = %path.display(),
                    %error,
                    "the peers file is corrupt; starting with an empty one"
                );
                // The file is kept only for inspection. If this fails, the next save replaces it.
                let _ = fs::rename(path, path.with_extension(CORRUPT_EXTENSION));
                File::default()
            }
        };
        let has_had_peers = file.has_had_peers();
        // A replica (one of the nodes that Docker Compose starts) ignores the stored addresses,
        // because they may lead to a node on the host. It finds the other containers with mDNS.
        let peers = if is_replica() { FilePeers::default() } else { file.peers };
        Self {
            path: path.into(),
            has_had_peers,
            address_book: AddressBook::from_file(peers),
            anchors: file.anchors,
            bans: file.bans,
            has_changes: false,
        }
    }

    pub(crate) fn address_book(&self) -> &AddressBook {
        &self.address_book
    }

    /// Returns the address book and marks the store as changed.
    pub(crate) fn address_book_mut(&mut self) -> &mut AddressBook {
        self.has_changes = true;
        &mut self.address_book
    }

    /// Records that the node has had a peer.
    pub(crate) fn record_peer(&mut self) {
        if !self.has_had_peers {
            self.has_had_peers = true;
            self.has_changes = true;
        }
    }

    /// The peers that we have dialed successfully: the anchors first, and then the others by their
    /// most recent successful dial.
    pub(crate) fn tried(&self) -> Vec<PeerAddresses> {
        let mut peers = self.address_book.all_tried();
        // The sort is stable, so the other peers keep their order.
        peers.sort_by_key(|(peer, _)| !self.anchors.contains(&peer.to_string()));
        peers
    }

    /// Records each current outbound connection as a successful dial at `unix_time`. Otherwise the
    /// entry of a peer that stays connected for weeks would age as if the peer were unreachable.
    pub(crate) fn renew(&mut self, connected: &PeerTable, unix_time: u64) {
        for (id, peer) in connected.iter() {
            for connection in peer.connections.iter().filter(|connection| !connection.inbound) {
                self.address_book_mut().mark_tried(*id, &connection.address, unix_time);
            }
        }
    }

    /// Stores the first [`MAX_ANCHORS`] of `peers` as anchors. If `peers` is empty, the old anchors
    /// are kept, so that an outage does not erase them.
    pub(crate) fn set_anchors(&mut self, peers: impl Iterator<Item = PeerId>) {
        let anchors: Vec<_> = peers.take(MAX_ANCHORS).map(|peer| peer.to_string()).collect();
        if !anchors.is_empty() && anchors != self.anchors {
            self.anchors = anchors;
            self.has_changes = true;
        }
    }

    /// The bans that are active at `unix_time`.
    pub(crate) fn bans(&self, unix_time: u64) -> Vec<(BanTarget, BanEntry)> {
        self.bans.active_at(unix_time)
    }

    /// Bans `peer` for misbehavior, for 1 h, 12 h, then 24 h on repeat offences.
    pub(crate) fn punish(&mut self, peer: PeerId, unix_time: u64) -> BanEntry {
        self.has_changes = true;
        self.bans.punish(peer, unix_time)
    }

    /// Bans `target` until the Unix time `until`.
    pub(crate) fn ban(&mut self, target: &BanTarget, unix_time: u64, until: u64) {
        self.has_changes = true;
        self.bans.set(target, unix_time, until);
    }

    /// Lifts a ban. Returns whether it was active.
    pub(crate) fn unban(&mut self, target: &BanTarget, unix_time: u64) -> bool {
        self.has_changes = true;
        self.bans.remove(target, unix_time)
    }

    /// Ends the bans that have expired at `unix_time`.
    pub(crate) fn expire_bans(&mut self, unix_time: u64) {
        self.has_changes |= self.bans.expire(unix_time);
    }

    /// Lifts all bans.
    pub(crate) fn clear_bans(&mut self) {
        self.has_changes = true;
        self.bans.clear();
    }

    /// Makes the next [`Self::take_changes`] return the content even without a change. Call this if
    /// the last write has failed or may not have finished.
    pub(crate) const fn mark_changed(&mut self) {
        self.has_changes = true;
    }

    /// Returns the path and content to write, if anything has changed since the last call.
    pub(crate) fn take_changes(&mut self) -> Option<(PathBuf, Vec<u8>)> {
        if !std::mem::take(&mut self.has_changes) {
            return None;
        }
        let file = File {
            version: FILE_VERSION,
            peers: self.address_book.to_file(),
            anchors: self.anchors.clone(),
            bans: self.bans.clone(),
            has_had_peers: self.has_had_peers,
        };
        // Serialization cannot fail, because all map keys are strings.
        let content = serde_json::to_vec_pretty(&file).ok()?;
        Some((self.path.clone(), content))
    }
}

/// Checks that the peers file at `path` is valid or absent, without modifying it.
///
/// # Errors
/// Fails if the file cannot be read or parsed.
pub fn check_peers_file(path: &Path) -> io::Result<()> {
    read(path).map(drop)
}

/// Returns whether the node whose data is in `dir` has ever known a peer. A missing or unreadable
/// file counts as no, just as the node would then start with an empty address book.
pub fn has_had_peers(dir: &Path) -> bool {
    matches!(read(&dir.join(PEERS_FILE)), Ok(Some(file)) if file.has_had_peers())
}

/// Reads and parses the file, and truncates the bans and anchors to their limits. Returns `None` if
/// the file does not exist.
fn read(path: &Path) -> io::Result<Option<File>> {
    let length = match fs::metadata(path) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if length > MAX_FILE_BYTES {
        return Err(io::Error::other("the file is too large"));
    }
    let mut file: File = serde_json::from_slice(&fs::read(path)?)?;
    file.bans.truncate();
    file.anchors.truncate(MAX_ANCHORS);
    Ok(Some(file))
}

#[cfg(test)]
mod tests {
    use libp2p::Multiaddr;
    use libp2p::swarm::ConnectionId;

    use super::*;
    use crate::peers::Connection;

    fn address(last: u8) -> Multiaddr {
        format!("/ip4/10.0.0.{last}/tcp/7667").parse().unwrap()
    }

    /// Covers scenario P15.
    #[test]
    fn peers_file_round_trips_with_anchors_first() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peers.json");
        let (old, new, anchor) = (PeerId::random(), PeerId::random(), PeerId::random());
        let mut peers_file = PeerStore::load(&path);
        let table = peers_file.address_book_mut();
        table.mark_tried(old, &address(1), 100);
        table.mark_tried(new, &address(2), 300);
        table.mark_tried(anchor, &address(3), 50);
        peers_file.set_anchors([anchor].into_iter());
        peers_file.punish(old, 1_000);
        let (path, content) = peers_file.take_changes().unwrap();
        assert!(peers_file.take_changes().is_none(), "nothing changed since");
        fs::write(&path, &content).unwrap();

        let peers_file = PeerStore::load(&path);
        let order: Vec<_> = peers_file.tried().into_iter().map(|(peer, _)| peer).collect();
        assert_eq!(order, [anchor, new, old]);
        let ban = BanEntry { created: 1_000, until: 4_600, times: 1 };
        assert_eq!(peers_file.bans(1_001), [(BanTarget::Peer(old), ban)]);
        assert!(peers_file.bans(4_600).is_empty(), "the ban has expired");
    }

    /// P14: a full address book and ban list stay below the file size limit.
    ///
    /// Covers scenario P14.
    #[test]
    fn full_peers_file_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peers.json");
        let mut peers_file = PeerStore::load(&path);
        for i in 0..1_100_u16 {
            let [a, b] = i.to_be_bytes();
            let table = peers_file.address_book_mut();
            let one = format!("/ip4/10.1.{a}.{b}/tcp/7667").parse().unwrap();
            table.mark_tried(PeerId::random(), &one, 2 + u64::from(i));
            let source = [20 + a, b, 1, 1].into();
            let other = format!("/ip4/{}.{b}.1.1/tcp/7667", 30 + a).parse().unwrap();
            table.add_advertised(PeerId::random(), &other, 2_000_000, 2_000_000, source);
            peers_file.punish(PeerId::random(), u64::from(i));
        }
        let known = peers_file.address_book().len();
        assert_eq!(known, 1_000);
        let (path, content) = peers_file.take_changes().unwrap();
        assert!(u64::try_from(content.len()).unwrap() < MAX_FILE_BYTES);
        fs::write(&path, &content).unwrap();
        let again = PeerStore::load(&path);
        assert_eq!(again.address_book().len(), known);
        assert_eq!(again.tried(), peers_file.tried());
    }

    /// A peer connected for eight days must not count as unreachable for a week. If it did, ten
    /// failed dials during a two-minute outage would remove it from the address book.
    #[test]
    fn connected_outbound_peer_stays_tried() {
        let dir = tempfile::tempdir().unwrap();
        let mut peers_file = PeerStore::load(&dir.path().join("peers.json"));
        let mut connected = PeerTable::default();
        let (chosen, inbound_peer) = (PeerId::random(), PeerId::random());
        for (last, peer, inbound) in [(1_u8, chosen, false), (2, inbound_peer, true)] {
            let link = Connection {
                id: ConnectionId::new_unchecked(usize::from(last)),
                address: address(last),
                inbound,
                since: std::time::Duration::ZERO,
                is_reconnect: false,
            };
            connected.connect(peer, link, false);
        }
        peers_file.address_book_mut().mark_tried(chosen, &address(1), 100);
        let later = 8 * 86_400;
        peers_file.renew(&connected, later);
        for attempt in 1..=10 {
            peers_file.address_book_mut().mark_failed(&chosen, later + 10 * attempt);
        }
        assert_eq!(peers_file.tried(), [(chosen, vec![address(1)])]);
    }

    #[test]
    fn corrupt_file_is_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peers.json");
        fs::write(&path, b"{ broken").unwrap();
        assert!(PeerStore::load(&path).tried().is_empty());
        assert!(path.with_extension("json.damaged").exists());
    }
}
