//! The `faucet` and `reorg` commands, which call the RPC methods of the same names on regtest.

use serde_json::{Value, json};

use crate::cli::args::{FaucetArgs, ReorgArgs};
use crate::cli::backend::{rpc_failure, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::term::output::coins;
use crate::consensus::ChainSpec;
use crate::rpc::Client;

/// Pays an address and prints the confirmed transaction.
pub(super) fn faucet(context: &Context, args: &FaucetArgs) -> CliResult {
    let client = regtest_node(context, "faucet")?;
    let address = context.address("ADDRESS", &args.address)?.to_string();
    let paid = client
        .call("faucet", json!([address, coins(args.amount)]))
        .map_err(rpc_failure)?;
    context.out.show(
        || paid.clone(),
        || {
            format!(
                "Paid {} to {address}, confirmed at height {}\nTransaction: {}",
                args.amount,
                paid["height"],
                text(&paid["txid"])
            )
        },
    )
}

/// Reorganises the chain and prints what changed.
pub(super) fn reorg(context: &Context, args: &ReorgArgs) -> CliResult {
    let client = regtest_node(context, "reorg")?;
    let params = json!([args.depth, args.drop, args.double_spend, args.unconfirm]);
    let done = client.call("reorg", params).map_err(rpc_failure)?;
    context
        .out
        .show(|| done.clone(), || describe_reorg(args, &done))
}

fn regtest_node(context: &Context, command: &str) -> CliResult<Client> {
    if context.spec != ChainSpec::regtest() {
        return Err(CliError::Usage(format!(
            "{command} works only on regtest, but the network is '{}': add --chain regtest",
            context.spec.name
        )));
    }
    running_node(context)
}

fn describe_reorg(args: &ReorgArgs, done: &Value) -> String {
    let list = |key: &str| done[key].as_array().into_iter().flatten();
    let mut lines = Vec::new();
    for (key, label) in [("disconnected", "Disconnected"), ("connected", "Connected")] {
        lines.extend(
            list(key)
                .map(|block| format!("{label:<12} {} {}", block["height"], text(&block["hash"]))),
        );
    }
    lines.extend(list("dropped").map(|txid| format!("Dropped      {}", text(txid))));
    lines.extend(list("double_spends").map(|spend| {
        format!(
            "Double-spent {} by {}",
            text(&spend["txid"]),
            text(&spend["replacement"])
        )
    }));
    lines.extend(list("unconfirmed").map(|txid| format!("Unconfirmed  {}", text(txid))));
    if !args.drop.is_empty() {
        lines.push(
            "\nThe sender's wallet reserves the coins of a dropped transaction until you call abandontransaction.".into(),
        );
        lines.push(
            "To submit the dropped transactions again, pass these to sendrawtransaction:".into(),
        );
        lines.extend(list("dropped_hex").map(|hex| text(hex).to_owned()));
    }
    lines.join("\n")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
