//! Wallet methods that fund, update and sign PSBTs (BIP174).

use quarry_core::primitives::Transaction;
use quarry_wallet::Psbt;
use quarry_wallet::service::psbt::{add_key_origins, signing_key};
use quarry_wallet::service::{OpenWallet, spend, wallet_transaction};

use super::raw::{FUND_OPTIONS, change_position, fund_raw};
use crate::error::RpcError;
use crate::json::raw_transaction::{LOCKTIME, OUTPUTS, REPLACEABLE, TX_VERSION, assemble};
use crate::methods::raw_transactions::psbt::{
    PSBT, PSBT_VERSION, fill_previous, finalize_all, psbt_argument, psbt_version, signing_result,
};
use crate::methods::raw_transactions::sign::{SIGHASH_TYPE, check_hash_type};
use crate::results::{DecimalAmount, ProcessPsbt, WalletCreateFundedPsbt};
use crate::schema::method::{Call, DefaultValue, Kind, Method, Param, RpcResult, optional};

pub(crate) const WALLETCREATEFUNDEDPSBT: Method<WalletCreateFundedPsbt> = Method {
    name: "walletcreatefundedpsbt",
    params: &[
        optional(
            "inputs",
            Kind::List,
            "Coins that must be spent, as [{\"txid\": \"hex\", \"vout\": n, \"sequence\": n}, ...] \
             (default: none)",
        ),
        // Effectively required, but declared optional because it follows an optional parameter.
        Param { required: false, ..OUTPUTS },
        LOCKTIME,
        optional("options", Kind::Object, "Funding options").with_options(FUND_OPTIONS),
        optional(
            "bip32derivs",
            Kind::Boolean,
            "Include BIP32 derivation paths for inputs and change",
        )
        .with_default(DefaultValue::Boolean(true)),
        TX_VERSION,
        PSBT_VERSION,
    ],
    description: "Creates and funds a PSBT with everything an offline signer needs. Also works in \
        a watch-only wallet.",
    run: walletcreatefundedpsbt,
};

pub(crate) const WALLETPROCESSPSBT: Method<ProcessPsbt> = Method {
    name: "walletprocesspsbt",
    params: &[
        PSBT,
        optional("sign", Kind::Boolean, "Sign the inputs for which the wallet has keys")
            .with_default(DefaultValue::Boolean(true)),
        SIGHASH_TYPE,
        optional("bip32derivs", Kind::Boolean, "Include BIP32 derivation paths")
            .with_default(DefaultValue::Boolean(true)),
        optional("finalize", Kind::Boolean, "Finalize signed inputs")
            .with_default(DefaultValue::Boolean(true)),
    ],
    description: "Updates a PSBT with information from the wallet, and signs it.",
    run: walletprocesspsbt,
};

/// Adds the previous transactions and the origins of the wallet's keys (BIP174's updater role).
pub(crate) fn update_psbt(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    psbt: &mut Psbt,
) -> Result<(), RpcError> {
    add_previous_transactions(call, open, psbt)?;
    add_key_origins(open, psbt);
    Ok(())
}

/// Adds each input's previous transaction, from the chain, the mempool or the wallet.
fn add_previous_transactions(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    psbt: &mut Psbt,
) -> Result<(), RpcError> {
    fill_previous(call, psbt)?;
    // The wallet also has its transactions that are neither in the chain nor in the mempool.
    for input in 0..psbt.transaction().inputs.len() {
        let Some(outpoint) = psbt.point(input) else {
            continue;
        };
        let is_wallet_output = open.tx_store.output(&outpoint).is_some();
        if !is_wallet_output || psbt.is_final(input) || psbt.coin(input).is_some() {
            continue;
        }
        if let Some(previous) = wallet_transaction(&call.wallet_context(), open, &outpoint.txid)? {
            psbt.put_previous(input, &previous);
        }
    }
    Ok(())
}

fn walletcreatefundedpsbt(call: &Call<'_>) -> RpcResult<WalletCreateFundedPsbt> {
    let replaceable = call.args.options("options")?.boolean(REPLACEABLE.name);
    let version = psbt_version(call.args)?;
    let tx = assemble(call.args, replaceable, call.context.spec().address_version)?;
    let with_key_origins = call.args.boolean_or_default("bip32derivs")?;
    call.wallet()?.with_synced(|open| {
        let add_inputs_by_default = tx.inputs.is_empty();
        let funded = fund_raw(call, open, &tx, add_inputs_by_default)?;
        let mut psbt = Psbt::of_version(&funded.tx, version)?;
        add_previous_transactions(call, open, &mut psbt)?;
        if with_key_origins {
            add_key_origins(open, &mut psbt);
        }
        Ok(WalletCreateFundedPsbt {
            psbt: psbt.to_text(),
            fee: DecimalAmount(funded.fee),
            changepos: change_position(&funded),
        })
    })
}

fn walletprocesspsbt(call: &Call<'_>) -> RpcResult<ProcessPsbt> {
    let mut psbt = psbt_argument(call)?;
    check_hash_type(call)?;
    let sign = call.args.boolean_or_default("sign")?;
    let with_key_origins = call.args.boolean_or_default("bip32derivs")?;
    let finalize = call.args.boolean_or_default("finalize")?;
    call.wallet()?.with_synced(|open| {
        add_previous_transactions(call, open, &mut psbt)?;
        if with_key_origins {
            add_key_origins(open, &mut psbt);
        }
        if sign && open.wallet.has_private_keys() {
            spend::check_unlocked(open)?;
            sign_all(call, open, &mut psbt)?;
        }
        if finalize {
            finalize_all(call, &mut psbt)?;
        }
        Ok(signing_result(&psbt))
    })
}

/// Builds a finalized PSBT from the unsigned and signed versions of a wallet transaction.
pub(crate) fn complete_psbt(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    unsigned: &Transaction,
    signed: &Transaction,
) -> Result<Psbt, RpcError> {
    let mut psbt = Psbt::of(unsigned)?;
    update_psbt(call, open, &mut psbt)?;
    psbt.finalize_as(signed)?;
    Ok(psbt)
}

/// Signs every input for which the wallet has the key.
pub(crate) fn sign_all(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    psbt: &mut Psbt,
) -> Result<(), RpcError> {
    for input in 0..psbt.transaction().inputs.len() {
        call.check_cancelled()?;
        let Some((_, hash)) = psbt.coin(input) else {
            continue;
        };
        if let Some(key) = signing_key(open, psbt, input, &hash)? {
            psbt.sign(input, &key);
        }
    }
    Ok(())
}
