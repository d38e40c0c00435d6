//! Version 2 PSBTs (BIP370), which spread the unsigned transaction over the PSBT's maps.
//!
//! rust-bitcoin reads only version 0, but preserves unknown fields. A version 2 PSBT is therefore
//! held as a version 0 one that also has the version 2 fields, and only its global map is rewritten
//! when it is parsed or serialized.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bitcoin::VarInt;
use bitcoin::consensus::{Decodable, deserialize, serialize};
use bitcoin::psbt::raw::Key;
use quarry_core::primitives::{
    Decode, Encode, OutPoint, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, UncheckedAmount,
};

use super::{Psbt, PsbtError};

const MAGIC: &[u8] = b"psbt\xff";
/// Ends a map: a key of length zero.
const MAP_SEPARATOR: u8 = 0x00;

// The key types of BIP174 and BIP370, without their prefix `PSBT_`.
const GLOBAL_UNSIGNED_TX: u8 = 0x00;
const GLOBAL_TX_VERSION: u8 = 0x02;
const GLOBAL_FALLBACK_LOCKTIME: u8 = 0x03;
const GLOBAL_INPUT_COUNT: u8 = 0x04;
const GLOBAL_OUTPUT_COUNT: u8 = 0x05;
const GLOBAL_TX_MODIFIABLE: u8 = 0x06;
const GLOBAL_VERSION: u8 = 0xfb;
const IN_PREVIOUS_TXID: u8 = 0x0e;
const IN_OUTPUT_INDEX: u8 = 0x0f;
const IN_SEQUENCE: u8 = 0x10;
const IN_REQUIRED_TIME_LOCKTIME: u8 = 0x11;
const IN_REQUIRED_HEIGHT_LOCKTIME: u8 = 0x12;
const OUT_AMOUNT: u8 = 0x03;
const OUT_SCRIPT: u8 = 0x04;

// The key types that BIP370 adds to each kind of map.
pub(super) const GLOBAL_FIELDS: RangeInclusive<u8> = GLOBAL_TX_VERSION..=GLOBAL_TX_MODIFIABLE;
pub(super) const INPUT_FIELDS: RangeInclusive<u8> = IN_PREVIOUS_TXID..=IN_REQUIRED_HEIGHT_LOCKTIME;
pub(super) const OUTPUT_FIELDS: RangeInclusive<u8> = OUT_AMOUNT..=OUT_SCRIPT;

/// Lock times from this value on are Unix times, and lower ones are heights.
const LOCKTIME_THRESHOLD: u32 = 500_000_000;

/// The flag of `PSBT_GLOBAL_TX_MODIFIABLE` that allows changes of the inputs.
pub const INPUTS_MODIFIABLE: u8 = 1;
/// The flag of `PSBT_GLOBAL_TX_MODIFIABLE` that allows changes of the outputs.
pub const OUTPUTS_MODIFIABLE: u8 = 2;
/// The flag of `PSBT_GLOBAL_TX_MODIFIABLE` for a signature with `SIGHASH_SINGLE`.
pub const HAS_SIGHASH_SINGLE: u8 = 4;

/// The serialization of a PSBT.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PsbtVersion {
    /// BIP174.
    V0 = 0,
    /// BIP370.
    V2 = 2,
}

/// The optional version 2 fields of an input.
#[derive(Debug, Clone, Copy)]
pub struct InputLocks {
    /// The input's sequence number.
    pub sequence: Option<u32>,
    /// The lowest lock time that the input requires, as a Unix time.
    pub time: Option<u32>,
    /// The lowest lock time that the input requires, as a height.
    pub height: Option<u32>,
}

/// The key-value pairs of one map.
pub(super) type Map = BTreeMap<Key, Vec<u8>>;

/// Returns the map key of a field that has a type but no key data.
const fn key(type_value: u8) -> Key {
    Key { type_value, key: Vec::new() }
}

/// Returns a key's type and data, without the length that precedes them in a PSBT.
pub(super) fn key_bytes(key: &Key) -> Vec<u8> {
    [&[key.type_value], &key.key[..]].concat()
}

fn malformed(reason: impl ToString) -> PsbtError {
    PsbtError::Malformed(reason.to_string())
}

/// Reads one map from the front of `bytes`.
fn read_map(bytes: &mut &[u8]) -> Result<Map, PsbtError> {
    let mut read_item =
        || Vec::<u8>::consensus_decode(bytes).map_err(|_| malformed("truncated map"));
    let mut map = Map::new();
    // An empty key ends the map.
    while let [type_value, data @ ..] = read_item()?.as_slice() {
        let key = Key { type_value: *type_value, key: data.to_vec() };
        let value = read_item()?;
        if map.insert(key, value).is_some() {
            return Err(malformed("duplicate key"));
        }
    }
    Ok(map)
}

/// Serializes a PSBT from its global map and the serialized maps that follow.
fn write_psbt(global: &Map, rest: &[u8]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for (key, value) in global {
        bytes.extend(serialize(&key_bytes(key)));
        bytes.extend(serialize(value));
    }
    bytes.push(MAP_SEPARATOR);
    bytes.extend(rest);
    bytes
}

/// Decodes the field of type `field`. Returns `None` if it is absent, and fails if it is invalid.
fn optional_field<T: Decodable>(map: &Map, field: u8) -> Result<Option<T>, PsbtError> {
    let Some(bytes) = map.get(&key(field)) else {
        return Ok(None);
    };
    match deserialize(bytes) {
        Ok(value) => Ok(Some(value)),
        Err(_) => Err(malformed(format_args!("field {field:#04x} has an invalid value"))),
    }
}

fn required_field<T: Decodable>(map: &Map, field: u8, name: &str) -> Result<T, PsbtError> {
    optional_field(map, field)?.ok_or_else(|| missing(name))
}

fn missing(name: &str) -> PsbtError {
    malformed(format_args!("{name} is required in PSBTv2"))
}

impl InputLocks {
    fn read(map: &Map) -> Result<Self, PsbtError> {
        let locks = Self {
            sequence: optional_field(map, IN_SEQUENCE)?,
            time: optional_field(map, IN_REQUIRED_TIME_LOCKTIME)?,
            height: optional_field(map, IN_REQUIRED_HEIGHT_LOCKTIME)?,
        };
        if locks.time.is_some_and(|time| time < LOCKTIME_THRESHOLD) {
            return Err(malformed("Required time based locktime is invalid"));
        }
        let heights = 1..LOCKTIME_THRESHOLD;
        if locks.height.is_some_and(|height| !heights.contains(&height)) {
            return Err(malformed("Required height based locktime is invalid"));
        }
        Ok(locks)
    }
}

/// The lock time that the inputs require, if any (BIP370, "Determining Lock Time").
fn required_lock_time(inputs: &[InputLocks]) -> Result<Option<u32>, PsbtError> {
    let locked = inputs.iter().filter(|locks| locks.time.is_some() || locks.height.is_some());
    // Heights take precedence if all these inputs accept both kinds of lock time.
    if locked.clone().all(|locks| locks.height.is_some()) {
        Ok(locked.filter_map(|locks| locks.height).max())
    } else if locked.clone().all(|locks| locks.time.is_some()) {
        Ok(locked.filter_map(|locks| locks.time).max())
    } else {
        Err(malformed("the inputs require incompatible lock times"))
    }
}

/// Assembles the unsigned transaction from the global map and the serialized maps that follow.
fn unsigned_tx(global: &Map, mut rest: &[u8]) -> Result<Transaction, PsbtError> {
    let version = required_field(global, GLOBAL_TX_VERSION, "PSBT_GLOBAL_TX_VERSION")?;
    let VarInt(input_count) =
        required_field(global, GLOBAL_INPUT_COUNT, "PSBT_GLOBAL_INPUT_COUNT")?;
    let VarInt(output_count) =
        required_field(global, GLOBAL_OUTPUT_COUNT, "PSBT_GLOBAL_OUTPUT_COUNT")?;
    let fallback = optional_field(global, GLOBAL_FALLBACK_LOCKTIME)?;
    // The transaction does not need these flags, but they must be valid.
    optional_field::<u8>(global, GLOBAL_TX_MODIFIABLE)?;

    // The counts are untrusted, so nothing is allocated before a map has been read.
    let mut inputs = Vec::new();
    let mut all_locks = Vec::new();
    for _ in 0..input_count {
        let map = read_map(&mut rest)?;
        let txid: [u8; 32] = required_field(&map, IN_PREVIOUS_TXID, "Previous TXID")?;
        let locks = InputLocks::read(&map)?;
        inputs.push(TxIn {
            previous_output: OutPoint {
                txid: Decode::from_bytes(&txid).map_err(malformed)?,
                vout: required_field(&map, IN_OUTPUT_INDEX, "Previous output's index")?,
            },
            script_sig: Script::default(),
            sequence: locks.sequence.unwrap_or(SEQUENCE_FINAL),
        });
        all_locks.push(locks);
    }

    let mut outputs = Vec::new();
    for _ in 0..output_count {
        let mut map = read_map(&mut rest)?;
        let value = UncheckedAmount(required_field(&map, OUT_AMOUNT, "Output amount")?);
        let script = map.remove(&key(OUT_SCRIPT)).ok_or_else(|| missing("Output script"))?;
        outputs.push(TxOut { value, script_pubkey: Script::from(script) });
    }

    let lock_time = required_lock_time(&all_locks)?.or(fallback).unwrap_or(0);
    Ok(Transaction { version, inputs, outputs, lock_time })
}

/// Parses a PSBT of either version.
pub(super) fn parse(bytes: &[u8]) -> Result<bitcoin::Psbt, PsbtError> {
    let mut rest = bytes.strip_prefix(MAGIC).ok_or_else(|| malformed("invalid magic"))?;
    let mut global = read_map(&mut rest)?;
    if optional_field(&global, GLOBAL_VERSION)? != Some(PsbtVersion::V2 as u32) {
        let psbt = bitcoin::Psbt::deserialize(bytes).map_err(malformed)?;
        check_version_0(&psbt)?;
        return Ok(psbt);
    }

    if global.contains_key(&key(GLOBAL_UNSIGNED_TX)) {
        return Err(malformed("PSBT_GLOBAL_UNSIGNED_TX is not allowed in PSBTv2"));
    }
    let tx = unsigned_tx(&global, rest)?;
    global.insert(key(GLOBAL_UNSIGNED_TX), tx.to_bytes());
    global.remove(&key(GLOBAL_VERSION));
    let mut psbt = bitcoin::Psbt::deserialize(&write_psbt(&global, rest)).map_err(malformed)?;
    psbt.version = PsbtVersion::V2 as u32;
    Ok(psbt)
}

/// Rejects version 2 fields in a version 0 PSBT, where they could contradict its transaction.
fn check_version_0(psbt: &bitcoin::Psbt) -> Result<(), PsbtError> {
    let in_global = has_any_field(&psbt.unknown, GLOBAL_FIELDS);
    let in_input = psbt.inputs.iter().any(|input| has_any_field(&input.unknown, INPUT_FIELDS));
    let in_output = psbt.outputs.iter().any(|output| has_any_field(&output.unknown, OUTPUT_FIELDS));
    if in_global || in_input || in_output {
        return Err(malformed("a version 2 field is not allowed in PSBTv0"));
    }
    Ok(())
}

fn has_any_field(map: &Map, mut fields: RangeInclusive<u8>) -> bool {
    fields.any(|field| map.contains_key(&key(field)))
}

impl Psbt {
    /// Like [`of`](Self::of), in the given version.
    pub fn of_version(tx: &Transaction, version: PsbtVersion) -> Result<Self, PsbtError> {
        let mut psbt = Self::of(tx)?;
        if version == PsbtVersion::V0 {
            return Ok(psbt);
        }
        let inner = &mut psbt.inner;
        inner.version = version as u32;
        inner.unknown.extend([
            (key(GLOBAL_TX_VERSION), serialize(&tx.version)),
            (key(GLOBAL_FALLBACK_LOCKTIME), serialize(&tx.lock_time)),
            (key(GLOBAL_INPUT_COUNT), serialize(&VarInt::from(tx.inputs.len()))),
            (key(GLOBAL_OUTPUT_COUNT), serialize(&VarInt::from(tx.outputs.len()))),
        ]);
        for (fields, input) in inner.inputs.iter_mut().zip(&tx.inputs) {
            let point = input.previous_output;
            fields.unknown.extend([
                (key(IN_PREVIOUS_TXID), Encode::to_bytes(&point.txid)),
                (key(IN_OUTPUT_INDEX), serialize(&point.vout)),
                (key(IN_SEQUENCE), serialize(&input.sequence)),
            ]);
        }
        for (fields, output) in inner.outputs.iter_mut().zip(&tx.outputs) {
            let UncheckedAmount(satoshis) = output.value;
            fields.unknown.extend([
                (key(OUT_AMOUNT), serialize(&satoshis)),
                (key(OUT_SCRIPT), output.script_pubkey.as_bytes().to_vec()),
            ]);
        }
        Ok(psbt)
    }

    /// The version in which this PSBT is written.
    pub const fn version(&self) -> PsbtVersion {
        if self.inner.version == PsbtVersion::V2 as u32 { PsbtVersion::V2 } else { PsbtVersion::V0 }
    }

    /// Serializes the PSBT in its version.
    pub(super) fn serialize(&self) -> Vec<u8> {
        let bytes = self.inner.serialize();
        if self.version() == PsbtVersion::V0 {
            return bytes;
        }
        let mut rest = &bytes[MAGIC.len()..];
        let mut global = read_map(&mut rest).expect("rust-bitcoin writes well-formed maps");
        global.remove(&key(GLOBAL_UNSIGNED_TX));
        write_psbt(&global, rest)
    }

    /// The lock time that applies if no input requires one.
    pub fn fallback_lock_time(&self) -> Option<u32> {
        // `parse` has already rejected an invalid value.
        optional_field(&self.inner.unknown, GLOBAL_FALLBACK_LOCKTIME).ok()?
    }

    /// The flags of `PSBT_GLOBAL_TX_MODIFIABLE`.
    pub fn modifiable(&self) -> Option<u8> {
        // `parse` has already rejected an invalid value.
        optional_field(&self.inner.unknown, GLOBAL_TX_MODIFIABLE).ok()?
    }

    pub(super) fn set_modifiable(&mut self, flags: u8) {
        self.inner.unknown.insert(key(GLOBAL_TX_MODIFIABLE), vec![flags]);
    }

    /// Returns the flags after combining with `other`, or `None` if neither PSBT has the field.
    pub(super) fn combined_modifiable(&self, other: &Self) -> Option<u8> {
        if self.modifiable().is_none() && other.modifiable().is_none() {
            return None;
        }
        let ours = self.modifiable().unwrap_or(0);
        let theirs = other.modifiable().unwrap_or(0);
        let allowed_by_both = ours & theirs;
        let sighash_single_in_either = (ours | theirs) & HAS_SIGHASH_SINGLE;
        Some(allowed_by_both | sighash_single_in_either)
    }

    /// The optional version 2 fields of the input with this index.
    pub fn input_locks(&self, input: usize) -> Option<InputLocks> {
        InputLocks::read(&self.inner.inputs.get(input)?.unknown).ok()
    }
}
