//! Fee bumping methods: replace-by-fee and child-pays-for-parent.

use quarry_core::primitives::{Amount, Txid};
use quarry_wallet::service::fee_bump::{BumpRate, BumpRequest};
use quarry_wallet::service::{OpenWallet, fee_bump, spend};
use quarry_wallet::{PreparedTransaction, Psbt};
use serde_json::Value;

use super::fees;
use super::fees::{FEES, OLD_CONF_TARGET};
use super::psbt::update_psbt;
use super::send::recipients;
use crate::error::{RpcError, code};
use crate::json::raw_transaction::REPLACEABLE;
use crate::methods::raw_transactions::psbt::{PSBT_VERSION, psbt_version};
use crate::results::{
    BumpFee, BumpFeeByChild, DecimalAmount, FeeReason, PsbtBumpFee, ReplacementFees,
};
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

const TXID: Param = required("txid", Kind::Text, "The id of an unconfirmed wallet transaction");
const OPTIONS: Param = optional("options", Kind::Object, "Fee and output options");
const REPLACEMENT_OPTIONS: &[Param] = &[
    OLD_CONF_TARGET,
    REPLACEABLE,
    optional(
        "outputs",
        Kind::ListOrObject,
        "New outputs that replace the original ones, as [{\"address\": n}, ...] or \
         {\"address\": n, ...}",
    ),
    optional(
        "original_change_index",
        Kind::Integer,
        "The 0-based index of the output that pays the increase (default: the output to a \
         change address, or back to an address that is spent from)",
    ),
];

pub(crate) const BUMPFEE: Method<BumpFee> = Method {
    name: "bumpfee",
    params: &[TXID, OPTIONS.with_options(&[FEES, REPLACEMENT_OPTIONS])],
    description: "Replaces an unconfirmed transaction with one that pays a higher fee. The fee \
        comes from the change, and inputs are added if necessary.",
    run: bumpfee,
};

pub(crate) const PSBTBUMPFEE: Method<PsbtBumpFee> = Method {
    name: "psbtbumpfee",
    params: &[TXID, OPTIONS.with_options(&[FEES, REPLACEMENT_OPTIONS, &[PSBT_VERSION]])],
    description: "Like bumpfee, but returns the replacement as an unsigned PSBT. Its inputs may \
        belong to others.",
    run: psbtbumpfee,
};

pub(crate) const BUMPFEEBYCHILD: Method<BumpFeeByChild> = Method {
    name: "bumpfeebychild",
    params: &[
        required(
            "txid",
            Kind::Text,
            "The id of a sent or received mempool transaction with an unspent output to the wallet",
        ),
        required(
            "fee_rate",
            Kind::Amount,
            "The target fee rate of parent and child together, in sat/vB",
        ),
    ],
    description: "Quarry: bumps a transaction's fee by child-pays-for-parent, spending its \
        wallet outputs back to the wallet. Use it for incoming transactions, or when a \
        replacement is not wanted.",
    run: bumpfeebychild,
};

fn bumpfee(call: &Call<'_>) -> RpcResult<BumpFee> {
    let txid = call.args.required_txid("txid")?;
    call.wallet()?.with_synced(|open| {
        if !open.wallet.has_private_keys() {
            return Err(RpcError::new(
                code::WALLET_ERROR,
                "bumpfee is not available with wallets that have private keys disabled. Use \
                 psbtbumpfee instead.",
            ));
        }
        let request = bump_request(call)?;
        spend::check_unlocked(open)?;
        let (original_fee, prepared) = prepare_replacement(call, open, &txid, &request)?;
        let metadata = fee_bump::replacement_metadata(open, txid);
        let signed = spend::send(&call.wallet_context(), open, prepared, metadata)?;
        Ok(BumpFee { txid: signed.txid, fees: replacement_fees(original_fee, signed.fee) })
    })
}

fn psbtbumpfee(call: &Call<'_>) -> RpcResult<PsbtBumpFee> {
    let txid = call.args.required_txid("txid")?;
    let version = psbt_version(call.args.options("options")?)?;
    let request = BumpRequest { allows_foreign_inputs: true, ..bump_request(call)? };
    call.wallet()?.with_synced(|open| {
        let (original_fee, prepared) = prepare_replacement(call, open, &txid, &request)?;
        let mut psbt = Psbt::of_version(&prepared.tx, version)?;
        update_psbt(call, open, &mut psbt)?;
        Ok(PsbtBumpFee { psbt: psbt.to_text(), fees: replacement_fees(original_fee, prepared.fee) })
    })
}

fn bumpfeebychild(call: &Call<'_>) -> RpcResult<BumpFeeByChild> {
    let txid = call.args.required_txid("txid")?;
    let fee_rate = call.args.any("fee_rate").unwrap_or(&Value::Null);
    let rate = fees::per_byte(fee_rate)?;
    call.wallet()?.with_synced(|open| {
        spend::check_unlocked(open)?;
        let max_fee = call.context.wallet.max_tx_fee();
        let signed = fee_bump::send_child(&call.wallet_context(), open, txid, rate, max_fee)?;
        Ok(BumpFeeByChild { txid: signed.txid, fee: DecimalAmount(signed.fee) })
    })
}

const fn replacement_fees(original_fee: Amount, new_fee: Amount) -> ReplacementFees {
    ReplacementFees {
        origfee: DecimalAmount(original_fee),
        fee: DecimalAmount(new_fee),
        errors: Vec::new(),
    }
}

/// Reads the options of `bumpfee`.
fn bump_request(call: &Call<'_>) -> Result<BumpRequest, RpcError> {
    let options = call.args.options("options")?;
    // An explicit rate is used as given. Any other is a lower bound, which the wallet may raise.
    let rate = match fees::requested_rate_with_options(call, options)? {
        (rate, FeeReason::Explicit) => BumpRate::Exactly(rate),
        (rate, _) => BumpRate::AtLeast(rate),
    };
    let outputs = options.any("outputs").map(|outputs| recipients(call, outputs)).transpose()?;
    if outputs.as_ref().is_some_and(Vec::is_empty) {
        return Err(RpcError::invalid_parameter(
            "Invalid parameter, output argument cannot be an empty array",
        ));
    }
    let change_index = options
        .integer::<i128>("original_change_index")?
        .map(usize::try_from)
        .transpose()
        .map_err(|_| RpcError::new(code::MISC_ERROR, "JSON integer out of range"))?;
    if outputs.is_some() && change_index.is_some() {
        return Err(RpcError::invalid_parameter(
            "The options 'outputs' and 'original_change_index' are incompatible. You can only \
             either specify a new set of outputs, or designate a change output to be recycled.",
        ));
    }
    Ok(BumpRequest {
        rate,
        outputs,
        change_index,
        replaceable: options.boolean_or_default(REPLACEABLE.name)?,
        allows_foreign_inputs: false,
        max_fee: call.context.wallet.max_tx_fee(),
    })
}

/// Builds the unsigned transaction that replaces `txid`. Returns the original's fee and the
/// replacement.
fn prepare_replacement(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
    request: &BumpRequest,
) -> Result<(Amount, PreparedTransaction), RpcError> {
    fee_bump::prepare_replacement(&call.wallet_context(), open, txid, request).map_err(|error| {
        if !error.is_creation_failure() {
            return error.into();
        }
        let cause = RpcError::from(error).message;
        let message = format!("Unable to create transaction. {cause}");
        RpcError::new(code::WALLET_ERROR, message)
    })
}
