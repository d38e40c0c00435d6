//! An asynchronous `GET` request, for a server that relays the response.

use std::io;
use std::net::SocketAddr;

use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{HeaderMap, Request, Response};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Requests `path` on a new connection to `address`. The connection closes when the future or the
/// response's body is dropped. The caller sets the timeout.
pub async fn get(
    address: SocketAddr,
    path: &str,
    headers: HeaderMap,
) -> io::Result<Response<Body>> {
    let mut request = Request::get(path)
        .header(HOST, address.to_string())
        .body(Body::empty())
        .map_err(io::Error::other)?;
    request.headers_mut().extend(headers);

    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    // The response or its body reports the connection's errors.
    tokio::spawn(connection);
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    Ok(response.map(Body::new))
}
