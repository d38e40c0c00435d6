//! The dashboard's HTTP server: the page, the event log and the control API.
//!
//! Anyone who can reach the port can watch. An action needs the token, and every request must pass
//! the `Host` and `Origin` checks, so that no other site can use the viewer's browser.

mod assets;
mod queries;

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io, process};

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::sse::{Event as Message, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures::stream;
use serde::Serialize;
use serde_json::json;
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::event::{Event, Record};
use super::remote::{Remote, reachable};
use super::status::Status;
use super::{Action, Controller, Lab, LabError};
use crate::http::{self, HostPolicy, Limits, PermitPool};
use crate::node::ListenAt;

/// The default port. If it is in use, the OS chooses one.
const DEFAULT_PORT: u16 = 7660;
/// Maximum open connections.
const MAX_CONNECTIONS: usize = 512;
/// Maximum pages that follow the event log. The other connections stay free for actions.
const MAX_VIEWERS: usize = 256;
/// Maximum concurrent actions, and maximum concurrent queries that call the nodes.
const MAX_RUNNING: u16 = 8;
/// How long a request waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of an action in bytes.
const MAX_BODY: usize = 64 << 10;
/// Maximum time between two batches of events, by which a page notices that the lab is gone.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Minimum time between two live batches, so that the events of one block travel together.
const BATCH_DELAY: Duration = Duration::from_millis(20);

/// Headers added to every response.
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
    viewers: Arc<Semaphore>,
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
            is_token_given: access.token.is_some(),
            token: access.token.unwrap_or_else(|| hex::encode(token)),
        };
        remote.publish(lab)?;
        let site = Arc::new(Site {
            hosts: HostPolicy::new(access.hosts),
            controller: Arc::clone(controller),
            remote: remote.clone(),
            viewers: Arc::new(Semaphore::new(MAX_VIEWERS)),
            actions: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
            queries: PermitPool::new(MAX_RUNNING, QUEUE_TIMEOUT),
        });
        let limits = Limits {
            connections: MAX_CONNECTIONS,
        };
        let task = http::serve(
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
        .route("/", get(async || asset("index.html")))
        .route(
            "/assets/{*name}",
            get(async |Path(name): Path<String>| asset(&name)),
        )
        .route("/healthy", get(async || "ok\n"))
        .route("/api/events", get(events))
        .route("/api/status", get(status))
        .route("/api/access", get(access))
        .route("/api/action", post(action))
        .route("/api/{kind}/{id}", get(query))
        .fallback(async || error(StatusCode::NOT_FOUND, "no such page"))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(from_fn_with_state(Arc::clone(&site), guard))
        .with_state(site)
}

async fn guard(State(site): State<Arc<Site>>, request: Request, next: Next) -> Response {
    let mut response = match site.hosts.check(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(rejection) => error(StatusCode::FORBIDDEN, rejection),
    };
    for (name, value) in HEADERS {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

fn error(status: StatusCode, message: impl ToString) -> Response {
    (status, Json(json!({ "error": message.to_string() }))).into_response()
}

fn asset(name: &str) -> Response {
    match assets::find(name) {
        Some((kind, body)) => ([(CONTENT_TYPE, kind)], body).into_response(),
        None => error(StatusCode::NOT_FOUND, "no such file"),
    }
}

impl Site {
    /// Returns the response for a request without the right token.
    fn reject(&self, headers: &HeaderMap) -> Option<Response> {
        let given = headers
            .get(AUTHORIZATION)
            .map_or(&[][..], HeaderValue::as_bytes);
        let is_right = bool::from(given.ct_eq(self.remote.bearer().as_bytes()));
        let message = "controls need the token: open the URL that `quarry network status` prints";
        (!is_right).then(|| error(StatusCode::FORBIDDEN, message))
    }

    /// Runs `work` on a blocking thread, and responds with its result.
    async fn respond<T: Serialize + Send + 'static>(
        &self,
        permits: &PermitPool,
        work: impl FnOnce(&Controller) -> Result<T, LabError> + Send + 'static,
    ) -> Response {
        let Some(permit) = permits.acquire().await else {
            return error(
                StatusCode::SERVICE_UNAVAILABLE,
                "the lab is busy; try again",
            );
        };
        let controller = Arc::clone(&self.controller);
        match permit.run(move || work(&controller)).await {
            Ok(Ok(result)) => Json(result).into_response(),
            Ok(Err(invalid @ LabError::Invalid(_))) => error(StatusCode::BAD_REQUEST, invalid),
            Ok(Err(failure)) => error(StatusCode::CONFLICT, failure),
            Err(panic) => error(StatusCode::INTERNAL_SERVER_ERROR, panic),
        }
    }
}

async fn status(State(site): State<Arc<Site>>) -> Response {
    Json(Status::of(&site.controller, site.remote.url.clone())).into_response()
}

async fn access(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    site.reject(&headers)
        .unwrap_or_else(|| StatusCode::NO_CONTENT.into_response())
}

async fn action(State(site): State<Arc<Site>>, headers: HeaderMap, body: Bytes) -> Response {
    if let Some(rejection) = site.reject(&headers) {
        return rejection;
    }
    match serde_json::from_slice::<Action>(&body) {
        // This one ends the slow actions, so it must not wait behind them.
        Ok(down @ Action::Down {}) => {
            Json(site.controller.apply(&down).unwrap_or_default()).into_response()
        }
        Ok(action) => {
            site.respond(&site.actions, move |controller| controller.apply(&action))
                .await
        }
        Err(invalid) => error(StatusCode::BAD_REQUEST, invalid),
    }
}

async fn query(
    State(site): State<Arc<Site>>,
    Path((kind, id)): Path<(String, String)>,
) -> Response {
    let query = match kind.as_str() {
        "node" => queries::node,
        "block" => queries::block,
        "tx" => queries::transaction,
        _ => return error(StatusCode::NOT_FOUND, "no such page"),
    };
    site.respond(&site.queries, move |controller| query(controller, &id))
        .await
}

/// Streams the whole log and then each new event, as JSON arrays of records.
async fn events(State(site): State<Arc<Site>>) -> Response {
    let Ok(permit) = Arc::clone(&site.viewers).try_acquire_owned() else {
        return error(StatusCode::SERVICE_UNAVAILABLE, "too many viewers");
    };
    let reader = site.controller.log().subscribe();
    let batches = stream::unfold(
        (site, reader, permit, false),
        async |(site, mut reader, permit, is_live)| {
            let next = async {
                if is_live {
                    sleep(BATCH_DELAY).await;
                }
                reader.batch(HEARTBEAT).await
            };
            let mut batch = site
                .controller
                .stop_token()
                .run_until_cancelled(next)
                .await?;
            let is_live = is_live || reader.is_caught_up();
            if is_live {
                batch.push(Arc::new(Record {
                    t: site.controller.log().now(),
                    event: Event::Clock,
                }));
            }
            let data =
                serde_json::to_string(&Vec::from_iter(batch.iter().map(Arc::as_ref))).ok()?;
            Some((
                Ok::<_, Infallible>(Message::default().data(data)),
                (site, reader, permit, is_live),
            ))
        },
    );
    Sse::new(batches).into_response()
}
