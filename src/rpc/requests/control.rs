//! Requests that probe and stop the node, and that save and restore its snapshots.

use serde::Serialize;
use serde_json::json;

use super::Request;
use crate::methods::control::{STOP, UPTIME};
use crate::methods::snapshots::{RESTORESNAPSHOT, SAVESNAPSHOT};
use crate::results::{SnapshotReport, Stop, Uptime};

/// The parameters of [`restoresnapshot`], under their RPC names.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct RestoreSnapshotParams<'a> {
    /// The snapshot's name.
    pub name: &'a str,
    /// Whether to restore the snapshot's mock time too.
    pub clock: bool,
    /// Whether the wallets forget the idempotency keys of the payments that the snapshot lacks.
    pub forget_ids: bool,
}

/// Restores a snapshot. The node restarts its services after it has responded.
pub fn restoresnapshot(params: RestoreSnapshotParams<'_>) -> Request<SnapshotReport> {
    Request::new(&RESTORESNAPSHOT, json!(params))
}

/// Saves a snapshot under a new name.
pub fn savesnapshot(name: &str) -> Request<SnapshotReport> {
    Request::new(&SAVESNAPSHOT, json!([name]))
}

/// Begins the node's shutdown.
pub fn stop() -> Request<Stop> {
    Request::new(&STOP, json!([]))
}

/// The seconds since the node started. Callers also use it to check that a node responds.
pub fn uptime() -> Request<Uptime> {
    Request::new(&UPTIME, json!([]))
}
