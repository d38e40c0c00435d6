//! Coverage statistics for the kill tests: which phases the kills actually hit.

use std::collections::BTreeMap;
use std::fmt;

/// The phase of operation that a kill targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// While a block is being connected.
    Connect,
    /// While blocks are being disconnected.
    Disconnect,
    /// During a reorg.
    Reorg,
    /// During initial block download from a peer.
    Sync,
    /// During a block file import.
    Import,
    /// During a wallet file update.
    Wallet,
    /// During an offline `send`.
    Send,
    /// During startup after a graceful shutdown.
    StartUp,
    /// During startup after a kill.
    Recovery,
}

/// How a kill's timing related to the targeted operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hit {
    /// The operation had finished or not yet begun.
    Missed,
    /// The operation was in flight.
    InFlight,
    /// The operation was in flight and had written data that was not yet acknowledged.
    MidWrite,
}

#[derive(Debug, Default)]
struct Row {
    kills: u64,
    hits: u64,
    mid_write: u64,
}

/// Kill counts per phase.
#[derive(Debug, Default)]
pub struct Coverage {
    rows: BTreeMap<Phase, Row>,
    lost_unacknowledged: u64,
}

impl Coverage {
    pub fn count(&mut self, phase: Phase, hit: Hit) {
        let row = self.rows.entry(phase).or_default();
        row.kills += 1;
        row.hits += u64::from(hit != Hit::Missed);
        row.mid_write += u64::from(hit == Hit::MidWrite);
    }

    /// Records that an unacknowledged in-flight operation was lost, which is allowed.
    pub fn undone(&mut self) {
        self.lost_unacknowledged += 1;
    }

    pub fn kills(&self) -> u64 {
        self.rows.values().map(|row| row.kills).sum()
    }

    /// Describes the first coverage gap, if any: a phase that was never hit, no kill between a
    /// write and its acknowledgement, or fewer than 10 % of kills during recovery.
    pub fn gap(&self, phases: &[Phase]) -> Option<String> {
        let row = |phase: &Phase| self.rows.get(phase);
        for phase in phases {
            if row(phase).is_none_or(|row| row.hits == 0) {
                return Some(format!("no kill came during {phase:?}"));
            }
        }
        for phase in [Phase::Connect, Phase::Reorg, Phase::Wallet] {
            if row(&phase).is_none_or(|row| row.mid_write == 0) {
                return Some(format!("no kill came in mid-write of {phase:?}"));
            }
        }
        let recovery = row(&Phase::Recovery).map_or(0, |row| row.hits);
        (recovery * 10 < self.kills())
            .then(|| "fewer than a tenth of the kills came during recovery".to_owned())
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| killed during | kills | in flight | mid-write |")?;
        writeln!(f, "|---|---|---|---|")?;
        for (phase, row) in &self.rows {
            let name = format!("{phase:?}");
            let Row { kills, hits, mid_write } = row;
            writeln!(f, "| {name} | {kills} | {hits} | {mid_write} |")?;
        }
        let hits: u64 = self.rows.values().map(|row| row.hits).sum();
        writeln!(f, "| all | {} | {hits} | |", self.kills())?;
        write!(
            f,
            "an unacknowledged in-flight operation was lost in {} kills",
            self.lost_unacknowledged
        )
    }
}
