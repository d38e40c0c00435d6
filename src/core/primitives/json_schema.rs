//! JSON Schemas of the types that serialize as hexadecimal strings.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::hash::{BlockHash, ChainId, MerkleRoot, Txid};
use super::target::Work;

/// Describes each type as a string of 64 hexadecimal digits.
macro_rules! hex_schema {
    ($($name:ident),+) => {$(
        impl JsonSchema for $name {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "string", "pattern": "^[0-9a-fA-F]{64}$" })
            }
        }
    )+};
}

hex_schema!(BlockHash, ChainId, MerkleRoot, Txid, Work);
