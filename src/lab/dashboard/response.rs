//! The error responses of the dashboard's API, and the request bodies that can cause them.

use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quarry_http::PermitPool;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

/// Time that a client has to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Handled = Result<Response, Response>;

#[derive(Serialize, Deserialize)]
pub(super) struct ErrorBody {
    pub(super) error: String,
}

pub(super) fn error(status: StatusCode, message: impl ToString) -> Response {
    let error = message.to_string();
    (status, Json(ErrorBody { error })).into_response()
}

pub(super) fn busy() -> Response {
    error(StatusCode::SERVICE_UNAVAILABLE, "the lab is busy; try again")
}

/// Runs `work` on a blocking thread, once one of `permits` is free.
pub(super) async fn run_blocking<T: Send + 'static>(
    permits: &PermitPool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Response> {
    let permit = permits.acquire().await.ok_or_else(busy)?;
    let result = permit.run(work).await;
    result.map_err(|panic| error(StatusCode::INTERNAL_SERVER_ERROR, panic))
}

/// Reads a JSON body, whatever its content type.
pub(super) async fn read_json<T: DeserializeOwned>(request: Request) -> Result<T, Response> {
    let late = |_| error(StatusCode::REQUEST_TIMEOUT, "the action did not arrive in time");
    let body = timeout(BODY_TIMEOUT, Bytes::from_request(request, &())).await;
    let body = body.map_err(late)?.map_err(IntoResponse::into_response)?;
    serde_json::from_slice(&body).map_err(|invalid| error(StatusCode::BAD_REQUEST, invalid))
}
