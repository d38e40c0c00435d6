//! Fee bumping methods: replace-by-fee and child-pays-for-parent.

use serde_json::{Value, json};

use crate::primitives::{Amount, Txid};
use crate::rpc::error::RpcError;
use crate::rpc::json::amount::amount;
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::wallet::{PreparedTransaction, Psbt};
use crate::wallet_service::fee_bump::Replaceable;
use crate::wallet_service::{OpenWallet, fee_bump, spend};

use super::fees;
use super::fees::FEES;
use super::psbt::fill;
use super::send::recipients;

const TXID: Param = required(
    "txid",
    Kind::Text,
    "The id of a wallet transaction in the mempool",
);
const OPTIONS: Param = optional("options", Kind::Object, "Fee and output options").with_options(&[
    FEES,
    &[
        optional(
            "replaceable",
            Kind::Boolean,
            "Ignored: every mempool transaction is replaceable",
        ),
        optional(
            "outputs",
            Kind::ListOrObject,
            "New outputs that replace the original ones, as [{\"address\": n}, ...] or {\"address\": n, ...}",
        ),
        optional(
            "original_change_index",
            Kind::Integer,
            "The 0-based index of the change output (default: the output to a change address)",
        ),
    ],
]);

pub(crate) const BUMPFEE: Method = Method {
    name: "bumpfee",
    params: &[TXID, OPTIONS],
    description: "Replaces a mempool transaction with one that pays a higher fee. The fee comes from the change, and inputs are added if necessary.",
    result: "{\"txid\": \"hex\", \"origfee\": n, \"fee\": n, \"errors\": [...]} (object)",
    run: bumpfee,
};

pub(crate) const PSBTBUMPFEE: Method = Method {
    name: "psbtbumpfee",
    params: &[TXID, OPTIONS],
    description: "Like bumpfee, but returns the replacement as an unsigned PSBT.",
    result: "{\"psbt\": \"str\", \"origfee\": n, \"fee\": n, \"errors\": [...]} (object)",
    run: psbtbumpfee,
};

pub(crate) const BUMPFEEBYCHILD: Method = Method {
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
    description: "Quarry: bumps a transaction's fee by child-pays-for-parent, spending its wallet outputs back to the wallet. Use it for incoming transactions, or when a replacement is not wanted.",
    result: "{\"txid\": \"hex\", \"fee\": n} (object)",
    run: bumpfeebychild,
};

fn bumpfee(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    call.wallet()?.with_synced(|open| {
        spend::check_unlocked(open)?;
        let (old, prepared) = replacement(call, open, &txid)?;
        let metadata = fee_bump::replacement_metadata(&call.wallet_context(), open, txid);
        let signed = spend::send(&call.wallet_context(), open, prepared, metadata)?;
        Ok(json!({
            "txid": signed.txid,
            "origfee": amount(old),
            "fee": amount(signed.fee),
            "errors": [],
        }))
    })
}

fn psbtbumpfee(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    call.wallet()?.with_synced(|open| {
        let (old, prepared) = replacement(call, open, &txid)?;
        let mut psbt = Psbt::of(&prepared.tx)?;
        fill(call, open, &mut psbt, true)?;
        Ok(json!({
            "psbt": psbt.to_text(),
            "origfee": amount(old),
            "fee": amount(prepared.fee),
            "errors": [],
        }))
    })
}

fn bumpfeebychild(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    let asked = call.args.any("fee_rate").unwrap_or(&Value::Null);
    let rate = fees::per_byte(asked)?;
    call.wallet()?.with_synced(|open| {
        spend::check_unlocked(open)?;
        let signed = fee_bump::send_child(&call.wallet_context(), open, txid, rate)?;
        Ok(json!({ "txid": signed.txid, "fee": amount(signed.fee) }))
    })
}

/// Builds the replacement that the call's options describe. Also returns the original fee.
fn replacement(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
) -> Result<(Amount, PreparedTransaction), RpcError> {
    let context = call.wallet_context();
    let original = Replaceable::find(&context, open, txid)?;
    let options = call.args.options("options")?;
    let has_rate = ["fee_rate", "conf_target"]
        .iter()
        .any(|name| options.any(name).is_some());
    let requested = has_rate.then(|| fees::requested_rate(call, Some(options)));
    let rate = original.new_rate(requested.transpose()?)?;
    let change = original.change_output(open, options.integer("original_change_index")?)?;
    let outputs = options
        .any("outputs")
        .map(|outputs| recipients(call, outputs));
    let request = original.request(open, change, outputs.transpose()?, rate)?;
    Ok((original.fee, spend::prepare(&context, open, request)?))
}
