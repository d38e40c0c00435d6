//! RPC integration tests, against a full server on loopback with a chain in a temporary directory.

mod cancellation;
mod chain;
mod client;
mod core_compat;
mod harness;
mod http;
mod mempool;
mod parameters;
mod protocol;
mod results;
mod schema;
mod wallet;

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quarry_chain::SettableClock;
use quarry_chain::testing::TestChain;
use quarry_core::consensus::ChainSpec;
use quarry_http::testing::{Response, exchange};
use quarry_mempool::testing::Running;
use quarry_miner::{GuestMining, MinerConfig, MinerTask};
use quarry_wallet::Wallet;
use quarry_wallet::service::WalletService;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::{Cookie, NodeFile, RpcConfig, RpcContext, RpcUser};

/// A test node without networking. Shuts down on drop.
pub(crate) struct Node {
    pub context: Arc<RpcContext>,
    /// Declared before `chain` so that it is dropped first.
    _mempool: Running,
    pub chain: TestChain,
    pub dir: TempDir,
    pub address: SocketAddr,
    pub stop: CancellationToken,
    pub runtime: Runtime,
    server: Option<JoinHandle<()>>,
    miner_task: Option<MinerTask>,
}

impl Node {
    /// A node with an unencrypted default wallet.
    pub(crate) fn new() -> Self {
        let node = Self::without_wallet();
        Wallet::create(node.dir.path().join("wallet.json"), None).expect("empty directory");
        node
    }

    pub(crate) fn without_wallet() -> Self {
        Self::start(TestChain::new(), Vec::new(), None)
    }

    /// A node without a wallet that accepts these RPC users.
    pub(crate) fn with_users(users: Vec<RpcUser>) -> Self {
        Self::start(TestChain::new(), users, None)
    }

    /// A node on the real regtest chain, with a default wallet and a paused miner.
    pub(crate) fn regtest() -> Self {
        Self::with_miner(ChainSpec::regtest(), None)
    }

    /// A node with a default wallet and a paused miner, which may be a guest's.
    pub(crate) fn with_miner(spec: ChainSpec, guest: Option<GuestMining>) -> Self {
        let miner = MinerConfig { enabled: false, guest, ..quarry_miner::testing::paid(1) };
        let node = Self::start(TestChain::with_spec(spec), Vec::new(), Some(miner));
        Wallet::create(node.dir.path().join("wallet.json"), None).expect("empty directory");
        node
    }

    /// A node with a default wallet, on a chain with the maturity and the retargeting of `dev`.
    pub(crate) fn like_dev() -> Self {
        let spec = ChainSpec {
            name: "unit".into(),
            coinbase_maturity: 1,
            retarget: ChainSpec::dev().retarget,
            target_spacing: 1,
            ..ChainSpec::regtest()
        };
        let node = Self::start(TestChain::with_spec(spec), Vec::new(), None);
        Wallet::create(node.dir.path().join("wallet.json"), None).expect("empty directory");
        node
    }

    fn start(chain: TestChain, users: Vec<RpcUser>, miner: Option<MinerConfig>) -> Self {
        let dir = tempfile::tempdir().expect("temporary directory");
        let runtime = Runtime::new().expect("a runtime");
        let mempool = Running::over(&chain);
        let start_miner = |config| {
            let (handle, mempool) = (chain.handle().clone(), mempool.handle().clone());
            quarry_miner::spawn(config, handle, mempool, chain.as_clock())
                .expect("the miner starts")
        };
        let (miner, miner_task) = miner.map(start_miner).unzip();
        let cookie = Arc::new(Cookie::create(dir.path()).expect("empty directory"));
        let stop = CancellationToken::new();
        let context = Arc::new(RpcContext {
            miner,
            stop: stop.clone(),
            mock_time: Some(SettableClock::default()),
            ..RpcContext::offline(
                chain.handle().clone(),
                mempool.handle().clone(),
                WalletService::new(dir.path()),
                chain.as_clock(),
                chain.dir.path().to_owned(),
            )
        });
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let address = listener.local_addr().expect("bound listener");
        let inside = runtime.enter();
        let config = RpcConfig { allowed_hosts: vec!["node".to_owned()], users };
        let app = super::router(Arc::clone(&context), cookie, config, stop.clone());
        let server = quarry_http::serve("rpc", listener, app, super::limits(None), stop.clone());
        NodeFile {
            pid: std::process::id(),
            rpc: address,
            explorer: None,
            p2p: Vec::new(),
            mining_address: None,
        }
        .write(dir.path())
        .expect("writable directory");
        drop(inside);
        Self {
            context,
            _mempool: mempool,
            chain,
            dir,
            address,
            stop,
            runtime,
            server: Some(server),
            miner_task,
        }
    }

    /// A valid `Authorization` header line.
    pub(crate) fn authorization(&self) -> String {
        let text = Cookie::read(self.dir.path()).expect("cookie written at startup");
        format!("Authorization: Basic {}\r\n", STANDARD.encode(text.as_bytes()))
    }

    /// POSTs a body to `/` with valid headers.
    pub(crate) fn post(&self, body: impl AsRef<[u8]>) -> Response {
        self.post_to("/", body)
    }

    /// POSTs a body to `path` with valid headers.
    pub(crate) fn post_to(&self, path: &str, body: impl AsRef<[u8]>) -> Response {
        let body = body.as_ref();
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {}\r\n{}Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
            self.address,
            self.authorization(),
            body.len()
        );
        exchange(self.address, &[head.as_bytes(), body].concat())
    }

    /// Sends one JSON-RPC 2.0 request and returns the response object.
    pub(crate) fn request(&self, method: &str, params: Value) -> Value {
        self.request_at("/", method, params)
    }

    /// Like `request`, but to a path that may select a wallet. Asserts that a result matches the
    /// method's schema.
    pub(crate) fn request_at(&self, path: &str, method: &str, params: Value) -> Value {
        let body = json!({ "jsonrpc": "2.0", "id": 7, "method": method, "params": params });
        let response = self.post_to(path, body.to_string());
        assert_eq!(response.status, 200, "{method}: {response:?}");
        let response: Value = serde_json::from_str(&response.body).expect("JSON");
        assert_eq!(response["id"], json!(7));
        if let Some(result) = response.get("result") {
            schema::assert_as_described(method, result);
        }
        response
    }

    /// The result of a call that must succeed.
    pub(crate) fn call(&self, method: &str, params: Value) -> Value {
        let mut response = self.request(method, params);
        assert_eq!(response.get("error"), None, "{method}");
        response["result"].take()
    }

    /// The error code of a call that must fail.
    pub(crate) fn code(&self, method: &str, params: Value) -> i64 {
        let response = self.request(method, params);
        response["error"]["code"]
            .as_i64()
            .unwrap_or_else(|| panic!("{method} succeeded: {response}"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.cancel();
        if let Some(server) = self.server.take() {
            let _ = self.runtime.block_on(server);
        }
        if let Some((miner, task)) = self.context.miner.as_ref().zip(self.miner_task.take()) {
            miner.stop();
            let _ = task.join();
        }
    }
}
