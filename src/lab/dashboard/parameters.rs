//! The query parameters of each route. Any other one is an error.

use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::Response;
use quarry_http::unknown_parameter;

use super::response::error;

/// Returns the parameters of a route, or `None` if it accepts any.
fn known_parameters(path: &str) -> Option<&'static [&'static str]> {
    match path {
        // Mail programs and chats add parameters to the links that people open.
        "/" | "/join" => None,
        // The node checks the parameters of its explorer.
        _ if path.starts_with("/explorer/") => None,
        "/api/events" => Some(&["from", "recent"]),
        "/api/class/me" => Some(&["after"]),
        _ => Some(&[]),
    }
}

/// Middleware that responds with 400 to a query parameter that the route does not know.
pub(super) async fn check(request: Request, next: Next) -> Response {
    let uri = request.uri();
    match known_parameters(uri.path()).and_then(|known| unknown_parameter(uri, known)) {
        Some(message) => error(StatusCode::BAD_REQUEST, message),
        None => next.run(request).await,
    }
}
