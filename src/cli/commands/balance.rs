//! `get-balance`.

use std::collections::HashSet;

use serde_json::json;

use super::super::access::{Access, Missing};
use super::super::args::BalanceArgs;
use super::super::context::Context;
use super::super::error::CliResult;
use super::super::funds::{Funds, search_used};
use super::super::output::coins;
use super::super::wallet_access;
use crate::keys::Address;

/// So often the addresses of a wallet are asked anew because a block came meanwhile.
const MAX_TRIES: u32 = 10;

/// Prints the sum of the confirmed coins of an address, or of the wallet's, and a second line where not all of it can be spent
/// or something waits.
pub(super) fn run(context: &Context, args: &BalanceArgs) -> CliResult {
    let address = match &args.address {
        Some(text) => Some(context.address("--address", text)?),
        None => None,
    };
    let wallet = address
        .is_none()
        .then(|| wallet_access::open(context))
        .transpose()?;
    let access = Access::find(context, Missing::Refuse)?;
    let mut owners: HashSet<_> = address.iter().map(|it| it.pubkey_hash()).collect();
    if let Some(wallet) = wallet {
        let coin_type = context.spec.coin_type;
        owners.extend(wallet.addresses(coin_type).iter().map(|owned| owned.hash));
        // Those of a log that was lost, or that another copy of the wallet handed out.
        owners.extend(search_used(context, &access, |is_used| {
            wallet.undiscovered(coin_type, is_used)
        })?);
    }
    let mut tries = 0;
    let funds = loop {
        let tip = access.tip()?;
        let mut funds = Funds::default();
        for owner in &owners {
            let more = Funds::of(&access, &context.spec, &context.address_of(*owner))?;
            funds = funds.plus(&more)?;
        }
        tries += 1;
        // A block that comes in between can move coins from an address that was asked to one that was not.
        if tries == MAX_TRIES || access.tip()? == tip {
            break funds;
        }
    };
    access.close()?;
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
