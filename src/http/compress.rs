//! Compression of responses with gzip, for clients that accept it.

use std::io::{self, Write};
use std::mem;

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{StreamExt, stream};
use quarry_core::util::log;
use tokio::task::{spawn_blocking, yield_now};

/// The smallest body that is compressed. A smaller one fits in one packet anyway.
const MIN_BYTES: u64 = 1024;
/// The beginnings of the content types that are worth compressing.
const TEXT_TYPES: [&str; 3] = ["text/", "application/json", "image/svg+xml"];

/// Middleware that compresses a text response to a `GET` request, if the client accepts gzip and
/// the body is not small.
pub(super) async fn compress(request: Request, next: Next) -> Response {
    let wants_gzip = request.method() == Method::GET && accepts_gzip(request.headers());
    let (mut head, body) = next.run(request).await.into_parts();

    let length = body.size_hint().exact();
    let is_small = length.is_some_and(|length| length < MIN_BYTES);
    if !is_text(&head.headers) || is_small {
        return Response::from_parts(head, body);
    }
    head.headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    if !wants_gzip {
        return Response::from_parts(head, body);
    }

    head.headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    head.headers.remove(CONTENT_LENGTH);
    if length.is_none() {
        return Response::from_parts(head, compress_stream(body));
    }
    match compress_whole(body).await {
        Ok(bytes) => Response::from_parts(head, bytes.into()),
        Err(error) => {
            log::error!(%error, "cannot compress a response");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

fn is_text(headers: &HeaderMap) -> bool {
    let content_type =
        headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    TEXT_TYPES.iter().any(|prefix| content_type.starts_with(prefix))
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .flat_map(|list| list.to_str().unwrap_or_default().split(','))
        .any(allows_gzip)
}

/// Whether an element of `Accept-Encoding`, such as `gzip;q=0.5`, gives gzip a positive weight.
fn allows_gzip(coding: &str) -> bool {
    let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
    let weight = weight.trim().trim_start_matches(['q', 'Q', '=']);
    let is_positive = weight.parse::<f32>().is_ok_and(|weight| weight > 0.0);
    name.trim().eq_ignore_ascii_case("gzip") && is_positive
}

fn encoder() -> GzEncoder<Vec<u8>> {
    GzEncoder::new(Vec::new(), Compression::default())
}

/// Compresses a body of known length on a blocking thread.
async fn compress_whole(body: Body) -> io::Result<Vec<u8>> {
    let bytes = to_bytes(body, usize::MAX).await.map_err(io::Error::other)?;
    spawn_blocking(move || {
        let mut encoder = encoder();
        encoder.write_all(&bytes)?;
        encoder.finish()
    })
    .await?
}

/// Compresses a body of unknown length, such as an event stream. Flushes after each chunk, so that
/// the client can decode an event as soon as it is sent.
fn compress_stream(body: Body) -> Body {
    // The state becomes `None` once the gzip trailer has been sent.
    let initial_state = Some((body.into_data_stream(), encoder()));
    Body::from_stream(stream::try_unfold(initial_state, async |state| {
        let Some((mut chunks, mut encoder)) = state else {
            return io::Result::Ok(None);
        };
        let Some(chunk) = chunks.next().await else {
            let trailer = Bytes::from(encoder.finish()?);
            return Ok(Some((trailer, None)));
        };
        // Chunks are small, but a long run of them must not occupy the executor.
        yield_now().await;
        encoder.write_all(&chunk.map_err(io::Error::other)?)?;
        encoder.flush()?;
        let compressed = Bytes::from(mem::take(encoder.get_mut()));
        let next_state = Some((chunks, encoder));
        Ok(Some((compressed, next_state)))
    }))
}

#[cfg(test)]
mod tests {
    use flate2::write::GzDecoder;

    use super::*;

    #[test]
    fn gzip_must_be_listed_with_a_weight_above_zero() {
        for (list, is_accepted) in [
            ("gzip, deflate, br", true),
            ("br, GZIP; q=0.5", true),
            ("gzip;q=0", false),
            ("identity", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(list))]);
            assert_eq!(accepts_gzip(&headers), is_accepted, "{list}");
        }
    }

    #[tokio::test]
    async fn each_chunk_of_a_stream_can_be_decoded_before_the_next() {
        let events = ["data: one\n\n", "data: two\n\n"];
        let body = Body::from_stream(stream::iter(events.map(io::Result::Ok)));
        let mut chunks = compress_stream(body).into_data_stream();
        let mut decoder = GzDecoder::new(Vec::new());
        for event in events {
            let chunk = chunks.next().await.unwrap().unwrap();
            decoder.write_all(&chunk).unwrap();
            decoder.flush().unwrap();
            assert_eq!(mem::take(decoder.get_mut()), event.as_bytes());
        }
        let trailer = chunks.next().await.unwrap().unwrap();
        decoder.write_all(&trailer).unwrap();
        assert!(decoder.finish().unwrap().is_empty());
        assert!(chunks.next().await.is_none());
    }
}
