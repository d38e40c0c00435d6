//! The `send` command: pays from the whole wallet, or from one address that also gets the change.
//!
//! A running node relays the transaction. Without a node, this process mines a block that contains
//! it and pays the reward to the configured mining address, or else to the sender. A guest (a node
//! that has joined a network whose miners limit their hash rate) mines no such block, and leaves
//! the transaction to its node's next start.
//!
//! The ID of a payment is the idempotency key given with `--id`. If an order with the same ID is
//! repeated, the wallet reports the first payment and makes no second one.

mod receipt;
mod shortfall;
mod wait;

use std::io::{self, IsTerminal};

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, BlockHash, Txid};
use quarry_core::util::format::tail;
use quarry_rpc::requests::{self, SendFromParams};
use quarry_rpc::results::{GetWalletBalance, PaymentEntry, PaymentState, SendFrom};
use quarry_rpc::{ClientError, code};
use quarry_wallet::Wallet;
use serde_json::json;

use self::receipt::{Receipt, describe_payment};
use super::{balance, download};
use crate::cli::args::SendArgs;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::guest;
use crate::cli::interrupts::Interrupts;
use crate::cli::term::output::coins;
use crate::cli::wallet_access;
use crate::cli::wallet_client::{WalletClient, unknown_outcome};

/// The payment that the user has requested, with its addresses parsed.
struct Order<'a> {
    context: &'a Context,
    args: &'a SendArgs,
    /// The address to spend from, or `None` for the whole wallet.
    from: Option<Address>,
    to: Address,
}

/// A wallet that is ready to pay.
struct Prepared<'a> {
    wallet: WalletClient<'a>,
    /// The balance of the address or the wallet that pays.
    funds: GetWalletBalance,
    /// The warnings about the state of the chain, for the receipt.
    warnings: Vec<String>,
}

/// Makes the payment and prints its txid.
pub(super) fn run(context: &Context, args: &SendArgs) -> CliResult {
    let from = context.optional_address("--from", args.from.as_deref())?;
    let to = context.address("--to", &args.to)?;
    let order = Order { context, args, from, to };
    wallet_access::check_exists(context)?;

    // Signals are not deferred yet, so the wallet's first load, which can take long, can be
    // interrupted.
    let Prepared { wallet, funds, warnings } = order.prepare().or_else(|error| {
        order.check_wallet_file()?;
        let attempt = if args.id.is_some() { " by this attempt" } else { "" };
        Err(error.map_message(|text| format!("nothing was sent{attempt}: {text}")))
    })?;
    // Report a lack of funds before prompting for a passphrase. With an ID or with reserved coins,
    // an earlier attempt at this same payment may be what has taken the funds. Only the wallet
    // service can tell, so the check is then left to it.
    if args.id.is_none() && funds.reserved.0 == Amount::ZERO && funds.available.0 < args.amount {
        let reason = shortfall::explain(context, &wallet, args.amount, from, &funds)?;
        return Err(shortfall::report(context, &reason));
    }

    let interrupts = Interrupts::install()?;
    let pay = || order.pay_and_report(wallet, &interrupts, warnings);
    let result = if context.remote.is_some() {
        // A silent connection must not defer a signal for long.
        let out = context.out;
        let error = unknown_outcome(context, "interrupted");
        interrupts.with_deadline(move || out.error(&error), pay)
    } else {
        pay()
    };
    if interrupts.is_pending() {
        // The deferred signal ends the process before the caller could print the error.
        if let Err(error) = &result {
            context.out.error(error);
        }
        interrupts.allow();
    }
    result
}

impl<'a> Order<'a> {
    /// Loads the wallet, and waits for the chain.
    fn prepare(&self) -> CliResult<Prepared<'a>> {
        let context = self.context;
        let wallet = WalletClient::connect(context)?;
        // Without a node, the only confirmation is the block that this process mines. That block
        // proves nothing if the network has other nodes, and a guest does not mine it.
        if let Some(confirmations) = self.args.wait
            && !wallet.has_node()
            && (confirmations.get() > 1 || wallet.is_cut_off() || guest::is_guest(context)?)
        {
            return Err(CliError::Failure(format!(
                "--wait needs a running node; start one with `{}`",
                context.command("up")
            )));
        }

        wallet.load()?;
        if let Some(address) = self.from {
            let info = wallet.query(&requests::getaddressinfo(&address.to_string()))?;
            if !info.ismine {
                self.check_wallet_file()?;
                if context.remote.is_some() {
                    return Err(wallet_access::not_owned(context, "--from", address));
                }
            }
        }

        // Repeating a payment that has not failed spends nothing, so it need not wait for blocks.
        let warnings = match self.payment_with_same_id(&wallet)? {
            Some(payment) if !payment.state.has_failed() => Vec::new(),
            _ => download::wait(context, &wallet)?,
        };
        let funds = wallet.balance(self.from)?;
        Ok(Prepared { wallet, funds, warnings })
    }

    /// Opens the wallet file, and fails if it is unreadable or does not own the `--from` address.
    /// This is called only to explain another failure, because parsing the file costs more than a
    /// payment. Returns `None` for the wallet of a remote node.
    fn check_wallet_file(&self) -> CliResult<Option<Wallet>> {
        if self.context.remote.is_some() {
            return Ok(None);
        }
        let keys = wallet_access::open(self.context)?;
        wallet_access::check_owned(self.context, &keys, "--from", self.from)?;
        Ok(Some(keys))
    }

    /// Returns the payment that was made with the same `--id`, if any. After a fee bump, that is
    /// the replacement.
    fn payment_with_same_id(&self, wallet: &WalletClient<'_>) -> CliResult<Option<PaymentEntry>> {
        let Some(id) = &self.args.id else {
            return Ok(None);
        };
        let mut listed = wallet.query(&requests::listpayments_by_id(id))?;
        Ok(listed.payments.pop())
    }

    /// Pays, waits for the confirmations of `--wait`, and prints the receipt.
    fn pay_and_report(
        &self,
        mut wallet: WalletClient<'a>,
        interrupts: &Interrupts,
        chain_warnings: Vec<String>,
    ) -> CliResult {
        let out = self.context.out;
        let mut receipt = self.pay(&mut wallet, interrupts)?;
        receipt.warnings.extend(chain_warnings);
        for text in &receipt.warnings {
            out.note(format_args!("warning: {text}"));
        }

        if let Some(confirmations) = self.args.wait {
            wait::for_confirmations(self.context, wallet, interrupts, &mut receipt, confirmations)
                .map_err(|error| receipt.report_failure(out, error))?;
        }
        receipt.show(out)
    }

    /// Sends the payment and, without a node, mines it into a block.
    fn pay(&self, wallet: &mut WalletClient<'_>, interrupts: &Interrupts) -> CliResult<Receipt> {
        let sent = self.send(wallet, interrupts)?;
        self.announce(wallet, &sent);
        let mut warnings = self.warnings(wallet, &sent);
        let block = self.deliver(wallet, interrupts, &sent, &mut warnings)?;
        Ok(Receipt {
            txid: sent.txid,
            fee: if wallet.has_node() { json!(sent.fee) } else { coins(sent.fee.0) },
            block,
            earlier: sent.earlier,
            warnings,
            state: None,
            is_interrupted: false,
        })
    }

    /// Makes the wallet send the payment, and explains a rejection.
    fn send(&self, wallet: &mut WalletClient<'_>, interrupts: &Interrupts) -> CliResult<SendFrom> {
        let Self { context, args, from, .. } = *self;
        let error = match self.call_sendfrom(wallet, interrupts)? {
            Ok(sent) => return Ok(sent),
            Err(error) => error,
        };
        match error.code() {
            Some(code::WALLET_INSUFFICIENT_FUNDS) => {
                // Another payment may have taken the coins meanwhile.
                let funds = wallet.balance(from)?;
                let reason = if funds.available.0 < args.amount {
                    shortfall::explain(context, wallet, args.amount, from, &funds)?
                } else {
                    format!("The fee comes on top of the amount. {}", wallet.failure(error))
                };
                Err(shortfall::report(context, &reason))
            }
            Some(code::WALLET_ERROR) => {
                let error = wallet.failure(error);
                if let Ok(Some(payment)) = self.payment_with_same_id(wallet) {
                    return Err(Receipt::of_existing(payment).report_failure(context.out, error));
                }
                if let Some(keys) = self.check_wallet_file()? {
                    keys.check_private_keys().or_fail()?;
                }
                Err(error)
            }
            _ => Err(wallet.failure(error)),
        }
    }

    /// Calls `sendfrom`, and repeats the call for as long as the node cannot yet decide whether the
    /// ID has been used. The node waits some seconds in each such call.
    ///
    /// The inner error is that of the RPC call, which the caller explains by its code. The outer
    /// one is any other failure, such as a wrong passphrase.
    fn call_sendfrom(
        &self,
        wallet: &mut WalletClient<'_>,
        interrupts: &Interrupts,
    ) -> CliResult<Result<SendFrom, ClientError>> {
        let request = requests::sendfrom(SendFromParams {
            from: self.from,
            to: self.to,
            amount: self.args.amount,
            fee_rate: self.args.fee_rate,
            id: self.args.id.as_deref(),
        });
        loop {
            match wallet.send(interrupts, &request)? {
                Err(error) if error.code() == Some(code::CLIENT_IN_INITIAL_DOWNLOAD) => {}
                response => return Ok(response),
            }
            interrupts.allow();
            self.context.out.note(
                "note: waiting for the blocks and the mempools of the node's peers, which may \
                 have a payment with this ID",
            );
            // This fails if no peer delivers the blocks.
            download::wait(self.context, wallet)?;
        }
    }

    /// Reports the txid ahead of the receipt, because the command may be killed while it mines or
    /// waits.
    fn announce(&self, wallet: &WalletClient<'_>, sent: &SendFrom) {
        let out = self.context.out;
        let txid = sent.txid;
        let name = abbreviated_on_terminal(txid);
        if sent.repeated == Some(true) {
            let text = format!("Sent {name} before, with the same ID; nothing more is paid.");
            out.report(json!({ "txid": txid, "repeated": true }), &text);
        } else if self.args.wait.is_some() || !wallet.has_node() {
            out.report(json!({ "txid": txid }), &format!("Sent {name}."));
        }
    }

    /// Returns the warnings about ways in which the payment could be made twice, or be lost.
    fn warnings(&self, wallet: &WalletClient<'_>, sent: &SendFrom) -> Vec<String> {
        let mut warnings = Vec::new();
        match sent.earlier.as_slice() {
            [] => {}
            [only] => warnings.push(format!(
                "you have made an equal payment before, {only}; it is neither confirmed nor in the \
                 mempool, but could still arrive as well"
            )),
            [first, ..] => warnings.push(format!(
                "you have made {} equal payments before, such as {first}; they are neither confirmed \
                 nor in the mempool, but could still arrive as well",
                sent.earlier.len()
            )),
        }
        // `shallow_origin` is the height of a recent block on which the spent coins depend. A
        // running node gets the warning even without peers, because it may meet some at any time.
        if let Some(height) = sent.shallow_origin
            && (wallet.has_node() || wallet.is_cut_off())
        {
            warnings.push(format!(
                "{} has too few older coins, so this payment is lost if a fork replaces the recent \
                 block {height}; `{}` shows its state",
                balance::owner(self.from),
                self.context.wallet_command("wallet history")
            ));
        }
        warnings
    }

    /// Without a node, returns the block that confirms the payment, and mines it if necessary. A
    /// repeated order may refer to a payment that has been confirmed, replaced or lost since.
    fn deliver(
        &self,
        wallet: &WalletClient<'_>,
        interrupts: &Interrupts,
        sent: &SendFrom,
        warnings: &mut Vec<String>,
    ) -> CliResult<Option<BlockHash>> {
        let is_repeated = sent.repeated == Some(true);
        let existing = if is_repeated { self.payment_with_same_id(wallet)? } else { None };
        let txid = match existing {
            None => sent.txid,
            Some(payment) if payment.state == PaymentState::Pending => payment.txid,
            Some(payment) if payment.state == PaymentState::Confirmed => {
                let details = wallet.query(&requests::gettransaction(payment.txid))?;
                if wallet.has_node() {
                    return Ok(None);
                }
                return Ok(details.transaction.blockhash);
            }
            Some(payment) => {
                if self.args.wait.is_none() {
                    warnings.push(describe_payment(&payment));
                }
                return Ok(None);
            }
        };
        let payout = || match self.from {
            Some(address) => Ok(address.pubkey_hash()),
            None => wallet_access::payout(self.context),
        };
        Ok(wallet.deliver(&[txid], payout, interrupts, warnings))
    }
}

/// Names a payment before its receipt. On a terminal the txid is shortened, because the receipt
/// with the whole txid follows directly.
fn abbreviated_on_terminal(txid: Txid) -> String {
    let txid = txid.to_string();
    if io::stdout().is_terminal() && io::stderr().is_terminal() {
        format!("the payment …{}", tail(&txid))
    } else {
        txid
    }
}
