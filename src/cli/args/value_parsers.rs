//! Parsers of flag values, for clap's `value_parser`.

use std::convert::Infallible;
use std::path::Path;
use std::str::FromStr;

use quarry_core::primitives::{Amount, Txid};
use quarry_core::util::input::{clean, seconds};
use quarry_node::chain_choice;

/// Normalises `--chain`: a built-in network's name becomes lower case, and `~` in a path is
/// expanded. The empty base path stands for the working directory.
pub(super) fn chain(text: &str) -> Result<String, Infallible> {
    Ok(chain_choice(text, Path::new("")))
}

/// Parses a decimal number of coins.
pub(super) fn amount(text: &str) -> Result<Amount, String> {
    clean(text).parse::<Amount>().map_err(|error| error.to_string())
}

/// Parses a duration such as `30s` or `10m` into seconds. The limit of a day, which the error
/// mentions, is enforced later with the rest of the chain spec.
pub(super) fn whole_seconds(text: &str) -> Result<u32, String> {
    let time = seconds(text)?;
    match u32::try_from(time.as_secs()) {
        Ok(whole) if time.subsec_nanos() == 0 => Ok(whole),
        _ => Err("expected whole seconds, as in block timestamps, up to a day".to_owned()),
    }
}

pub(super) fn yes_or_no(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => Err("expected y or n"),
    }
}

pub(super) fn txid(text: &str) -> Result<Txid, &'static str> {
    clean(text).parse().map_err(|_| "expected a transaction ID of 64 hexadecimal digits")
}

/// Parses a `NonZero` integer. The standard library's error for 0 is not meant for end users.
pub(super) fn one_or_more<N: FromStr>(text: &str) -> Result<N, String> {
    let text = clean(text);
    text.parse().map_err(|_| {
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        if is_number && text.bytes().any(|byte| byte != b'0') {
            "the number is too large".to_owned()
        } else {
            "expected a positive whole number".to_owned()
        }
    })
}
