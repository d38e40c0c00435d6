//! `send` and `sendall`, which broadcast a transaction or return it as a PSBT.

use quarry_core::primitives::{Amount, Encode, OutPoint, PubkeyHash, TxIn};
use quarry_wallet::service::spend::{SpendRequest, TxMetadata};
use quarry_wallet::service::{OpenWallet, spend};
use quarry_wallet::spend::coin_selection::INPUT_BYTES;
use quarry_wallet::spend::tx_builder::{SEQUENCE_LOCKED, SEQUENCE_REPLACEABLE};
use quarry_wallet::{PaymentError, PreparedTransaction, Psbt, WalletCoin};
use serde_json::{Value, json};

use super::addresses::{address_of, unique};
use super::fees;
use super::fees::{CONF_TARGET, FEE_RATE, FEES};
use super::options::{CONFIRMATIONS, FUNDING, TX_OPTIONS, confirmations, lock_inputs};
use super::psbt::{complete_psbt, fill, sign_all};
use super::raw::{Draft, fund, restore_inputs};
use super::send::recipients;
use crate::error::{RpcError, code};
use crate::json::amount::amount;
use crate::json::raw_transaction;
use crate::json::raw_transaction::{REPLACEABLE, TX_VERSION};
use crate::methods::raw_transactions::psbt::finalize_all;
use crate::methods::util::ESTIMATE_MODE;
use crate::schema::arguments::Arguments;
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

const INPUTS: &str = "inputs";
/// Options that control whether the transaction is broadcast.
const BROADCAST_OPTIONS: &[Param] = &[
    optional(
        "add_to_wallet",
        Kind::Boolean,
        "If false, sign and return the transaction without broadcasting it",
    )
    .with_default("true"),
    optional("psbt", Kind::Boolean, "Return a PSBT instead of broadcasting").with_default("false"),
];
const SEND_RESULT: &str = "{\"txid\"?: \"hex\", \"complete\": true|false, \"fee\": n, \"hex\"?: \
    \"hex\", \"psbt\"?: \"str\"} (object) \"psbt\" is present if the transaction was not \
    broadcast, and is incomplete if the wallet lacks a key";

pub(crate) const SENDALL: Method = Method {
    name: "sendall",
    params: &[
        required(
            "recipients",
            Kind::List,
            "Addresses, which share the remainder equally, and {\"address\": n} objects for \
             fixed amounts",
        ),
        CONF_TARGET,
        ESTIMATE_MODE,
        FEE_RATE,
        optional("options", Kind::Object, "Input and broadcast options").with_options(&[
            &[
                optional(
                    INPUTS,
                    Kind::List,
                    "Spend exactly these coins, each as {\"txid\": \"hex\", \"vout\": n, \
                     \"sequence\": n} (default: all)",
                ),
                optional(
                    "send_max",
                    Kind::Boolean,
                    "Skip coins that are worth less than the fee to spend them",
                )
                .with_default("false"),
                TX_VERSION,
            ],
            CONFIRMATIONS,
            BROADCAST_OPTIONS,
            TX_OPTIONS,
            FEES,
        ]),
    ],
    description: "Sends the wallet's entire balance, minus the fee.",
    result: SEND_RESULT,
    run: sendall,
};

pub(crate) const SEND: Method = Method {
    name: "send",
    params: &[
        required(
            "outputs",
            Kind::ListOrObject,
            "The recipients and amounts, as [{\"address\": n}, ...] or {\"address\": n, ...}",
        ),
        CONF_TARGET,
        ESTIMATE_MODE,
        FEE_RATE,
        optional("options", Kind::Object, "Funding and broadcast options").with_options(&[
            &[optional(
                INPUTS,
                Kind::List,
                "Coins that must be spent, each as {\"txid\": \"hex\", \"vout\": n, \
                 \"sequence\": n}. A mempool transaction that spends one of them is replaced",
            )],
            FUNDING,
            CONFIRMATIONS,
            BROADCAST_OPTIONS,
            TX_OPTIONS,
            FEES,
        ]),
        TX_VERSION,
    ],
    description: "Creates, signs and broadcasts a transaction.",
    result: SEND_RESULT,
    run: send,
};

fn sendall(call: &Call<'_>) -> RpcResult {
    let list = call.args.list("recipients").unwrap_or_default();
    let mut to: Vec<(PubkeyHash, Option<Amount>)> = Vec::new();
    for one in list {
        match one {
            Value::String(address) => to.push((address_of(call, address)?, None)),
            other => {
                let named = recipients(call, other)?;
                to.extend(named.into_iter().map(|(hash, units)| (hash, Some(units))));
            }
        }
    }
    if to.iter().all(|(_, amount)| amount.is_some()) {
        return Err(RpcError::invalid_parameter(
            "Must provide at least one address without a specified amount",
        ));
    }
    unique(call, to.iter().map(|(hash, _)| *hash))?;
    let options = call.args.options("options")?;
    let (rate, _) = fees::requested_rate(call, Some(options))?;
    let (inputs, lock_time) = inputs_and_lock_time(options)?;
    // As in Bitcoin Core, `inputs: null` selects no coins. Treating it as omitted would sweep the
    // wallet.
    let has_inputs = options.contains(INPUTS);
    for (name, wording) in [
        ("send_max", "send_max"),
        ("minconf", "minconf or maxconf"),
        ("maxconf", "minconf or maxconf"),
    ] {
        if has_inputs && options.any(name).is_some() {
            return Err(RpcError::invalid_parameter(format!(
                "Cannot combine {wording} with specific inputs."
            )));
        }
    }
    let allowed = confirmations(options)?;
    let version = raw_transaction::version(options)?;
    let context = call.wallet_context();
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let coins = if has_inputs {
            let coins = inputs.iter().map(|it| unspent_coin(open, &it.previous_output));
            coins.collect::<Result<_, _>>()?
        } else {
            let send_max = options.boolean("send_max").unwrap_or(false);
            let input_fee = send_max.then(|| rate.fee(INPUT_BYTES)).transpose()?;
            let found = open.tx_store.unspent_with(allowed, None);
            let found = found.filter(|it| input_fee.is_none_or(|fee| it.coin.value > fee));
            spend::coins_to_sweep(open, found, to.len())?
        };
        let sweep = SpendRequest::sweep(&context, coins, &to, rate);
        let request = SpendRequest {
            lock_time,
            replaceable: options.boolean(REPLACEABLE.name).unwrap_or(true),
            max_fee: call.context.wallet.max_tx_fee(),
            ..sweep.map_err(|error| sweep_error(error, &to))?
        };
        let mut prepared = spend::prepare(&context, open, request)?;
        prepared.tx.version = version;
        restore_inputs(&mut prepared.tx, &inputs);
        finish(call, open, prepared, options)
    })
}

/// Looks up an input of `sendall`, which unlike `send` replaces no transaction.
fn unspent_coin(open: &OpenWallet<'_>, point: &OutPoint) -> Result<WalletCoin, RpcError> {
    match (open.tx_store.coin(point), open.tx_store.output(point)) {
        (Some(coin), _) => Ok(spend::wallet_coin(&coin)),
        (None, Some(_)) => Err(RpcError::invalid_parameter(format!(
            "Input not available. UTXO ({point}) was already spent."
        ))),
        (None, None) => Err(RpcError::invalid_parameter(format!(
            "Input not found. UTXO ({point}) is not part of wallet."
        ))),
    }
}

/// Says in Bitcoin Core's words what the coins of `sendall` do not cover.
fn sweep_error(error: PaymentError, recipients: &[(PubkeyHash, Option<Amount>)]) -> RpcError {
    let PaymentError::NotEnoughFunds { available, needed } = error else {
        return error.into();
    };
    let assigned = Amount::checked_sum(recipients.iter().filter_map(|(_, amount)| *amount));
    let assigned = assigned.unwrap_or(Amount::MAX);
    let message = if needed.checked_sub(assigned) > Some(available) {
        "Total value of UTXO pool too low to pay for transaction. Try using lower feerate or \
         excluding uneconomic UTXOs with 'send_max' option."
    } else if assigned > available {
        "Assigned more value to outputs than available funds."
    } else {
        "Insufficient funds for fees after creating specified outputs."
    };
    let message = format!("{message} ({error})");
    RpcError::new(code::WALLET_INSUFFICIENT_FUNDS, message)
}

fn send(call: &Call<'_>) -> RpcResult {
    let outputs = call.args.any("outputs").unwrap_or(&Value::Null);
    let options = call.args.options("options")?;
    let (inputs, lock_time) = inputs_and_lock_time(options)?;
    let draft = Draft {
        version: raw_transaction::version(call.args)?,
        inputs: &inputs,
        recipients: recipients(call, outputs)?,
        lock_time,
        add_inputs: inputs.is_empty(),
    };
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let prepared = fund(call, open, draft)?;
        finish(call, open, prepared, options)
    })
}

/// Reads the preselected inputs and the lock time, which is `None` if the wallet chooses it. As in
/// Bitcoin Core, it does not if an input has a sequence number that the wallet would not use.
fn inputs_and_lock_time(options: &Arguments<'_>) -> Result<(Vec<TxIn>, Option<u32>), RpcError> {
    let lock_time = raw_transaction::lock_time(options)?;
    let replaceable = options.boolean(REPLACEABLE.name);
    let inputs = raw_transaction::inputs(options, replaceable, lock_time.unwrap_or(0))?;
    let is_custom =
        |input: &TxIn| !matches!(input.sequence, SEQUENCE_LOCKED | SEQUENCE_REPLACEABLE);
    let lock_time = lock_time.or(inputs.iter().any(is_custom).then_some(0));
    Ok((inputs, lock_time))
}

/// Fails before coin selection if the wallet is locked. A watch-only wallet passes.
fn check_not_locked(open: &OpenWallet<'_>) -> Result<(), RpcError> {
    if open.wallet.has_private_keys() { Ok(spend::check_unlocked(open)?) } else { Ok(()) }
}

/// Signs and broadcasts the transaction, or returns it if the options say so or the wallet lacks a
/// key.
fn finish(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    prepared: PreparedTransaction,
    options: &Arguments<'_>,
) -> RpcResult {
    let fee = amount(prepared.fee);
    let is_foreign = |coin: &WalletCoin| !open.wallet.owns(&coin.coin.pubkey_hash);
    if !open.wallet.has_private_keys() || prepared.coins.iter().any(is_foreign) {
        let mut psbt = Psbt::of(&prepared.tx)?;
        fill(call, open, &mut psbt, true)?;
        if open.wallet.has_private_keys() {
            sign_all(call, open, &mut psbt)?;
            finalize_all(call, &mut psbt)?;
        }
        lock_inputs(open, options, &prepared.tx);
        return Ok(json!({ "complete": false, "fee": fee, "psbt": psbt.to_text() }));
    }
    let as_psbt = options.boolean("psbt").unwrap_or(false);
    if options.boolean("add_to_wallet").unwrap_or(true) && !as_psbt {
        let signed = spend::send(&call.wallet_context(), open, prepared, TxMetadata::default())?;
        return Ok(json!({ "txid": signed.txid, "complete": true, "fee": fee }));
    }
    let bare = prepared.tx.clone();
    let signed = spend::sign(&call.wallet_context(), open, prepared)?;
    let psbt = complete_psbt(call, open, &bare, &signed.tx)?;
    lock_inputs(open, options, &bare);
    Ok(json!({
        "txid": signed.txid,
        "complete": true,
        "fee": fee,
        "hex": hex::encode(signed.tx.to_bytes()),
        "psbt": psbt.to_text(),
    }))
}
