//! Version 2 PSBTs (BIP370), which spread the unsigned transaction over the PSBT's maps.
//!
//! rust-bitcoin reads only version 0, but preserves unknown fields. A version 2 PSBT is therefore
//! held as a version 0 one that also has the version 2 fields, and only its global map is rewritten
//! when it is parsed or serialized.

use std::collections::BTreeMap;

use bitcoin::VarInt;
use bitcoin::consensus::{Decodable, deserialize, serialize};
use bitcoin::psbt::raw::Key;
use quarry_core::primitives::{
    Decode, Encode, OutPoint, SEQUENCE_FINAL, Script, Transaction, TxIn, TxOut, UncheckedAmount,
};

use super::{Psbt, PsbtError};

const MAGIC: &[u8] = b"psbt\xff";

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
type Map = BTreeMap<Key, Vec<u8>>;

const fn key(type_value: u8) -> Key {
    Key { type_value, key: Vec::new() }
}

fn malformed(reason: impl ToString) -> PsbtError {
    PsbtError::Malformed(reason.to_string())
}

/// Reads one map from the front of `bytes`.
fn read_map(bytes: &mut &[u8]) -> Result<Map, PsbtError> {
    let mut next = || Vec::<u8>::consensus_decode(bytes).map_err(|_| malformed("truncated map"));
    let mut map = Map::new();
    while let [type_value, data @ ..] = next()?.as_slice() {
        let key = Key { type_value: *type_value, key: data.to_vec() };
        if map.insert(key, next()?).is_some() {
            return Err(malformed("duplicate key"));
        }
    }
    Ok(map)
}

/// Serializes a PSBT from its global map and the serialized maps that follow.
fn write(global: &Map, rest: &[u8]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for (key, value) in global {
        bytes.extend(serialize(&[&[key.type_value], &key.key[..]].concat()));
        bytes.extend(serialize(value));
    }
    bytes.push(0);
    bytes.extend(rest);
    bytes
}

fn optional<T: Decodable>(map: &Map, field: u8) -> Result<Option<T>, PsbtError> {
    let value = map.get(&key(field)).map(|value| deserialize(value));
    let invalid = |_| malformed(format_args!("field {field:#04x} has an invalid value"));
    value.transpose().map_err(invalid)
}

fn required<T: Decodable>(map: &Map, field: u8, name: &str) -> Result<T, PsbtError> {
    optional(map, field)?.ok_or_else(|| missing(name))
}

fn missing(name: &str) -> PsbtError {
    malformed(format_args!("{name} is required in PSBTv2"))
}

impl InputLocks {
    fn read(map: &Map) -> Result<Self, PsbtError> {
        let locks = Self {
            sequence: optional(map, IN_SEQUENCE)?,
            time: optional(map, IN_REQUIRED_TIME_LOCKTIME)?,
            height: optional(map, IN_REQUIRED_HEIGHT_LOCKTIME)?,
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
    let locked = inputs.iter().filter(|it| it.time.or(it.height).is_some());
    let heights: Option<Vec<u32>> = locked.clone().map(|it| it.height).collect();
    let values = heights.or_else(|| locked.map(|it| it.time).collect());
    let values = values.ok_or_else(|| malformed("the inputs require incompatible lock times"))?;
    Ok(values.into_iter().max())
}

/// Assembles the unsigned transaction from the global map and the serialized maps that follow.
fn unsigned_tx(global: &Map, mut rest: &[u8]) -> Result<Transaction, PsbtError> {
    let version = required(global, GLOBAL_TX_VERSION, "PSBT_GLOBAL_TX_VERSION")?;
    let VarInt(input_count) = required(global, GLOBAL_INPUT_COUNT, "PSBT_GLOBAL_INPUT_COUNT")?;
    let VarInt(output_count) = required(global, GLOBAL_OUTPUT_COUNT, "PSBT_GLOBAL_OUTPUT_COUNT")?;
    let fallback = optional(global, GLOBAL_FALLBACK_LOCKTIME)?;
    optional::<u8>(global, GLOBAL_TX_MODIFIABLE)?;
    // The counts are untrusted, so nothing is allocated before a map has been read.
    let (mut inputs, mut outputs, mut all_locks) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..input_count {
        let map = read_map(&mut rest)?;
        let txid: [u8; 32] = required(&map, IN_PREVIOUS_TXID, "Previous TXID")?;
        let locks = InputLocks::read(&map)?;
        inputs.push(TxIn {
            previous_output: OutPoint {
                txid: Decode::from_bytes(&txid).map_err(malformed)?,
                vout: required(&map, IN_OUTPUT_INDEX, "Previous output's index")?,
            },
            script_sig: Script::default(),
            sequence: locks.sequence.unwrap_or(SEQUENCE_FINAL),
        });
        all_locks.push(locks);
    }
    for _ in 0..output_count {
        let mut map = read_map(&mut rest)?;
        let value = UncheckedAmount(required(&map, OUT_AMOUNT, "Output amount")?);
        let script = map.remove(&key(OUT_SCRIPT));
        outputs.push(TxOut {
            value,
            script_pubkey: Script::from(script.ok_or_else(|| missing("Output script"))?),
        });
    }
    Ok(Transaction {
        version,
        inputs,
        outputs,
        lock_time: required_lock_time(&all_locks)?.or(fallback).unwrap_or(0),
    })
}

/// Parses a PSBT of either version.
pub(super) fn parse(bytes: &[u8]) -> Result<bitcoin::Psbt, PsbtError> {
    let rest = bytes.strip_prefix(MAGIC);
    let mut rest = rest.ok_or_else(|| malformed("invalid magic"))?;
    let mut global = read_map(&mut rest)?;
    if optional(&global, GLOBAL_VERSION)? != Some(PsbtVersion::V2 as u32) {
        let psbt = bitcoin::Psbt::deserialize(bytes).map_err(malformed)?;
        check_version_0(&psbt)?;
        return Ok(psbt);
    }
    if global.contains_key(&key(GLOBAL_UNSIGNED_TX)) {
        let reason = "PSBT_GLOBAL_UNSIGNED_TX is not allowed in PSBTv2";
        return Err(malformed(reason));
    }
    let tx = unsigned_tx(&global, rest)?;
    global.insert(key(GLOBAL_UNSIGNED_TX), tx.to_bytes());
    global.remove(&key(GLOBAL_VERSION));
    let mut psbt = bitcoin::Psbt::deserialize(&write(&global, rest)).map_err(malformed)?;
    psbt.version = PsbtVersion::V2 as u32;
    Ok(psbt)
}

/// Rejects version 2 fields in a version 0 PSBT, where they could contradict its transaction.
fn check_version_0(psbt: &bitcoin::Psbt) -> Result<(), PsbtError> {
    let has = |map: &Map, first, last| (first..=last).any(|field| map.contains_key(&key(field)));
    let (mut inputs, mut outputs) = (psbt.inputs.iter(), psbt.outputs.iter());
    if has(&psbt.unknown, GLOBAL_TX_VERSION, GLOBAL_TX_MODIFIABLE)
        || inputs.any(|it| has(&it.unknown, IN_PREVIOUS_TXID, IN_REQUIRED_HEIGHT_LOCKTIME))
        || outputs.any(|it| has(&it.unknown, OUT_AMOUNT, OUT_SCRIPT))
    {
        return Err(malformed("a version 2 field is not allowed in PSBTv0"));
    }
    Ok(())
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
        let count = |count: usize| serialize(&VarInt::from(count));
        inner.unknown.extend([
            (key(GLOBAL_TX_VERSION), serialize(&tx.version)),
            (key(GLOBAL_FALLBACK_LOCKTIME), serialize(&tx.lock_time)),
            (key(GLOBAL_INPUT_COUNT), count(tx.inputs.len())),
            (key(GLOBAL_OUTPUT_COUNT), count(tx.outputs.len())),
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
            fields.unknown.extend([
                (key(OUT_AMOUNT), serialize(&output.value.0)),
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
        write(&global, rest)
    }

    /// The lock time that applies if no input requires one.
    pub fn fallback_lock_time(&self) -> Option<u32> {
        optional(&self.inner.unknown, GLOBAL_FALLBACK_LOCKTIME).ok()?
    }

    /// The flags of `PSBT_GLOBAL_TX_MODIFIABLE`.
    pub fn modifiable(&self) -> Option<u8> {
        optional(&self.inner.unknown, GLOBAL_TX_MODIFIABLE).ok()?
    }

    pub(super) fn set_modifiable(&mut self, flags: Option<u8>) {
        let field = flags.map(|flags| (key(GLOBAL_TX_MODIFIABLE), vec![flags]));
        self.inner.unknown.extend(field);
    }

    /// The flags after combining with `other`: only what both allow stays modifiable.
    pub(super) fn combined_modifiable(&self, other: &Self) -> Option<u8> {
        let (ours, theirs) = (self.modifiable(), other.modifiable());
        ours.or(theirs)?;
        let (ours, theirs) = (ours.unwrap_or(0), theirs.unwrap_or(0));
        Some((ours & theirs) | ((ours | theirs) & HAS_SIGHASH_SINGLE))
    }

    /// The optional version 2 fields of the input with this index.
    pub fn input_locks(&self, input: usize) -> Option<InputLocks> {
        InputLocks::read(&self.inner.inputs.get(input)?.unknown).ok()
    }
}
