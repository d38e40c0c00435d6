//! Query parameters that a route does not know. If one were ignored, the client would take an
//! unfiltered response for a filtered one.

use axum::http::Uri;
use quarry_core::util::input::excerpt;

/// Returns the error message for the first query parameter that is not among the `known` ones.
pub fn unknown_parameter(uri: &Uri, known: &[&str]) -> Option<String> {
    let given: Vec<(String, String)> = serde_urlencoded::from_str(uri.query()?).ok()?;
    let (name, _) = given.iter().find(|(name, _)| !known.contains(&&**name))?;
    let expected = match known {
        [] => "this route has none".to_owned(),
        _ => format!("expected {}", known.join(" or ")),
    };
    Some(format!("unknown query parameter '{}': {expected}", excerpt(name)))
}
