//! `send` and `sendall`, which broadcast a transaction or return it as a PSBT.

use std::ops::RangeInclusive;

use quarry_core::primitives::{Amount, Encode, OutPoint, PubkeyHash, TxIn};
use quarry_wallet::service::spend::{SpendRequest, TxMetadata};
use quarry_wallet::service::{Error, OpenWallet, spend};
use quarry_wallet::spend::coin_selection::INPUT_BYTES;
use quarry_wallet::spend::tx_builder::{SEQUENCE_LOCKED, SEQUENCE_REPLACEABLE};
use quarry_wallet::{PaymentError, PreparedTransaction, Psbt, WalletCoin};
use serde_json::Value;

use super::addresses::{address_of, unique_addresses};
use super::fees;
use super::fees::{CONF_TARGET, FEE_RATE, FEES};
use super::options::{CONFIRMATIONS, FUNDING, TX_OPTIONS, confirmations, lock_inputs};
use super::psbt::{complete_psbt, sign_all, update_psbt};
use super::raw::{Draft, fund, restore_inputs};
use super::send::recipients;
use crate::error::{RpcError, code};
use crate::json::raw_transaction;
use crate::json::raw_transaction::{REPLACEABLE, TX_VERSION};
use crate::methods::raw_transactions::psbt::finalize_all;
use crate::methods::util::ESTIMATE_MODE;
use crate::results::{DecimalAmount, SendOutcome};
use crate::schema::arguments::Arguments;
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// The name of the option that lists preselected inputs.
const INPUTS: &str = "inputs";
/// Options that control whether the transaction is broadcast.
const BROADCAST_OPTIONS: &[Param] = &[
    optional(
        "add_to_wallet",
        Kind::Boolean,
        "If false, sign and return the transaction without broadcasting it",
    )
    .with_default(DefaultValue::Boolean(true)),
    optional("psbt", Kind::Boolean, "Return a PSBT instead of broadcasting")
        .with_default(DefaultValue::Boolean(false)),
];

pub(crate) const SENDALL: Method<SendOutcome> = Method {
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
                .with_default(DefaultValue::Boolean(false)),
                TX_VERSION,
            ],
            CONFIRMATIONS,
            BROADCAST_OPTIONS,
            TX_OPTIONS,
            FEES,
        ]),
    ],
    description: "Sends the wallet's entire balance, minus the fee.",
    run: sendall,
};

pub(crate) const SEND: Method<SendOutcome> = Method {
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
    run: send,
};

fn sendall(call: &Call<'_>) -> RpcResult<SendOutcome> {
    let recipients = sweep_recipients(call)?;
    let options = call.args.options("options")?;
    let (rate, _) = fees::requested_rate_with_options(call, options)?;
    let (inputs, lock_time) = inputs_and_lock_time(options)?;
    // As in Bitcoin Core, `inputs: null` selects no coins. Treating it as omitted would sweep the
    // wallet.
    let has_inputs = options.contains(INPUTS);
    let send_max = options.boolean_or_default("send_max")?;
    let confirmations = confirmations(options)?;
    if has_inputs {
        reject_coin_filters(send_max, &confirmations)?;
    }
    let version = raw_transaction::version(options)?;

    let context = call.wallet_context();
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let coins = if has_inputs {
            inputs
                .iter()
                .map(|input| unspent_coin(open, &input.previous_output))
                .collect::<Result<_, _>>()?
        } else {
            let input_fee = if send_max { Some(rate.fee(INPUT_BYTES)?) } else { None };
            let any_address = None;
            let candidates = open
                .tx_store
                .unspent_with(confirmations, any_address)
                .filter(|listed| input_fee.is_none_or(|fee| listed.coin.value > fee));
            spend::coins_to_sweep(open, candidates, recipients.len())?
        };

        let sweep = SpendRequest::sweep(&context, coins, &recipients, rate)
            .map_err(|error| sweep_error(error, &recipients))?;
        let request = SpendRequest {
            lock_time,
            replaceable: options.boolean_or_default(REPLACEABLE.name)?,
            max_fee: call.context.wallet.max_tx_fee(),
            ..sweep
        };
        let mut prepared = spend::prepare(&context, open, request)?;
        prepared.tx.version = version;
        restore_inputs(&mut prepared.tx, &inputs);
        finish(call, open, prepared, options)
    })
}

/// Parses the `recipients` of `sendall`. A recipient without an amount gets a share of the
/// remainder.
fn sweep_recipients(call: &Call<'_>) -> Result<Vec<(PubkeyHash, Option<Amount>)>, RpcError> {
    let mut parsed = Vec::new();
    for value in call.args.list("recipients").unwrap_or_default() {
        if let Value::String(address) = value {
            parsed.push((address_of(call, address)?, None));
        } else {
            let with_amounts = recipients(call, value)?;
            parsed.extend(with_amounts.into_iter().map(|(hash, amount)| (hash, Some(amount))));
        }
    }
    if parsed.iter().all(|(_, amount)| amount.is_some()) {
        return Err(RpcError::invalid_parameter(
            "Must provide at least one address without a specified amount",
        ));
    }
    unique_addresses(call, parsed.iter().map(|(hash, _)| *hash))?;
    Ok(parsed)
}

/// Rejects the options of `sendall` that filter the wallet's coins, for a call that lists its
/// inputs. Values that exclude no coin are accepted, because some clients pass every default.
fn reject_coin_filters(
    send_max: bool,
    confirmations: &RangeInclusive<u32>,
) -> Result<(), RpcError> {
    let conflicting = if send_max {
        "send_max"
    } else if *confirmations != (0..=u32::MAX) {
        "minconf or maxconf"
    } else {
        return Ok(());
    };
    Err(RpcError::invalid_parameter(format!("Cannot combine {conflicting} with specific inputs.")))
}

/// Looks up a preselected input of `sendall`, which must be an unspent wallet coin. Unlike `send`,
/// `sendall` does not replace a mempool transaction that already spends the coin.
fn unspent_coin(open: &OpenWallet<'_>, outpoint: &OutPoint) -> Result<WalletCoin, RpcError> {
    match (open.tx_store.coin(outpoint), open.tx_store.output(outpoint)) {
        (Some(coin), _) => Ok(spend::wallet_coin(&coin)),
        (None, Some(_)) => Err(RpcError::invalid_parameter(format!(
            "Input not available. UTXO ({outpoint}) was already spent."
        ))),
        (None, None) => Err(RpcError::invalid_parameter(format!(
            "Input not found. UTXO ({outpoint}) is not part of wallet."
        ))),
    }
}

/// Converts an error of `sendall`. Insufficient funds get Bitcoin Core's wording, which says
/// whether the fee, the fixed amounts or only their sum exceeds the coins.
fn sweep_error(error: Error, recipients: &[(PubkeyHash, Option<Amount>)]) -> RpcError {
    let Error::Payment(PaymentError::NotEnoughFunds { available, needed }) = error else {
        return error.into();
    };
    let assigned = Amount::checked_sum(recipients.iter().filter_map(|(_, amount)| *amount))
        .unwrap_or(Amount::MAX);
    let fee = needed.checked_sub(assigned);
    let message = if fee.is_some_and(|fee| fee > available) {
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

fn send(call: &Call<'_>) -> RpcResult<SendOutcome> {
    let outputs = call.args.any("outputs").unwrap_or(&Value::Null);
    let options = call.args.options("options")?;
    let (inputs, lock_time) = inputs_and_lock_time(options)?;
    let draft = Draft {
        version: raw_transaction::version(call.args)?,
        inputs: &inputs,
        recipients: recipients(call, outputs)?,
        lock_time,
        add_inputs_by_default: inputs.is_empty(),
    };
    call.wallet()?.with_synced(|open| {
        check_not_locked(open)?;
        let prepared = fund(call, open, draft)?;
        finish(call, open, prepared, options)
    })
}

/// Reads the preselected inputs and the lock time. A lock time of `None` leaves the choice to the
/// wallet. As in Bitcoin Core, an omitted lock time becomes 0 instead if an input has a sequence
/// number that the wallet would not use.
fn inputs_and_lock_time(options: &Arguments<'_>) -> Result<(Vec<TxIn>, Option<u32>), RpcError> {
    let lock_time = raw_transaction::lock_time(options)?;
    let replaceable = options.boolean(REPLACEABLE.name);
    let inputs = raw_transaction::inputs(options, replaceable, lock_time.unwrap_or(0))?;
    let is_custom =
        |input: &TxIn| !matches!(input.sequence, SEQUENCE_LOCKED | SEQUENCE_REPLACEABLE);
    if lock_time.is_none() && inputs.iter().any(is_custom) {
        return Ok((inputs, Some(0)));
    }
    Ok((inputs, lock_time))
}

/// Fails before coin selection if the wallet is locked. A watch-only wallet passes.
fn check_not_locked(open: &OpenWallet<'_>) -> Result<(), RpcError> {
    if open.wallet.has_private_keys() {
        spend::check_unlocked(open)?;
    }
    Ok(())
}

/// Signs and broadcasts the transaction, or returns it if the options say so or the wallet lacks a
/// key.
fn finish(
    call: &Call<'_>,
    open: &mut OpenWallet<'_>,
    prepared: PreparedTransaction,
    options: &Arguments<'_>,
) -> RpcResult<SendOutcome> {
    let fee = DecimalAmount(prepared.fee);

    // Without all the keys, return a PSBT with the signatures that the wallet can provide.
    let is_foreign = |coin: &WalletCoin| !open.wallet.owns(&coin.coin.pubkey_hash);
    if !open.wallet.has_private_keys() || prepared.coins.iter().any(is_foreign) {
        let mut psbt = Psbt::of(&prepared.tx)?;
        update_psbt(call, open, &mut psbt)?;
        if open.wallet.has_private_keys() {
            sign_all(call, open, &mut psbt)?;
            finalize_all(call, &mut psbt)?;
        }
        lock_inputs(open, options, &prepared.tx)?;
        return Ok(SendOutcome {
            txid: None,
            complete: false,
            fee,
            hex: None,
            psbt: Some(psbt.to_text()),
        });
    }

    let as_psbt = options.boolean_or_default("psbt")?;
    if options.boolean_or_default("add_to_wallet")? && !as_psbt {
        let signed = spend::send(&call.wallet_context(), open, prepared, TxMetadata::default())?;
        return Ok(SendOutcome {
            txid: Some(signed.txid),
            complete: true,
            fee,
            hex: None,
            psbt: None,
        });
    }

    // The caller wants the signed transaction back, without a broadcast.
    let unsigned = prepared.tx.clone();
    let signed = spend::sign(&call.wallet_context(), open, prepared)?;
    let psbt = complete_psbt(call, open, &unsigned, &signed.tx)?;
    lock_inputs(open, options, &unsigned)?;
    Ok(SendOutcome {
        txid: Some(signed.txid),
        complete: true,
        fee,
        hex: Some(hex::encode(signed.tx.to_bytes())),
        psbt: Some(psbt.to_text()),
    })
}
