//! Parses Bitcoin Core's scan objects: descriptors with optional derivation ranges.

use quarry_wallet::{Descriptor, MAX_IMPORT_RANGE};
use serde_json::Value;

use crate::error::RpcError;
use crate::schema::method::Call;

/// Default end of a range, inclusive (Bitcoin Core, `EvalDescriptorStringOrObject`).
const DEFAULT_LAST: u32 = 1_000;
/// Maximum descriptors per request. Each may require deriving thousands of addresses.
const MAX_OBJECTS: usize = 100;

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

/// Parses a scan object into its descriptors (several for a multipath descriptor) and the half-open
/// range of derivation indexes.
pub(crate) fn read(
    call: &Call<'_>,
    object: &Value,
) -> Result<(Vec<Descriptor>, u32, u32), RpcError> {
    let (text, range) = match object {
        Value::String(text) => (text.as_str(), None),
        Value::Object(fields) => {
            let text = fields.get("desc").and_then(Value::as_str);
            let text = text.ok_or_else(|| {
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
    let descriptors = Descriptor::parse_all(text, call.context.spec())?;
    let (first, end) = match range {
        Some(range) => range_of(range)?,
        None => (0, DEFAULT_LAST + 1),
    };
    // As in Bitcoin Core, ignore a range on an unranged descriptor: some clients always send one.
    if !descriptors.iter().any(Descriptor::is_ranged) {
        return Ok((descriptors, 0, 1));
    }
    check_length(&descriptors, first, end)?;
    Ok((descriptors, first, end))
}

/// Rejects a range that would derive more than [`MAX_IMPORT_RANGE`] addresses over all paths.
pub(crate) fn check_length(
    descriptors: &[Descriptor],
    first: u32,
    end: u32,
) -> Result<(), RpcError> {
    let paths = u32::try_from(descriptors.len()).unwrap_or(u32::MAX);
    if end - first > MAX_IMPORT_RANGE / paths.max(1) {
        Err(RpcError::invalid_parameter("Range is too large"))
    } else {
        Ok(())
    }
}

/// Parses a derivation index.
pub(crate) fn index(value: &Value) -> Option<u32> {
    value.as_u64().and_then(|index| u32::try_from(index).ok())
}

/// Parses an inclusive range, `end` or `[begin, end]`, into half-open bounds.
pub(crate) fn range_of(value: &Value) -> Result<(u32, u32), RpcError> {
    let wrong = |message: &str| RpcError::invalid_parameter(message);
    let (first, last) = match value {
        Value::Array(ends) => match &ends[..] {
            [first, last] => (index(first), index(last)),
            _ => (None, None),
        },
        end => (Some(0), index(end)),
    };
    let (Some(first), Some(last)) = (first, last) else {
        return Err(wrong("Range must be specified as end or as [begin,end]"));
    };
    if first > last {
        return Err(wrong("Range specified as [begin,end] must not have begin after end"));
    }
    if last >= 1 << 31 {
        return Err(wrong("Range is too large"));
    }
    Ok((first, last + 1))
}
