//! Creating, combining and finalizing PSBTs (BIP174, BIP370), without a wallet.

use quarry_core::primitives::{Encode, Transaction, Txid};
use quarry_wallet::psbt::version2::PsbtVersion;
use quarry_wallet::psbt::without_signatures;
use quarry_wallet::{InputState, Psbt};

use crate::error::{RpcError, db_read};
use crate::json::raw_transaction::{
    INPUTS, ISWITNESS, LOCKTIME, OUTPUTS, REPLACEABLE, TX_VERSION, assemble, check_size,
    decode_unfunded,
};
use crate::results::{FinalizePsbt, ProcessPsbt, PsbtBase64};
use crate::schema::arguments::Arguments;
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// Maximum total size of the previous transactions added to one PSBT. Each input embeds a whole
/// transaction, so a request could otherwise exhaust memory at a cost of 42 bytes per input.
const MAX_PREVIOUS_TX_BYTES: usize = 64 << 20;

pub(crate) const PSBT: Param = required("psbt", Kind::Text, "The base64-encoded PSBT");

pub(crate) const PSBT_VERSION: Param =
    optional("psbt_version", Kind::Integer, "The PSBT version: 0 (BIP174) or 2 (BIP370)")
        .with_default(DefaultValue::Integer(0));

pub(crate) const CREATEPSBT: Method<PsbtBase64> = Method {
    name: "createpsbt",
    params: &[INPUTS, OUTPUTS, LOCKTIME, REPLACEABLE, TX_VERSION, PSBT_VERSION],
    description: "Creates a PSBT from the given inputs and outputs. The inputs are not checked.",
    run: createpsbt,
};

pub(crate) const CONVERTTOPSBT: Method<PsbtBase64> = Method {
    name: "converttopsbt",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        optional("permitsigdata", Kind::Boolean, "Discard any signatures instead of failing")
            .with_default(DefaultValue::Boolean(false)),
        ISWITNESS,
        PSBT_VERSION,
    ],
    description: "Converts a raw transaction to a PSBT.",
    run: converttopsbt,
};

pub(crate) const COMBINEPSBT: Method<PsbtBase64> = Method {
    name: "combinepsbt",
    params: &[required("txs", Kind::List, "Base64-encoded PSBTs of the same transaction")],
    description: "Combines several PSBTs of the same transaction into one.",
    run: combinepsbt,
};

pub(crate) const JOINPSBTS: Method<PsbtBase64> = Method {
    name: "joinpsbts",
    params: &[required(
        "txs",
        Kind::List,
        "Two or more base64-encoded version 0 PSBTs with no inputs in common",
    )
    .with_example(r#"["PSBT1", "PSBT2"]"#)],
    description: "Joins the inputs and outputs of several PSBTs into one, shuffled and without \
        signatures.",
    run: joinpsbts,
};

pub(crate) const FINALIZEPSBT: Method<FinalizePsbt> = Method {
    name: "finalizepsbt",
    params: &[
        PSBT,
        optional("extract", Kind::Boolean, "Return the final transaction if the PSBT is complete")
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Finalizes the signed inputs of a PSBT. If it is complete, returns a transaction \
        ready for sendrawtransaction.",
    run: finalizepsbt,
};

/// Reads the [`PSBT_VERSION`] argument or option.
pub(crate) fn psbt_version(args: &Arguments<'_>) -> Result<PsbtVersion, RpcError> {
    match args.integer_or_default::<i64>(PSBT_VERSION.name)? {
        0 => Ok(PsbtVersion::V0),
        2 => Ok(PsbtVersion::V2),
        _ => Err(RpcError::invalid_parameter("The PSBT version can only be 2 or 0")),
    }
}

/// Parses the `psbt` argument and checks its size.
pub(crate) fn psbt_argument(call: &Call<'_>) -> Result<Psbt, RpcError> {
    let psbt = Psbt::parse(call.args.required_text("psbt")?)?;
    check_size(psbt.transaction(), call.context.spec())?;
    Ok(psbt)
}

/// Adds each input's previous transaction, if the chain or the mempool has it.
///
/// # Errors
/// The transactions exceed [`MAX_PREVIOUS_TX_BYTES`], or the call was cancelled.
pub(crate) fn fill_previous(call: &Call<'_>, psbt: &mut Psbt) -> Result<(), RpcError> {
    let mut budget = MAX_PREVIOUS_TX_BYTES;
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        let Some(outpoint) = psbt.point(input) else {
            continue;
        };
        // Skip an input that is final or whose coin is already known. `Psbt::state` would tell
        // that too, but it also verifies the signature, which is slow.
        if psbt.is_final(input) || psbt.coin(input).is_some() {
            continue;
        }
        let Some(previous) = find_transaction(call, outpoint.txid)? else {
            continue;
        };
        budget = budget.checked_sub(previous.encoded_len()).ok_or_else(|| {
            RpcError::invalid_parameter(
                "the previous transactions of the PSBT's inputs are too large in total",
            )
        })?;
        psbt.put_previous(input, &previous);
    }
    Ok(())
}

/// Looks for a transaction in the mempool, and then in the active chain.
fn find_transaction(call: &Call<'_>, txid: Txid) -> Result<Option<Transaction>, RpcError> {
    if let Some(unconfirmed) = call.context.mempool.get_blocking(txid)? {
        return Ok(Some(Transaction::clone(&unconfirmed)));
    }
    let location = db_read(call.context.reader().transaction(&txid))?;
    Ok(location.map(|location| location.tx))
}

/// The result of a signing method. As in Bitcoin Core, `complete` requires finalized inputs, not
/// just signed ones, because clients then expect `hex`.
pub(crate) fn signing_result(psbt: &Psbt) -> ProcessPsbt {
    ProcessPsbt {
        psbt: psbt.to_text(),
        complete: psbt.is_complete(),
        hex: psbt.extract().map(|tx| hex::encode(tx.to_bytes())),
    }
}

/// The signing state of each input.
///
/// # Errors
/// The call was cancelled.
pub(crate) fn input_states(call: &Call<'_>, psbt: &Psbt) -> Result<Vec<InputState>, RpcError> {
    let mut states = Vec::new();
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        states.push(psbt.state(input));
    }
    Ok(states)
}

/// Finalizes every signed input. Returns whether the PSBT is complete.
///
/// # Errors
/// The call was cancelled.
pub(crate) fn finalize_all(call: &Call<'_>, psbt: &mut Psbt) -> Result<bool, RpcError> {
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        psbt.finalize(input);
    }
    Ok(psbt.is_complete())
}

fn createpsbt(call: &Call<'_>) -> RpcResult<PsbtBase64> {
    let replaceable = call.args.boolean(REPLACEABLE.name);
    let tx = assemble(call.args, replaceable, call.context.spec().address_version)?;
    Ok(PsbtBase64(Psbt::of_version(&tx, psbt_version(call.args)?)?.to_text()))
}

fn converttopsbt(call: &Call<'_>) -> RpcResult<PsbtBase64> {
    let mut tx = decode_unfunded(call.args.required_text("hexstring")?)?;
    if call.args.boolean_or_default("permitsigdata")? {
        tx = without_signatures(tx);
    }
    Ok(PsbtBase64(Psbt::of_version(&tx, psbt_version(call.args)?)?.to_text()))
}

fn combinepsbt(call: &Call<'_>) -> RpcResult<PsbtBase64> {
    let list = call.args.list("txs").unwrap_or_default();
    let mut combined: Option<Psbt> = None;
    for value in list {
        let text = value
            .as_str()
            .ok_or_else(|| RpcError::wrong_type("txs: each PSBT must be a string"))?;
        let psbt = Psbt::parse(text)?;
        match &mut combined {
            Some(combined) => combined.combine(&psbt)?,
            None => combined = Some(psbt),
        }
    }
    let combined =
        combined.ok_or_else(|| RpcError::invalid_parameter("Parameter 'txs' cannot be empty"))?;
    Ok(PsbtBase64(combined.to_text()))
}

fn joinpsbts(call: &Call<'_>) -> RpcResult<PsbtBase64> {
    let texts = call.args.required_texts("txs")?;
    if texts.len() < 2 {
        return Err(RpcError::invalid_parameter("At least two PSBTs are required to join PSBTs."));
    }
    let mut parts = Vec::with_capacity(texts.len());
    for text in texts {
        let part = Psbt::parse(text)?;
        if part.version() != PsbtVersion::V0 {
            let message = "joinpsbts only operates on version 0 PSBTs";
            return Err(RpcError::invalid_parameter(message));
        }
        parts.push(part);
    }
    let mut shuffle_salt = [0_u8; 32];
    getrandom::fill(&mut shuffle_salt).map_err(RpcError::internal)?;
    Ok(PsbtBase64(Psbt::join(&parts, &shuffle_salt)?.to_text()))
}

fn finalizepsbt(call: &Call<'_>) -> RpcResult<FinalizePsbt> {
    let mut psbt = psbt_argument(call)?;
    let extract = call.args.boolean_or_default("extract")?;
    let complete = finalize_all(call, &mut psbt)?;
    let hex = psbt.extract().filter(|_| extract).map(|tx| hex::encode(tx.to_bytes()));
    Ok(FinalizePsbt { psbt: hex.is_none().then(|| psbt.to_text()), hex, complete })
}
