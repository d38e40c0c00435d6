//! Keeps a class private: a request needs the class's code, a student's token or the lab's token.
//!
//! A link, as to an explorer, cannot send a header. A client that is admitted therefore gets the code
//! as a cookie. It never holds a token, because a browser sends a cookie to every port of the host.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::{ACCEPT, COOKIE, SET_COOKIE};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};

use super::audience::Audience;
use super::class::reject;
use super::site::{Site, bearer_token};
use crate::class::{Reason, Rejection};

/// Middleware that admits a request if the lab has no class, or if the request has a valid cookie,
/// code or token. A browser that is not admitted is redirected to the dashboard.
pub(super) async fn check(
    State(site): State<Arc<Site>>,
    Extension(audience): Extension<Audience>,
    request: Request,
    next: Next,
) -> Response {
    let Some(class) = &site.class else {
        return next.run(request).await;
    };
    // The port distinguishes two classes on one machine.
    let port = site.endpoint.listen.map_or(0, |listen| listen.port());
    let name = format!("quarry-class-{port}");
    let headers = request.headers();
    // The header comes first, so that a client with a token does not wait for the check of its cookie.
    let by_header = if site.has_token(headers) {
        Ok(())
    } else {
        class.check_viewer(bearer_token(headers)).await
    };
    let Err(mut rejection) = by_header else {
        let cookie = format!("{name}={}; Path=/; HttpOnly; SameSite=Lax", class.code());
        return ([(SET_COOKIE, cookie)], next.run(request).await).into_response();
    };

    match class.check_viewer(cookie(headers, &name).unwrap_or_default()).await {
        Ok(()) => return next.run(request).await,
        // The cookie has not been checked, and may be right.
        Err(unchecked @ Rejection::Class(Reason::TooFast, _)) => rejection = unchecked,
        Err(_) => {}
    }

    let accept = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
    let is_navigation = accept.is_some_and(|accept| accept.starts_with("text/html"));
    // The URL of the dashboard is relative, because a proxy may serve the lab below a path.
    let root = "../".repeat(request.uri().path().matches('/').count() - 1) + ".";
    let rejected = reject(&site, &audience, rejection).await;
    // A browser forgets the cookie when it closes. The dashboard asks for the code.
    if is_navigation { Redirect::to(&root).into_response() } else { rejected }
}

/// Returns only the first cookie of this name, so that one request cannot try many codes.
fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // The cookies of other applications on the host need not be text.
    headers
        .get_all(COOKIE)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
        .find_map(|(key, value)| (key == name).then_some(value))
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn cookie_is_found_among_those_of_other_applications() {
        let mut headers = HeaderMap::new();
        for line in [&b"x"[..], b"a=\xff; class-11=B; class-1=C; class-1=D"] {
            headers.append(COOKIE, HeaderValue::from_bytes(line).unwrap());
        }
        assert_eq!(cookie(&headers, "class-1"), Some("C"));
        assert_eq!(cookie(&headers, "class"), None);
    }
}
