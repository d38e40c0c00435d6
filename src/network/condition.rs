//! A condition is a state that keeps a node from working as usual, such as having no peers. It has
//! a name, a cause and a remedy, which commands, web pages and the log all show in the same words.
//!
//! This file has the type, and the conditions that follow from the chain and the disks alone. The
//! `diagnosis` module decides which conditions hold at the moment.

use std::fmt::{self, Display};
use std::path::PathBuf;

use itertools::Itertools;
use quarry_chain::ChainReader;
use quarry_core::consensus::Retarget;
use quarry_core::util::format::duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::sync::progress::{SyncProgress, SyncStage};

/// Free disk space below which the node could soon fail to write.
const MIN_FREE_BYTES: u64 = 256 << 20;
/// Number of recent block intervals whose median shows that miners have left. A single long gap,
/// such as a night without miners, does not change the median.
const RECENT_BLOCKS: usize = 7;
/// Blocks are slow if that median exceeds this many target spacings. With a steady hash rate, this
/// happens about once in 5,000 blocks.
const SLOW_MEDIAN_SPACINGS: u64 = 3;
/// Blocks are also slow if the age of the tip exceeds this many target spacings, which is about as
/// rare.
const SLOW_TIP_SPACINGS: u64 = 9;

/// The remedy when a chain with more work is known, but no peer sends its blocks.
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
    /// Distinguishes conditions that have the same name. Without a topic, their remedies
    /// distinguish them. A condition needs a topic if the text of its remedy changes while it
    /// lasts.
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

    /// Marks the condition as part of normal operation, so that it is not a warning.
    pub(super) const fn ordinary(mut self) -> Self {
        self.is_ordinary = true;
        self
    }

    /// Whether the condition can keep the node from following its peers' best chain. An undelivered
    /// chain does not count, because it may only be delayed by a slow link.
    pub fn is_blocking(&self) -> bool {
        matches!(
            &*self.name,
            Self::ALONE | Self::INVALID_CHAIN | Self::LOW_WORK_CHAIN | Self::WRONG_CLOCK
        )
    }

    /// Whether conditions of this name may be shown to anyone, because their texts never contain an
    /// IP address or a path.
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

    /// Whether `conditions` contains this condition, perhaps with other details in its cause.
    pub fn is_in(&self, conditions: &[Self]) -> bool {
        conditions.iter().any(|other| self.is_same_as(other))
    }

    /// Whether both values describe the same ongoing condition. The causes are not compared,
    /// because they contain details that change, such as a block height.
    fn is_same_as(&self, other: &Self) -> bool {
        self.name == other.name
            && self.topic == other.topic
            && self.is_ordinary == other.is_ordinary
            && (self.topic.is_some() || self.remedy == other.remedy)
    }

    /// Formats the condition for a terminal. If the remedy ends in a command to run, that command
    /// is put on a line of its own, so that it is easy to copy.
    pub fn lines(&self) -> String {
        let remedy = self.remedy.replace("run: ", "run:\n    ");
        format!("{}: {}\n  {remedy}", self.name, self.cause)
    }

    /// Returns the condition of a node that has not finished syncing, or `None` if it is synced.
    pub fn behind(sync: SyncProgress) -> Option<Self> {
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
        let SyncProgress { height, target, .. } = sync;
        let cause = if height < target {
            format!("the chain is downloaded only up to block {height} of {target}")
        } else {
            "a chain with more work is not downloaded yet".to_owned()
        };
        Some(Self::new(Self::BEHIND, cause, remedy).ordinary())
    }

    /// Returns a condition if the node knows of a chain with more work, but stays on its own chain
    /// because no peer sends the blocks.
    pub fn undelivered(sync: SyncProgress) -> Option<Self> {
        if !sync.undelivered {
            return None;
        }
        let cause = "a chain with more work exists, which no peer delivers";
        Some(Self::new(Self::UNDELIVERED, cause, UNDELIVERED_REMEDY).ordinary())
    }

    /// Returns a condition if blocks arrive much more slowly than the target spacing, which means
    /// that miners have left.
    ///
    /// `now` is the Unix time, and `uptime` the seconds since this node started. The tip is late
    /// only if the node has also been running for that long. Otherwise every start after a pause of
    /// the whole network would report slow blocks.
    pub(super) fn slow_blocks(chain: &ChainReader, now: u64, uptime: u64) -> Option<Self> {
        let spec = chain.spec();
        // The remedy below holds only for a chain whose difficulty adjusts with each block.
        if !matches!(spec.retarget, Retarget::Exponential { .. }) {
            return None;
        }
        let spacing = u64::from(spec.target_spacing);
        // One more header than intervals is needed.
        let headers = chain.recent_headers(RECENT_BLOCKS + 1);

        let tip_age = now.saturating_sub(headers.last()?.time.into());
        let is_tip_late = tip_age.min(uptime) > SLOW_TIP_SPACINGS * spacing;
        let slow_tip_age = is_tip_late.then_some(tip_age);

        let median_interval = headers
            .iter()
            .map(|header| u64::from(header.time))
            .tuple_windows()
            .map(|(earlier, later)| later.saturating_sub(earlier))
            .sorted()
            .nth_back(RECENT_BLOCKS / 2);
        let slow_median = median_interval.filter(|median| *median > SLOW_MEDIAN_SPACINGS * spacing);

        // If both are slow, report the longer time.
        let actual = duration(slow_median.max(slow_tip_age)?);
        let expected = duration(spacing);
        let cause = format!("blocks are slow ({actual} instead of {expected})");
        let remedy = "the difficulty falls with each slow block, down to its minimum";
        Some(Self::new(Self::SLOW_BLOCKS, cause, remedy).ordinary())
    }

    /// Measures the free space of the disks that hold `dirs`.
    ///
    /// Returns the free bytes of the fullest disk, together with a condition if they are below
    /// `MIN_FREE_BYTES`. A directory that cannot be measured, perhaps because it does not exist
    /// yet, is skipped. Returns `None` if no directory can be measured.
    pub fn of_disks(dirs: &[PathBuf]) -> Option<(u64, Option<Self>)> {
        let (free_bytes, dir) =
            dirs.iter().filter_map(|dir| Some((fs4::available_space(dir).ok()?, dir))).min()?;
        if free_bytes >= MIN_FREE_BYTES {
            return Some((free_bytes, None));
        }
        let free_mib = free_bytes >> 20;
        let cause = format!("only {free_mib} MiB of disk space is free for {}", dir.display());
        let remedy = "free some space, because the node stops when the disk is full";
        Some((free_bytes, Some(Self::new(Self::LOW_DISK_SPACE, cause, remedy))))
    }
}

impl Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.remedy)
    }
}
