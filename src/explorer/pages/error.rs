//! Error pages.

use std::fmt::Display;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::html;

use super::layout::{self, Page};

/// An HTTP error status and a message for the visitor.
#[derive(Debug)]
pub(crate) struct PageError {
    status: StatusCode,
    message: String,
}

impl PageError {
    /// 400: the request is malformed.
    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            message: message.into(),
        }
    }

    /// 404: the requested item does not exist.
    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            message: message.into(),
        }
    }

    /// 503: too many pages are being rendered concurrently.
    pub(crate) fn busy() -> Self {
        Self {
            status: StatusCode::SERVICE_UNAVAILABLE,
            message: "The node is busy; try again in a moment.".to_owned(),
        }
    }

    /// 500: an internal error. The details are logged and not shown to the visitor.
    pub(crate) fn internal(error: &impl Display) -> Self {
        tracing::error!(%error, "cannot render explorer page");
        Self {
            status: StatusCode::INTERNAL_SERVER_ERROR,
            message: "Internal error while reading node data; see the node's log for details."
                .to_owned(),
        }
    }
}

/// Maps a storage error to [`PageError::internal`].
pub(super) fn stored<T, E: Display>(result: Result<T, E>) -> Result<T, PageError> {
    result.map_err(|error| PageError::internal(&error))
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let title = self.status.canonical_reason().unwrap_or("Error");
        let body = html! {
            h1 { (title) }
            p { (self.message) }
        };
        let page = layout::page(
            &Page {
                title,
                is_live: false,
            },
            &body,
        );
        (self.status, page).into_response()
    }
}

/// Fallback handler for unknown paths.
pub(crate) async fn unknown() -> PageError {
    PageError::not_found(
        "Page not found. Use the search box to look up a height, block hash, transaction ID or address.",
    )
}
