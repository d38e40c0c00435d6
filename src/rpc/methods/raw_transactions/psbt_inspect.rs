//! `decodepsbt` and `analyzepsbt`.

use std::collections::BTreeMap;

use quarry_core::primitives::{Amount, Encode};
use quarry_wallet::psbt::version2::{
    HAS_SIGHASH_SINGLE, INPUTS_MODIFIABLE, OUTPUTS_MODIFIABLE, PsbtVersion,
};
use quarry_wallet::psbt::{Extensions, ProprietaryField};
use quarry_wallet::{FeeRate, InputState, Psbt, PsbtKey};

use super::psbt::{PSBT, input_states, psbt_argument};
use crate::json::amount::capped_amount;
use crate::json::core_types;
use crate::json::script_asm::script_sig_asm;
use crate::results::{
    AnalyzePsbt, AnalyzedPsbtInput, Bip32Derivation, DecimalAmount, DecodePsbt, DecodedPsbtInput,
    DecodedPsbtOutput, MissingSignatures, OrderedMap, ProprietaryEntry, PsbtExtensions,
    PsbtGlobalsV2, PsbtRole, PsbtXpub, ScriptSig, SignedAmount,
};
use crate::schema::method::{Call, Method, RpcResult};

/// Maximum size of a P2PKH scriptSig: signature, sighash type, key and two push opcodes.
const MAX_SCRIPT_SIG_BYTES: usize = 107;

pub(crate) const DECODEPSBT: Method<DecodePsbt> = Method {
    name: "decodepsbt",
    params: &[PSBT],
    description: "Decodes a base64-encoded PSBT.",
    run: decodepsbt,
};

pub(crate) const ANALYZEPSBT: Method<AnalyzePsbt> = Method {
    name: "analyzepsbt",
    params: &[PSBT],
    description: "Returns the status of a PSBT and its inputs, and the next role that must process \
        it.",
    run: analyzepsbt,
};

/// The `bip32_derivs` array of an input or output, or `None` if it has no keys.
fn describe_keys(keys: &[PsbtKey]) -> Option<Vec<Bip32Derivation>> {
    let describe = |key: &PsbtKey| Bip32Derivation {
        pubkey: hex::encode(&key.public),
        master_fingerprint: hex::encode(key.origin.fingerprint),
        path: path_from_master(&key.origin.path_text()),
    };
    (!keys.is_empty()).then(|| keys.iter().map(describe).collect())
}

/// Prefixes a derivation path such as `44h/1h/0h` with the master key, whose own path is empty.
fn path_from_master(path: &str) -> String {
    if path.is_empty() { "m".to_owned() } else { format!("m/{path}") }
}

fn describe_xpubs(psbt: &Psbt) -> Vec<PsbtXpub> {
    let entries = psbt.global_xpubs().into_iter().map(|(xpub, origin)| PsbtXpub {
        xpub,
        master_fingerprint: hex::encode(origin.fingerprint),
        path: path_from_master(&origin.path_text()),
    });
    entries.collect()
}

fn describe_extensions(extensions: &Extensions) -> PsbtExtensions {
    let describe = |field: &ProprietaryField| ProprietaryEntry {
        identifier: hex::encode(&field.identifier),
        subtype: field.subtype,
        key: hex::encode(&field.key),
        value: hex::encode(&field.value),
    };
    let proprietary: Vec<ProprietaryEntry> = extensions.proprietary.iter().map(describe).collect();
    let unknown: BTreeMap<String, String> = extensions
        .unknown
        .iter()
        .map(|(key, value)| (hex::encode(key), hex::encode(value)))
        .collect();
    PsbtExtensions {
        proprietary: (!proprietary.is_empty()).then_some(proprietary),
        unknown: (!unknown.is_empty()).then_some(unknown),
    }
}

fn decodepsbt(call: &Call<'_>) -> RpcResult<DecodePsbt> {
    let psbt = psbt_argument(call)?;
    let tx = psbt.transaction();
    let address_version = call.context.spec().address_version;
    let inputs = (0..tx.inputs.len()).map(|index| describe_input(&psbt, index, address_version));
    let outputs = (0..tx.outputs.len()).map(|index| describe_output(&psbt, index, address_version));
    let extensions = describe_extensions(&psbt.global_extensions());
    Ok(DecodePsbt {
        tx: core_types::decoded(tx, address_version),
        global_xpubs: describe_xpubs(&psbt),
        psbt_version: psbt.version() as u32,
        proprietary: extensions.proprietary.unwrap_or_default(),
        unknown: extensions.unknown.unwrap_or_default(),
        inputs: inputs.collect(),
        outputs: outputs.collect(),
        fee: psbt.fee().map(DecimalAmount),
        version_2: version_2_globals(&psbt),
    })
}

fn describe_input(psbt: &Psbt, index: usize, address_version: u8) -> DecodedPsbtInput {
    let input = psbt.input(index);
    let signatures: OrderedMap<String, String> = input
        .signatures
        .iter()
        .map(|(key, signature)| (hex::encode(key), hex::encode(signature)))
        .collect();
    let final_script_sig = input.final_script.map(|script| ScriptSig {
        asm: script_sig_asm(script.as_bytes()),
        hex: hex::encode(script.as_bytes()),
    });
    let is_version_2 = psbt.version() == PsbtVersion::V2;
    let outpoint = is_version_2.then_some(psbt.transaction().inputs[index].previous_output);
    let locks = if is_version_2 { psbt.input_locks(index) } else { None };
    DecodedPsbtInput {
        non_witness_utxo: input.previous.map(|tx| core_types::decoded(&tx, address_version)),
        partial_signatures: (!input.signatures.is_empty()).then_some(signatures),
        sighash: input.sighash.map(|kind| kind.trim_start_matches("SIGHASH_").to_owned()),
        bip32_derivs: describe_keys(&input.keys),
        final_script_sig,
        previous_txid: outpoint.map(|outpoint| outpoint.txid),
        previous_vout: outpoint.map(|outpoint| outpoint.vout),
        sequence: locks.and_then(|locks| locks.sequence),
        time_locktime: locks.and_then(|locks| locks.time),
        height_locktime: locks.and_then(|locks| locks.height),
        extensions: describe_extensions(&psbt.input_extensions(index)),
    }
}

fn describe_output(psbt: &Psbt, index: usize, address_version: u8) -> DecodedPsbtOutput {
    let bip32_derivs = describe_keys(&psbt.output_keys(index));
    let extensions = describe_extensions(&psbt.output_extensions(index));
    if psbt.version() != PsbtVersion::V2 {
        return DecodedPsbtOutput { bip32_derivs, amount: None, script: None, extensions };
    }
    let output = &psbt.transaction().outputs[index];
    DecodedPsbtOutput {
        bip32_derivs,
        // BIP370 stores the amount as a signed 64-bit integer.
        amount: Some(SignedAmount::from_satoshis(output.value.0.cast_signed().into())),
        script: Some(core_types::script_pubkey(&output.script_pubkey, address_version)),
        extensions,
    }
}

/// The global fields of BIP370. A version 0 PSBT has none of them.
fn version_2_globals(psbt: &Psbt) -> PsbtGlobalsV2 {
    if psbt.version() != PsbtVersion::V2 {
        return PsbtGlobalsV2::default();
    }
    let tx = psbt.transaction();
    let has_flag = |flag: u8| psbt.modifiable().map(|flags| flags & flag != 0);
    PsbtGlobalsV2 {
        tx_version: Some(tx.version.cast_unsigned()),
        fallback_locktime: psbt.fallback_lock_time(),
        input_count: Some(tx.inputs.len()),
        output_count: Some(tx.outputs.len()),
        inputs_modifiable: has_flag(INPUTS_MODIFIABLE),
        outputs_modifiable: has_flag(OUTPUTS_MODIFIABLE),
        has_sighash_single: has_flag(HAS_SIGHASH_SINGLE),
    }
}

/// The BIP174 role that must process an input next.
const fn next_role(state: InputState) -> PsbtRole {
    match state {
        InputState::NoCoin => PsbtRole::Updater,
        InputState::Unsigned => PsbtRole::Signer,
        InputState::Signed => PsbtRole::Finalizer,
        InputState::Final => PsbtRole::Extractor,
    }
}

fn analyzepsbt(call: &Call<'_>) -> RpcResult<AnalyzePsbt> {
    let psbt = psbt_argument(call)?;
    let states = input_states(call, &psbt)?;
    let inputs = states
        .iter()
        .enumerate()
        .map(|(index, state)| analyze_input(&psbt, index, *state))
        .collect();
    // The overall next role is that of the least complete input.
    let least_complete = [InputState::NoCoin, InputState::Unsigned, InputState::Signed]
        .into_iter()
        .find(|state| states.contains(state))
        .unwrap_or(InputState::Final);

    let fee = psbt.fee();
    let size = fee.is_some().then(|| estimated_size(&psbt));
    let rate = fee.zip(size).map(|(fee, size)| rate_of(fee, size).units_per_kilobyte());
    Ok(AnalyzePsbt {
        inputs,
        next: next_role(least_complete),
        estimated_vsize: size,
        estimated_feerate: rate.map(capped_amount).map(DecimalAmount),
        fee: fee.map(DecimalAmount),
    })
}

fn analyze_input(psbt: &Psbt, index: usize, state: InputState) -> AnalyzedPsbtInput {
    let coin = psbt.coin(index);
    let unsigned_coin = coin.filter(|_| state == InputState::Unsigned);
    AnalyzedPsbtInput {
        has_utxo: coin.is_some(),
        is_final: state == InputState::Final,
        next: next_role(state),
        missing: unsigned_coin
            .map(|(_, hash)| MissingSignatures { signatures: vec![hash.to_string()] }),
    }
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
