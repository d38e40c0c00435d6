//! Closes a connection in stages (RFC 9112, section 9.6).
//!
//! Closing a socket with unread input resets the connection. A client that is still sending its
//! request then gets a broken pipe instead of the response.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How long the client may send nothing before the socket is closed (nginx's `lingering_timeout`).
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the client's remaining input is discarded in total (nginx's `lingering_time`).
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the buffer into which the remaining input is discarded.
const DISCARD_BUFFER_BYTES: usize = 16 * 1024;
/// Limits the connections that are being closed in the background. Each holds a file descriptor,
/// but no longer counts towards its server's connection limit.
static BACKGROUND_PERMITS: Semaphore = Semaphore::const_new(32);

/// Ends the output, and discards the input until the client closes its side or a timeout expires.
pub(super) async fn close(stream: impl AsyncRead + AsyncWrite + Unpin) {
    close_within(stream, IDLE_TIMEOUT, TOTAL_TIMEOUT).await;
}

async fn close_within(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    idle_timeout: Duration,
    total_timeout: Duration,
) {
    let drain = async {
        // After an error here, the read fails too.
        let _ = stream.shutdown().await;
        let mut buffer = vec![0; DISCARD_BUFFER_BYTES];
        // Read until the end of the input, an error or the idle timeout.
        while let Ok(Ok(1..)) = timeout(idle_timeout, stream.read(&mut buffer)).await {}
    };
    let _ = timeout(total_timeout, drain).await;
}

/// Runs [`close`] as a task, or closes the stream at once if too many are lingering.
pub(super) fn close_in_background(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    if let Ok(permit) = BACKGROUND_PERMITS.try_acquire() {
        tokio::spawn(async move {
            close(stream).await;
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn each_timeout_ends_the_wait_for_a_client_that_never_closes() {
        let short = Duration::from_millis(20);
        let long = Duration::from_secs(3600);
        for (idle_timeout, total_timeout) in [(short, long), (long, short)] {
            let (mut client, server) = duplex(64);
            client.write_all(b"the rest of a request").await.unwrap();
            let closing = close_within(server, idle_timeout, total_timeout);
            assert!(timeout(TOTAL_TIMEOUT, closing).await.is_ok());
        }
    }
}
