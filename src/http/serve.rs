//! The HTTP accept loop.
//!
//! `axum::serve` cannot limit header size, idle time or the number of connections, so this loop
//! drives hyper's HTTP/1 server directly. [`serve`] spawns one task, which owns the connection
//! tasks. The cancellation token stops all of them, and the caller joins the returned handle.

use std::convert::Infallible;
use std::future::pending;
use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::HeaderValue;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::middleware::from_fn;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use quarry_core::util::log;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_io_timeout::TimeoutWriter;
use tokio_util::sync::CancellationToken;

use super::compress::compress;
use super::idle::{BusyBody, Connection, IdleList};
use super::linger;

/// Maximum size of the request line and headers, in bytes (Bitcoin Core's `MAX_HEADERS_SIZE`).
/// Larger requests get status 431.
const MAX_HEADER_BYTES: usize = 8192;
/// Replaces [`MAX_HEADER_BYTES`] for servers that browsers use. Cookies ignore ports, so a browser
/// also sends the cookies of every other application on the same host.
const MAX_BROWSER_HEADER_BYTES: usize = 64 * 1024;
/// Maximum number of request headers. Requests with more get status 431.
const MAX_HEADER_COUNT: usize = 64;
/// Timeout for reading request headers, which is also the keep-alive timeout. Clients that reuse
/// connections rely on it matching Bitcoin Core's `DEFAULT_HTTP_SERVER_TIMEOUT`.
pub(super) const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection is closed if the client reads none of a pending response for this long.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Time that in-flight requests get to finish at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(3);
/// Delay after a failed accept (usually "too many open files"), so that the loop does not spin.
pub(super) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Response sent, best effort, to a connection over the limit.
const BUSY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 21\r\n\
Connection: close\r\n\r\ntoo many connections\n";

/// A socket with a write timeout.
pub(super) type Stream = Pin<Box<TimeoutWriter<TcpStream>>>;

/// How a connection has ended.
#[derive(PartialEq, Eq)]
enum End {
    /// HTTP has finished with the connection. The client may still be sending, because a response
    /// such as status 413 can come before the end of its request.
    Finished,
    /// The server has evicted the connection, or is stopping.
    Interrupted,
}

/// Resource limits of one HTTP server.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum number of open connections, which bounds tasks, file descriptors and memory. At the
    /// limit, a new connection evicts the longest-idle one. If none is idle, the new connection
    /// gets status 503 and is closed.
    pub connections: usize,
}

/// Serves `app` on `listener` until `cancel` fires, then gives in-flight requests three seconds to
/// finish. Each request carries the client's socket address as a [`ConnectInfo`] extension.
pub fn serve(
    name: &'static str,
    listener: TcpListener,
    app: Router,
    limits: Limits,
    cancel: CancellationToken,
) -> JoinHandle<()> {
    let listener = Listener::new(listener);
    tokio::spawn(accept_loop(name, listener, app, limits, MAX_HEADER_BYTES, cancel))
}

/// Like [`serve`], but compresses responses and accepts larger headers.
pub fn serve_browsers(
    name: &'static str,
    listener: TcpListener,
    app: Router,
    limits: Limits,
    cancel: CancellationToken,
) -> JoinHandle<()> {
    let app = app.layer(from_fn(compress));
    let listener = Listener::new(listener);
    tokio::spawn(accept_loop(name, listener, app, limits, MAX_BROWSER_HEADER_BYTES, cancel))
}

/// The listening sockets of a server.
struct Listener {
    primary: TcpListener,
    /// A server on 127.0.0.1 also listens on ::1, to which `localhost` may resolve.
    ipv6_loopback: Option<TcpListener>,
}

impl Listener {
    fn new(primary: TcpListener) -> Self {
        let ipv6_loopback = match primary.local_addr() {
            // A failure is ignored, because a machine need not have IPv6.
            Ok(address) if address.ip() == Ipv4Addr::LOCALHOST => {
                bind_ipv6_loopback(address.port()).ok()
            }
            _ => None,
        };
        Self { primary, ipv6_loopback }
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let ipv6 = async {
            match &self.ipv6_loopback {
                Some(listener) => listener.accept().await,
                None => pending().await,
            }
        };
        tokio::select! {
            accepted = self.primary.accept() => accepted,
            accepted = ipv6 => accepted,
        }
    }
}

fn bind_ipv6_loopback(port: u16) -> io::Result<TcpListener> {
    let socket = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, port))?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket)
}

/// Accepts connections within `limits`, and serves each in a task of its own. Once `cancel` fires,
/// closes the listener and waits for those tasks. `name` identifies the server in logs.
async fn accept_loop(
    name: &'static str,
    listener: Listener,
    app: Router,
    limits: Limits,
    max_header_bytes: usize,
    cancel: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(limits.connections));
    let idle = Arc::<IdleList>::default();
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            // A stopping server must not accept a connection that it would then close.
            biased;
            () = cancel.cancelled() => break,
            Some(ended) = connections.join_next(), if !connections.is_empty() => {
                log_panic(name, ended);
                continue;
            }
            accepted = listener.accept() => accepted,
        };
        let socket = match accepted {
            Ok((socket, _)) => socket,
            Err(error) => {
                log::warn!(server = name, %error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };

        if slots.available_permits() == 0 {
            let has_evicted = idle.evict_oldest();
            if !has_evicted {
                reject_connection(socket, BUSY);
                continue;
            }
        }
        // A slot is free now, or will be once the evicted connection's task has run.
        let Ok(slot) = slots.clone().acquire_owned().await else {
            break;
        };

        let idle = Arc::clone(&idle);
        let app = app.clone();
        let cancel = cancel.clone();
        connections.spawn(async move {
            let client = socket.peer_addr().ok();
            let mut stream = prepare_stream(socket);
            let end =
                serve_connection(&mut stream, client, app, idle, max_header_bytes, cancel).await;
            drop(slot);
            if end == End::Finished {
                linger::close_in_background(stream);
            }
        });
    }

    drop(listener);
    while let Some(ended) = connections.join_next().await {
        log_panic(name, ended);
    }
}

/// Writes `response`, best effort, to a connection that exceeds a server's limit, and closes it.
///
/// The write bypasses tokio, which does not write to a new socket until its reactor has reported
/// the socket as writable.
pub fn reject_connection(stream: TcpStream, response: &[u8]) {
    // The response fits in the empty send buffer, so the write does not block.
    let write = |mut socket: std::net::TcpStream| {
        socket.write_all(response)?;
        TcpStream::from_std(socket)
    };
    if let Ok(stream) = stream.into_std().and_then(write) {
        linger::close_in_background(stream);
    }
}

/// Logs a panic in a connection task. Such a panic is a bug, but closes only that connection.
fn log_panic(name: &'static str, ended: Result<(), JoinError>) {
    if let Err(error) = ended {
        log::error!(server = name, %error, "HTTP connection task failed");
    }
}

/// Prepares a socket for serving or forwarding.
pub(super) fn prepare_stream(socket: TcpStream) -> Stream {
    // Disable Nagle's algorithm. A failure only adds latency to small responses.
    let _ = socket.set_nodelay(true);
    // Otherwise a client that never reads would hold its connection slot forever.
    let mut stream = TimeoutWriter::new(socket);
    stream.set_timeout(Some(WRITE_TIMEOUT));
    Box::pin(stream)
}

/// Serves the requests of one connection until it ends, is evicted while idle, or `cancel` fires.
/// After `cancel`, a request in flight gets `SHUTDOWN_GRACE` to finish.
async fn serve_connection(
    stream: &mut Stream,
    client: Option<SocketAddr>,
    app: Router,
    idle: Arc<IdleList>,
    max_header_bytes: usize,
    cancel: CancellationToken,
) -> End {
    let evicted = CancellationToken::new();
    let idle_state = Connection::new(idle, evicted.clone());
    let app = TowerToHyperService::new(app);
    let stopping = cancel.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        if let Some(client) = client {
            request.extensions_mut().insert(ConnectInfo(client));
        }
        let busy = idle_state.begin();
        let response = app.call(request);
        let stopping = stopping.clone();
        async move {
            let mut response = response.await?;
            disable_proxy_buffering_of_events(&mut response);
            // The client must not send another request to a stopping server.
            if stopping.is_cancelled() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response.map(|body| BusyBody::new(body, busy)))
        }
    });

    let builder = connection_builder(max_header_bytes);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        result = connection.as_mut() => {
            // These errors are caused by the client: resets, malformed requests and timeouts.
            if let Err(error) = result {
                log::debug!(%error, "connection ended");
            }
            return End::Finished;
        }
        () = evicted.cancelled() => return End::Interrupted,
        () = cancel.cancelled() => connection.as_mut().graceful_shutdown(),
    }
    let _ = timeout(SHUTDOWN_GRACE, connection).await;
    End::Interrupted
}

fn connection_builder(max_header_bytes: usize) -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        // Some clients match `Content-Length` case-sensitively.
        .title_case_headers(true)
        .header_read_timeout(HEADER_TIMEOUT)
        .max_headers(MAX_HEADER_COUNT)
        .max_buf_size(max_header_bytes);
    builder
}

/// Marks an event stream so that nginx does not hold events back until its buffer is full.
fn disable_proxy_buffering_of_events(response: &mut Response) {
    let content_type = response.headers().get(CONTENT_TYPE);
    if content_type.is_some_and(|content_type| content_type == "text/event-stream") {
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::get;
    use super::*;

    #[test]
    fn response_that_stops_the_server_closes_its_connection() {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        let handler = move || {
            stop.cancel();
            std::future::ready(())
        };
        let app = Router::new().route("/", axum::routing::get(handler));
        let address = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("an address");
            serve("test", listener, app, Limits { connections: 1 }, cancel);
            address
        });
        let mut stream = std::net::TcpStream::connect(address).expect("the server listens");
        stream.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a request");
        let response = std::io::read_to_string(stream).expect("a response");
        assert!(response.contains("Connection: close\r\n"), "{response}");
    }

    // The 503 response must reach the client although the socket was only just accepted.
    /// Covers scenario R7.
    #[test]
    fn connection_over_limit_gets_503() {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let cancel = CancellationToken::new();
        let address = runtime.block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("an address");
            let limits = Limits { connections: 0 };
            serve("test", listener, Router::new(), limits, cancel.clone());
            address
        });
        let response = get(address, "/");
        assert_eq!(response.status, 503);
        assert_eq!(response.body, "too many connections\n");
        cancel.cancel();
    }

    #[tokio::test]
    async fn server_on_the_ipv4_loopback_also_accepts_on_that_of_ipv6() {
        let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
        let listener = Listener::new(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let port = listener.primary.local_addr().unwrap().port();
        let client = tokio::net::TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await;
        assert_eq!(client.is_ok(), has_ipv6);
        if let Ok(client) = client {
            assert_eq!(listener.accept().await.unwrap().1, client.local_addr().unwrap());
        }
    }
}
