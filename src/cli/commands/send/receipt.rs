//! What `send` prints about a payment that it has made.

use quarry_core::primitives::{BlockHash, Txid};
use quarry_rpc::results::PaymentEntry;
use serde_json::{Value, json};

use crate::cli::error::{CliError, CliResult};
use crate::cli::term::output::Output;

/// A payment that the wallet has made.
pub(super) struct Receipt {
    pub(super) txid: Txid,
    /// The fee in coins. It is kept as a JSON number to preserve its format: eight decimals if a
    /// node has made the payment, and no trailing zeros otherwise.
    pub(super) fee: Value,
    /// The block that confirms the payment, if it was made without a running node.
    pub(super) block: Option<BlockHash>,
    /// Earlier, equal payments that could still be confirmed.
    pub(super) earlier: Vec<Txid>,
    pub(super) warnings: Vec<String>,
    /// The latest state that `--wait` has seen.
    pub(super) state: Option<PaymentEntry>,
    /// Whether a signal has ended `--wait`.
    pub(super) is_interrupted: bool,
}

impl Receipt {
    /// Returns the receipt of a payment that an earlier command has made.
    pub(super) fn of_existing(payment: PaymentEntry) -> Self {
        Self {
            txid: payment.txid,
            fee: json!(payment.fee),
            block: None,
            earlier: Vec::new(),
            warnings: Vec::new(),
            state: Some(payment),
            is_interrupted: false,
        }
    }

    /// Prints the receipt of a command that has succeeded.
    pub(super) fn show(&self, out: Output) -> CliResult {
        let txid = self.txid;
        let outcome =
            if self.is_interrupted { "Sent, but the wait has not finished." } else { "Success!" };
        out.show(|| self.to_json(None), || format!("{outcome}\n{txid}")).map_err(|error| {
            error.map_message(|text| format!("{text}; the payment {txid} is made"))
        })
    }

    /// With `--json`, prints the receipt together with `error`. Returns the error of the command.
    pub(super) fn report_failure(&self, out: Output, error: CliError) -> CliError {
        if !out.is_json() {
            return error;
        }
        match out.json(&self.to_json(Some(&error))) {
            Ok(()) => CliError::Reported,
            Err(write_error) => write_error,
        }
    }

    fn to_json(&self, error: Option<&CliError>) -> Value {
        let mut result = json!({
            "success": error.is_none(),
            "txid": self.txid,
            "fee": self.fee,
            "block": self.block,
            "earlier": self.earlier,
            "warnings": self.warnings,
        });
        if let Some(payment) = &self.state {
            result["state"] = json!(payment.state);
            result["confirmations"] = json!(payment.confirmations);
        }
        if let Some(error) = error {
            result["error"] = json!(error.to_string());
        }
        result
    }
}

/// Says which state a payment is in.
pub(super) fn describe_payment(payment: &PaymentEntry) -> String {
    format!("the payment {} is {}", payment.txid, payment.describe_state())
}
