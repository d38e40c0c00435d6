//! Signing and funding raw transactions.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::fees::{self, FEE_PER_KILOBYTE, FEES};
use super::options::{CONFIRMATIONS, FUNDING, TX_OPTIONS, apply_options, lock_inputs};
use crate::keys::{Address, SecretKey, SighashCache, message_signer, sign_message, signed_script};
use crate::primitives::{Amount, Coin, Encode, OutPoint, PubkeyHash, Script, Transaction};
use crate::rpc::amount::amount;
use crate::rpc::arguments::amount_of;
use crate::rpc::error::{RpcError, code};
use crate::rpc::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::rpc::payments::{self, SpendRequest};
use crate::rpc::raw_transaction::{
    ISWITNESS, check_size, decode, decode_unfunded, is_signed, outpoint,
};
use crate::rpc::wallet_service::OpenWallet;
use crate::wallet::WalletError;

const PREVTXS: Param = optional(
    "prevtxs",
    Kind::List,
    "Previous outputs that are not in the chain, each as {\"txid\": \"hex\", \"vout\": n, \"scriptPubKey\": \"hex\", \"amount\": n}",
);
pub(super) const SIGHASH_TYPE: Param = optional(
    "sighashtype",
    Kind::Text,
    "The signature hash type: only \"ALL\" and \"DEFAULT\" are supported",
);
const SIGN_RESULT: &str = "{\"hex\": \"hex\", \"complete\": true|false, \"errors\"?: [{\"txid\": \"hex\", \"vout\": n, \"witness\": [...], \"scriptSig\": \"hex\", \"sequence\": n, \"error\": \"str\"}, ...]} (object)";

pub(super) const SIGNMESSAGE: Method = Method {
    name: "signmessage",
    params: &[
        required("address", Kind::Text, "The wallet address whose key signs"),
        required("message", Kind::Text, "The message to sign"),
    ],
    description: "Signs a message with the private key of an address, in Bitcoin's signed message format.",
    result: "\"str\" (string) the base64-encoded signature",
    run: signmessage,
};

pub(super) const SIGNMESSAGEWITHPRIVKEY: Method = Method {
    name: "signmessagewithprivkey",
    params: &[
        required("privkey", Kind::Text, "The private key in WIF"),
        required("message", Kind::Text, "The message to sign"),
    ],
    description: "Signs a message with the given private key, in Bitcoin's signed message format.",
    result: "\"str\" (string) the base64-encoded signature",
    run: signmessagewithprivkey,
};

pub(super) const VERIFYMESSAGE: Method = Method {
    name: "verifymessage",
    params: &[
        required("address", Kind::Text, "The signer's address"),
        required("signature", Kind::Text, "The base64-encoded signature"),
        required("message", Kind::Text, "The signed message"),
    ],
    description: "Verifies a signed message.",
    result: "true|false (boolean)",
    run: verifymessage,
};

pub(super) const SIGNRAWTRANSACTIONWITHWALLET: Method = Method {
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

pub(super) const SIGNRAWTRANSACTIONWITHKEY: Method = Method {
    name: "signrawtransactionwithkey",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        required("privkeys", Kind::List, "The private keys in WIF"),
        PREVTXS,
        SIGHASH_TYPE,
    ],
    description: "Signs the inputs of a raw transaction with the given private keys.",
    result: SIGN_RESULT,
    run: signrawtransactionwithkey,
};

/// The options that [`fund`] reads.
pub(super) const FUND_OPTIONS: &[&[Param]] =
    &[FUNDING, CONFIRMATIONS, TX_OPTIONS, FEES, FEE_PER_KILOBYTE];
/// Only `fundrawtransaction` has this option; other methods take weights with each input.
const INPUT_WEIGHTS: &[Param] = &[optional(
    "input_weights",
    Kind::List,
    "Ignored: all inputs have the same size",
)];

pub(super) const FUNDRAWTRANSACTION: Method = Method {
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

fn signmessage(call: &Call<'_>) -> RpcResult {
    let version = call.context.spec().address_version;
    let hash = call.args.required_address("address", version)?;
    let message = call.args.required_text("message")?;
    let key = call.wallet()?.keys(|wallet| {
        if wallet.is_locked() {
            return Err(WalletError::Locked.into());
        }
        Ok(wallet.secret_key_for(&hash)?)
    })?;
    let key = key.ok_or_else(|| RpcError::new(code::WALLET_ERROR, "Private key not available"))?;
    Ok(signature_of(&key, message))
}

fn signature_of(key: &SecretKey, message: &str) -> Value {
    json!(STANDARD.encode(sign_message(key, message.as_bytes())))
}

fn signmessagewithprivkey(call: &Call<'_>) -> RpcResult {
    let key = call.args.required_text("privkey")?;
    let message = call.args.required_text("message")?;
    Ok(signature_of(&key_of(call, key)?, message))
}

fn key_of(call: &Call<'_>, text: &str) -> Result<SecretKey, RpcError> {
    SecretKey::from_wif(text, call.context.spec().wif_version).map_err(|error| {
        let message = format!("Invalid private key: {error}");
        RpcError::new(code::INVALID_ADDRESS_OR_KEY, message)
    })
}

fn verifymessage(call: &Call<'_>) -> RpcResult {
    let text = call.args.required_text("address")?;
    let version = call.context.spec().address_version;
    let hash = Address::parse(text, version)?.pubkey_hash();
    let signature = STANDARD.decode(call.args.required_text("signature")?);
    let malformed = || RpcError::new(code::TYPE_ERROR, "Malformed base64 encoding");
    let signature = signature.map_err(|_| malformed())?;
    let message = call.args.required_text("message")?;
    let signer = <[u8; 65]>::try_from(signature)
        .ok()
        .and_then(|signature| message_signer(&signature, message.as_bytes()));
    Ok(json!(signer == Some(hash)))
}

/// Rejects any `sighashtype` other than `SIGHASH_ALL`.
pub(super) fn check_hash_type(call: &Call<'_>) -> Result<(), RpcError> {
    match call.args.text("sighashtype") {
        None | Some("ALL" | "DEFAULT") => Ok(()),
        Some(_) => Err(RpcError::invalid_parameter(
            "Invalid sighashtype: only ALL is supported",
        )),
    }
}

/// The coins that a transaction spends, from the chain, the mempool and `prevtxs`.
fn coins(call: &Call<'_>, tx: &Transaction) -> Result<HashMap<OutPoint, Coin>, RpcError> {
    let points: Vec<OutPoint> = tx
        .inputs
        .iter()
        .map(|input| input.previous_output)
        .collect();
    let mut coins = payments::previous_coins(call.context, &points)?;
    for value in call.args.list("prevtxs").unwrap_or_default() {
        let fields = value.as_object().ok_or_else(|| {
            RpcError::new(code::TYPE_ERROR, "prevtxs: each entry must be an object")
        })?;
        let needed = ["txid", "vout", "scriptPubKey"];
        if let Some(missing) = needed.iter().find(|name| !fields.contains_key(**name)) {
            let message = format!("Missing {missing}");
            return Err(RpcError::new(code::TYPE_ERROR, message));
        }
        let point = outpoint(fields)?;
        let script = fields.get("scriptPubKey").and_then(Value::as_str);
        let script = script
            .and_then(|text| hex::decode(text).ok())
            .map(Script::from);
        let hash = script.and_then(|script| script.as_p2pkh()).ok_or_else(|| {
            let message = "scriptPubKey must be a hex-encoded P2PKH script";
            RpcError::new(code::DESERIALIZATION_ERROR, message)
        })?;
        if coins
            .get(&point)
            .is_some_and(|coin| coin.pubkey_hash != hash)
        {
            return Err(RpcError::new(
                code::DESERIALIZATION_ERROR,
                "Previous output scriptPubKey mismatch",
            ));
        }
        let value = match fields.get("amount") {
            Some(value) => amount_of("amount", value)?,
            // Legacy signature hashes do not commit to the amount.
            None => Amount::ZERO,
        };
        coins.entry(point).or_insert(Coin {
            value,
            pubkey_hash: hash,
            height: 0,
            is_coinbase: false,
        });
    }
    Ok(coins)
}

/// Signs every input for which `key_for` returns a key, and reports the others in `errors`.
fn sign(
    call: &Call<'_>,
    mut tx: Transaction,
    key_for: impl Fn(&PubkeyHash) -> Result<Option<SecretKey>, RpcError>,
) -> RpcResult {
    check_hash_type(call)?;
    check_size(&tx, call.context.spec())?;
    let coins = coins(call, &tx)?;
    // The signature hash excludes scriptSigs, so the cache stays valid while signing.
    let digests = SighashCache::new(&tx);
    let mut errors = Vec::new();
    for index in 0..tx.inputs.len() {
        call.check_cancelled()?;
        let Some(input) = tx.inputs.get(index) else {
            continue;
        };
        let (point, sequence) = (input.previous_output, input.sequence);
        let problem = match coins.get(&point) {
            None => Some("Input not found or already spent"),
            Some(coin) => {
                let hash = coin.pubkey_hash;
                let is_signed = match key_for(&hash)? {
                    Some(key) => {
                        tx.inputs[index].script_sig = signed_script(&digests, index, &key);
                        true
                    }
                    None => is_signed(&tx, &digests, index, &hash),
                };
                (!is_signed)
                    .then_some("Unable to sign input, invalid stack size (possibly missing key)")
            }
        };
        if let (Some(problem), Some(input)) = (problem, tx.inputs.get(index)) {
            errors.push(json!({
                "txid": point.txid,
                "vout": point.vout,
                "witness": [],
                "scriptSig": hex::encode(input.script_sig.as_bytes()),
                "sequence": sequence,
                "error": problem,
            }));
        }
    }
    let mut response = json!({
        "hex": hex::encode(tx.to_bytes()),
        "complete": errors.is_empty(),
    });
    if !errors.is_empty() {
        response["errors"] = Value::Array(errors);
    }
    Ok(response)
}

fn signrawtransactionwithwallet(call: &Call<'_>) -> RpcResult {
    let tx = decode(call.args.required_text("hexstring")?)?;
    call.wallet()?
        .with(call.context, |open: &mut OpenWallet<'_>| {
            payments::check_unlocked(open)?;
            sign(call, tx, |hash| Ok(open.wallet.secret_key_for(hash)?))
        })
}

fn signrawtransactionwithkey(call: &Call<'_>) -> RpcResult {
    let tx = decode(call.args.required_text("hexstring")?)?;
    let mut keys = HashMap::new();
    for value in call.args.list("privkeys").unwrap_or_default() {
        let text = value.as_str().ok_or_else(|| {
            RpcError::new(code::TYPE_ERROR, "privkeys: each key must be a string")
        })?;
        let key = key_of(call, text)?;
        keys.insert(key.public_key().pubkey_hash(), key);
    }
    sign(call, tx, |hash| Ok(keys.get(hash).cloned()))
}

fn fundrawtransaction(call: &Call<'_>) -> RpcResult {
    let tx = decode_unfunded(call.args.required_text("hexstring")?)?;
    call.wallet()?.with(call.context, |open| {
        let (funded, fee, position) = fund(call, open, &tx, true)?;
        Ok(json!({
            "hex": hex::encode(funded.to_bytes()),
            "fee": amount(fee),
            "changepos": position,
        }))
    })
}

/// Maps insufficient funds to the generic wallet error, as Bitcoin Core's `FundTransaction` does.
pub(super) fn funding_error(error: RpcError, adds_inputs: bool) -> RpcError {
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
pub(super) fn fund(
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
    let fixed = payments::preselected_coins(open, &points)?;
    let mut request = SpendRequest {
        lock_time: tx.lock_time,
        fixed,
        add_inputs,
        ..SpendRequest::new(to, fees::requested_rate(call, Some(options))?)
    };
    apply_options(call, options, &mut request)?;
    let adds = request.add_inputs;
    let prepared = payments::prepare(call.context, open, request);
    let prepared = prepared.map_err(|error| funding_error(error, adds))?;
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
