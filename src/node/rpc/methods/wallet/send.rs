//! `sendtoaddress`, `sendmany`, `sendfrom` and `mergeoutputs`.

use quarry_core::primitives::{Amount, PubkeyHash};
use serde_json::{Map, Value, json};

use super::addresses::{address_of, unique};
use super::fees;
use super::fees::{CONF_TARGET, FEE_RATE, FeeReason};
use super::options::{AVOID_REUSE, check_avoid_reuse, fee_payers, within};
use crate::rpc::error::{RpcError, code};
use crate::rpc::json::raw_transaction::{REPLACEABLE, output_amount};
use crate::rpc::methods::util::ESTIMATE_MODE;
use crate::rpc::results::{DecimalAmount, MergeOutputs, SendFrom};
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::wallet::spend::coin_selection::INPUT_BYTES;
use crate::wallet::{PaymentError, PaymentId};
use crate::wallet_service::fate::{self, SHALLOW_DEPTH};
use crate::wallet_service::idempotency::{KeyedRequest, check_payment_id};
use crate::wallet_service::spend::{SpendRequest, TxMetadata};
use crate::wallet_service::{Error, OpenWallet, coins_to_merge, origin, spend};

/// The value of `sendfrom`'s `from` that stands for the whole wallet.
const ANY_ADDRESS: &str = "*";

const COMMENT: Param = optional(
    "comment",
    Kind::Text,
    "A comment, stored only in the wallet",
);
const VERBOSE: Param = optional(
    "verbose",
    Kind::Boolean,
    "Return an object that includes the fee (default: false)",
);
const ID: Param = optional(
    "id",
    Kind::Text,
    "Quarry: an idempotency key. A call that repeats it pays nothing and returns the first payment; \
     it fails with -4 if that is lost or dropped, with -10 if the node must download blocks to know that, and with -8 if a recipient or amount differs",
);
/// The result description of `sendtoaddress` and `sendmany`.
const SEND_RESULT: &str = "\"hex\" (string) the transaction id, or {\"txid\": \"hex\", \"fee\": n, \"change\": n, \"fee_reason\": \"str\"} (object)";

pub(crate) const SENDFROM: Method = Method {
    name: "sendfrom",
    params: &[
        required(
            "from",
            Kind::Text,
            "The address to spend from, which also receives the change; \"*\" spends from the whole wallet, with change to a new address",
        ),
        required("to", Kind::Text, "The recipient address"),
        required("amount", Kind::Amount, "The amount in coins"),
        FEE_RATE,
        ID,
    ],
    description: "Quarry: sends an amount using only the coins of one wallet address. Unlike sendtoaddress, it returns -6 only if the funds are insufficient. Without an `id`, it fails with -4 while a payment with the same recipient and amount is waiting. `earlier` lists the equal payments that are waiting, and the last equal payment if that is lost or dropped. `shallow_origin` is the height of a block with fewer than 6 confirmations whose loss would erase this payment.",
    result: "{\"txid\": \"hex\", \"fee\": n, \"change\": n, \"earlier\": [\"txid\", ...], \"shallow_origin\"?: n, \"repeated\"?: true|false} (object)",
    run: sendfrom,
};

pub(crate) const MERGEOUTPUTS: Method = Method {
    name: "mergeoutputs",
    params: &[
        required(
            "from",
            Kind::Text,
            "The address whose outputs are merged, or \"*\" for the whole wallet",
        ),
        required("to", Kind::Text, "The address of the merged output"),
        required("up_to", Kind::Amount, "The maximum value of each output"),
        FEE_RATE,
    ],
    description: "Quarry: merges up to 600 confirmed outputs of a similar depth in one transaction. `txid` is null if there is nothing to merge, and `complete` is false if another call would merge more.",
    result: "{\"txid\": \"hex\"|null, \"inputs\": n, \"fee\": n, \"complete\": true|false} (object)",
    run: mergeoutputs,
};

pub(crate) const SENDTOADDRESS: Method = Method {
    name: "sendtoaddress",
    params: &[
        required("address", Kind::Text, "The recipient address"),
        required("amount", Kind::Amount, "The amount in coins"),
        COMMENT,
        optional(
            "comment_to",
            Kind::Text,
            "The recipient's name, stored only in the wallet",
        ),
        optional(
            "subtractfeefromamount",
            Kind::Boolean,
            "Deduct the fee from the amount sent (default: false)",
        ),
        REPLACEABLE,
        CONF_TARGET,
        ESTIMATE_MODE,
        AVOID_REUSE,
        FEE_RATE,
        VERBOSE,
        ID,
    ],
    description: "Sends an amount to an address. Change goes to a new address.",
    result: SEND_RESULT,
    run: sendtoaddress,
};

pub(crate) const SENDMANY: Method = Method {
    name: "sendmany",
    params: &[
        optional("dummy", Kind::Text, "Must be empty"),
        // Effectively required, but declared optional because it follows an optional parameter.
        optional(
            "amounts",
            Kind::Object,
            "The recipients and amounts, as {\"address\": n, ...}",
        ),
        optional(
            "minconf",
            Kind::Integer,
            "Only spend coins with at least this many confirmations (ignored by Bitcoin Core)",
        )
        .with_default("0"),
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
    result: SEND_RESULT,
    run: sendmany,
};

/// Parses the arguments `from` and `to`.
fn from_and_to(call: &Call<'_>) -> Result<(Option<PubkeyHash>, PubkeyHash), RpcError> {
    let version = call.context.spec().address_version;
    let from = match call.args.required_text("from")? {
        ANY_ADDRESS => None,
        _ => Some(call.args.required_address("from", version)?),
    };
    Ok((from, call.args.required_address("to", version)?))
}

/// Parses the argument `id`, and returns it with the receipt of the payment that has used it.
fn key_and_receipt(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    request: &SpendRequest,
) -> Result<(Option<KeyedRequest>, Option<PaymentId>), RpcError> {
    let Some(id) = call.args.text(ID.name) else {
        return Ok((None, None));
    };
    let id = check_payment_id(id).map_err(RpcError::invalid_parameter)?;
    let key = KeyedRequest::new(id, request);
    let receipt = key.first_receipt(&call.wallet_context(), open)?;
    Ok((Some(key), receipt))
}

fn sendfrom(call: &Call<'_>) -> RpcResult {
    let (from, to) = from_and_to(call)?;
    let paid = call.args.positive_amount("amount")?;
    let (rate, _) = fees::requested_rate(call, None)?;
    let context = call.wallet_context();
    let request = SpendRequest {
        from,
        max_fee: call.context.wallet.max_tx_fee(),
        ..SpendRequest::new(vec![(to, paid)], rate)
    };
    call.wallet()?.with_synced(|open| {
        let (key, first) = key_and_receipt(call, open, &request)?;
        if let Some(first) = first {
            return Ok(json!(SendFrom {
                txid: first.txid,
                fee: DecimalAmount(first.fee),
                change: DecimalAmount(first.change),
                earlier: Vec::new(),
                shallow_origin: None,
                repeated: Some(true),
            }));
        }
        // Bitcoin Core's methods lack this check: their clients expect each call to pay, and most
        // cannot pass an ID.
        if key.is_none()
            && let Some((txid, fate)) = fate::waiting_equal(&context, open, to, paid)
        {
            let message = format!(
                "nothing was sent: the payment {txid} has the same recipient and amount, and is \
                 {fate}. It can still arrive, so wait for it. If this is another order, give it a \
                 new ID (`send --id`). `abandontransaction {txid}` also allows a repeat, but both \
                 payments arrive if another node confirms the first"
            );
            return Err(RpcError::new(code::WALLET_ERROR, message));
        }
        spend::check_unlocked(open)?;
        if let Some(from) = from.filter(|from| !open.wallet.owns(from)) {
            let address = call.context.address(from);
            let message = format!("{address} is not an address of this wallet");
            return Err(RpcError::new(code::INVALID_ADDRESS_OR_KEY, message));
        }
        let prepared = spend::prepare(&context, open, request).map_err(|error| match error {
            Error::Payment(PaymentError::NotEnoughFunds { .. }) => error.into(),
            other => RpcError::of_spend(other, code::WALLET_ERROR),
        })?;
        let (store, coins) = (&*open.tx_store, prepared.coins.iter());
        let highest = coins
            .filter_map(|it| origin(&context, store, it.outpoint, it.coin))
            .max();
        // No fork replaces the genesis block.
        let shallow_origin =
            highest.filter(|it| *it > 0 && store.confirmations_at(*it) < SHALLOW_DEPTH);
        let earlier = fate::repeated_by(&context, open, &prepared.tx);
        let metadata = TxMetadata {
            key,
            ..TxMetadata::default()
        };
        let signed = spend::send(&context, open, prepared, metadata)?;
        Ok(json!(SendFrom {
            txid: signed.txid,
            fee: DecimalAmount(signed.fee),
            change: DecimalAmount(signed.change.unwrap_or(Amount::ZERO)),
            earlier,
            shallow_origin,
            repeated: None,
        }))
    })
}

fn mergeoutputs(call: &Call<'_>) -> RpcResult {
    let (from, to) = from_and_to(call)?;
    let up_to = call.args.positive_amount("up_to")?;
    let (rate, _) = fees::requested_rate(call, None)?;
    let (context, input_fee) = (call.wallet_context(), rate.fee(INPUT_BYTES)?);
    call.wallet()?.with_synced(|open| {
        let coins = coins_to_merge(&context, open, from, input_fee, up_to);
        let (inputs, mut signed) = (coins.len(), None);
        if inputs > 0 {
            spend::check_unlocked(open)?;
            let request = SpendRequest {
                max_fee: call.context.wallet.max_tx_fee(),
                ..SpendRequest::sweep(&context, coins, &[(to, None)], rate)?
            };
            let prepared = spend::prepare(&context, open, request)?;
            signed = Some(spend::send(
                &context,
                open,
                prepared,
                TxMetadata::default(),
            )?);
        }
        Ok(json!(MergeOutputs {
            txid: signed.as_ref().map(|it| it.txid),
            inputs,
            fee: DecimalAmount(signed.map_or(Amount::ZERO, |it| it.fee)),
            complete: coins_to_merge(&context, open, from, input_fee, up_to).is_empty(),
        }))
    })
}

/// Sends `request` with the arguments that `sendtoaddress` and `sendmany` share.
fn pay(call: &Call<'_>, request: SpendRequest, reason: FeeReason) -> RpcResult {
    let request = SpendRequest {
        replaceable: call.args.boolean(REPLACEABLE.name).unwrap_or(true),
        max_fee: call.context.wallet.max_tx_fee(),
        ..request
    };
    let text = |name| call.args.text(name).unwrap_or_default().to_owned();
    let context = call.wallet_context();
    let (txid, fee, change) = call.wallet()?.with_synced(|open| {
        let (key, first) = key_and_receipt(call, open, &request)?;
        if let Some(first) = first {
            return Ok((first.txid, first.fee, first.change));
        }
        spend::check_unlocked(open)?;
        let prepared = spend::prepare(&context, open, request)
            .map_err(|error| RpcError::of_spend(error, code::WALLET_INSUFFICIENT_FUNDS))?;
        let metadata = TxMetadata {
            comment: text("comment"),
            to: text("comment_to"),
            replaces: None,
            key,
        };
        let signed = spend::send(&context, open, prepared, metadata)?;
        Ok((
            signed.txid,
            signed.fee,
            signed.change.unwrap_or(Amount::ZERO),
        ))
    })?;
    if !call.args.boolean(VERBOSE.name).unwrap_or(false) {
        return Ok(json!(txid));
    }
    Ok(json!({
        "txid": txid,
        "fee": DecimalAmount(fee),
        "change": DecimalAmount(change),
        "fee_reason": reason.name(),
    }))
}

fn sendtoaddress(call: &Call<'_>) -> RpcResult {
    let to = address_of(call, call.args.required_text("address")?)?;
    let paid = output_amount(call.args.any("amount").unwrap_or(&Value::Null))?;
    let (rate, reason) = fees::requested_rate(call, None)?;
    check_avoid_reuse(call)?;
    let subtract = call.args.boolean("subtractfeefromamount").unwrap_or(false);
    let request = SpendRequest {
        fee_payers: if subtract { vec![0] } else { Vec::new() },
        ..SpendRequest::new(vec![(to, paid)], rate)
    };
    pay(call, request, reason)
}

fn sendmany(call: &Call<'_>) -> RpcResult {
    if call
        .args
        .text("dummy")
        .is_some_and(|dummy| !dummy.is_empty())
    {
        return Err(RpcError::invalid_parameter(
            "Dummy value must be set to \"\"",
        ));
    }
    let amounts = call.args.any("amounts");
    let amounts = amounts.ok_or_else(|| RpcError::new(code::MISC_ERROR, "Missing amounts"))?;
    let (rate, reason) = fees::requested_rate(call, None)?;
    let recipients = recipients(call, amounts)?;
    let payers = call.args.list("subtractfeefrom").unwrap_or_default();
    let fee_payers = fee_payers(call, &recipients, payers)?;
    let least: i64 = call.args.integer("minconf")?.unwrap_or(0);
    let request = SpendRequest {
        fee_payers,
        confirmations: within(least, i64::MAX),
        ..SpendRequest::new(recipients, rate)
    };
    pay(call, request, reason)
}

/// Parses `{"address": n, ...}` or an array of such objects, rejecting duplicate addresses.
pub(crate) fn recipients(
    call: &Call<'_>,
    value: &Value,
) -> Result<Vec<(PubkeyHash, Amount)>, RpcError> {
    let mut found: Vec<(PubkeyHash, Amount)> = Vec::new();
    let mut take = |fields: &Map<String, Value>| {
        for (address, value) in fields {
            found.push((address_of(call, address)?, output_amount(value)?));
        }
        Ok::<(), RpcError>(())
    };
    match value {
        Value::Object(fields) => take(fields)?,
        Value::Array(list) => {
            for one in list {
                let fields = one.as_object();
                take(fields.ok_or_else(|| {
                    RpcError::invalid_parameter(
                        "Invalid parameter, key-value pair not an object as expected",
                    )
                })?)?;
            }
        }
        _ => {
            return Err(RpcError::wrong_type(
                "outputs must be an object or an array of objects",
            ));
        }
    }
    unique(call, found.iter().map(|(hash, _)| *hash))?;
    Ok(found)
}
