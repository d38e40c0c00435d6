//! Serialized data, annotated field by field.

use std::fmt::Display;

use maud::{Markup, html};

/// Maximum number of bytes shown of one field.
const MAX_FIELD_BYTES: usize = 256;

/// The role of a field, which selects its colour.
#[derive(Debug, Clone, Copy)]
pub(super) enum Role {
    /// Lengths, counts and opcodes.
    Structure,
    /// Hashes and references to other data.
    Hash,
    /// Amounts and other numbers.
    Number,
    /// Signatures, keys and the proof of work.
    Proof,
}

impl Role {
    const fn class(self) -> &'static str {
        match self {
            Self::Structure => "structure",
            Self::Hash => "hash",
            Self::Number => "numeric",
            Self::Proof => "proof",
        }
    }
}

struct Field<'a> {
    offset: usize,
    bytes: &'a [u8],
    role: Role,
    name: String,
    meaning: String,
}

impl Field<'_> {
    fn digits(&self) -> String {
        if self.bytes.len() > MAX_FIELD_BYTES {
            hex::encode(&self.bytes[..MAX_FIELD_BYTES]) + "…"
        } else {
            hex::encode(self.bytes)
        }
    }
}

/// Builds an annotated hex dump. Each call of `field` labels the next bytes of the real
/// serialization, so fields must be added in their serialized order.
pub(super) struct Annotated<'a> {
    rest: &'a [u8],
    offset: usize,
    fields: Vec<Field<'a>>,
}

impl<'a> Annotated<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, offset: 0, fields: Vec::new() }
    }

    /// Labels the next `length` bytes. A field that is empty or runs past the end is not listed.
    pub(super) fn field(
        &mut self,
        length: usize,
        role: Role,
        name: impl Display,
        meaning: impl Display,
    ) {
        if length == 0 {
            return;
        }
        let Some((bytes, rest)) = self.rest.split_at_checked(length) else {
            return;
        };
        self.fields.push(Field {
            offset: self.offset,
            bytes,
            role,
            name: name.to_string(),
            meaning: meaning.to_string(),
        });
        self.rest = rest;
        self.offset += length;
    }

    /// Renders all bytes in one run, and then a row for each field.
    pub(super) fn render(&self) -> Markup {
        html! {
            p.raw {
                @for field in &self.fields {
                    span class=(field.role.class()) title=(field.name) { (field.digits()) }
                }
            }
            table.fields {
                tr { th.number { "Offset" } th { "Field" } th { "Bytes" } th { "Meaning" } }
                @for field in &self.fields {
                    tr {
                        td.number.muted { (field.offset) }
                        td { (field.name) }
                        td.mono { span class=(field.role.class()) { (field.digits()) } }
                        td.muted { (field.meaning) }
                    }
                }
            }
            p.muted {
                "Numbers are little-endian. Block hashes and transaction IDs are displayed with \
                 their bytes reversed."
            }
        }
    }
}
