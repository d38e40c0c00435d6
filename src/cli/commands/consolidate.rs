//! The `wallet consolidate` command: merges small outputs.

use quarry_core::primitives::{Amount, Txid};
use quarry_core::util::format::count;
use quarry_rpc::results::MergeOutputs;
use serde_json::{Value, json};

use super::download;
use crate::cli::args::ConsolidateArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::cli::interrupts::Interrupts;
use crate::cli::term::output::coins;
use crate::cli::term::progress;
use crate::cli::wallet_access;
use crate::cli::wallet_client::{WalletClient, per_byte};

/// What has been sent so far.
#[derive(Default)]
struct Merged {
    inputs: usize,
    txids: Vec<Txid>,
    fee: Amount,
    is_complete: bool,
}

pub(super) fn run(context: &Context, args: &ConsolidateArgs) -> CliResult {
    let keys = wallet_access::open(context)?;
    let address = args.address.as_ref();
    let address = address.map(|it| context.address("--address", it)).transpose()?;
    wallet_access::check_owned(context, &keys, "--address", address)?;
    keys.check_private_keys().or_fail()?;
    let mut wallet = WalletClient::connect(context)?;
    wallet.load()?;
    let mut warnings = download::wait(context, &wallet)?;
    // A long first load can still be interrupted.
    wallet.balance(address)?;
    let subsidy = context.spec.subsidy;
    let up_to = (args.up_to.or(subsidy.checked_add(subsidy))).unwrap_or(Amount::MAX);
    let scope = address.map_or("*".to_owned(), |address| address.to_string());
    let params = json!([scope, scope, coins(up_to), per_byte(args.fee_rate)]);
    let (interrupts, mut merged) = (Interrupts::install()?, Merged::default());
    let result = merge(&mut wallet, &interrupts, &params, args, &mut merged);
    let Merged { inputs, txids, fee, is_complete } = merged;
    let payout = || match address {
        Some(address) => Ok(address.pubkey_hash()),
        None => wallet_access::payout(context),
    };
    let block = (inputs > 0).then(|| wallet.deliver(&txids, payout, &interrupts, &mut warnings));
    warnings.retain(|_| inputs > 0);
    for text in &warnings {
        context.out.note(format_args!("warning: {text}"));
    }
    let summary =
        format!("Merged {} into {} for a fee of {fee}", count(inputs, "output"), txids.len());
    if result.is_err() && inputs > 0 {
        context.out.note(format_args!("{summary} before this error."));
    }
    let json = || {
        json!({
            "coins": inputs,
            "txids": txids,
            "complete": is_complete,
            "fee": coins(fee),
            "warnings": warnings,
        })
    };
    let text = || match block {
        None => format!(
            "Nothing to merge: fewer than two confirmed, spendable outputs of a similar age are \
             worth at most {up_to} and more than their fee."
        ),
        Some(_) if !is_complete => {
            format!("{summary}. More small outputs remain; run the command again to merge them.")
        }
        Some(None) => format!("{summary}. The next blocks will confirm this."),
        Some(Some(_)) => format!("{summary}."),
    };
    let shown = result.and_then(|()| context.out.show(json, text));
    interrupts.allow();
    shown
}

fn merge(
    wallet: &mut WalletClient<'_>,
    interrupts: &Interrupts,
    params: &Value,
    args: &ConsolidateArgs,
    merged: &mut Merged,
) -> CliResult {
    let progress = progress::count("outputs merged");
    for _ in 0..args.max_transactions.get() {
        let sent = wallet.send::<MergeOutputs>(interrupts, "mergeoutputs", params)?;
        let sent = sent.map_err(|error| wallet.failure(error))?;
        merged.inputs += sent.inputs;
        merged.txids.extend(sent.txid);
        merged.fee = merged.fee.checked_add(sent.fee.0).unwrap_or(Amount::MAX);
        merged.is_complete = sent.complete;
        progress.inc(sent.inputs as u64);
        if sent.complete || interrupts.is_pending() {
            break;
        }
    }
    Ok(())
}
