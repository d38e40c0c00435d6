//! Forwards connections to a server whose address can change.
//!
//! A forwarded connection ends when the server ends it, so the server's limits and timeouts also
//! bound this side.

use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::{HeaderValue, Request};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quarry_core::util::log;
use tokio::io::{AsyncWriteExt, copy, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::linger;
use super::locality::FORWARDED_FOR;
use super::serve::{ACCEPT_PAUSE, HEADER_TIMEOUT, Stream, prepare_stream};

/// Time that the server has to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Response sent while the server cannot be reached.
const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 24\r\n\
Connection: close\r\n\r\nthe node is not running\n";

/// What a forwarded connection carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Bytes, which pass unchanged.
    Bytes,
    /// HTTP requests, each of which gets the client's address as its `X-Forwarded-For`.
    Http,
}

/// Forwards each connection to the address that `locate` returns at that time. `locate` may block.
/// Never returns.
pub async fn forward(
    listener: TcpListener,
    traffic: Traffic,
    locate: impl Fn() -> io::Result<SocketAddr> + Clone + Send + 'static,
) {
    // Clients retry, so an outage is logged only once.
    let is_reachable = Arc::new(AtomicBool::new(true));
    loop {
        let (client, client_address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                log::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let locate = locate.clone();
        let is_reachable = Arc::clone(&is_reachable);
        tokio::spawn(async move {
            let connected = connect_to_server(locate).await;
            let was_reachable = is_reachable.swap(connected.is_ok(), Ordering::Relaxed);
            match connected {
                Ok(server) => relay(client, client_address.ip(), server, traffic).await,
                Err(error) => {
                    if was_reachable {
                        log::warn!(%error, "cannot forward connections");
                    }
                    reject(client, traffic).await;
                }
            }
        });
    }
}

/// Looks up the server's current address and connects to it, both within `CONNECT_TIMEOUT`.
async fn connect_to_server(
    locate: impl FnOnce() -> io::Result<SocketAddr> + Send + 'static,
) -> io::Result<TcpStream> {
    let connect = async {
        let address = spawn_blocking(locate).await??;
        TcpStream::connect(address).await
    };
    timeout(CONNECT_TIMEOUT, connect).await?
}

/// Closes a connection that cannot be forwarded. An HTTP client first gets status 503.
async fn reject(mut client: TcpStream, traffic: Traffic) {
    if traffic == Traffic::Http && client.write_all(UNAVAILABLE).await.is_ok() {
        linger::close(client).await;
    }
}

/// Relays one connection. An error on either side just ends it.
async fn relay(client: TcpStream, client_ip: IpAddr, server: TcpStream, traffic: Traffic) {
    let mut client = prepare_stream(client);
    let server = prepare_stream(server);
    match traffic {
        Traffic::Bytes => relay_bytes(client, server).await,
        Traffic::Http => {
            relay_requests(&mut client, server, client_ip).await;
            linger::close(client).await;
        }
    }
}

/// Copies bytes in both directions, until the server's output ends or cannot be delivered.
async fn relay_bytes(client: Stream, server: Stream) {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_server, mut to_server) = split(server);
    let upstream = async {
        let _ = copy(&mut from_client, &mut to_server).await;
        let _ = to_server.shutdown().await;
        // The client has finished sending, but the response may still come. Never complete, so that
        // only the other direction ends the relay.
        pending::<()>().await;
    };
    tokio::select! {
        () = upstream => {}
        _ = copy(&mut from_server, &mut to_client) => {}
    }
}

/// Passes each HTTP request on to the server with `client_ip` as its `X-Forwarded-For`, replacing
/// any value that the client sent. Returns when either connection has ended.
async fn relay_requests(client: &mut Stream, server: Stream, client_ip: IpAddr) {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(server)).await;
    let Ok((sender, upstream)) = handshake else {
        return;
    };
    let sender = &Mutex::new(sender);
    let service = service_fn(|mut request: Request<_>| async move {
        let forwarded_for =
            HeaderValue::try_from(client_ip.to_string()).expect("an IP address is ASCII");
        request.headers_mut().insert(FORWARDED_FOR, forwarded_for);
        let mut sender = sender.lock().await;
        sender.ready().await?;
        sender.send_request(request).await
    });

    let mut builder = hyper::server::conn::http1::Builder::new();
    builder.timer(TokioTimer::new()).title_case_headers(true).header_read_timeout(HEADER_TIMEOUT);
    let mut downstream = pin!(builder.serve_connection(TokioIo::new(client), service));
    tokio::select! {
        _ = downstream.as_mut() => return,
        _ = upstream => downstream.as_mut().graceful_shutdown(),
    }
    // The client still gets the rest of the last response.
    let _ = downstream.await;
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::HeaderMap;
    use axum::routing::post;
    use tokio::io::AsyncReadExt;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::{Limits, serve};

    async fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    /// Returns a connection through a forwarder to a server that repeats the client and the body.
    async fn connect(traffic: Traffic, stop: &CancellationToken) -> TcpStream {
        let ((inner, server), (outer, entrance)) = (listen().await, listen().await);
        let echo = async |headers: HeaderMap, body: String| {
            let clients: Vec<_> = headers.get_all(FORWARDED_FOR).iter().collect();
            format!("{clients:?} {body}")
        };
        let app = Router::new().route("/", post(echo));
        serve("test", inner, app, Limits { connections: 4 }, stop.clone());
        tokio::spawn(forward(outer, traffic, move || Ok(server)));
        TcpStream::connect(entrance).await.unwrap()
    }

    fn request(connection: &str, body: &str) -> String {
        format!(
            "POST / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 10.0.0.1\r\nConnection: {connection}\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        )
    }

    #[tokio::test]
    async fn responses_arrive_whole_and_a_client_cannot_choose_its_address() {
        for (traffic, client) in [(Traffic::Http, "127.0.0.1"), (Traffic::Bytes, "10.0.0.1")] {
            let stop = CancellationToken::new();
            let mut stream = connect(traffic, &stop).await;
            let large = "x".repeat(1 << 20);
            let both = request("keep-alive", "first") + &request("close", &large);
            stream.write_all(both.as_bytes()).await.unwrap();
            let mut responses = String::new();
            stream.read_to_string(&mut responses).await.unwrap();
            assert!(responses.contains(&format!("[{client:?}] first")));
            assert!(responses.ends_with(&format!("[{client:?}] {large}")));
        }
    }

    #[tokio::test]
    async fn client_learns_that_the_server_is_down() {
        let (listener, entrance) = listen().await;
        let down = || Err(io::Error::other("down"));
        tokio::spawn(forward(listener, Traffic::Http, down));
        let mut stream = TcpStream::connect(entrance).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(" 503 ") && head.contains(&format!("Length: {}", body.len())));
    }

    /// Sends a body that exceeds the sockets' buffers, and reads only then, as most clients do.
    async fn response_to_large_request(server: SocketAddr) -> String {
        let mut stream = TcpStream::connect(server).await.unwrap();
        let large = request("keep-alive", &"x".repeat(16 << 20));
        stream.write_all(large.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn early_response_reaches_a_client_that_is_still_sending() {
        let stop = CancellationToken::new();
        let app = Router::new().route("/", post(async |body: String| body));
        let start_server = async |connections| {
            let (listener, address) = listen().await;
            serve("test", listener, app.clone(), Limits { connections }, stop.clone());
            address
        };
        let start_entrance = async |server: Option<SocketAddr>| {
            let (listener, address) = listen().await;
            let locate = move || server.ok_or_else(|| io::Error::other("down"));
            tokio::spawn(forward(listener, Traffic::Http, locate));
            address
        };
        let server = start_server(4).await;
        for (address, status) in [
            (start_entrance(None).await, "503"),
            (start_server(0).await, "503"),
            (server, "413"),
            (start_entrance(Some(server)).await, "413"),
        ] {
            let response = response_to_large_request(address).await;
            let expected = format!("HTTP/1.1 {status} ");
            assert!(response.starts_with(&expected), "{response}");
        }
    }

    #[tokio::test]
    async fn idle_connection_ends_with_the_server() {
        for traffic in [Traffic::Http, Traffic::Bytes] {
            let stop = CancellationToken::new();
            let mut stream = connect(traffic, &stop).await;
            let first = request("keep-alive", "");
            stream.write_all(first.as_bytes()).await.unwrap();
            stream.read_u8().await.unwrap();
            stop.cancel();
            let mut rest = Vec::new();
            let ended = timeout(HEADER_TIMEOUT / 2, stream.read_to_end(&mut rest)).await;
            assert!(ended.is_ok(), "{traffic:?}");
        }
    }
}
