//! Methods that save and restore snapshots of the chain, the mempool and the wallets.
//!
//! A snapshot is a named copy of that state in the network's data directory, to which a test can
//! return. It is unrelated to Bitcoin Core's UTXO snapshots. A *payment ID* is the idempotency key
//! that a client may attach to a payment.

use quarry_chain::SettableClock;
use quarry_core::util::input::trim;
use quarry_wallet::snapshot::{SnapshotError, Snapshots};

use crate::ClockChange;
use crate::error::{RpcError, code};
use crate::results::{SnapshotEntry, SnapshotReport};
use crate::schema::method::{
    AnyMethod, Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

const NAME: Param =
    required("name", Kind::Text, "The snapshot's name: letters, digits, '.', '_' and '-'")
        .with_example(r#""funded""#);

const CLOCK: Param = optional(
    "clock",
    Kind::Boolean,
    "Also bring back the saved mock time, or the system clock if none was set",
)
.with_default(DefaultValue::Boolean(false));

const FORGET_IDS: Param = optional(
    "forget_ids",
    Kind::Boolean,
    "Delete the payment IDs that the snapshot lacks, so that a test can use them again",
)
.with_default(DefaultValue::Boolean(false));

pub(crate) static METHODS: &[&AnyMethod] =
    &[&DELETESNAPSHOT, &LISTSNAPSHOTS, &RESTORESNAPSHOT, &SAVESNAPSHOT];

pub(crate) const DELETESNAPSHOT: Method<()> = Method {
    name: "deletesnapshot",
    params: &[NAME],
    description: "Quarry: deletes a snapshot.",
    run: deletesnapshot,
};

pub(crate) const LISTSNAPSHOTS: Method<Vec<SnapshotEntry>> = Method {
    name: "listsnapshots",
    params: &[],
    description: "Quarry: lists the snapshots of this network, oldest first.",
    run: listsnapshots,
};

pub(crate) const RESTORESNAPSHOT: Method<SnapshotReport> = Method {
    name: "restoresnapshot",
    params: &[NAME, CLOCK, FORGET_IDS],
    description: "Quarry: returns the chain, the mempool and the wallets' transactions to a \
        snapshot. Wallets keep all their keys, and their payment IDs. Requests in flight \
        finish first, connections stay open, and later requests wait for the restored state. \
        It must be the last request of a batch. It fails if it would change the chain while \
        peers are connected.",
    run: restoresnapshot,
};

pub(crate) const SAVESNAPSHOT: Method<SnapshotReport> = Method {
    name: "savesnapshot",
    params: &[NAME],
    description: "Quarry: saves the chain, the mempool, the wallets' transactions and the mock \
        time under a new name. It saves no keys.",
    run: savesnapshot,
};

/// The snapshots in the network's data directory, which is the parent of the database directory.
fn snapshots(call: &Call<'_>) -> Snapshots {
    let database = &call.context.database;
    Snapshots::of(database.parent().unwrap_or(database))
}

fn snapshot_error(error: SnapshotError) -> RpcError {
    let code = match error {
        SnapshotError::Name | SnapshotError::NotFound(_) | SnapshotError::Exists(_) => {
            code::INVALID_PARAMETER
        }
        SnapshotError::Storage(_) => code::DATABASE_ERROR,
        SnapshotError::Wallet(_) => code::WALLET_ERROR,
        SnapshotError::Unusable { .. }
        | SnapshotError::NoClock(_)
        | SnapshotError::Restoring(_)
        | SnapshotError::Io { .. } => code::MISC_ERROR,
    };
    RpcError::new(code, error.to_string())
}

fn deletesnapshot(call: &Call<'_>) -> RpcResult<()> {
    let name = trim(call.args.required_text("name")?);
    snapshots(call).delete(name).map_err(snapshot_error)?;
    Ok(())
}

fn listsnapshots(call: &Call<'_>) -> RpcResult<Vec<SnapshotEntry>> {
    let saved = snapshots(call).list().map_err(snapshot_error)?;
    Ok(saved.into_iter().map(|snapshot| SnapshotReport::from(snapshot).snapshot).collect())
}

/// Begins the restore, and has the node restart its components to complete it. If no restart is
/// possible, the node stops instead.
fn restoresnapshot(call: &Call<'_>) -> RpcResult<SnapshotReport> {
    let name = trim(call.args.required_text("name")?);
    let snapshots = snapshots(call);
    let lock = snapshots.lock().map_err(snapshot_error)?;
    check_peers(call, &snapshots, name)?;

    let (clock, restored_time) = if call.args.boolean_or_default(CLOCK.name)? {
        let saved = snapshots.mock_time(name).map_err(snapshot_error)?;
        (ClockChange::Set(saved), saved)
    } else {
        (ClockChange::Keep, mock_time(call))
    };
    let forgets_ids = call.args.boolean_or_default(FORGET_IDS.name)?;
    let mut snapshot = snapshots
        .begin_restore(&lock, name, call.context.spec(), forgets_ids)
        .map_err(snapshot_error)?;
    snapshot.compare_clock(restored_time);

    // Cancel the later requests of this JSON-RPC batch, which would still see the old state.
    call.cancelled.cancel();
    // Both a restart and a stop wait for requests in flight, so the response is still sent.
    if call.context.restart.is_possible() {
        call.context.restart.request(clock);
    } else {
        call.context.stop.cancel();
    }
    Ok(snapshot.into())
}

/// Fails if peers are connected and the snapshot's tip differs from the current one. The peers
/// would send back the blocks that the restore removes.
fn check_peers(call: &Call<'_>, snapshots: &Snapshots, name: &str) -> Result<(), RpcError> {
    let network = call.context.network.as_ref();
    if network.is_none_or(|network| network.status().borrow().peers == 0) {
        return Ok(());
    }
    let tip = call.context.reader().tip().hash;
    let saved = snapshots.list().map_err(snapshot_error)?;
    if saved.iter().any(|snapshot| snapshot.name == name && snapshot.hash != tip) {
        return Err(RpcError::new(
            code::MISC_ERROR,
            "this node's peers would undo the restore: call `setnetworkactive false` on every \
             node, and then restore each of them",
        ));
    }
    Ok(())
}

/// Returns the node's mock time, or 0 for the system clock.
fn mock_time(call: &Call<'_>) -> u64 {
    call.context.mock_time.as_ref().map_or(0, SettableClock::mock_time)
}

fn savesnapshot(call: &Call<'_>) -> RpcResult<SnapshotReport> {
    let name = trim(call.args.required_text("name")?);
    let (_, warning) = call.context.mempool.save_blocking().map_err(|reason| {
        RpcError::new(code::MISC_ERROR, format!("cannot save the mempool: {reason}"))
    })?;
    let mut snapshot = snapshots(call)
        .save(name, call.context.reader(), mock_time(call))
        .map_err(snapshot_error)?;
    snapshot.warnings.extend(warning);
    Ok(snapshot.into())
}
