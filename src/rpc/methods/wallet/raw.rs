//! Signing and funding raw transactions.

use quarry_core::primitives::{Amount, Encode, OutPoint, PubkeyHash, Transaction, TxIn};
use quarry_wallet::service::spend::SpendRequest;
use quarry_wallet::service::{Error, OpenWallet, spend};
use quarry_wallet::{PaymentError, PreparedTransaction};

use super::fees;
use super::fees::{FEE_PER_KILOBYTE, FEES};
use super::options::{
    CONFIRMATIONS, FUNDING, TX_OPTIONS, apply_options, check_solvable, lock_inputs,
};
use crate::error::{RpcError, code};
use crate::json::raw_transaction::{ISWITNESS, decode, decode_unfunded};
use crate::methods::raw_transactions::sign::{PREVTXS, SIGHASH_TYPE, sign};
use crate::results::{DecimalAmount, FundRawTransaction, SignRawTransaction};
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

/// Bitcoin Core's message for given inputs that do not suffice while `add_inputs` is false.
const PRESELECTED_TOO_SMALL: &str = "The preselected coins total amount does not cover the \
    transaction target. Please allow other inputs to be automatically selected or include more \
    coins manually";

pub(crate) const SIGNRAWTRANSACTIONWITHWALLET: Method<SignRawTransaction> = Method {
    name: "signrawtransactionwithwallet",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        PREVTXS,
        SIGHASH_TYPE,
    ],
    description: "Signs the inputs of a raw transaction that spend wallet coins.",
    run: signrawtransactionwithwallet,
};

/// The options that [`fund`] reads.
pub(crate) const FUND_OPTIONS: &[&[Param]] =
    &[FUNDING, CONFIRMATIONS, TX_OPTIONS, FEES, FEE_PER_KILOBYTE];
/// The `input_weights` option, which only `fundrawtransaction` has. The other methods take a weight
/// with each input.
const INPUT_WEIGHTS: &[Param] = &[optional(
    "input_weights",
    Kind::List,
    "Inputs that are not the wallet's and lack solving_data, as [{\"txid\": \"hex\", \"vout\": n, \
     \"weight\": n}, ...]. All inputs count with the same size",
)];

pub(crate) const FUNDRAWTRANSACTION: Method<FundRawTransaction> = Method {
    name: "fundrawtransaction",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction, with or without inputs"),
        optional(
            "options",
            Kind::Object,
            "Funding options. A boolean (formerly include_watching) is accepted and ignored",
        )
        .or_boolean()
        .with_options(&[
            FUNDING,
            CONFIRMATIONS,
            TX_OPTIONS,
            FEES,
            FEE_PER_KILOBYTE,
            INPUT_WEIGHTS,
        ]),
        ISWITNESS,
    ],
    description: "Adds wallet inputs and change to a transaction to cover its outputs and fee. \
        Does not sign it.",
    run: fundrawtransaction,
};

fn signrawtransactionwithwallet(call: &Call<'_>) -> RpcResult<SignRawTransaction> {
    let tx = decode(call.args.required_text("hexstring")?)?;
    call.wallet()?.with_synced(|open: &mut OpenWallet<'_>| {
        spend::check_unlocked(open)?;
        sign(call, tx, |hash| Ok(open.wallet.secret_key_for(hash)?))
    })
}

fn fundrawtransaction(call: &Call<'_>) -> RpcResult<FundRawTransaction> {
    let tx = decode_unfunded(call.args.required_text("hexstring")?)?;
    call.wallet()?.with_synced(|open| {
        let add_inputs_by_default = true;
        let funded = fund_raw(call, open, &tx, add_inputs_by_default)?;
        Ok(FundRawTransaction {
            hex: hex::encode(funded.tx.to_bytes()),
            fee: DecimalAmount(funded.fee),
            changepos: change_position(&funded),
        })
    })
}

/// The index of the change output, or -1 if there is none.
pub(crate) fn change_position(funded: &PreparedTransaction) -> i64 {
    let position = funded.change_position.and_then(|index| i64::try_from(index).ok());
    position.unwrap_or(-1)
}

/// A transaction before funding.
pub(crate) struct Draft<'a> {
    pub(crate) version: i32,
    /// The preselected inputs, which keep their sequence numbers and scripts.
    pub(crate) inputs: &'a [TxIn],
    pub(crate) recipients: Vec<(PubkeyHash, Amount)>,
    /// If `None`, the wallet chooses a lock time that discourages fee sniping.
    pub(crate) lock_time: Option<u32>,
    /// The default of the `add_inputs` option.
    pub(crate) add_inputs_by_default: bool,
}

/// Funds a transaction that is returned unsigned. It keeps its lock time, even if that is 0.
pub(crate) fn fund_raw(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    tx: &Transaction,
    add_inputs_by_default: bool,
) -> Result<PreparedTransaction, RpcError> {
    let mut recipients = Vec::with_capacity(tx.outputs.len());
    for output in &tx.outputs {
        let (Some(hash), Ok(value)) = (output.script_pubkey.as_p2pkh(), output.value.check())
        else {
            let message = "only P2PKH outputs are supported on this chain";
            return Err(RpcError::invalid_parameter(message));
        };
        recipients.push((hash, value));
    }
    let draft = Draft {
        version: tx.version,
        inputs: &tx.inputs,
        recipients,
        lock_time: Some(tx.lock_time),
        add_inputs_by_default,
    };
    let funded = fund(call, open, draft)?;
    lock_inputs(open, call.args.options("options")?, &funded.tx)?;
    Ok(funded)
}

/// Adds inputs and change to a draft, according to the call's `options`. The result is unsigned,
/// and its coins are not locked.
pub(crate) fn fund(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    draft: Draft<'_>,
) -> Result<PreparedTransaction, RpcError> {
    let options = call.args.options("options")?;
    let context = call.wallet_context();
    let (rate, _) = fees::requested_rate_with_options(call, options)?;
    let mut request = SpendRequest {
        lock_time: draft.lock_time,
        add_inputs: draft.add_inputs_by_default,
        ..SpendRequest::new(draft.recipients, rate)
    };
    apply_options(call, options, &mut request)?;
    if request.recipients.is_empty() {
        let message = "TX must have at least one output";
        return Err(RpcError::invalid_parameter(message));
    }

    let outpoints: Vec<OutPoint> = draft.inputs.iter().map(|input| input.previous_output).collect();
    request.preselected = spend::preselected_coins(&context, open, &outpoints)?;
    // `walletcreatefundedpsbt` has `inputs` as an argument, and `send` has it as an option.
    let listed_inputs = call.args.list("inputs").or(options.list("inputs")).unwrap_or_default();
    let weights = listed_inputs
        .iter()
        .filter(|input| !input["weight"].is_null())
        .chain(options.list("input_weights").unwrap_or_default());
    check_solvable(call, open, options, &request.preselected, weights)?;

    let adds_inputs = request.add_inputs;
    let mut funded = spend::prepare(&context, open, request).map_err(|error| match error {
        Error::Payment(PaymentError::NotEnoughFunds { .. }) if !adds_inputs => {
            RpcError::new(code::WALLET_ERROR, PRESELECTED_TOO_SMALL)
        }
        other => RpcError::of_spend(other, code::WALLET_ERROR),
    })?;
    funded.tx.version = draft.version;
    restore_inputs(&mut funded.tx, draft.inputs);
    Ok(funded)
}

/// Gives the preselected inputs, which come first in `tx`, the sequence numbers and scripts that
/// the caller chose.
pub(crate) fn restore_inputs(tx: &mut Transaction, given: &[TxIn]) {
    for (input, given) in tx.inputs.iter_mut().zip(given) {
        input.clone_from(given);
    }
}
