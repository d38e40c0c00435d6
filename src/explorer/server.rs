//! The explorer's HTTP server: routes, limits and security headers.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, ORIGIN, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use quarry_core::primitives::unix_now;
use quarry_http::{HostPolicy, Limits, PermitPool};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::counters::{self, Counters};
use super::index::Index;
use super::mempool_log::MempoolLog;
use super::site::{Config, ExplorerContext, Site};
use super::{access, esplora, events, health, metrics, pages};

/// Maximum concurrent connections, including event stream subscribers.
const MAX_CONNECTIONS: usize = 256;
/// Maximum number of pages that read from disk concurrently.
const MAX_BLOCKING_REQUESTS: u16 = 8;
/// Time that a page request waits for a permit before it fails with 503.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum concurrent event stream subscribers. Each holds a connection indefinitely, so this limit
/// reserves the other connections for pages and health checks.
const MAX_SUBSCRIBERS: usize = 64;

/// Content Security Policy. Even if block data injected markup, a page could load only this
/// server's script and stylesheet, and could contact no other origin.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
                      img-src 'self'; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";
/// Headers added to every response.
const RESPONSE_HEADERS: [(HeaderName, &str); 4] = [
    (CONTENT_SECURITY_POLICY, POLICY),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // With `no-referrer`, a browser would hide the origin of the faucet's form.
    (REFERRER_POLICY, "same-origin"),
    (CACHE_CONTROL, "no-cache"),
];

/// Returns the server's limits, lowered to `connections` if given.
pub fn limits(connections: Option<usize>) -> Limits {
    Limits { connections: connections.map_or(MAX_CONNECTIONS, |limit| limit.min(MAX_CONNECTIONS)) }
}

/// Returns the explorer's routes, and its background work, which ends when `cancel` fires.
pub fn application(
    context: ExplorerContext,
    config: Config,
    cancel: CancellationToken,
) -> (Router, impl Future<Output = ()> + Send) {
    let events = context.chain.events().clone();
    let reader = context.chain.reader().clone();
    let index = Index::new(reader, config.index_dir.clone(), cancel.clone());
    let counters = Arc::<Counters>::default();
    let counting =
        counters::count(context.chain.subscribe(), Arc::clone(&counters), cancel.clone());
    let site = Arc::new(Site {
        index: Arc::new(index),
        mempool_log: MempoolLog::new(&events, context.mempool.clone()),
        context,
        counters,
        subscribers: Arc::new(Semaphore::new(MAX_SUBSCRIBERS)),
        cancel: cancel.clone(),
        // The time is an adequate fallback, assuming that two runs do not start within the same
        // second.
        run: getrandom::u64().unwrap_or_else(|_| unix_now()),
        hosts: HostPolicy::new(config.allowed_hosts.clone()),
        config,
        miner_cache: Mutex::default(),
        permits: PermitPool::new(MAX_BLOCKING_REQUESTS, QUEUE_TIMEOUT),
    });
    let app = router(Arc::clone(&site));
    let background = async move {
        let indexing = Arc::clone(&site.index).run(events);
        tokio::join!(counting, indexing, site.mempool_log.follow(cancel));
    };
    (app, background)
}

fn router(site: Arc<Site>) -> Router {
    pages::routes(&site)
        .nest("/api", esplora::routes())
        .route("/healthy", get(health::healthy))
        .route("/ready", get(health::ready))
        .route("/metrics", get(metrics::metrics))
        .route("/events", get(events::events))
        .layer(from_fn_with_state(Arc::clone(&site), guard))
        .with_state(site)
}

/// Middleware that enforces the host policy and CORS, and adds the security headers.
async fn guard(State(site): State<Arc<Site>>, mut request: Request, next: Next) -> Response {
    let is_own_page = site.hosts.check(&request).is_ok();
    let grant = access::cross_origin(&site.config.cors_origins, &request, is_own_page);
    if let Some(grant) = &grant {
        // Remove the origin, because the host policy rejects all but the explorer's own.
        request.headers_mut().remove(ORIGIN);
        request.extensions_mut().insert(grant.clone());
    }
    let is_preflight = grant.is_some() && request.method() == Method::OPTIONS;
    let mut response = match site.hosts.check(&request) {
        Ok(()) if is_preflight => StatusCode::NO_CONTENT.into_response(),
        Ok(()) => next.run(request).await,
        Err(rejection) => (StatusCode::FORBIDDEN, format!("{rejection}\n")).into_response(),
    };
    if let Some(grant) = grant {
        grant.add_headers(response.headers_mut());
    }
    for (name, value) in RESPONSE_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
