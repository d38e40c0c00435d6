//! Updating and signing PSBTs from descriptors, without a wallet.

use std::collections::{HashMap, HashSet};

use quarry_core::primitives::PubkeyHash;
use quarry_wallet::{DerivedKey, Psbt};
use serde_json::json;

use super::psbt::{PSBT, fill_previous, finalize_all, processed, psbt_argument};
use super::sign::{SIGHASH_TYPE, check_hash_type};
use crate::error::RpcError;
use crate::json::scan_objects;
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

pub(crate) const DESCRIPTORPROCESSPSBT: Method = Method {
    name: "descriptorprocesspsbt",
    params: &[
        PSBT,
        required(
            "descriptors",
            Kind::List,
            "Up to 100 descriptors or objects {\"desc\": \"str\", \"range\": n or [n, n]}, each with up to 20000 indexes. Descriptors with private keys sign",
        ),
        SIGHASH_TYPE,
        optional(
            "bip32derivs",
            Kind::Boolean,
            "Include BIP32 derivation paths for inputs and outputs",
        )
        .with_default("true"),
        optional("finalize", Kind::Boolean, "Finalize signed inputs").with_default("true"),
    ],
    description: "Updates a PSBT from the chain, the mempool and the given descriptors, and signs it with their private keys. The keys are not stored.",
    result: "{\"psbt\": \"str\", \"complete\": true|false, \"hex\"?: \"hex\"} (object)",
    run: descriptorprocesspsbt,
};

pub(crate) const UTXOUPDATEPSBT: Method = Method {
    name: "utxoupdatepsbt",
    params: &[
        PSBT,
        optional(
            "descriptors",
            Kind::List,
            "Up to 100 descriptors or objects {\"desc\": \"str\", \"range\": n or [n, n]}, each with up to 20000 indexes",
        ),
    ],
    description: "Updates a PSBT with previous transactions from the chain and the mempool, and with derivation paths from the given descriptors.",
    result: "\"str\" (string) the base64-encoded PSBT",
    run: utxoupdatepsbt,
};

fn descriptorprocesspsbt(call: &Call<'_>) -> RpcResult {
    let mut psbt = psbt_argument(call)?;
    check_hash_type(call)?;
    let with_keys = call.args.boolean("bip32derivs").unwrap_or(true);
    let finalize = call.args.boolean("finalize").unwrap_or(true);
    apply_descriptors(call, &mut psbt, with_keys, true)?;
    if finalize {
        finalize_all(call, &mut psbt)?;
    }
    Ok(processed(&psbt))
}

fn utxoupdatepsbt(call: &Call<'_>) -> RpcResult {
    let mut psbt = psbt_argument(call)?;
    apply_descriptors(call, &mut psbt, true, false)?;
    Ok(json!(psbt.to_text()))
}

/// Adds previous transactions to a PSBT, plus the descriptors' key origins if `with_keys` and their
/// signatures if `signs`.
fn apply_descriptors(
    call: &Call<'_>,
    psbt: &mut Psbt,
    with_keys: bool,
    signs: bool,
) -> Result<(), RpcError> {
    let objects = call.args.list("descriptors").unwrap_or_default();
    scan_objects::check_count(objects)?;
    fill_previous(call, psbt)?;
    let owners = owners(psbt);
    // Descriptors may share keys. Signing every input again for each duplicate could take minutes.
    let mut signed = HashSet::new();
    for object in objects {
        call.check_cancelled()?;
        let (descriptors, first, end) = scan_objects::read(call, object)?;
        let keys = descriptors.iter().flat_map(|descriptor| {
            let hashes = (first..end).zip(descriptor.hashes(first, end));
            hashes.map(move |(index, hash)| (descriptor, index, hash))
        });
        for (descriptor, index, hash) in keys {
            let Some(owned) = owners.get(&hash) else {
                continue;
            };
            if let Some(key) = descriptor.public_key(index).filter(|_| with_keys) {
                owned.put_key(call, psbt, &key)?;
            }
            if let Some(key) = signs.then(|| descriptor.secret_key(index)).flatten()
                && signed.insert(hash)
            {
                for input in &owned.inputs {
                    call.check_cancelled()?;
                    psbt.sign(*input, &key);
                }
            }
        }
    }
    Ok(())
}

/// The input and output indexes that belong to one key.
#[derive(Default)]
struct Owned {
    inputs: Vec<usize>,
    outputs: Vec<usize>,
}

/// A PSBT's inputs and outputs, indexed by public key hash.
fn owners(psbt: &Psbt) -> HashMap<PubkeyHash, Owned> {
    let mut owners = HashMap::<_, Owned>::new();
    for input in 0..psbt.transaction().inputs.len() {
        if let Some((_, hash)) = psbt.coin(input) {
            owners.entry(hash).or_default().inputs.push(input);
        }
    }
    for (at, output) in psbt.transaction().outputs.iter().enumerate() {
        if let Some(hash) = output.script_pubkey.as_p2pkh() {
            owners.entry(hash).or_default().outputs.push(at);
        }
    }
    owners
}

impl Owned {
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
}
