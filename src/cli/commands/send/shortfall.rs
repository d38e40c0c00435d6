//! What `send` prints if the wallet has too few coins.

use quarry_core::keys::Address;
use quarry_core::primitives::Amount;
use quarry_rpc::results::GetWalletBalance;
use serde_json::json;

use crate::cli::commands::{balance, download};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::wallet_client::WalletClient;

/// Prints "Not enough funds!", and `reason` on standard error. The wording is that of pychain, the
/// teaching chain whose commands Quarry re-creates. Returns the error of the command.
pub(super) fn report(context: &Context, reason: &str) -> CliError {
    let shown = context.out.show(
        || json!({ "success": false, "error": "Not enough funds!", "reason": reason }),
        || "Not enough funds!".to_owned(),
    );
    if let Err(write_error) = shown {
        return write_error;
    }
    context.out.note(reason);
    CliError::Reported
}

/// Explains why less than `amount` is available, with one sentence in each line.
pub(super) fn explain(
    context: &Context,
    wallet: &WalletClient<'_>,
    amount: Amount,
    from: Option<Address>,
    funds: &GetWalletBalance,
) -> CliResult<String> {
    let owner = balance::owner(from);
    let available = funds.available.0;
    let mut lines = vec![format!("The payment needs {amount}, but {owner} can send {available}.")];
    if let Some(parts) = balance::parts(funds, &context.spec) {
        lines.push(format!("Balance of {owner}: {parts}."));
    }
    let with_incoming = funds.spendable.0.checked_add(funds.pending.0);
    if with_incoming.is_some_and(|total| total > available) {
        lines.push("A payment to you can be spent once a block has confirmed it.".to_owned());
    }
    lines.extend(balance::reserved_remedy(context, funds));
    if let Some(caveat) = download::caveat(wallet, &wallet.chain()?) {
        lines.push(format!("This balance {caveat}."));
    }

    if from.is_some() {
        let whole_wallet = wallet.balance(None)?.available.0;
        if whole_wallet > available {
            lines.push(format!(
                "The whole wallet can send {whole_wallet}, because its other addresses have coins too; \
                 leave out --from to use them."
            ));
        }
    }
    Ok(lines.join("\n"))
}
