//! Signing and funding raw transactions.

use serde_json::json;

use crate::primitives::{Amount, Encode, OutPoint, Transaction};
use crate::rpc::error::{RpcError, code};
use crate::rpc::json::amount::amount;
use crate::rpc::json::raw_transaction::{ISWITNESS, decode, decode_unfunded};
use crate::rpc::methods::raw_transactions::sign::{PREVTXS, SIGHASH_TYPE, SIGN_RESULT, sign};
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::wallet_service::spend::SpendRequest;
use crate::wallet_service::{OpenWallet, spend};

use super::fees;
use super::fees::{FEE_PER_KILOBYTE, FEES};
use super::options::{CONFIRMATIONS, FUNDING, TX_OPTIONS, apply_options, lock_inputs};

pub(crate) const SIGNRAWTRANSACTIONWITHWALLET: Method = Method {
    name: "signrawtransactionwithwallet",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        PREVTXS,
        SIGHASH_TYPE,
    ],
    description: "Signs the inputs of a raw transaction that spend wallet coins.",
    result: SIGN_RESULT,
    run: signrawtransactionwithwallet,
};

/// The options that [`fund`] reads.
pub(crate) const FUND_OPTIONS: &[&[Param]] =
    &[FUNDING, CONFIRMATIONS, TX_OPTIONS, FEES, FEE_PER_KILOBYTE];
/// Only `fundrawtransaction` has this option; other methods take weights with each input.
const INPUT_WEIGHTS: &[Param] = &[optional(
    "input_weights",
    Kind::List,
    "Ignored: all inputs have the same size",
)];

pub(crate) const FUNDRAWTRANSACTION: Method = Method {
    name: "fundrawtransaction",
    params: &[
        required(
            "hexstring",
            Kind::Text,
            "The hex-encoded transaction, with or without inputs",
        ),
        optional("options", Kind::Object, "Funding options").with_options(&[
            FUNDING,
            CONFIRMATIONS,
            TX_OPTIONS,
            FEES,
            FEE_PER_KILOBYTE,
            INPUT_WEIGHTS,
        ]),
        ISWITNESS,
    ],
    description: "Adds wallet inputs and change to a transaction to cover its outputs and fee. Does not sign it.",
    result: "{\"hex\": \"hex\", \"fee\": n, \"changepos\": n} (object)",
    run: fundrawtransaction,
};

fn signrawtransactionwithwallet(call: &Call<'_>) -> RpcResult {
    let tx = decode(call.args.required_text("hexstring")?)?;
    call.wallet()?.with_synced(|open: &mut OpenWallet<'_>| {
        spend::check_unlocked(open)?;
        sign(call, tx, |hash| Ok(open.wallet.secret_key_for(hash)?))
    })
}

fn fundrawtransaction(call: &Call<'_>) -> RpcResult {
    let tx = decode_unfunded(call.args.required_text("hexstring")?)?;
    call.wallet()?.with_synced(|open| {
        let (funded, fee, position) = fund(call, open, &tx, true)?;
        Ok(json!({
            "hex": hex::encode(funded.to_bytes()),
            "fee": amount(fee),
            "changepos": position,
        }))
    })
}

/// Maps insufficient funds to the generic wallet error, as Bitcoin Core's `FundTransaction` does.
pub(crate) fn funding_error(error: RpcError, adds_inputs: bool) -> RpcError {
    const CHOSEN: &str = "The preselected coins total amount does not cover the transaction target. \
Please allow other inputs to be automatically selected or include more coins manually";
    match (error.code, adds_inputs) {
        (code::WALLET_INSUFFICIENT_FUNDS, true) => RpcError::new(code::WALLET_ERROR, error.message),
        (code::WALLET_INSUFFICIENT_FUNDS, false) => RpcError::new(code::WALLET_ERROR, CHOSEN),
        _ => error,
    }
}

/// Adds inputs and change to a transaction. Returns it with its fee and change index (-1 for none).
/// `add_inputs` is the default for that option.
pub(crate) fn fund(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    tx: &Transaction,
    add_inputs: bool,
) -> Result<(Transaction, Amount, i64), RpcError> {
    let options = call.args.options("options")?;
    let mut to = Vec::with_capacity(tx.outputs.len());
    for output in &tx.outputs {
        let hash = output.script_pubkey.as_p2pkh();
        let value = output.value.check().ok();
        to.push(hash.zip(value).ok_or_else(|| {
            RpcError::invalid_parameter("only P2PKH outputs are supported on this chain")
        })?);
    }
    let points: Vec<OutPoint> = tx
        .inputs
        .iter()
        .map(|input| input.previous_output)
        .collect();
    let fixed = spend::preselected_coins(open, &points)?;
    let mut request = SpendRequest {
        lock_time: tx.lock_time,
        fixed,
        add_inputs,
        ..SpendRequest::new(to, fees::requested_rate(call, Some(options))?)
    };
    apply_options(call, options, &mut request)?;
    let adds = request.add_inputs;
    let prepared = spend::prepare(&call.wallet_context(), open, request);
    let prepared = prepared.map_err(|error| funding_error(error.into(), adds))?;
    let mut funded = prepared.tx;
    funded.version = tx.version;
    for input in &mut funded.inputs {
        let given = tx
            .inputs
            .iter()
            .find(|one| one.previous_output == input.previous_output);
        input.sequence = given.map_or(input.sequence, |given| given.sequence);
    }
    lock_inputs(open, options, &funded);
    let position = prepared
        .change_position
        .and_then(|at| i64::try_from(at).ok());
    Ok((funded, prepared.fee, position.unwrap_or(-1)))
}
