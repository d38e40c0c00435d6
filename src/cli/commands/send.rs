//! The `send` command: pays from the whole wallet, or from one address that also gets the change.
//!
//! A running node relays the transaction. Without a node, this process mines a block that contains
//! it and pays the reward to the configured mining address, or else to the sender. A guest of a
//! paced network mines no such block, and leaves the transaction to its node's next start.

use std::io::{self, IsTerminal};
use std::num::NonZeroU32;
use std::thread::sleep;
use std::time::Duration;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format::{count, tail};
use quarry_rpc::results::{GetWalletBalance, ListPayments, PaymentEntry, PaymentState, SendFrom};
use quarry_rpc::{Client, ClientError, code};
use quarry_wallet::Wallet;
use serde_json::{Value, json};

use super::{balance, download, follow};
use crate::cli::args::SendArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::guest;
use crate::cli::interrupts::Interrupts;
use crate::cli::term::output::coins;
use crate::cli::term::progress;
use crate::cli::wallet_access;
use crate::cli::wallet_client::{WalletClient, per_byte};

/// How often `--wait` queries the payment's state.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A payment that the wallet has made.
struct Receipt {
    txid: Txid,
    /// A number of coins. A node's number has eight decimals, and an offline payment's is not padded.
    fee: Value,
    /// The block that an offline payment has mined.
    block: Option<BlockHash>,
    earlier: Vec<Txid>,
    warnings: Vec<String>,
    /// The latest state that `--wait` has seen.
    state: Option<PaymentEntry>,
    /// Whether a signal has ended `--wait`.
    is_interrupted: bool,
}

/// Makes the payment and prints its txid.
pub(super) fn run(context: &Context, args: &SendArgs) -> CliResult {
    let from = args.from.as_ref().map(|it| context.address("--from", it));
    let from = from.transpose()?;
    let to = context.address("--to", &args.to)?;
    wallet_access::check_exists(context)?;
    // This comes before the prompt for a passphrase, and a long first load can still be interrupted.
    let (mut wallet, funds, warnings) = prepare(context, args, from).or_else(|error| {
        check_file(context, from)?;
        let by = args.id.as_ref().map_or("", |_| " by this attempt");
        Err(error.map_message(|text| format!("nothing was sent{by}: {text}")))
    })?;
    // The same order may have taken the funds, which only the node knows.
    if args.id.is_none() && funds.reserved.0 == Amount::ZERO && funds.available.0 < args.amount {
        return not_enough_funds(context, &shortfall(context, &wallet, args.amount, from, &funds)?);
    }
    let interrupts = Interrupts::install()?;
    let paid = pay(context, &mut wallet, &interrupts, args, (from, to));
    let shown = paid.and_then(|mut receipt| {
        receipt.warnings.extend(warnings);
        for text in &receipt.warnings {
            context.out.note(format_args!("warning: {text}"));
        }
        let waited = match args.wait {
            Some(wanted) => wait(context, wallet, &interrupts, &mut receipt, wanted),
            None => Ok(()),
        };
        show(context, &receipt, waited)
    });
    if interrupts.is_pending() {
        shown.as_ref().err().inspect(|it| context.out.error(it));
        interrupts.allow();
    }
    shown
}

/// Looks for the cause of a failure in the wallet's files. Parsing them costs more than a payment.
fn check_file(context: &Context, from: Option<Address>) -> CliResult<Wallet> {
    let keys = wallet_access::open(context)?;
    wallet_access::check_owned(context, &keys, "--from", from)?;
    Ok(keys)
}

/// Loads the wallet, waits for the chain, and returns what `from` can pay with, and any warnings.
fn prepare<'a>(
    context: &'a Context,
    args: &SendArgs,
    from: Option<Address>,
) -> CliResult<(WalletClient<'a>, GetWalletBalance, Vec<String>)> {
    let wallet = WalletClient::connect(context)?;
    if let Some(wanted) = args.wait
        && !wallet.has_node()
        && (wanted.get() > 1 || wallet.is_cut_off() || guest::is_guest(context)?)
    {
        return Err(CliError::Failure(format!(
            "--wait needs a running node; start one with `{}`",
            context.command("up")
        )));
    }
    wallet.load()?;
    if let Some(address) = from
        && wallet.query::<Value>("getaddressinfo", json!([address.to_string()]))?["ismine"] != true
    {
        check_file(context, from)?;
    }
    let warnings = match keyed_payment(&wallet, args)? {
        Some(first) if !first.state.has_failed() => Vec::new(),
        _ => download::wait(context, &wallet)?,
    };
    let funds = wallet.balance(from)?;
    Ok((wallet, funds, warnings))
}

/// Returns the current version of the payment that has used `--id`.
fn keyed_payment(wallet: &WalletClient<'_>, args: &SendArgs) -> CliResult<Option<PaymentEntry>> {
    let Some(id) = &args.id else {
        return Ok(None);
    };
    let mut listed: ListPayments = wallet.query("listpayments", json!({ "id": id }))?;
    Ok(listed.payments.pop())
}

/// Calls `sendfrom`, and again for as long as the node cannot decide about the ID yet. The node waits
/// some seconds in each such call.
fn send_when_caught_up(
    context: &Context,
    wallet: &mut WalletClient<'_>,
    interrupts: &Interrupts,
    params: &Value,
) -> CliResult<Result<SendFrom, ClientError>> {
    loop {
        match wallet.send(interrupts, "sendfrom", params)? {
            Err(error) if error.code() == Some(code::CLIENT_IN_INITIAL_DOWNLOAD) => {}
            response => return Ok(response),
        }
        interrupts.allow();
        let note = "note: waiting for the blocks and the mempools of the node's peers, which may \
                    have a payment with this ID";
        context.out.note(note);
        // This fails if no peer delivers the blocks.
        download::wait(context, wallet)?;
    }
}

fn pay(
    context: &Context,
    wallet: &mut WalletClient<'_>,
    interrupts: &Interrupts,
    args: &SendArgs,
    (from, to): (Option<Address>, Address),
) -> CliResult<Receipt> {
    let mut params = vec![
        json!(from.map_or("*".to_owned(), |from| from.to_string())),
        json!(to.to_string()),
        coins(args.amount),
        json!(per_byte(args.fee_rate)),
    ];
    params.extend(args.id.as_deref().map(Value::from));
    let sent = match send_when_caught_up(context, wallet, interrupts, &params.into())? {
        Err(error) if error.code() == Some(code::WALLET_INSUFFICIENT_FUNDS) => {
            // Another payment may have taken the coins meanwhile.
            let funds = wallet.balance(from)?;
            let reason = if funds.available.0 < args.amount {
                shortfall(context, wallet, args.amount, from, &funds)?
            } else {
                let failure = wallet.failure(error);
                format!("The fee comes on top of the amount. {failure}")
            };
            return not_enough_funds(context, &reason);
        }
        Err(error) if error.code() == Some(code::WALLET_ERROR) => {
            let error = wallet.failure(error);
            if let Ok(Some(first)) = keyed_payment(wallet, args) {
                let receipt = Receipt {
                    txid: first.txid,
                    fee: json!(first.fee),
                    block: None,
                    earlier: Vec::new(),
                    warnings: Vec::new(),
                    state: Some(first),
                    is_interrupted: false,
                };
                return show(context, &receipt, Err(error)).map(|()| receipt);
            }
            check_file(context, from)?.check_private_keys().or_fail()?;
            return Err(error);
        }
        sent => sent.map_err(|error| wallet.failure(error))?,
    };
    let (txid, is_repeated) = (sent.txid, sent.repeated == Some(true));
    // The command may be killed while it mines or waits.
    let name = abbreviated_on_terminal(txid);
    if is_repeated {
        let text = format!("Sent {name} before, with the same ID; nothing more is paid.");
        context.out.report(json!({ "txid": txid, "repeated": true }), &text);
    } else if args.wait.is_some() || !wallet.has_node() {
        context.out.report(json!({ "txid": txid }), &format!("Sent {name}."));
    }
    let earlier = sent.earlier;
    let mut warnings = Vec::from_iter(match &earlier[..] {
        [] => None,
        [only] => Some(format!(
            "you have made an equal payment before, {only}; it is neither confirmed nor in the \
             mempool, but could still arrive as well"
        )),
        [first, ..] => Some(format!(
            "you have made {} equal payments before, such as {first}; they are neither confirmed \
             nor in the mempool, but could still arrive as well",
            earlier.len()
        )),
    });
    // A node without peers may meet some at any time.
    let has_forks = |_: &u32| wallet.has_node() || wallet.is_cut_off();
    warnings.extend(sent.shallow_origin.filter(has_forks).map(|height| {
        format!(
            "{} has too few older coins, so this payment is lost if a fork replaces the recent \
             block {height}; `{}` shows its state",
            balance::owner(from),
            context.wallet_command("wallet history")
        )
    }));
    let payout = || from.map_or_else(|| wallet_access::payout(context), |it| Ok(it.pubkey_hash()));
    let current = if is_repeated { keyed_payment(wallet, args)? } else { None };
    let block = match &current {
        Some(payment) if payment.state == PaymentState::Confirmed => {
            let found = wallet.query::<Value>("gettransaction", json!([payment.txid]))?;
            let hash = found["blockhash"].as_str().filter(|_| !wallet.has_node());
            hash.and_then(|it| it.parse().ok())
        }
        Some(payment) if payment.state != PaymentState::Pending => {
            warnings.extend(args.wait.is_none().then(|| sentence(payment)));
            None
        }
        _ => {
            wallet.deliver(&[current.map_or(txid, |it| it.txid)], payout, interrupts, &mut warnings)
        }
    };
    Ok(Receipt {
        txid,
        fee: if wallet.has_node() { json!(sent.fee) } else { coins(sent.fee.0) },
        block,
        earlier,
        warnings,
        state: None,
        is_interrupted: false,
    })
}

/// Names a payment before its receipt, which a terminal shows next to it with the whole txid.
fn abbreviated_on_terminal(txid: Txid) -> String {
    let txid = txid.to_string();
    if io::stdout().is_terminal() && io::stderr().is_terminal() {
        format!("the payment …{}", tail(&txid))
    } else {
        txid
    }
}

fn sentence(payment: &PaymentEntry) -> String {
    format!("the payment {} is {}", payment.txid, payment.describe_state())
}

/// What the wallet knows about a payment.
enum Finding {
    State(Box<PaymentEntry>),
    /// A reset or the restore of a snapshot has removed it from the wallet.
    Forgotten,
    /// It has failed or is forgotten, but the node's next blocks may bring it back.
    Undecided,
}

fn look_up(wallet: &WalletClient<'_>, txid: Txid) -> CliResult<Finding> {
    let query = || match wallet.call("getpayment", json!([txid])) {
        Ok(payment) => Ok(Finding::State(payment)),
        Err(error) if error.code() == Some(code::INVALID_ADDRESS_OR_KEY) => Ok(Finding::Forgotten),
        Err(error) => Err(wallet.failure(error)),
    };
    match query()? {
        Finding::State(payment) if !payment.state.has_failed() => Ok(Finding::State(payment)),
        _ if wallet.chain()?.sync.is_partial() => Ok(Finding::Undecided),
        // The download may have ended since the first query.
        _ => query(),
    }
}

/// Waits until the payment, or its fee bump, has `wanted` confirmations or has failed, or until a signal
/// arrives. A script would take a failure for a loss, so the wait outlasts a restart of the node.
fn wait<'a>(
    context: &'a Context,
    mut wallet: WalletClient<'a>,
    interrupts: &Interrupts,
    receipt: &mut Receipt,
    wanted: NonZeroU32,
) -> CliResult {
    let out = context.out;
    if wallet.has_node() {
        let wanted = count(wanted, "confirmation");
        out.note(format_args!("Waiting for {wanted}; Ctrl-C ends the wait, but not the payment."));
    }
    let (bar, mut is_reachable) = (progress::count("confirmation(s)"), true);
    let (mut was_unknown, mut was_forgotten, mut conditions) = (false, false, Vec::new());
    while !interrupts.is_pending() {
        let txid = receipt.txid;
        match look_up(&wallet, txid) {
            Ok(Finding::Forgotten) if wallet.has_peer() || wallet.is_cut_off() => {
                if !std::mem::replace(&mut was_forgotten, true) {
                    let note = "note: a reset or a restore has removed the payment; waiting, \
                                because a peer may bring it back";
                    bar.suspend(|| out.note(note));
                }
            }
            Ok(Finding::Forgotten) => {
                return Err(CliError::Failure(format!(
                    "the wallet no longer has the payment {txid}, as after a reset or a restore"
                )));
            }
            Ok(Finding::Undecided) => {
                if !std::mem::replace(&mut was_unknown, true) {
                    bar.suspend(|| out.note("note: waiting until the node has its peers' blocks"));
                }
            }
            Ok(Finding::State(payment)) => {
                is_reachable = true;
                bar.set_position(payment.confirmations.into());
                if let Some(fee) = payment.fee.filter(|_| wallet.has_node()) {
                    receipt.fee = json!(fee);
                }
                let before = receipt.state.take().and_then(|it| it.reason);
                let payment = receipt.state.insert(*payment);
                if payment.state.has_failed() {
                    return Err(CliError::Failure(sentence(payment)));
                }
                if payment.reason != before {
                    let line =
                        json!({ "txid": txid, "state": payment.state, "reason": payment.reason });
                    bar.suspend(|| out.report(line, &format!("note: {}", sentence(payment))));
                }
                if let Some(bump) = payment.replaced_by {
                    receipt.txid = bump;
                    continue;
                }
                if payment.confirmations >= wanted.get() {
                    return Ok(());
                }
            }
            Err(error) if wallet.has_node() && !context.is_ephemeral() => {
                if std::mem::take(&mut is_reachable) {
                    bar.suspend(|| out.note(format_args!("note: waiting for the node: {error}")));
                }
                match Client::find(context.network().path()) {
                    Ok(client) => wallet = WalletClient::of_node(context, client),
                    Err(_) => follow::check_same_network(context).map_err(|error| {
                        error.map_message(|text| format!("cannot follow {txid}: {text}"))
                    })?,
                }
            }
            Err(error) => {
                return Err(error.map_message(|text| format!("cannot follow {txid}: {text}")));
            }
        }
        if !wallet.has_node() {
            return Err(CliError::Failure(format!(
                "the payment {txid} is made, but not confirmed"
            )));
        }
        if let Ok(chain) = wallet.chain() {
            bar.suspend(|| download::note_conditions(context, &chain, &mut conditions));
        }
        sleep(POLL_INTERVAL);
    }
    let text = format!(
        "the wait was interrupted, so the payment is made, but may not be confirmed; `{}` shows \
         its state",
        context.wallet_command("wallet history")
    );
    bar.suspend(|| out.note(format_args!("warning: {text}")));
    receipt.warnings.push(text);
    receipt.is_interrupted = true;
    Ok(())
}

/// Prints the receipt, or the failure of the wait for its confirmations.
fn show(context: &Context, receipt: &Receipt, waited: CliResult) -> CliResult {
    let Receipt { txid, fee, block, earlier, warnings, .. } = receipt;
    let mut result = json!({
        "success": waited.is_ok(),
        "txid": txid,
        "fee": fee,
        "block": block,
        "earlier": earlier,
        "warnings": warnings,
    });
    if let Some(payment) = &receipt.state {
        result["state"] = json!(payment.state);
        result["confirmations"] = json!(payment.confirmations);
    }
    match waited {
        Ok(()) => {
            let outcome = if receipt.is_interrupted {
                "Sent, but the wait has not finished."
            } else {
                "Success!"
            };
            let shown = context.out.show(|| result, || format!("{outcome}\n{txid}"));
            shown.map_err(|it| it.map_message(|text| format!("{text}; the payment {txid} is made")))
        }
        Err(error) if context.out.is_json() => {
            result["error"] = json!(error.to_string());
            context.out.json(&result).and(Err(CliError::Reported))
        }
        Err(error) => Err(error),
    }
}

/// Prints pychain's message, and the reason on standard error. Always fails.
fn not_enough_funds<T>(context: &Context, reason: &str) -> CliResult<T> {
    context.out.show(
        || json!({ "success": false, "error": "Not enough funds!", "reason": reason }),
        || "Not enough funds!".to_owned(),
    )?;
    context.out.note(reason);
    Err(CliError::Reported)
}

/// Explains why less than `amount` is available, with one sentence in each line.
fn shortfall(
    context: &Context,
    wallet: &WalletClient<'_>,
    amount: Amount,
    from: Option<Address>,
    funds: &GetWalletBalance,
) -> CliResult<String> {
    let (owner, available) = (balance::owner(from), funds.available.0);
    let mut lines = vec![format!("The payment needs {amount}, but {owner} can send {available}.")];
    let parts = balance::parts(funds, &context.spec);
    lines.extend(parts.map(|parts| format!("Balance of {owner}: {parts}.")));
    if funds.spendable.0.checked_add(funds.pending.0) > Some(available) {
        lines.push("A payment to you can be spent once a block has confirmed it.".to_owned());
    }
    lines.extend(balance::reserved_remedy(context, funds));
    let caveat = download::caveat(wallet, &wallet.chain()?);
    lines.extend(caveat.map(|it| format!("This balance {it}.")));
    if from.is_some() {
        let all = wallet.balance(None)?.available.0;
        if all > available {
            lines.push(format!(
                "The whole wallet can send {all}, because its other addresses have coins too; \
                 leave out --from to use them."
            ));
        }
    }
    Ok(lines.join("\n"))
}
