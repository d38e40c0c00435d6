//! Framing of requests and responses: a 4-byte big-endian length, then a protobuf message.
//!
//! The length is checked against the protocol's maximum before allocating, and the buffer's pages
//! are touched only as data arrives. A false length prefix therefore cannot exhaust memory.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, TryFutureExt};
use itertools::Itertools;
use libp2p::{StreamProtocol, request_response};

use super::deadline::Deadline;
use super::message::{Envelope, Received, Version};
use super::meter::ReceivedBytes;
use crate::limits::request_timeout;
use crate::wire::{Protocol, Request, Response, WireError};

/// Growth increment of the read buffer, in bytes.
const STEP: usize = 64 << 10;
/// Size up to which chunks are written at once. Each write becomes a Yamux frame, which costs a
/// system call and waits its turn behind a full frame of every large message on the link.
const SMALL_WRITE: usize = 16 << 10;

/// The codec of one protocol. libp2p clones it for each stream.
#[derive(Debug, Clone)]
pub(crate) struct Codec {
    protocol: Protocol,
    /// Counts the bytes of the response as they arrive. `write_request` replaces it with the
    /// request's own counter, which the event loop watches.
    response_bytes: ReceivedBytes,
}

impl Codec {
    pub(crate) fn new(protocol: Protocol) -> Self {
        Self { protocol, response_bytes: ReceivedBytes::default() }
    }

    fn deadline(&self) -> Deadline {
        Deadline::after(request_timeout(self.protocol))
    }
}

fn version_of(id: &StreamProtocol) -> Version {
    if id.as_ref().ends_with(Version::V2.suffix()) { Version::V2 } else { Version::V1 }
}

/// Fills `buffer`, and counts the bytes as they arrive.
async fn read_exact<T>(
    io: &mut T,
    mut buffer: &mut [u8],
    deadline: &mut Deadline,
    received: &ReceivedBytes,
) -> io::Result<()>
where
    T: AsyncRead + Unpin + Send,
{
    while !buffer.is_empty() {
        let count = deadline.transfer(io.read(buffer)).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        received.add(count);
        buffer = &mut buffer[count..];
    }
    Ok(())
}

/// Reads a message of at most `limit` bytes.
pub(super) async fn read_frame<T>(
    io: &mut T,
    limit: usize,
    mut deadline: Deadline,
    received: &ReceivedBytes,
) -> io::Result<Vec<u8>>
where
    T: AsyncRead + Unpin + Send,
{
    let mut prefix = [0; 4];
    read_exact(io, &mut prefix, &mut deadline, received).await?;
    let length = u32::from_be_bytes(prefix) as usize;
    if length > limit {
        return Err(invalid(format!(
            "incoming message of {length} bytes exceeds the limit of {limit}"
        )));
    }

    let mut frame = Vec::new();
    while frame.len() < length {
        let start = frame.len();
        // Once the peer has sent one step, reserve the whole buffer. Its pages stay untouched for
        // now.
        if start == STEP {
            frame.reserve_exact(length - start);
        }
        frame.resize(length.min(start + STEP), 0);
        read_exact(io, &mut frame[start..], &mut deadline, received).await?;
    }
    Ok(frame)
}

/// Writes a message given in chunks, freeing each once written, because the peer may read slowly.
pub(super) async fn write_frame<T>(
    io: &mut T,
    mut chunks: Vec<Vec<u8>>,
    limit: usize,
    mut deadline: Deadline,
) -> io::Result<()>
where
    T: AsyncWrite + Unpin + Send,
{
    let bytes: usize = chunks.iter().map(Vec::len).sum();
    if bytes > limit {
        return Err(invalid(format!(
            "outgoing message of {bytes} bytes exceeds the limit of {limit}"
        )));
    }
    let length = u32::try_from(bytes).map_err(|error| invalid(error.to_string()))?;
    chunks.insert(0, length.to_be_bytes().to_vec());

    for chunk in chunks.into_iter().coalesce(join_if_small) {
        write_all(io, &chunk, &mut deadline).await?;
    }
    deadline.transfer(io.flush().map_ok(|()| 0)).await?;
    Ok(())
}

/// Joins two chunks if they fit into one small write, and otherwise returns both.
fn join_if_small(mut first: Vec<u8>, second: Vec<u8>) -> Result<Vec<u8>, (Vec<u8>, Vec<u8>)> {
    if first.len() + second.len() > SMALL_WRITE {
        return Err((first, second));
    }
    first.extend(second);
    Ok(first)
}

async fn write_all<T>(io: &mut T, mut bytes: &[u8], deadline: &mut Deadline) -> io::Result<()>
where
    T: AsyncWrite + Unpin + Send,
{
    while !bytes.is_empty() {
        let count = deadline.transfer(io.write(bytes)).await?;
        if count == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[count..];
    }
    Ok(())
}

/// The error for a malformed message. Its kind distinguishes it from a connection failure.
pub(super) fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

impl From<WireError> for io::Error {
    fn from(error: WireError) -> Self {
        invalid(error)
    }
}

impl request_response::Codec for Codec {
    type Protocol = StreamProtocol;
    type Request = Received;
    type Response = Response;

    async fn read_request<T>(&mut self, id: &StreamProtocol, io: &mut T) -> io::Result<Received>
    where
        T: AsyncRead + Unpin + Send,
    {
        let limit = self.protocol.max_request();
        let uncounted = ReceivedBytes::default();
        // A malformed request is returned as a value, so that its sender can be penalized.
        let frame = match read_frame(io, limit, self.deadline(), &uncounted).await {
            Ok(frame) => frame,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Ok(Err(error.to_string()));
            }
            Err(error) => return Err(error),
        };
        Ok(match Request::decode(self.protocol, &frame) {
            Ok(request) => Ok(Envelope::new(request, version_of(id))),
            Err(error) => Err(error.to_string()),
        })
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<Response>
    where
        T: AsyncRead + Unpin + Send,
    {
        let limit = self.protocol.max_response();
        let frame = read_frame(io, limit, self.deadline(), &self.response_bytes).await?;
        if self.protocol == Protocol::Blocks {
            return Ok(Response::EncodedBlocks(frame));
        }
        Ok(Response::decode(self.protocol, &frame)?)
    }

    async fn write_request<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        request: Received,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        let envelope = request.map_err(invalid)?;
        self.response_bytes = envelope.response_bytes;
        let chunks = vec![envelope.request.encode()];
        write_frame(io, chunks, self.protocol.max_request(), self.deadline()).await
    }

    async fn write_response<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        response: Response,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        let chunks = response.into_pieces(self.protocol);
        write_frame(io, chunks, self.protocol.max_response(), self.deadline()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::io::Cursor;

    fn deadline() -> Deadline {
        Codec::new(Protocol::Blocks).deadline()
    }

    async fn read(stream: &mut Cursor<Vec<u8>>, limit: usize) -> io::Result<Vec<u8>> {
        read_frame(stream, limit, deadline(), &ReceivedBytes::default()).await
    }

    #[tokio::test]
    async fn frames_round_trip() {
        for length in [0, 1, STEP - 1, STEP, STEP + 1, 5 * STEP] {
            let frame: Vec<u8> = (0..length).map(|i| i as u8).collect();
            let mut stream = Cursor::new(Vec::new());
            let chunks = frame.chunks(STEP + 7).map(<[u8]>::to_vec).collect();
            write_frame(&mut stream, chunks, 5 * STEP, deadline()).await.unwrap();
            stream.set_position(0);
            assert_eq!(read(&mut stream, 5 * STEP).await.unwrap(), frame);
        }
    }

    /// P2: an oversized frame is rejected before its body is read.
    ///
    /// Covers scenario P2.
    #[tokio::test]
    async fn oversized_frame_is_rejected_by_its_length_prefix() {
        let mut stream = Cursor::new(vec![0xff; 100]);
        let error = read(&mut stream, 1_000).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert_eq!(stream.position(), 4, "only the length prefix was read");
    }

    /// P1: a valid length prefix without a body allocates only one buffer increment.
    ///
    /// Covers scenario P1.
    #[tokio::test]
    async fn false_length_prefix_ends_in_unexpected_eof() {
        let mut stream = Cursor::new((8u32 << 20).to_be_bytes().to_vec());
        let error = read(&mut stream, 8 << 20).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
