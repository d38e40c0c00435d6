//! Manual libp2p connection setup: TCP, multistream-select, Noise and Yamux.

use std::io;
use std::net::SocketAddr;

use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::core::upgrade::OutboundConnectionUpgrade;
use libp2p::identity::Keypair;
use libp2p::tcp::tokio::TcpStream;
use libp2p::{noise, yamux};

/// A connection after the Noise handshake, before a muxer is chosen.
pub type Secure = noise::Output<TcpStream>;

const MULTISTREAM: &str = "/multistream/1.0.0";

/// Connects and performs the Noise handshake.
pub async fn secure(address: SocketAddr, key: &Keypair) -> io::Result<Secure> {
    let socket = tokio::net::TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let mut socket = TcpStream(socket);
    negotiate(&mut socket, "/noise").await?;
    let noise = noise::Config::new(key).map_err(io::Error::other)?;
    let (_, secure) = noise.upgrade_outbound(socket, "/noise").await.map_err(io::Error::other)?;
    Ok(secure)
}

/// Starts Yamux on a connection that has already negotiated it.
pub async fn multiplex(io: Secure) -> yamux::Muxer<Secure> {
    yamux::Config::default()
        .upgrade_outbound(io, "/yamux/1.0.0")
        .await
        .expect("the Yamux upgrade is infallible")
}

/// Negotiates one protocol as the multistream-select dialer.
pub async fn negotiate(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    name: &str,
) -> io::Result<()> {
    let proposal = [line(MULTISTREAM), line(name)].concat();
    io.write_all(&proposal).await?;
    io.flush().await?;
    for expected in [MULTISTREAM, name] {
        let answer = read_line(io).await?;
        if answer != expected {
            return Err(io::Error::other(format!("expected '{expected}', got '{answer}'")));
        }
    }
    Ok(())
}

/// Accepts the first proposed protocol as the multistream-select listener.
pub async fn accept(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<String> {
    read_line(io).await?;
    let name = read_line(io).await?;
    io.write_all(&[line(MULTISTREAM), line(&name)].concat()).await?;
    io.flush().await?;
    Ok(name)
}

fn line(text: &str) -> Vec<u8> {
    let length = u8::try_from(text.len() + 1).expect("our lines are short");
    assert!(length < 128, "longer lines need a two-byte varint");
    [&[length], text.as_bytes(), b"\n"].concat()
}

pub async fn read_line(io: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut length = [0];
    io.read_exact(&mut length).await?;
    let mut text = vec![0; usize::from(length[0])];
    io.read_exact(&mut text).await?;
    let text = String::from_utf8(text).map_err(io::Error::other)?;
    Ok(text.trim_end().to_owned())
}

/// Writes a request or response with its four-byte length prefix.
pub async fn write_frame(io: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    io.write_all(&length.to_be_bytes()).await?;
    io.write_all(frame).await?;
    io.flush().await
}

pub async fn read_frame(io: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    io.read_exact(&mut length).await?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    io.read_exact(&mut frame).await?;
    Ok(frame)
}
