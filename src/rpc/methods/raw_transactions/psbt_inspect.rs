//! `decodepsbt` and `analyzepsbt`.

use quarry_core::primitives::{Amount, Encode, Transaction};
use quarry_wallet::psbt::version2::{
    HAS_SIGHASH_SINGLE, INPUTS_MODIFIABLE, OUTPUTS_MODIFIABLE, PsbtVersion,
};
use quarry_wallet::{FeeRate, InputState, Psbt, PsbtKey};
use serde_json::{Map, Value, json};

use super::psbt::{PSBT, psbt_argument, states};
use crate::json::amount::{amount, signed_amount};
use crate::json::core_types;
use crate::json::script_asm::asm;
use crate::schema::method::{Call, Method, RpcResult};

pub(crate) const DECODEPSBT: Method = Method {
    name: "decodepsbt",
    params: &[PSBT],
    description: "Decodes a base64-encoded PSBT.",
    result: "{\"tx\": {...}, \"global_xpubs\": [...], \"tx_version\"?: n, \"fallback_locktime\"?: n, \"input_count\"?: n, \"output_count\"?: n, \"inputs_modifiable\"?: true|false, \"outputs_modifiable\"?: true|false, \"has_sighash_single\"?: true|false, \"psbt_version\": n, \"proprietary\": [...], \"unknown\": {...}, \"inputs\": [{...}, ...], \"outputs\": [{...}, ...], \"fee\"?: n} (object)",
    run: decodepsbt,
};

pub(crate) const ANALYZEPSBT: Method = Method {
    name: "analyzepsbt",
    params: &[PSBT],
    description: "Returns the status of a PSBT and its inputs, and the next role that must process it.",
    result: "{\"inputs\": [{\"has_utxo\": true|false, \"is_final\": true|false, \"missing\"?: {...}, \"next\": \"str\"}, ...], \"estimated_vsize\"?: n, \"estimated_feerate\"?: n, \"fee\"?: n, \"next\": \"str\"} (object)",
    run: analyzepsbt,
};

fn shown_keys(keys: &[PsbtKey]) -> Value {
    let show = |key: &PsbtKey| {
        json!({
            "pubkey": hex::encode(&key.public),
            "master_fingerprint": hex::encode(key.origin.fingerprint),
            "path": format!("m/{}", key.origin.path_text()),
        })
    };
    keys.iter().map(show).collect()
}

fn decodepsbt(call: &Call<'_>) -> RpcResult {
    let psbt = psbt_argument(call)?;
    let version = call.context.spec().address_version;
    let show = |tx: &Transaction| json!(core_types::decoded(tx, version));
    let inputs = (0..psbt.transaction().inputs.len()).map(|at| {
        let input = psbt.input(at);
        let mut fields = Map::new();
        let mut put = |name: &str, value: Value| fields.insert(name.to_owned(), value);
        if let Some(previous) = &input.previous {
            put("non_witness_utxo", show(previous));
        }
        if !input.signatures.is_empty() {
            let signatures: Map<String, Value> = input
                .signatures
                .iter()
                .map(|(key, signature)| (hex::encode(key), json!(hex::encode(signature))))
                .collect();
            put("partial_signatures", Value::Object(signatures));
        }
        if let Some(kind) = &input.sighash {
            put("sighash", json!(kind.trim_start_matches("SIGHASH_")));
        }
        if !input.keys.is_empty() {
            put("bip32_derivs", shown_keys(&input.keys));
        }
        if let Some(script) = &input.final_script {
            let bytes = script.as_bytes();
            let asm = asm(bytes, true);
            put("final_scriptSig", json!({ "asm": asm, "hex": hex::encode(bytes) }));
        }
        Value::Object(fields)
    });
    let outputs = (0..psbt.transaction().outputs.len()).map(|at| {
        let keys = psbt.output_keys(at);
        if keys.is_empty() { json!({}) } else { json!({ "bip32_derivs": shown_keys(&keys) }) }
    });
    let mut response = json!({
        "tx": show(psbt.transaction()),
        "global_xpubs": [],
        "psbt_version": psbt.version() as u32,
        "proprietary": [],
        "unknown": {},
        "inputs": inputs.collect::<Vec<_>>(),
        "outputs": outputs.collect::<Vec<_>>(),
    });
    if let Some(fee) = psbt.fee() {
        response["fee"] = amount(fee);
    }
    if psbt.version() == PsbtVersion::V2 {
        put_version_2_fields(&mut response, &psbt, version);
    }
    Ok(response)
}

/// Adds the BIP370 fields to the result of `decodepsbt`.
fn put_version_2_fields(response: &mut Value, psbt: &Psbt, address_version: u8) {
    let put = |fields: &mut Value, name: &str, number: Option<u32>| {
        if let Some(number) = number {
            fields[name] = json!(number);
        }
    };
    let tx = psbt.transaction();
    response["tx_version"] = json!(tx.version.cast_unsigned());
    put(response, "fallback_locktime", psbt.fallback_lock_time());
    response["input_count"] = json!(tx.inputs.len());
    response["output_count"] = json!(tx.outputs.len());
    if let Some(flags) = psbt.modifiable() {
        response["inputs_modifiable"] = json!(flags & INPUTS_MODIFIABLE != 0);
        response["outputs_modifiable"] = json!(flags & OUTPUTS_MODIFIABLE != 0);
        response["has_sighash_single"] = json!(flags & HAS_SIGHASH_SINGLE != 0);
    }
    for (at, input) in tx.inputs.iter().enumerate() {
        let fields = &mut response["inputs"][at];
        fields["previous_txid"] = json!(input.previous_output.txid);
        fields["previous_vout"] = json!(input.previous_output.vout);
        if let Some(locks) = psbt.input_locks(at) {
            put(fields, "sequence", locks.sequence);
            put(fields, "time_locktime", locks.time);
            put(fields, "height_locktime", locks.height);
        }
    }
    for (at, output) in tx.outputs.iter().enumerate() {
        let fields = &mut response["outputs"][at];
        fields["amount"] = signed_amount(output.value.0.cast_signed().into());
        fields["script"] = json!(core_types::script_pubkey(&output.script_pubkey, address_version));
    }
}

/// The BIP174 role that must process an input next.
const fn next_role(state: InputState) -> &'static str {
    match state {
        InputState::NoCoin => "updater",
        InputState::Unsigned => "signer",
        InputState::Signed => "finalizer",
        InputState::Final => "extractor",
    }
}

fn analyzepsbt(call: &Call<'_>) -> RpcResult {
    let psbt = psbt_argument(call)?;
    let count = psbt.transaction().inputs.len();
    let states = states(call, &psbt)?;
    let inputs: Vec<Value> = (0..count)
        .zip(&states)
        .map(|(input, state)| {
            let mut fields = json!({
                "has_utxo": psbt.coin(input).is_some(),
                "is_final": *state == InputState::Final,
                "next": next_role(*state),
            });
            if let (InputState::Unsigned, Some((_, hash))) = (state, psbt.coin(input)) {
                fields["missing"] = json!({ "signatures": [hash.to_string()] });
            }
            fields
        })
        .collect();
    // The overall next role is that of the least complete input.
    let order = [InputState::NoCoin, InputState::Unsigned, InputState::Signed];
    let last = order.into_iter().find(|state| states.contains(state));
    let mut response = json!({
        "inputs": inputs,
        "next": next_role(last.unwrap_or(InputState::Final)),
    });
    if let Some(fee) = psbt.fee() {
        // A P2PKH scriptSig has at most 107 bytes: signature, sighash type, key and two push
        // opcodes.
        let size = match psbt.extract() {
            Some(tx) => tx.encoded_len(),
            None => psbt.transaction().encoded_len() + 107 * count,
        };
        let size = u64::try_from(size).unwrap_or(u64::MAX);
        let rate = rate_of(fee, size).units_per_kilobyte();
        let rate = Amount::from_units(rate);
        response["estimated_vsize"] = json!(size);
        response["estimated_feerate"] = amount(rate.unwrap_or(Amount::MAX));
        response["fee"] = amount(fee);
    }
    Ok(response)
}

/// The fee rate of paying `fee` for `bytes`, rounded down.
pub(crate) const fn rate_of(fee: Amount, bytes: u64) -> FeeRate {
    match fee.units().saturating_mul(1000).checked_div(bytes) {
        Some(rate) => FeeRate::per_kilobyte(rate),
        None => FeeRate::ZERO,
    }
}
