//! Tests of the limits on all inbound connections together.

use std::io::Read;
use std::net::TcpStream;

use super::*;
use crate::discovery::{socket_text, strip_peer_id};
use crate::handle::Command;
use crate::{Invitation, fetch_spec};

#[test]
fn first_attempt_to_join_succeeds_beside_200_idle_connections() {
    let node = Node::with_peers(&[]);
    let address = strip_peer_id(&node.address().parse().unwrap());
    let socket = socket_text(&address).unwrap();
    let idle: Vec<_> = (0..200).map(|_| TcpStream::connect(&socket).unwrap()).collect();
    let spec = node.chain.reader().spec();
    let invitation = Invitation::new(spec.chain_id(), &address).unwrap();
    assert_eq!(node.runtime.block_on(fetch_spec(&invitation, None)).unwrap().spec, **spec);
    for mut dropped in &idle[..168] {
        dropped.set_nonblocking(true).unwrap();
        assert_eq!(dropped.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn side_block_beyond_the_quota_leaves_no_header_until_its_branch_leads() {
    let node = Node::with_peers(&[]);
    let miner = Node::with_peers(&[&node]);
    let is_subscribed = || miner.network.status().borrow().metrics.mesh_blocks == 1;
    until("gossip flows", is_subscribed);
    miner.mine(1, 0);
    until("the node follows", || node.tip() == miner.tip());
    let mine_sibling = |salt| {
        miner.chain.handle().invalidate_block_blocking(miner.tip()).unwrap();
        miner.mine(1, salt);
    };
    let has_sibling = || node.chain.reader().header_info(&miner.tip()).is_some();
    mine_sibling(1);
    until("a side block is stored", has_sibling);

    node.network.commands.try_send(Command::ExhaustSideBlocks).unwrap();
    assert!(node.has_exactly(&[&miner]));
    mine_sibling(2);
    // A status follows the gossip of its block.
    until("the status has arrived", || node.peers()[0].best_hash == miner.tip());
    assert!(!has_sibling());
    miner.mine(1, 2);
    until("the node follows", || node.tip() == miner.tip());
}
