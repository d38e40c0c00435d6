//! Lets serde read any type from a [`Cursor`].
//!
//! Unlike the deserializer of the `toml` crate, this one words its errors for people who do not
//! know Rust. It also accepts a number in quotation marks, and the name of a variant in any case.

use std::fmt::Display;
use std::vec;

use serde::de::value::{EnumAccessDeserializer, StrDeserializer};
use serde::de::{self, DeserializeSeed, Deserializer, Expected, Unexpected, Visitor};
use serde::{Deserialize, forward_to_deserialize_any};
use toml::de::DeValue;

use super::cursor::{Cursor, Parent, Parsed, Problem};
use super::values::parse_whole;
use crate::model::values::{NODE_NEWTYPE, NodeRef, TEXT_NEWTYPE};

/// The key of the `cut` action that lists the sides of a partition. Only there can one reference
/// stand for several nodes.
const SIDES_OF_CUT: &str = "groups";

/// An error of serde. The innermost cursor that it passes gives it a position.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error("expected {0}")]
    Expected(String),
    #[error("{0}")]
    Invalid(String),
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("{}", .0.message)]
    Located(Problem),
}

impl ReadError {
    /// Converts the error to a problem at `cursor`, unless it has a position already.
    pub(super) fn at(self, cursor: Cursor<'_>) -> Problem {
        match self {
            Self::Expected(what) => cursor.expected(what),
            Self::Invalid(reason) => cursor.invalid(reason),
            Self::Missing(key) => cursor.missing(key),
            Self::Located(problem) => problem,
        }
    }
}

impl From<Problem> for ReadError {
    fn from(problem: Problem) -> Self {
        Self::Located(problem)
    }
}

impl de::Error for ReadError {
    fn custom<T: Display>(reason: T) -> Self {
        Self::Invalid(reason.to_string())
    }

    fn invalid_type(_: Unexpected<'_>, what: &dyn Expected) -> Self {
        Self::Expected(what.to_string())
    }

    fn invalid_value(_: Unexpected<'_>, what: &dyn Expected) -> Self {
        Self::Expected(what.to_string())
    }

    fn missing_field(key: &'static str) -> Self {
        Self::Missing(key)
    }
}

type Read<T> = Result<T, ReadError>;

/// Reads a `T` from the value at `cursor`. An error has the position of the innermost wrong value.
pub(super) fn deserialize<'de, T: Deserialize<'de>>(cursor: Cursor<'_>) -> Parsed<T> {
    T::deserialize(cursor).map_err(|error| error.at(cursor))
}

/// Returns a deserializer of an enum's variant, whose fields are in `content`.
pub(super) fn variant<'de>(
    name: &str,
    content: Cursor<'_>,
) -> impl Deserializer<'de, Error = ReadError> {
    EnumAccessDeserializer::new(Variant { name, content })
}

/// Returns a string or a number as text.
fn text(cursor: Cursor<'_>) -> Parsed<String> {
    match cursor.value.get_ref() {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) => Ok(cursor.integer(number)?.to_string()),
        DeValue::Float(_) => Ok(deserialize::<f64>(cursor)?.to_string()),
        _ => Err(cursor.expected("a string or a number")),
    }
}

/// Returns a reference to a node as text. If the cursor knows the nodes, a node becomes its number, and
/// a group on one side of a cut becomes its range of numbers.
fn node_text(cursor: Cursor<'_>) -> Parsed<String> {
    let text = text(cursor)?;
    let Some(names) = cursor.node_names else {
        return Ok(text);
    };
    let node: NodeRef = text.parse().map_err(|error| cursor.invalid(error))?;
    let invalid = |error| cursor.invalid(error);
    let nodes = names.nodes(&node).map_err(invalid)?;
    if cursor.key == SIDES_OF_CUT && nodes.start() < nodes.end() {
        return Ok(format!("{}-{}", nodes.start(), nodes.end()));
    }
    Ok(names.node(&node).map_err(invalid)?.to_string())
}

/// Implements methods that take any value which the visitor accepts, and otherwise say what it must
/// be.
macro_rules! expecting {
    ($($method:ident: $what:literal),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
            self.deserialize_any(visitor).map_err(|_| self.expected($what).into())
        }
    )*};
}

/// Implements the methods of the integer types like `deserialize_i64`.
macro_rules! like_i64 {
    ($($method:ident),*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
            self.deserialize_i64(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Cursor<'_> {
    type Error = ReadError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        match self.value.get_ref() {
            DeValue::String(text) => visitor.visit_str(text),
            DeValue::Integer(number) => visitor.visit_i64(self.integer(number)?),
            DeValue::Float(number) => {
                let number = number.as_str().parse().map_err(|error| self.invalid(error))?;
                visitor.visit_f64(number)
            }
            DeValue::Boolean(flag) => visitor.visit_bool(*flag),
            DeValue::Datetime(_) => Err(self.expected("a duration").into()),
            DeValue::Array(_) => {
                let mut items = Children { unread: self.items().into_iter() };
                let list = visitor.visit_seq(&mut items)?;
                match items.unread.next() {
                    Some(extra) => Err(extra.invalid("the list is too long").into()),
                    None => Ok(list),
                }
            }
            DeValue::Table(_) => visitor.visit_map(Children { unread: self.entries().into_iter() }),
        }
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        let number = match self.value.get_ref() {
            DeValue::Integer(number) => Some(self.integer(number)?),
            DeValue::Float(number) => parse_whole(number.as_str()),
            DeValue::String(text) => parse_whole(text),
            _ => None,
        };
        let number = number.ok_or_else(|| self.expected("a whole number"))?;
        visitor.visit_i64(number).map_err(|_: ReadError| match number {
            ..=0 => self.expected("a positive whole number").into(),
            _ => self.expected("a smaller number").into(),
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Read<V::Value> {
        let text = match name {
            TEXT_NEWTYPE => text(self)?,
            NODE_NEWTYPE => node_text(self)?,
            _ => return visitor.visit_newtype_struct(self),
        };
        visitor.visit_newtype_struct(StrDeserializer::new(&text))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Read<V::Value> {
        if self.value.get_ref().is_array() {
            return self.deserialize_any(visitor);
        }
        Err(ReadError::Expected(match self.parent {
            Parent::File => format!("a list of tables, each under [[{}]]", self.key),
            Parent::List => "a list of lists, such as [[1, 2], [3, 4]]".to_owned(),
            Parent::None | Parent::Table => "a list".to_owned(),
        }))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Read<V::Value> {
        self.check_keys(fields)?;
        self.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Read<V::Value> {
        let name = match variants {
            // The shape of the value selects the variant of a `OneOrList`. Serde's own untagged
            // enums would lose the position and the reason of an error.
            ["One", "List"] if self.value.get_ref().is_array() => "List",
            ["One", "List"] => "One",
            names => names[self.keyword(names)?],
        };
        visitor.visit_enum(Variant { name, content: self })
    }

    expecting!(
        deserialize_bool: "true or false",
        deserialize_f64: "a number",
        deserialize_string: "a string in quotation marks"
    );

    like_i64!(deserialize_i8, deserialize_i16, deserialize_i32);
    like_i64!(deserialize_u8, deserialize_u16, deserialize_u32, deserialize_u64);

    forward_to_deserialize_any! {
        f32 char str bytes byte_buf unit unit_struct tuple tuple_struct map identifier ignored_any
    }
}

/// The elements of a list, or the entries of a table.
struct Children<'a> {
    unread: vec::IntoIter<Cursor<'a>>,
}

impl<'de> de::SeqAccess<'de> for Children<'_> {
    type Error = ReadError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        let Some(cursor) = self.unread.next() else {
            return Ok(None);
        };
        let element = seed.deserialize(cursor).map_err(|error| error.at(cursor))?;
        Ok(Some(element))
    }
}

impl<'de> de::MapAccess<'de> for Children<'_> {
    type Error = ReadError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<Option<S::Value>> {
        let Some(entry) = self.unread.as_slice().first() else {
            return Ok(None);
        };
        seed.deserialize(StrDeserializer::new(entry.key)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Read<S::Value> {
        let value = de::SeqAccess::next_element_seed(self, seed)?;
        Ok(value.expect("serde reads a value only after its key"))
    }
}

/// An enum variant that has been selected by `name`, and the value that holds its fields.
struct Variant<'a, 'b> {
    name: &'a str,
    content: Cursor<'b>,
}

impl<'de, 'b> de::EnumAccess<'de> for Variant<'_, 'b> {
    type Error = ReadError;
    type Variant = Cursor<'b>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<(S::Value, Cursor<'b>)> {
        let name = StrDeserializer::<ReadError>::new(self.name);
        Ok((seed.deserialize(name)?, self.content))
    }
}

impl<'de> de::VariantAccess<'de> for Cursor<'_> {
    type Error = ReadError;

    fn unit_variant(self) -> Read<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Read<S::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Read<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Read<V::Value> {
        self.deserialize_struct("", fields, visitor)
    }
}
