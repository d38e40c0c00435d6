//! Fee bumping methods: replace-by-fee and child-pays-for-parent.

use serde_json::{Value, json};

use crate::primitives::{Amount, PubkeyHash, Txid};
use crate::rpc::error::{RpcError, code};
use crate::rpc::json::amount::amount;
use crate::rpc::schema::arguments::Arguments;
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::wallet;
use crate::wallet::{FeeRate, Payee, PreparedPayment, Psbt, WalletCoin, WalletTx};
use crate::wallet_service::spend::{SpendRequest, TxMetadata};
use crate::wallet_service::{OpenWallet, spend};

use super::fees;
use super::fees::FEES;
use super::psbt::fill;
use super::send::recipients;

/// What a replacement must pay more for each 1000 bytes than what it replaces, at least (the mempool's price of relaying).
const INCREMENT: u64 = 1_000;
/// What it pays more where no rate is asked for (Bitcoin Core, `WALLET_INCREMENTAL_RELAY_FEE`).
const WALLET_INCREMENT: u64 = 5_000;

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
    call.wallet()?.with(call.context, |open| {
        spend::check_unlocked(open)?;
        let (old, prepared) = replacement(call, open, &txid)?;
        let metadata = TxMetadata {
            replaces: Some(txid),
            ..metadata_of(call, open, &txid)
        };
        let signed = spend::send(call.context, open, prepared, metadata)?;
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
    call.wallet()?.with(call.context, |open| {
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

/// What was noted with the payment that is replaced.
fn metadata_of(call: &Call<'_>, open: &OpenWallet<'_>, txid: &Txid) -> TxMetadata {
    let chain = call.context.spec().chain_id();
    let sent = open.wallet.outgoing_payment(&chain, txid);
    sent.map_or_else(TxMetadata::default, |sent| TxMetadata {
        comment: sent.comment.clone(),
        to: sent.to.clone(),
        replaces: None,
    })
}

/// The fee of a waiting payment, and the same payment with a higher one.
fn replacement(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    txid: &Txid,
) -> Result<(Amount, PreparedPayment), RpcError> {
    let wallet_error = |message: &str| RpcError::new(code::WALLET_ERROR, message);
    let tx = open.tx_store.transaction(txid).map(|tx| tx.into_owned());
    let tx = tx.ok_or_else(|| RpcError::not_found("Invalid or non-wallet transaction id"))?;
    if !spend::is_in_mempool(open, txid) {
        return Err(wallet_error(
            "Transaction has been mined, or is conflicted with a mined transaction, or does not wait in the mempool",
        ));
    }
    let Some(old_fee) = tx.fee else {
        return Err(wallet_error(
            "Transaction contains inputs that don't belong to this wallet",
        ));
    };
    let entry = call.context.mempool.entry_blocking(*txid);
    let entry = entry.ok_or_else(|| wallet_error("Transaction does not wait in the mempool"))?;
    if entry.descendants.count > 1 {
        return Err(RpcError::invalid_parameter(
            "Transaction has descendants in the mempool",
        ));
    }
    // Such a one may wait nowhere, and would never be mined.
    let is_spent = |credit: &Payee| open.tx_store.spenders(&tx.point(credit)).next().is_some();
    if tx.credits.iter().any(is_spent) {
        return Err(RpcError::invalid_parameter(
            "Transaction has descendants in the wallet",
        ));
    }
    let options = call.args.options("options")?;
    let old_rate = old_fee
        .units()
        .saturating_mul(1000)
        .div_ceil(entry.size.max(1));
    let least = FeeRate::per_kilobyte(old_rate.saturating_add(INCREMENT));
    let is_asked = ["fee_rate", "conf_target"]
        .iter()
        .any(|name| options.any(name).is_some());
    let rate = match is_asked {
        true => fees::requested_rate(call, Some(options))?,
        false => FeeRate::per_kilobyte(old_rate.saturating_add(WALLET_INCREMENT)),
    };
    if rate < least {
        return Err(RpcError::invalid_parameter(format!(
            "Insufficient total fee: the rate must be at least {} units for 1000 bytes (the old one and {INCREMENT})",
            least.units_per_kilobyte()
        )));
    }
    let request = replacement_request(call, open, &tx, options, rate)?;
    Ok((old_fee, spend::prepare(call.context, open, request)?))
}

fn replacement_request(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    tx: &WalletTx,
    options: &Arguments<'_>,
    rate: FeeRate,
) -> Result<SpendRequest, RpcError> {
    let is_change = |hash: &PubkeyHash| {
        let owned = open.address(hash);
        owned.is_some_and(|owned| owned.is_change()) && open.wallet.label(hash).is_none()
    };
    let change = match options.integer::<i64>("original_change_index")? {
        None => tx.credits.iter().find(|payee| is_change(&payee.hash)),
        Some(at) => {
            let found = tx.credits.iter().find(|one| i64::from(one.vout) == at);
            let outside = || RpcError::invalid_parameter("Change position is out of range");
            Some(found.ok_or_else(outside)?)
        }
    };
    let all = tx.payees.iter().chain(&tx.credits);
    let mut others: Vec<&Payee> = all
        .filter(|payee| Some(payee.vout) != change.map(|change| change.vout))
        .collect();
    others.sort_by_key(|payee| payee.vout);
    let same = others
        .iter()
        .map(|payee| (payee.hash, payee.value))
        .collect();
    let fixed: Vec<WalletCoin> = tx
        .debits
        .iter()
        .map(|(outpoint, coin)| WalletCoin {
            outpoint: *outpoint,
            coin: *coin,
            confirmations: 0,
        })
        .collect();
    let mut fee_payers = Vec::new();
    let mut back_to = change.map(|change| change.hash);
    let to = match options.any("outputs") {
        // As in Bitcoin Core, what goes to an address for change is the change, which follows from the rest. Where there is no rest it
        // pays the fee.
        Some(outputs) => {
            let named = recipients(call, outputs)?.into_iter();
            let (back, to): (Vec<_>, Vec<_>) = named.partition(|(hash, _)| is_change(hash));
            back_to = back.first().map(|(hash, _)| *hash).or(back_to);
            if to.is_empty() && !back.is_empty() {
                fee_payers.push(0);
                back
            } else {
                to
            }
        }
        // All went back to the wallet, and does so again, less the fee.
        None if others.is_empty() => {
            fee_payers.push(0);
            let whole = sum(&fixed)?;
            let back = change.map(|change| (change.hash, whole));
            back.into_iter().collect()
        }
        None => same,
    };
    let position = change.and_then(|change| usize::try_from(change.vout).ok());
    Ok(SpendRequest {
        fixed,
        change: back_to,
        change_position: position.filter(|at| *at <= to.len()),
        // New unconfirmed coins could keep the replacement from being mined (BIP125, rule 2).
        confirmations: 1..=u32::MAX,
        fee_payers,
        ..SpendRequest::new(to, rate)
    })
}

fn bumpfeebychild(call: &Call<'_>) -> RpcResult {
    let txid = call.args.required_txid("txid")?;
    let asked = call.args.any("fee_rate").unwrap_or(&Value::Null);
    let rate = fees::per_byte(asked)?;
    call.wallet()?.with(call.context, |open| {
        spend::check_unlocked(open)?;
        let unconfirmed = spend::is_in_mempool(open, &txid);
        let entry = call
            .context
            .mempool
            .entry_blocking(txid)
            .filter(|_| unconfirmed);
        let entry = entry.ok_or_else(|| {
            RpcError::not_found("no transaction of the wallet of this id waits in the mempool")
        })?;
        let known = open.tx_store.transaction(&txid);
        let coins = known.iter().flat_map(|tx| {
            let points = tx.credits.iter().map(|credit| tx.point(credit));
            points.filter_map(|point| open.tx_store.coin(&point))
        });
        let coins: Vec<WalletCoin> = coins.map(|coin| spend::wallet_coin(&coin)).collect();
        if coins.is_empty() {
            let message = "the transaction has no unspent output to the wallet";
            return Err(RpcError::new(code::WALLET_ERROR, message));
        }
        // What all that is unconfirmed must pay, less what it pays.
        let paid = u64::try_from(entry.ancestors.fee).unwrap_or(u64::MAX);
        let whole = rate.fee(entry.ancestors.size)?.units();
        let missing = Amount::from_units(whole.saturating_sub(paid)).unwrap_or(Amount::MAX);
        let hash = spend::change_address(call.context, open)?;
        let own = wallet::prepare_all(
            &wallet::worth_spending(coins, rate)?,
            &[(hash, None)],
            rate,
            0,
        )?;
        let request = SpendRequest {
            fee_payers: vec![0],
            fixed: own.coins.clone(),
            add_inputs: false,
            least_fee: own.fee.checked_add(missing).unwrap_or(Amount::MAX),
            ..SpendRequest::new(vec![(hash, sum(&own.coins)?)], rate)
        };
        let prepared = spend::prepare(call.context, open, request)?;
        let signed = spend::send(call.context, open, prepared, TxMetadata::default())?;
        Ok(json!({ "txid": signed.txid, "fee": amount(signed.fee) }))
    })
}

fn sum(coins: &[WalletCoin]) -> Result<Amount, RpcError> {
    let sum = Amount::checked_sum(coins.iter().map(|coin| coin.coin.value));
    sum.ok_or_else(|| RpcError::new(code::DATABASE_ERROR, "the coins exceed what can exist"))
}
