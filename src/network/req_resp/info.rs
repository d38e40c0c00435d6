//! The `info` protocol, by which a node of any chain learns a peer's chain spec and time.
//!
//! The request is an empty frame. The response is the Unix time in 8 big-endian bytes, followed by
//! the text of a chain spec file. That text goes to the parser of the fuzz target `spec_file`.
//! If the node's network mines at a limited rate (is *paced*), the text begins with a comment that
//! says so, which older nodes skip.

use std::io;
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use libp2p::StreamProtocol;
use libp2p::request_response::{self, ProtocolSupport};
use quarry_core::consensus::ChainSpec;
use quarry_core::util::input::escape_controls;

use super::codec::{invalid, read_frame, write_frame};
use super::deadline::Deadline;
use super::meter::ReceivedBytes;

pub(crate) const PROTOCOL: StreamProtocol = StreamProtocol::new("/quarry/info/1");
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest valid spec has about 1,100 bytes. The limit bounds the work of the TOML parser.
const MAX_RESPONSE: usize = 4 << 10;
/// A peer needs one stream in each direction, and one more of each may still be closing.
const MAX_STREAMS: usize = 4;
/// The comment with which a node begins its chain spec if its network is paced, that is, mines at a
/// limited rate.
const PACED: &str = "# paced\n";
/// A request has no content.
const MAX_REQUEST: usize = 0;

pub(crate) type Behaviour = request_response::Behaviour<Codec>;
pub(crate) type Event = request_response::Event<(), Info>;

/// What a node reports to anyone who connects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Info {
    /// The Unix time of the node's clock.
    pub(crate) time: u64,
    /// The node's chain spec, which is valid.
    pub spec: ChainSpec,
    /// Whether the node's network mines at a limited rate, which a miner at full speed would
    /// overwhelm.
    pub is_paced: bool,
}

pub(crate) fn behaviour(support: ProtocolSupport) -> Behaviour {
    let config = request_response::Config::default()
        .with_request_timeout(TIMEOUT)
        .with_max_concurrent_streams(MAX_STREAMS);
    Behaviour::with_codec(Codec, [(PROTOCOL, support)], config)
}

#[derive(Debug, Clone)]
pub(crate) struct Codec;

impl request_response::Codec for Codec {
    type Protocol = StreamProtocol;
    type Request = ();
    type Response = Info;

    async fn read_request<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<()>
    where
        T: AsyncRead + Unpin + Send,
    {
        read_frame(io, MAX_REQUEST, Deadline::after(TIMEOUT), &ReceivedBytes::default()).await?;
        Ok(())
    }

    async fn read_response<T>(&mut self, _: &StreamProtocol, io: &mut T) -> io::Result<Info>
    where
        T: AsyncRead + Unpin + Send,
    {
        let uncounted = ReceivedBytes::default();
        let frame = read_frame(io, MAX_RESPONSE, Deadline::after(TIMEOUT), &uncounted).await?;
        let (time, text) =
            frame.split_first_chunk().ok_or_else(|| invalid("the response is too short"))?;
        let text = str::from_utf8(text).map_err(invalid)?;
        let spec = ChainSpec::from_toml(text).map_err(|error| {
            // The error quotes the peer's text, so it must be made safe to log.
            invalid(escape_controls(&error.to_string()).replace(['\n', '\t'], " "))
        })?;
        Ok(Info { time: u64::from_be_bytes(*time), spec, is_paced: text.starts_with(PACED) })
    }

    async fn write_request<T>(&mut self, _: &StreamProtocol, io: &mut T, (): ()) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        write_frame(io, Vec::new(), MAX_REQUEST, Deadline::after(TIMEOUT)).await
    }

    async fn write_response<T>(
        &mut self,
        _: &StreamProtocol,
        io: &mut T,
        info: Info,
    ) -> io::Result<()>
    where
        T: AsyncWrite + Unpin + Send,
    {
        let comment = if info.is_paced { PACED } else { "" };
        let text = format!("{comment}{}", info.spec.to_toml());
        let chunks = vec![info.time.to_be_bytes().into(), text.into()];
        write_frame(io, chunks, MAX_RESPONSE, Deadline::after(TIMEOUT)).await
    }
}

#[cfg(test)]
mod tests {
    use futures::io::Cursor;
    use proptest::prelude::*;
    use request_response::Codec as _;

    use super::*;

    fn read(text: &[u8]) -> io::Result<Info> {
        let length = u32::try_from(8 + text.len()).unwrap().to_be_bytes();
        let mut stream = Cursor::new([&length[..], &7_u64.to_be_bytes(), text].concat());
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().build().unwrap();
        runtime.block_on(Codec.read_response(&PROTOCOL, &mut stream))
    }

    #[test]
    fn longest_spec_is_read_and_a_longer_text_is_rejected() {
        let mut spec = ChainSpec::regtest();
        spec.name = "n".repeat(32);
        spec.genesis.message = "\u{1}".repeat(75);
        let mut header = spec.genesis_block().header;
        quarry_chain::testing::solve(&mut header);
        spec.genesis.nonce = header.nonce;
        let text = spec.to_toml();
        assert_eq!(read(text.as_bytes()).unwrap(), Info { time: 7, spec, is_paced: false });
        let error = read((text + &"\n".repeat(MAX_RESPONSE)).as_bytes()).unwrap_err();
        assert!(error.to_string().contains("exceeds the limit"), "{error}");
    }

    #[test]
    fn deepest_nesting_is_an_error() {
        for open in ["[", "{a="] {
            let text = format!("a={}", open.repeat((MAX_RESPONSE - 10) / open.len()));
            assert_eq!(read(text.as_bytes()).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    proptest! {
        #[test]
        fn altered_spec_has_its_own_id_or_gives_a_printable_error(
            edits in prop::collection::vec((any::<prop::sample::Index>(), 0_u8..0x88), 1..3)
        ) {
            let original = ChainSpec::regtest();
            let mut text = original.to_toml().into_bytes();
            for (index, byte) in edits {
                *index.get_mut(&mut text) = byte;
            }
            match read(&text) {
                Ok(Info { spec, .. }) => prop_assert_eq!(spec == original, spec.chain_id() == original.chain_id()),
                Err(error) => prop_assert!(!error.to_string().contains(char::is_control)),
            }
        }
    }
}
