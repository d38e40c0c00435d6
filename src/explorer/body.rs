//! Reads the body of a `POST` request, within limits.

use std::time::Duration;

use axum::body::{Bytes, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use tokio::time::timeout;

use super::error::RequestError;

/// Maximum size of a request body. The largest transaction or package that the mempool accepts has
/// about 200,000 hexadecimal digits.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Time that a client has to send the body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the whole body. Fails with 413 if it is too large or cut off, and with 408 if it is late.
pub(super) async fn read(request: Request) -> Result<Bytes, RequestError> {
    match timeout(BODY_TIMEOUT, to_bytes(request.into_body(), MAX_BODY_BYTES)).await {
        Ok(Ok(bytes)) => Ok(bytes),
        Ok(Err(_)) => Err(RequestError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("The request body is incomplete or exceeds {MAX_BODY_BYTES} bytes."),
        )),
        Err(_) => Err(RequestError::new(
            StatusCode::REQUEST_TIMEOUT,
            "The request body did not arrive in time.",
        )),
    }
}
