//! An HTTP server whose application can be replaced without closing a connection.
//!
//! The *application* is the router that handles the requests. To replace it, call `hold_requests`,
//! wait for `drained`, and then call `install`. Cancelling the old application's token bounds that
//! wait, because its requests are then dropped after a grace period.
//!
//! While no application is installed, requests wait for the next one. A node uses this to restore a
//! snapshot unnoticed by its clients.

use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, stream};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use quarry_core::util::log;
use quarry_core::util::sync::lock;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Time that a cancelled application gets to finish its responses. They are then dropped, so that a
/// client that neither sends nor reads cannot keep the application's resources open.
const GRACE: Duration = Duration::from_secs(3);

/// An installed application. Each request in flight holds a reference.
#[derive(Debug)]
struct App {
    router: Router,
    /// Fires when the application must end its work.
    cancel: CancellationToken,
    /// Cancels the token in `Server::released` when the last reference to the application is
    /// dropped.
    _on_release: DropGuard,
}

/// A handle to a running server, through which its application is replaced.
#[derive(Debug, Clone, Default)]
pub struct Server {
    /// The installed application. `None` while requests are held.
    app: watch::Sender<Option<Arc<App>>>,
    /// Cancelled once the last installed application has been removed and has no request in flight.
    released: watch::Sender<Option<CancellationToken>>,
    /// Cancelled to stop the accept loop.
    stop: CancellationToken,
    /// Cancelled once the accept loop and all connections have ended.
    stopped: CancellationToken,
}

impl Server {
    /// Starts a server without an application. `serve` runs the accept loop with the given router
    /// until the given token is cancelled.
    pub fn start(serve: impl FnOnce(Router, CancellationToken) -> JoinHandle<()>) -> Self {
        let server = Self::default();
        let router = Router::new().fallback(dispatch).with_state(server.clone());
        let task = serve(router, server.stop.clone());
        let on_exit = server.stopped.clone().drop_guard();
        tokio::spawn(async move {
            if let Err(error) = task.await {
                log::error!(%error, "HTTP server failed");
            }
            drop(on_exit);
        });
        server
    }

    /// Sends waiting and later requests to `router`, whose work ends when `cancel` fires.
    pub fn install(&self, router: Router, cancel: CancellationToken) {
        let released = CancellationToken::new();
        self.released.send_replace(Some(released.clone()));
        let app = App { router, cancel, _on_release: released.drop_guard() };
        self.app.send_replace(Some(Arc::new(app)));
    }

    /// Removes the application. Requests in flight continue, and later ones wait.
    pub fn hold_requests(&self) {
        self.app.send_replace(None);
    }

    /// Completes when the removed application has no request in flight.
    pub async fn drained(&self) {
        let released = self.released.borrow().clone();
        if let Some(released) = released {
            released.cancelled().await;
        }
    }

    /// Closes the listening socket, and each connection after its current response.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Completes when the accept loop and all connections have ended.
    pub async fn stopped(&self) {
        self.stopped.cancelled().await;
    }

    /// Waits for an application. Returns `None` if the server stops first.
    async fn app(&self) -> Option<Arc<App>> {
        let mut installed = self.app.subscribe();
        tokio::select! {
            biased;
            app = installed.wait_for(Option::is_some) => app.ok().and_then(|app| app.clone()),
            () = self.stop.cancelled() => None,
        }
    }
}

/// Passes a request to the installed application, or waits for the next one.
async fn dispatch(State(server): State<Server>, request: Request) -> Response {
    let unavailable =
        || (StatusCode::SERVICE_UNAVAILABLE, "the node is stopping\n").into_response();
    let Some(app) = server.app().await else {
        return unavailable();
    };
    let response = TowerToHyperService::new(app.router.clone()).call(request);
    tokio::select! {
        biased;
        Ok(response) = response => response.map(|body| with_grace_limit(body, &app.cancel)),
        () = grace_ends(&app.cancel) => unavailable(),
    }
}

/// Completes `GRACE` after `cancel` has fired.
async fn grace_ends(cancel: &CancellationToken) {
    cancel.cancelled().await;
    sleep(GRACE).await;
}

/// Drops a streaming body at the end of the grace period. A body is polled only while its client
/// reads, so it might never notice `cancel` by itself.
fn with_grace_limit(body: Body, cancel: &CancellationToken) -> Body {
    if body.size_hint().exact().is_some() {
        return body;
    }
    let source = Arc::new(Mutex::new(Some(body.into_data_stream())));
    let body_dropped = CancellationToken::new();
    let drop_guard = body_dropped.clone().drop_guard();

    let source_to_drop = Arc::clone(&source);
    let cancel = cancel.clone();
    tokio::spawn(async move {
        body_dropped.run_until_cancelled(grace_ends(&cancel)).await;
        lock(&source_to_drop).take();
    });

    Body::from_stream(stream::poll_fn(move |context| {
        // The body owns the guard, so dropping the body ends the task above.
        let _drop_guard = &drop_guard;
        match &mut *lock(&source) {
            Some(source) => source.poll_next_unpin(context),
            None => Poll::Ready(None),
        }
    }))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::routing::get;
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::Notify;

    use super::super::{Limits, serve};
    use super::*;

    async fn connected() -> (Server, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let limits = Limits { connections: 4 };
        let server = Server::start(|app, stop| serve("test", listener, app, limits, stop));
        (server, TcpStream::connect(address).await.unwrap())
    }

    async fn send(client: &mut TcpStream) {
        let request = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
        client.write_all(request).await.unwrap();
    }

    /// Reads a response whose body ends with `end`.
    async fn receive(client: &mut TcpStream, end: &str) -> String {
        let mut text = Vec::new();
        while !text.ends_with(end.as_bytes()) {
            text.push(client.read_u8().await.expect("the connection stays open"));
        }
        String::from_utf8(text).unwrap()
    }

    #[tokio::test]
    async fn connection_outlives_its_application() {
        let (server, mut client) = connected().await;
        let (begun, finish) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let signals = (begun.clone(), finish.clone());
        let slow = move || async move {
            signals.0.notify_one();
            signals.1.notified().await;
            "old!"
        };
        let cancel = CancellationToken::new();
        server.install(Router::new().route("/", get(slow)), cancel.clone());
        send(&mut client).await;
        begun.notified().await;
        server.hold_requests();
        assert!(server.drained().now_or_never().is_none());
        finish.notify_one();
        assert!(receive(&mut client, "!").await.ends_with("old!"));
        server.drained().await;
        cancel.cancel();

        send(&mut client).await;
        let new = Router::new().route("/", get(|| async { "new!" }));
        server.install(new, CancellationToken::new());
        assert!(receive(&mut client, "!").await.ends_with("new!"));
    }

    #[tokio::test]
    async fn request_that_never_ends_does_not_keep_the_application() {
        let (server, mut client) = connected().await;
        let cancel = CancellationToken::new();
        let (holding, cancelling) = (server.clone(), cancel.clone());
        let stuck = move || async move {
            holding.hold_requests();
            cancelling.cancel();
            std::future::pending::<()>().await;
        };
        server.install(Router::new().route("/", get(stuck)), cancel);
        send(&mut client).await;
        server.drained().await;
        let response = receive(&mut client, "stopping\n").await;
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    }

    #[tokio::test]
    async fn stream_that_nobody_reads_is_dropped() {
        let (cancel, dropped) = (CancellationToken::new(), CancellationToken::new());
        let guard = dropped.clone().drop_guard();
        let endless = stream::repeat_with(move || {
            let _alive = &guard;
            Ok::<_, Infallible>("event")
        });
        let mut body = with_grace_limit(Body::from_stream(endless), &cancel).into_data_stream();
        assert_eq!(body.next().await.unwrap().unwrap(), "event");
        cancel.cancel();
        dropped.cancelled().await;
        assert!(body.next().await.is_none());
    }
}
