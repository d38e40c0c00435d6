//! Rejection of unknown query parameters. If a route ignored a misspelled filter, the client would
//! mistake an unfiltered response for a filtered one.

use axum::http::Uri;
use quarry_core::util::input::excerpt;

/// Returns the error message for the first query parameter that is not among the `known` ones.
pub fn unknown_parameter(uri: &Uri, known: &[&str]) -> Option<String> {
    let parameters: Vec<(String, String)> = serde_urlencoded::from_str(uri.query()?).ok()?;
    let (name, _) = parameters.iter().find(|(name, _)| !known.contains(&name.as_str()))?;
    let expected = match known {
        [] => "this route has none".to_owned(),
        _ => format!("expected {}", known.join(" or ")),
    };
    Some(format!("unknown query parameter '{}': {expected}", excerpt(name)))
}
