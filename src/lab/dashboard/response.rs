//! The error responses of the dashboard's API.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) struct ErrorBody {
    pub(super) error: String,
}

pub(super) fn error(status: StatusCode, message: impl ToString) -> Response {
    let error = message.to_string();
    (status, Json(ErrorBody { error })).into_response()
}

pub(super) fn busy() -> Response {
    error(
        StatusCode::SERVICE_UNAVAILABLE,
        "the lab is busy; try again",
    )
}
