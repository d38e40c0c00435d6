//! `wallet history --follow`: prints each change of the wallet's payments as it happens.
//!
//! The command long-polls `listpaymentchanges`, and keeps waiting while the node restarts. A cursor
//! is the node's token for a position in the stream of changes. The cursor "now" stands for the
//! present, and the empty one for the beginning.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quarry_core::primitives::unix_now;
use quarry_rpc::results::{ListPaymentChanges, PaymentEntry};
use quarry_rpc::{Client, ClientError, code, requests};
use serde_json::json;

use super::history;
use crate::cli::args::HistoryArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::occupant::{other_network_hint, runs_node};
use crate::cli::remote::is_outage;
use crate::cli::term::stream::STDOUT;
use crate::cli::wallet_access;
use crate::cli::wallet_client::{WalletClient, failure};

/// The duration of one long poll. Between polls, the command checks whether its standard output has
/// been closed.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long the calls to a running node may fail. With less, a slow shutdown or the restore of a
/// snapshot would end the command. With more, a program would learn later that it gets no changes.
const MAX_FAILURE_TIME: Duration = Duration::from_secs(60);

/// Why the command gets no changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The node is still downloading blocks.
    Download,
    /// No node is running, or a remote one is out of reach. The command waits without a time limit.
    Stopped,
    /// The node runs, but each call since this time has failed.
    Failing(Instant),
}

impl Obstacle {
    /// Returns the obstacle after a failed call at the time `now`. Returns `None` if the command
    /// must give up, because a running node has been failing for `MAX_FAILURE_TIME`.
    fn after_failure(before: Option<Self>, is_running: bool, now: Instant) -> Option<Self> {
        match before {
            _ if !is_running => Some(Self::Stopped),
            Some(Self::Failing(since)) if now - since >= MAX_FAILURE_TIME => None,
            Some(Self::Failing(_)) => before,
            Some(Self::Download | Self::Stopped) | None => Some(Self::Failing(now)),
        }
    }
}

/// Prints changes until standard output is closed. Unlike other wallet commands, it never opens the
/// database itself, because its lock would keep a node from starting.
pub(super) fn run(context: &Context, args: &HistoryArgs) -> CliResult {
    let out = context.out;
    if out.is_json() && args.count.is_some() {
        return Err(CliError::Usage(
            "--follow with --json prints every payment, so it takes no --count; to leave out the \
             earlier ones, use --cursor now"
                .to_owned(),
        ));
    }
    wallet_access::check_exists(context)?;

    // Text output starts with the usual history table, and then follows from the present. JSON
    // output has no table, and starts from the first payment.
    let mut starts_with_history = !out.is_json() && args.cursor.is_none();
    let default_cursor = if starts_with_history { "now" } else { "" };
    let mut cursor = args.cursor.clone().unwrap_or_else(|| default_cursor.to_owned());
    let mut connection = None;
    let mut obstacle = None;
    while STDOUT.has_reader() {
        match poll(context, connection.take(), args, &cursor)? {
            Ok((wallet, changes)) => {
                if changes.syncing && obstacle != Some(Obstacle::Download) {
                    out.warn("waiting for the node's download of blocks");
                }
                obstacle = changes.syncing.then_some(Obstacle::Download);
                if std::mem::take(&mut starts_with_history) {
                    history::print(context, &wallet, args.count)?;
                }
                print(context, &changes.payments, &cursor, &changes.cursor)?;
                connection = Some(wallet);
                cursor = changes.cursor;
            }
            Err(error) if is_temporary(&error) => {
                obstacle = Some(check_failure(context, error, obstacle)?);
                sleep(RETRY_INTERVAL);
            }
            Err(error) => return Err(failure(context, error)),
        }
    }
    Ok(())
}

/// Decides whether to wait after a failed call, and warns at the start of the wait.
fn check_failure(
    context: &Context,
    error: ClientError,
    before: Option<Obstacle>,
) -> CliResult<Obstacle> {
    let is_running = match context.remote {
        Some(_) => !is_outage(&error),
        // A node can run and yet be out of reach, as in another container.
        None => !error.is_offline() || runs_node(&context.network()),
    };
    if !is_running {
        check_same_network(context)?;
    }
    let Some(obstacle) = Obstacle::after_failure(before, is_running, Instant::now()) else {
        return Err(failure(context, error));
    };
    if matches!(before, None | Some(Obstacle::Download)) {
        context.out.warn(&format!("waiting for the node: {error}"));
        if !is_running && let Some(hint) = other_network_hint(context) {
            context.out.warn(&hint);
        }
    }
    Ok(obstacle)
}

/// Fails if it is pointless to wait for the node to return, because the same command line now
/// selects another network or other wallets. The wallets change when an ephemeral node
/// (`up --ephemeral`) starts or stops. [`find_node`] checks a remote node once it responds again.
pub(super) fn check_same_network(context: &Context) -> CliResult {
    if context.remote.is_some() {
        return Ok(());
    }
    let choice = context.settings.chain.as_deref();
    // `--chain` may name a database, whose spec never changes, so it is not read again. An
    // unreadable spec is ignored, because no node of another network can start with it.
    let is_database = choice.is_some_and(|path| Path::new(path).is_dir());
    if !is_database
        && let Ok(spec) = context.selected.chain(choice)
        && (spec.chain_id() != context.spec.chain_id() || spec.name != context.spec.name)
    {
        return Err(CliError::Failure(format!(
            "the data directory has changed to another network, '{}', so the node of this command \
             will not return; the payments and cursors of the old network do not apply to the new one",
            spec.name
        )));
    }
    if context.selected.in_use_for(&context.spec) != context.datadir {
        return Err(CliError::failure(if context.is_ephemeral() {
            "the ephemeral node has stopped, and its wallets are deleted"
        } else {
            "an ephemeral node, which has its own wallets, has replaced the node of this command"
        }));
    }
    if context.is_ephemeral() {
        context.check_ephemeral()?;
    }
    Ok(())
}

/// Looks for the command's node, which may have restarted. The inner error means that the node is
/// out of reach. The outer one means that it is pointless to wait.
pub(super) fn find_node(context: &Context) -> CliResult<Result<Client, ClientError>> {
    match &context.remote {
        Some(node) => node.reconnect(),
        None => Ok(Client::find(context.network().path())),
    }
}

/// Waits for the changes after `cursor`. Connects to the node first if there is no `connection`,
/// and returns the connection for the next poll. The errors are as for [`find_node`].
fn poll<'a>(
    context: &'a Context,
    connection: Option<WalletClient<'a>>,
    args: &HistoryArgs,
    cursor: &str,
) -> CliResult<Result<(WalletClient<'a>, ListPaymentChanges), ClientError>> {
    let wallet = match connection {
        Some(wallet) => wallet,
        None => match find_node(context)? {
            Ok(client) => WalletClient::of_node(context, client),
            Err(error) => return Ok(Err(error)),
        },
    };
    let request = requests::listpaymentchanges(cursor, args.confirmations, POLL_TIMEOUT);
    let response = wallet.call(&request);
    Ok(response.map(|changes| (wallet, changes)))
}

/// Whether an error can mean that the node is restarting or busy.
fn is_temporary(error: &ClientError) -> bool {
    let temporary = [code::MISC_ERROR, code::WALLET_ERROR, code::DATABASE_ERROR];
    error.code().is_none_or(|code| temporary.contains(&code))
}

/// Prints the changed payments. In JSON, each line has a cursor from which a reader can resume.
/// Only the last line has the `next` cursor, and the others have the `previous` one, so a reader
/// that stops midway gets the batch again instead of missing the rest.
fn print(context: &Context, payments: &[PaymentEntry], previous: &str, next: &str) -> CliResult {
    let is_partial = false;
    for (number, payment) in (1..).zip(payments) {
        let line = || {
            let mut line = json!(payment);
            line["cursor"] = json!(if number == payments.len() { next } else { previous });
            line
        };
        context.out.show_line(line, || history::describe(payment, unix_now(), is_partial))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_for_a_node_that_keeps_failing_but_not_for_a_stopped_one() {
        let start = Instant::now();
        let failing = Obstacle::after_failure(None, true, start);
        let failing = Obstacle::after_failure(failing, true, start + MAX_FAILURE_TIME / 2);
        assert_eq!(failing, Some(Obstacle::Failing(start)));
        let end = start + MAX_FAILURE_TIME;
        assert_eq!(Obstacle::after_failure(failing, true, end), None);
        let stopped = Obstacle::after_failure(failing, false, end);
        assert_eq!(stopped, Some(Obstacle::Stopped));
        let restarted = Obstacle::after_failure(stopped, true, end);
        assert_eq!(restarted, Some(Obstacle::Failing(end)));
    }
}
