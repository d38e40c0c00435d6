//! The dashboard's routes, and the checks that every request passes.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Path, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use tokio::time::timeout;

use super::audience::Audience;
use super::response::{busy, error};
use super::site::Site;
use super::{assets, events, explorers};
use crate::http;
use crate::lab::model::action::Action;
use crate::lab::model::details::Query;

/// Maximum size of an action in bytes.
const MAX_BODY: usize = 64 << 10;
/// The same for a simulation, whose actions can list a number for each of 100,000 nodes.
const MAX_SIMULATION_BODY: usize = 4 << 20;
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

pub(super) fn router(site: Arc<Site>) -> Router {
    let max_body = if site.network.log().is_simulated() {
        MAX_SIMULATION_BODY
    } else {
        MAX_BODY
    };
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
        .layer(DefaultBodyLimit::max(max_body))
        .layer(from_fn_with_state(Arc::clone(&site), guard))
        .with_state(site)
}

async fn guard(State(site): State<Arc<Site>>, mut request: Request, next: Next) -> Response {
    let audience = if site.has_token(request.headers()) {
        Audience::Owner
    } else {
        Audience::of(&request, &site.endpoint.url, &site.lab.path())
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

fn asset(headers: &HeaderMap, name: &str) -> Response {
    match assets::find(name) {
        Some((kind, body)) => http::asset(headers, kind, body),
        None => error(StatusCode::NOT_FOUND, "no such file"),
    }
}

async fn status(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
) -> Response {
    let status = site.network.status(&site.endpoint.url);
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
            Json(site.network.apply(&down).unwrap_or_default()).into_response()
        }
        Ok(action) => {
            site.respond(&site.actions, &Audience::Owner, move |network| {
                network.apply(&action)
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
    let parsed = match kind.as_str() {
        "node" => id.parse().map(Query::Node),
        "block" => (id.parse().map(Query::Block)).map_err(|_| hex_error("a block hash")),
        "tx" => (id.parse().map(Query::Transaction)).map_err(|_| hex_error("a txid")),
        _ => return error(StatusCode::NOT_FOUND, "no such page"),
    };
    let query = match parsed {
        Ok(query) => query,
        Err(invalid) => return error(StatusCode::BAD_REQUEST, invalid),
    };
    let Ok(_waiting) = site.waiting.try_acquire() else {
        return busy();
    };
    site.respond(&site.queries, &audience, move |network| {
        network.details(&query)
    })
    .await
}

fn hex_error(what: &str) -> String {
    format!("{what} has 64 hex digits")
}
