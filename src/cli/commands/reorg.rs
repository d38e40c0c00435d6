//! The `reorg` command, which calls the RPC method of the same name on regtest.

use quarry_rpc::requests::{self, ReorgParams};
use quarry_rpc::results::Reorg;

use crate::cli::args::ReorgArgs;
use crate::cli::backend::{rpc_failure, running_node};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::progress;

/// Reorganises the chain and prints what changed.
pub(super) fn run(context: &Context, args: &ReorgArgs) -> CliResult {
    if !context.spec.is_regtest() {
        return Err(CliError::Usage(format!(
            "reorg works only on regtest, but the network is '{}': to replace its blocks, run \
             `quarry network reorg` where its lab runs, which on Compose is the service `lab`",
            context.spec.name
        )));
    }
    let client = running_node(context)?;
    let request = requests::reorg(ReorgParams {
        depth: Some(args.depth),
        drop: &args.drop,
        double_spend: &args.double_spend,
        unconfirm: &args.unconfirm,
        address: None,
    });
    let response = progress::during("Reorganising the chain", || client.get(&request.as_json()))
        .map_err(rpc_failure)?;
    if context.out.is_json() {
        return context.out.json(&response);
    }
    let reorg = client.parse(&request, &response).or_fail()?;
    context.out.line(describe_reorg(args, reorg))
}

fn describe_reorg(args: &ReorgArgs, reorg: Reorg) -> String {
    let mut lines = Vec::new();
    for (label, blocks) in [("Disconnected", reorg.disconnected), ("Connected", reorg.connected)] {
        for block in blocks {
            lines.push(format!("{label:<12} {} {}", block.height, block.hash));
        }
    }
    for txid in reorg.dropped {
        lines.push(format!("Dropped      {txid}"));
    }
    for spend in reorg.double_spends {
        lines.push(format!("Double-spent {} by {}", spend.txid, spend.replacement));
    }
    for txid in reorg.unconfirmed {
        lines.push(format!("Unconfirmed  {txid}"));
    }
    if !args.drop.is_empty() {
        lines.push(
            "\nThe sender's wallet reserves the coins of a dropped transaction until you call \
             abandontransaction."
                .into(),
        );
        lines.push(
            "To submit the dropped transactions again, pass these to sendrawtransaction:".into(),
        );
        lines.extend(reorg.dropped_hex);
    }
    lines.join("\n")
}
