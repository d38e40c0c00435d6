//! Lets the connection gate abort an inbound handshake, which libp2p's swarm cannot do.
//!
//! Remove this when `Swarm::close_connection` also closes a pending connection. In libp2p-swarm
//! 0.48.0, it finds only established ones.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::{AbortHandle, BoxFuture, abortable};
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::{Multiaddr, Transport};
use quarry_core::util::sync::lock;

/// Passes the abort handle of the latest inbound handshake from the transport to the gate. One
/// handle is enough, because the swarm shows each connection to the gate before it polls the
/// transport again.
#[derive(Clone, Default)]
pub(crate) struct Handshakes {
    latest: Arc<Mutex<Option<AbortHandle>>>,
}

impl Handshakes {
    /// Wraps a transport, so that its inbound handshakes can be aborted.
    pub(crate) fn watch<T: 'static>(&self, inner: Boxed<T>) -> Watched<T> {
        Watched { inner, handshakes: self.clone() }
    }

    /// Takes the handle that aborts the handshake of the most recent inbound connection.
    pub(crate) fn take_latest(&self) -> Option<AbortHandle> {
        lock(&self.latest).take()
    }
}

/// A transport whose inbound handshakes can be aborted through [`Handshakes`].
pub(crate) struct Watched<T> {
    inner: Boxed<T>,
    handshakes: Handshakes,
}

impl<T: 'static> Transport for Watched<T> {
    type Output = T;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<T>>;
    type Dial = BoxFuture<'static, io::Result<T>>;

    fn listen_on(
        &mut self,
        id: ListenerId,
        address: Multiaddr,
    ) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        self.inner.dial(address, options)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        let event = ready!(Pin::new(&mut self.inner).poll(context));
        Poll::Ready(event.map_upgrade(|handshake| {
            let (handshake, handle) = abortable(handshake);
            *lock(&self.handshakes.latest) = Some(handle);
            let on_abort = |_| Err(io::Error::other("too many unfinished handshakes"));
            handshake.map(move |result| result.unwrap_or_else(on_abort)).boxed()
        }))
    }
}
