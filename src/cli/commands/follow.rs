//! `wallet history --follow`.

use std::thread::sleep;
use std::time::Duration;

use quarry_core::primitives::unix_now;
use quarry_node::rpc::results::{ListPaymentChanges, PaymentEntry};
use quarry_node::rpc::{Client, ClientError, code};
use serde_json::json;

use super::history;
use crate::cli::args::HistoryArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::stream::STDOUT;
use crate::cli::wallet_access;
use crate::cli::wallet_client::{WalletClient, failure};

/// The duration of one long poll in seconds. Between two, the command notices that its reader has left.
const WAIT: u64 = 5;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Prints changes until nobody reads them. It never opens the chain, which would keep a node from starting.
pub(super) fn run(context: &Context, args: &HistoryArgs) -> CliResult {
    let out = context.out;
    if out.is_json() && args.count.is_some() {
        return Err(CliError::Usage(
            "--follow with --json prints every payment, so it takes no --count; to leave out the earlier ones, use --cursor now".to_owned(),
        ));
    }
    wallet_access::check_exists(context)?;
    let mut starts_with_history = !out.is_json() && args.cursor.is_none();
    let first = if starts_with_history { "now" } else { "" };
    let mut cursor = args.cursor.clone().unwrap_or_else(|| first.to_owned());
    let (mut wallet, mut is_waiting) = (None, false);
    let mut wait_for = |what: Option<String>| {
        if !std::mem::replace(&mut is_waiting, what.is_some())
            && let Some(what) = what
        {
            out.warn(&format!("waiting for {what}"));
        }
    };
    while STDOUT.has_reader() {
        let connected = wallet.take().map_or_else(|| connect(context), Ok);
        let polled = connected.and_then(|it| {
            let params = json!([cursor, args.confirmations, WAIT]);
            let changes: ListPaymentChanges = it.call("listpaymentchanges", params)?;
            Ok((it, changes))
        });
        match polled {
            Ok((connected, changes)) => {
                wait_for(
                    changes
                        .syncing
                        .then(|| "the node's download of blocks".to_owned()),
                );
                if std::mem::take(&mut starts_with_history) {
                    history::print(context, &connected, args.count)?;
                }
                print(context, &changes.payments, &cursor, &changes.cursor)?;
                (wallet, cursor) = (Some(connected), changes.cursor);
            }
            Err(error) if is_temporary(&error) => {
                wait_for(Some(format!("the node: {error}")));
                sleep(RETRY_INTERVAL);
            }
            Err(error) => return Err(failure(context, error)),
        }
    }
    Ok(())
}

fn connect(context: &Context) -> Result<WalletClient<'_>, ClientError> {
    let client = Client::find(context.network().path())?;
    Ok(WalletClient::of_node(context, client))
}

/// Whether an error can mean that the node is restarting or busy.
fn is_temporary(error: &ClientError) -> bool {
    let temporary = [code::MISC_ERROR, code::WALLET_ERROR, code::DATABASE_ERROR];
    error.code().is_none_or(|it| temporary.contains(&it))
}

/// Only the last line has the `next` cursor, so that a program can stop after any line.
fn print(context: &Context, payments: &[PaymentEntry], previous: &str, next: &str) -> CliResult {
    for (number, payment) in (1..).zip(payments) {
        let line = || {
            let mut line = json!(payment);
            line["cursor"] = json!(if number == payments.len() {
                next
            } else {
                previous
            });
            line
        };
        context
            .out
            .show_line(line, || history::describe(payment, unix_now(), false))?;
    }
    Ok(())
}
