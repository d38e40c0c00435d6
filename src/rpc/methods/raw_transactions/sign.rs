//! Signing raw transactions with given keys.

use std::collections::HashMap;

use quarry_core::keys::{SecretKey, SighashCache, signed_script};
use quarry_core::primitives::{
    Amount, Coin, Encode, OutPoint, PubkeyHash, Script, Transaction, TxIn,
};
use quarry_core::util::input::trim;
use quarry_wallet::service::spend;
use serde_json::Value;

use crate::error::{RpcError, code};
use crate::json::raw_transaction::{check_size, decode, is_signed, outpoint};
use crate::results::{SignRawTransaction, SigningError};
use crate::schema::arguments::amount_of;
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

pub(crate) const PREVTXS: Param = optional(
    "prevtxs",
    Kind::List,
    "Previous outputs that are not in the chain, each as {\"txid\": \"hex\", \"vout\": n, \
     \"scriptPubKey\": \"hex\", \"amount\": n}",
);

pub(crate) const SIGHASH_TYPE: Param = optional(
    "sighashtype",
    Kind::Text,
    "The signature hash type: only \"ALL\" and \"DEFAULT\" are supported",
)
.with_default(DefaultValue::Text("ALL"));

pub(crate) const SIGNRAWTRANSACTIONWITHKEY: Method<SignRawTransaction> = Method {
    name: "signrawtransactionwithkey",
    params: &[
        required("hexstring", Kind::Text, "The hex-encoded transaction"),
        required("privkeys", Kind::List, "The private keys in WIF"),
        PREVTXS,
        SIGHASH_TYPE,
    ],
    description: "Signs the inputs of a raw transaction with the given private keys.",
    run: signrawtransactionwithkey,
};

/// Parses a private key in this network's WIF encoding.
pub(crate) fn parse_private_key(call: &Call<'_>, text: &str) -> Result<SecretKey, RpcError> {
    SecretKey::from_wif(trim(text), call.context.spec().wif_version).map_err(|error| {
        let message = format!("Invalid private key: {error}");
        RpcError::new(code::INVALID_ADDRESS_OR_KEY, message)
    })
}

/// Rejects any `sighashtype` other than `SIGHASH_ALL`.
pub(crate) fn check_hash_type(call: &Call<'_>) -> Result<(), RpcError> {
    match call.args.text_or_default(SIGHASH_TYPE.name)? {
        "ALL" | "DEFAULT" => Ok(()),
        _ => Err(RpcError::invalid_parameter("Invalid sighashtype: only ALL is supported")),
    }
}

/// The coins that a transaction spends, from the chain, the mempool and `prevtxs`.
fn spent_coins(call: &Call<'_>, tx: &Transaction) -> Result<HashMap<OutPoint, Coin>, RpcError> {
    let outpoints: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
    let mut coins = spend::previous_coins(&call.wallet_context(), &outpoints)?;
    for entry in call.args.list("prevtxs").unwrap_or_default() {
        add_prevtx(&mut coins, entry)?;
    }
    Ok(coins)
}

/// Adds the coin of one `prevtxs` entry, unless its outpoint is already known.
fn add_prevtx(coins: &mut HashMap<OutPoint, Coin>, entry: &Value) -> Result<(), RpcError> {
    let fields = entry
        .as_object()
        .ok_or_else(|| RpcError::wrong_type("prevtxs: each entry must be an object"))?;
    for name in ["txid", "vout", "scriptPubKey"] {
        if !fields.contains_key(name) {
            return Err(RpcError::wrong_type(format!("Missing {name}")));
        }
    }

    let outpoint = outpoint(entry)?;
    let pubkey_hash = parse_p2pkh_script(&entry["scriptPubKey"]).ok_or_else(|| {
        let message = "scriptPubKey must be a hex-encoded P2PKH script";
        RpcError::new(code::DESERIALIZATION_ERROR, message)
    })?;
    if coins.get(&outpoint).is_some_and(|coin| coin.pubkey_hash != pubkey_hash) {
        let message = "Previous output scriptPubKey mismatch";
        return Err(RpcError::new(code::DESERIALIZATION_ERROR, message));
    }
    let value = match fields.get("amount") {
        Some(value) => amount_of("amount", value)?,
        // Legacy signature hashes do not commit to the amount.
        None => Amount::ZERO,
    };
    // Signing uses neither the height nor the coinbase flag, so these are placeholders.
    coins.entry(outpoint).or_insert(Coin { value, pubkey_hash, height: 0, is_coinbase: false });
    Ok(())
}

fn parse_p2pkh_script(script_hex: &Value) -> Option<PubkeyHash> {
    let bytes = hex::decode(script_hex.as_str()?).ok()?;
    Script::from(bytes).as_p2pkh()
}

/// Signs every input for which `key_for` returns a key. The result's `errors` lists each input that
/// still lacks a valid signature. Also reads the call's `prevtxs` and `sighashtype` arguments.
pub(crate) fn sign(
    call: &Call<'_>,
    mut tx: Transaction,
    key_for: impl Fn(&PubkeyHash) -> Result<Option<SecretKey>, RpcError>,
) -> RpcResult<SignRawTransaction> {
    check_hash_type(call)?;
    check_size(&tx, call.context.spec())?;
    let coins = spent_coins(call, &tx)?;

    // The signature hash excludes scriptSigs, so the cache stays valid while signing.
    let digests = SighashCache::new(&tx);
    let mut errors = Vec::new();
    for index in 0..tx.inputs.len() {
        call.check_cancelled()?;
        let input = &tx.inputs[index];
        let Some(coin) = coins.get(&input.previous_output) else {
            errors.push(signing_error(input, "Input not found or already spent"));
            continue;
        };
        if let Some(key) = key_for(&coin.pubkey_hash)? {
            tx.inputs[index].script_sig = signed_script(&digests, index, &key);
        } else if !is_signed(&tx, &digests, index, &coin.pubkey_hash) {
            let message = "Unable to sign input, invalid stack size (possibly missing key)";
            errors.push(signing_error(input, message));
        }
    }

    Ok(SignRawTransaction { hex: hex::encode(tx.to_bytes()), complete: errors.is_empty(), errors })
}

fn signing_error(input: &TxIn, message: &str) -> SigningError {
    SigningError {
        txid: input.previous_output.txid,
        vout: input.previous_output.vout,
        witness: Vec::new(),
        script_sig: hex::encode(input.script_sig.as_bytes()),
        sequence: input.sequence,
        error: message.to_owned(),
    }
}

fn signrawtransactionwithkey(call: &Call<'_>) -> RpcResult<SignRawTransaction> {
    let tx = decode(call.args.required_text("hexstring")?)?;
    let mut keys = HashMap::new();
    for value in call.args.list("privkeys").unwrap_or_default() {
        let text = value
            .as_str()
            .ok_or_else(|| RpcError::wrong_type("privkeys: each key must be a string"))?;
        let key = parse_private_key(call, text)?;
        keys.insert(key.public_key().pubkey_hash(), key);
    }
    sign(call, tx, |hash| Ok(keys.get(hash).cloned()))
}
