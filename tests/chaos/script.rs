//! Writes steps as shell commands, with the functions of `prelude.sh`.
//!
//! A step saves a txid or block hash that a later step needs in the file `$D/stepNUMBER`. A
//! variable would not outlast a step that runs in the background.

use std::collections::BTreeSet;

use crate::layout::Layout;
use crate::plan::STOCK_COINS;
use crate::step::{Removal, Step};
use crate::topology::{Family, Link, NodeId, Peering, Topology, link};

pub const PRELUDE: &str = include_str!("prelude.sh");

/// Peers with which a node's LAN counts as formed. The smallest LAN has six nodes.
const LAN_PEERS: usize = 5;

/// The name of the file in which a step saves its result.
pub fn result_file(number: usize) -> String {
    format!("step{number}")
}

/// Returns the commands that start, connect and fund the nodes.
pub fn setup(layout: &Layout) -> Vec<String> {
    let topology = &layout.topology;
    let start = |node| format!("q {node} create-wallet && {}", up(layout, node));
    let mut commands: Vec<_> = topology.nodes().map(start).collect();
    match topology.family {
        Family::Small => {}
        Family::Star => commands.push(format!("ban_leaves {}", topology.size)),
        Family::Large => commands.insert(0, firewall(topology)),
    }
    commands.extend(topology.nodes().flat_map(|node| connect(layout, node)));
    if let Some((low, high)) = topology.bridge() {
        // The bridge opens last, as after an outage.
        let bridge = add_node(high, low, "add");
        commands.retain(|command| *command != bridge);
        commands.extend([low, high].map(|end| format!("await_peers {end} {LAN_PEERS}")));
        commands.push(bridge);
    }
    commands.push(format!("fund {} {STOCK_COINS}", topology.size));
    // Leave blocks above the funding for the first reorgs and invalidations.
    commands.push(mine(1, 20));
    commands
}

/// Returns a step's command line. `layout` is the state after the step.
pub fn command(layout: &Layout, number: usize, step: &Step) -> String {
    let file = |number| format!("$D/{}", result_file(number));
    let result = file(number);
    let commands = match *step {
        Step::Burst { node, blocks } => vec![mine(node, blocks)],
        Step::Payment { node, recipient, fee_rate, has_lock_time } => {
            let options = if has_lock_time { "" } else { r#""locktime": 0"# };
            vec![format!("pay {node} {recipient} 0.1 {fee_rate} '{{{options}}}' >{result}")]
        }
        Step::Replacement { node, of, fee_rate } => vec![format!(
            r#"q {node} rpc bumpfee "$(<{})" '{{"fee_rate": {fee_rate}}}' | field txid | grep . >{result}"#,
            file(of)
        )],
        Step::LargeBlock { node, first_coin, transactions, is_broadcast } => {
            let large = format!("large {node} {first_coin} {transactions}");
            if is_broadcast {
                vec![format!("{large} | broadcast {node}"), mine(node, 1)]
            } else {
                vec![format!("{large} | confirm {node}")]
            }
        }
        Step::LargePayment { node, coin } => vec![format!("pay_large {node} {coin}")],
        Step::QuickBlocks { miner, payer, coin } => {
            let links = layout.topology.peers(miner).count();
            vec![format!("quick_blocks {miner} {links} {payer} {coin}")]
        }
        Step::Reorg { node, depth, removal } => {
            let reorg = format!("q {node} reorg $(depth {node} {depth})");
            let flag = removal.map(|removal| match removal {
                Removal::Drop => "--drop",
                Removal::DoubleSpend => "--double-spend",
            });
            match flag {
                None => vec![reorg],
                Some(flag) => vec![
                    format!("pay {node} {node} 0.1 1 '{{}}' >{result}"),
                    mine(node, 1),
                    format!("{reorg} {flag} $(<{result})"),
                ],
            }
        }
        Step::Invalidate { node, depth } => vec![
            format!("block {node} {depth} >{result}"),
            format!("q {node} rpc invalidateblock $(<{result})"),
        ],
        Step::Reconsider { node, of } => {
            vec![format!("q {node} rpc reconsiderblock $(<{})", file(of))]
        }
        Step::Cut(ref links) | Step::Heal(ref links) => {
            ends(layout, links).map(|node| allow(layout, node)).collect()
        }
        Step::Isolate(node) => vec![format!("q {node} rpc setnetworkactive false")],
        Step::Rejoin(node) => vec![format!("q {node} rpc setnetworkactive true")],
        Step::Shape(ref links, _) | Step::Unshape(ref links) => {
            let ends = ends(layout, links);
            ends.map(|node| set_links(layout, node)).collect()
        }
        Step::MockTime { ref nodes, .. } => {
            let running = nodes.iter().filter(|node| layout.is_running(**node));
            running.map(|node| set_clock(layout, *node)).collect()
        }
        Step::Stop(node) => [vec![stop(node)], update_dialers(layout, node, "remove")].concat(),
        Step::Kill(node) => {
            let kill = format!("kill -KILL ${{PID[{node}]}} && ! wait ${{PID[{node}]}}");
            [vec![kill], update_dialers(layout, node, "remove")].concat()
        }
        Step::Start(node) => restart(layout, node),
    };
    if commands.is_empty() {
        // The step concerns only stopped nodes, and takes effect when they start.
        return "true".to_owned();
    }
    commands.join(" && ")
}

/// Returns a command that stops a node, and fails unless the node exits successfully.
pub fn stop(node: NodeId) -> String {
    format!("q {node} stop && wait ${{PID[{node}]}}")
}

fn firewall(topology: &Topology) -> String {
    let pairs = |node| {
        let reached =
            topology.nodes().filter(move |peer| *peer != node && topology.reaches(node, *peer));
        reached.map(move |peer| format!(" {node}:{peer}"))
    };
    format!("firewall{}", topology.nodes().flat_map(pairs).collect::<String>())
}

fn mine(node: NodeId, blocks: usize) -> String {
    format!("q {node} mine {blocks} --address $MINER >/dev/null")
}

fn up(layout: &Layout, node: NodeId) -> String {
    match layout.topology.peering {
        Peering::Allowed => format!("up {node} --allow-peer none"),
        Peering::Ordinary => format!("up {node}"),
    }
}

/// Starts a node with the clock and the link shapes that it had, and gives its peers its new port.
fn restart(layout: &Layout, node: NodeId) -> Vec<String> {
    let mut commands = vec![up(layout, node)];
    if layout.clocks[&node] != 0 {
        commands.push(set_clock(layout, node));
    }
    if layout.shapes.keys().any(|(a, b)| [*a, *b].contains(&node)) {
        commands.push(set_links(layout, node));
    }
    commands.extend(connect(layout, node));
    commands.extend(match layout.topology.peering {
        Peering::Allowed => dialers(layout, node).map(|peer| allow(layout, peer)).collect(),
        Peering::Ordinary => update_dialers(layout, node, "add"),
    });
    commands
}

/// Gives a node that has just started its peers.
fn connect(layout: &Layout, node: NodeId) -> Vec<String> {
    let topology = &layout.topology;
    if topology.peering == Peering::Allowed {
        return vec![allow(layout, node)];
    }
    let peers = topology.peers(node);
    let dialed = peers.filter(|peer| topology.dials(node, *peer) && layout.is_running(*peer));
    dialed.map(|peer| add_node(node, peer, "add")).collect()
}

/// The running nodes that dial `node`.
fn dialers(layout: &Layout, node: NodeId) -> impl Iterator<Item = NodeId> {
    let peers = layout.topology.peers(node);
    peers.filter(move |peer| layout.topology.dials(*peer, node) && layout.is_running(*peer))
}

/// Adds or removes `node` as a manual peer of the ordinary nodes that dial it.
fn update_dialers(layout: &Layout, node: NodeId, action: &str) -> Vec<String> {
    let ordinary = dialers(layout, node).filter(|_| layout.topology.peering == Peering::Ordinary);
    ordinary.map(|peer| add_node(peer, node, action)).collect()
}

fn add_node(node: NodeId, peer: NodeId, action: &str) -> String {
    format!("q {node} rpc addnode ${{ADDR[{peer}]}} {action}")
}

fn allow(layout: &Layout, node: NodeId) -> String {
    let mut command = format!("allow {node}");
    for peer in layout.topology.peers(node) {
        if !layout.cut.contains(&link(node, peer)) {
            let dials = layout.topology.dials(node, peer) && layout.is_running(peer);
            command += &format!(" ${{{}[{peer}]}}", if dials { "ADDR" } else { "ID" });
        }
    }
    command
}

fn set_links(layout: &Layout, node: NodeId) -> String {
    let rule = |peer| {
        let shape = layout.shapes.get(&link(node, peer))?;
        Some(format!(
            r#"{{"peer":"'${{ID[{peer}]}}'","latency":{},"jitter":{},"bandwidth":{}}}"#,
            shape.latency.as_millis(),
            shape.jitter.as_millis(),
            shape.bits_per_second
        ))
    };
    let rules: Vec<_> = layout.topology.peers(node).filter_map(rule).collect();
    format!("q {node} rpc setlinks '[{}]'", rules.join(","))
}

fn set_clock(layout: &Layout, node: NodeId) -> String {
    match layout.clocks[&node] {
        0 => format!("q {node} rpc setmocktime 0"),
        offset => format!("q {node} rpc setmocktime $((START{offset:+}))"),
    }
}

/// The running nodes at the ends of `links`.
fn ends(layout: &Layout, links: &[Link]) -> impl Iterator<Item = NodeId> {
    let ends: BTreeSet<_> = links.iter().flat_map(|(low, high)| [*low, *high]).collect();
    ends.into_iter().filter(|node| layout.is_running(*node))
}
