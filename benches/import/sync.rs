//! Measures network overhead by comparing initial block download from two local peers with
//! importing the same blocks.
//!
//! Both peers have imported the file. A sync run starts a third node with a new data directory and
//! times it until its RPC reports the height of the file's last block. All nodes share the
//! machine's cores.

use std::path::Path;
use std::time::Instant;

use tempfile::TempDir;

use crate::node::{self, Running};
use crate::run::{Cost, Importer, children_cpu, peak_mib, process_cpu};

/// The measurements of one Quarry binary.
#[derive(Default)]
pub struct Costs {
    pub imports: Vec<Cost>,
    pub syncs: Vec<Cost>,
    /// CPU seconds that the two peers spent serving each sync.
    pub serving: Vec<f64>,
}

const CHAIN: &str = "regtest";

/// A peer with the full chain. Dropping it kills its process.
struct Source {
    node: Running,
    _dir: TempDir,
    address: String,
    height: u64,
}

impl Source {
    fn new(program: &Path, file: &Path) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        Importer::Quarry(program.to_owned()).run(dir.path(), file);
        let node = node::start_program(program, dir.path(), CHAIN, &["--no-mine"]);
        let height = node::wait(|| node::height(dir.path(), CHAIN));
        let address = node::wait(|| {
            let info = node::file(dir.path(), CHAIN)?;
            info["p2p"][0].as_str().map(str::to_owned)
        });
        Self {
            node,
            _dir: dir,
            address,
            height,
        }
    }
}

/// Alternates imports and syncs for each binary. Each binary syncs from peers that run the same
/// binary.
pub fn measure(programs: &[&Path], file: &Path, runs: usize) -> Vec<Costs> {
    let sources: Vec<_> = programs
        .iter()
        .map(|program| [(); 2].map(|()| Source::new(program, file)))
        .collect();
    let mut all: Vec<Costs> = programs.iter().map(|_| Costs::default()).collect();
    for _ in 0..runs {
        for ((program, sources), costs) in programs.iter().zip(&sources).zip(&mut all) {
            let served = || -> f64 {
                let sources = sources.iter();
                sources.map(|source| process_cpu(source.node.0.id())).sum()
            };
            let dir = TempDir::new().expect("a temporary directory");
            let importer = Importer::Quarry(program.to_path_buf());
            costs.imports.push(importer.run(dir.path(), file));
            let before = served();
            costs.syncs.push(sync_once(program, sources));
            costs.serving.push(served() - before);
        }
    }
    all
}

fn sync_once(program: &Path, sources: &[Source; 2]) -> Cost {
    let dir = TempDir::new().expect("a temporary directory");
    let flags: Vec<&str> = sources
        .iter()
        .flat_map(|source| ["--peer", source.address.as_str()])
        .chain(["--no-mine"])
        .collect();
    let cpu_before = children_cpu();
    let start = Instant::now();
    let node = node::start_program(program, dir.path(), CHAIN, &flags);
    node::wait(|| node::height(dir.path(), CHAIN).filter(|height| *height == sources[0].height));
    let wall = start.elapsed().as_secs_f64();
    let peak = peak_mib(&node.0).unwrap_or_default();
    drop(node);
    Cost {
        wall,
        cpu: children_cpu() - cpu_before,
        peak,
    }
}
