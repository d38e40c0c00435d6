//! [`RequestError`]: why a page or an API request failed.

use std::fmt::Display;

use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use quarry_chain::storage::StorageError;
use quarry_core::util::log;
use quarry_mempool::MempoolStopped;
use quarry_miner::{RegtestError, TemplateError};

/// An HTTP error status and a message for the client. The response is plain text, and carries the
/// error as an extension so that pages can render it as HTML.
#[derive(Debug, Clone)]
pub(crate) struct RequestError {
    pub(super) status: StatusCode,
    pub(super) message: String,
}

impl RequestError {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    /// 400: the request is malformed.
    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// 404: the requested item does not exist.
    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// 503: the same request may succeed later.
    pub(super) fn unavailable(reason: impl Display) -> Self {
        let message = format!("{reason}; try again in a moment.");
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// 500: an internal error. The details are logged and not shown to the client.
    pub(super) fn internal(error: &impl Display) -> Self {
        log::error!(%error, "explorer request failed");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Internal error while reading node data; see the node's log for details.",
        )
    }
}

impl From<StorageError> for RequestError {
    fn from(error: StorageError) -> Self {
        Self::internal(&error)
    }
}

impl From<MempoolStopped> for RequestError {
    fn from(_: MempoolStopped) -> Self {
        Self::unavailable("The node is stopping")
    }
}

impl From<RegtestError> for RequestError {
    fn from(error: RegtestError) -> Self {
        if let RegtestError::Template(TemplateError::MempoolStopped(stopped)) = error {
            return stopped.into();
        }
        let cause = match &error {
            RegtestError::NotMined { cause, .. } => cause,
            other => other,
        };
        match cause {
            RegtestError::FaucetEmpty { .. } => Self::bad_request(error.to_string()),
            // These errors can contain file paths, which remote clients must not see.
            RegtestError::Database(_) | RegtestError::Submit(_) => Self::internal(&error),
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        }
    }
}

impl IntoResponse for RequestError {
    fn into_response(self) -> Response {
        let mut response = (self.status, self.message.clone()).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            let seconds = HeaderValue::from_static("1");
            response.headers_mut().insert(RETRY_AFTER, seconds);
        }
        response.extensions_mut().insert(self);
        response
    }
}
