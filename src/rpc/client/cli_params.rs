//! Converts command-line arguments to JSON parameters like `bitcoin-cli`: string parameters are
//! taken verbatim, and all others are parsed as JSON.

use quarry_core::util::input::excerpt;
use serde_json::{Map, Value};

use crate::error::RpcError;
use crate::methods;
use crate::schema::method::{Kind, Param};
use crate::server::duplicate_keys::reject_duplicate_keys;

/// Converts positional arguments, as in `getblockhash 5`.
///
/// # Errors
/// An argument is not valid JSON for its parameter, or contains an object with a duplicate key.
pub fn positional_params(method: &str, texts: &[String]) -> Result<Value, RpcError> {
    let values = texts.iter().enumerate().map(|(index, text)| {
        let param = methods::find(method).and_then(|method| method.params.get(index));
        parse_argument(param, text)
    });
    Ok(Value::Array(values.collect::<Result<_, _>>()?))
}

/// Converts named arguments, as in `-named getblockhash height=5`. Arguments without `=` fill the
/// leading positions.
///
/// # Errors
/// An argument is invalid as described for [`positional_params`], or a parameter is given twice.
pub fn named_params(method: &str, texts: &[String]) -> Result<Value, RpcError> {
    let mut named = Map::new();
    let mut positional = Vec::new();
    for text in texts {
        let Some((name, text)) = text.split_once('=') else {
            positional.push(text.clone());
            continue;
        };
        let param = methods::find(method).and_then(|method| method.find_param(name));
        insert_once(&mut named, name, parse_argument(param, text)?)?;
    }
    if !positional.is_empty() {
        insert_once(&mut named, "args", positional_params(method, &positional)?)?;
    }
    Ok(Value::Object(named))
}

fn insert_once(named: &mut Map<String, Value>, name: &str, value: Value) -> Result<(), RpcError> {
    if named.insert(name.to_owned(), value).is_some() {
        let message = format!("Parameter {name} specified multiple times");
        return Err(RpcError::invalid_parameter(message));
    }
    Ok(())
}

/// Converts one argument. An unknown parameter becomes JSON if it parses and a string otherwise;
/// the server validates it.
fn parse_argument(param: Option<&Param>, text: &str) -> Result<Value, RpcError> {
    let Some(param) = param else {
        return json_or_string(text);
    };
    match param.kind {
        Kind::Text => Ok(Value::String(text.to_owned())),
        // An amount that is not a JSON number (".5") is sent as a string for the server to parse.
        Kind::Amount | Kind::IntegerOrText | Kind::Any => json_or_string(text),
        Kind::Integer
        | Kind::Boolean
        | Kind::Verbosity
        | Kind::List
        | Kind::Object
        | Kind::ListOrObject
        | Kind::IntegerOrList => strict_json(param.name, text),
    }
}

fn json_or_string(text: &str) -> Result<Value, RpcError> {
    reject_duplicate_keys(text.as_bytes())?;
    Ok(serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.to_owned())))
}

fn strict_json(name: &str, text: &str) -> Result<Value, RpcError> {
    reject_duplicate_keys(text.as_bytes())?;
    serde_json::from_str(text).map_err(|_| {
        let text = excerpt(text);
        RpcError::invalid_parameter(format!(
            "{name}: '{text}' is not valid JSON; expected a value such as 5, true or [\"a\"]"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().map(|&text| text.to_owned()).collect()
    }

    #[test]
    fn arguments_are_converted_by_declared_type() {
        let params = positional_params("getblock", &texts(&["00", "1"]));
        assert_eq!(params, Ok(json!(["00", 1])));
        let params = positional_params("sendtoaddress", &texts(&["123", "0.1"]));
        assert_eq!(params.map(|params| params.to_string()), Ok(r#"["123",0.1]"#.to_owned()));
        let params = named_params("getblock", &texts(&["00", "verbosity=true"]));
        assert_eq!(params, Ok(json!({ "verbosity": true, "args": ["00"] })));
        assert_eq!(positional_params("no-such-method", &texts(&["1", "x"])), Ok(json!([1, "x"])));
        assert!(positional_params("getblockhash", &texts(&["five"])).is_err());
        let twice = texts(&["", r#"{"A":1,"A":2}"#]);
        assert!(positional_params("sendmany", &twice).is_err());
        assert!(named_params("getblockhash", &texts(&["height=1", "height=2"])).is_err());
    }
}
