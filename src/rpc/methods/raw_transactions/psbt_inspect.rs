//! `decodepsbt` and `analyzepsbt`.

use quarry_core::primitives::{Amount, Encode};
use quarry_wallet::psbt::PsbtInput;
use quarry_wallet::psbt::version2::{
    HAS_SIGHASH_SINGLE, INPUTS_MODIFIABLE, OUTPUTS_MODIFIABLE, PsbtVersion,
};
use quarry_wallet::{FeeRate, InputState, Psbt, PsbtKey};
use serde_json::{Map, Value, json};

use super::psbt::{PSBT, input_states, psbt_argument};
use crate::json::amount::{amount, capped_amount, signed_amount};
use crate::json::core_types;
use crate::json::script_asm::script_sig_asm;
use crate::schema::method::{Call, Method, RpcResult};

/// Maximum size of a P2PKH scriptSig: signature, sighash type, key and two push opcodes.
const MAX_SCRIPT_SIG_BYTES: usize = 107;

pub(crate) const DECODEPSBT: Method = Method {
    name: "decodepsbt",
    params: &[PSBT],
    description: "Decodes a base64-encoded PSBT.",
    result: "{\"tx\": {...}, \"global_xpubs\": [...], \"tx_version\"?: n, \
        \"fallback_locktime\"?: n, \"input_count\"?: n, \"output_count\"?: n, \
        \"inputs_modifiable\"?: true|false, \"outputs_modifiable\"?: true|false, \
        \"has_sighash_single\"?: true|false, \"psbt_version\": n, \"proprietary\": [...], \
        \"unknown\": {...}, \"inputs\": [{...}, ...], \"outputs\": [{...}, ...], \"fee\"?: n} \
        (object)",
    run: decodepsbt,
};

pub(crate) const ANALYZEPSBT: Method = Method {
    name: "analyzepsbt",
    params: &[PSBT],
    description: "Returns the status of a PSBT and its inputs, and the next role that must process \
        it.",
    result: "{\"inputs\": [{\"has_utxo\": true|false, \"is_final\": true|false, \
        \"missing\"?: {...}, \"next\": \"str\"}, ...], \"estimated_vsize\"?: n, \
        \"estimated_feerate\"?: n, \"fee\"?: n, \"next\": \"str\"} (object)",
    run: analyzepsbt,
};

/// The `bip32_derivs` array of an input or output.
fn describe_keys(keys: &[PsbtKey]) -> Value {
    let describe = |key: &PsbtKey| {
        json!({
            "pubkey": hex::encode(&key.public),
            "master_fingerprint": hex::encode(key.origin.fingerprint),
            "path": format!("m/{}", key.origin.path_text()),
        })
    };
    keys.iter().map(describe).collect()
}

fn decodepsbt(call: &Call<'_>) -> RpcResult {
    let psbt = psbt_argument(call)?;
    let tx = psbt.transaction();
    let address_version = call.context.spec().address_version;
    let inputs: Vec<Value> = (0..tx.inputs.len())
        .map(|index| describe_input(&psbt.input(index), address_version))
        .collect();
    let outputs: Vec<Value> =
        (0..tx.outputs.len()).map(|index| describe_output(&psbt.output_keys(index))).collect();

    let mut response = json!({
        "tx": core_types::decoded(tx, address_version),
        "global_xpubs": [],
        "psbt_version": psbt.version() as u32,
        "proprietary": [],
        "unknown": {},
        "inputs": inputs,
        "outputs": outputs,
    });
    if let Some(fee) = psbt.fee() {
        response["fee"] = amount(fee);
    }
    if psbt.version() == PsbtVersion::V2 {
        put_version_2_fields(&mut response, &psbt, address_version);
    }
    Ok(response)
}

fn describe_input(input: &PsbtInput, address_version: u8) -> Value {
    let mut fields = json!({});
    if let Some(previous) = &input.previous {
        fields["non_witness_utxo"] = json!(core_types::decoded(previous, address_version));
    }
    if !input.signatures.is_empty() {
        let signatures: Map<String, Value> = input
            .signatures
            .iter()
            .map(|(key, signature)| (hex::encode(key), json!(hex::encode(signature))))
            .collect();
        fields["partial_signatures"] = Value::Object(signatures);
    }
    if let Some(kind) = &input.sighash {
        fields["sighash"] = json!(kind.trim_start_matches("SIGHASH_"));
    }
    if !input.keys.is_empty() {
        fields["bip32_derivs"] = describe_keys(&input.keys);
    }
    if let Some(script) = &input.final_script {
        let bytes = script.as_bytes();
        fields["final_scriptSig"] =
            json!({ "asm": script_sig_asm(bytes), "hex": hex::encode(bytes) });
    }
    fields
}

fn describe_output(keys: &[PsbtKey]) -> Value {
    if keys.is_empty() { json!({}) } else { json!({ "bip32_derivs": describe_keys(keys) }) }
}

/// Adds the BIP370 fields to the result of `decodepsbt`.
fn put_version_2_fields(response: &mut Value, psbt: &Psbt, address_version: u8) {
    let put_if_set = |fields: &mut Value, name: &str, number: Option<u32>| {
        if let Some(number) = number {
            fields[name] = json!(number);
        }
    };
    let tx = psbt.transaction();
    response["tx_version"] = json!(tx.version.cast_unsigned());
    put_if_set(response, "fallback_locktime", psbt.fallback_lock_time());
    response["input_count"] = json!(tx.inputs.len());
    response["output_count"] = json!(tx.outputs.len());
    if let Some(flags) = psbt.modifiable() {
        response["inputs_modifiable"] = json!(flags & INPUTS_MODIFIABLE != 0);
        response["outputs_modifiable"] = json!(flags & OUTPUTS_MODIFIABLE != 0);
        response["has_sighash_single"] = json!(flags & HAS_SIGHASH_SINGLE != 0);
    }
    for (index, input) in tx.inputs.iter().enumerate() {
        let fields = &mut response["inputs"][index];
        fields["previous_txid"] = json!(input.previous_output.txid);
        fields["previous_vout"] = json!(input.previous_output.vout);
        if let Some(locks) = psbt.input_locks(index) {
            put_if_set(fields, "sequence", locks.sequence);
            put_if_set(fields, "time_locktime", locks.time);
            put_if_set(fields, "height_locktime", locks.height);
        }
    }
    for (index, output) in tx.outputs.iter().enumerate() {
        let fields = &mut response["outputs"][index];
        // BIP370 stores the amount as a signed 64-bit integer.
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
    let states = input_states(call, &psbt)?;
    let inputs: Vec<Value> = states
        .iter()
        .enumerate()
        .map(|(index, state)| analyze_input(&psbt, index, *state))
        .collect();
    // The overall next role is that of the least complete input.
    let least_complete = [InputState::NoCoin, InputState::Unsigned, InputState::Signed]
        .into_iter()
        .find(|state| states.contains(state))
        .unwrap_or(InputState::Final);

    let mut response = json!({ "inputs": inputs, "next": next_role(least_complete) });
    if let Some(fee) = psbt.fee() {
        let size = estimated_size(&psbt);
        let rate = rate_of(fee, size).units_per_kilobyte();
        response["estimated_vsize"] = json!(size);
        response["estimated_feerate"] = amount(capped_amount(rate));
        response["fee"] = amount(fee);
    }
    Ok(response)
}

fn analyze_input(psbt: &Psbt, index: usize, state: InputState) -> Value {
    let coin = psbt.coin(index);
    let mut fields = json!({
        "has_utxo": coin.is_some(),
        "is_final": state == InputState::Final,
        "next": next_role(state),
    });
    if state == InputState::Unsigned
        && let Some((_, hash)) = coin
    {
        fields["missing"] = json!({ "signatures": [hash.to_string()] });
    }
    fields
}

/// The size of the signed transaction: exact if the PSBT is complete, and otherwise an upper bound.
fn estimated_size(psbt: &Psbt) -> u64 {
    let unsigned = psbt.transaction();
    let size = match psbt.extract() {
        Some(signed) => signed.encoded_len(),
        None => unsigned.encoded_len() + MAX_SCRIPT_SIG_BYTES * unsigned.inputs.len(),
    };
    u64::try_from(size).unwrap_or(u64::MAX)
}

/// The fee rate of paying `fee` for `bytes`, rounded down.
const fn rate_of(fee: Amount, bytes: u64) -> FeeRate {
    match fee.units().saturating_mul(1000).checked_div(bytes) {
        Some(rate) => FeeRate::per_kilobyte(rate),
        None => FeeRate::ZERO,
    }
}
