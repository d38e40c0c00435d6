//! The dashboard's HTTP server: the page, the event log, the control API and the explorers.
//!
//! Anyone who can reach the port can watch. An action needs the token, and every request must pass
//! the `Host` and `Origin` checks, so that no other site can use the viewer's browser.

mod assets;
mod audience;
mod events;
mod explorers;
mod queries;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, process};

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Path, Request, State};
use axum::http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use serde::Serialize;
use serde_json::json;
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use self::audience::Audience;
use super::remote::{Remote, reachable};
use super::status::Status;
use super::{Action, Controller, Lab, LabError};
use crate::http::{self, HostPolicy, Limits, PermitPool};
use crate::node::ListenAt;

/// The default port. If it is in use, the OS chooses one.
const DEFAULT_PORT: u16 = 7660;
/// Maximum open connections.
const MAX_CONNECTIONS: usize = 512;
/// Maximum event streams, of the lab and of the explorers.
const MAX_STREAMS: usize = 256;
/// Maximum queries and explorer requests that wait for a node. Together with the streams they leave
/// connections free for the owner.
const MAX_WAITING: usize = 192;
/// Maximum concurrent actions, and maximum concurrent queries that call the nodes.
const MAX_RUNNING: u16 = 8;
/// How long a request waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of an action in bytes.
const MAX_BODY: usize = 64 << 10;
/// Time that a client has to send an action.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Headers added to every response that lacks them. An explorer's page has a policy of its own.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        CONTENT_SECURITY_POLICY,
        "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (REFERRER_POLICY, "no-referrer"),
    (CACHE_CONTROL, "no-cache"),
];

/// Who may use a dashboard.
#[derive(Default)]
pub(crate) struct Access {
    /// The token that enables the controls. The default is a random one.
    pub(crate) token: Option<String>,
    /// The host names that are accepted besides `localhost` and IP addresses.
    pub(crate) hosts: Vec<String>,
}

/// State shared by all request handlers.
struct Site {
    hosts: HostPolicy,
    controller: Arc<Controller>,
    remote: Remote,
    lab: Lab,
    streams: Arc<Semaphore>,
    waiting: Semaphore,
    /// Separate pools, so that viewers without the token cannot delay an action.
    actions: PermitPool,
    queries: PermitPool,
}

/// The running server. It stops with the lab.
pub(crate) struct Dashboard {
    pub(crate) remote: Remote,
    lab: Lab,
    task: JoinHandle<()>,
}

impl Dashboard {
    /// Binds the dashboard's port. This comes first, so that a busy port changes nothing.
    pub(crate) async fn bind(at: ListenAt) -> Result<TcpListener, LabError> {
        let ip = at.ip.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let address = SocketAddr::new(ip, at.port.unwrap_or(DEFAULT_PORT));
        match TcpListener::bind(address).await {
            Err(error) if at.port.is_none() && error.kind() == io::ErrorKind::AddrInUse => {
                TcpListener::bind((ip, 0)).await
            }
            bound => bound,
        }
        .map_err(LabError::io(format!(
            "listen on {address} for the dashboard (--dashboard-listen)"
        )))
    }

    /// Starts the server, and writes `lab.json` for the CLI.
    pub(crate) fn serve(
        lab: &Lab,
        controller: &Arc<Controller>,
        listener: TcpListener,
        access: Access,
    ) -> Result<Self, LabError> {
        let address = listener
            .local_addr()
            .map_err(LabError::io("read the dashboard's address"))?;
        let mut token = [0; 16];
        getrandom::fill(&mut token)
            .map_err(io::Error::other)
            .map_err(LabError::io("generate a token"))?;
        let remote = Remote {
            pid: process::id(),
            chain: controller.plan().chain.name.clone(),
            url: format!("http://{}/", reachable(address)),
            listen: Some(address),
            is_token_given: access.token.is_some(),
            token: access.token.unwrap_or_else(|| hex::encode(token)),
        };
        remote.publish(lab)?;
        let site = Arc::new(Site {
            hosts: HostPolicy::new(access.hosts),
            controller: Arc::clone(controller),
            remote: remote.clone(),
            lab: lab.clone(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            waiting: Semaphore::new(MAX_WAITING),
            actions: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
            queries: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
        });
        let limits = Limits {
            connections: MAX_CONNECTIONS,
        };
        let task = http::serve_browsers(
            "dashboard",
            listener,
            router(site),
            limits,
            controller.stop_token().clone(),
        );
        Ok(Self {
            remote,
            lab: lab.clone(),
            task,
        })
    }

    /// Waits for the last responses once the lab is stopping, and removes `lab.json`.
    pub(crate) async fn close(self) {
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the dashboard server failed");
        }
        // A file that stays is recognised as stale.
        let _ = fs::remove_file(self.lab.remote_file());
    }
}

fn router(site: Arc<Site>) -> Router {
    Router::new()
        .route(
            "/",
            get(async |headers: HeaderMap| asset(&headers, "index.html")),
        )
        .route(
            "/assets/{*name}",
            get(async |Path(name): Path<String>, headers: HeaderMap| asset(&headers, &name)),
        )
        .route("/healthy", get(async || "ok\n"))
        .route("/api/events", get(events::events))
        .route("/api/status", get(status))
        .route("/api/access", get(access))
        .route("/api/action", post(action))
        .route("/api/{kind}/{id}", get(query))
        .route("/explorer/{*rest}", get(explorers::explorer))
        .fallback(async || error(StatusCode::NOT_FOUND, "no such page"))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(from_fn_with_state(Arc::clone(&site), guard))
        .with_state(site)
}

async fn guard(State(site): State<Arc<Site>>, mut request: Request, next: Next) -> Response {
    let audience = if site.has_token(request.headers()) {
        Audience::Owner
    } else {
        Audience::of(&request, &site.remote.url, &site.lab.path())
    };
    request.extensions_mut().insert(audience);
    let mut response = match site.hosts.check(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(rejection) => error(StatusCode::FORBIDDEN, rejection),
    };
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    response
}

fn error(status: StatusCode, message: impl ToString) -> Response {
    (status, Json(json!({ "error": message.to_string() }))).into_response()
}

fn busy() -> Response {
    error(
        StatusCode::SERVICE_UNAVAILABLE,
        "the lab is busy; try again",
    )
}

fn asset(headers: &HeaderMap, name: &str) -> Response {
    match assets::find(name) {
        Some((kind, body)) => http::asset(headers, kind, body),
        None => error(StatusCode::NOT_FOUND, "no such file"),
    }
}

impl Site {
    fn has_token(&self, headers: &HeaderMap) -> bool {
        let given = headers
            .get(AUTHORIZATION)
            .map_or(&[][..], HeaderValue::as_bytes);
        given.ct_eq(self.remote.bearer().as_bytes()).into()
    }

    /// Returns the response for a request without the right token.
    fn reject(&self, headers: &HeaderMap) -> Option<Response> {
        let message = "controls need the token: open the URL that `quarry network status` prints";
        (!self.has_token(headers)).then(|| error(StatusCode::FORBIDDEN, message))
    }

    /// Runs `work` on a blocking thread, and responds with its result.
    async fn respond<T: Serialize + Send + 'static>(
        &self,
        permits: &PermitPool,
        audience: &Audience,
        work: impl FnOnce(&Controller) -> Result<T, LabError> + Send + 'static,
    ) -> Response {
        let Some(permit) = permits.acquire().await else {
            return busy();
        };
        let controller = Arc::clone(&self.controller);
        match permit.run(move || work(&controller)).await {
            Ok(Ok(result)) => Json(result).into_response(),
            Ok(Err(failure)) => {
                let status = match failure {
                    LabError::Invalid(_) => StatusCode::BAD_REQUEST,
                    _ => StatusCode::CONFLICT,
                };
                error(status, audience.text(&failure.to_string()))
            }
            Err(panic) => error(StatusCode::INTERNAL_SERVER_ERROR, panic),
        }
    }
}

async fn status(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
) -> Response {
    let status = Status::of(&site.controller, site.remote.url.clone());
    Json(audience.status(status)).into_response()
}

async fn access(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    site.reject(&headers)
        .unwrap_or_else(|| StatusCode::NO_CONTENT.into_response())
}

async fn action(State(site): State<Arc<Site>>, request: Request) -> Response {
    // The token comes first, so that nobody else can hold a connection with an unfinished body.
    if let Some(rejection) = site.reject(request.headers()) {
        return rejection;
    }
    let body = match timeout(BODY_TIMEOUT, Bytes::from_request(request, &())).await {
        Ok(Ok(body)) => body,
        Ok(Err(rejection)) => return rejection.into_response(),
        Err(_) => {
            return error(
                StatusCode::REQUEST_TIMEOUT,
                "the action did not arrive in time",
            );
        }
    };
    match serde_json::from_slice::<Action>(&body) {
        // This one ends the slow actions, so it must not wait behind them.
        Ok(down @ Action::Down {}) => {
            Json(site.controller.apply(&down).unwrap_or_default()).into_response()
        }
        Ok(action) => {
            site.respond(&site.actions, &Audience::Owner, move |controller| {
                controller.apply(&action)
            })
            .await
        }
        Err(invalid) => error(StatusCode::BAD_REQUEST, invalid),
    }
}

async fn query(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    Path((kind, id)): Path<(String, String)>,
) -> Response {
    let query = match kind.as_str() {
        "node" => queries::node,
        "block" => queries::block,
        "tx" => queries::transaction,
        _ => return error(StatusCode::NOT_FOUND, "no such page"),
    };
    let Ok(_waiting) = site.waiting.try_acquire() else {
        return busy();
    };
    site.respond(&site.queries, &audience, move |controller| {
        query(controller, &id)
    })
    .await
}
