//! Parameter definitions for the method table.

use quarry_core::primitives::Amount;
use serde_json::Value;

/// A regtest address, for examples.
pub(crate) const SAMPLE_ADDRESS: &str = r#""mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn""#;
/// The regtest genesis block hash, for examples.
pub(crate) const SAMPLE_BLOCK: &str =
    r#""0f9188f13cb7b2c71f2a335e3a4fc328bf5beb436012afca590b1a11466e2206""#;

/// A parameter of an RPC method, or a member of an options object.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Param {
    pub(crate) name: &'static str,
    /// Alternative name that Bitcoin Core also accepts.
    pub(crate) alias: Option<&'static str>,
    pub(crate) kind: Kind,
    /// Required parameters precede optional ones.
    pub(crate) required: bool,
    /// What the help shows, and what the handler reads, if the argument is omitted.
    pub(crate) default: Option<DefaultValue>,
    /// Example value, as JSON. If `None`, the kind's example is used.
    pub(crate) example: Option<&'static str>,
    /// Members of an options object, in groups shared between methods; see [`Param::with_options`].
    pub(crate) options: &'static [&'static [Param]],
    /// Whether a boolean is accepted too; see [`Param::or_boolean`].
    pub(crate) allows_boolean: bool,
    /// Help text.
    pub(crate) description: &'static str,
}

/// The value of an omitted argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefaultValue {
    Boolean(bool),
    Integer(i64),
    Text(&'static str),
    Amount(Amount),
}

impl DefaultValue {
    /// The argument that has the same effect as omitting it.
    pub(crate) fn to_json(self) -> Value {
        match self {
            Self::Boolean(flag) => flag.into(),
            Self::Integer(number) => number.into(),
            Self::Text(text) => text.into(),
            Self::Amount(amount) => {
                Value::Number(amount.to_string().parse().expect("an amount is a decimal number"))
            }
        }
    }
}

/// The JSON types that a parameter accepts. `null` always means that it was omitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A string.
    Text,
    /// An integer.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// An integer, or `false` for 0 and `true` for 1.
    Verbosity,
    /// An amount in coins: a number or string with up to 8 decimals.
    Amount,
    /// An integer or a string, such as a height or a block hash.
    IntegerOrText,
    /// An array.
    List,
    /// An object.
    Object,
    /// An array or an object.
    ListOrObject,
    /// An integer or an array, such as a descriptor range.
    IntegerOrList,
    /// Any JSON value.
    Any,
}

/// A JSON Schema type name.
pub(crate) type JsonType = &'static str;

impl Kind {
    /// The accepted JSON types; empty if any type is accepted.
    pub(crate) const fn json_types(self) -> &'static [JsonType] {
        match self {
            Self::Text => &["string"],
            Self::Integer => &["integer"],
            Self::Boolean => &["boolean"],
            Self::Verbosity => &["integer", "boolean"],
            Self::Amount => &["number", "string"],
            Self::IntegerOrText => &["integer", "string"],
            Self::List => &["array"],
            Self::Object => &["object"],
            Self::ListOrObject => &["array", "object"],
            Self::IntegerOrList => &["integer", "array"],
            Self::Any => &[],
        }
    }

    /// The type name used in help texts.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::Integer => "numeric",
            Self::Boolean => "boolean",
            Self::Verbosity => "numeric or boolean",
            Self::Amount | Self::IntegerOrText => "numeric or string",
            Self::List => "array",
            Self::Object => "object",
            Self::ListOrObject => "array or object",
            Self::IntegerOrList => "numeric or array",
            Self::Any => "any",
        }
    }

    /// The type name used in error messages, as in Bitcoin Core.
    pub(crate) const fn expected(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::Boolean => "bool",
            Self::Integer | Self::Verbosity | Self::Amount => "number",
            Self::IntegerOrText => "number or string",
            Self::IntegerOrList => "number or array",
            Self::List => "array",
            Self::Object => "object",
            Self::ListOrObject => "array or object",
            Self::Any => "any",
        }
    }

    /// Whether the value has an accepted JSON type. Integrality is checked when it is read.
    pub(crate) fn accepts(self, value: &Value) -> bool {
        let accepts_type = |json_type: JsonType| self.json_types().contains(&json_type);
        match value {
            _ if self == Self::Any => true,
            Value::Null => false,
            Value::Bool(_) => accepts_type("boolean"),
            Value::Number(_) => accepts_type("number") || accepts_type("integer"),
            Value::String(_) => accepts_type("string"),
            Value::Array(_) => accepts_type("array"),
            Value::Object(_) => accepts_type("object"),
        }
    }

    /// An example value, as JSON.
    pub(crate) const fn example(self) -> &'static str {
        match self {
            Self::Text => r#""text""#,
            Self::Integer
            | Self::Verbosity
            | Self::IntegerOrText
            | Self::IntegerOrList
            | Self::Any => "1",
            Self::Boolean => "true",
            Self::Amount => "0.1",
            Self::List => "[]",
            Self::Object | Self::ListOrObject => "{}",
        }
    }
}

/// Declares a required parameter.
pub(crate) const fn required(name: &'static str, kind: Kind, description: &'static str) -> Param {
    Param {
        name,
        alias: None,
        kind,
        required: true,
        default: None,
        example: None,
        options: &[],
        allows_boolean: false,
        description,
    }
}

/// Declares an optional parameter.
pub(crate) const fn optional(name: &'static str, kind: Kind, description: &'static str) -> Param {
    Param { required: false, ..required(name, kind, description) }
}

impl Param {
    /// Sets the default, which accessors such as
    /// [`integer_or_default`](super::arguments::Arguments::integer_or_default) return.
    pub(crate) const fn with_default(self, default: DefaultValue) -> Self {
        Self { default: Some(default), ..self }
    }

    /// Sets an alternative name.
    pub(crate) const fn with_alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }

    /// Sets the example value, as JSON.
    pub(crate) const fn with_example(self, example: &'static str) -> Self {
        Self { example: Some(example), ..self }
    }

    /// Declares the members of an options object, all optional. Unknown keys and wrong types are
    /// rejected before the handler runs. Named calls may also pass members at the top level.
    pub(crate) const fn with_options(self, options: &'static [&'static [Self]]) -> Self {
        Self { options, ..self }
    }

    /// Also accepts a boolean, which sets no option, in place of the options object.
    pub(crate) const fn or_boolean(self) -> Self {
        Self { allows_boolean: true, ..self }
    }

    /// Whether the value has an accepted JSON type. `null` stands for an omitted argument.
    pub(crate) fn accepts(&self, value: &Value) -> bool {
        value.is_null() || self.kind.accepts(value) || (self.allows_boolean && value.is_boolean())
    }

    /// The declared members of the options object.
    pub(crate) fn all_options(&self) -> impl Iterator<Item = &'static Self> + use<> {
        self.options.iter().copied().flatten()
    }

    /// Whether `name` is the parameter's name or alias.
    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.alias == Some(name)
    }

    /// An example value, as JSON.
    pub(crate) fn sample(&self) -> &'static str {
        self.example.unwrap_or_else(|| match self.name {
            "address" | "from" | "to" => SAMPLE_ADDRESS,
            "blockhash" | "hash" => SAMPLE_BLOCK,
            "txid" => r#""4a5e1e4baab89f3a32518a88c31bc87f618f76673e2cc77ab2127b7afdeda33b""#,
            _ => self.kind.example(),
        })
    }

    /// The type and optionality for help texts, such as `(numeric, optional, default=1)`.
    pub(crate) fn type_summary(&self) -> String {
        let optionality = match (self.required, self.default) {
            (true, _) => "required".to_owned(),
            (false, None) => "optional".to_owned(),
            (false, Some(default)) => format!("optional, default={}", default.to_json()),
        };
        format!("({}, {optionality})", self.kind.name())
    }
}
