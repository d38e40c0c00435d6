//! Wallet methods that fund, update and sign PSBTs (BIP174).

use serde_json::json;

use crate::keys::SecretKey;
use crate::primitives::{PubkeyHash, Transaction, hash160};
use crate::rpc::error::RpcError;
use crate::rpc::json::amount::amount;
use crate::rpc::json::raw_transaction::{LOCKTIME, OUTPUTS, TX_VERSION, assemble};
use crate::rpc::methods::raw_transactions::psbt::{
    PSBT, fill_previous, finalize_all, processed, psbt_argument,
};
use crate::rpc::methods::raw_transactions::sign::{SIGHASH_TYPE, check_hash_type};
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional};
use crate::wallet::Psbt;
use crate::wallet_service::{OpenWallet, spend};

use super::raw::{FUND_OPTIONS, fund};

pub(crate) const WALLETCREATEFUNDEDPSBT: Method = Method {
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

pub(crate) const WALLETPROCESSPSBT: Method = Method {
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

/// Adds the previous transactions and, if `with_keys`, the origins of the wallet's keys.
pub(crate) fn fill(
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
            spend::check_unlocked(open)?;
            sign_all(call, open, &mut psbt)?;
        }
        if finalize {
            finalize_all(call, &mut psbt)?;
        }
        Ok(processed(&psbt))
    })
}

/// Builds a finalized PSBT from the unsigned and signed versions of a wallet transaction.
pub(crate) fn complete_psbt(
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
