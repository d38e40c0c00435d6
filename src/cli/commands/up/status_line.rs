//! The live status line of `quarry up`.

use std::cell::Cell;
use std::time::{Duration, Instant};

use itertools::Itertools;
use quarry_core::primitives::unix_now;
use quarry_core::util::format;
use quarry_miner::StratumInfo;
use quarry_network::Condition;
use quarry_node::{NodeStatus, NodeView};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::sync_line::SyncLine;
use crate::cli::term::screen::{self, Screen};

/// Refresh interval of the status line.
const PERIOD: Duration = Duration::from_millis(500);

/// A field of the status line with its priority. Low-priority fields are dropped if the terminal is
/// too narrow.
type Field = (Priority, String);

/// Display priority of a field, lowest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// The expected time until the CPU miner finds a block.
    ExpectedTime,
    /// The miners that are connected through Stratum.
    External,
    TipAge,
    /// The number of blocks that the CPU miner has found.
    Found,
    HashRate,
    Mempool,
    Peers,
    Height,
}

/// Refreshes the status line until `stop` is cancelled.
///
/// A condition is a problem that the node has diagnosed, with a cause and a remedy. Both are
/// printed once when it starts, and the cause stays above the status line. The remedy does not
/// stay, because the status area truncates long lines, which could cut a suggested command short.
pub(super) async fn run(
    screen: &Screen,
    view: &NodeView,
    lost_rewards: &Cell<usize>,
    stop: &CancellationToken,
) {
    let started = Instant::now();
    let mut sync_line = SyncLine::default();
    let mut conditions = Vec::new();
    let mut has_had_peer = false;
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let Ok(mut status) = view.status().await else {
            // The mempool has stopped, so the node is shutting down.
            break;
        };
        let width = screen::width();
        let before = std::mem::replace(&mut conditions, view.conditions());
        let sync = view.sync_progress();
        has_had_peer |= status.network.peers > 0;

        let mut text = String::new();
        for condition in &conditions {
            let is_evident = match condition.name.as_str() {
                // The feed has said that the last peer left.
                Condition::ALONE => has_had_peer && status.network.active,
                // A download has its own line.
                Condition::BEHIND => sync.is_syncing(),
                _ => false,
            };
            if !is_evident && !condition.is_in(&before) {
                screen.line(&condition.lines());
            }
            text += &format!("{}: {}\n", condition.name, condition.cause);
            if condition.name == Condition::SLOW_BLOCKS {
                // The difficulty is about to fall, which the estimate ignores.
                status.miner.expected_time = None;
            }
        }
        if sync.is_syncing() {
            text += &sync_line.render(sync, started.elapsed(), width);
            text.push('\n');
        }
        text += &line(&status, lost_rewards.get(), unix_now(), width);
        screen.set_status(text);
    }
    screen.set_status("Stopping…".to_owned());
}

/// Formats the status line. `lost` is the number of block rewards that reorgs have taken away.
fn line(status: &NodeStatus, lost: usize, now: u64, width: usize) -> String {
    // The age of the genesis block says nothing about the node's progress.
    let tip = match status.tip.height {
        0 => "no block yet".to_owned(),
        _ => format!("tip {}", format::age(status.tip.header.time, now)),
    };
    let peers = format::count(status.network.peers, "peer");
    let mempool = format!("{} in mempool", format::count(status.mempool, "tx"));
    // The lost rewards are shown only once, next to the first count of blocks.
    let lost_externally = if status.miner.payout.is_some() { 0 } else { lost };
    let external = match &status.stratum {
        Some(stratum) => vec![(Priority::External, external_miners(stratum, lost_externally))],
        None => Vec::new(),
    };
    let groups = vec![
        vec![(Priority::Height, format!("height {}", status.tip.height))],
        vec![(Priority::TipAge, tip)],
        vec![(Priority::Peers, peers)],
        vec![(Priority::Mempool, mempool)],
        mining(status, lost),
        external,
    ];
    fitted(groups, width)
}

/// Joins the groups into one line, and drops fields in order of priority until it fits in `width`.
/// The height is never dropped.
fn fitted(mut groups: Vec<Vec<Field>>, width: usize) -> String {
    loop {
        let line = groups
            .iter()
            .filter(|group| !group.is_empty())
            .map(|group| group.iter().map(|(_, text)| text).join(", "))
            .join(" | ");
        let lowest = groups.iter().flatten().map(|(priority, _)| *priority).min();
        let lowest = lowest.unwrap_or(Priority::Height);
        if lowest == Priority::Height || console::measure_text_width(&line) <= width {
            return line;
        }
        for group in &mut groups {
            group.retain(|(priority, _)| *priority != lowest);
        }
    }
}

fn external_miners(stratum: &StratumInfo, lost: usize) -> String {
    format!(
        "{} external: {}, {}",
        stratum.active_workers,
        format::hash_rate(stratum.hash_rate),
        blocks_found(stratum.blocks_found, stratum.stale_blocks, lost)
    )
}

/// Formats a count of mined blocks. A stale block came too late to become the tip. A lost one was
/// replaced in a reorg.
fn blocks_found(blocks: u64, stale: u64, lost: usize) -> String {
    match (stale, lost) {
        (0, 0) => format!("{blocks} found"),
        (_, 0) => format!("{blocks} found ({stale} stale)"),
        (0, _) => format!("{blocks} found ({lost} lost)"),
        _ => format!("{blocks} found ({stale} stale, {lost} lost)"),
    }
}

fn mining(status: &NodeStatus, lost: usize) -> Vec<Field> {
    let miner = &status.miner;
    if miner.payout.is_none() {
        return Vec::new();
    }
    if !miner.enabled {
        return vec![(Priority::HashRate, "mining waits for peers".to_owned())];
    }
    let mut parts = vec![(Priority::HashRate, format::hash_rate(miner.hash_rate))];
    if let Some(time) = miner.expected_time {
        let time = format::duration(time.as_secs());
        parts.push((Priority::ExpectedTime, format!("a block in about {time}")));
    }
    parts.push((Priority::Found, blocks_found(miner.blocks_found, miner.stale_blocks, lost)));
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    // A narrow terminal must not cut a field in the middle.
    #[test]
    fn narrow_terminal_drops_whole_fields_by_priority() {
        let part = |priority, text: &str| (priority, text.to_owned());
        let shown = |width| {
            let mining = vec![
                part(Priority::HashRate, "5 MH/s"),
                part(Priority::ExpectedTime, "a block in about 9 s"),
                part(Priority::Found, "3 found"),
            ];
            let height = vec![part(Priority::Height, "height 7")];
            let tip = vec![part(Priority::TipAge, "tip 1 s old")];
            fitted(vec![height, tip, mining], width)
        };
        let whole = "height 7 | tip 1 s old | 5 MH/s, a block in about 9 s, 3 found";
        assert_eq!(shown(whole.len()), whole);
        let shorter = "height 7 | tip 1 s old | 5 MH/s, 3 found";
        assert_eq!(shown(whole.len() - 1), shorter);
        assert_eq!(shown(shorter.len() - 1), "height 7 | 5 MH/s, 3 found");
        assert_eq!(shown(0), "height 7");
    }
}
