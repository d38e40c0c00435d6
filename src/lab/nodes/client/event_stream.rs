//! The connection to a node's `/events`.
//!
//! The lab owns the socket, because it must end the stream of a host that has vanished without
//! closing it.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quarry_core::util::sync::lock;

/// Reads from the socket of an [`EventStream`], without a second file descriptor.
pub(crate) struct SharedSocket(Arc<TcpStream>);

impl Read for SharedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.as_ref().read(buffer)
    }
}

/// The socket once it is open, and whether `close` has been called.
#[derive(Default)]
struct Connection {
    socket: Option<Arc<TcpStream>>,
    is_closed: bool,
}

/// A node's event stream. One thread reads it, and any other thread can inspect or close it.
#[derive(Default)]
pub(crate) struct EventStream {
    connection: Mutex<Connection>,
    is_streaming: AtomicBool,
    has_activity: AtomicBool,
}

impl EventStream {
    /// Requests `/events` from the explorer at `address`, and returns what follows the status line.
    pub(super) fn open(
        &self,
        address: SocketAddr,
        connect_timeout: Duration,
    ) -> io::Result<BufReader<SharedSocket>> {
        let socket = Arc::new(TcpStream::connect_timeout(&address, connect_timeout)?);
        self.register(&socket)?;

        // With HTTP/1.0 the response is not chunked.
        let request = format!("GET /events HTTP/1.0\r\nHost: {address}\r\n\r\n");
        socket.as_ref().write_all(request.as_bytes())?;

        let mut reader = BufReader::new(SharedSocket(socket));
        let mut status_line = String::new();
        reader.read_line(&mut status_line)?;
        match status_line.trim().split_once(' ') {
            Some((_, "200 OK")) => Ok(reader),
            Some((_, status)) => Err(io::Error::other(status.to_owned())),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Stores the socket for [`Self::close`]. Fails if the stream has been closed already.
    fn register(&self, socket: &Arc<TcpStream>) -> io::Result<()> {
        let mut connection = lock(&self.connection);
        if connection.is_closed {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        connection.socket = Some(Arc::clone(socket));
        Ok(())
    }

    /// Ends the stream, and prevents it from being opened again.
    pub(crate) fn close(&self) {
        let mut connection = lock(&self.connection);
        connection.is_closed = true;
        if let Some(socket) = connection.socket.take() {
            // An error means that the connection has ended already.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Returns true once [`Self::close`] has been called.
    pub(crate) fn is_closed(&self) -> bool {
        lock(&self.connection).is_closed
    }

    /// Returns true while the lab reads events. A node ends the stream as soon as it begins to shut
    /// down.
    pub(crate) fn is_streaming(&self) -> bool {
        self.is_streaming.load(Ordering::SeqCst)
    }

    pub(crate) fn set_streaming(&self, is_streaming: bool) {
        self.is_streaming.store(is_streaming, Ordering::SeqCst);
    }

    /// Records that an event has arrived.
    pub(crate) fn record_activity(&self) {
        self.has_activity.store(true, Ordering::Relaxed);
    }

    /// Returns true if an event has arrived since the last call.
    pub(crate) fn take_activity(&self) -> bool {
        self.has_activity.swap(false, Ordering::Relaxed)
    }
}
