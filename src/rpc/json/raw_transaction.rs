//! Parses raw transactions from RPC arguments: JSON inputs and outputs as in
//! `createrawtransaction`, and signed or unsigned hex.

use std::collections::HashSet;

use itertools::Itertools;
use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{Address, SighashCache, parse_script_sig, verify};
use quarry_core::primitives::{
    Amount, Decode, Encode, OutPoint, PubkeyHash, Reader, SEQUENCE_FINAL, Script, Transaction,
    TxIn, TxOut, Txid,
};
use quarry_core::util::input::trim;
use quarry_wallet::spend::tx_builder::{SEQUENCE_LOCKED, SEQUENCE_REPLACEABLE};
use serde_json::Value;

use crate::error::{RpcError, code};
use crate::schema::arguments::{Arguments, amount_of, type_name, wrong_member_type};
use crate::schema::param::{DefaultValue, Kind, Param, optional, required};

/// Practical minimum size of a signed P2PKH scriptSig: a push opcode, 64 bytes of signature and
/// sighash type (shorter with probability about 2^-50), and 34 bytes for the public key push.
const MIN_SCRIPT_SIG_BYTES: usize = 1 + 64 + 34;

/// The default of [`REPLACEABLE`]. [`inputs`] applies it, because an explicit `true` is stricter.
const DEFAULT_REPLACEABLE: bool = true;

pub(crate) const OUTPUTS: Param = required(
    "outputs",
    Kind::ListOrObject,
    "The outputs, as {\"address\": amount, ...} or an array of such objects",
);
pub(crate) const LOCKTIME: Param = optional(
    "locktime",
    Kind::Integer,
    "The block height or Unix time before which the transaction cannot be mined",
)
.with_default(DefaultValue::Integer(0));
pub(crate) const TX_VERSION: Param =
    optional("version", Kind::Integer, "Transaction version, 1 or 2")
        .with_default(DefaultValue::Integer(2));

pub(crate) const INPUTS: Param = required(
    "inputs",
    Kind::List,
    "The inputs, as [{\"txid\": \"hex\", \"vout\": n, \"sequence\": n}, ...]",
);
pub(crate) const REPLACEABLE: Param = optional(
    "replaceable",
    Kind::Boolean,
    "Signal BIP125 replaceability in the sequence numbers. Mempool transactions are replaceable \
     regardless",
)
.with_default(DefaultValue::Boolean(DEFAULT_REPLACEABLE));

/// Accepted for compatibility with Bitcoin Core, and ignored.
pub(crate) const ISWITNESS: Param = optional(
    "iswitness",
    Kind::Boolean,
    "Ignored: transactions are always decoded in the non-witness format",
);

/// Builds an unsigned transaction from the arguments `inputs`, `outputs`, `locktime` and `version`.
pub(crate) fn assemble(
    args: &Arguments<'_>,
    replaceable: Option<bool>,
    address_version: u8,
) -> Result<Transaction, RpcError> {
    let lock_time = checked_lock_time(args.integer_or_default(LOCKTIME.name)?)?;
    Ok(Transaction {
        version: version(args)?,
        inputs: inputs(args, replaceable, lock_time)?,
        outputs: outputs(args.any("outputs"), address_version)?,
        lock_time,
    })
}

/// Reads a `locktime` option that has no fixed default.
pub(crate) fn lock_time(args: &Arguments<'_>) -> Result<Option<u32>, RpcError> {
    args.integer(LOCKTIME.name)?.map(checked_lock_time).transpose()
}

fn checked_lock_time(lock_time: i64) -> Result<u32, RpcError> {
    u32::try_from(lock_time)
        .map_err(|_| RpcError::invalid_parameter("Invalid parameter, locktime out of range"))
}

/// Reads the [`INPUTS`] argument or option. Missing sequence numbers follow from `replaceable` and
/// `lock_time`.
pub(crate) fn inputs(
    args: &Arguments<'_>,
    replaceable: Option<bool>,
    lock_time: u32,
) -> Result<Vec<TxIn>, RpcError> {
    let default_sequence = if replaceable.unwrap_or(DEFAULT_REPLACEABLE) {
        SEQUENCE_REPLACEABLE
    } else if lock_time == 0 {
        SEQUENCE_FINAL
    } else {
        SEQUENCE_LOCKED
    };
    let inputs: Vec<TxIn> = args
        .list(INPUTS.name)
        .unwrap_or_default()
        .iter()
        .map(|value| input(value, default_sequence))
        .collect::<Result<_, _>>()?;

    let signals_replacement = inputs.iter().any(|input| input.sequence <= SEQUENCE_REPLACEABLE);
    if replaceable == Some(true) && !inputs.is_empty() && !signals_replacement {
        return Err(RpcError::invalid_parameter(
            "Invalid parameter combination: Sequence number(s) contradict replaceable option",
        ));
    }
    Ok(inputs)
}

/// Reads the [`TX_VERSION`] argument or option.
pub(crate) fn version(args: &Arguments<'_>) -> Result<i32, RpcError> {
    match args.integer_or_default::<i64>(TX_VERSION.name)? {
        1 => Ok(1),
        2 => Ok(2),
        _ => Err(RpcError::invalid_parameter("Invalid parameter, version out of range(1~2)")),
    }
}

/// Parses `{"txid": …, "vout": …, "sequence": …}`.
fn input(value: &Value, default_sequence: u32) -> Result<TxIn, RpcError> {
    let previous_output = input_outpoint(value)?;
    let sequence = match value.get("sequence") {
        None | Some(Value::Null) => default_sequence,
        Some(value) => parse_u32(value, "sequence number")?,
    };
    Ok(TxIn { previous_output, script_sig: Script::default(), sequence })
}

/// Parses the outpoint of an input, with the errors of Bitcoin Core's `AddInputs`.
pub(crate) fn input_outpoint(value: &Value) -> Result<OutPoint, RpcError> {
    if !value.is_object() {
        return Err(type_error("object", value));
    }
    if !value["txid"].is_string() {
        return Err(type_error("string", &value["txid"]));
    }
    // `outpoint` parses the txid again. A malformed txid must be reported before a missing vout.
    Arguments::txid_in("txid", &value["txid"])?;
    if !value["vout"].is_number() {
        let message = "Invalid parameter, missing vout key";
        return Err(RpcError::invalid_parameter(message));
    }
    outpoint(value)
}

/// Parses the `txid` and `vout` members of an object, with the errors of Bitcoin Core's
/// `RPCTypeCheckObj`. Other members are ignored, so that an entry of `listunspent` is accepted.
pub(crate) fn outpoint(value: &Value) -> Result<OutPoint, RpcError> {
    if !value.is_object() {
        return Err(type_error("object", value));
    }
    let txid = member(value, "txid", Kind::Text)?;
    let vout = member(value, "vout", Kind::Integer)?;
    let txid: Txid = Arguments::txid_in("txid", txid)?;
    if vout.as_i64().is_some_and(|vout| vout < 0) {
        let message = "Invalid parameter, vout cannot be negative";
        return Err(RpcError::invalid_parameter(message));
    }
    let vout = parse_u32(vout, "vout")?;
    Ok(OutPoint { txid, vout })
}

/// Returns a required member of an object.
fn member<'a>(object: &'a Value, name: &str, kind: Kind) -> Result<&'a Value, RpcError> {
    match &object[name] {
        Value::Null => Err(RpcError::wrong_type(format!("Missing {name}"))),
        value if kind.accepts(value) => Ok(value),
        value => Err(wrong_member_type(name, kind, value)),
    }
}

fn type_error(expected: &str, value: &Value) -> RpcError {
    let actual = type_name(value);
    RpcError::wrong_type(format!("JSON value of type {actual} is not of expected type {expected}"))
}

fn parse_u32(value: &Value, name: &str) -> Result<u32, RpcError> {
    if !value.is_number() {
        return Err(RpcError::wrong_type(format!("{name}: expected a number")));
    }
    value.as_u64().and_then(|number| u32::try_from(number).ok()).ok_or_else(|| {
        RpcError::invalid_parameter(format!("Invalid parameter, {name} is out of range"))
    })
}

/// Parses an object that maps addresses to amounts, or an array of single-entry objects.
fn outputs(value: Option<&Value>, address_version: u8) -> Result<Vec<TxOut>, RpcError> {
    let mut outputs = Vec::new();
    let mut seen = HashSet::new();
    for (address, amount) in output_pairs(value)? {
        if address == "data" {
            return Err(RpcError::invalid_parameter(
                "Invalid parameter, data outputs are not supported on this chain",
            ));
        }
        let hash = listed_address(address, address_version)?;
        if !seen.insert(hash) {
            let message = format!("Invalid parameter, duplicated address: {address}");
            return Err(RpcError::invalid_parameter(message));
        }
        let value = output_amount(amount)?.into();
        outputs.push(TxOut { value, script_pubkey: Script::p2pkh(&hash) });
    }
    Ok(outputs)
}

/// Flattens both forms of the `outputs` argument into unparsed addresses and amounts.
fn output_pairs(value: Option<&Value>) -> Result<Vec<(&String, &Value)>, RpcError> {
    match value {
        Some(Value::Object(fields)) => Ok(fields.iter().collect()),
        Some(Value::Array(list)) => list.iter().map(single_pair).collect(),
        Some(_) | None => {
            Err(RpcError::invalid_parameter("Invalid parameter, output argument must be non-null"))
        }
    }
}

/// Returns the only member of an object.
fn single_pair(value: &Value) -> Result<(&String, &Value), RpcError> {
    let invalid = |problem: &str| {
        RpcError::invalid_parameter(format!("Invalid parameter, key-value pair {problem}"))
    };
    let fields = value.as_object().ok_or_else(|| invalid("not an object as expected"))?;
    fields.iter().exactly_one().map_err(|_| invalid("must contain exactly one key"))
}

/// Parses an address from a list. The error quotes the address, so that the user can tell which one
/// is invalid.
pub(crate) fn listed_address(text: &str, version: u8) -> Result<PubkeyHash, RpcError> {
    let address = Address::parse(trim(text), version)
        .map_err(|error| RpcError::invalid_address(text, &error))?;
    Ok(address.pubkey_hash())
}

/// Parses the amount of an output.
pub(crate) fn output_amount(value: &Value) -> Result<Amount, RpcError> {
    if value.is_string() || value.is_number() {
        amount_of("amount", value)
    } else {
        Err(RpcError::wrong_type("Amount is not a number or string"))
    }
}

/// Decodes a hex-encoded transaction.
pub(crate) fn decode(hex_text: &str) -> Result<Transaction, RpcError> {
    let failed = |reason: String| {
        let message =
            format!("TX decode failed. Make sure the tx has at least one input. ({reason})");
        RpcError::new(code::DESERIALIZATION_ERROR, message)
    };
    let bytes = hex::decode(hex_text.trim()).map_err(|error| failed(error.to_string()))?;
    Transaction::from_bytes(&bytes).map_err(|error| failed(error.to_string()))
}

/// Like [`decode`], but also accepts a transaction without inputs, as passed to
/// `fundrawtransaction`. On the wire a zero input count would be the segwit marker; Bitcoin Core's
/// `DecodeHexTx` makes the same exception.
pub(crate) fn decode_unfunded(hex_text: &str) -> Result<Transaction, RpcError> {
    decode(hex_text).or_else(|error| decode_without_inputs(hex_text).ok_or(error))
}

/// Decodes a transaction whose input count is zero. Returns `None` for anything else, in which case
/// the caller reports the error of the regular decoder.
fn decode_without_inputs(hex_text: &str) -> Option<Transaction> {
    let bytes = hex::decode(hex_text.trim()).ok()?;
    let mut reader = Reader::new(&bytes);
    let tx = Transaction {
        version: i32::decode(&mut reader).ok()?,
        inputs: reader.list().ok()?,
        outputs: reader.list().ok()?,
        lock_time: u32::decode(&mut reader).ok()?,
    };
    (tx.inputs.is_empty() && reader.remaining() == 0).then_some(tx)
}

/// Rejects a transaction that would exceed the consensus size limit once signed. Signature hashing
/// is quadratic (CVE-2013-2292), so signing or verifying the 120,000 inputs that fit in a request
/// would take minutes of CPU time.
///
/// # Errors
/// -26 if the transaction is too large.
pub(crate) fn check_size(tx: &Transaction, spec: &ChainSpec) -> Result<(), RpcError> {
    let missing_bytes: usize = tx
        .inputs
        .iter()
        .map(|input| MIN_SCRIPT_SIG_BYTES.saturating_sub(input.script_sig.len()))
        .sum();
    let size = tx.encoded_len() + missing_bytes;
    let max_size = spec.max_tx_size();
    if u32::try_from(size).is_ok_and(|size| size <= max_size) {
        return Ok(());
    }
    Err(RpcError::new(
        code::VERIFY_REJECTED,
        format!(
            "bad-txns-oversize, the signed transaction would be at least {size} bytes; the \
             maximum is {max_size}"
        ),
    ))
}

/// Whether input `index` has a valid scriptSig for a P2PKH output to `hash`. `digests` must be the
/// sighash cache of `tx`.
pub(crate) fn is_signed(
    tx: &Transaction,
    digests: &SighashCache,
    index: usize,
    hash: &PubkeyHash,
) -> bool {
    let Some(input) = tx.inputs.get(index) else {
        return false;
    };
    let Ok((signature, key)) = parse_script_sig(&input.script_sig) else {
        return false;
    };
    key.pubkey_hash() == *hash
        && verify(&key, &digests.signature_hash(index, &Script::p2pkh(hash)), &signature)
}
