//! Responses with embedded files, which a browser revalidates instead of downloading them again.

use std::hash::{DefaultHasher, Hasher};

use axum::http::header::{CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

/// Responds with `text`, or with 304 if the request's `headers` show that the client has it.
pub fn asset(headers: &HeaderMap, content_type: &'static str, text: &'static str) -> Response {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    let tag = format!("\"{:016x}\"", hasher.finish());
    let is_cached = headers
        .get_all(IF_NONE_MATCH)
        .iter()
        .any(|tags| tags.to_str().is_ok_and(|tags| tags.contains(&tag)));

    // The tag is weak because the compressed response has it too.
    let etag_header = [(ETAG, format!("W/{tag}"))];
    if is_cached {
        (StatusCode::NOT_MODIFIED, etag_header).into_response()
    } else {
        (etag_header, [(CONTENT_TYPE, content_type)], text).into_response()
    }
}
