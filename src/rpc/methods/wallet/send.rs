//! `sendtoaddress`, `sendmany`, `sendfrom` and `mergeoutputs`.
//!
//! These methods sign and broadcast at once. An *order* is a payment to make, with its comments and
//! an optional *ID*. The ID is an idempotency key: a call that repeats it returns the earlier
//! payment instead of paying again.

use quarry_core::primitives::{Amount, PubkeyHash, Script};
use quarry_wallet::PaymentError;
use quarry_wallet::service::catch_up::{self, Lag};
use quarry_wallet::service::idempotency::check_payment_id;
use quarry_wallet::service::pay::{self, Checks, Order, Receipt};
use quarry_wallet::service::spend::{SpendRequest, TxMetadata};
use quarry_wallet::service::{Error, coins_to_merge, spend};
use quarry_wallet::spend::coin_selection::INPUT_BYTES;
use serde_json::Value;

use super::addresses::{address_of, unique_addresses};
use super::fees;
use super::fees::{CONF_TARGET, FEE_RATE};
use super::options::{AVOID_REUSE, check_avoid_reuse, fee_payers, within};
use crate::error::{RpcError, code};
use crate::json::raw_transaction::{REPLACEABLE, output_amount};
use crate::methods::util::ESTIMATE_MODE;
use crate::results::{
    DecimalAmount, FeeReason, MergeOutputs, SendFrom, SendToAddress, SendToAddressResult, SentTxid,
};
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// The argument that leaves the choice of an address to the wallet.
const ANY_ADDRESS: &str = "*";

const COMMENT: Param = optional("comment", Kind::Text, "A comment, stored only in the wallet");
const VERBOSE: Param = optional("verbose", Kind::Boolean, "Return an object that includes the fee")
    .with_default(DefaultValue::Boolean(false));
const ID: Param = optional(
    "id",
    Kind::Text,
    "Quarry: an idempotency key. A call that repeats it pays nothing and returns the first \
     payment; it fails with -4 if that is lost or dropped, with -10 if the node must first catch \
     up with its network, and with -8 if a recipient or amount differs",
);

pub(crate) const SENDFROM: Method<SendFrom> = Method {
    name: "sendfrom",
    params: &[
        required(
            "from",
            Kind::Text,
            "The address to spend from, which also receives the change; \"*\" spends from the \
             whole wallet, with change to a new address",
        ),
        required("to", Kind::Text, "The recipient address"),
        required("amount", Kind::Amount, "The amount in coins"),
        FEE_RATE,
        ID,
    ],
    description: "Quarry: sends an amount using only the coins of one wallet address. Unlike \
        sendtoaddress, it returns -6 only if the funds are insufficient. Without an `id`, it fails \
        with -4 while a payment with the same recipient and amount is waiting.",
    run: sendfrom,
};

pub(crate) const MERGEOUTPUTS: Method<MergeOutputs> = Method {
    name: "mergeoutputs",
    params: &[
        required(
            "from",
            Kind::Text,
            "The address whose outputs are merged, or \"*\" for the whole wallet",
        ),
        required(
            "to",
            Kind::Text,
            "The address of the merged output, or \"*\" for a change address",
        ),
        required("up_to", Kind::Amount, "The maximum value of each output"),
        FEE_RATE,
    ],
    description: "Quarry: merges up to 600 confirmed outputs of a similar depth in one \
        transaction.",
    run: mergeoutputs,
};

pub(crate) const SENDTOADDRESS: Method<SendToAddressResult> = Method {
    name: "sendtoaddress",
    params: &[
        required("address", Kind::Text, "The recipient address"),
        required("amount", Kind::Amount, "The amount in coins"),
        COMMENT,
        optional("comment_to", Kind::Text, "The recipient's name, stored only in the wallet"),
        optional("subtractfeefromamount", Kind::Boolean, "Deduct the fee from the amount sent")
            .with_default(DefaultValue::Boolean(false)),
        REPLACEABLE,
        CONF_TARGET,
        ESTIMATE_MODE,
        AVOID_REUSE,
        FEE_RATE,
        VERBOSE,
        ID,
    ],
    description: "Sends an amount to an address. Change goes to a new address.",
    run: sendtoaddress,
};

pub(crate) const SENDMANY: Method<SendToAddressResult> = Method {
    name: "sendmany",
    params: &[
        optional("dummy", Kind::Text, "Must be empty"),
        // Effectively required, but declared optional because it follows an optional parameter.
        optional("amounts", Kind::Object, "The recipients and amounts, as {\"address\": n, ...}"),
        optional(
            "minconf",
            Kind::Integer,
            "Only spend coins with at least this many confirmations (ignored by Bitcoin Core)",
        )
        .with_default(DefaultValue::Integer(0)),
        COMMENT,
        optional(
            "subtractfeefrom",
            Kind::List,
            "Addresses or indexes of the outputs from which the fee is deducted, in equal parts",
        ),
        REPLACEABLE,
        CONF_TARGET,
        ESTIMATE_MODE,
        FEE_RATE,
        VERBOSE,
        ID,
    ],
    description: "Sends to multiple addresses in one transaction.",
    run: sendmany,
};

/// Parses an argument that is an address, or else [`ANY_ADDRESS`].
fn address_or_any(call: &Call<'_>, name: &'static str) -> Result<Option<PubkeyHash>, RpcError> {
    if call.args.required_text(name)? == ANY_ADDRESS {
        return Ok(None);
    }
    let version = call.context.spec().address_version;
    Ok(Some(call.args.required_address(name, version)?))
}

/// Reads and validates the optional idempotency key.
fn payment_id(call: &Call<'_>) -> Result<Option<String>, RpcError> {
    call.args.text(ID.name).map(check_payment_id).transpose().map_err(RpcError::invalid_parameter)
}

/// Pays an order from the selected wallet, and converts a failure with `rpc_error`.
///
/// A node that is behind its network may lack the transaction that has already paid the order's ID,
/// so paying could pay twice. If the node is only briefly behind, this waits for it to catch up and
/// then tries once more.
fn pay_order(
    call: &Call<'_>,
    order: &Order,
    rpc_error: impl Fn(Error) -> RpcError,
) -> Result<Receipt, RpcError> {
    let context = call.wallet_context();
    let wallet = call.wallet()?.loaded;
    let attempt =
        |lag| wallet.with_synced(&context, |open| pay::pay(&context, open, order, lag))?;
    let lag = if order.id.is_some() { Lag::of(&context)? } else { Lag::None };
    match attempt(lag) {
        Err(Error::CatchingUp) if lag == Lag::Brief => {
            call.long_poll(|| catch_up::wait(&context))??;
            attempt(Lag::None).map_err(rpc_error)
        }
        result => result.map_err(rpc_error),
    }
}

fn sendfrom(call: &Call<'_>) -> RpcResult<SendFrom> {
    let from = address_or_any(call, "from")?;
    let version = call.context.spec().address_version;
    let to = call.args.required_address("to", version)?;
    let amount = call.args.positive_amount("amount")?;
    let (rate, _) = fees::requested_rate(call)?;
    let request = SpendRequest {
        from,
        max_fee: call.context.wallet.max_tx_fee(),
        ..SpendRequest::new(vec![(to, amount)], rate)
    };
    let order = Order { id: payment_id(call)?, ..Order::new(request, Checks::Send) };
    let receipt = pay_order(call, &order, |error| match error {
        Error::Payment(PaymentError::NotEnoughFunds { .. }) => error.into(),
        other => RpcError::of_spend(other, code::WALLET_ERROR),
    })?;
    Ok(SendFrom {
        txid: receipt.txid,
        fee: DecimalAmount(receipt.fee),
        change: DecimalAmount(receipt.change),
        earlier: receipt.risks.earlier,
        shallow_origin: receipt.risks.shallow_origin,
        repeated: receipt.is_repeated.then_some(true),
    })
}

/// Spends a batch of small coins to a single output. If there is nothing to merge, no transaction
/// is sent.
fn mergeoutputs(call: &Call<'_>) -> RpcResult<MergeOutputs> {
    let from = address_or_any(call, "from")?;
    let to = address_or_any(call, "to")?;
    let up_to = call.args.positive_amount("up_to")?;
    let (rate, _) = fees::requested_rate(call)?;
    let context = call.wallet_context();
    let input_fee = rate.fee(INPUT_BYTES)?;

    call.wallet()?.with_synced(|open| {
        let coins = coins_to_merge(&context, open, from, input_fee, up_to);
        let inputs = coins.len();
        let mut txid = None;
        let mut fee = Amount::ZERO;
        if inputs > 0 {
            spend::check_unlocked(open)?;
            // Without `to`, a placeholder stands in for the change address.
            let recipients = [(to.unwrap_or(PubkeyHash::ZERO), None)];
            let request = SpendRequest {
                max_fee: call.context.wallet.max_tx_fee(),
                ..SpendRequest::sweep(&context, coins, &recipients, rate)?
            };
            let mut prepared = spend::prepare(&context, open, request)?;
            // The change address is chosen last, so that a call that fails reveals no address.
            if to.is_none() {
                let change = spend::change_address(&context, open)?;
                let merged_output = &mut prepared.tx.outputs[0];
                merged_output.script_pubkey = Script::p2pkh(&change);
            }
            let signed = spend::send(&context, open, prepared, TxMetadata::default())?;
            txid = Some(signed.txid);
            fee = signed.fee;
        }
        let complete = coins_to_merge(&context, open, from, input_fee, up_to).is_empty();
        Ok(MergeOutputs { txid, inputs, fee: DecimalAmount(fee), complete })
    })
}

/// Sends `request` with the arguments that `sendtoaddress` and `sendmany` share. `reason` says
/// where the fee rate came from, for the verbose result.
fn pay(
    call: &Call<'_>,
    request: SpendRequest,
    reason: FeeReason,
) -> RpcResult<SendToAddressResult> {
    let request = SpendRequest {
        replaceable: call.args.boolean_or_default(REPLACEABLE.name)?,
        max_fee: call.context.wallet.max_tx_fee(),
        ..request
    };
    let text = |name| call.args.text(name).unwrap_or_default().to_owned();
    let order = Order {
        id: payment_id(call)?,
        comment: text("comment"),
        to: text("comment_to"),
        ..Order::new(request, Checks::BitcoinCore)
    };
    let Receipt { txid, fee, change, .. } = pay_order(call, &order, |error| {
        RpcError::of_spend(error, code::WALLET_INSUFFICIENT_FUNDS)
    })?;
    if !call.args.boolean_or_default(VERBOSE.name)? {
        return Ok(SendToAddressResult::Txid(SentTxid(txid)));
    }
    Ok(SendToAddressResult::Verbose(SendToAddress {
        txid,
        fee: DecimalAmount(fee),
        change: DecimalAmount(change),
        fee_reason: reason,
    }))
}

fn sendtoaddress(call: &Call<'_>) -> RpcResult<SendToAddressResult> {
    let to = address_of(call, call.args.required_text("address")?)?;
    let amount = output_amount(call.args.any("amount").unwrap_or(&Value::Null))?;
    let (rate, reason) = fees::requested_rate(call)?;
    check_avoid_reuse(call)?;
    let recipient_pays_fee = call.args.boolean_or_default("subtractfeefromamount")?;
    let request = SpendRequest {
        fee_payers: if recipient_pays_fee { vec![0] } else { Vec::new() },
        ..SpendRequest::new(vec![(to, amount)], rate)
    };
    pay(call, request, reason)
}

fn sendmany(call: &Call<'_>) -> RpcResult<SendToAddressResult> {
    if call.args.text("dummy").is_some_and(|dummy| !dummy.is_empty()) {
        return Err(RpcError::invalid_parameter("Dummy value must be set to \"\""));
    }
    let amounts = call
        .args
        .any("amounts")
        .ok_or_else(|| RpcError::new(code::MISC_ERROR, "Missing amounts"))?;
    let (rate, reason) = fees::requested_rate(call)?;
    let recipients = recipients(call, amounts)?;
    let payers = call.args.list("subtractfeefrom").unwrap_or_default();
    let fee_payers = fee_payers(call, &recipients, payers)?;
    let min_confirmations: i64 = call.args.integer_or_default("minconf")?;
    let request = SpendRequest {
        fee_payers,
        confirmations: within(min_confirmations, i64::MAX),
        ..SpendRequest::new(recipients, rate)
    };
    pay(call, request, reason)
}

/// Parses `{"address": n, ...}` or an array of such objects, rejecting duplicate addresses.
pub(crate) fn recipients(
    call: &Call<'_>,
    value: &Value,
) -> Result<Vec<(PubkeyHash, Amount)>, RpcError> {
    let objects = match value {
        Value::Object(_) => std::slice::from_ref(value),
        Value::Array(list) => list,
        _ => return Err(RpcError::wrong_type("outputs must be an object or an array of objects")),
    };
    let mut recipients = Vec::new();
    for object in objects {
        let Value::Object(fields) = object else {
            return Err(RpcError::invalid_parameter(
                "Invalid parameter, key-value pair not an object as expected",
            ));
        };
        for (address, amount) in fields {
            recipients.push((address_of(call, address)?, output_amount(amount)?));
        }
    }
    unique_addresses(call, recipients.iter().map(|(hash, _)| *hash))?;
    Ok(recipients)
}
