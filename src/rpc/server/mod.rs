//! The HTTP server: authentication, size limits and timeouts. `protocol` handles the JSON-RPC body.
//!
//! Checks run cheapest first, and no body is read before authentication: `Host` and `Origin` of
//! browser requests (403), HTTP method (405), credentials (401, after a delay), content type of
//! browser requests (415), body size (413), and a free permit (503).

pub(crate) mod active_calls;
pub(crate) mod cookie;
pub(crate) mod duplicate_keys;
pub(crate) mod long_polls;
pub(crate) mod protocol;
pub(crate) mod response_budget;
pub(crate) mod users;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::rejection::{BytesRejection, FailedToBufferBody};
use axum::extract::{DefaultBodyLimit, FromRequest, Request, State};
use axum::http::header::{
    ALLOW, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, ORIGIN, REFERER,
    WWW_AUTHENTICATE,
};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use cookie::Cookie;
use itertools::Itertools;
use percent_encoding::percent_decode_str;
use protocol::{Reply, RequestScope};
use quarry_core::util::log;
use quarry_http::{HostPolicy, Limits, Permit, PermitPool, query_parameters};
use response_budget::ResponseBudget;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use users::{RpcUser, Secrecy, basic_credentials};

use crate::context::RpcContext;
use crate::schema::openrpc::openrpc;

/// Maximum request body size in bytes. Fits the largest block that a chain spec allows, in hex.
pub(crate) const MAX_BODY: usize = 10 << 20;
/// Maximum concurrent connections.
pub(crate) const MAX_CONNECTIONS: usize = 128;
/// Total request permits. A request takes one, plus one per [`BYTES_PER_PERMIT`] of body, because
/// parsed JSON is many times larger than its text. Small requests therefore run in parallel, and
/// the largest ones run one at a time. The bodies in flight never exceed `MAX_PERMITS *
/// BYTES_PER_PERMIT` bytes.
const MAX_PERMITS: u16 = 16;
/// Body bytes per additional permit.
const BYTES_PER_PERMIT: usize = 1 << 20;
/// How long a request waits for permits before a 503, Bitcoin Core's status for a full work queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for receiving the request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// URL path of the OpenRPC document.
const OPENRPC_PATH: &str = "/openrpc.json";
/// Delay before a 401, to slow down password guessing (Bitcoin Core, `httprpc.cpp`).
const AUTH_DELAY: Duration = Duration::from_millis(250);
/// Maximum requests waiting out [`AUTH_DELAY`]. Further ones get an immediate 503, so that
/// unauthenticated clients cannot occupy every connection.
const MAX_DELAYED_REJECTIONS: usize = 16;
/// The content types that a browser request may have.
const JSON_MEDIA_TYPES: [&str; 3] =
    ["application/json", "application/json-rpc", "application/jsonrequest"];

/// The serialized OpenRPC document. Cached because generating it takes milliseconds and requires no
/// authentication.
static OPENRPC_JSON: LazyLock<String> = LazyLock::new(|| openrpc().to_string());

/// RPC server settings.
#[derive(Debug, Default)]
pub struct RpcConfig {
    /// Host names accepted in browser requests, in addition to `localhost` and IP addresses.
    pub allowed_hosts: Vec<String>,
    /// Users who may authenticate with a password instead of the cookie.
    pub users: Vec<RpcUser>,
}

/// The state that all requests share.
struct Server {
    context: Arc<RpcContext>,
    cookie: Arc<Cookie>,
    users: Vec<RpcUser>,
    /// Decides which `Host` and `Origin` a browser request may have.
    hosts: HostPolicy,
    /// Limits the number and the size of the requests in flight; see `MAX_PERMITS`.
    permits: PermitPool,
    /// Limits the memory of batch responses that clients have not read yet.
    budget: Arc<ResponseBudget>,
    /// Permits for [`MAX_DELAYED_REJECTIONS`].
    delayed_rejections: Semaphore,
    cancel: CancellationToken,
}

/// Returns the server's limits, lowered to `connections` if given.
pub fn limits(connections: Option<usize>) -> Limits {
    Limits { connections: connections.map_or(MAX_CONNECTIONS, |limit| limit.min(MAX_CONNECTIONS)) }
}

/// Returns the application that handles JSON-RPC requests until `cancel` fires.
pub fn router(
    context: Arc<RpcContext>,
    cookie: Arc<Cookie>,
    config: RpcConfig,
    cancel: CancellationToken,
) -> Router {
    let server = Arc::new(Server {
        context,
        cookie,
        users: config.users,
        hosts: HostPolicy::new(config.allowed_hosts),
        permits: PermitPool::new(MAX_PERMITS, QUEUE_TIMEOUT),
        budget: Arc::default(),
        delayed_rejections: Semaphore::new(MAX_DELAYED_REJECTIONS),
        cancel,
    });
    Router::new().fallback(handle).layer(DefaultBodyLimit::max(MAX_BODY)).with_state(server)
}

/// Handles every route: `POST /` and `POST /wallet/NAME` for JSON-RPC, and `GET /openrpc.json`.
async fn handle(State(server): State<Arc<Server>>, request: Request) -> Response {
    let from_browser = is_from_browser(request.headers());
    if from_browser && let Err(rejection) = server.hosts.check(&request) {
        return plain(StatusCode::FORBIDDEN, &rejection.to_string());
    }

    let (head, body) = request.into_parts();
    let path = head.uri.path();
    if path == OPENRPC_PATH && head.method == Method::GET {
        // The document is static and reveals nothing about this node, so it needs no credentials.
        let text = Bytes::from_static(OPENRPC_JSON.as_bytes());
        return ([(CONTENT_TYPE, "application/json")], text).into_response();
    }
    if has_wallet_parameter(&head.uri) {
        let text = "a query parameter cannot select a wallet; only the path /wallet/NAME does";
        return plain(StatusCode::BAD_REQUEST, text);
    }
    let wallet = match wallet_name(path) {
        Ok(wallet) => wallet,
        Err((status, text)) => return plain(status, text),
    };
    if head.method != Method::POST {
        let response = plain(StatusCode::METHOD_NOT_ALLOWED, "JSON-RPC accepts only POST requests");
        return ([(ALLOW, "POST")], response).into_response();
    }

    let Some(secrecy) = authenticate(&server, &head.headers) else {
        return reject_credentials(&server).await;
    };
    if from_browser && !is_json(&head.headers) {
        return plain(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "browser requests must have Content-Type: application/json",
        );
    }

    // Without a `Content-Length`, reserve permits for the maximum size.
    let length = announced_length(&head.headers).unwrap_or(MAX_BODY);
    if length > MAX_BODY {
        return too_large();
    }
    let Some(permit) = server.permits.acquire_many(permits_for(length)).await else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, "work queue full; retry later");
    };
    // The extractor enforces the router's `DefaultBodyLimit`.
    let read_body = Bytes::from_request(Request::from_parts(head, body), &());
    let body = match timeout(BODY_TIMEOUT, read_body).await {
        Ok(Ok(body)) => body,
        Ok(Err(rejection)) => return reject_body(&rejection),
        Err(_) => return plain(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body"),
    };
    permit.shrink(permits_for(body.len()));

    run(&server, secrecy, wallet, permit, body).await
}

/// Responds with 401 after [`AUTH_DELAY`], or at once with 503 if too many rejections are delayed.
async fn reject_credentials(server: &Server) -> Response {
    let Ok(_permit) = server.delayed_rejections.try_acquire() else {
        let response =
            plain(StatusCode::SERVICE_UNAVAILABLE, "too many failed authentication attempts");
        return ([(CONNECTION, "close")], response).into_response();
    };
    sleep(AUTH_DELAY).await;
    let response = plain(
        StatusCode::UNAUTHORIZED,
        "authentication failed: use the credentials in the data directory's .cookie file or an \
         --rpc-auth user",
    );
    ([(WWW_AUTHENTICATE, r#"Basic realm="jsonrpc""#)], response).into_response()
}

fn reject_body(rejection: &BytesRejection) -> Response {
    match rejection {
        BytesRejection::FailedToBufferBody(FailedToBufferBody::LengthLimitError(_)) => too_large(),
        _ => plain(StatusCode::BAD_REQUEST, "the request body is incomplete or malformed"),
    }
}

/// The number of permits for a request body of `length` bytes.
fn permits_for(length: usize) -> u32 {
    let additional = u32::try_from(length / BYTES_PER_PERMIT).unwrap_or(u32::MAX);
    additional.saturating_add(1)
}

/// Whether the query has a parameter such as `wallet` or `rpcwallet`. If it were ignored, as the rest
/// of the query is, a payment would come from the default wallet.
fn has_wallet_parameter(uri: &Uri) -> bool {
    query_parameters(uri).iter().any(|(name, _)| name.to_ascii_lowercase().contains("wallet"))
}

/// Extracts the percent-encoded wallet name from `/wallet/NAME`; `None` for `/`. Any other path is
/// a 404.
fn wallet_name(path: &str) -> Result<Option<String>, (StatusCode, &'static str)> {
    if path == "/" {
        return Ok(None);
    }
    let Some(name) = path.strip_prefix("/wallet/") else {
        let text = "not found: JSON-RPC is served at / and /wallet/NAME, and the OpenRPC document \
            at /openrpc.json";
        return Err((StatusCode::NOT_FOUND, text));
    };
    match percent_decode_str(name).decode_utf8() {
        Ok(name) => Ok(Some(name.into_owned())),
        Err(_) => {
            Err((StatusCode::BAD_REQUEST, "invalid wallet name: expected percent-encoded UTF-8"))
        }
    }
}

/// Executes an authenticated request. It runs on a blocking thread, unless its method is *instant*,
/// meaning that it only reads the tip from memory.
///
/// A client disconnect drops this future, which cancels the handler's token. The handler keeps its
/// permit until it returns.
async fn run(
    server: &Server,
    secrecy: Secrecy,
    wallet: Option<String>,
    permit: Permit,
    body: Bytes,
) -> Response {
    let cancelled = server.cancel.child_token();
    let _cancel_on_drop = cancelled.clone().drop_guard();
    let context = Arc::clone(&server.context);
    let budget = Arc::clone(&server.budget);
    let runtime = Handle::current();
    let is_instant = protocol::is_instant(&body);
    // Resolving a wallet's name can read the disk, which an instant request must not do.
    let wallet = wallet.filter(|_| !is_instant);
    let work = move |permit: &Permit| {
        let scope = RequestScope {
            context: &context,
            secrecy,
            wallet: wallet.as_deref().map(|name| context.wallet.resolve_wallet_name(name)),
            cancelled: &cancelled,
            runtime: &runtime,
            permit,
            budget: &budget,
        };
        protocol::handle_body(&scope, &body)
    };

    if is_instant {
        return into_response(work(&permit));
    }
    match permit.run_lending(work).await {
        Ok(reply) => into_response(reply),
        Err(error) => {
            log::error!(%error, "RPC handler failed");
            plain(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal error; see the node's log for details",
            )
        }
    }
}

fn into_response(reply: Reply) -> Response {
    let status = reply.status;
    match reply.into_bytes() {
        Some(body) => (status, [(CONTENT_TYPE, "application/json")], body).into_response(),
        None => status.into_response(),
    }
}

/// Checks the request's credentials, and returns whether they are secret or could be known to other
/// users of the host. Returns `None` unless there is exactly one `Authorization` header and it
/// matches the cookie or a user.
fn authenticate(server: &Server, headers: &HeaderMap) -> Option<Secrecy> {
    let header = headers.get_all(AUTHORIZATION).iter().exactly_one().ok()?;
    let credentials = basic_credentials(header.as_bytes())?;
    if server.cookie.accepts(&credentials) {
        return Some(Secrecy::Secret);
    }
    let user = server.users.iter().find(|user| user.accepts(&credentials))?;
    Some(user.secrecy)
}

/// Whether the request comes from a browser, which sends one of these headers with every POST.
///
/// As in Bitcoin Core, other clients are exempt from the `Host` and content type checks: in a
/// container network the node can have any host name, Esplora sends neither header, mempool.space
/// sends no content type, and `curl` defaults to the form type.
fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN)
        || headers.contains_key(REFERER)
        || headers.contains_key("sec-fetch-site")
}

/// Whether the request has a JSON content type. Requiring one is a CSRF defence: a cross-origin
/// page can POST forms and plain text without a CORS preflight, but not JSON.
fn is_json(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media_type = content_type.and_then(|value| value.split(';').next()).unwrap_or_default();
    JSON_MEDIA_TYPES.iter().any(|json_type| media_type.trim().eq_ignore_ascii_case(json_type))
}

fn announced_length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

fn too_large() -> Response {
    plain(
        StatusCode::PAYLOAD_TOO_LARGE,
        &format!("the request body is larger than {MAX_BODY} bytes"),
    )
}

/// A plain text response, for an error that occurs outside JSON-RPC.
fn plain(status: StatusCode, text: &str) -> Response {
    (status, Body::from(format!("{text}\n"))).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_body_takes_one_permit_and_two_maximum_bodies_do_not_fit() {
        assert_eq!((permits_for(0), permits_for(BYTES_PER_PERMIT - 1)), (1, 1));
        assert_eq!(permits_for(BYTES_PER_PERMIT), 2);
        let largest = permits_for(MAX_BODY);
        assert!(largest <= MAX_PERMITS.into() && 2 * largest > MAX_PERMITS.into());
    }

    #[test]
    fn wallet_name_is_parsed_from_the_path() {
        let name = |path| wallet_name(path).map_err(|(status, _)| status.as_u16());
        assert_eq!(name("/"), Ok(None));
        assert_eq!(name("/wallet/"), Ok(Some(String::new())));
        assert_eq!(name("/wallet/a%20b%c3%bc"), Ok(Some("a bü".to_owned())));
        // As in Bitcoin Core, a percent sign that starts no escape stands for itself.
        assert_eq!(name("/wallet/50%zz%"), Ok(Some("50%zz%".to_owned())));
        for (path, status) in [("/wallet", 404), ("/x", 404), ("/wallet/%ff", 400)] {
            assert_eq!(name(path), Err(status), "{path}");
        }
    }
}
