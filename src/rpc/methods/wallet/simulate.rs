//! `simulaterawtransaction`: the balance change that transactions would cause.

use std::collections::{HashMap, HashSet};

use quarry_core::primitives::{Amount, Coin, OutPoint, PubkeyHash, Transaction};
use quarry_wallet::service::spend::previous_coins;

use super::options::INCLUDE_WATCHONLY;
use crate::error::{RpcError, code};
use crate::json::raw_transaction::decode_unfunded;
use crate::results::{SignedAmount, SimulateRawTransaction};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

pub(crate) const SIMULATERAWTRANSACTION: Method<SimulateRawTransaction> = Method {
    name: "simulaterawtransaction",
    params: &[
        required(
            "rawtxs",
            Kind::List,
            "Hex-encoded transactions; each may spend outputs of earlier ones",
        ),
        optional("options", Kind::Object, "Ignored options").with_options(&[&[INCLUDE_WATCHONLY]]),
    ],
    description: "Returns the change in the wallet's balance if the transactions were signed and \
        broadcast. They may be unsigned or have no inputs.",
    run: simulaterawtransaction,
};

fn simulaterawtransaction(call: &Call<'_>) -> RpcResult<SimulateRawTransaction> {
    let texts = call.args.required_texts("rawtxs")?;
    let transactions: Vec<Transaction> =
        texts.into_iter().map(decode_unfunded).collect::<Result<_, _>>()?;
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    // Look up the coins before taking the wallet lock, as this can be slow.
    let spent: Vec<HashMap<OutPoint, Coin>> =
        transactions.iter().map(|tx| spent_coins(call, tx)).collect::<Result<_, _>>()?;
    let change = wallet.with_synced(|open| {
        balance_change(&transactions, &spent, |hash| open.wallet.watches(coin_type, hash))
    })?;
    Ok(SimulateRawTransaction { balance_change: SignedAmount::from_satoshis(change) })
}

/// The coins that a transaction spends, from the chain and the mempool.
fn spent_coins(call: &Call<'_>, tx: &Transaction) -> Result<HashMap<OutPoint, Coin>, RpcError> {
    call.check_cancelled()?;
    let outpoints: Vec<OutPoint> = tx.inputs.iter().map(|input| input.previous_output).collect();
    Ok(previous_coins(&call.wallet_context(), &outpoints)?)
}

/// The balance change in satoshis of the addresses that `owns` matches. `coins` holds, per
/// transaction, the inputs found in the chain or the mempool.
fn balance_change(
    transactions: &[Transaction],
    coins: &[HashMap<OutPoint, Coin>],
    owns: impl Fn(&PubkeyHash) -> bool,
) -> Result<i128, RpcError> {
    let owned_value = |value: Amount, owner: &PubkeyHash| {
        if owns(owner) { i128::from(value.units()) } else { 0 }
    };
    let mut change = 0;
    let mut spent: HashSet<OutPoint> = HashSet::new();
    // The wallet's value in each output of the transactions processed so far.
    let mut new_outputs: HashMap<OutPoint, i128> = HashMap::new();
    for (tx, coins) in transactions.iter().zip(coins) {
        for outpoint in tx.inputs.iter().map(|input| input.previous_output) {
            if !spent.insert(outpoint) {
                return Err(RpcError::invalid_parameter(
                    "Transaction(s) are spending the same output more than once",
                ));
            }
            change -= match (new_outputs.get(&outpoint), coins.get(&outpoint)) {
                (Some(value), _) => *value,
                (None, Some(coin)) => owned_value(coin.value, &coin.pubkey_hash),
                (None, None) => {
                    return Err(RpcError::invalid_parameter(
                        "One or more transaction inputs are missing or have been spent already",
                    ));
                }
            };
        }

        let txid = tx.txid();
        for (vout, output) in (0..).zip(&tx.outputs) {
            let value = output.value.check().map_err(|error| {
                let message = format!("TX decode failed ({error})");
                RpcError::new(code::DESERIALIZATION_ERROR, message)
            })?;
            let owner = output.script_pubkey.as_p2pkh();
            let value = owner.map_or(0, |owner| owned_value(value, &owner));
            change += value;
            new_outputs.insert(OutPoint { txid, vout }, value);
        }
    }
    Ok(change)
}
