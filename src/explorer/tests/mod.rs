//! Tests of the explorer over a loopback socket, with a chain in a temporary directory.

mod chain;
mod connect;
mod esplora;
mod index;
mod regtest;
mod search;
mod transaction;

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use quarry_chain::testing::{TestChain, coinbase_coin, key_hash, pay};
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{Block, BlockHash, COIN, Script, Transaction};
use quarry_http::serve_browsers;
use quarry_http::testing::{Response, allow_many_connections, exchange, get};
use quarry_mempool::TxSource;
use quarry_mempool::testing::Running;
use quarry_miner::{MinerHandle, MinerTask};
use quarry_network::{ByteCounts, NetworkHandle, NetworkMetrics, NetworkStatus};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Config, ExplorerContext, application, limits};

/// Timeout for events that must happen; generous enough that only a bug reaches it.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

struct Site {
    /// An idle miner, on regtest only.
    miner: Option<(MinerHandle, MinerTask)>,
    mempool: Running,
    chain: TestChain,
    address: SocketAddr,
    stop: CancellationToken,
    runtime: Runtime,
    server: Option<JoinHandle<()>>,
}

impl Site {
    fn new() -> Self {
        Self::with_network(None)
    }

    fn with_network(network: Option<NetworkHandle>) -> Self {
        Self::start(TestChain::new(), network, Config::default())
    }

    fn with_config(config: Config) -> Self {
        Self::start(TestChain::new(), None, config)
    }

    fn start(chain: TestChain, network: Option<NetworkHandle>, config: Config) -> Self {
        Self::start_after(std::future::ready(()), chain, network, config)
    }

    /// Serves requests at once, but starts the background work only when `signal` completes.
    fn start_after(
        signal: impl Future<Output = ()> + Send + 'static,
        chain: TestChain,
        network: Option<NetworkHandle>,
        config: Config,
    ) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let mempool = Running::over(&chain);
        let stop = CancellationToken::new();
        let miner = chain.reader().spec().is_regtest().then(|| {
            let (handle, mempool) = (chain.handle().clone(), mempool.handle().clone());
            quarry_miner::spawn(quarry_miner::testing::config(1), handle, mempool, chain.as_clock())
                .expect("the miner starts")
        });
        let context = ExplorerContext {
            chain: chain.handle().clone(),
            mempool: mempool.handle().clone(),
            miner: miner.as_ref().map(|(miner, _)| miner.clone()),
            stratum: None,
            network,
            faucet: None,
            started: Instant::now(),
        };
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let server = {
            let _inside = runtime.enter();
            let (app, background) = application(context, config, stop.clone());
            let serving = serve_browsers("explorer", listener, app, limits(None), stop.clone());
            let stop = stop.clone();
            tokio::spawn(async move {
                stop.run_until_cancelled(signal).await;
                background.await;
                serving.await.expect("the server does not panic");
            })
        };
        Self { miner, mempool, chain, address, stop, runtime, server: Some(server) }
    }

    /// Fetches a page and asserts that it has status 200 and all security headers.
    fn page(&self, path: &str) -> String {
        let response = get(self.address, path);
        assert_eq!(response.status, 200, "{path}: {response:?}");
        assert_safe(&response);
        response.body
    }

    /// Fetches `path` until the index has kept up with the request.
    fn indexed(&self, path: &str) -> Response {
        let begin = Instant::now();
        loop {
            let response = get(self.address, path);
            if !response.body.contains("index is being built") || begin.elapsed() > TEST_TIMEOUT {
                return response;
            }
        }
    }

    /// Returns the HTML of one section of a page.
    fn section(&self, path: &str, id: &str) -> String {
        let page = self.indexed(path).body;
        let rest = page.split_once(&format!(" id=\"{id}\">"));
        let section = rest.and_then(|(_, rest)| rest.split_once("</section>"));
        section.unwrap_or_else(|| panic!("{path} has no section {id}: {page}")).0.to_owned()
    }

    /// Fetches JSON from the Esplora API. Like its clients, retries while the node is busy.
    fn api(&self, path: &str) -> Value {
        let begin = Instant::now();
        loop {
            let response = get(self.address, &format!("/api{path}"));
            if response.status != 503 || begin.elapsed() > TEST_TIMEOUT {
                assert_eq!(response.status, 200, "{path}: {response:?}");
                return serde_json::from_str(&response.body).expect("JSON");
            }
        }
    }

    /// Mines a block on `parent`. `salt` makes otherwise identical blocks differ.
    fn mine_on(&self, parent: BlockHash, transactions: &[&Transaction], salt: u32) -> Block {
        let transactions = transactions.iter().map(|tx| (*tx).clone()).collect();
        let block = self.chain.block_on(parent, transactions, salt);
        self.chain.submit(&block).expect("a valid block");
        block
    }

    /// Mines a block on the tip.
    fn mine(&self, transactions: &[&Transaction]) -> Block {
        self.mine_on(self.chain.reader().tip().hash, transactions, 0)
    }

    /// Adds a transaction to the mempool.
    fn submit(&self, tx: &Transaction) {
        let mempool = self.mempool.handle();
        let result = mempool.submit_blocking(tx.clone(), TxSource::Local);
        result.expect("a valid transaction");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.stop.cancel();
        if let Some(server) = self.server.take() {
            let _ = self.runtime.block_on(server);
        }
        if let Some((miner, task)) = self.miner.take() {
            miner.stop();
            let _ = task.join();
        }
    }
}

/// Removes the tags from HTML.
fn text_of(html: &str) -> String {
    let parts = html.split('<');
    parts.map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect()
}

/// Returns the address of test key `number`.
fn address_of(number: u8) -> String {
    Address::new(key_hash(number), 0x6f).to_string()
}

fn assert_safe(response: &Response) {
    for part in [
        "content-security-policy: default-src 'none'",
        "x-content-type-options: nosniff",
        "referrer-policy: same-origin",
    ] {
        assert!(response.head.contains(part), "{part}: {}", response.head);
    }
    assert!(!response.head.contains("unsafe-inline"));
}

/// ```text
/// 0 - 1 - 2 - 3      3 contains a transaction
///       \ 2'
/// ```
#[test]
fn pages_render_expected_content() {
    let site = Site::new();
    let blocks = site.chain.extend(2);
    let tx = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 20 * COIN), (1, 30 * COIN)]);
    let third = site.chain.block_on(blocks[1].hash(), vec![tx.clone()], 0);
    site.chain.submit(&third).expect("a valid block");
    let side = site.chain.block_on(blocks[0].hash(), Vec::new(), 9);
    site.chain.submit(&side).expect("a valid block");
    let unconfirmed = pay(
        2,
        &[quarry_core::primitives::OutPoint { txid: tx.txid(), vout: 0 }],
        &[(3, 19 * COIN)],
    );
    site.mempool
        .handle()
        .submit_blocking(unconfirmed.clone(), TxSource::Local)
        .expect("a valid transaction");

    let home = site.page("/");
    for part in [
        third.hash().to_string(),
        side.hash().to_string(),
        unconfirmed.txid().to_string(),
        "(stale)".into(),
    ] {
        assert!(home.contains(&part), "{part}");
    }
    assert_eq!(home.matches("&quot;parent&quot;").count(), 5);
    let block = site.page("/block/3");
    assert_eq!(block, site.page(&format!("/block/{}", third.hash())));
    assert!(block.contains(&tx.txid().to_string()));
    assert!(site.page(&format!("/block/{}", side.hash())).contains("on a side branch"));
    let shown = site.page(&format!("/tx/{}", tx.txid()));
    assert!(shown.contains("(1 confirmation)") && shown.contains(">50<") && shown.contains(">20<"));
    let address = Address::new(key_hash(2), 0x6f);
    assert!(shown.contains(&address.to_string()));
    let fee = site.page(&format!("/tx/{}", unconfirmed.txid()));
    assert!(fee.contains("unconfirmed (in the mempool)") && fee.contains("<dt>Fee</dt><dd>1</dd>"));
    let owner = site.page(&format!("/address/{address}"));
    assert!(
        owner.contains("20 in 1 unspent output")
            && owner.contains("Unconfirmed spent")
            && owner.contains(&tx.txid().to_string())
    );
    site.page("/style.css");
    site.page("/live.js");
    site.page("/shared/tree-layout.js");

    for (query, location) in [
        ("3", "/block/3".to_owned()),
        (&third.hash().to_string(), format!("/block/{}", third.hash())),
        (&tx.txid().to_string(), format!("/tx/{}", tx.txid())),
        (&address.to_string(), format!("/address/{address}").to_ascii_lowercase()),
    ] {
        let response = get(site.address, &format!("/search?q={query}"));
        assert!(
            response.status == 303 && response.head.contains(&format!("location: {location}")),
            "{response:?}"
        );
    }
}

/// Covers scenario R9.
#[test]
fn bad_requests_get_error_pages() {
    let site = Site::new();
    for (path, status) in [
        ("/block/1", 404),
        ("/block/-1", 400),
        ("/block/99999999999", 400),
        ("/block/zz", 400),
        ("/block/%ff", 400),
        ("/block/%3Cscript%3E", 400),
        ("/block/..%2f..%2fetc%2fpasswd", 400),
        ("/block/0?page=2", 404),
        ("/block/0?page=0", 404),
        ("/block/0?page=x", 400),
        ("/../../etc/passwd", 404),
        ("/tx/zz", 400),
        (&format!("/tx/{}", "00".repeat(32)), 404),
        ("/address/1111", 400),
        ("/address/mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn?before=x", 400),
        ("/search?q=%22onload%3D", 400),
        ("/nothing", 404),
    ] {
        let response = site.indexed(path);
        assert_eq!(response.status, status, "{path}: {response:?}");
        assert_safe(&response);
        assert!(
            !response.body.contains("<script>") && !response.body.contains("\"onload="),
            "{path}"
        );
    }
    let post = exchange(
        site.address,
        b"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
    );
    assert_eq!(post.status, 405);
    let rebound = exchange(
        site.address,
        b"GET / HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\r\n",
    );
    assert_eq!(rebound.status, 403);
}

/// A miner can put arbitrary bytes in a coinbase; pages must render them as plain text.
///
/// Covers scenario R8.
#[test]
fn hostile_coinbase_text_is_inert() {
    let site = Site::new();
    let hostile = "</script><script>alert(1)</script>\"onload=\u{202e}\0";
    let parent = site.chain.reader().tip().hash;
    let block = site.chain.block_with(parent, Vec::new(), 0, |block| {
        let input = &mut block.transactions[0].inputs[0];
        let script = [input.script_sig.as_bytes(), hostile.as_bytes(), &[0xff, 0xfe]].concat();
        input.script_sig = Script::from(script);
    });
    site.chain.submit(&block).expect("a valid block");
    let coinbase = block.transactions[0].txid();
    for path in ["/".to_owned(), "/block/1".to_owned(), format!("/tx/{coinbase}")] {
        let page = site.page(&path);
        assert!(!page.contains("<script>"), "{path}");
        assert!(!page.contains("\"onload="), "{path}");
        assert!(!page.contains('\u{202e}') && !page.contains('\0'), "{path}");
    }
    assert!(site.page("/block/1").contains("&lt;script&gt;"));
}

#[test]
fn health_and_metrics_endpoints_respond() {
    let site = Site::new();
    site.chain.extend(2);
    assert_eq!(site.page("/healthy"), "healthy\n");
    assert_eq!(site.page("/ready"), "ready\n");
    let metrics = site.page("/metrics");
    for line in [
        "quarry_chain_height 2",
        "quarry_mempool_transactions 0",
        "quarry_chain_reorgs_total 0",
        "quarry_ready 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line}\n{metrics}");
    }
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        let number = line.split_once(' ').map(|(_, value)| value.parse::<f64>());
        assert!(matches!(number, Some(Ok(_))), "{line}");
    }
}

#[test]
fn metrics_include_network_status() {
    let status = NetworkStatus {
        active: true,
        peers: 11,
        inbound: 4,
        listening: Vec::new(),
        external: Vec::new(),
        metrics: NetworkMetrics {
            mesh_blocks: 5,
            mesh_transactions: 6,
            silent_links: 2,
            bans: 3,
            addresses: 40,
            bytes: ByteCounts { received: 1_000, sent: 2_000, ..ByteCounts::default() },
        },
    };
    let (sender, receiver) = watch::channel(status);
    let site = Site::with_network(Some(NetworkHandle::showing(receiver)));
    let has = |line: &str| {
        let metrics = site.page("/metrics");
        assert!(metrics.lines().any(|found| found == line), "{line}\n{metrics}");
    };
    for line in [
        "quarry_network_peers 11",
        "quarry_network_peers_inbound 4",
        "quarry_network_peers_by_direction{direction=\"inbound\"} 4",
        "quarry_network_peers_by_direction{direction=\"outbound\"} 7",
        "quarry_network_mesh_peers{topic=\"blocks\"} 5",
        "quarry_network_mesh_peers{topic=\"txs\"} 6",
        "quarry_network_silent_links_total 2",
        "quarry_network_bans 3",
        "quarry_network_known_peers 40",
        "quarry_network_bytes_total{direction=\"received\"} 1000",
        "quarry_network_bytes_total{direction=\"sent\"} 2000",
    ] {
        has(line);
    }
    sender.send_modify(|status| status.metrics.silent_links = 3);
    has("quarry_network_silent_links_total 3");
}

/// Opens a connection with a read timeout.
fn connect(site: &Site) -> TcpStream {
    let stream = TcpStream::connect(site.address).expect("the server listens");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("a timeout above 0");
    stream
}

/// Reads the event stream up to the first event named `until`.
fn follow(site: &Site, path: &str, headers: &str, until: &str) -> Vec<String> {
    let mut stream = connect(site);
    stream
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n").as_bytes())
        .expect("the server reads");
    let mut lines = Vec::new();
    let begin = Instant::now();
    for line in BufReader::new(stream).lines() {
        let line = line.expect("the event comes in time");
        // Keep-alive comments reset the read timeout, so check the total time too.
        assert!(begin.elapsed() < TEST_TIMEOUT, "timed out waiting for event {until}");
        let is_last = line == format!("event: {until}");
        lines.push(line);
        if is_last {
            break;
        }
    }
    lines
}

#[test]
fn only_local_clients_get_the_address_of_a_peer() {
    let site = Site::new();
    let event = quarry_chain::events::PeerEvent::Connected {
        peer: "p".into(),
        address: "/ip4/192.0.2.9".into(),
        inbound: true,
    };
    site.chain.handle().events().publish(quarry_chain::events::Event::Peer(event));
    site.chain.extend(1);
    for (header, address) in [("", "/ip4/192.0.2.9"), ("Via: proxy\r\n", "")] {
        let lines = follow(&site, "/events?from=0", header, "tip").concat();
        assert!(lines.contains(&format!(r#""address":"{address}""#)), "{lines}");
    }
}

#[test]
fn events_are_numbered_and_can_be_resumed() {
    let site = Site::new();
    let first = site.chain.extend(1)[0].hash().to_string();
    let second = site.chain.extend(1)[0].hash().to_string();
    let all = follow(&site, "/events?from=0", "", "tip");
    assert!(all.iter().any(|line| line.contains("text/event-stream")));
    let ids = |lines: &[String]| -> Vec<(String, u64)> {
        let ids = lines.iter().filter_map(|line| line.strip_prefix("id: "));
        ids.map(|id| {
            let (run, number) = id.split_once('-').expect("run and number");
            (run.to_owned(), number.parse().expect("a number"))
        })
        .collect()
    };
    let all_ids = ids(&all);
    assert!(all_ids[0].1 == 0 && all.iter().any(|line| line.contains(&first)));
    let (run, last) = all_ids.last().expect("two events at least").clone();
    let resume = |id: &str, until: &str| {
        follow(&site, "/events", &format!("Last-Event-ID: {id}\r\n"), until)
    };
    let rest = resume(&format!("{run}-{last}"), "tip");
    assert!(
        rest.iter().any(|line| line.contains(&second))
            && !rest.iter().any(|line| line.contains(&format!("\"hash\":\"{first}\"")))
    );
    assert!(ids(&rest).iter().all(|(other, _)| *other == run));
    let polyfill =
        follow(&site, &format!("/events?from=0&lastEventId={run}-{last}&_=1"), "", "tip");
    assert_eq!(ids(&polyfill)[0], (run.clone(), last + 1));
    let asked = follow(&site, &format!("/events?from={run}-0"), "", "tip");
    assert_eq!(ids(&asked)[0], (run.clone(), 0));
    // IDs from the future, and IDs from another run even if their number exists, produce a gap
    // event.
    assert!(resume(&format!("{run}-999999"), "gap").len() > 1);
    assert!(resume("0123456789abcdef-0", "gap").len() > 1);
    assert!(follow(&site, "/events?from=0123456789abcdef-0", "", "gap").len() > 1);
    assert_eq!(get(site.address, "/events?from=x").status, 400);
}

#[test]
fn unknown_parameter_is_an_error_only_on_a_route_with_filters() {
    let site = Site::new();
    for (path, message) in [
        ("/events?from=0&address=A", "'address': this route has from"),
        ("/events?%ff", "this route has from"),
        ("/api/scripthash/00/txs?page=2", "'page': this route has after_txid, max_txs"),
        ("/api/scripthash/00/txs/chain?page=2", "'page': this route has after_txid, max_txs"),
    ] {
        let response = get(site.address, path);
        assert_eq!(response.status, 400, "{path}");
        assert!(response.body.contains(message), "{}", response.body);
    }
    for path in
        ["/api/mempool/txids?key=a", "/ready?verbose", "/metrics?_=1", "/blocks?utm_source=mail"]
    {
        assert_eq!(get(site.address, path).status, 200, "{path}");
    }
}

/// Opens more connections than the server allows. Some subscribe to events; the rest are rejected
/// and stay idle.
#[test]
fn subscribers_and_idle_connections_do_not_starve_health_checks() {
    allow_many_connections();
    let site = Site::new();
    let open = |_| {
        let mut stream = connect(&site);
        stream
            .write_all(b"GET /events HTTP/1.1\r\nHost: localhost\r\n\r\n")
            .expect("the server reads");
        let mut first = [0; 1];
        let _ = stream.peek(&mut first).expect("the server responds");
        stream
    };
    let streams: Vec<_> = (0..300).map(open).collect();
    assert_eq!(get(site.address, "/healthy").status, 200);
    drop(streams);
}
