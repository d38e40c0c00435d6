//! The `wallet consolidate` command: merges small outputs.

use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format::count;
use quarry_rpc::requests::{self, Request};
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
use crate::cli::wallet_client::WalletClient;

/// The totals of the merging transactions that have been sent so far.
#[derive(Default)]
struct Merged {
    /// The number of small outputs that the transactions have spent.
    inputs: usize,
    txids: Vec<Txid>,
    fee: Amount,
    /// Whether no more outputs remain to be merged.
    is_complete: bool,
}

impl Merged {
    fn summary(&self) -> String {
        let inputs = count(self.inputs, "output");
        format!("Merged {inputs} into {} for a fee of {}", self.txids.len(), self.fee)
    }

    /// Describes the result. `up_to` is the largest value that counted as small. `block` is the
    /// last block that this process has mined to confirm the transactions, if no node is running.
    fn describe(&self, up_to: Amount, block: Option<BlockHash>) -> String {
        let summary = self.summary();
        if self.inputs == 0 {
            format!(
                "Nothing to merge: fewer than two confirmed, spendable outputs of a similar age are \
                 worth at most {up_to} and more than their fee."
            )
        } else if !self.is_complete {
            format!("{summary}. More small outputs remain; run the command again to merge them.")
        } else if block.is_none() {
            format!("{summary}. The next blocks will confirm this.")
        } else {
            format!("{summary}.")
        }
    }

    fn to_json(&self, warnings: &[String]) -> Value {
        json!({
            "coins": self.inputs,
            "txids": self.txids,
            "complete": self.is_complete,
            "fee": coins(self.fee),
            "warnings": warnings,
        })
    }
}

/// Merges the small outputs and prints the totals. If an error ends the merging early, the
/// transactions sent until then are still delivered and reported.
pub(super) fn run(context: &Context, args: &ConsolidateArgs) -> CliResult {
    let wallet_file = wallet_access::open(context)?;
    let address = context.optional_address("--address", args.address.as_deref())?;
    wallet_access::check_owned(context, &wallet_file, "--address", address)?;
    wallet_file.check_private_keys().or_fail()?;

    let mut wallet = WalletClient::connect(context)?;
    wallet.load()?;
    let mut warnings = download::wait(context, &wallet)?;
    // The first query loads the wallet, which can take long. It is made here, while Ctrl-C still
    // ends the command at once.
    wallet.balance(address)?;

    let subsidy = context.spec.subsidy;
    let up_to = args.up_to.or(subsidy.checked_add(subsidy)).unwrap_or(Amount::MAX);
    let request = requests::mergeoutputs(address, up_to, args.fee_rate);
    let interrupts = Interrupts::install()?;
    let mut merged = Merged::default();
    let result = merge(&mut wallet, &interrupts, &request, args, &mut merged);

    let out = context.out;
    let mut block = None;
    if merged.inputs == 0 {
        warnings.clear();
    } else {
        let payout = || match address {
            Some(address) => Ok(address.pubkey_hash()),
            None => wallet_access::payout(context),
        };
        block = wallet.deliver(&merged.txids, payout, &interrupts, &mut warnings);
        for text in &warnings {
            out.note(format_args!("warning: {text}"));
        }
        if result.is_err() {
            out.note(format_args!("{} before this error.", merged.summary()));
        }
    }
    let shown = result
        .and_then(|()| out.show(|| merged.to_json(&warnings), || merged.describe(up_to, block)));
    interrupts.allow();
    shown
}

/// Sends merging transactions and adds each to `merged`, which is therefore also valid after an
/// error.
fn merge(
    wallet: &mut WalletClient<'_>,
    interrupts: &Interrupts,
    request: &Request<MergeOutputs>,
    args: &ConsolidateArgs,
    merged: &mut Merged,
) -> CliResult {
    let progress = progress::count("outputs merged");
    for _ in 0..args.max_transactions.get() {
        let sent = wallet.send(interrupts, request)?.map_err(|error| wallet.failure(error))?;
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
