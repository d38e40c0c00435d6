//! Wallet methods that fund, update and sign PSBTs (BIP174).

use serde_json::{Value, json};

use super::sign::{FUND_OPTIONS, SIGHASH_TYPE, check_hash_type, fund};
use crate::keys::SecretKey;
use crate::primitives::{Encode, PubkeyHash, Script, Transaction, hash160};
use crate::rpc::amount::amount;
use crate::rpc::error::{RpcError, code, db_read};
use crate::rpc::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::rpc::payments;
use crate::rpc::raw_transaction::{
    CREATE_PARAMS, ISWITNESS, LOCKTIME, OUTPUTS, TX_VERSION, assemble, check_size, decode,
};
use crate::rpc::wallet_service::OpenWallet;
use crate::wallet::{InputState, Psbt, PsbtError};

/// Maximum total size of the previous transactions added to one PSBT. Each input embeds a whole
/// transaction, so a request could otherwise exhaust memory at a cost of 42 bytes per input.
const MAX_PREVIOUS: usize = 64 << 20;

pub(super) const PSBT: Param = required("psbt", Kind::Text, "The base64-encoded PSBT");

pub(super) const CREATEPSBT: Method = Method {
    name: "createpsbt",
    params: CREATE_PARAMS,
    description: "Creates a PSBT from the given inputs and outputs. The inputs are not checked.",
    result: "\"str\" (string) the base64-encoded PSBT",
    run: createpsbt,
};

pub(super) const CONVERTTOPSBT: Method = Method {
    name: "converttopsbt",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        optional(
            "permitsigdata",
            Kind::Boolean,
            "Discard any signatures instead of failing (default: false)",
        ),
        ISWITNESS,
    ],
    description: "Converts a raw transaction to a PSBT.",
    result: "\"str\" (string) the base64-encoded PSBT",
    run: converttopsbt,
};

pub(super) const WALLETCREATEFUNDEDPSBT: Method = Method {
    name: "walletcreatefundedpsbt",
    params: &[
        optional(
            "inputs",
            Kind::List,
            "Wallet coins that must be spent (default: none)",
        ),
        // Effectively required, but declared optional because it follows an optional parameter.
        Param {
            required: false,
            ..OUTPUTS
        },
        LOCKTIME,
        optional("options", Kind::Object, "Funding options").with_options(FUND_OPTIONS),
        optional(
            "bip32derivs",
            Kind::Boolean,
            "Include BIP32 derivation paths for inputs and change (default: true)",
        ),
        TX_VERSION,
    ],
    description: "Creates and funds a PSBT with everything an offline signer needs. Also works in a watch-only wallet.",
    result: "{\"psbt\": \"str\", \"fee\": n, \"changepos\": n} (object)",
    run: walletcreatefundedpsbt,
};

pub(super) const WALLETPROCESSPSBT: Method = Method {
    name: "walletprocesspsbt",
    params: &[
        PSBT,
        optional(
            "sign",
            Kind::Boolean,
            "Sign the inputs for which the wallet has keys (default: true)",
        ),
        SIGHASH_TYPE,
        optional(
            "bip32derivs",
            Kind::Boolean,
            "Include BIP32 derivation paths (default: true)",
        ),
        optional(
            "finalize",
            Kind::Boolean,
            "Finalize signed inputs (default: true)",
        ),
    ],
    description: "Updates a PSBT with information from the wallet, and signs it.",
    result: "{\"psbt\": \"str\", \"complete\": true|false, \"hex\"?: \"hex\"} (object)",
    run: walletprocesspsbt,
};

pub(super) const COMBINEPSBT: Method = Method {
    name: "combinepsbt",
    params: &[required(
        "txs",
        Kind::List,
        "Base64-encoded PSBTs of the same transaction",
    )],
    description: "Combines several PSBTs of the same transaction into one.",
    result: "\"str\" (string) the base64-encoded PSBT",
    run: combinepsbt,
};

pub(super) const FINALIZEPSBT: Method = Method {
    name: "finalizepsbt",
    params: &[
        PSBT,
        optional(
            "extract",
            Kind::Boolean,
            "Return the final transaction if the PSBT is complete (default: true)",
        ),
    ],
    description: "Finalizes the signed inputs of a PSBT. If it is complete, returns a transaction ready for sendrawtransaction.",
    result: "{\"psbt\"?: \"str\", \"hex\"?: \"hex\", \"complete\": true|false} (object)",
    run: finalizepsbt,
};

impl From<PsbtError> for RpcError {
    fn from(error: PsbtError) -> Self {
        let code = match &error {
            PsbtError::Different | PsbtError::Twice(_) => code::INVALID_PARAMETER,
            PsbtError::Malformed(_)
            | PsbtError::Transaction
            | PsbtError::Signed
            | PsbtError::DuplicateKey(_) => code::DESERIALIZATION_ERROR,
        };
        Self::new(code, error.to_string())
    }
}

/// Parses the `psbt` argument and checks its size.
pub(super) fn psbt_argument(call: &Call<'_>) -> Result<Psbt, RpcError> {
    let psbt = Psbt::parse(call.args.required_text("psbt")?)?;
    check_size(psbt.transaction(), call.context.spec())?;
    Ok(psbt)
}

/// Adds each input's previous transaction, if the chain or the mempool has it.
///
/// # Errors
/// The transactions exceed [`MAX_PREVIOUS`], or the call was cancelled.
pub(super) fn fill_previous(call: &Call<'_>, psbt: &mut Psbt) -> Result<(), RpcError> {
    let mut budget = MAX_PREVIOUS;
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        let Some(point) = psbt.point(input) else {
            continue;
        };
        // Avoid `Psbt::state` here: it verifies the signature, which is slow and irrelevant.
        if psbt.is_final(input) || psbt.coin(input).is_some() {
            continue;
        }
        let unconfirmed = call.context.mempool.get_blocking(point.txid);
        let previous = match unconfirmed {
            Some(unconfirmed) => Some((*unconfirmed).clone()),
            None => db_read(call.context.reader().transaction(&point.txid))?.map(|at| at.tx),
        };
        if let Some(previous) = previous {
            let left = budget.checked_sub(previous.encoded_len());
            budget = left.ok_or_else(|| {
                RpcError::invalid_parameter(
                    "the previous transactions of the PSBT's inputs are too large in total",
                )
            })?;
            psbt.put_previous(input, &previous);
        }
    }
    Ok(())
}

/// Adds the previous transactions and, if `with_keys`, the origins of the wallet's keys.
pub(super) fn fill(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    psbt: &mut Psbt,
    with_keys: bool,
) -> Result<(), RpcError> {
    fill_previous(call, psbt)?;
    if !with_keys {
        return Ok(());
    }
    for input in 0..psbt.transaction().inputs.len() {
        let owner = psbt.coin(input).map(|(_, hash)| hash);
        let key = owner.and_then(|hash| open.wallet.public_key(&hash));
        if let Some(key) = key.filter(|_| !psbt.is_final(input)) {
            psbt.put_input_key(input, &key);
        }
    }
    for output in 0..psbt.transaction().outputs.len() {
        let script = psbt.transaction().outputs.get(output);
        let hash = script.and_then(|output| output.script_pubkey.as_p2pkh());
        if let Some(key) = hash.and_then(|hash| open.wallet.public_key(&hash)) {
            psbt.put_output_key(output, &key);
        }
    }
    Ok(())
}

fn createpsbt(call: &Call<'_>) -> RpcResult {
    let tx = assemble(call.args, call.context.spec().address_version)?;
    Ok(json!(Psbt::of(&tx)?.to_text()))
}

fn converttopsbt(call: &Call<'_>) -> RpcResult {
    let mut tx = decode(call.args.required_text("hexstring")?)?;
    if call.args.boolean("permitsigdata").unwrap_or(false) {
        for input in &mut tx.inputs {
            input.script_sig = Script::default();
        }
    }
    Ok(json!(Psbt::of(&tx)?.to_text()))
}

fn walletcreatefundedpsbt(call: &Call<'_>) -> RpcResult {
    let tx = assemble(call.args, call.context.spec().address_version)?;
    let with_keys = call.args.boolean("bip32derivs").unwrap_or(true);
    call.wallet()?.with(call.context, |open| {
        let (funded, fee, position) = fund(call, open, &tx, tx.inputs.is_empty())?;
        let mut psbt = Psbt::of(&funded)?;
        fill(call, open, &mut psbt, with_keys)?;
        Ok(json!({
            "psbt": psbt.to_text(),
            "fee": amount(fee),
            "changepos": position,
        }))
    })
}

fn walletprocesspsbt(call: &Call<'_>) -> RpcResult {
    let mut psbt = psbt_argument(call)?;
    check_hash_type(call)?;
    let sign = call.args.boolean("sign").unwrap_or(true);
    let with_keys = call.args.boolean("bip32derivs").unwrap_or(true);
    let finalize = call.args.boolean("finalize").unwrap_or(true);
    call.wallet()?.with(call.context, |open| {
        fill(call, open, &mut psbt, with_keys)?;
        if sign && open.wallet.has_private_keys() {
            payments::check_unlocked(open)?;
            sign_all(call, open, &mut psbt)?;
        }
        if finalize {
            finalize_all(call, &mut psbt)?;
        }
        Ok(processed(&psbt))
    })
}

/// The result of a signing method. As in Bitcoin Core, `complete` requires finalized inputs, not
/// just signed ones, because clients then expect `hex`.
pub(super) fn processed(psbt: &Psbt) -> Value {
    let mut response = json!({ "psbt": psbt.to_text(), "complete": psbt.is_complete() });
    if let Some(tx) = psbt.extract() {
        response["hex"] = json!(hex::encode(tx.to_bytes()));
    }
    response
}

/// Builds a finalized PSBT from the unsigned and signed versions of a wallet transaction.
pub(super) fn complete_psbt(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    prepared: &Transaction,
    signed: &Transaction,
) -> Result<Psbt, RpcError> {
    let mut psbt = Psbt::of(prepared)?;
    fill(call, open, &mut psbt, true)?;
    psbt.finalize_as(signed)?;
    Ok(psbt)
}

/// The signing state of each input.
///
/// # Errors
/// The call was cancelled.
pub(super) fn states(call: &Call<'_>, psbt: &Psbt) -> Result<Vec<InputState>, RpcError> {
    let inputs = 0..psbt.transaction().inputs.len();
    let state = |input| call.check_cancelled().map(|()| psbt.state(input));
    inputs.map(state).collect()
}

/// Finalizes every signed input. Returns whether the PSBT is complete.
///
/// # Errors
/// The call was cancelled.
pub(super) fn finalize_all(call: &Call<'_>, psbt: &mut Psbt) -> Result<bool, RpcError> {
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        psbt.finalize(input);
    }
    Ok(psbt.is_complete())
}

/// Signs every input for which the wallet has the key.
fn sign_all(call: &Call<'_>, open: &OpenWallet<'_>, psbt: &mut Psbt) -> Result<(), RpcError> {
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        let Some((_, hash)) = psbt.coin(input) else {
            continue;
        };
        let key = match open.wallet.secret_key_for(&hash)? {
            Some(key) => Some(key),
            None => key_from_origin(open, psbt, input, &hash)?,
        };
        if let Some(key) = key {
            psbt.sign(input, &key);
        }
    }
    Ok(())
}

/// Derives an input's key from its BIP32 origin in the PSBT. This covers addresses that a
/// watch-only copy of the wallet revealed but this wallet has not.
fn key_from_origin(
    open: &OpenWallet<'_>,
    psbt: &Psbt,
    input: usize,
    hash: &PubkeyHash,
) -> Result<Option<SecretKey>, RpcError> {
    let mut named = psbt.input_keys(input).into_iter();
    match named.find(|key| hash160(&key.public) == *hash) {
        Some(key) => Ok(open.wallet.secret_key_at(&key.origin, hash)?),
        None => Ok(None),
    }
}

fn combinepsbt(call: &Call<'_>) -> RpcResult {
    let list = call.args.list("txs").unwrap_or_default();
    let mut combined: Option<Psbt> = None;
    for value in list {
        let text = value
            .as_str()
            .ok_or_else(|| RpcError::new(code::TYPE_ERROR, "txs: each PSBT must be a string"))?;
        let one = Psbt::parse(text)?;
        match &mut combined {
            Some(all) => all.combine(&one)?,
            none => *none = Some(one),
        }
    }
    let none = || RpcError::invalid_parameter("Parameter 'txs' cannot be empty");
    Ok(json!(combined.ok_or_else(none)?.to_text()))
}

fn finalizepsbt(call: &Call<'_>) -> RpcResult {
    let mut psbt = psbt_argument(call)?;
    let extract = call.args.boolean("extract").unwrap_or(true);
    let complete = finalize_all(call, &mut psbt)?;
    match psbt.extract().filter(|_| extract) {
        Some(tx) => Ok(json!({ "hex": hex::encode(tx.to_bytes()), "complete": complete })),
        None => Ok(json!({ "psbt": psbt.to_text(), "complete": complete })),
    }
}
