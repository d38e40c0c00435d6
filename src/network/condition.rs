//! Conditions: what keeps a node from working as usual, in the words that every command, page and
//! log line uses. `diagnosis` decides which of them hold.

use std::fmt::{self, Display};
use std::path::PathBuf;

use itertools::Itertools;
use quarry_chain::ChainReader;
use quarry_core::consensus::Retarget;
use quarry_core::util::format::duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::sync::progress::{SyncProgress, SyncStage};

/// The free bytes below which the node could soon fail to write.
const LITTLE_SPACE: u64 = 256 << 20;
/// The blocks whose median interval shows that miners have left. One long night does not.
const RECENT_BLOCKS: usize = 7;
/// The target spacings above which that median, or the age of the tip, is slow. With a steady hash
/// rate, either happens about once in 5,000 blocks.
const SLOW_MEDIAN: u64 = 3;
const SLOW_TIP: u64 = 9;

pub(super) const UNDELIVERED_REMEDY: &str = "connect a peer that delivers it";

/// Something that keeps a node from working as usual.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Condition {
    /// A name that never changes, such as `alone`.
    pub name: String,
    /// What has happened.
    pub cause: String,
    /// What ends the condition.
    pub remedy: String,
    /// Identifies the condition among those of its name. By default, the remedy does.
    #[serde(skip)]
    pub(super) topic: Option<&'static str>,
    /// Whether it is part of normal operation, and so is not among the `warnings` of the RPC.
    #[serde(skip)]
    pub(super) is_ordinary: bool,
}

#[allow(missing_docs, reason = "the manual describes the conditions")]
impl Condition {
    pub const ALONE: &str = "alone";
    pub const BEHIND: &str = "behind";
    pub const SLOW_BLOCKS: &str = "slow_blocks";
    pub const INVALID_CHAIN: &str = "invalid_chain";
    pub const REMEMBERED_SETTING: &str = "remembered_setting";
    pub(super) const LOW_WORK_CHAIN: &str = "low_work_chain";
    pub(super) const WRONG_CLOCK: &str = "wrong_clock";
    pub const LOW_DISK_SPACE: &str = "low_disk_space";
    pub(super) const UNDELIVERED: &str = "undelivered_chain";

    /// Creates a condition that is also a warning.
    pub fn new(name: &str, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            cause: cause.into(),
            remedy: remedy.into(),
            ..Self::default()
        }
    }

    pub(super) const fn ordinary(mut self) -> Self {
        self.is_ordinary = true;
        self
    }

    /// Whether the condition can keep the node from following its peers' best chain. A chain that
    /// is undelivered does not count, because a slow link also delays one that then arrives.
    pub fn is_blocking(&self) -> bool {
        matches!(
            &*self.name,
            Self::ALONE | Self::INVALID_CHAIN | Self::LOW_WORK_CHAIN | Self::WRONG_CLOCK
        )
    }

    /// Whether conditions of this name never quote an address or a path.
    pub fn is_public(name: &str) -> bool {
        matches!(
            name,
            Self::BEHIND
                | Self::INVALID_CHAIN
                | Self::LOW_WORK_CHAIN
                | Self::SLOW_BLOCKS
                | Self::UNDELIVERED
        )
    }

    /// Whether `list` has this condition, perhaps with other figures.
    pub fn is_in(&self, list: &[Self]) -> bool {
        let is_same = |it: &Self| self.topic.is_some() || it.remedy == self.remedy;
        let key = |it: &Self| (it.topic, it.is_ordinary);
        list.iter().any(|it| it.name == self.name && key(it) == key(self) && is_same(it))
    }

    /// Formats the condition for a terminal, where a command gets a line of its own.
    pub fn lines(&self) -> String {
        let remedy = self.remedy.replace("run: ", "run:\n    ");
        format!("{}: {}\n  {remedy}", self.name, self.cause)
    }

    /// The condition of a node whose chain is partial.
    pub fn behind(sync: SyncProgress) -> Option<Self> {
        let (height, target) = (sync.height, sync.target);
        let remedy = match sync.state {
            SyncStage::Synced => return None,
            SyncStage::BelowMinimumWork => {
                let cause = "the chain has less work than --minimum-chain-work";
                let remedy = "wait for a peer with that much work";
                return Some(Self::new(Self::BEHIND, cause, remedy).ordinary());
            }
            SyncStage::Stalled => "connect a peer that delivers the other blocks",
            _ => "wait; mining and payments resume when the download ends",
        };
        let cause = match height < target {
            true => format!("the chain is downloaded only up to block {height} of {target}"),
            false => "a chain with more work is not downloaded yet".to_owned(),
        };
        Some(Self::new(Self::BEHIND, cause, remedy).ordinary())
    }

    /// The condition of a node that goes on without a better chain.
    pub fn undelivered(sync: SyncProgress) -> Option<Self> {
        let cause = "a chain with more work exists, which no peer delivers";
        let remedy = UNDELIVERED_REMEDY;
        let is_undelivered = sync.undelivered;
        is_undelivered.then(|| Self::new(Self::UNDELIVERED, cause, remedy).ordinary())
    }

    /// The condition of a network with too little hash rate. The tip counts as at most `uptime`
    /// old, because it is old after every night without a node.
    pub(super) fn slow_blocks(chain: &ChainReader, now: u64, uptime: u64) -> Option<Self> {
        let spec = chain.spec();
        let Retarget::Exponential { .. } = spec.retarget else {
            return None;
        };
        let (headers, spacing) = (chain.recent_headers(RECENT_BLOCKS + 1), spec.target_spacing);
        let times = headers.iter().map(|header| u64::from(header.time));
        let age = now.saturating_sub(times.clone().next_back()?);
        let intervals = times.tuple_windows().map(|(a, b)| b.saturating_sub(a));
        let median = intervals.sorted().nth_back(RECENT_BLOCKS / 2);
        let is_late = age.min(uptime) > SLOW_TIP * u64::from(spacing);
        let time = median.filter(|it| *it > SLOW_MEDIAN * u64::from(spacing));
        let (time, spacing) = (time.max(is_late.then_some(age))?, spacing.into());
        let (time, spacing) = (duration(time), duration(spacing));
        let cause = format!("blocks are slow ({time} instead of {spacing})");
        let remedy = "the difficulty falls with each slow block, down to its minimum";
        Some(Self::new(Self::SLOW_BLOCKS, cause, remedy).ordinary())
    }

    /// Returns the free bytes of the fullest disk among those of `dirs`, and its condition.
    pub fn of_disks(dirs: &[PathBuf]) -> Option<(u64, Option<Self>)> {
        let measure = |dir| Some((fs4::available_space(dir).ok()?, dir));
        let (free, dir) = dirs.iter().filter_map(measure).min()?;
        let (mib, dir) = (free >> 20, dir.display());
        let cause = format!("only {mib} MiB of disk space is free for {dir}");
        let remedy = "free some space, because the node stops when the disk is full";
        let low = Self::new(Self::LOW_DISK_SPACE, cause, remedy);
        Some((free, (free < LITTLE_SPACE).then_some(low)))
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.remedy)
    }
}
