//! Results of the methods that save, list and restore snapshots.

use quarry_core::primitives::BlockHash;
use quarry_wallet::snapshot::Snapshot;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A snapshot.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotEntry {
    /// The snapshot's name.
    pub name: String,
    /// The height of the saved tip.
    pub height: u32,
    /// The hash of the saved tip.
    pub hash: BlockHash,
    /// When the snapshot was saved, in Unix seconds.
    pub time: u64,
    /// The saved mock time in Unix seconds, or 0 for the system clock. Absent only if an older
    /// release saved the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mocktime: Option<u64>,
}

/// The snapshot, and any warnings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotReport {
    /// The snapshot.
    #[serde(flatten)]
    pub snapshot: SnapshotEntry,
    /// What a save has left out, or how the clock, the payment IDs or the wallets differ from the
    /// saved ones after a restore. Absent if there are no warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl From<Snapshot> for SnapshotReport {
    fn from(snapshot: Snapshot) -> Self {
        let Snapshot { name, height, hash, time, mocktime, warnings } = snapshot;
        Self { snapshot: SnapshotEntry { name, height, hash, time, mocktime }, warnings }
    }
}
