//! Methods that save and restore snapshots of the chain, the mempool and the wallets.

use serde_json::{Value, json};

use crate::rpc::error::{RpcError, code};
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, required};
use crate::snapshot::{SnapshotError, Snapshots};

const NAME: &[Param] = &[required(
    "name",
    Kind::Text,
    "The snapshot's name: letters, digits, '.', '_' and '-'",
)
.with_example(r#""funded""#)];

const SNAPSHOT: &str = "{\"name\": \"str\", \"height\": n, \"hash\": \"hex\" (the tip), \"time\": n (when it was saved, in Unix seconds)} (object)";

pub(crate) static METHODS: &[Method] = &[
    Method {
        name: "deletesnapshot",
        params: NAME,
        description: "Quarry: deletes a snapshot.",
        result: "null",
        run: deletesnapshot,
    },
    Method {
        name: "listsnapshots",
        params: &[],
        description: "Quarry: lists the snapshots of this network, oldest first.",
        result: "[{\"name\": \"str\", \"height\": n, \"hash\": \"hex\", \"time\": n}, ...] (array)",
        run: listsnapshots,
    },
    Method {
        name: "restoresnapshot",
        params: NAME,
        description: "Quarry: returns the chain, the mempool and the wallets' transactions to a snapshot. Wallets keep all their keys. The node restarts with the same ports and cookie: open connections close, and later requests wait for the restored state. It must be the last request of a batch.",
        result: SNAPSHOT,
        run: restoresnapshot,
    },
    Method {
        name: "savesnapshot",
        params: NAME,
        description: "Quarry: saves the chain, the mempool and all wallets under a new name.",
        result: SNAPSHOT,
        run: savesnapshot,
    },
];

fn snapshots(call: &Call<'_>) -> Snapshots {
    let database = &call.context.database;
    Snapshots::of(database.parent().unwrap_or(database))
}

fn failure(error: SnapshotError) -> RpcError {
    let code = match error {
        SnapshotError::Name | SnapshotError::NotFound(_) | SnapshotError::Exists(_) => {
            code::INVALID_PARAMETER
        }
        SnapshotError::Storage(_) => code::DATABASE_ERROR,
        SnapshotError::Wallet(_) => code::WALLET_ERROR,
        SnapshotError::Unusable { .. }
        | SnapshotError::Restoring(_)
        | SnapshotError::ChainMoves
        | SnapshotError::Io { .. } => code::MISC_ERROR,
    };
    RpcError::new(code, error.to_string())
}

fn deletesnapshot(call: &Call<'_>) -> RpcResult {
    let name = call.args.required_text("name")?;
    snapshots(call).delete(name).map_err(failure)?;
    Ok(Value::Null)
}

fn listsnapshots(call: &Call<'_>) -> RpcResult {
    Ok(json!(snapshots(call).list().map_err(failure)?))
}

fn restoresnapshot(call: &Call<'_>) -> RpcResult {
    let (name, snapshots) = (call.args.required_text("name")?, snapshots(call));
    let lock = snapshots.lock().map_err(failure)?;
    let snapshot = snapshots
        .begin_restore(&lock, name, call.context.spec())
        .map_err(failure)?;
    // A node that stops with a restore pending starts again. The response is still sent, because
    // shutdown waits for requests in flight.
    call.context.stop.cancel();
    Ok(json!(snapshot))
}

fn savesnapshot(call: &Call<'_>) -> RpcResult {
    let name = call.args.required_text("name")?;
    let saved = call.context.mempool.save_blocking();
    saved.map_err(|reason| {
        RpcError::new(
            code::MISC_ERROR,
            format!("cannot save the mempool: {reason}"),
        )
    })?;
    Ok(json!(
        snapshots(call)
            .save(name, call.context.reader())
            .map_err(failure)?
    ))
}
