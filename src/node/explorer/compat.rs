//! The released entry point, as an adapter to the one that a node uses.

use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::server::{application, limits};
use super::site::{Config, ExplorerContext};
use crate::http;
use quarry_core::util::log;

/// Configuration of the explorer.
#[derive(Debug, Clone, Default)]
pub struct ExplorerConfig {
    /// Maximum concurrent connections, for staying within the file descriptor limit. The server's
    /// built-in limit also applies.
    pub connections: Option<usize>,
    /// Host names accepted in the `Host` header, in addition to `localhost` and IP addresses.
    pub allowed_hosts: Vec<String>,
    /// Whether `/ready` fails while no peers are connected. Set if peers or bootnodes are
    /// configured.
    pub expects_peers: bool,
}

/// Serves the explorer on `listener` until `cancel` is triggered. The caller must join the returned
/// task.
pub fn serve(
    listener: TcpListener,
    context: ExplorerContext,
    config: ExplorerConfig,
    cancel: CancellationToken,
) -> JoinHandle<()> {
    let limits = limits(config.connections);
    let config = Config {
        allowed_hosts: config.allowed_hosts,
        expects_peers: config.expects_peers,
        ..Config::default()
    };
    let (app, background) = application(context, config, cancel.clone());
    let serving = http::serve_browsers("explorer", listener, app, limits, cancel);
    tokio::spawn(async move {
        background.await;
        if let Err(error) = serving.await {
            log::error!(%error, "explorer server failed");
        }
    })
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::runtime::Runtime;

    use super::*;
    use crate::chain::testing::TestChain;
    use crate::http::testing::get;
    use crate::mempool::testing::Running;

    #[test]
    fn released_entry_point_serves_pages_until_cancelled() {
        let chain = TestChain::new();
        let mempool = Running::over(&chain);
        let context = ExplorerContext {
            chain: chain.handle().clone(),
            mempool: mempool.handle().clone(),
            miner: None,
            stratum: None,
            network: None,
            started: Instant::now(),
        };
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"));
        let listener = listener.expect("a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let cancel = CancellationToken::new();
        let server = {
            let _inside = runtime.enter();
            serve(listener, context, ExplorerConfig::default(), cancel.clone())
        };
        assert_eq!(get(address, "/").status, 200);
        cancel.cancel();
        runtime.block_on(server).expect("the server stops");
    }
}
