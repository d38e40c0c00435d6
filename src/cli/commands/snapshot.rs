//! The `snapshot` command: saves and restores named copies of the chain, the mempool and the
//! wallets' transactions. A running node does that itself, over RPC; otherwise this process does.

use quarry_core::primitives::unix_now;
use quarry_core::util::format;
use quarry_rpc::Client;
use quarry_rpc::requests::{self, RestoreSnapshotParams};
use quarry_rpc::results::{SnapshotEntry, SnapshotReport};
use quarry_wallet::snapshot::Snapshot;
use serde_json::json;

use crate::cli::args::SnapshotCommand;
use crate::cli::backend::{Backend, IfMissing, rpc_failure};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::ownership;
use crate::cli::term::progress;

/// The mock time that stands for the system clock.
const NO_MOCK_TIME: u64 = 0;

pub(super) fn run(context: &Context, command: &SnapshotCommand) -> CliResult {
    let snapshots = context.network().snapshots();
    match command {
        SnapshotCommand::Save { name } => show(context, "Saved", &save(context, name)?),
        SnapshotCommand::Restore { name, clock, forget_ids } => {
            let restored =
                progress::during("Restoring", || restore(context, name, *clock, *forget_ids))?;
            show(context, "Restored", &restored)
        }
        SnapshotCommand::List => {
            let list = snapshots.list().or_fail()?;
            context.out.show(|| json!(list), || table(context, &list))
        }
        SnapshotCommand::Delete { name } => {
            snapshots.delete(name).or_fail()?;
            context.out.show(|| json!({ "deleted": name }), || format!("Deleted '{name}'"))
        }
    }
}

fn show(context: &Context, verb: &str, report: &SnapshotReport) -> CliResult {
    for warning in &report.warnings {
        context.out.note(format!("warning: {warning}"));
    }
    let SnapshotEntry { name, height, hash, .. } = &report.snapshot;
    context.out.show(|| json!(report), || format!("{verb} '{name}': height {height}, tip {hash}"))
}

fn save(context: &Context, name: &str) -> CliResult<SnapshotReport> {
    let backend = Backend::find(context, IfMissing::Fail)?;
    let saved = progress::during("Saving", || match &backend {
        Backend::Online(client) => client.get(&requests::savesnapshot(name)).map_err(rpc_failure),
        Backend::Offline(chain) => {
            let saved = context.network().snapshots().save(name, chain.reader(), chain.mock_time());
            saved.map(SnapshotReport::from).or_fail()
        }
    })?;
    backend.close()?;
    Ok(saved)
}

/// Restores the snapshot `name`. With `clock`, its mock time is restored too. With `forget_ids`,
/// the wallets forget the idempotency keys (`send --id`) of the payments that it lacks.
fn restore(
    context: &Context,
    name: &str,
    clock: bool,
    forget_ids: bool,
) -> CliResult<SnapshotReport> {
    let client = match Client::find(context.network().path()) {
        Ok(client) => client,
        Err(error) if error.is_offline() => {
            return restore_offline(context, name, clock, forget_ids);
        }
        Err(error) => return Err(CliError::failure(error)),
    };
    let request = requests::restoresnapshot(RestoreSnapshotParams { name, clock, forget_ids });
    let restored = client.get(&request).map_err(rpc_failure)?;
    // This call waits until the node has restarted.
    client
        .get(&requests::uptime())
        .or_fail_to("reach the node after the restore (its log has the reason)")?;
    Ok(restored)
}

fn restore_offline(
    context: &Context,
    name: &str,
    clock: bool,
    forget_ids: bool,
) -> CliResult<SnapshotReport> {
    ownership::check(&context.selected)?;
    let network = context.network();
    if clock {
        let time = network.snapshots().mock_time(name).or_fail()?;
        if time != NO_MOCK_TIME {
            return Err(CliError::Failure(format!(
                "snapshot '{name}' was saved under the mock time {time}, which only a running \
                 node can hold: start one with `{}`, and restore again",
                context.command("up --detach")
            )));
        }
    }
    let mut restored = network.restore_snapshot(name, &context.spec, forget_ids).or_fail()?;
    restored.compare_clock(NO_MOCK_TIME);
    Ok(restored.into())
}

fn table(context: &Context, list: &[Snapshot]) -> String {
    let Some(width) = list.iter().map(|snapshot| snapshot.name.len().max("name".len())).max()
    else {
        return format!("Network '{}' has no snapshots.", context.spec.name);
    };
    let mut lines = vec![format!("{:<width$}  {:>8}  {:<64}  saved", "name", "height", "tip")];
    for snapshot in list {
        let Snapshot { name, height, hash, .. } = snapshot;
        let age = format::duration(unix_now().saturating_sub(snapshot.time));
        lines.push(format!("{name:<width$}  {height:>8}  {hash}  {age} ago"));
    }
    lines.join("\n")
}
