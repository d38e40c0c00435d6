//! `/explorer/N/`: the explorer of node N, for viewers who can reach only the dashboard.
//!
//! Only `GET` requests are relayed, without the viewer's headers, and only to the address that the
//! lab itself uses for that node. A viewer therefore cannot broadcast or reach another server.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::State;
use axum::http::header::{
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, IF_NONE_MATCH, LOCATION, REFRESH, RETRY_AFTER,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use futures::StreamExt;
use quarry_sim::error::LabError;
use tokio::time::timeout;

use super::response::{body_with_permit, error};
use super::site::Site;

/// Time that a node has for a response. It exceeds the explorer's own timeouts.
const TIMEOUT: Duration = Duration::from_secs(25);
/// Maximum size of a response, other than an event stream.
const MAX_BYTES: usize = 32 << 20;
/// The only headers of the viewer that are passed on to the node.
const REQUEST_HEADERS: [HeaderName; 2] = [IF_NONE_MATCH, HeaderName::from_static("last-event-id")];
/// The node's headers that are passed on unchanged to the viewer.
const RESPONSE_HEADERS: [HeaderName; 4] =
    [CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, RETRY_AFTER];

/// `GET /explorer/N/PATH`: relays the request to the explorer of node N.
pub(super) async fn explorer(
    State(site): State<Arc<Site>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let rest = uri.path().strip_prefix("/explorer/").unwrap_or_default();
    let (number, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let Ok(number) = number.parse::<usize>() else {
        return error(StatusCode::NOT_FOUND, "no such node");
    };
    let address = site.network.explorer(number);
    if matches!(address, Err(LabError::Invalid(_))) {
        return error(StatusCode::NOT_FOUND, "no such node");
    }
    if path.is_empty() {
        return Redirect::to(&format!("{number}/")).into_response();
    }
    // This response can quote the node's errors, with paths and addresses.
    if path == "/ready" {
        return error(StatusCode::NOT_FOUND, "no such page");
    }

    let Ok(address) = address else {
        return unavailable(&format!("Node {number} is not running"));
    };
    let Ok(_waiting) = site.viewers.waiting.try_acquire() else {
        return unavailable("The lab is busy");
    };
    let response = relay(&site, address, path, uri.query(), &headers);
    match timeout(TIMEOUT, response).await {
        Ok(Ok(response)) => response,
        Ok(Err(_)) | Err(_) => unavailable(&format!("Node {number} does not respond")),
    }
}

/// `POST /explorer/…`: rejects a form, such as the faucet's, because the relay is read-only.
pub(super) async fn reject() -> Response {
    let text = "This copy of the explorer is read-only. Open the node's own explorer, such as that \
                of the network's entrance.\n";
    (StatusCode::METHOD_NOT_ALLOWED, text).into_response()
}

/// Returns a 503, after which a browser loads the page again by itself.
fn unavailable(reason: &str) -> Response {
    let headers = [(RETRY_AFTER, "3"), (REFRESH, "3")];
    let text = format!("{reason}; try again in a moment.\n");
    (StatusCode::SERVICE_UNAVAILABLE, headers, text).into_response()
}

fn select_headers(headers: &HeaderMap, names: &[HeaderName]) -> HeaderMap {
    let pair = |name: &HeaderName| Some((name.clone(), headers.get(name)?.clone()));
    names.iter().filter_map(pair).collect()
}

/// Requests `path` from the explorer at `address`, and adapts the response to the dashboard's URLs.
async fn relay(
    site: &Site,
    address: SocketAddr,
    path: &str,
    query: Option<&str>,
    headers: &HeaderMap,
) -> io::Result<Response> {
    let mut headers = select_headers(headers, &REQUEST_HEADERS);
    // The node must not take the viewer for a client on its own machine.
    headers.insert("forwarded", HeaderValue::from_static("for=unknown"));
    let target = match query {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let (head, body) = quarry_http::get(address, &target, headers).await?.into_parts();

    let header_text =
        |name: HeaderName| head.headers.get(name).and_then(|value| value.to_str().ok());
    let mut headers = select_headers(&head.headers, &RESPONSE_HEADERS);
    let root = root_of(path);
    if let Some(location) = header_text(LOCATION).and_then(|location| location.strip_prefix('/')) {
        let location = format!("{root}{location}").try_into();
        headers.insert(LOCATION, location.map_err(io::Error::other)?);
    }

    let content_type = header_text(CONTENT_TYPE).unwrap_or_default();
    let body = if content_type.starts_with("text/event-stream") {
        let Ok(permit) = Arc::clone(&site.viewers.streams).try_acquire_owned() else {
            return Ok(unavailable("The lab has too many viewers"));
        };
        let stopped = site.network.stop_token().clone().cancelled_owned();
        let chunks = body.into_data_stream().take_until(stopped);
        body_with_permit(chunks, permit)
    } else {
        let bytes = to_bytes(body, MAX_BYTES).await.map_err(io::Error::other)?;
        if content_type.starts_with("text/html") {
            relink(&String::from_utf8_lossy(&bytes), &root).into()
        } else {
            bytes.into()
        }
    };
    Ok((head.status, headers, body).into_response())
}

/// Returns the relative URL of the root, as seen from the page at `path`. Relative
/// links also work if a proxy serves the dashboard under a prefix.
pub(super) fn root_of(path: &str) -> String {
    match path.matches('/').count() {
        0 | 1 => "./".to_owned(),
        slashes => "../".repeat(slashes - 1),
    }
}

/// Makes the absolute links of a page start at `root`. The page's text is never changed by mistake,
/// because the explorer escapes the quotes in it.
fn relink(page: &str, root: &str) -> String {
    let mut page = page.to_owned();
    for attribute in ["href", "src", "action"] {
        page = page.replace(&format!(" {attribute}=\"/"), &format!(" {attribute}=\"{root}"));
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_become_relative_to_the_page() {
        let page = r#"<a href="/"><img src="/icon.svg"></a> href=&quot;/ <form action="/search">"#;
        for (path, root) in [("/", "./"), ("/forks", "./"), ("/block/1", "../")] {
            let expected = format!(
                r#"<a href="{root}"><img src="{root}icon.svg"></a> href=&quot;/ <form action="{root}search">"#
            );
            assert_eq!(relink(page, &root_of(path)), expected);
        }
    }
}
