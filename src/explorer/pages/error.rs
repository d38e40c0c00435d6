//! Error pages.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use maud::html;

use super::layout;
use crate::error::RequestError;
use crate::site::Site;

/// Middleware that turns the response of a [`RequestError`] into a page.
pub(super) async fn render(State(site): State<Arc<Site>>, mut response: Response) -> Response {
    let Some(error) = response.extensions_mut().remove::<RequestError>() else {
        return response;
    };
    let title = error.status.canonical_reason().unwrap_or("Error");
    let body = html! {
        h1 { (title) }
        section.card { p { (error.message) } }
    };
    let mut page = (error.status, layout::page(&site, title, &body)).into_response();
    if let Some(delay) = response.headers_mut().remove(RETRY_AFTER) {
        page.headers_mut().insert(RETRY_AFTER, delay);
    }
    page
}

/// Fallback handler for unknown paths.
pub(super) async fn unknown() -> RequestError {
    RequestError::not_found(
        "Page not found. Use the search box to look up a height, block hash, transaction ID or \
         address.",
    )
}
