//! Signing raw transactions with given keys.

use std::collections::HashMap;

use quarry_core::keys::{SecretKey, SighashCache, signed_script};
use quarry_core::primitives::{Amount, Coin, Encode, OutPoint, PubkeyHash, Script, Transaction};
use quarry_core::util::input::trim;
use quarry_wallet::service::spend;
use serde_json::{Value, json};

use crate::error::{RpcError, code};
use crate::json::raw_transaction::{check_size, decode, is_signed, outpoint};
use crate::results::{SignRawTransaction, SigningError};
use crate::schema::arguments::amount_of;
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

pub(crate) const PREVTXS: Param = optional(
    "prevtxs",
    Kind::List,
    "Previous outputs that are not in the chain, each as {\"txid\": \"hex\", \"vout\": n, \"scriptPubKey\": \"hex\", \"amount\": n}",
);

pub(crate) const SIGHASH_TYPE: Param = optional(
    "sighashtype",
    Kind::Text,
    "The signature hash type: only \"ALL\" and \"DEFAULT\" are supported",
);

pub(crate) const SIGN_RESULT: &str = "{\"hex\": \"hex\", \"complete\": true|false, \"errors\"?: [{\"txid\": \"hex\", \"vout\": n, \"witness\": [...], \"scriptSig\": \"hex\", \"sequence\": n, \"error\": \"str\"}, ...]} (object)";

pub(crate) const SIGNRAWTRANSACTIONWITHKEY: Method = Method {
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

pub(crate) fn key_of(call: &Call<'_>, text: &str) -> Result<SecretKey, RpcError> {
    SecretKey::from_wif(trim(text), call.context.spec().wif_version).map_err(|error| {
        let message = format!("Invalid private key: {error}");
        RpcError::new(code::INVALID_ADDRESS_OR_KEY, message)
    })
}

/// Rejects any `sighashtype` other than `SIGHASH_ALL`.
pub(crate) fn check_hash_type(call: &Call<'_>) -> Result<(), RpcError> {
    match call.args.text("sighashtype") {
        None | Some("ALL" | "DEFAULT") => Ok(()),
        Some(_) => Err(RpcError::invalid_parameter("Invalid sighashtype: only ALL is supported")),
    }
}

/// The coins that a transaction spends, from the chain, the mempool and `prevtxs`.
fn coins(call: &Call<'_>, tx: &Transaction) -> Result<HashMap<OutPoint, Coin>, RpcError> {
    let points: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
    let mut coins = spend::previous_coins(&call.wallet_context(), &points)?;
    for value in call.args.list("prevtxs").unwrap_or_default() {
        let fields = value
            .as_object()
            .ok_or_else(|| RpcError::wrong_type("prevtxs: each entry must be an object"))?;
        let needed = ["txid", "vout", "scriptPubKey"];
        if let Some(missing) = needed.iter().find(|name| !fields.contains_key(**name)) {
            let message = format!("Missing {missing}");
            return Err(RpcError::wrong_type(message));
        }
        let point = outpoint(fields)?;
        let script = fields.get("scriptPubKey").and_then(Value::as_str);
        let script = script.and_then(|text| hex::decode(text).ok()).map(Script::from);
        let hash = script.and_then(|script| script.as_p2pkh()).ok_or_else(|| {
            let message = "scriptPubKey must be a hex-encoded P2PKH script";
            RpcError::new(code::DESERIALIZATION_ERROR, message)
        })?;
        if coins.get(&point).is_some_and(|coin| coin.pubkey_hash != hash) {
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
pub(crate) fn sign(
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
            errors.push(SigningError {
                txid: point.txid,
                vout: point.vout,
                witness: Vec::new(),
                script_sig: hex::encode(input.script_sig.as_bytes()),
                sequence,
                error: problem.to_owned(),
            });
        }
    }
    Ok(json!(SignRawTransaction {
        hex: hex::encode(tx.to_bytes()),
        complete: errors.is_empty(),
        errors,
    }))
}

fn signrawtransactionwithkey(call: &Call<'_>) -> RpcResult {
    let tx = decode(call.args.required_text("hexstring")?)?;
    let mut keys = HashMap::new();
    for value in call.args.list("privkeys").unwrap_or_default() {
        let text = value
            .as_str()
            .ok_or_else(|| RpcError::wrong_type("privkeys: each key must be a string"))?;
        let key = key_of(call, text)?;
        keys.insert(key.public_key().pubkey_hash(), key);
    }
    sign(call, tx, |hash| Ok(keys.get(hash).cloned()))
}
