//! Updating and signing PSBTs from descriptors, without a wallet.

use std::collections::{HashMap, HashSet};

use quarry_core::keys::SecretKey;
use quarry_core::primitives::PubkeyHash;
use quarry_wallet::{DerivedKey, Psbt};

use super::psbt::{PSBT, fill_previous, finalize_all, psbt_argument, signing_result};
use super::sign::{SIGHASH_TYPE, check_hash_type};
use crate::error::RpcError;
use crate::json::scan_objects::{self, ScanObject, derive_hashes};
use crate::results::{ProcessPsbt, PsbtBase64};
use crate::schema::method::{Call, DefaultValue, Kind, Method, RpcResult, optional, required};

pub(crate) const DESCRIPTORPROCESSPSBT: Method<ProcessPsbt> = Method {
    name: "descriptorprocesspsbt",
    params: &[
        PSBT,
        required(
            "descriptors",
            Kind::List,
            "Up to 100 descriptors or objects {\"desc\": \"str\", \"range\": n or [n, n]}, each \
             with up to 20000 indexes. Descriptors with private keys sign",
        ),
        SIGHASH_TYPE,
        optional(
            "bip32derivs",
            Kind::Boolean,
            "Include BIP32 derivation paths for inputs and outputs",
        )
        .with_default(DefaultValue::Boolean(true)),
        optional("finalize", Kind::Boolean, "Finalize signed inputs")
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Updates a PSBT from the chain, the mempool and the given descriptors, and signs \
        it with their private keys. The keys are not stored.",
    run: descriptorprocesspsbt,
};

pub(crate) const UTXOUPDATEPSBT: Method<PsbtBase64> = Method {
    name: "utxoupdatepsbt",
    params: &[
        PSBT,
        optional(
            "descriptors",
            Kind::List,
            "Up to 100 descriptors or objects {\"desc\": \"str\", \"range\": n or [n, n]}, each \
             with up to 20000 indexes",
        ),
    ],
    description: "Updates a PSBT with previous transactions from the chain and the mempool, and \
        with derivation paths from the given descriptors.",
    run: utxoupdatepsbt,
};

/// What the descriptors add to a PSBT.
#[derive(Clone, Copy)]
struct Additions {
    /// Whether to add each key's master fingerprint and BIP32 derivation path.
    key_origins: bool,
    /// Whether to sign with the descriptors that have private keys.
    signatures: bool,
}

fn descriptorprocesspsbt(call: &Call<'_>) -> RpcResult<ProcessPsbt> {
    let mut psbt = psbt_argument(call)?;
    check_hash_type(call)?;
    let key_origins = call.args.boolean_or_default("bip32derivs")?;
    let finalize = call.args.boolean_or_default("finalize")?;
    apply_descriptors(call, &mut psbt, Additions { key_origins, signatures: true })?;
    if finalize {
        finalize_all(call, &mut psbt)?;
    }
    Ok(signing_result(&psbt))
}

fn utxoupdatepsbt(call: &Call<'_>) -> RpcResult<PsbtBase64> {
    let mut psbt = psbt_argument(call)?;
    apply_descriptors(call, &mut psbt, Additions { key_origins: true, signatures: false })?;
    Ok(PsbtBase64(psbt.to_text()))
}

/// Adds the previous transactions to a PSBT, and then the `additions` of the call's descriptors.
fn apply_descriptors(
    call: &Call<'_>,
    psbt: &mut Psbt,
    additions: Additions,
) -> Result<(), RpcError> {
    let objects = call.args.list("descriptors").unwrap_or_default();
    scan_objects::check_count(objects)?;
    fill_previous(call, psbt)?;

    let uses_by_key = uses_by_key(psbt);
    // Descriptors may share keys. Signing every input again for each duplicate could take minutes.
    let mut signed = HashSet::new();
    for object in objects {
        call.check_cancelled()?;
        let ScanObject { descriptors, range } = ScanObject::parse(object, call.context.spec())?;
        for descriptor in &descriptors {
            for (index, hash) in derive_hashes(descriptor, &range) {
                let Some(uses) = uses_by_key.get(&hash) else {
                    continue;
                };
                if additions.key_origins
                    && let Some(key) = descriptor.public_key(index)
                {
                    uses.put_key(call, psbt, &key)?;
                }
                if additions.signatures
                    && let Some(key) = descriptor.secret_key(index)
                    && signed.insert(hash)
                {
                    uses.sign(call, psbt, &key)?;
                }
            }
        }
    }
    Ok(())
}

/// A PSBT's inputs and outputs, indexed by public key hash.
fn uses_by_key(psbt: &Psbt) -> HashMap<PubkeyHash, KeyUses> {
    let mut uses_by_key = HashMap::<_, KeyUses>::new();
    for input in 0..psbt.transaction().inputs.len() {
        if let Some((_, hash)) = psbt.coin(input) {
            uses_by_key.entry(hash).or_default().inputs.push(input);
        }
    }
    for (index, output) in psbt.transaction().outputs.iter().enumerate() {
        if let Some(hash) = output.script_pubkey.as_p2pkh() {
            uses_by_key.entry(hash).or_default().outputs.push(index);
        }
    }
    uses_by_key
}

/// The input and output indexes that belong to one key.
#[derive(Default)]
struct KeyUses {
    inputs: Vec<usize>,
    outputs: Vec<usize>,
}

impl KeyUses {
    /// Adds the key's origin to its outputs and to its inputs that are not yet finalized.
    fn put_key(&self, call: &Call<'_>, psbt: &mut Psbt, key: &DerivedKey) -> Result<(), RpcError> {
        for input in &self.inputs {
            call.check_cancelled()?;
            if !psbt.is_final(*input) {
                psbt.put_input_key(*input, key);
            }
        }
        for output in &self.outputs {
            psbt.put_output_key(*output, key);
        }
        Ok(())
    }

    /// Signs the key's inputs.
    fn sign(&self, call: &Call<'_>, psbt: &mut Psbt, key: &SecretKey) -> Result<(), RpcError> {
        for input in &self.inputs {
            call.check_cancelled()?;
            psbt.sign(*input, key);
        }
        Ok(())
    }
}
