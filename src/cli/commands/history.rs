//! The `wallet history` command: lists the wallet's payments, and sums up its block rewards.

use quarry_core::primitives::{Amount, unix_now};
use quarry_core::util::format::{count, duration};
use quarry_core::util::input::{quoted, trim};
use quarry_rpc::requests;
use quarry_rpc::results::{Direction, ListPayments, PaymentEntry, PaymentState, RewardTotals};
use serde_json::json;

use super::download;
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::cli::wallet_access;
use crate::cli::wallet_client::WalletClient;

pub(super) fn run(context: &Context, limit: Option<usize>) -> CliResult {
    wallet_access::check_exists(context)?;
    print(context, &WalletClient::connect(context)?, limit)
}

/// Prints the latest payments with their states, and the sum of the rewards.
pub(super) fn print(
    context: &Context,
    wallet: &WalletClient<'_>,
    limit: Option<usize>,
) -> CliResult {
    let chain = wallet.chain()?;
    let is_partial = download::lag(&chain).is_some();
    let request = requests::listpayments(limit);
    if context.out.is_json() {
        let mut result = wallet.query(&request.as_json())?;
        result["partial"] = json!(is_partial);
        return context.out.json(&result);
    }

    let ListPayments { payments, omitted, rewards } = wallet.query(&request)?;
    let mut lines = Vec::new();
    if omitted > 0 {
        let all = omitted + payments.len();
        lines.push(format!(
            "Not shown: {}; --count {all} shows all.",
            count(omitted, "older payment")
        ));
    } else if payments.is_empty() {
        lines.push("No payments yet.".to_owned());
    }
    lines.extend(payments.iter().map(|payment| describe(payment, unix_now(), is_partial)));
    lines.push(describe_rewards(&rewards));
    context.out.line(lines.join("\n"))?;

    let has_lost_payment = payments
        .iter()
        .any(|payment| payment.state == PaymentState::Lost && payment.direction == Direction::Sent);
    if has_lost_payment && !is_partial {
        context.out.note(
            "note: the wallet never pays again by itself; a lost payment returns only if another \
             branch wins after all",
        );
    }
    if let Some(caveat) = download::caveat(wallet, &chain) {
        context.out.note(format_args!("note: this history {caveat}"));
    }
    Ok(())
}

/// Describes a payment in two lines. The second has the txid and, if there is one, the idempotency
/// key from `send --id`.
///
/// `now` is in Unix seconds. `is_partial` says that the node still lacks blocks, so a payment that
/// seems to have failed is shown as unknown.
pub(super) fn describe(payment: &PaymentEntry, now: u64, is_partial: bool) -> String {
    let amount = payment.amount.0;
    let txid = payment.txid;
    let addresses = match payment.addresses.as_slice() {
        [only] => only.clone(),
        several => format!("{} addresses", several.len()),
    };
    let transfer = match payment.direction {
        Direction::Sent => format!("Sent {amount} to {addresses}{}", describe_own_part(payment)),
        Direction::Received => format!("Received {amount} at {addresses}"),
        Direction::Internal => format!("Moved {amount} within the wallet, to {addresses}"),
    };
    let fee = match payment.fee {
        Some(fee) if fee.0 > Amount::ZERO => format!(", with a fee of {}", fee.0),
        _ => String::new(),
    };
    let state = match payment.state {
        PaymentState::Confirmed => count(payment.confirmations, "confirmation"),
        PaymentState::Pending => payment.describe_state(),
        _ if is_partial => "unknown until the node has all blocks".to_owned(),
        PaymentState::Lost => payment.describe_state().replacen("lost", "LOST", 1),
        _ => payment.describe_state(),
    };
    let age = duration(now.saturating_sub(payment.time));
    let id = payment.id.as_ref().map(|id| format!("  ID {}", quoted(trim(id)))).unwrap_or_default();
    format!("{transfer}{fee}, {age} ago: {state}\n  {txid}{id}")
}

/// Describes what a payment to others also pays to the wallet's own addresses.
fn describe_own_part(payment: &PaymentEntry) -> String {
    let addresses = match payment.received.as_slice() {
        [] => return String::new(),
        [only] => only.address.clone(),
        several => format!("{} addresses", several.len()),
    };
    let amounts = payment.received.iter().map(|received| received.amount.0);
    let amount = Amount::checked_sum(amounts).unwrap_or(Amount::MAX);
    format!(", and moved {amount} within the wallet, to {addresses}")
}

fn describe_rewards(rewards: &RewardTotals) -> String {
    let mut text = format!("Rewards: {} from {}.", rewards.amount.0, count(rewards.count, "block"));
    if rewards.lost_count > 0 {
        let blocks = count(rewards.lost_count, "block");
        text += &format!(" Not in the active chain: {} from {blocks}.", rewards.lost_amount.0);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payment_is_not_called_lost_while_blocks_are_missing() {
        let payment = serde_json::from_value(json!({
            "txid": "11".repeat(32), "direction": "sent", "addresses": ["1A"], "amount": 1,
            "received": [], "fee": null, "time": 0, "confirmations": 0, "state": "lost",
            "reason": "of a reorg",
        }))
        .unwrap();
        assert!(describe(&payment, 0, false).contains(": LOST, because of a reorg\n"));
        assert!(describe(&payment, 0, true).contains(": unknown until the node has all blocks\n"));
    }

    #[test]
    fn payment_to_others_also_names_the_own_address_that_it_pays() {
        let payment = serde_json::from_value(json!({
            "txid": "11".repeat(32), "direction": "sent", "addresses": ["1A"], "amount": 1,
            "received": [{ "address": "1B", "amount": 2, "label": "" }],
            "fee": null, "time": 0, "confirmations": 0, "state": "pending", "reason": null,
        }))
        .unwrap();
        let text = describe(&payment, 0, false);
        let expected = "Sent 1 to 1A, and moved 2 within the wallet, to 1B, ";
        assert!(text.starts_with(expected), "{text}");
    }
}
