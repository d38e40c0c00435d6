//! A mock peer with raw access to streams and frames, so that tests can violate the protocols.
//!
//! It responds to the node's requests through a [`Responder`], records what it receives, and sends
//! whatever a test supplies.

mod link;
mod rpc;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::core::muxing::StreamMuxer;
use libp2p::identity::Keypair;
use libp2p::{PeerId, yamux};
use quarry_chain::ChainReader;
use quarry_network::wire::{Protocol, Request, Response, Status};
use test_support::node::LIMIT;
use tokio::sync::{mpsc, oneshot, watch};

pub use link::{Secure, accept, negotiate, read_frame, secure, write_frame};
pub use rpc::{Control, Graft, IHave, Message, Prune, Rpc, Subscription};

pub type Stream = yamux::Stream;

/// Maps a request to the mock peer's response. `None` leaves the request unanswered.
pub type Responder = Arc<dyn Fn(&Request) -> Option<Response> + Send + Sync>;

/// The requests and gossipsub RPCs received from the node.
#[derive(Debug, Default)]
pub struct Received {
    pub requests: Vec<Request>,
    pub gossip: Vec<Rpc>,
}

/// A mock peer with one connection to a node.
pub struct MockPeer {
    pub id: PeerId,
    opener: mpsc::Sender<oneshot::Sender<Stream>>,
    received: Arc<Mutex<Received>>,
    closed: watch::Receiver<bool>,
    gossip: Option<Stream>,
}

/// Returns a responder that serves the status, headers and blocks of `chain`, and nothing else.
pub fn honest(chain: &ChainReader) -> Responder {
    let chain = chain.clone();
    Arc::new(move |request| match request {
        Request::Status(_) => Some(Response::Status(status(&chain))),
        Request::Headers(request) => {
            Some(Response::Headers(chain.headers_after(&request.locator, &request.stop, 2_000)))
        }
        Request::Blocks { hashes, .. } => {
            let blocks = hashes.iter().filter_map(|hash| chain.raw_block(hash).ok()?);
            Some(Response::RawBlocks(blocks.collect()))
        }
        _ => None,
    })
}

/// Returns the status message that a basic peer with this chain would send.
pub fn status(chain: &ChainReader) -> Status {
    let tip = chain.tip();
    Status {
        chain_id: chain.spec().chain_id(),
        genesis: chain.spec().genesis_block().hash(),
        best_hash: tip.hash,
        best_height: tip.height,
        total_work: tip.chainwork,
        agent: "hostile".into(),
        mempool_digest: None,
        is_optional: false,
    }
}

impl MockPeer {
    /// Connects to the node at `address`.
    pub async fn connect(address: SocketAddr, key: &Keypair, responder: Responder) -> Self {
        let received = Arc::new(Mutex::new(Received::default()));
        let noted = Arc::clone(&received);
        let mut peer = Self::connect_with(address, key, move |stream| {
            tokio::spawn(serve(stream, Arc::clone(&responder), Arc::clone(&noted)));
        })
        .await;
        peer.received = received;
        peer
    }

    /// Like [`Self::connect`], but passes each inbound stream to `on_stream`.
    pub async fn connect_with(
        address: SocketAddr,
        key: &Keypair,
        on_stream: impl FnMut(Stream) + Send + 'static,
    ) -> Self {
        let mut io = secure(address, key).await.expect("the node accepts the connection");
        negotiate(&mut io, "/yamux/1.0.0").await.expect("the node speaks yamux");
        let muxer = link::multiplex(io).await;
        let (opener, wanted) = mpsc::channel(16);
        let (closing, closed) = watch::channel(false);
        tokio::spawn(async move {
            drive(muxer, wanted, on_stream).await;
            let _ = closing.send(true);
        });
        Self {
            id: key.public().to_peer_id(),
            opener,
            received: Arc::default(),
            closed,
            gossip: None,
        }
    }

    /// Opens a stream without negotiating a protocol. Returns `None` if the connection is closed.
    pub async fn stream(&self) -> Option<Stream> {
        let (reply, stream) = oneshot::channel();
        self.opener.send(reply).await.ok()?;
        stream.await.ok()
    }

    /// Sends a gossipsub RPC. Returns false if the node does not read it.
    pub async fn gossip(&mut self, rpc: &Rpc) -> bool {
        self.gossip_bytes(&rpc.frame()).await
    }

    /// Writes to the gossipsub stream. The node may drop a stream silently, so a write that blocks
    /// for five seconds counts as failed, and the next write opens a new stream.
    async fn gossip_bytes(&mut self, bytes: &[u8]) -> bool {
        let sent = tokio::time::timeout(Duration::from_secs(5), self.write_gossip(bytes)).await;
        let is_taken = sent.unwrap_or(false);
        if !is_taken {
            self.gossip = None;
        }
        is_taken
    }

    async fn write_gossip(&mut self, bytes: &[u8]) -> bool {
        if self.gossip.is_none() {
            let Some(mut stream) = self.stream().await else {
                return false;
            };
            if negotiate(&mut stream, "/meshsub/1.2.0").await.is_err() {
                return false;
            }
            self.gossip = Some(stream);
        }
        let Some(stream) = &mut self.gossip else {
            return false;
        };
        stream.write_all(bytes).await.is_ok() && stream.flush().await.is_ok()
    }

    /// Sends a well-formed request. Returns `None` if the stream ends without a response.
    pub async fn send_and_receive(&self, network: &str, request: &Request) -> Option<Response> {
        let answer = tokio::time::timeout(LIMIT, self.answer(network, request)).await;
        answer.expect("the node responds or closes the stream")
    }

    async fn answer(&self, network: &str, request: &Request) -> Option<Response> {
        let protocol = request.protocol();
        let mut stream = self.stream().await?;
        negotiate(&mut stream, &protocol_id(network, protocol)).await.ok()?;
        link::write_frame(&mut stream, &request.encode()).await.ok()?;
        let frame = link::read_frame(&mut stream).await.ok()?;
        Response::decode(protocol, &frame).ok()
    }

    /// Inspects the messages received so far.
    pub fn received<T>(&self, look: impl FnOnce(&Received) -> T) -> T {
        look(&self.received.lock().expect("the mutex is not poisoned"))
    }

    /// Returns all gossip messages that the node has sent to this peer.
    pub fn published(&self) -> Vec<Message> {
        self.received(|received| {
            received.gossip.iter().flat_map(|rpc| rpc.publish.clone()).collect()
        })
    }

    /// Whether the node has closed the connection.
    pub fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Waits until the node closes the connection.
    pub async fn closed(&mut self, why: &str) {
        let closed = self.closed.wait_for(|closed| *closed);
        let closed = tokio::time::timeout(LIMIT, closed).await;
        assert!(closed.is_ok(), "the node did not disconnect: {why}");
    }
}

pub fn protocol_id(network: &str, protocol: Protocol) -> String {
    format!("/quarry/{network}/{}/1", protocol.name())
}

/// Drives the connection until it closes, accepting inbound streams and opening requested ones.
async fn drive(
    mut muxer: yamux::Muxer<Secure>,
    mut wanted: mpsc::Receiver<oneshot::Sender<Stream>>,
    mut on_stream: impl FnMut(Stream),
) {
    let mut pending: Option<oneshot::Sender<Stream>> = None;
    let poll = |context: &mut Context<'_>| -> Poll<()> {
        loop {
            let mut is_idle = true;
            if let Poll::Ready(result) = Pin::new(&mut muxer).poll_inbound(context) {
                match result {
                    Ok(stream) => on_stream(stream),
                    Err(_) => return Poll::Ready(()),
                }
                is_idle = false;
            }
            if pending.is_none()
                && let Poll::Ready(next) = wanted.poll_recv(context)
            {
                match next {
                    Some(reply) => pending = Some(reply),
                    // The test has dropped the peer.
                    None => return Poll::Ready(()),
                }
                is_idle = false;
            }
            if pending.is_some()
                && let Poll::Ready(result) = Pin::new(&mut muxer).poll_outbound(context)
            {
                match (result, pending.take()) {
                    (Ok(stream), Some(reply)) => drop(reply.send(stream)),
                    _ => return Poll::Ready(()),
                }
                is_idle = false;
            }
            if is_idle {
                return Poll::Pending;
            }
        }
    };
    poll_fn(poll).await;
}

/// Serves one inbound stream.
async fn serve(mut stream: Stream, responder: Responder, received: Arc<Mutex<Received>>) {
    let Ok(name) = link::accept(&mut stream).await else {
        return;
    };
    let note = |change: &dyn Fn(&mut Received)| {
        change(&mut received.lock().expect("the mutex is not poisoned"))
    };
    if name.starts_with("/meshsub/") {
        while let Ok(rpc) = Rpc::read(&mut stream).await {
            note(&|received| received.gossip.push(rpc.clone()));
        }
    } else if name == "/ipfs/ping/1.0.0" {
        let mut bytes = [0; 32];
        while stream.read_exact(&mut bytes).await.is_ok() {
            let answered = stream.write_all(&bytes).await.is_ok();
            if !answered || stream.flush().await.is_err() {
                return;
            }
        }
    } else if let Some(protocol) = request_protocol(&name) {
        let Ok(frame) = link::read_frame(&mut stream).await else {
            return;
        };
        let request =
            Request::decode(protocol, &frame).expect("the node sends well-formed requests");
        note(&|received| received.requests.push(request.clone()));
        match responder(&request) {
            Some(response) => {
                // The node may have disconnected.
                let _ = link::write_frame(&mut stream, &response.encode(protocol)).await;
                let _ = stream.close().await;
            }
            // Keep the stream open, so that the node's request times out.
            None => tokio::time::sleep(LIMIT).await,
        }
    }
}

fn request_protocol(name: &str) -> Option<Protocol> {
    let is_it = |protocol: &Protocol| name.contains(&format!("/{}/", protocol.name()));
    Protocol::ALL.into_iter().find(is_it)
}
