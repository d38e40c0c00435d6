//! Options shared by the methods that fund a transaction.

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;

use quarry_core::primitives::{Amount, OutPoint, PubkeyHash, Transaction, hash160};
use quarry_core::util::input::excerpt;
use quarry_wallet::service::OpenWallet;
use quarry_wallet::service::spend::SpendRequest;
use quarry_wallet::{Descriptor, WalletCoin};
use serde_json::{Number, Value};

use super::addresses::address_of;
use crate::error::{RpcError, code};
use crate::json::core_types::WITNESS_SCALE_FACTOR;
use crate::json::raw_transaction::{self, REPLACEABLE};
use crate::json::scan_objects::first_hash;
use crate::schema::arguments::{Arguments, type_name};
use crate::schema::method::{Call, DefaultValue, Kind, Param, optional};

pub(crate) const INCLUDE_WATCHONLY: Param = optional(
    "include_watchonly",
    Kind::Boolean,
    "Ignored, as in Bitcoin Core 30 and later: a wallet is either entirely watch-only or has \
     all its keys",
);
pub(crate) const AVOID_REUSE: Param =
    optional("avoid_reuse", Kind::Boolean, "Not supported: must be false")
        .with_default(DefaultValue::Boolean(false));

/// Confirmation limits for automatic coin selection.
pub(crate) const CONFIRMATIONS: &[Param] = &[
    optional(
        "minconf",
        Kind::Integer,
        "Only select coins with at least this many confirmations; does not apply to preselected \
         inputs",
    )
    .with_default(DefaultValue::Integer(0)),
    optional("maxconf", Kind::Integer, "Only select coins with at most this many confirmations"),
];

/// Coin selection and change options. The aliases are the names in `fundrawtransaction`.
pub(crate) const FUNDING: &[Param] = &[
    optional(
        "add_inputs",
        Kind::Boolean,
        "Allow adding wallet coins to the preselected inputs (default: true for \
         fundrawtransaction, otherwise true only if no inputs are given)",
    ),
    optional(
        "include_unsafe",
        Kind::Boolean,
        "Allow spending unconfirmed outputs received from others",
    )
    .with_default(DefaultValue::Boolean(false)),
    optional(
        "change_address",
        Kind::Text,
        "The address that receives the change (default: a new change address)",
    )
    .with_alias("changeAddress"),
    optional(
        "change_position",
        Kind::Integer,
        "The 0-based index of the change output (default: last)",
    )
    .with_alias("changePosition"),
    optional("change_type", Kind::Text, "Must be \"legacy\", the only address type on this chain"),
    optional(
        "subtract_fee_from_outputs",
        Kind::List,
        "Indexes or addresses of the outputs from which the fee is deducted, in equal parts",
    )
    .with_alias("subtractFeeFromOutputs"),
    optional(
        "max_tx_weight",
        Kind::Integer,
        "The maximum transaction weight, at 4 weight units per byte",
    )
    .with_default(DefaultValue::Integer(MAX_STANDARD_TX_WEIGHT)),
];

/// Options of the methods that can return a transaction without broadcasting it.
pub(crate) const TX_OPTIONS: &[Param] = &[
    optional(
        "lock_unspents",
        Kind::Boolean,
        "Lock the selected coins if the transaction is not broadcast",
    )
    .with_default(DefaultValue::Boolean(false))
    .with_alias("lockUnspents"),
    optional(
        "locktime",
        Kind::Integer,
        "The block height or Unix time before which the transaction cannot be mined (default \
         for send and sendall: the current height). The wallet keeps the transaction until then",
    )
    .with_alias("lock_time"),
    REPLACEABLE,
    optional("include_watching", Kind::Boolean, "Ignored, as in Bitcoin Core 30 and later")
        .with_alias("includeWatching"),
    optional(
        "solving_data",
        Kind::Object,
        "The public keys of preselected inputs that are not the wallet's, as {\"pubkeys\": \
         [\"hex\", ...], \"descriptors\": [\"str\", ...]}",
    ),
];

/// Bitcoin Core's limit on the weight of a transaction that it relays.
const MAX_STANDARD_TX_WEIGHT: i64 = 400_000;

/// Valid range of `max_tx_weight`. It starts at 4 × Bitcoin Core's
/// `MIN_STANDARD_TX_NONWITNESS_SIZE`.
const MAX_WEIGHTS: RangeInclusive<i64> = 260..=MAX_STANDARD_TX_WEIGHT;

/// Valid range of an input's weight. It starts at the weight of an input without a script.
const INPUT_WEIGHTS: RangeInclusive<i64> = 165..=MAX_STANDARD_TX_WEIGHT;

/// Rejects `avoid_reuse=true`, as Bitcoin Core does for a wallet without that flag.
pub(crate) fn check_avoid_reuse(call: &Call<'_>) -> Result<(), RpcError> {
    if call.args.boolean_or_default(AVOID_REUSE.name)? {
        return Err(RpcError::new(
            code::WALLET_ERROR,
            "wallet does not have the \"avoid reuse\" feature enabled",
        ));
    }
    Ok(())
}

/// Parses the [`CONFIRMATIONS`] options into a range.
pub(crate) fn confirmations(options: &Arguments<'_>) -> Result<RangeInclusive<u32>, RpcError> {
    let min: i64 = options.integer_or_default("minconf")?;
    if min < 0 {
        return Err(RpcError::invalid_parameter("Negative minconf"));
    }
    let max: i64 = options.integer("maxconf")?.unwrap_or(i64::MAX);
    if max < min {
        return Err(RpcError::invalid_parameter(format!(
            "maxconf can't be lower than minconf: {max} < {min}"
        )));
    }
    Ok(within(min, max))
}

/// Clamps `min..=max` to valid confirmation counts. The range is empty if `max` is negative.
pub(crate) fn within(min: i64, max: i64) -> RangeInclusive<u32> {
    let clamp = |number: i64| u32::try_from(number.max(0)).unwrap_or(u32::MAX);
    if max < 0 { RangeInclusive::new(1, 0) } else { clamp(min)..=clamp(max) }
}

/// Applies the [`FUNDING`], [`TX_OPTIONS`] and [`CONFIRMATIONS`] options to a spend request.
pub(crate) fn apply_options(
    call: &Call<'_>,
    options: &Arguments<'_>,
    request: &mut SpendRequest,
) -> Result<(), RpcError> {
    if let Some(address) = options.text("change_address") {
        let hash = address_of(call, address).map_err(|error| {
            let message = "Change address must be a valid bitcoin address";
            RpcError::not_found(format!("{message}: {}", error.message))
        })?;
        request.change = Some(hash);
    }
    if let Some(position) = change_position(options, request.recipients.len())? {
        request.change_position = Some(position);
    }
    let payers = options.list("subtract_fee_from_outputs");
    request.fee_payers = fee_payers(call, &request.recipients, payers.unwrap_or_default())?;
    request.include_unsafe = options.boolean_or_default("include_unsafe")?;
    request.confirmations = confirmations(options)?;
    request.lock_time = raw_transaction::lock_time(options)?.or(request.lock_time);
    request.replaceable = options.boolean_or_default(REPLACEABLE.name)?;
    request.max_fee = call.context.wallet.max_tx_fee();
    request.max_bytes = max_tx_weight(options)? / WITNESS_SCALE_FACTOR as u64;

    if options.text("change_type").is_some() && request.change.is_some() {
        return Err(RpcError::invalid_parameter(
            "Cannot specify both change address and address type options",
        ));
    }
    if options.text("change_type").is_some_and(|kind| kind != "legacy") {
        return Err(RpcError::not_found("Unknown change type: only \"legacy\" is supported"));
    }
    request.add_inputs = options.boolean("add_inputs").unwrap_or(request.add_inputs);
    Ok(())
}

/// Reads the `change_position` option of a transaction that has `output_count` other outputs.
fn change_position(
    options: &Arguments<'_>,
    output_count: usize,
) -> Result<Option<usize>, RpcError> {
    let position = match options.integer::<i64>("change_position")? {
        // Older Bitcoin Core clients pass -1 for "any position".
        None | Some(-1) => return Ok(None),
        Some(position) => position,
    };
    match usize::try_from(position) {
        Ok(position) if position <= output_count => Ok(Some(position)),
        Ok(_) | Err(_) => Err(RpcError::invalid_parameter("changePosition out of bounds")),
    }
}

/// Reads the `max_tx_weight` option.
fn max_tx_weight(options: &Arguments<'_>) -> Result<u64, RpcError> {
    let weight: i64 = options.integer_or_default("max_tx_weight")?;
    if !MAX_WEIGHTS.contains(&weight) {
        let (min, max) = MAX_WEIGHTS.into_inner();
        let message = format!("Maximum transaction weight must be between {min} and {max}");
        return Err(RpcError::new(code::WALLET_ERROR, message));
    }
    Ok(weight.cast_unsigned())
}

/// Requires a weight or a public key for each of `coins` that is not the wallet's, as Bitcoin Core
/// does. This keeps a mistyped outpoint from funding a transaction that nobody can sign.
///
/// `weights` are objects with `txid`, `vout` and `weight`.
pub(crate) fn check_solvable<'a>(
    call: &Call<'_>,
    open: &OpenWallet<'_>,
    options: &Arguments<'_>,
    coins: &[WalletCoin],
    weights: impl Iterator<Item = &'a Value>,
) -> Result<(), RpcError> {
    let with_weight: HashSet<OutPoint> =
        weights.map(check_input_weight).collect::<Result<_, _>>()?;
    let solvable = solvable_hashes(call, options)?;
    let is_unsolvable = |coin: &&WalletCoin| {
        let hash = &coin.coin.pubkey_hash;
        !open.wallet.owns(hash) && !solvable.contains(hash) && !with_weight.contains(&coin.outpoint)
    };
    let Some(coin) = coins.iter().find(is_unsolvable) else {
        return Ok(());
    };
    let txid = coin.outpoint.txid.to_string();
    let vout = coin.outpoint.vout;
    let message = format!(
        "Not solvable pre-selected input COutPoint({txid:.10}, {vout}): it is not the wallet's; \
         give its public key in solving_data"
    );
    Err(RpcError::new(code::WALLET_ERROR, message))
}

/// Checks an input's weight and returns its outpoint. The weight is not used, because all inputs
/// have the same maximum size.
fn check_input_weight(value: &Value) -> Result<OutPoint, RpcError> {
    let outpoint = raw_transaction::input_outpoint(value)?;
    let (min_weight, max_weight) = INPUT_WEIGHTS.into_inner();
    let problem = match value["weight"].as_i64() {
        None => "missing weight key".to_owned(),
        Some(weight) if weight < min_weight => format!("weight cannot be less than {min_weight}"),
        Some(weight) if weight > max_weight => {
            format!("weight cannot be greater than the maximum standard tx weight of {max_weight}")
        }
        Some(_) => return Ok(outpoint),
    };
    let message = format!("Invalid parameter, {problem}");
    Err(RpcError::invalid_parameter(message))
}

/// The hashes of the public keys that the `solving_data` option lists or has descriptors for.
fn solvable_hashes(
    call: &Call<'_>,
    options: &Arguments<'_>,
) -> Result<HashSet<PubkeyHash>, RpcError> {
    let data = options.any("solving_data").unwrap_or(&Value::Null);
    let texts = |name: &str| -> Result<Vec<&str>, RpcError> {
        let texts = match &data[name] {
            Value::Null => Some(Vec::new()),
            Value::Array(list) => list.iter().map(Value::as_str).collect(),
            _ => None,
        };
        let message = format!("solving_data: {name} must be an array of strings");
        texts.ok_or_else(|| RpcError::wrong_type(message))
    };
    let mut hashes = HashSet::new();
    for text in texts("pubkeys")? {
        let invalid = |what| RpcError::not_found(format!("Pubkey \"{}\" {what}", excerpt(text)));
        let key = hex::decode(text).map_err(|_| invalid("must be a hex string"))?;
        // These are the lengths of a compressed and an uncompressed public key.
        if !matches!(key.len(), 33 | 65) {
            return Err(invalid("must have a length of either 33 or 65 bytes"));
        }
        hashes.insert(hash160(&key));
    }
    // No script helps to spend a P2PKH output, so scripts are only checked.
    if let Some(text) = texts("scripts")?.iter().find(|text| hex::decode(text).is_err()) {
        let text = excerpt(text);
        return Err(RpcError::not_found(format!("'{text}' is not hex")));
    }
    for text in texts("descriptors")? {
        call.check_cancelled()?;
        let descriptors = Descriptor::parse_all(text, call.context.spec()).map_err(|error| {
            RpcError::invalid_parameter(format!("Unable to parse descriptor: {error}"))
        })?;
        let solvable = descriptors.iter().filter(|descriptor| descriptor.is_solvable());
        hashes.extend(solvable.filter_map(first_hash));
    }
    Ok(hashes)
}

/// Resolves a list of output indexes and addresses to the indexes of the recipients from whose
/// amounts the fee is deducted.
pub(crate) fn fee_payers(
    call: &Call<'_>,
    recipients: &[(PubkeyHash, Amount)],
    list: &[Value],
) -> Result<Vec<usize>, RpcError> {
    // Use a map, as both lists may have 100,000 entries. A repeated address means its first output.
    let mut positions: HashMap<PubkeyHash, usize> = HashMap::with_capacity(recipients.len());
    for (position, (hash, _)) in recipients.iter().enumerate() {
        positions.entry(*hash).or_insert(position);
    }

    let mut payers = Vec::with_capacity(list.len());
    let mut seen = HashSet::new();
    for payer in list {
        let position = match payer {
            Value::String(address) => position_of_address(call, &positions, address)?,
            Value::Number(number) => parse_position(number, recipients.len())?,
            other => {
                return Err(invalid_payer(format!("invalid value type: {}", type_name(other))));
            }
        };
        if !seen.insert(position) {
            return Err(invalid_payer(format!("duplicated position: {position}")));
        }
        payers.push(position);
    }
    Ok(payers)
}

fn position_of_address(
    call: &Call<'_>,
    positions: &HashMap<PubkeyHash, usize>,
    address: &str,
) -> Result<usize, RpcError> {
    if let Ok(hash) = address_of(call, address)
        && let Some(position) = positions.get(&hash)
    {
        return Ok(*position);
    }
    Err(invalid_payer(format!("destination {} not found in tx outputs", excerpt(address))))
}

fn parse_position(number: &Number, output_count: usize) -> Result<usize, RpcError> {
    match number.as_u64().and_then(|position| usize::try_from(position).ok()) {
        Some(position) if position < output_count => Ok(position),
        _ if number.as_i64().is_some_and(i64::is_negative) => {
            Err(invalid_payer(format!("negative position: {number}")))
        }
        _ => Err(invalid_payer(format!("position too large: {number}"))),
    }
}

fn invalid_payer(problem: String) -> RpcError {
    RpcError::invalid_parameter(format!("Invalid parameter 'subtract fee from output', {problem}"))
}

/// Locks the inputs of an unbroadcast transaction if `lock_unspents` is set.
pub(crate) fn lock_inputs(
    open: &mut OpenWallet<'_>,
    options: &Arguments<'_>,
    tx: &Transaction,
) -> Result<(), RpcError> {
    if options.boolean_or_default("lock_unspents")? {
        let outpoints = tx.inputs.iter().map(|input| input.previous_output);
        open.locked_coins.extend(outpoints);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn confirmation_range_is_validated_and_clamped() {
        const OPTIONS: Param = optional("options", Kind::Object, "").with_options(&[CONFIRMATIONS]);
        let of = |options: Value| {
            let options = Arguments::of_object(&OPTIONS, Some(&options))?;
            confirmations(&options)
        };
        assert_eq!(of(json!({})), Ok(0..=u32::MAX));
        assert_eq!(of(json!({ "minconf": 6, "maxconf": 6 })), Ok(6..=6));
        let max = json!({ "minconf": 5_000_000_000_i64 });
        assert_eq!(of(max), Ok(u32::MAX..=u32::MAX));
        for (options, code) in [
            (json!({ "minconf": -1 }), code::INVALID_PARAMETER),
            (json!({ "maxconf": -1 }), code::INVALID_PARAMETER),
            (json!({ "minconf": 2, "maxconf": 1 }), code::INVALID_PARAMETER),
            (json!({ "minconf": "1" }), code::TYPE_ERROR),
            (json!({ "maxconf": 1.5 }), code::TYPE_ERROR),
        ] {
            let error = of(options.clone()).expect_err("invalid range");
            assert_eq!(error.code, code, "{options}");
        }
        assert_eq!(within(-5, 0), 0..=0);
        assert!(within(0, -1).is_empty() && within(3, 2).is_empty());
    }
}
