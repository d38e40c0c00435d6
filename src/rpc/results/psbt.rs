//! Results of the methods that sign, finalize or inspect a PSBT.

use std::collections::BTreeMap;

use quarry_core::primitives::Txid;
use schemars::JsonSchema;
use serde::Serialize;

use crate::results::{
    DecimalAmount, DecodedTransaction, OrderedMap, ScriptPubKey, ScriptSig, SignedAmount,
};

/// The updated PSBT.
// The result of `walletprocesspsbt` and `descriptorprocesspsbt`.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ProcessPsbt {
    /// The PSBT, in Base64.
    pub(crate) psbt: String,
    /// Whether every input is finalized. Signed inputs are not enough.
    pub(crate) complete: bool,
    /// The signed transaction, in hex. Present if the PSBT is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
}

/// The signed transaction, or else the PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FinalizePsbt {
    /// The PSBT, in Base64. Present if it is incomplete, or if `extract` is false.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) psbt: Option<String>,
    /// The signed transaction, in hex. Present if the PSBT is complete and `extract` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hex: Option<String>,
    /// Whether every input is finalized.
    pub(crate) complete: bool,
}

/// The fields of the PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DecodePsbt {
    /// The unsigned transaction.
    pub(crate) tx: DecodedTransaction,
    /// The extended public keys from which the keys of the inputs and outputs may derive.
    pub(crate) global_xpubs: Vec<PsbtXpub>,
    /// The PSBT version: 0 (BIP174) or 2 (BIP370).
    pub(crate) psbt_version: u32,
    /// The global proprietary fields.
    pub(crate) proprietary: Vec<ProprietaryEntry>,
    /// The values of the global fields of an unknown type, by key. Both are in hex.
    pub(crate) unknown: BTreeMap<String, String>,
    /// The fields of each input.
    pub(crate) inputs: Vec<DecodedPsbtInput>,
    /// The fields of each output.
    pub(crate) outputs: Vec<DecodedPsbtOutput>,
    /// The fee, in coins. Present if the values of all inputs are known and cover the outputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fee: Option<DecimalAmount>,
    #[serde(flatten)]
    pub(crate) version_2: PsbtGlobalsV2,
}

/// The global fields that only a version 2 PSBT has.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct PsbtGlobalsV2 {
    /// The transaction version. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tx_version: Option<u32>,
    /// The lock time that applies if no input requires one. Present if a version 2 PSBT sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fallback_locktime: Option<u32>,
    /// The number of inputs. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) input_count: Option<usize>,
    /// The number of outputs. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) output_count: Option<usize>,
    /// Whether inputs may be added or removed. Present if a version 2 PSBT has modifiable flags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) inputs_modifiable: Option<bool>,
    /// Whether outputs may be added or removed. Present if a version 2 PSBT has modifiable flags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) outputs_modifiable: Option<bool>,
    /// Whether the PSBT declares a `SIGHASH_SINGLE` signature. Present if a version 2 PSBT has
    /// modifiable flags.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) has_sighash_single: Option<bool>,
}

/// An input of a PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DecodedPsbtInput {
    /// The transaction whose output the input spends. Present if the PSBT contains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) non_witness_utxo: Option<DecodedTransaction>,
    /// The signature of each public key, both in hex. Present if the input has partial signatures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) partial_signatures: Option<OrderedMap<String, String>>,
    /// The signature hash type that signers must use, such as "ALL". Present if the input sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sighash: Option<String>,
    /// The BIP32 derivations of the input's keys. Present if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bip32_derivs: Option<Vec<Bip32Derivation>>,
    /// The final input script. Present if the input is finalized.
    #[serde(rename = "final_scriptSig", skip_serializing_if = "Option::is_none")]
    pub(crate) final_script_sig: Option<ScriptSig>,
    /// The id of the transaction whose output the input spends. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous_txid: Option<Txid>,
    /// The index of the spent output. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous_vout: Option<u32>,
    /// The input's sequence number. Present if a version 2 PSBT sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sequence: Option<u32>,
    /// The lowest lock time that the input requires, as a Unix time. Present if a version 2 PSBT
    /// sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) time_locktime: Option<u32>,
    /// The lowest lock time that the input requires, as a block height. Present if a version 2 PSBT
    /// sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) height_locktime: Option<u32>,
    #[serde(flatten)]
    pub(crate) extensions: PsbtExtensions,
}

/// An output of a PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DecodedPsbtOutput {
    /// The BIP32 derivations of the output's keys. Present if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bip32_derivs: Option<Vec<Bip32Derivation>>,
    /// The output's value, in coins. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) amount: Option<SignedAmount>,
    /// The output's script. Present in a version 2 PSBT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) script: Option<ScriptPubKey>,
    #[serde(flatten)]
    pub(crate) extensions: PsbtExtensions,
}

/// The fields that other programs have added to an input or an output.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PsbtExtensions {
    /// The proprietary fields. Present if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) proprietary: Option<Vec<ProprietaryEntry>>,
    /// The values of the fields of an unknown type, by key. Both are in hex. Present if there are
    /// any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unknown: Option<BTreeMap<String, String>>,
}

/// A proprietary field of a PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ProprietaryEntry {
    /// The identifier of the program that defines the field, in hex.
    pub(crate) identifier: String,
    /// The type of the field within that program.
    pub(crate) subtype: u8,
    /// The whole key, in hex.
    pub(crate) key: String,
    /// The value, in hex.
    pub(crate) value: String,
}

/// An extended public key and its BIP32 derivation.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PsbtXpub {
    /// The extended public key, in Base58.
    pub(crate) xpub: String,
    /// The fingerprint of the master key, in hex.
    pub(crate) master_fingerprint: String,
    /// The derivation path from the master key, starting with "m".
    pub(crate) path: String,
}

/// A public key and its BIP32 derivation.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Bip32Derivation {
    /// The public key, in hex.
    pub(crate) pubkey: String,
    /// The fingerprint of the master key, in hex.
    pub(crate) master_fingerprint: String,
    /// The derivation path from the master key, starting with "m".
    pub(crate) path: String,
}

/// The status of the PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct AnalyzePsbt {
    /// The status of each input.
    pub(crate) inputs: Vec<AnalyzedPsbtInput>,
    /// The role that must process the PSBT next, which is that of its least complete input.
    pub(crate) next: PsbtRole,
    /// The size of the signed transaction, in bytes: exact if the PSBT is complete, and otherwise
    /// an estimate. Present if the fee is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) estimated_vsize: Option<u64>,
    /// The fee rate of the signed transaction at its estimated size, in coins/kvB. Present if the
    /// fee is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) estimated_feerate: Option<DecimalAmount>,
    /// The fee, in coins. Present if the values of all inputs are known and cover the outputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fee: Option<DecimalAmount>,
}

/// The status of an input of a PSBT.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct AnalyzedPsbtInput {
    /// Whether the PSBT contains the P2PKH output that the input spends.
    pub(crate) has_utxo: bool,
    /// Whether the input is finalized.
    pub(crate) is_final: bool,
    /// The role that must process the input next.
    pub(crate) next: PsbtRole,
    /// What the input lacks. Present if the next role is the signer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) missing: Option<MissingSignatures>,
}

/// What an unsigned input of a PSBT lacks.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct MissingSignatures {
    /// The hashes of the public keys whose signatures are missing, in hex.
    pub(crate) signatures: Vec<String>,
}

/// A BIP174 role.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum PsbtRole {
    /// The previous transaction is missing, or the spent output is not P2PKH.
    Updater,
    /// A valid signature is missing.
    Signer,
    /// Signing is done, but a final input script is missing.
    Finalizer,
    /// Nothing is missing.
    Extractor,
}
