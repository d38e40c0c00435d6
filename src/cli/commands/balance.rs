//! The `get-balance` command.

use std::collections::HashSet;

use quarry_core::keys::Address;
use serde_json::json;

use crate::cli::args::BalanceArgs;
use crate::cli::backend::{Backend, IfMissing};
use crate::cli::context::Context;
use crate::cli::error::CliResult;
use crate::cli::funds::{Funds, discover_addresses};
use crate::cli::term::output::coins;
use crate::cli::wallet_access;

/// Maximum number of attempts to read all address balances at the same chain tip.
const MAX_TRIES: u32 = 10;

/// Prints the confirmed balance of an address or of the wallet. A second line breaks it down if
/// some coins are immature or involved in unconfirmed transactions.
pub(super) fn run(context: &Context, args: &BalanceArgs) -> CliResult {
    let address = match &args.address {
        Some(text) => Some(context.address("--address", text)?),
        None => None,
    };
    let wallet = address
        .is_none()
        .then(|| wallet_access::open(context))
        .transpose()?;
    let backend = Backend::find(context, IfMissing::Fail)?;
    let mut owners: HashSet<_> = address.iter().map(|it| it.pubkey_hash()).collect();
    if let Some(wallet) = wallet {
        let coin_type = context.spec.coin_type;
        owners.extend(wallet.addresses(coin_type).iter().map(|owned| owned.hash));
        // Include used addresses that the wallet has no record of, because its journal was lost or
        // another copy of the wallet revealed them.
        owners.extend(discover_addresses(context, &backend, |is_used| {
            wallet.undiscovered(coin_type, is_used)
        })?);
    }
    let mut tries = 0;
    let funds = loop {
        let tip = backend.tip()?;
        let mut funds = Funds::default();
        for owner in &owners {
            let more = Funds::of(&backend, &context.spec, &context.address_of(*owner))?;
            funds = funds.plus(&more)?;
        }
        tries += 1;
        // A new block can move coins between addresses while they are queried one by one, so retry
        // if the tip has changed.
        if tries == MAX_TRIES || backend.tip()? == tip {
            break funds;
        }
    };
    backend.close()?;
    context.out.show(
        || {
            json!({
                "address": address.as_ref().map(Address::to_string),
                "balance": coins(funds.balance),
                "spendable": coins(funds.spendable),
                "immature": coins(funds.immature),
                "pending": coins(funds.pending),
                "being_spent": coins(funds.being_spent),
            })
        },
        || {
            let owner = match &address {
                Some(address) => format!("'{address}'"),
                None => "the wallet".to_owned(),
            };
            let balance = format!("Balance of {owner}: {}", funds.balance);
            match funds.parts(&context.spec) {
                Some(parts) => format!("{balance}\n{parts}"),
                None => balance,
            }
        },
    )
}
