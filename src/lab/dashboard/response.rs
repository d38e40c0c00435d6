//! What the dashboard's handlers share: error responses, blocking work, and the bodies of requests
//! and responses.

use std::time::Duration;

use axum::Json;
use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt};
use quarry_http::PermitPool;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// Time that a client has to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a handler. Its error is a response too, so that `?` can return a rejection.
pub(super) type Handled = Result<Response, Response>;

/// The JSON body of an error response.
#[derive(Serialize, Deserialize)]
pub(super) struct ErrorBody {
    pub(super) error: String,
}

pub(super) fn error(status: StatusCode, message: impl ToString) -> Response {
    (status, Json(ErrorBody { error: message.to_string() })).into_response()
}

/// Returns the 503 for a request that exceeds a limit on concurrent requests.
pub(super) fn busy() -> Response {
    error(StatusCode::SERVICE_UNAVAILABLE, "the lab is busy; try again")
}

/// Runs `work` on a blocking thread, once one of `permits` is free.
pub(super) async fn run_blocking<T: Send + 'static>(
    permits: &PermitPool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Response> {
    let permit = permits.acquire().await.ok_or_else(busy)?;
    permit.run(work).await.map_err(|panic| error(StatusCode::INTERNAL_SERVER_ERROR, panic))
}

/// Returns a streamed body that holds `permit` until the body is dropped.
pub(super) fn body_with_permit(
    chunks: impl Stream<Item = Result<Bytes, axum::Error>> + Send + 'static,
    permit: OwnedSemaphorePermit,
) -> Body {
    Body::from_stream(chunks.inspect(move |_| {
        // This makes the closure, and so the body, own the permit.
        let _held = &permit;
    }))
}

/// Reads a JSON body, whatever its content type.
pub(super) async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Response> {
    let body = timeout(BODY_TIMEOUT, Bytes::from_request(request, &()))
        .await
        .map_err(|_| error(StatusCode::REQUEST_TIMEOUT, "the action did not arrive in time"))?
        .map_err(IntoResponse::into_response)?;
    serde_json::from_slice(&body).map_err(|invalid| error(StatusCode::BAD_REQUEST, invalid))
}
