//! Binds positional or named arguments to a method's declared parameters, checks their types, and
//! provides typed accessors by name.

use std::iter;
use std::path::Path;
use std::str::FromStr;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, AmountError, BlockHash, PubkeyHash, Txid};
use quarry_core::util::input::{excerpt, trim};
use serde_json::{Map, Value};

use super::param::{DefaultValue, Kind, Param};
use crate::error::{RpcError, code};
use crate::json::amount::parse_amount;

/// Key that holds the leading positional arguments in a named call, as in Bitcoin Core.
const POSITIONAL: &str = "args";
/// Length of a txid or block hash in hex.
pub(crate) const HASH_HEX_LEN: usize = 64;

/// The arguments of one call, or the members of an options object.
///
/// # Invariants
/// There is one field per declared parameter, which [accepts](Param::accepts) the field's value.
pub(crate) struct Arguments<'a> {
    fields: Vec<Field<'a>>,
}

/// A declared parameter and its value in this call.
struct Field<'a> {
    param: &'a Param,
    /// `None` if the argument was omitted.
    value: Option<Value>,
    /// The members, if the parameter is an options object.
    options: Arguments<'a>,
}

impl<'a> Arguments<'a> {
    /// Binds a request's `params` (array, object or null) to the declared parameters.
    ///
    /// # Errors
    /// -32600 for any other JSON type, -1 with the help text for a wrong argument count, -8 for an
    /// unknown name, and -3 for an unknown option or a wrongly typed argument or option.
    pub(crate) fn bind(
        params: &'a [Param],
        given: Value,
        help: impl Fn() -> String,
    ) -> Result<Self, RpcError> {
        let values = match given {
            Value::Null => Vec::new(),
            Value::Array(values) => values,
            Value::Object(named) => to_positional(params, named)?,
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Err(RpcError::new(
                    code::INVALID_REQUEST,
                    "Params must be an array or object",
                ));
            }
        };
        let lacks_required = params
            .iter()
            .enumerate()
            .any(|(index, param)| param.required && values.get(index).is_none_or(Value::is_null));
        if values.len() > params.len() || lacks_required {
            return Err(RpcError::new(code::MISC_ERROR, help()));
        }
        check_types(params, &values)?;

        let padded_values = values.into_iter().map(Some).chain(iter::repeat(None));
        let fields = params
            .iter()
            .zip(padded_values)
            .map(|(param, value)| Field::new(param, value))
            .collect::<Result<_, _>>()?;
        Ok(Self { fields })
    }

    /// Binds the members of an options object. Unknown keys are rejected, because silently ignoring
    /// a misspelled option would change what the call does.
    pub(crate) fn of_object(param: &'a Param, value: Option<&Value>) -> Result<Self, RpcError> {
        let mut fields = Vec::new();
        if param.options.is_empty() {
            return Ok(Self { fields });
        }
        let mut given = value.and_then(Value::as_object).cloned().unwrap_or_default();
        for option in param.all_options() {
            let value = take_named(&mut given, option)?;
            if let Some(value) = &value
                && !option.accepts(value)
            {
                return Err(wrong_member_type(option.name, option.kind, value));
            }
            fields.push(Field::new(option, value)?);
        }
        match given.keys().next() {
            Some(unknown) => {
                Err(RpcError::wrong_type(format!("Unexpected key {}", excerpt(unknown))))
            }
            None => Ok(Self { fields }),
        }
    }

    fn field(&self, name: &str) -> Option<&Field<'a>> {
        self.fields.iter().find(|field| field.param.name == name)
    }

    fn default_of(&self, name: &str) -> Option<DefaultValue> {
        self.field(name)?.param.default
    }

    /// An optional value of any type that the parameter allows. Like the other optional accessors,
    /// it returns `None` if the argument is omitted or `null`, or if the method has no such
    /// parameter.
    pub(crate) fn any(&self, name: &str) -> Option<&Value> {
        self.field(name)?.value.as_ref().filter(|value| !value.is_null())
    }

    /// The members of an options object. All are unset if the object was omitted.
    pub(crate) fn options(&self, name: &str) -> Result<&Self, RpcError> {
        let field = self.field(name).ok_or_else(|| missing_parameter(name))?;
        Ok(&field.options)
    }

    /// The supplied arguments in order, with `null` for skipped positions.
    pub(crate) fn given(&self) -> impl Iterator<Item = &Value> {
        self.fields.iter().map_while(|field| field.value.as_ref())
    }

    /// Whether the key is present, even as `null`. Used where treating `null` as omitted would be
    /// dangerous.
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.field(name).is_some_and(|field| field.value.is_some())
    }

    /// An optional string.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.any(name)?.as_str()
    }

    /// A string, or the parameter's default.
    pub(crate) fn text_or_default(&self, name: &str) -> Result<&str, RpcError> {
        match (self.text(name), self.default_of(name)) {
            (Some(text), _) | (None, Some(DefaultValue::Text(text))) => Ok(text),
            (None, _) => Err(missing_parameter(name)),
        }
    }

    /// A required string.
    pub(crate) fn required_text(&self, name: &str) -> Result<&str, RpcError> {
        self.text(name).ok_or_else(|| missing_parameter(name))
    }

    /// An optional array.
    pub(crate) fn list(&self, name: &str) -> Option<&[Value]> {
        self.any(name)?.as_array().map(Vec::as_slice)
    }

    /// A required array of strings.
    pub(crate) fn required_texts(&self, name: &str) -> Result<Vec<&str>, RpcError> {
        let not_a_string = |value: &Value| {
            let quoted = excerpt(&value.to_string());
            RpcError::wrong_type(format!("{name}: {quoted} is not a string"))
        };
        self.list(name)
            .ok_or_else(|| missing_parameter(name))?
            .iter()
            .map(|value| value.as_str().ok_or_else(|| not_a_string(value)))
            .collect()
    }

    /// An optional boolean.
    pub(crate) fn boolean(&self, name: &str) -> Option<bool> {
        self.any(name)?.as_bool()
    }

    /// A boolean, or the parameter's default.
    pub(crate) fn boolean_or_default(&self, name: &str) -> Result<bool, RpcError> {
        match (self.boolean(name), self.default_of(name)) {
            (Some(flag), _) | (None, Some(DefaultValue::Boolean(flag))) => Ok(flag),
            (None, _) => Err(missing_parameter(name)),
        }
    }

    /// A required boolean.
    pub(crate) fn required_boolean(&self, name: &str) -> Result<bool, RpcError> {
        self.boolean(name).ok_or_else(|| missing_parameter(name))
    }

    /// An optional integer that must fit in `T`.
    pub(crate) fn integer<T: TryFrom<i128>>(&self, name: &str) -> Result<Option<T>, RpcError> {
        let Some(value) = self.any(name) else {
            return Ok(None);
        };
        // Parse the number's text, so that a fraction is rejected and no precision is lost.
        let text = value.to_string();
        let number = i128::from_str(&text).map_err(|_| {
            RpcError::wrong_type(format!("{name}: {} is not an integer", excerpt(&text)))
        })?;
        T::try_from(number).map(Some).map_err(|_| {
            RpcError::invalid_parameter(format!("{name}: {} is out of range", excerpt(&text)))
        })
    }

    /// An integer that must fit in `T`, or the parameter's default.
    pub(crate) fn integer_or_default<T: TryFrom<i128>>(&self, name: &str) -> Result<T, RpcError> {
        match (self.integer(name)?, self.default_of(name)) {
            (Some(number), _) => Ok(number),
            (None, Some(DefaultValue::Integer(number))) => {
                T::try_from(number.into()).map_err(|_| missing_parameter(name))
            }
            (None, _) => Err(missing_parameter(name)),
        }
    }

    /// A required integer.
    pub(crate) fn required_integer<T: TryFrom<i128>>(&self, name: &str) -> Result<T, RpcError> {
        self.integer(name)?.ok_or_else(|| missing_parameter(name))
    }

    /// An optional object whose members are not declared in the method table.
    pub(crate) fn object(&self, name: &str) -> Option<&Map<String, Value>> {
        self.any(name)?.as_object()
    }

    /// A verbosity level, or the parameter's default. `false` and `true` mean 0 and 1.
    pub(crate) fn verbosity(&self, name: &str) -> Result<u8, RpcError> {
        if let Some(flag) = self.boolean(name) {
            return Ok(u8::from(flag));
        }
        let level: i64 = self.integer_or_default(name)?;
        // Bitcoin Core clamps out-of-range levels instead of rejecting them.
        Ok(u8::try_from(level.max(0)).unwrap_or(u8::MAX))
    }

    /// An optional amount.
    pub(crate) fn amount(&self, name: &str) -> Result<Option<Amount>, RpcError> {
        self.any(name).map(|value| amount_of(name, value)).transpose()
    }

    /// An amount, or the parameter's default.
    pub(crate) fn amount_or_default(&self, name: &str) -> Result<Amount, RpcError> {
        match (self.amount(name)?, self.default_of(name)) {
            (Some(amount), _) | (None, Some(DefaultValue::Amount(amount))) => Ok(amount),
            (None, _) => Err(missing_parameter(name)),
        }
    }

    /// A required amount greater than zero.
    pub(crate) fn positive_amount(&self, name: &str) -> Result<Amount, RpcError> {
        match self.amount(name)? {
            Some(Amount::ZERO) => {
                Err(RpcError::wrong_type(format!("Invalid {name}: must be at least 0.00000001")))
            }
            Some(amount) => Ok(amount),
            None => Err(missing_parameter(name)),
        }
    }

    /// An optional block hash.
    pub(crate) fn block_hash(&self, name: &str) -> Result<Option<BlockHash>, RpcError> {
        self.text(name).map(|text| parse_hash(name, text)).transpose()
    }

    /// A required block hash.
    pub(crate) fn required_block_hash(&self, name: &str) -> Result<BlockHash, RpcError> {
        parse_hash(name, self.required_text(name)?)
    }

    /// A required txid.
    pub(crate) fn required_txid(&self, name: &str) -> Result<Txid, RpcError> {
        parse_hash(name, self.required_text(name)?)
    }

    /// Parses a txid nested in an array or object.
    pub(crate) fn txid_in(name: &str, value: &Value) -> Result<Txid, RpcError> {
        match value.as_str() {
            Some(text) => parse_hash(name, text),
            None => Err(RpcError::wrong_type(format!("{name}: transaction id must be a string"))),
        }
    }

    /// Parses a block hash nested in an array.
    pub(crate) fn block_hash_in(name: &str, value: &Value) -> Result<BlockHash, RpcError> {
        match value.as_str() {
            Some(text) => parse_hash(name, text),
            None => Err(RpcError::wrong_type(format!("{name}: block hash must be a string"))),
        }
    }

    /// A required address with the given Base58 version byte.
    pub(crate) fn required_address(&self, name: &str, version: u8) -> Result<PubkeyHash, RpcError> {
        Ok(Address::parse(trim(self.required_text(name)?), version)?.pubkey_hash())
    }

    /// A required hex string, decoded. `failure` prefixes the error message.
    pub(crate) fn required_hex(&self, name: &str, failure: &str) -> Result<Vec<u8>, RpcError> {
        let text = self.required_text(name)?.trim();
        // `hex` is much slower, but its errors name the invalid character.
        data_encoding::HEXLOWER_PERMISSIVE
            .decode(text.as_bytes())
            .or_else(|_| hex::decode(text))
            .map_err(|error| {
                RpcError::new(code::DESERIALIZATION_ERROR, format!("{failure} ({error})"))
            })
    }
}

impl<'a> Field<'a> {
    fn new(param: &'a Param, value: Option<Value>) -> Result<Self, RpcError> {
        let options = Arguments::of_object(param, value.as_ref())?;
        Ok(Self { param, value, options })
    }
}

/// Parses an amount in coins from a JSON number or string. `name` appears in the error message.
pub(crate) fn amount_of(name: &str, value: &Value) -> Result<Amount, RpcError> {
    let text = match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    parse_amount(&text).map_err(|error| amount_error(name, &error))
}

/// Parses a path on the node's host. Blanks around it are removed, unless a file has that exact
/// name.
pub(crate) fn parse_path(text: &str) -> &Path {
    let exact = Path::new(text);
    if exact.exists() { exact } else { Path::new(trim(text)) }
}

/// Internal error for a handler that needs a value of a parameter which is optional and has no
/// default of that type.
fn missing_parameter(name: &str) -> RpcError {
    RpcError::internal(format_args!("parameter {name} is missing"))
}

/// Removes a parameter or option from `named`, by name or alias.
///
/// # Errors
/// -8 if the name and the alias have different values, because one would be ignored.
fn take_named(named: &mut Map<String, Value>, param: &Param) -> Result<Option<Value>, RpcError> {
    let by_alias = param.alias.and_then(|alias| named.remove_entry(alias));
    match (named.remove(param.name), by_alias) {
        (None | Some(Value::Null), Some((_, value))) => Ok(Some(value)),
        (Some(value), Some((alias, other))) if !other.is_null() && other != value => {
            Err(RpcError::invalid_parameter(format!(
                "Parameter {} conflicts with its alias {alias}; specify only one of them",
                param.name
            )))
        }
        (value, _) => Ok(value),
    }
}

/// Collects the options of `param` that a named call passed at the top level into an options
/// object. Also returns the first option's name, for error messages.
fn take_options(
    params: &[Param],
    named: &mut Map<String, Value>,
    param: &Param,
) -> Result<Option<(&'static str, Value)>, RpcError> {
    let is_param = |option: &&Param| params.iter().any(|param| param.name == option.name);
    let mut first_name = None;
    let mut options = Map::new();
    for option in param.all_options().filter(|option| !is_param(option)) {
        if let Some(value) = take_named(named, option)? {
            first_name.get_or_insert(option.name);
            options.insert(option.name.to_owned(), value);
        }
    }
    Ok(first_name.map(|name| (name, Value::Object(options))))
}

/// Puts named arguments in the order of `params`, with `null` for skipped positions.
fn to_positional(params: &[Param], mut named: Map<String, Value>) -> Result<Vec<Value>, RpcError> {
    let mut values = match named.remove(POSITIONAL) {
        None => Vec::new(),
        Some(Value::Array(values)) => values,
        Some(_) => {
            return Err(RpcError::invalid_parameter("Parameter args must be an array"));
        }
    };
    for (index, param) in params.iter().enumerate() {
        let argument = take_named(&mut named, param)?;
        let top_level_options = take_options(params, &mut named, param)?;
        let value = match (argument, top_level_options) {
            (Some(_), Some((option, _))) => {
                let name = param.name;
                let message = format!("Parameter {name} conflicts with parameter {option}");
                return Err(RpcError::invalid_parameter(message));
            }
            (Some(value), None) | (None, Some((_, value))) => value,
            (None, None) => continue,
        };
        if index < values.len() {
            let message = format!(
                "Parameter {} specified twice both as positional and named argument",
                param.name
            );
            return Err(RpcError::invalid_parameter(message));
        }
        values.resize(index, Value::Null);
        values.push(value);
    }
    match named.keys().next() {
        Some(unknown) => Err(RpcError::invalid_parameter(format!(
            "Unknown named parameter {}",
            excerpt(unknown)
        ))),
        None => Ok(values),
    }
}

/// Fails with one error that lists every argument of the wrong JSON type, in Bitcoin Core's format.
fn check_types(params: &[Param], values: &[Value]) -> Result<(), RpcError> {
    let mut mismatches = Vec::new();
    for (position, (param, value)) in (1..).zip(params.iter().zip(values)) {
        if !param.accepts(value) {
            mismatches.push(describe_mismatch(position, param, value));
        }
    }
    if mismatches.is_empty() {
        return Ok(());
    }
    Err(RpcError::wrong_type(format!("Wrong type passed:\n{{\n{}\n}}", mismatches.join(",\n"))))
}

fn describe_mismatch(position: usize, param: &Param, value: &Value) -> String {
    let name = param.name;
    let actual = type_name(value);
    let expected = param.kind.expected();
    format!(
        "    \"Position {position} ({name})\": \"JSON value of type {actual} is not of expected \
         type {expected}\""
    )
}

/// The error for a member of an object that has the wrong JSON type, in Bitcoin Core's format.
pub(crate) fn wrong_member_type(name: &str, kind: Kind, value: &Value) -> RpcError {
    let actual = type_name(value);
    let expected = kind.expected();
    RpcError::wrong_type(format!(
        "JSON value of type {actual} for field {name} is not of expected type {expected}"
    ))
}

/// Bitcoin Core's name for the JSON type of a value.
pub(crate) const fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Parses a txid or a block hash. `name` appears in the error message.
fn parse_hash<T: FromStr>(name: &str, text: &str) -> Result<T, RpcError> {
    trim(text).parse().map_err(|_| {
        let length = text.chars().count();
        let text = excerpt(text);
        RpcError::invalid_parameter(if length == HASH_HEX_LEN {
            format!("{name} must be hexadecimal string (not '{text}')")
        } else {
            format!("{name} must be of length 64 (not {length}, for '{text}')")
        })
    })
}

fn amount_error(name: &str, error: &AmountError) -> RpcError {
    let kind = match error {
        AmountError::TooLarge { .. } | AmountError::TextTooLarge(_) | AmountError::Negative(_) => {
            "Amount out of range"
        }
        AmountError::TooManyDecimals(_) | AmountError::NotANumber(_) => "Invalid amount",
    };
    RpcError::wrong_type(format!("{kind}: {name}: {error}"))
}
