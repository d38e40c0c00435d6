//! `send --wait`: follows a payment until it is confirmed.

use std::num::NonZeroU32;
use std::thread::sleep;
use std::time::Duration;

use indicatif::ProgressBar;
use quarry_core::primitives::Txid;
use quarry_core::util::format::count;
use quarry_network::Condition;
use quarry_rpc::results::PaymentEntry;
use quarry_rpc::{code, requests};
use serde_json::json;

use super::receipt::{Receipt, describe_payment};
use crate::cli::commands::{download, follow};
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult};
use crate::cli::interrupts::Interrupts;
use crate::cli::term::progress;
use crate::cli::wallet_client::WalletClient;

/// How often the payment's state is queried.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What the wallet knows about a payment.
enum Lookup {
    Found(Box<PaymentEntry>),
    /// A reset or the restore of a snapshot has removed the payment from the wallet.
    Forgotten,
    /// The payment has failed or is forgotten, but the node's next blocks may bring it back.
    Undecided,
}

/// A wait in progress. It remembers which notes it has printed, so that it does not repeat them.
struct Wait<'a> {
    context: &'a Context,
    bar: ProgressBar,
    wallet: WalletClient<'a>,
    has_noted_forgotten: bool,
    has_noted_undecided: bool,
    has_noted_outage: bool,
    noted_conditions: Vec<Condition>,
}

/// Waits until the payment, or its fee bump, has `wanted` confirmations or has failed, or until a
/// signal arrives. Keeps `receipt` up to date.
///
/// The wait continues across a restart of the node. If the command failed then, a script could
/// conclude that the payment is lost, and pay again.
pub(super) fn for_confirmations<'a>(
    context: &'a Context,
    wallet: WalletClient<'a>,
    interrupts: &Interrupts,
    receipt: &mut Receipt,
    wanted: NonZeroU32,
) -> CliResult {
    if wallet.has_node() {
        let wanted = count(wanted, "confirmation");
        context
            .out
            .note(format_args!("Waiting for {wanted}; Ctrl-C ends the wait, but not the payment."));
    }
    Wait::new(context, wallet).run(interrupts, receipt, wanted)
}

impl<'a> Wait<'a> {
    fn new(context: &'a Context, wallet: WalletClient<'a>) -> Self {
        Self {
            context,
            bar: progress::count("confirmation(s)"),
            wallet,
            has_noted_forgotten: false,
            has_noted_undecided: false,
            has_noted_outage: false,
            noted_conditions: Vec::new(),
        }
    }

    fn run(
        mut self,
        interrupts: &Interrupts,
        receipt: &mut Receipt,
        wanted: NonZeroU32,
    ) -> CliResult {
        while !interrupts.is_pending() {
            let txid = receipt.txid;
            match self.look_up(txid) {
                Ok(Lookup::Found(payment)) => {
                    let PaymentEntry { replaced_by, confirmations, .. } = *payment;
                    self.on_found(receipt, *payment)?;
                    if let Some(fee_bump) = replaced_by {
                        receipt.txid = fee_bump;
                        continue;
                    }
                    if confirmations >= wanted.get() {
                        return Ok(());
                    }
                }
                Ok(Lookup::Forgotten) => self.on_forgotten(txid)?,
                Ok(Lookup::Undecided) => self.on_undecided(),
                Err(error) => {
                    self.reconnect(error).map_err(|error| {
                        error.map_message(|text| format!("cannot follow {txid}: {text}"))
                    })?;
                    sleep(POLL_INTERVAL);
                    continue;
                }
            }

            if !self.wallet.has_node() {
                return Err(CliError::Failure(format!(
                    "the payment {txid} is made, but not confirmed"
                )));
            }
            self.note_conditions();
            sleep(POLL_INTERVAL);
        }
        self.on_interrupt(receipt);
        Ok(())
    }

    /// Returns the payment's state. A failed or unknown payment is reported as such only once the
    /// node has all its peers' blocks.
    fn look_up(&self, txid: Txid) -> CliResult<Lookup> {
        match self.query(txid)? {
            Lookup::Found(payment) if !payment.state.has_failed() => Ok(Lookup::Found(payment)),
            _ if self.wallet.chain()?.sync.is_partial() => Ok(Lookup::Undecided),
            // The download may have ended since the first query.
            _ => self.query(txid),
        }
    }

    fn query(&self, txid: Txid) -> CliResult<Lookup> {
        match self.wallet.call(&requests::getpayment(txid)) {
            Ok(payment) => Ok(Lookup::Found(Box::new(payment))),
            Err(error) if error.code() == Some(code::INVALID_ADDRESS_OR_KEY) => {
                Ok(Lookup::Forgotten)
            }
            Err(error) => Err(self.wallet.failure(error)),
        }
    }

    /// Records the payment's state in `receipt`, and reports a new reason for it. Fails if the
    /// payment has failed.
    fn on_found(&mut self, receipt: &mut Receipt, payment: PaymentEntry) -> CliResult {
        self.has_noted_outage = false;
        self.bar.set_position(payment.confirmations.into());
        if self.wallet.has_node()
            && let Some(fee) = payment.fee
        {
            receipt.fee = json!(fee);
        }
        let previous_reason = receipt.state.take().and_then(|previous| previous.reason);
        let payment = receipt.state.insert(payment);

        if payment.state.has_failed() {
            return Err(CliError::Failure(describe_payment(payment)));
        }
        if payment.reason != previous_reason {
            let json =
                json!({ "txid": receipt.txid, "state": payment.state, "reason": payment.reason });
            let text = format!("note: {}", describe_payment(payment));
            self.bar.suspend(|| self.context.out.report(json, &text));
        }
        Ok(())
    }

    /// Handles a payment that the wallet no longer knows. Fails unless a peer could still have it.
    fn on_forgotten(&mut self, txid: Txid) -> CliResult {
        let has_other_nodes = self.wallet.has_peer() || self.wallet.is_cut_off();
        if !has_other_nodes {
            return Err(CliError::Failure(format!(
                "the wallet no longer has the payment {txid}, as after a reset or a restore"
            )));
        }
        if !self.has_noted_forgotten {
            self.has_noted_forgotten = true;
            self.note(
                "note: a reset or a restore has removed the payment; waiting, \
                 because a peer may bring it back",
            );
        }
        Ok(())
    }

    fn on_undecided(&mut self) {
        if !self.has_noted_undecided {
            self.has_noted_undecided = true;
            self.note("note: waiting until the node has its peers' blocks");
        }
    }

    /// Looks for the node again after a query has failed with `error`. Fails if the node cannot
    /// return.
    fn reconnect(&mut self, error: CliError) -> CliResult {
        let context = self.context;
        if !self.wallet.has_node() || context.is_ephemeral() {
            return Err(error);
        }
        if !self.has_noted_outage {
            self.has_noted_outage = true;
            self.note(&format!("note: waiting for the node: {error}"));
        }
        match follow::find_node(context)? {
            Ok(client) => self.wallet = WalletClient::of_node(context, client),
            Err(_) => follow::check_same_network(context)?,
        }
        Ok(())
    }

    fn on_interrupt(&self, receipt: &mut Receipt) {
        let text = format!(
            "the wait was interrupted, so the payment is made, but may not be confirmed; `{}` shows \
             its state",
            self.context.wallet_command("wallet history")
        );
        self.note(&format!("warning: {text}"));
        receipt.warnings.push(text);
        receipt.is_interrupted = true;
    }

    fn note_conditions(&mut self) {
        if let Ok(chain) = self.wallet.chain() {
            self.bar.suspend(|| {
                download::note_conditions(self.context, &chain, &mut self.noted_conditions)
            });
        }
    }

    fn note(&self, text: &str) {
        self.bar.suspend(|| self.context.out.note(text));
    }
}
