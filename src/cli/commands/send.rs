//! The `send` command: pays from the whole wallet, or from one address that also gets the change.
//!
//! A running node builds, signs and relays the transaction. Without a node, this process builds and
//! signs it, and immediately mines a block that contains it and pays the reward to the sender.

use std::collections::BTreeSet;

use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, PubkeyHash, Txid, unix_now};
use quarry_node::node::OfflineChain;
use quarry_node::rpc::results::SendFrom;
use quarry_node::rpc::{Client, code};
use quarry_node::wallet::spend::tx_builder::{FeeTerms, anti_fee_sniping_lock_time};
use quarry_node::wallet::{Payment, PaymentError, Wallet, sign_prepared};
use serde_json::{Value, json};

use crate::cli::args::SendArgs;
use crate::cli::backend::{Backend, IfMissing, rpc_failure};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::funds::{self, Funds};
use crate::cli::term::output::coins;
use crate::cli::term::progress;
use crate::cli::wallet_access::{self, Signer};

/// The result of a successful payment.
struct Receipt {
    txid: Txid,
    /// A number of coins. A node's number has eight decimals, and an offline payment's is not padded.
    fee: Value,
    /// The block that an offline payment has mined.
    block: Option<BlockHash>,
}

/// The reason a payment failed.
enum SendError {
    Funds,
    Other(CliError),
}

impl From<CliError> for SendError {
    fn from(error: CliError) -> Self {
        Self::Other(error)
    }
}

/// Makes the payment and prints its txid.
pub(super) fn run(context: &Context, args: &SendArgs) -> CliResult {
    let from = args.from.as_ref().map(|it| context.address("--from", it));
    let from = from.transpose()?;
    let to = context.address("--to", &args.to)?;
    let mut wallet = wallet_access::open(context)?;
    wallet_access::check_owned(context, &wallet, "--from", from)?;
    let backend = match Backend::find(context, IfMissing::Fail)? {
        Backend::Online(client) => Backend::Online(wallet_access::load_in_node(context, client)?),
        offline @ Backend::Offline(_) => offline,
    };
    let paid = match &backend {
        Backend::Online(client) => pay_online(context, client, args, from, &to),
        Backend::Offline(chain) => {
            if from.is_none() {
                discover(context, &backend, &mut wallet)?;
            }
            pay_offline(context, &mut wallet, chain, args, from, &to)
        }
    };
    let parts = match &paid {
        // The balance breakdown is optional: report insufficient funds even if this query fails.
        Err(SendError::Funds) => {
            Funds::of_all(context, &backend, payers(context, &wallet, from)).ok()
        }
        _ => None,
    };
    let parts = parts.and_then(|funds| funds.parts(&context.spec));
    backend.close()?;
    match paid {
        Ok(Receipt { txid, fee, block }) => context.out.show(
            || json!({ "success": true, "txid": txid, "fee": fee, "block": block }),
            || format!("Success!\n{txid}"),
        ),
        Err(SendError::Funds) => {
            context.out.show(
                || json!({ "success": false, "error": "Not enough funds!" }),
                || "Not enough funds!".to_owned(),
            )?;
            if let Some(parts) = parts {
                let owner = from.map_or("the wallet".to_owned(), |from| format!("'{from}'"));
                context
                    .out
                    .note(format_args!("Balance of {owner}: {parts}."));
            }
            Err(CliError::Reported)
        }
        Err(SendError::Other(error)) => Err(error),
    }
}

/// The addresses whose coins may be spent.
fn payers(context: &Context, wallet: &Wallet, from: Option<Address>) -> BTreeSet<PubkeyHash> {
    match from {
        Some(from) => BTreeSet::from([from.pubkey_hash()]),
        None => wallet.watched(context.spec.coin_type).collect(),
    }
}

/// Adds the used addresses that the wallet has no record of, as a running node does when it syncs.
fn discover(context: &Context, backend: &Backend, wallet: &mut Wallet) -> CliResult {
    let coin_type = context.spec.coin_type;
    funds::discover_addresses(context, backend, |is_used| {
        if !wallet.undiscovered(coin_type, &mut *is_used)?.is_empty() {
            wallet.discover(coin_type, &mut *is_used)?;
        }
        wallet.discover_imported(coin_type, is_used)
    })
}

/// Pays through the running node, and unlocks its wallet temporarily if necessary.
fn pay_online(
    context: &Context,
    client: &Client,
    args: &SendArgs,
    from: Option<Address>,
    to: &Address,
) -> Result<Receipt, SendError> {
    let params = json!([
        from.map_or("*".to_owned(), |from| from.to_string()),
        to.to_string(),
        coins(args.amount),
        wallet_access::per_byte(args.fee_rate)
    ]);
    let response = Signer::new(context, client).call::<SendFrom>("sendfrom", &params)?;
    let response = response.map_err(|error| match error {
        error if error.code() == Some(code::WALLET_INSUFFICIENT_FUNDS) => SendError::Funds,
        error => SendError::Other(rpc_failure(error)),
    })?;
    Ok(Receipt {
        txid: response.txid,
        fee: json!(response.fee),
        block: None,
    })
}

/// Pays without a node: builds the transaction from the database and mines it into a block. Prompts
/// for the passphrase only if the funds are sufficient.
fn pay_offline(
    context: &Context,
    wallet: &mut Wallet,
    chain: &OfflineChain,
    args: &SendArgs,
    from: Option<Address>,
    to: &Address,
) -> Result<Receipt, SendError> {
    let spec = &context.spec;
    let mut spendable = Vec::new();
    for payer in payers(context, wallet, from) {
        let ledger = funds::ledger(chain, spec, &context.address_of(payer))?;
        spendable.extend_from_slice(ledger.spendable());
    }
    let tip = chain.tip();
    let recipients = vec![(to.pubkey_hash(), args.amount)];
    let payment = Payment {
        lock_time: anti_fee_sniping_lock_time(tip.height, tip.header.time, unix_now()),
        replaceable: true,
        ..Payment::new(recipients, args.fee_rate, PubkeyHash::ZERO, spendable)
    };
    let terms = FeeTerms {
        max_fee: context.settings.max_tx_fee(),
        ..FeeTerms::default()
    };
    let prepared = wallet.prepare_payment(spec, &payment, terms);
    let mut prepared = prepared.map_err(|error| match error {
        PaymentError::NotEnoughFunds { .. } => SendError::Funds,
        other => SendError::Other(CliError::failure(other)),
    })?;
    wallet.check_private_keys().or_fail()?;
    wallet_access::unlock(context, wallet)?;
    let sender = match from {
        Some(from) => from.pubkey_hash(),
        None => wallet_access::payout(context)?,
    };
    if from.is_none() && prepared.change.is_some() {
        prepared.set_change_address(&wallet.new_change_address(spec.coin_type).or_fail()?);
    } else {
        prepared.set_change_address(&sender);
    }
    let signed = sign_prepared(spec, prepared, |hash| wallet.secret_key_for(hash)).or_fail()?;
    let spinner = progress::spinner("Mining the block");
    let mined = chain.mine_transaction(signed.tx, sender);
    spinner.finish_and_clear();
    Ok(Receipt {
        txid: signed.txid,
        fee: coins(signed.fee),
        block: Some(mined.or_fail()?),
    })
}
