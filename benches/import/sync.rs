//! Times initial block download from one local peer.
//!
//! The peer has imported the block file. A run starts a second node of the same program with a new
//! data directory, and ends when that node's chain and indexes have reached the file's last block.
//! Both nodes share the machine's cores.

use std::path::{Path, PathBuf};
use std::time::Instant;

use quarry_chain::storage::Store;
use quarry_core::consensus::ChainSpec;
use tempfile::TempDir;
use test_support::bench::node;
use test_support::harness::{Process, children_cpu, process_cpu};

use crate::bitcoind::Bitcoind;
use crate::run::{Cost, Importer, peak_mib};

const CHAIN: &str = "regtest";

/// The signature hints that a Quarry peer serves.
#[derive(Clone, Copy)]
pub enum Hints {
    /// What its import stored.
    Stored,
    Missing,
    /// Each with one bit flipped.
    Wrong,
}

/// A peer with the full chain. Dropping it kills its process.
pub struct Source {
    program: PathBuf,
    peer: Peer,
    height: u64,
}

enum Peer {
    Quarry { node: Process, address: String, _dir: TempDir },
    Core(Bitcoind),
}

impl Source {
    pub fn quarry(program: &Path, file: &Path, hints: Hints) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        Importer::Quarry(program.to_owned()).run(dir.path(), file);
        match hints {
            Hints::Stored => {}
            Hints::Missing => rewrite_hints(dir.path(), |_| Vec::new()),
            Hints::Wrong => rewrite_hints(dir.path(), |mut hints| {
                hints.chunks_mut(32).for_each(|hint| hint[31] ^= 1);
                hints
            }),
        }
        let node = node::start_program(program, dir.path(), CHAIN, &["--no-mine"]);
        let height = node::wait(|| node::height(dir.path(), CHAIN));
        let address = node::wait(|| {
            let info = node::file(dir.path(), CHAIN)?;
            info["p2p"][0].as_str().map(str::to_owned)
        });
        Self {
            program: program.to_owned(),
            peer: Peer::Quarry { node, address, _dir: dir },
            height,
        }
    }

    pub fn core(program: &Path, file: &Path) -> Self {
        let core = Bitcoind::with_blocks(program, file);
        Self { program: program.to_owned(), height: core.height(), peer: Peer::Core(core) }
    }

    /// Syncs a new node from this peer. The CPU time is that of both nodes.
    pub fn sync(&self) -> Cost {
        let serving = match &self.peer {
            Peer::Quarry { node, .. } => node.pid(),
            Peer::Core(core) => core.process.pid(),
        };
        let cpu = || children_cpu() + process_cpu(serving);
        let (cpu_before, start) = (cpu(), Instant::now());
        let finish = |node: &Process| (start.elapsed(), peak_mib(node));
        let (wall, peak) = match &self.peer {
            Peer::Quarry { address, .. } => {
                let dir = TempDir::new().expect("a temporary directory");
                let flags = ["--peer", address, "--no-mine"];
                let node = node::start_program(&self.program, dir.path(), CHAIN, &flags);
                // The indexes are written in the same batch as the tip.
                node::wait(|| node::height(dir.path(), CHAIN).filter(|at| *at == self.height));
                finish(&node)
            }
            Peer::Core(peer) => {
                let core = Bitcoind::start(&self.program, &format!("-connect={}", peer.address));
                core.wait_for_index(self.height);
                finish(&core.process)
            }
        };
        Cost { wall: wall.as_secs_f64(), cpu: cpu() - cpu_before, peak: peak.unwrap_or_default() }
    }
}

fn rewrite_hints(datadir: &Path, change: fn(Vec<u8>) -> Vec<u8>) {
    let spec = ChainSpec::regtest();
    let path = datadir.join(CHAIN).join("db");
    let store = Store::open(&path, &spec.chain_id(), &spec.to_toml()).expect("the database opens");
    let changed = store.rewrite_hints(change).expect("the write succeeds");
    assert!(changed > 0, "the import stored no hints");
}
