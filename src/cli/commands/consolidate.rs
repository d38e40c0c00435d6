//! The `wallet consolidate` command: merges small coins, through the wallet RPCs of a running node.

use quarry_core::primitives::{Amount, Txid};
use quarry_node::rpc::Client;
use quarry_node::wallet::Wallet;
use quarry_node::wallet::spend::coin_selection::INPUT_BYTES;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cli::args::ConsolidateArgs;
use crate::cli::backend::{rpc_failure, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliResult, Context as _};
use crate::cli::term::output::coins;
use crate::cli::term::progress;
use crate::cli::wallet_access::{self, Signer};

/// Coins per transaction, which then has 89 kB of the 100 kB that nodes relay.
const INPUTS: u64 = 600;

/// A coin as `listunspent` lists it and as `sendall` takes it.
#[derive(Serialize, Deserialize)]
struct Input {
    txid: Txid,
    vout: u32,
}

#[derive(Deserialize)]
struct Sent {
    txid: Txid,
}

/// What has been sent so far.
#[derive(Default)]
struct Merged {
    coins: usize,
    txids: Vec<Txid>,
}

pub(super) fn run(context: &Context, wallet: &Wallet, args: &ConsolidateArgs) -> CliResult {
    let address = args
        .address
        .as_ref()
        .map(|it| context.address("--address", it))
        .transpose()?;
    wallet_access::check_owned(context, wallet, "--address", address)?;
    wallet.check_private_keys().or_fail()?;
    let client = wallet_access::load_in_node(context, running_node(context)?)?;
    let subsidy = context.spec.subsidy;
    let up_to = args
        .up_to
        .or(subsidy.checked_add(subsidy))
        .unwrap_or(Amount::MAX);
    let mut merged = Merged::default();
    let address = address.map(|it| it.to_string());
    let result = merge(context, &client, args, (address, up_to), &mut merged);
    let summary = format!("Merged {} coins into {}", merged.coins, merged.txids.len());
    if result.is_err() && merged.coins > 0 {
        context
            .out
            .note(format_args!("{summary} before this error."));
    }
    let has_more = result?;
    context.out.show(
        || json!({ "coins": merged.coins, "txids": merged.txids, "complete": !has_more }),
        || match (merged.coins, has_more) {
            (0, _) => format!(
                "Nothing to merge: fewer than two confirmed, spendable coins are worth at most \
                 {up_to} and more than their fee."
            ),
            (_, false) => format!("{summary}. The next blocks will confirm this."),
            (_, true) => {
                format!("{summary}. More small coins remain; run the command again to merge them.")
            }
        },
    )
}

/// Merges the oldest coins first. Returns whether more remain.
fn merge(
    context: &Context,
    client: &Client,
    args: &ConsolidateArgs,
    (address, up_to): (Option<String>, Amount),
    merged: &mut Merged,
) -> CliResult<bool> {
    let input_fee = args.fee_rate.fee(INPUT_BYTES).or_bad("--fee-rate")?;
    let least = Amount::from_units(input_fee.units() + 1).or_bad("--fee-rate")?;
    // A network may have small blocks. Half of one leaves room for the coinbase.
    let count = INPUTS.min(u64::from(context.spec.max_block_size) / 2 / INPUT_BYTES);
    let filters = json!({ "minimumAmount": coins(least), "maximumAmount": coins(up_to), "maximumCount": count });
    let list = || -> CliResult<Vec<Input>> {
        let params = json!([1, i32::MAX, address.as_slice(), false, filters]);
        client.get("listunspent", params).map_err(rpc_failure)
    };
    // With a new address for each run, failed runs would move the coins beyond the gap limit.
    let destination = match &address {
        Some(address) => address.clone(),
        None => context
            .address_of(wallet_access::payout(context)?)
            .to_string(),
    };
    let (mut signer, progress) = (
        Signer::new(context, client),
        progress::count("coins merged"),
    );
    for _ in 0..args.max_transactions.get() {
        let inputs = list()?;
        if inputs.len() < 2 {
            return Ok(false);
        }
        let rate = wallet_access::per_byte(args.fee_rate);
        let params = json!([[destination], Value::Null, Value::Null, rate, { "inputs": inputs }]);
        let sent = signer.call::<Sent>("sendall", &params)?;
        merged.txids.push(sent.map_err(rpc_failure)?.txid);
        merged.coins += inputs.len();
        progress.inc(inputs.len() as u64);
    }
    Ok(list()?.len() >= 2)
}
