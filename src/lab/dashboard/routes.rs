//! The dashboard's routes, and the checks that every request passes.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::body::HttpBody;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Path, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ORIGIN,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use quarry_pages::assets;
use quarry_sim::model::action::Action;
use quarry_sim::model::details::Query;

use super::addresses::AddressLimits;
use super::audience::Audience;
use super::response::{Handled, body_with_permit, busy, error, read_json, run_blocking};
use super::site::Site;
use super::{class, events, explorers, metrics, open, privacy, replay};
use crate::class::Reason;

/// Maximum size of an action in bytes.
const MAX_BODY: usize = 64 << 10;
/// Maximum size of an action in a simulation, where it can list a number for each of 100,000 nodes.
const MAX_SIMULATION_BODY: usize = 4 << 20;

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

/// Builds the dashboard's routes. A request passes `guard` and, unless its route is public, the check
/// that keeps a class private.
pub(super) fn router(site: Arc<Site>) -> Router {
    let max_body = if site.network.log().is_simulated() { MAX_SIMULATION_BODY } else { MAX_BODY };
    Router::new()
        .route("/metrics", get(metrics::metrics))
        .route("/api/events", get(events::events))
        .route("/api/status", get(status))
        .route("/api/access", get(access))
        .route("/api/action", post(action))
        .route("/api/lessons", get(lessons))
        .route("/api/replay", get(saved_run))
        .route("/api/class/me", get(class::me))
        .route("/api/class/work", post(class::work))
        .route("/api/class/block", post(class::block))
        .route("/api/class/answer", post(class::answer))
        .route("/api/class/qr", get(class::qr))
        .route("/api/class/export", get(class::export))
        .route("/api/{kind}/{id}", get(query))
        .route("/explorer/{*rest}", get(explorers::explorer).post(explorers::reject))
        .route_layer(from_fn_with_state(Arc::clone(&site), privacy::check))
        .merge(public_routes())
        .fallback(other_page)
        .layer(DefaultBodyLimit::max(max_body))
        .layer(from_fn_with_state(Arc::clone(&site), guard))
        .with_state(site)
}

/// The only routes that a class serves to everyone. They either check a secret of their own, or
/// respond in a way that does not depend on the students.
fn public_routes() -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(async |headers: HeaderMap| asset(&headers, "index.html")))
        .route(
            "/assets/{*name}",
            get(async |Path(name): Path<String>, headers: HeaderMap| asset(&headers, &name)),
        )
        .route("/join", get(async |headers: HeaderMap| asset(&headers, "join.html")))
        .route("/healthy", get(async || "ok\n"))
        .route("/api/languages", get(languages))
        .route("/api/languages/{code}", get(language))
        .route("/api/class/join", post(class::join))
        .route("/open/{ticket}", get(open::open))
}

/// Responds to an unknown path. A variant of `/join` that a phone's keyboard produces, such as
/// `/Join.`, redirects to the students' page.
async fn other_page(uri: Uri) -> Response {
    let path = uri.path().replace("%20", "");
    if !path.trim_matches(['/', '.']).eq_ignore_ascii_case("join") {
        return error(StatusCode::NOT_FOUND, "no such page");
    }
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Redirect::to(&format!("{}join{query}", explorers::root_of(&path))).into_response()
}

/// Determines the audience of a request, checks its `Host` and `Origin`, and adds [`HEADERS`] to the
/// response.
async fn guard(State(site): State<Arc<Site>>, mut request: Request, next: Next) -> Response {
    let mut audience = if site.has_token(request.headers()) {
        Audience::Owner
    } else if site.class.is_some() {
        Audience::guest(&request, &site.lab.path())
    } else {
        Audience::of(&request, &site.endpoint.url, &site.lab.path())
    };
    if let Some(public) = site.class.as_ref().and_then(|class| class.settings.url.as_ref()) {
        // This origin is the lab's own, whatever `Host` a proxy sends.
        if request.headers().get_all(ORIGIN).iter().all(|origin| *origin == public.origin) {
            request.headers_mut().remove(ORIGIN);
        }
        if let Audience::Guest { url, .. } = &mut audience {
            url.clone_from(&public.base);
        }
    }
    request.extensions_mut().insert(audience.clone());

    let mut response = match site.hosts.check(&request) {
        Ok(()) => limit_address(&site, &audience, request, next).await,
        Err(rejection) => error(StatusCode::FORBIDDEN, rejection),
    };
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Runs a request, unless its device has made too many during a class.
async fn limit_address(
    site: &Site,
    audience: &Audience,
    mut request: Request,
    next: Next,
) -> Response {
    let limited = limited_address(site, &request);
    request.extensions_mut().insert(class::Device(limited.map(|(_, address)| address)));
    let Some((limits, address)) = limited else {
        return next.run(request).await;
    };
    let Some(permit) = limits.admit(address) else {
        if let Some(class) = &site.class {
            class.report_limited(address);
        }
        let message = "This device has sent too many requests. Try again in a moment.";
        return class::reject(site, audience, Reason::TooFast.because(message)).await;
    };

    // A streamed response, whose size is unknown, counts as in flight until it ends.
    next.run(request).await.map(|body| match body.size_hint().exact() {
        Some(_) => body,
        None => body_with_permit(body.into_data_stream(), permit),
    })
}

/// Returns the client's IP address with its limits, if any apply to this request.
fn limited_address<'a>(site: &'a Site, request: &Request) -> Option<(&'a AddressLimits, IpAddr)> {
    if site.class.as_ref()?.shares_addresses() {
        return None;
    }
    let limits = site.addresses.as_ref()?;
    let client = request.extensions().get::<ConnectInfo<SocketAddr>>()?;
    let address = client.ip().to_canonical();
    let is_limited = limits.applies_to(address) && !site.has_token(request.headers());
    is_limited.then_some((limits, address))
}

/// Responds with one of the built-in files of the pages.
fn asset(headers: &HeaderMap, name: &str) -> Response {
    match assets::find(name) {
        Some((kind, body)) => quarry_http::asset(headers, kind, body),
        None => error(StatusCode::NOT_FOUND, "no such file"),
    }
}

/// `GET /api/status`: the state of the lab, without what the audience may not see.
async fn status(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
) -> Response {
    let status = site.network.status(&site.endpoint.url);
    Json(audience.status(status)).into_response()
}

/// `GET /api/access`: responds with 204 if the request has the lab's token, and otherwise with 403.
async fn access(State(site): State<Arc<Site>>, headers: HeaderMap) -> Response {
    site.reject_without_token(&headers).unwrap_or_else(|| StatusCode::NO_CONTENT.into_response())
}

/// `POST /api/action`: applies an action. It needs the lab's token, or a student's for the few
/// actions that students may send.
async fn action(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    request: Request,
) -> Response {
    // The token comes first, so that nobody else can hold a connection with an unfinished body.
    if let Some(rejection) = site.reject_without_token(request.headers()) {
        if site.has_student_token(request.headers()) {
            return class::action(&site, &audience, request).await.into_response();
        }
        return rejection;
    }
    match read_json::<Action>(request).await {
        // `down` ends the slow actions, so it must not wait behind them.
        Ok(down @ Action::Down {}) => {
            Json(site.network.apply(&down).unwrap_or_default()).into_response()
        }
        Ok(action) => {
            site.respond(&site.actions, &Audience::Owner, move |network| network.apply(&action))
                .await
        }
        Err(invalid) => invalid,
    }
}

/// `GET /api/lessons`: the lessons to which the lab can switch.
async fn lessons(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    headers: HeaderMap,
) -> Response {
    site.query(&headers, &audience, |network| Ok(network.lessons())).await
}

/// `GET /api/languages`: the languages of the pages.
async fn languages(State(site): State<Arc<Site>>) -> Response {
    Json(site.languages.list()).into_response()
}

/// `GET /api/languages/CODE`: the translations of one language.
async fn language(State(site): State<Arc<Site>>, Path(code): Path<String>) -> Response {
    match site.languages.get(&code) {
        Some(language) => Json(language).into_response(),
        None => error(StatusCode::NOT_FOUND, "no such language"),
    }
}

/// `GET /api/replay`: the run so far, as a self-contained HTML page that replays it.
async fn saved_run(State(site): State<Arc<Site>>, headers: HeaderMap) -> Handled {
    let (permits, _waiting) = if site.has_token(&headers) {
        (&site.actions, None)
    } else {
        let waiting = site.viewers.waiting.try_acquire().map_err(|_| busy())?;
        (&site.replays, Some(waiting))
    };
    let log = site.network.log().clone();
    let directory = site.lab.path();
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"quarry-run.html\""),
    ];
    let page = run_blocking(permits, move || replay::render(&log, Some(&directory))).await?;
    Ok((headers, page).into_response())
}

/// `GET /api/KIND/ID`: the details of one node, block or transaction.
async fn query(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    Path((kind, id)): Path<(String, String)>,
    headers: HeaderMap,
) -> Response {
    let query = match Query::parse(&kind, &id) {
        Some(Ok(query)) => query,
        Some(Err(invalid)) => return error(StatusCode::BAD_REQUEST, invalid),
        None => return error(StatusCode::NOT_FOUND, "no such page"),
    };
    site.query(&headers, &audience, move |network| network.details(&query)).await
}
