//! The fields that other programs add to a PSBT. The wallet preserves them, but does not use them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bitcoin::psbt::raw::{Key, ProprietaryKey};

use super::Psbt;
use super::version2::{GLOBAL_FIELDS, INPUT_FIELDS, Map, OUTPUT_FIELDS, key_bytes};
use crate::descriptor::KeyOrigin;

/// The proprietary and unknown fields of one map of a PSBT.
#[derive(Debug, Default)]
pub struct Extensions {
    /// The fields of BIP174's proprietary type.
    pub proprietary: Vec<ProprietaryField>,
    /// The fields of an unknown type, as (key, value) pairs. A key starts with its type.
    pub unknown: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A field of BIP174's proprietary type.
#[derive(Debug)]
pub struct ProprietaryField {
    /// Names the program that defines the field.
    pub identifier: Vec<u8>,
    /// The type of the field within that program.
    pub subtype: u8,
    /// The whole key, which includes the identifier and the subtype.
    pub key: Vec<u8>,
    /// The field's value.
    pub value: Vec<u8>,
}

impl Extensions {
    /// Leaves out the `version_2_fields`, which only rust-bitcoin counts as unknown.
    fn of(
        proprietary: &BTreeMap<ProprietaryKey, Vec<u8>>,
        unknown: &Map,
        version_2_fields: &RangeInclusive<u8>,
    ) -> Self {
        let is_version_2 =
            |key: &Key| key.key.is_empty() && version_2_fields.contains(&key.type_value);
        let proprietary = proprietary.iter().map(|(key, value)| ProprietaryField {
            identifier: key.prefix.clone(),
            subtype: key.subtype,
            key: key_bytes(&key.to_key()),
            value: value.clone(),
        });
        let unknown = unknown
            .iter()
            .filter(|(key, _)| !is_version_2(key))
            .map(|(key, value)| (key_bytes(key), value.clone()));
        Self { proprietary: proprietary.collect(), unknown: unknown.collect() }
    }
}

impl Psbt {
    /// Returns the global extended public keys, in Base58, each with its origin.
    #[must_use]
    pub fn global_xpubs(&self) -> Vec<(String, KeyOrigin)> {
        let mut xpubs = Vec::new();
        for (xpub, (fingerprint, path)) in &self.inner.xpub {
            let origin = KeyOrigin { fingerprint: fingerprint.to_bytes(), path: path.to_u32_vec() };
            xpubs.push((xpub.to_string(), origin));
        }
        xpubs
    }

    /// Returns the extensions of the global map.
    #[must_use]
    pub fn global_extensions(&self) -> Extensions {
        Extensions::of(&self.inner.proprietary, &self.inner.unknown, &GLOBAL_FIELDS)
    }

    /// Returns the extensions of an input.
    #[must_use]
    pub fn input_extensions(&self, input: usize) -> Extensions {
        self.inner.inputs.get(input).map_or_else(Extensions::default, |fields| {
            Extensions::of(&fields.proprietary, &fields.unknown, &INPUT_FIELDS)
        })
    }

    /// Returns the extensions of an output.
    #[must_use]
    pub fn output_extensions(&self, output: usize) -> Extensions {
        self.inner.outputs.get(output).map_or_else(Extensions::default, |fields| {
            Extensions::of(&fields.proprietary, &fields.unknown, &OUTPUT_FIELDS)
        })
    }
}
