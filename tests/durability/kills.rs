//! Repeated SIGKILL in every phase of operation (scenario D1) and during recovery (D2). After each
//! kill, Quarry must recover unattended, with a UTXO set that matches its blocks and without losing
//! acknowledged writes.
//!
//! Kills are timed by external observations, plus random jitter: an in-flight request, a growing
//! write-ahead log (WAL), the database being opened, or the wallet's temporary file.

use std::thread::sleep;
use std::time::Duration;

use quarry_rpc::NodeFile;
use test_support::rng::Rng;

use crate::coverage::{Coverage, Hit, Phase};
use crate::fixtures::{OLD_BLOCKS, old_chain, wallet_template};
use crate::kills_wallet::WalletFixture;
use crate::support::{DataDir, Quarry, Tip, hash_at, setting, tip, watch_for};
use crate::work::{Job, Workload};

/// Default number of kills; override with `QUARRY_TEST_KILLS`.
const KILLS: u64 = 72;
/// Number of consecutive recoveries to kill.
const CONSECUTIVE_KILLS: u64 = 12;
/// The phases that kills target in turn. Recoveries are killed in between.
const PHASES: [Phase; 8] = [
    Phase::Connect,
    Phase::Disconnect,
    Phase::Reorg,
    Phase::Sync,
    Phase::Import,
    Phase::Wallet,
    Phase::Send,
    Phase::StartUp,
];
/// Maximum time that the workload runs before a kill.
const WORK: Duration = Duration::from_millis(30);
/// Timeout for the connect workload to reach a block write. Its addresses and transactions write
/// only to the wallet file.
const PREPARATION: Duration = Duration::from_secs(2);
/// Approximate duration of an fsync.
const SYNC_TIME: Duration = Duration::from_micros(2_500);
/// Maximum startup time on an idle machine.
const START_TIME: Duration = Duration::from_millis(70);
/// Limit on total rounds while retrying phases that no kill has hit yet.
const MORE_ROUNDS: u64 = 24;
/// Rounds after which the data directory is replaced, to keep the chain short.
const ROUNDS_PER_DATADIR: u64 = 40;
/// Maximum WAL size at which a node in initial block download is killed.
const MAX_IBD_WAL_BYTES: u64 = 500_000;

/// Covers scenario D1.
#[test]
fn random_kills_lose_no_acknowledged_write() {
    let kills = setting("QUARRY_TEST_KILLS", KILLS);
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0x5eed));
    let mut coverage = Coverage::default();
    let mut online = Online::new();
    let mut sync = InitialSync::sync();
    let mut import = InitialSync::import();
    let mut wallet = WalletFixture::new();
    let mut phases = PHASES.to_vec();
    phases.push(Phase::Recovery);
    let mut round = 0;
    while coverage.kills() < kills || (round < MORE_ROUNDS && coverage.gap(&phases).is_some()) {
        for phase in PHASES {
            match phase {
                Phase::Sync => sync.kill(&mut random, &mut coverage),
                Phase::Import => import.kill(&mut random, &mut coverage),
                Phase::Wallet => wallet.kill_change(&mut random, &mut coverage),
                Phase::Send => wallet.kill_send(&mut random, &mut coverage),
                phase => online.kill(phase, &mut random, &mut coverage),
            }
        }
        round += 1;
        if round % ROUNDS_PER_DATADIR == 0 {
            online = Online::new();
            wallet = WalletFixture::new();
        }
    }
    eprintln!("{coverage}");
    assert_eq!(coverage.gap(&phases), None, "{coverage}");
}

/// D2: after a kill under load, several consecutive startups are killed before they complete. The
/// next startup must still recover.
///
/// Covers scenario D2.
#[test]
fn recovers_from_repeated_kills_during_recovery() {
    let rows = setting("QUARRY_TEST_KILLS", KILLS) / CONSECUTIVE_KILLS;
    let mut random = Rng::new(setting("QUARRY_TEST_SEED", 0xd02));
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let (mut killed, mut longest, mut written) = (0, 0, 0);
    for _ in 0..rows.max(3) {
        let mut node = datadir.up(&[]);
        let client = node.client();
        let work = Workload::begin(client, &datadir, Job::Toggle(8));
        watch_for(WORK, || work.is_writing());
        assert!(node.kill(), "the node ended before it was killed");
        let progress = work.end();
        let mut in_a_row = 0;
        for _ in 0..CONSECUTIVE_KILLS {
            match kill_start(&datadir, &mut random) {
                // This startup completed before the kill, which ends the streak.
                Hit::Missed => in_a_row = 0,
                hit => {
                    killed += 1;
                    in_a_row += 1;
                    written += u64::from(hit == Hit::MidWrite);
                }
            }
            longest = longest.max(in_a_row);
        }
        let found = datadir.assert_consistent("after consecutive kills during recovery");
        progress.assert_allows(&found);
    }
    eprintln!(
        "killed {killed} recoveries, up to {longest} in a row, {written} after writing an SST file"
    );
    assert!(longest >= 3, "at most {longest} recoveries in a row were killed");
}

/// With probability 1/2, kills one to three consecutive recoveries.
pub fn kill_recoveries(datadir: &DataDir, random: &mut Rng, coverage: &mut Coverage) {
    if random.one_in(2) {
        for _ in 0..=random.below(3) {
            let hit = kill_start(datadir, random);
            coverage.count(Phase::Recovery, hit);
        }
    }
}

/// Starts a node and kills it between opening its database and serving RPC.
fn kill_start(datadir: &DataDir, random: &mut Rng) -> Hit {
    let (open_id, files) = (datadir.open_id(), datadir.sst_files());
    let mut node = datadir.up(&[]);
    watch_for(Duration::from_secs(20), || {
        datadir.open_id() != open_id || node.exit_status().is_some()
    });
    if random.one_in(2) {
        // Wait for the WAL to be flushed to an SST file, or for a compaction.
        watch_for(START_TIME / 2, || datadir.sst_files() > files);
        sleep(random.moment(SYNC_TIME));
    } else {
        sleep(random.moment(START_TIME / 2));
    }
    let answered = node.is_up();
    let written = datadir.sst_files() != files;
    assert!(node.kill(), "the node ended before it was killed");
    match (answered, written) {
        (true, _) => Hit::Missed,
        (false, true) => Hit::MidWrite,
        (false, false) => Hit::InFlight,
    }
}

/// Kills a running node while it connects and disconnects blocks.
struct Online {
    datadir: DataDir,
    /// The tip after the last recovery; `None` before the first.
    known: Option<Tip>,
    addresses: Vec<String>,
}

impl Online {
    fn new() -> Self {
        Self {
            datadir: DataDir::copy_of(&wallet_template().datadir.path),
            known: None,
            addresses: Vec::new(),
        }
    }

    fn kill(&mut self, phase: Phase, random: &mut Rng, coverage: &mut Coverage) {
        if phase == Phase::StartUp {
            let hit = kill_start(&self.datadir, random);
            coverage.count(phase, hit);
        } else {
            self.kill_at_work(phase, random, coverage);
        }
        if phase == Phase::StartUp {
            kill_recoveries(&self.datadir, random, coverage);
            let found = self.datadir.assert_consistent("after a kill during start-up");
            assert!(self.known.as_ref().is_none_or(|known| *known == found));
        }
    }

    fn kill_at_work(&mut self, phase: Phase, random: &mut Rng, coverage: &mut Coverage) {
        let mut node = self.datadir.up(&[]);
        let client = node.client();
        if let Some(known) = &self.known {
            assert_eq!(hash_at(&client, known.height).as_ref(), Some(&known.hash));
        }
        let job = match phase {
            Phase::Disconnect => Job::Disconnect,
            Phase::Reorg => Job::Toggle(2 + random.below(12)),
            _ => Job::Connect,
        };
        let work = Workload::begin(client, &self.datadir, job);
        // The disconnect workload finishes quickly.
        let (limit, timeout) = match phase {
            Phase::Disconnect => (WORK / 6, WORK),
            Phase::Connect => (WORK, PREPARATION),
            _ => (WORK, WORK),
        };
        sleep(random.moment(limit));
        if !random.one_in(3) {
            watch_for(timeout, || work.is_writing());
            if !random.one_in(3) {
                sleep(random.moment(SYNC_TIME));
            }
        }
        assert!(node.kill(), "the node ended before it was killed");
        let progress = work.end();
        let hit = match &progress.in_flight {
            None => Hit::Missed,
            Some(request) if self.datadir.wal_bytes() > request.wal_bytes => Hit::MidWrite,
            Some(_) => Hit::InFlight,
        };
        coverage.count(phase, hit);
        kill_recoveries(&self.datadir, random, coverage);
        let found = self.datadir.assert_consistent("after a kill under load");
        progress.assert_allows(&found);
        if found == progress.acknowledged && hit != Hit::Missed {
            coverage.undone();
        }
        self.addresses.extend_from_slice(&progress.addresses);
        let listed = self.datadir.ok(&["list-addresses"]);
        for address in &self.addresses {
            assert!(listed.contains(address.as_str()), "the revealed address {address} was lost");
        }
        self.known = Some(found);
    }
}

/// Kills a node that syncs the old chain from a peer or a block file. Starts over once it is
/// synced.
struct InitialSync {
    datadir: DataDir,
    phase: Phase,
    peer: Option<Peer>,
    height: u64,
}

/// A node that serves the old chain.
struct Peer {
    address: String,
    _running: (Quarry, DataDir),
}

impl InitialSync {
    fn import() -> Self {
        Self { datadir: DataDir::new(), phase: Phase::Import, peer: None, height: 0 }
    }

    fn sync() -> Self {
        let (process, datadir) = old_chain().datadir.copy_started();
        let file = NodeFile::read(&datadir.network()).expect("node.json");
        let address = file.expect("the peer runs").p2p[0].clone();
        Self {
            datadir: DataDir::new(),
            phase: Phase::Sync,
            peer: Some(Peer { address, _running: (process, datadir) }),
            height: 0,
        }
    }

    fn kill(&mut self, random: &mut Rng, coverage: &mut Coverage) {
        let mut process = match &self.peer {
            Some(peer) => self.datadir.up(&["--peer", &peer.address]),
            None => {
                let file = old_chain().file.display().to_string();
                self.datadir.start(&[], &["import-blocks", &file])
            }
        };
        // Kill soon after the first WAL write half of the time, otherwise at a random WAL size.
        let (bytes, later) = match random.one_in(2) {
            true => (0, WORK * 2),
            false => (random.below(MAX_IBD_WAL_BYTES), SYNC_TIME),
        };
        let open_id = self.datadir.open_id();
        let mut acknowledged = 0;
        watch_for(Duration::from_secs(20), || {
            self.datadir.open_id() != open_id || process.exit_status().is_some()
        });
        watch_for(Duration::from_millis(1_500), || {
            let enough = self.datadir.wal_bytes() > bytes;
            enough || process.exit_status().is_some()
        });
        if process.is_up() && random.one_in(2) {
            acknowledged = process.try_client().map_or(0, |client| tip(&client).height);
        }
        sleep(random.moment(later));
        let written = self.datadir.wal_bytes() > 0;
        let alive = process.kill();
        kill_recoveries(&self.datadir, random, coverage);
        let found = self.datadir.assert_consistent("after a kill during IBD");
        assert!(
            found.height >= acknowledged.max(self.height),
            "height {acknowledged} was acknowledged and {} was stored, but now it is {}",
            self.height,
            found.height
        );
        let last = u64::from(OLD_BLOCKS) - 1;
        // Blocks are buffered in memory and written in batches, so the height may not have
        // advanced.
        let hit = match alive && written && found.height < last {
            true if found.height > self.height => Hit::MidWrite,
            true => Hit::InFlight,
            false => Hit::Missed,
        };
        coverage.count(self.phase, hit);
        self.height = found.height;
        if found.height == last {
            self.datadir.reset(None);
            self.height = 0;
        }
    }
}
