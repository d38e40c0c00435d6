//! Framing of requests and responses: a 4-byte big-endian length, then a protobuf message.
//!
//! The length is checked against the protocol's maximum before allocating, and the buffer grows
//! only as data arrives. A false length prefix therefore cannot exhaust memory.

use std::io;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::{StreamProtocol, request_response};

use super::message::{Received, Reply, Version};
use crate::wire::{Protocol, Request, Response, WireError};

/// Growth increment of the read buffer, in bytes.
const STEP: usize = 64 << 10;

/// The codec of one protocol.
#[derive(Debug, Clone)]
pub(crate) struct Codec {
    protocol: Protocol,
}

impl Codec {
    pub(crate) fn new(protocol: Protocol) -> Self {
        Self { protocol }
    }
}

fn version_of(id: &StreamProtocol) -> Version {
    if id.as_ref().ends_with(Version::V2.suffix()) {
        Version::V2
    } else {
        Version::V1
    }
}

async fn read_frame<T>(io: &mut T, limit: usize) -> io::Result<Vec<u8>>
where
    T: AsyncRead + Unpin + Send,
{
    let mut prefix = [0; 4];
    io.read_exact(&mut prefix).await?;
    let length = u32::from_be_bytes(prefix) as usize;
    if length > limit {
        return Err(invalid(format!(
            "incoming message of {length} bytes exceeds the limit of {limit}"
        )));
    }
    let mut frame = Vec::new();
    while frame.len() < length {
        let start = frame.len();
        frame.resize(length.min(start + STEP), 0);
        io.read_exact(&mut frame[start..]).await?;
    }
    Ok(frame)
}

/// Writes a message given in chunks, freeing each once written, because the peer may read slowly.
async fn write_frame<T>(io: &mut T, chunks: Vec<Vec<u8>>, limit: usize) -> io::Result<()>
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
    io.write_all(&length.to_be_bytes()).await?;
    for chunk in chunks {
        io.write_all(&chunk).await?;
    }
    io.flush().await
}

/// The error for a malformed message. Its kind distinguishes it from a connection failure.
fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + std::marker::Sync>>) -> io::Error {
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
    type Response = Reply;

    async fn read_request<T>(&mut self, id: &StreamProtocol, io: &mut T) -> io::Result<Received>
    where
        T: AsyncRead + Unpin + Send,
    {
        match read_frame(io, self.protocol.max_request()).await {
            Ok(frame) => {
                let request = Request::decode(self.protocol, &frame);
                let request = request.map_err(|error| error.to_string());
                Ok(request.map(|request| (request, version_of(id))))
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(Err(error.to_string())),
            Err(broken) => Err(broken),
        }
    }

    async fn read_response<T>(&mut self, id: &StreamProtocol, io: &mut T) -> io::Result<Reply>
    where
        T: AsyncRead + Unpin + Send,
    {
        let frame = read_frame(io, self.protocol.max_response()).await?;
        if self.protocol == Protocol::Blocks {
            return Ok(Reply::EncodedBlocks(version_of(id), frame));
        }
        Ok(Response::decode(self.protocol, &frame)?.into())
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
        let (request, _) = request.map_err(invalid)?;
        let chunks = vec![request.encode()];
        write_frame(io, chunks, self.protocol.max_request()).await
    }

    async fn write_response<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        response: Reply,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        let chunks = response.into_pieces(self.protocol);
        write_frame(io, chunks, self.protocol.max_response()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::io::Cursor;

    #[tokio::test]
    async fn frames_round_trip() {
        for length in [0, 1, STEP - 1, STEP, STEP + 1, 5 * STEP] {
            let frame: Vec<u8> = (0..length).map(|i| i as u8).collect();
            let mut stream = Cursor::new(Vec::new());
            let chunks = frame.chunks(STEP + 7).map(<[u8]>::to_vec).collect();
            write_frame(&mut stream, chunks, 5 * STEP).await.unwrap();
            stream.set_position(0);
            assert_eq!(read_frame(&mut stream, 5 * STEP).await.unwrap(), frame);
        }
    }

    /// P2: an oversized frame is rejected before its body is read.
    #[tokio::test]
    async fn p02_oversized_frame_is_rejected_by_its_length_prefix() {
        let mut stream = Cursor::new(vec![0xff; 100]);
        let error = read_frame(&mut stream, 1_000).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert_eq!(stream.position(), 4, "only the length prefix was read");
    }

    /// P1: a valid length prefix without a body allocates only one buffer increment.
    #[tokio::test]
    async fn p01_false_length_prefix_ends_in_unexpected_eof() {
        let mut stream = Cursor::new((8u32 << 20).to_be_bytes().to_vec());
        let error = read_frame(&mut stream, 8 << 20).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}
