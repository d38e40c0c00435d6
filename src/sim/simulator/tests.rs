//! The work that the simulator's shortcuts save.

use std::time::Duration;

use quarry_core::consensus::ChainSpec;
use tokio_util::sync::CancellationToken;

use super::{Options, Shortcuts, Simulator};
use crate::model::backend::{Backend, Update};
use crate::model::chain::Retargeting;
use crate::model::chain_event::ChainEvent;
use crate::model::config::{BackendKind, LabConfig, LabNodeConfig, Model};
use crate::model::names::default_name;
use crate::model::topology::Topology;
use crate::model::values::LinkShape;

/// Simulates 20,000 blocks on 50 nodes. Returns the number of tips that were reported one by one,
/// and the most blocks that were not final.
fn work(shortcuts: Shortcuts) -> (usize, usize) {
    const BLOCKS: usize = 20_000;
    let node = |number| LabNodeConfig { name: default_name(number), share: 0.02 };
    let config = LabConfig {
        backend: BackendKind::Simulator,
        model: Model::default(),
        nodes: (1..=50).map(node).collect(),
        groups: Vec::new(),
        topology: Topology::Random(4),
        link: LinkShape { latency: Duration::from_millis(100), ..LinkShape::default() },
        links: Vec::new(),
        placement: None,
        chain: ChainSpec::dev(),
        retargeting: Retargeting::None,
        block_time: Some(Duration::from_secs(600)),
        mining: true,
        traffic: 0.0,
        seed: 1,
        topology_seed: 1,
        allow_disconnected: false,
    };
    let options = Options {
        expected_blocks: BLOCKS as u64,
        sampled_arrivals: 0,
        max_blocks: u64::MAX,
        attackers: Vec::new(),
        writes_records: false,
        shortcuts,
        finds: None,
        stop: CancellationToken::new(),
    };
    let mut simulator = Simulator::new(&config, options).unwrap();
    let (mut found, mut tips, mut last_final, mut kept) = (0, 0, 0, 0);
    while found < BLOCKS {
        match simulator.next(f64::INFINITY).unwrap() {
            Update::Chain(ChainEvent::Found { .. }) => found += 1,
            Update::Chain(ChainEvent::Tip { .. }) => tips += 1,
            Update::Chain(ChainEvent::Final { block }) => last_final = block,
            _ => {}
        }
        kept = usize::max(kept, found - last_final);
    }
    (tips, kept)
}

#[test]
fn shortcuts_skip_most_arrivals_and_keep_few_blocks() {
    let (tips, kept) = work(Shortcuts::ALL);
    assert!(tips < 40_000 && kept < 1_000, "{tips} tips, {kept} blocks");
    let (tips, kept) =
        work(Shortcuts { skip_propagation: false, drop_final_blocks: false, ..Shortcuts::ALL });
    assert!(tips > 990_000 && kept == 20_000, "{tips} tips, {kept} blocks");
}
