//! Fuzz harness for a Stratum session: no socket, and the caller controls the clock and the work.

use std::sync::Arc;
use std::time::Duration;

use quarry_core::consensus::{ChainSpec, ParentContext};
use quarry_core::primitives::{Block, BlockHash, CompactTarget, PubkeyHash};

use super::jobs::{EXTRA_NONCE1_LEN, Work};
use super::payout::Payouts;
use super::session::{Now, Session, SessionOutput};
use crate::template::Template;

/// An arbitrary `extranonce1` for the session.
const EXTRA_NONCE1: [u8; EXTRA_NONCE1_LEN] = [1, 2, 3, 4];

/// A Stratum session driven directly by a fuzz target.
#[derive(Debug)]
pub struct SessionHarness {
    session: Session,
    spec: Arc<ChainSpec>,
    parent: ParentContext,
    now: Now,
}

/// A session's output for one input.
#[derive(Debug)]
pub struct SessionReply {
    /// The lines sent to the miner.
    pub lines: Vec<String>,
    /// The block solved by a submitted share, if any.
    pub block: Option<Block>,
    /// Whether a share was accepted.
    pub took_share: bool,
    /// The reason for closing the connection, if the session closed it.
    pub closed: Option<&'static str>,
}

impl SessionHarness {
    /// Creates a session without work, on a chain whose next block has the target `base`.
    pub fn new(spec: ChainSpec, payouts: Payouts, base: CompactTarget) -> Self {
        let genesis = spec.genesis_block();
        let now = Now { unix: u64::from(spec.genesis.time) + 10, uptime: Duration::ZERO };
        let parent = ParentContext {
            hash: genesis.hash(),
            height: 0,
            latest_time: spec.genesis.time,
            base,
            latest_time_before: None,
            median_time_past: spec.genesis.time,
        };
        let spec = Arc::new(spec);
        let work = None;
        Self {
            session: Session::new(Arc::clone(&spec), payouts, EXTRA_NONCE1, work, now),
            spec,
            parent,
            now,
        }
    }

    /// Returns the simulated Unix time in seconds.
    pub const fn time(&self) -> u64 {
        self.now.unix
    }

    /// Delivers one line from the miner.
    pub fn line(&mut self, line: &[u8]) -> SessionReply {
        self.session.on_line(line, self.now).into()
    }

    /// Advances the clock by `seconds` and runs the session's timer.
    pub fn pass(&mut self, seconds: u32) -> SessionReply {
        self.now.unix += u64::from(seconds);
        self.now.uptime += Duration::from_secs(seconds.into());
        self.session.on_tick(self.now).into()
    }

    /// Publishes work on a fake tip identified by `tip`. `urgent` requests `clean_jobs`.
    pub fn work(&mut self, tip: u8, urgent: bool) -> SessionReply {
        let mut parent = self.parent;
        parent.hash = BlockHash::from_bytes([tip; 32]);
        let payout = PubkeyHash::ZERO;
        let template = Template::assemble(&self.spec, parent, Vec::new(), payout, self.now.unix);
        // After 2106 no template can be built, so the session gets no work.
        let work = template.ok().map(|template| Arc::new(Work { template, urgent }));
        self.session.on_work(work, self.now).into()
    }

    /// Withdraws the current work, as during initial block download.
    pub fn pause(&mut self) -> SessionReply {
        self.session.on_work(None, self.now).into()
    }
}

impl From<SessionOutput> for SessionReply {
    fn from(output: SessionOutput) -> Self {
        let took_share = output.took_share();
        Self {
            lines: output.lines,
            block: output.block.map(|solved| Block::clone(solved.block.block())),
            took_share,
            closed: output.close,
        }
    }
}
