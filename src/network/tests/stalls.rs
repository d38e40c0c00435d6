//! Tests that a node follows its peers, or says why it does not.

use std::net::{TcpListener, TcpStream};
use std::sync::atomic::Ordering;

use quarry_core::primitives::Work;

use super::*;

const MONTH: u32 = 30 * 86_400;

#[test]
fn valid_part_of_a_chain_that_ends_in_the_future_is_fetched_and_the_clock_is_named() {
    let a = Node::with_peers(&[]);
    a.mine(20, 0);
    let last_valid = a.tip();
    a.chain.clock.fetch_add(MONTH.into(), Ordering::Relaxed);
    let late = a.chain.block_with(last_valid, Vec::new(), 0, |block| block.header.time += MONTH);
    a.chain.submit(&late).unwrap();
    a.mine(3, 0);

    let b = Node::with_peers(&[&a]);
    until("the valid part is fetched", || b.tip() == last_valid);
    until("the clock is named", || b.warns("check the clock"));
    assert!(b.network.diagnosis().stuck.is_some_and(|cause| cause.contains("future")));
    assert_eq!(b.peers()[0].score, 0.0);

    b.chain.clock.fetch_add(MONTH.into(), Ordering::Relaxed);
    until("the rest is fetched", || b.tip() == a.tip());
    until("the warning ends", || b.network.warnings().is_empty());
}

#[test]
fn shorter_chain_is_followed_after_both_nodes_invalidate_a_block() {
    let a = Node::with_peers(&[]);
    a.mine(60, 0);
    let b = Node::with_peers(&[&a]);
    until("the first sync ends", || b.tip() == a.tip());
    let invalid = a.chain.reader().hash_at(31).unwrap();
    b.chain.handle().invalidate_block_blocking(invalid).unwrap();
    until("the invalid block is named", || b.warns("invalidateblock"));
    a.chain.handle().invalidate_block_blocking(invalid).unwrap();
    a.mine(16, 1);
    until("the shorter chain is followed", || b.tip() == a.tip());
    until("the warning ends", || b.network.warnings().is_empty());
}

#[test]
fn minimum_chain_work_is_named() {
    let a = Node::with_peers(&[]);
    a.mine(5, 0);
    let b = Node::start(None, |config| {
        config.peers = vec![a.address()];
        config.minimum_work = Work::from_be_bytes([1; 32]);
    });
    until("the flag is named", || b.warns("--minimum-chain-work"));
}

#[test]
fn hub_names_the_key_file_of_two_peers_with_one_identity() {
    let hub = Node::with_peers(&[]);
    // As after a restart, the original knows the hub both by address and by peer ID.
    let original = Node::start(None, |config| {
        config.peers = vec![hub.address().split("/p2p/").next().unwrap().into()];
        config.bootnodes = vec![hub.address()];
    });
    until("the original connects", || hub.has_exactly(&[&original]));
    let _copy = Node::start(None, |config| {
        config.identity_file = original.dir.path().join("node.key");
        config.peers = vec![hub.address()];
    });
    until("the key file is named", || hub.warns("node.key"));
}

#[test]
fn peer_that_moves_soon_after_it_has_connected_is_no_duplicate() {
    let hub = Node::with_peers(&[]);
    let port: u16 = hub.address().split('/').nth(4).unwrap().parse().unwrap();
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let before =
        Node::start(None, |config| config.peers = vec![proxy.local_addr().unwrap().to_string()]);
    // The hub's end stays open when the peer has gone, as it does after a move.
    let sockets = [proxy.accept().unwrap().0, TcpStream::connect(("127.0.0.1", port)).unwrap()];
    for (from, to) in [(0, 1), (1, 0)] {
        let [mut from, mut to] = [from, to].map(|at| sockets[at].try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    }
    until("the peer has identified itself", || {
        hub.network.status().borrow().metrics.addresses == 1
    });
    drop(before.runtime);
    let after = Node::start(None, |config| {
        config.identity_file = before.dir.path().join("node.key");
        config.peers = vec![hub.address()];
    });
    until("the peer is back", || after.has_exactly(&[&hub]));
    for _ in 0..120 {
        assert!(!hub.warns("node.key"));
        sleep(ms(100));
    }
}

#[test]
fn own_address_is_dropped_as_a_peer() {
    let node = Node::with_peers(&[]);
    let address = node.address();
    let (without_id, _) = address.split_once("/p2p/").unwrap();
    for address in [without_id, &address] {
        node.runtime.block_on(node.network.add_peer(address)).unwrap();
    }
    until("both entries are dropped", || {
        node.runtime.block_on(node.network.added_peers()).is_empty()
    });
    until("no peer is awaited", || node.network.diagnosis().has_only_itself);
    assert!(node.network.warnings().is_empty());
}

#[test]
fn unreachable_peer_is_reported_with_its_real_cause() {
    let cause = |address: std::net::SocketAddr| {
        let node = Node::start(None, |config| config.peers = vec![address.to_string()]);
        until("the failure is reported", || node.warns("cannot be reached"));
        node.network.diagnosis().alone.unwrap()
    };
    // The port stays ours, but nothing listens on it.
    let bound = tokio::net::TcpSocket::new_v4().unwrap();
    bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let refused = cause(bound.local_addr().unwrap());
    assert!(refused.ends_with("(Connection refused)"), "{refused}");

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let silent = cause(address);
    let expected = "the handshake failed: timed out after 5s; the node may be down";
    assert!(silent.contains(expected), "{silent}");

    std::thread::spawn(move || listener.incoming().for_each(drop));
    let closed = cause(address);
    assert!(closed.contains("--network-key-file"), "{closed}");
}

#[test]
fn isolation_that_the_user_has_chosen_is_explained_but_no_warning() {
    let node = Node::with_peers(&[]);
    let cause = || node.network.diagnosis().alone.unwrap_or_default();
    until("the lack of peers is explained", || cause().contains("--peer"));
    assert!(node.network.warnings().is_empty());
    node.allow(&[]);
    until("the list is named", || cause().contains("allowed peers"));
    assert!(node.network.warnings().is_empty());
    node.runtime.block_on(node.network.set_active(false));
    until("the method is named", || cause().contains("setnetworkactive"));
    assert!(node.network.warnings().is_empty());
}

#[test]
fn nodes_that_dial_each_other_at_once_connect() {
    let [a, b] = [(); 2].map(|()| Node::isolated());
    for _ in 0..5 {
        a.allow(&[b.address()]);
        b.allow(&[a.address()]);
        until("they connect", || a.has_exactly(&[&b]) && b.has_exactly(&[&a]));
        let listen_port = a.address().split("/p2p/").next().unwrap().to_owned();
        // The first condition can be met by the previous round's connection, which is closing.
        until("b lists a", || {
            b.peers().pop().is_some_and(|seen| {
                assert!(
                    !seen.inbound || seen.address != listen_port,
                    "a dialed from its listen port"
                );
                true
            })
        });
        a.allow(&[]);
        b.allow(&[]);
    }
}

#[test]
fn peer_heights_follow_each_block_in_both_directions() {
    let a = Node::with_peers(&[]);
    let b = Node::with_peers(&[&a]);
    until("they connect", || a.has_exactly(&[&b]) && b.has_exactly(&[&a]));
    // Regular polls alone, one per 30 s, would exceed the timeout.
    let start = Instant::now();
    for height in 1..=8 {
        a.mine(1, 0);
        let knows = |node: &Node| node.peers().iter().any(|peer| peer.height == height);
        until("both know the other's height", || knows(&a) && knows(&b));
    }
    assert!(start.elapsed() < TIMEOUT);
}

#[test]
fn bans_follow_the_mock_clock() {
    let a = Node::with_peers(&[]);
    let b = Node::with_peers(&[]);
    let now = a.chain.clock.load(Ordering::Relaxed);
    let target = BanTarget::Peer(b.id().parse().unwrap());
    assert!(a.runtime.block_on(a.network.ban(target, now + 100)));
    let bans = || a.runtime.block_on(a.network.bans());
    assert_eq!((bans()[0].created, bans()[0].until), (now, now + 100));
    b.runtime.block_on(b.network.add_peer(&a.address())).unwrap();
    until("the ban keeps the peer out", || {
        b.network.warnings().len() == 1 && b.warns("closes the connection")
    });
    assert!(a.peers().is_empty());

    a.chain.clock.store(now + 101, Ordering::Relaxed);
    assert!(bans().is_empty());
    a.chain.clock.store(now, Ordering::Relaxed);
    assert!(bans().is_empty(), "setting the clock back does not revive a ban");
    until("the peer connects", || a.has_exactly(&[&b]));
}

#[test]
fn both_nodes_report_the_offset_of_a_wrong_clock_until_it_is_corrected() {
    let fast = Node::with_peers(&[]);
    fast.chain.clock.fetch_add(MONTH.into(), Ordering::Relaxed);
    let late = fast.chain.block_with(fast.tip(), Vec::new(), 0, |block| block.header.time += MONTH);
    fast.chain.submit(&late).unwrap();
    let right = Node::with_peers(&[&fast]);
    until("both warn", || {
        fast.warns("clock is 30 d 0 h ahead of that of the peer at 127.0.0.1")
            && right.warns("clock is 30 d 0 h behind that of the peer at 127.0.0.1")
    });
    fast.chain.clock.fetch_sub(MONTH.into(), Ordering::Relaxed);
    until("the advice changes", || {
        !fast.warns("ahead of") && fast.warns(&format!("invalidateblock {}", late.hash()))
    });
}

#[test]
fn recent_blocks_are_downloaded_in_batches() {
    const BLOCKS: u32 = 600;
    let a = Node::with_peers(&[]);
    a.mine(BLOCKS, 0);
    let chain = TestChain::new();
    chain.clock.store(a.chain.reader().tip().header.time.into(), Ordering::Relaxed);
    let b = Node::over(chain, None, |config| config.peers = vec![a.address()]);
    until("the sync ends", || b.tip() == a.tip());
    // In unit tests, a batch has three blocks.
    let changes = b.chain.reader().tip_change_count();
    assert!(changes < (BLOCKS / 2).into(), "{changes}");
}

#[test]
fn download_of_a_long_fork_names_the_peer_and_the_blocks_at_stake() {
    let [a, b] = [(); 2].map(|()| Node::with_peers(&[]));
    a.mine(300, 1);
    b.mine(299, 2);
    a.shape("*,bandwidth=80kbit");
    b.runtime.block_on(b.network.add_peer(&a.address())).unwrap();
    until("the loser warns", || b.warns("from 127.0.0.1:") && b.warns("is replacing 299 blocks"));
    assert!(b.warns("the chains differ after block 0"), "the chains share only the genesis block");
    assert!(b.network.sync_progress(b.chain.reader()).pauses_mining());
    a.network.set_links(Vec::new(), None).unwrap();
    until("the warning ends", || b.tip() == a.tip() && !b.warns("is replacing"));
}

#[test]
fn wait_at_the_start_ends_if_the_peer_is_absent_or_the_node_has_a_chain() {
    let closed = Node::isolated();
    let rejected = Node::with_peers(&[&closed]);
    rejected.mine(1, 0);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let alone =
        Node::start(None, |config| config.peers = vec![silent.local_addr().unwrap().to_string()]);
    for node in [rejected, alone] {
        until("the wait ends", || !node.network.sync_progress(node.chain.reader()).connecting);
    }
}

#[test]
fn failure_to_listen_has_a_reason() {
    let (chain, dir) = (TestChain::new(), TempDir::new().unwrap());
    let (mempool, runtime) = (Running::over(&chain), Runtime::new().unwrap());
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = Config::new(dir.path(), vec![taken.local_addr().unwrap()]);
    config.mdns = false;
    let _entered = runtime.enter();
    let (chain, mempool) = (chain.handle().clone(), mempool.handle().clone());
    let started = start(config, chain, mempool, CancellationToken::new());
    let error = started.err().unwrap().to_string();
    assert!(error.ends_with("Address already in use"), "{error}");
}
