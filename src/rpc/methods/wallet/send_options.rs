//! `send` and `sendall`, which broadcast a transaction or return it as a PSBT.

use serde_json::{Value, json};

use crate::primitives::{Amount, Encode, PubkeyHash, SEQUENCE_FINAL, Transaction};
use crate::rpc::error::RpcError;
use crate::rpc::json::amount::amount;
use crate::rpc::json::raw_transaction;
use crate::rpc::json::raw_transaction::{SEQUENCE_REPLACEABLE, TX_VERSION};
use crate::rpc::methods::util::ESTIMATE_MODE;
use crate::rpc::schema::arguments::Arguments;
use crate::rpc::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};
use crate::wallet::{self, PreparedTransaction, Psbt};
use crate::wallet_service::spend::{SpendRequest, TxMetadata};
use crate::wallet_service::{OpenWallet, spend};

use super::addresses::{address_of, unique};
use super::descriptors::outpoints;
use super::fees;
use super::fees::{CONF_TARGET, FEE_RATE, FEES};
use super::options::{
    CONFIRMATIONS, FUNDING, TX_OPTIONS, apply_options, confirmations, lock_inputs,
};
use super::psbt::{complete_psbt, fill};
use super::raw::funding_error;
use super::send::recipients;

const INPUTS: &str = "inputs";
/// Options that control whether the transaction is broadcast.
const BROADCAST_OPTIONS: &[Param] = &[
    optional(
        "add_to_wallet",
        Kind::Boolean,
        "If false, sign and return the transaction without broadcasting it",
    )
    .with_default("true"),
    optional(
        "psbt",
        Kind::Boolean,
        "Return a PSBT instead of broadcasting",
    )
    .with_default("false"),
];
const SEND_RESULT: &str = "{\"txid\"?: \"hex\", \"complete\": true|false, \"fee\": n, \"hex\"?: \"hex\", \"psbt\"?: \"str\"} (object) \"psbt\" is present if the transaction was not broadcast, and is unsigned for a watch-only wallet";

pub(crate) const SENDALL: Method = Method {
    name: "sendall",
    params: &[
        required(
            "recipients",
            Kind::List,
            "Addresses, which share the remainder equally, and {\"address\": n} objects for fixed amounts",
        ),
        CONF_TARGET,
        ESTIMATE_MODE,
        FEE_RATE,
        optional("options", Kind::Object, "Input and broadcast options").with_options(&[
            &[
                optional(
                    INPUTS,
                    Kind::List,
                    "Spend exactly these coins, each as {\"txid\": \"hex\", \"vout\": n, \"sequence\": n} (default: all)",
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
        optional(
            "options",
            Kind::Object,
            "Funding and broadcast options",
        )
        .with_options(&[
            &[optional(
                INPUTS,
                Kind::List,
                "Coins that must be spent, each as {\"txid\": \"hex\", \"vout\": n, \"sequence\": n}",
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
    let rate = fees::requested_rate(call, Some(options))?;
    // As in Bitcoin Core, `inputs: null` selects no coins. Treating it as omitted would sweep the
    // wallet.
    let points = options.contains(INPUTS).then(|| options.list(INPUTS));
    let points = points.map(|list| outpoints(list.unwrap_or_default()));
    let points = points.transpose()?;
    for name in ["send_max", "minconf", "maxconf"] {
        if points.is_some() && options.any(name).is_some() {
            return Err(RpcError::invalid_parameter(format!(
                "Cannot combine {name} with specific inputs."
            )));
        }
    }
    let allowed = confirmations(options)?;
    let lock_time = options.integer("locktime")?.unwrap_or(0);
    let version = raw_transaction::version(options)?;
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let mut coins = match &points {
            Some(points) => spend::preselected_coins(open, points)?,
            None => spend::spendable(open, open.tx_store.unspent_with(allowed, None), false),
        };
        if options.boolean("send_max").unwrap_or(false) {
            coins = wallet::worth_spending(coins, rate)?;
        }
        let mut prepared = wallet::prepare_all(&coins, &to, rate, lock_time)?;
        prepared.tx.version = version;
        if options.boolean("replaceable").unwrap_or(false) {
            for input in &mut prepared.tx.inputs {
                input.sequence = SEQUENCE_REPLACEABLE;
            }
        }
        finish(call, open, prepared, options)
    })
}

fn send(call: &Call<'_>) -> RpcResult {
    let outputs = call.args.any("outputs").unwrap_or(&Value::Null);
    let options = call.args.options("options")?;
    let rate = fees::requested_rate(call, Some(options))?;
    let version = raw_transaction::version(call.args)?;
    let to = recipients(call, outputs)?;
    let points = outpoints(options.list(INPUTS).unwrap_or_default())?;
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let mut request = SpendRequest {
            fixed: spend::preselected_coins(open, &points)?,
            add_inputs: points.is_empty(),
            ..SpendRequest::new(to, rate)
        };
        apply_options(call, options, &mut request)?;
        let adds = request.add_inputs;
        let prepared = spend::prepare(&call.wallet_context(), open, request);
        let mut prepared = prepared.map_err(|error| funding_error(error.into(), adds))?;
        prepared.tx.version = version;
        finish(call, open, prepared, options)
    })
}

/// Fails before coin selection if the wallet is locked. A watch-only wallet passes.
fn check_not_locked(open: &OpenWallet<'_>) -> Result<(), RpcError> {
    if open.wallet.has_private_keys() {
        Ok(spend::check_unlocked(open)?)
    } else {
        Ok(())
    }
}

/// Applies the sequence numbers given with preselected inputs, which may encode relative lock
/// times.
fn set_sequences(tx: &mut Transaction, named: &[Value]) -> Result<(), RpcError> {
    let named = named.iter().filter(|value| !value["sequence"].is_null());
    for value in named {
        let named = raw_transaction::input(value, SEQUENCE_FINAL)?;
        let mut inputs = tx.inputs.iter_mut();
        if let Some(input) = inputs.find(|one| one.previous_output == named.previous_output) {
            input.sequence = named.sequence;
        }
    }
    Ok(())
}

/// Signs and broadcasts the transaction, or returns it if the options say so or the wallet is
/// watch-only.
fn finish(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    mut prepared: PreparedTransaction,
    options: &Arguments<'_>,
) -> RpcResult {
    set_sequences(&mut prepared.tx, options.list(INPUTS).unwrap_or_default())?;
    let fee = amount(prepared.fee);
    if !open.wallet.has_private_keys() {
        let mut psbt = Psbt::of(&prepared.tx)?;
        fill(call, open, &mut psbt, true)?;
        lock_inputs(open, options, &prepared.tx);
        return Ok(json!({ "complete": false, "fee": fee, "psbt": psbt.to_text() }));
    }
    let as_psbt = options.boolean("psbt").unwrap_or(false);
    if options.boolean("add_to_wallet").unwrap_or(true) && !as_psbt {
        let signed = spend::send(
            &call.wallet_context(),
            open,
            prepared,
            TxMetadata::default(),
        )?;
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
