//! Parses Bitcoin Core's scan objects: descriptors with optional derivation ranges.

use std::ops::Range;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::PubkeyHash;
use quarry_wallet::{Descriptor, MAX_IMPORT_RANGE};
use serde_json::Value;

use crate::error::RpcError;

/// The indexes 0 to 1000, inclusive (Bitcoin Core, `EvalDescriptorStringOrObject`).
const DEFAULT_RANGE: Range<u32> = 0..1_001;
/// The range of an unranged descriptor, which has a single address.
pub(crate) const UNRANGED: Range<u32> = 0..1;
/// The first hardened BIP32 index, which no range may reach.
const FIRST_HARDENED_INDEX: u32 = 1 << 31;
/// Maximum descriptors per request. Each may require deriving thousands of addresses.
const MAX_OBJECTS: usize = 100;

/// A parsed scan object.
pub(crate) struct ScanObject {
    /// One descriptor for each path of a multipath descriptor, or else a single one.
    pub(crate) descriptors: Vec<Descriptor>,
    /// The derivation indexes.
    pub(crate) range: Range<u32>,
}

impl ScanObject {
    /// Parses a descriptor string, or an object with `desc` and optionally `range`.
    pub(crate) fn parse(object: &Value, spec: &ChainSpec) -> Result<Self, RpcError> {
        let (text, range) = match object {
            Value::String(text) => (text.as_str(), None),
            Value::Object(fields) => {
                let text = fields.get("desc").and_then(Value::as_str).ok_or_else(|| {
                    RpcError::invalid_parameter("Descriptor needs to be provided in scan object")
                })?;
                (text, fields.get("range").filter(|range| !range.is_null()))
            }
            _ => {
                return Err(RpcError::invalid_parameter(
                    "Scan object needs to be either a string or an object",
                ));
            }
        };
        let descriptors = Descriptor::parse_all(text, spec)?;
        let range = match range {
            Some(range) => parse_range(range)?,
            None => DEFAULT_RANGE,
        };
        // As in Bitcoin Core, ignore a range on an unranged descriptor: some clients always send
        // one.
        if !descriptors.iter().any(Descriptor::is_ranged) {
            return Ok(Self { descriptors, range: UNRANGED });
        }
        check_length(&descriptors, &range)?;
        Ok(Self { descriptors, range })
    }
}

/// Derives the addresses of a descriptor within `range`, each with its derivation index.
pub(crate) fn derive_hashes(
    descriptor: &Descriptor,
    range: &Range<u32>,
) -> impl Iterator<Item = (u32, PubkeyHash)> + use<> {
    range.clone().zip(descriptor.hashes(range.start, range.end))
}

/// Derives the first address of a descriptor, which is the only one unless it is ranged.
pub(crate) fn first_hash(descriptor: &Descriptor) -> Option<PubkeyHash> {
    descriptor.hashes(UNRANGED.start, UNRANGED.end).first().copied()
}

/// Rejects more than [`MAX_OBJECTS`] descriptors.
pub(crate) fn check_count(objects: &[Value]) -> Result<(), RpcError> {
    if objects.len() > MAX_OBJECTS {
        Err(RpcError::invalid_parameter(format!(
            "Too many descriptors: the maximum is {MAX_OBJECTS} per call"
        )))
    } else {
        Ok(())
    }
}

/// Rejects a range that would derive more than [`MAX_IMPORT_RANGE`] addresses over all paths.
pub(crate) fn check_length(descriptors: &[Descriptor], range: &Range<u32>) -> Result<(), RpcError> {
    let paths = u32::try_from(descriptors.len()).unwrap_or(u32::MAX);
    if range.end - range.start > MAX_IMPORT_RANGE / paths.max(1) {
        Err(RpcError::invalid_parameter("Range is too large"))
    } else {
        Ok(())
    }
}

/// Parses a derivation index.
pub(crate) fn parse_index(value: &Value) -> Option<u32> {
    value.as_u64().and_then(|index| u32::try_from(index).ok())
}

/// Parses an inclusive range, `end` or `[begin, end]`, into a half-open one.
pub(crate) fn parse_range(value: &Value) -> Result<Range<u32>, RpcError> {
    let (first, last) = match value {
        Value::Array(bounds) => match bounds.as_slice() {
            [first, last] => (parse_index(first), parse_index(last)),
            _ => (None, None),
        },
        last => (Some(0), parse_index(last)),
    };
    let (Some(first), Some(last)) = (first, last) else {
        let message = "Range must be specified as end or as [begin,end]";
        return Err(RpcError::invalid_parameter(message));
    };
    if first > last {
        let message = "Range specified as [begin,end] must not have begin after end";
        return Err(RpcError::invalid_parameter(message));
    }
    if last >= FIRST_HARDENED_INDEX {
        return Err(RpcError::invalid_parameter("Range is too large"));
    }
    Ok(first..last + 1)
}
