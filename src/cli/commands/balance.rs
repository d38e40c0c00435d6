//! The `get-balance` command.
//!
//! Coins are "reserved" if a transaction of the wallet spends them, but is neither confirmed nor in
//! the mempool.

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::Amount;
use quarry_rpc::results::GetWalletBalance;
use quarry_rpc::{code, requests};
use quarry_wallet::{Wallet, coinbase_confirmations};
use serde_json::json;

use super::download;
use crate::cli::args::BalanceArgs;
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::cli::term::output::coins;
use crate::cli::wallet_access;
use crate::cli::wallet_client::WalletClient;

/// Prints the confirmed balance of an address or of the wallet. A second line breaks it down if
/// some coins cannot be spent, or are involved in unconfirmed transactions.
pub(super) fn run(context: &Context, args: &BalanceArgs) -> CliResult {
    let address = context.optional_address("--address", args.address.as_deref())?;
    if address.is_none() {
        wallet_access::check_exists(context)?;
    }
    let wallet = WalletClient::connect(context)?;
    // The wallet has no totals for an address that it does not track, so the chain is queried.
    let foreign_address = match address {
        Some(address) if !is_watched(context, &wallet, &address)? => Some(address),
        Some(_) | None => None,
    };
    // The sync state is read before the balance. In the other order, the block download could end
    // in between, and a partial balance would be reported as complete.
    let chain = wallet.chain()?;
    let is_partial = download::lag(&chain).is_some();
    let funds = match foreign_address {
        Some(address) => {
            let request = requests::getaddressbalance(&address.to_string());
            GetWalletBalance::from(wallet.query(&request)?)
        }
        None => wallet.balance(address)?,
    };

    let out = context.out;
    out.show(
        || {
            json!({
                "address": address.as_ref().map(Address::to_string),
                "balance": coins(funds.balance.0),
                "spendable": coins(funds.spendable.0),
                "immature": coins(funds.immature.0),
                "pending": coins(funds.pending.0),
                "being_spent": coins(funds.being_spent.0),
                "reserved": coins(funds.reserved.0),
                "locked": coins(funds.locked.0),
                "available": coins(funds.available.0),
                "partial": is_partial,
            })
        },
        || {
            let balance = format!("Balance of {}: {}", owner(address), funds.balance.0);
            match parts(&funds, &context.spec) {
                Some(parts) => format!("{balance}\n{parts}"),
                None => balance,
            }
        },
    )?;

    if let Some(future_balance) = after_mempool(&funds)
        && future_balance != funds.balance.0
    {
        let available = match foreign_address {
            Some(_) => String::new(),
            None => format!(", and {} can be sent now", funds.available.0),
        };
        out.note(format_args!(
            "note: the balance will be {future_balance} once these transactions confirm{available}"
        ));
    }
    // While blocks are missing, the reserving transaction may be in one of them. Advising the user
    // to abandon it would then be wrong.
    if !is_partial && let Some(remedy) = reserved_remedy(context, &funds) {
        out.note(format_args!("note: {remedy}"));
    }
    if let Some(caveat) = download::caveat(&wallet, &chain) {
        out.note(format_args!("note: this balance {caveat}"));
    }
    Ok(())
}

/// Whether the selected wallet exists and tracks `address`.
fn is_watched(context: &Context, wallet: &WalletClient<'_>, address: &Address) -> CliResult<bool> {
    if context.remote.is_none() {
        let keys = Wallet::open(&context.wallet_file);
        return Ok(
            keys.is_ok_and(|keys| keys.watches(context.spec.coin_type, &address.pubkey_hash()))
        );
    }
    // `getaddressinfo` would need the wallet to be loaded, which affects other RPC clients.
    let address = address.to_string();
    match wallet.call(&requests::listaddresses_verbose()) {
        Ok(entries) => Ok(entries.iter().any(|entry| entry.address == address)),
        Err(error) if error.code() == Some(code::WALLET_NOT_FOUND) => Ok(false),
        Err(error) => Err(wallet.failure(error)),
    }
}

/// Names the holder of a balance in a message: the quoted address, or "the wallet" for `None`.
pub(super) fn owner(address: Option<Address>) -> String {
    address.map_or("the wallet".to_owned(), |address| format!("'{address}'"))
}

/// Returns the balance once the unconfirmed transactions have confirmed.
fn after_mempool(funds: &GetWalletBalance) -> Option<Amount> {
    funds.balance.0.checked_sub(funds.being_spent.0)?.checked_add(funds.pending.0)
}

/// Breaks a balance down. Returns `None` if all of it is spendable, and nothing is incoming.
pub(super) fn parts(funds: &GetWalletBalance, spec: &ChainSpec) -> Option<String> {
    let maturity = coinbase_confirmations(spec);
    let immature = format!("immature (spendable at {maturity} confirmations)");
    let incoming = "incoming in unconfirmed transactions (change is spendable at once)";
    let others = [
        (funds.immature.0, immature.as_str()),
        (funds.pending.0, incoming),
        (funds.being_spent.0, "being spent by unconfirmed transactions"),
        (funds.reserved.0, "reserved by transactions outside the mempool"),
        (funds.locked.0, "locked by lockunspent"),
    ];
    let others: Vec<_> = others
        .iter()
        .filter(|(amount, _)| *amount > Amount::ZERO)
        .map(|(amount, what)| format!("{amount} {what}"))
        .collect();
    if others.is_empty() {
        return None;
    }
    let state =
        if funds.pending.0 > Amount::ZERO { "confirmed and spendable" } else { "can be spent now" };
    Some(format!("{} {state}, {}", funds.spendable.0, others.join(", ")))
}

/// Says how to free the reserved coins, if there are any.
pub(super) fn reserved_remedy(context: &Context, funds: &GetWalletBalance) -> Option<String> {
    let txid = funds.reserved_by.first()?;
    Some(format!(
        "`{}` says why a transaction reserves coins; to free them, run `{}` while the node runs",
        context.wallet_command("wallet history"),
        context.wallet_command(&format!("rpc abandontransaction {txid}"))
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn breakdown_lists_only_the_amounts_that_are_not_spendable() {
        let parts = |more: &[(&str, f64)]| {
            let mut funds = json!({
                "balance": 51.5, "spendable": 1.5, "immature": 0, "being_spent": 0, "reserved": 0,
                "locked": 0, "pending": 0, "available": 1.5, "reserved_by": [],
            });
            for (key, amount) in more {
                funds[key] = json!(amount);
            }
            parts(&serde_json::from_value(funds).unwrap(), &ChainSpec::regtest())
        };
        assert_eq!(parts(&[]), None);
        assert_eq!(
            parts(&[("immature", 50.0)]).unwrap(),
            "1.5 can be spent now, 50 immature (spendable at 101 confirmations)"
        );
        assert_eq!(
            parts(&[("immature", 50.0), ("pending", 2.0)]).unwrap(),
            "1.5 confirmed and spendable, 50 immature (spendable at 101 confirmations), 2 incoming in unconfirmed transactions (change is spendable at once)"
        );
        assert_eq!(
            parts(&[("reserved", 20.0), ("locked", 30.0)]).unwrap(),
            "1.5 can be spent now, 20 reserved by transactions outside the mempool, 30 locked by lockunspent"
        );
    }
}
