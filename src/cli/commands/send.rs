//! The `send` command: pays from one wallet address, which also receives the change.
//!
//! A running node builds, signs and relays the transaction. Without a node, this process builds and
//! signs it, and immediately mines a block that contains it and pays the reward to the sender.

use std::collections::HashSet;

use itertools::Itertools;
use serde_json::{Value, json};

use crate::cli::args::SendArgs;
use crate::cli::backend::{Backend, IfMissing, rpc_failure};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::funds::{self, Funds};
use crate::cli::term::output::coins;
use crate::cli::term::progress;
use crate::cli::wallet_access;
use crate::keys::Address;
use crate::node::OfflineChain;
use crate::rpc::{Client, ClientError, code};
use crate::wallet::{FeeRate, Payment, PaymentError, SignedTransaction, Wallet, WalletError};

/// Unlock timeout of the node's wallet, in seconds. It matters only if relocking after the payment
/// fails.
const UNLOCK_SECONDS: u64 = 60;

/// Maximum number of unlock attempts per payment. A concurrent `send` may relock the wallet between
/// our unlock and our payment.
const UNLOCK_TRIES: u32 = 2;

/// The result of a successful payment.
struct Receipt {
    txid: Value,
    fee: Value,
    block: Value,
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
    let from = context.address("--from", &args.from)?;
    let to = context.address("--to", &args.to)?;
    let wallet = wallet_access::open(context)?;
    if !wallet.owns(&from.pubkey_hash()) {
        return Err(CliError::Failure(format!(
            "--from: '{from}' is not an address of this wallet; list its addresses with `{}`",
            context.wallet_command("list-addresses")
        )));
    }
    let (paid, backend) = match Backend::find(context, IfMissing::Fail)? {
        Backend::Online(client) => {
            let client = wallet_access::load_in_node(context, client)?;
            let paid = pay_online(context, &client, args, &from, &to);
            (paid, Backend::Online(client))
        }
        Backend::Offline(chain) => {
            let paid = pay_offline(context, wallet, &chain, args, &from, &to);
            (paid, Backend::Offline(chain))
        }
    };
    let parts = match &paid {
        // The balance breakdown is optional: report insufficient funds even if this query fails.
        Err(SendError::Funds) => Funds::of(&backend, &context.spec, &from).ok(),
        _ => None,
    };
    let parts = parts.and_then(|funds| funds.parts(&context.spec));
    backend.close()?;
    match paid {
        Ok(Receipt { txid, fee, block }) => context.out.show(
            || json!({ "success": true, "txid": txid, "fee": fee, "block": block }),
            || format!("Success!\n{}", txid.as_str().unwrap_or_default()),
        ),
        Err(SendError::Funds) => {
            context.out.show(
                || json!({ "success": false, "error": "Not enough funds!" }),
                || "Not enough funds!".to_owned(),
            )?;
            if let Some(parts) = parts {
                context
                    .out
                    .note(format_args!("Balance of '{from}': {parts}."));
            }
            Err(CliError::Reported)
        }
        Err(SendError::Other(error)) => Err(error),
    }
}

/// Pays through the running node, and unlocks its wallet temporarily if necessary.
fn pay_online(
    context: &Context,
    client: &Client,
    args: &SendArgs,
    from: &Address,
    to: &Address,
) -> Result<Receipt, SendError> {
    let params = json!([
        from.to_string(),
        to.to_string(),
        coins(args.amount),
        args.fee_rate
    ]);
    let pay = || client.call("sendfrom", params.clone());
    let mut response = pay();
    if is_locked(&response) {
        let passphrase = context.passphrase.existing()?;
        for _ in 0..UNLOCK_TRIES {
            let unlocked = client.call(
                "walletpassphrase",
                json!([passphrase.as_str(), UNLOCK_SECONDS]),
            );
            unlocked.map_err(rpc_failure)?;
            response = pay();
            if !is_locked(&response) {
                break;
            }
        }
        // If this fails, the unlock timeout relocks the wallet.
        let _ = client.call("walletlock", json!([]));
    }
    let response = response.map_err(|error| match error {
        error if error.code() == Some(code::WALLET_INSUFFICIENT_FUNDS) => {
            if let Some(advice) = abandon_advice(context, client) {
                context.out.note(advice);
            }
            SendError::Funds
        }
        error => SendError::Other(rpc_failure(error)),
    })?;
    Ok(Receipt {
        txid: response["txid"].clone(),
        fee: response["fee"].clone(),
        block: Value::Null,
    })
}

/// Returns the command that releases the coins of a stuck wallet transaction, if there is one.
/// The advice is best effort, so an RPC error yields `None`.
fn abandon_advice(context: &Context, client: &Client) -> Option<String> {
    let tip = client.call("getbestblockhash", json!([])).ok()?;
    let recent = client.call("listsinceblock", json!([tip])).ok()?;
    let mempool: HashSet<String> = client.get("getrawmempool", json!([])).ok()?;
    // Only a transaction that is not confirmed, conflicted or abandoned is replaceable.
    let reserves_coins = |entry: &&Value| {
        entry["category"] == "send"
            && entry["bip125-replaceable"] == "yes"
            && entry["replaced_by_txid"].is_null()
            && entry["mempoolconflicts"][0].is_null()
    };
    let entries = recent["transactions"].as_array()?.iter();
    let txid = entries
        .filter(reserves_coins)
        .filter_map(|entry| entry["txid"].as_str())
        .filter(|txid| !mempool.contains(*txid))
        .dedup()
        .find(|txid| is_stuck(client, txid).unwrap_or(false))?;
    let command = context.wallet_command(&format!("rpc abandontransaction {txid}"));
    Some(format!(
        "Some of your coins are reserved by transaction {txid}, which cannot confirm because a reorg removed one of its inputs. Run `{command}` to release them."
    ))
}

/// Returns true if one input of the wallet transaction `txid` no longer exists while another is
/// still unspent.
fn is_stuck(client: &Client, txid: &str) -> Result<bool, ClientError> {
    let tx = client.call("gettransaction", json!([txid, true, true]))?;
    let (mut has_unspent, mut has_missing) = (false, false);
    for input in tx["decoded"]["vin"].as_array().into_iter().flatten() {
        let coin = client.call("gettxout", json!([input["txid"], input["vout"]]))?;
        has_unspent |= !coin.is_null();
        // If the wallet still knows the parent transaction, the coin may come back with it.
        has_missing |= coin.is_null()
            && client
                .call("gettransaction", json!([input["txid"]]))
                .is_err_and(|error| error.code() == Some(code::INVALID_ADDRESS_OR_KEY));
    }
    Ok(has_unspent && has_missing)
}

fn is_locked(response: &Result<Value, ClientError>) -> bool {
    matches!(response, Err(error) if error.code() == Some(code::WALLET_UNLOCK_NEEDED))
}

/// Pays without a node: builds the transaction from the database and mines it into a block.
fn pay_offline(
    context: &Context,
    mut wallet: Wallet,
    chain: &OfflineChain,
    args: &SendArgs,
    from: &Address,
    to: &Address,
) -> Result<Receipt, SendError> {
    let ledger = funds::ledger(chain, &context.spec, from)?;
    let payment = Payment::new(
        vec![(to.pubkey_hash(), args.amount)],
        FeeRate::per_byte(args.fee_rate),
        from.pubkey_hash(),
        ledger.spendable().to_vec(),
    );
    let signed = sign(context, &mut wallet, &payment)?;
    let (txid, fee) = (signed.txid, signed.fee);
    let spinner = progress::spinner("Mining the block");
    let mined = chain.mine_transaction(signed.tx, from.pubkey_hash());
    spinner.finish_and_clear();
    Ok(Receipt {
        txid: json!(txid),
        fee: coins(fee),
        block: json!(mined.or_fail()?),
    })
}

/// Builds and signs the transaction. Prompts for the passphrase only if the funds are sufficient.
fn sign(
    context: &Context,
    wallet: &mut Wallet,
    payment: &Payment,
) -> Result<SignedTransaction, SendError> {
    let result = match wallet.pay(&context.spec, payment) {
        Err(PaymentError::Wallet(WalletError::Locked)) => {
            wallet_access::unlock(context, wallet)?;
            wallet.pay(&context.spec, payment)
        }
        other => other,
    };
    result.map_err(|error| match error {
        PaymentError::NotEnoughFunds { .. } => SendError::Funds,
        other => SendError::Other(CliError::failure(other)),
    })
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Runtime;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::cli::args::{Args, Command};
    use crate::cli::commands::up;
    use crate::node::Node;

    #[test]
    fn transaction_stuck_after_a_reorg_gets_an_abandon_command() {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let flags = "quarry --chain regtest up --no-mine --no-mdns --listen 127.0.0.1:0 \
            --rpc-listen 127.0.0.1:0 --explorer-listen 127.0.0.1:0 --datadir";
        let words = flags.split(' ').map(Into::into).chain([dir.path().into()]);
        let args = Args::read(words).expect("valid arguments");
        let Command::Up(settings) = args.command else {
            panic!("expected the up command")
        };
        let context = Context::new(&args.global, *settings).expect("valid settings");
        let ours = wallet_access::payout(&context).expect("create the wallet");
        let ours = context.address_of(ours).to_string();
        let theirs = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

        let runtime = Runtime::new().expect("create a runtime");
        let stop = CancellationToken::new();
        let config = up::config(&context).expect("valid settings");
        let node = runtime.block_on(Node::start(config, stop.clone()));
        let node = runtime.spawn(node.expect("the node starts").run());
        // Stops the node if an assertion fails; dropping the runtime would otherwise block.
        let guard = stop.drop_guard();
        let client = Client::find(context.network().path()).expect("the node is running");
        let call = |method: &str, params| client.call(method, params).expect(method);

        // Spend two coinbase outputs, then remove the second one from the chain.
        let blocks = call("generatetoaddress", json!([2, ours]));
        call("generatetoaddress", json!([100, theirs]));
        let txid = call("sendtoaddress", json!([theirs, 75]));
        let txid = txid.as_str().expect("a txid");
        assert_eq!(abandon_advice(&context, &client), None);
        call("invalidateblock", json!([blocks[1]]));
        let advice = abandon_advice(&context, &client).expect("the transaction is stuck");
        let command = context.command(&format!("rpc abandontransaction {txid}"));
        assert!(advice.contains(&format!("`{command}`")), "{advice}");
        call("abandontransaction", json!([txid]));
        assert_eq!(abandon_advice(&context, &client), None);

        drop(guard);
        let stopped = runtime.block_on(node).expect("the node does not panic");
        stopped.expect("graceful shutdown");
    }
}
